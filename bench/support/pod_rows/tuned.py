"""The rows that developers may profile, and that train the profile-guided build."""

from __future__ import annotations

from functools import partial
from random import Random
from typing import Final

from bench.support.pod_rows.row import NOISE, Dataset, Pod, Traffic, fill_cache, mixed_value, text
from bench.support.traffic.tuned import KEYS, PIPELINE_DEPTH, get_and_set, pipelined_get
from bench.support.traffic.workload import OK, VALUE, Clients, Step, Workload, bulk, request
from bench.support.workloads import Words, encoded

CLIENTS: Final = 20
MIXED_TYPICAL_BYTES: Final = (2_000, 2_000, 8_000, 2_000, 8_000, 30_000)
DURABLE: Final = Pod(has_aof=True, has_tls=True)


def concurrent_get(clients: Clients) -> Step:
    connections = [clients.connect() for _ in range(CLIENTS)]
    for number in range(KEYS):
        clients.main.call(f"SET key:{number} {VALUE}")

    def step(number: int) -> None:
        for at, client in enumerate(connections):
            client.send(f"GET key:{(number * CLIENTS + at) % KEYS}")
        for client in connections:
            client.expect(bulk(VALUE))

    return step


def overwrite(size_bytes: int, depth: int, clients: Clients) -> Step:
    step = _writes(size_bytes, depth, clients)
    for number in range(KEYS // depth):
        step(number)
    return lambda number: step(number % (KEYS // depth))


def evict(size_bytes: int, depth: int, clients: Clients) -> Step:
    fill_cache(clients, size_bytes)
    return _writes(size_bytes, depth, clients)


def evict_mixed(clients: Clients) -> Step:
    fill_cache(clients, 20_000)
    draw = Random(1)

    def step(number: int) -> None:
        value = mixed_value(draw, MIXED_TYPICAL_BYTES[number % len(MIXED_TYPICAL_BYTES)])
        clients.main.socket.sendall(encoded([b"SET", b"page:%d" % number, value, b"EX", b"3600"]))
        clients.main.expect(OK)
        clients.main.call(f"TOUCH page:{number}", b":1\r\n")

    return step


def _writes(size_bytes: int, depth: int, clients: Clients) -> Step:
    value = NOISE[:size_bytes]

    def step(number: int) -> None:
        keys = range(number * depth, (number + 1) * depth)
        clients.main.socket.sendall(b"".join(encoded([b"SET", b"key:%d" % key, value]) for key in keys))
        clients.main.expect(OK * depth)

    return step


def exporter(clients: Clients) -> Step:
    clients.main.send("CONFIG GET *")
    _, settings = clients.main.read()

    def step(number: int) -> None:
        clients.main.socket.sendall(request("INFO ALL"))
        clients.main.expect_part(b"cmdstat_config|get:")
        clients.main.call("CONFIG GET *", settings)

    return step


def _user(number: int) -> list[Words]:
    fields = b"name user-%d email user-%d@example.com plan free visits %d" % (number, number, number % 500)
    return [[b"HSET", b"user:%d" % number, *fields.split()]]


def _ranking(number: int) -> list[Words]:
    pairs = [b"%d player:%d" % ((number + at) * 7919 % 100_000, number + at) for at in range(300)]
    return [[b"ZADD", b"ranking:%d" % number, *b" ".join(pairs).split()]]


TRAFFIC: Final = (
    Traffic(Pod(), Workload("GET and SET", get_and_set, 200, 2)),
    Traffic(Pod(), Workload("Pipelined SET", partial(overwrite, 64, 50), 60, 50)),
    Traffic(Pod(), Workload("Pipelined SET of 32 KB", partial(overwrite, 32 << 10, 16), 15, 16)),
    Traffic(Pod(), Workload("Pipelined GET of 32 KB", partial(pipelined_get, 32 << 10), 30, PIPELINE_DEPTH)),
    Traffic(Pod(), Workload("INFO ALL and CONFIG GET *", exporter, 20)),
    Traffic(DURABLE, Workload(f"GET from {CLIENTS} clients", concurrent_get, 30, CLIENTS)),
    Traffic(DURABLE, Workload("SET", partial(overwrite, 64, 1), 200)),
    Traffic(DURABLE, Workload("Pipelined SET", partial(overwrite, 64, 50), 50, 50)),
    Traffic(DURABLE, Workload("SET of 20 KB", partial(overwrite, 20_000, 1), 80)),
    Traffic(Pod(policy="allkeys-lru"), Workload("SET of 20 KB", partial(evict, 20_000, 1), 150)),
    Traffic(Pod(policy="allkeys-lru"), Workload("SET of mixed sizes and TOUCH", evict_mixed, 200, 2)),
    Traffic(Pod(policy="allkeys-lfu"), Workload("Pipelined SET", partial(evict, 500, 50), 40, 50)),
)
DATASETS: Final = (
    Dataset("short strings", lambda number: [[b"SET", b"key:%d" % number, b"value:%d" % number]], 300_000),
    Dataset("1 KB texts", lambda number: [[b"SET", b"text:%d" % number, text(number, 1000)]], 40_000),
    Dataset("small hashes", _user, 150_000),
    Dataset("sorted sets of 300", _ranking, 2000),
)
