"""The rows that show whether tuning generalizes. Never profile these rows or train the build on them."""

from __future__ import annotations

from contextlib import closing
from typing import Final

from bench.support.pod_rows.row import Dataset, Pod, Traffic, fill_cache, text
from bench.support.traffic.workload import OK, VALUE, Client, Clients, Step, Workload, bulk, request
from bench.support.workloads import Words, encoded

DURABLE: Final = Pod(has_aof=True, has_tls=True)


def session_update(clients: Clients) -> Step:
    def step(number: int) -> None:
        lines = ("MULTI", f"HSET session:{number} cart {VALUE}", f"EXPIRE session:{number} 3600", "EXEC")
        clients.main.socket.sendall(b"".join(map(request, lines)))
        clients.main.expect(OK + b"+QUEUED\r\n" * 2 + b"*2\r\n:1\r\n:1\r\n")

    return step


def concurrent_counters(clients: Clients) -> Step:
    connections = [clients.connect() for _ in range(30)]

    def step(number: int) -> None:
        for at, client in enumerate(connections):
            client.send(f"INCR counter:{at}")
        for client in connections:
            client.expect(b":%d\r\n" % (number + 1))

    return step


def page_download(clients: Clients) -> Step:
    page = text(0, 100_000)
    clients.main.socket.sendall(encoded([b"SET", b"page", page]))
    clients.main.expect(OK)
    reply = bulk(page.decode())
    return lambda number: clients.main.call("GET page", reply)


def new_connection(clients: Clients) -> Step:
    def step(number: int) -> None:
        with closing(Client(clients.port, clients.password, clients.tls)) as client:
            client.call("EXISTS session", b":0\r\n")

    return step


def job_queue(clients: Clients) -> Step:
    jobs = [text(number, 2000) for number in range(10)]
    requests = b"".join(encoded([b"RPUSH", b"jobs", job]) for job in jobs) + request("LPOP jobs") * 10
    replies = b"".join(
        [*(b":%d\r\n" % length for length in range(1, 11)), *(bulk(job.decode()) for job in jobs)]
    )

    def step(number: int) -> None:
        clients.main.socket.sendall(requests)
        clients.main.expect(replies)

    return step


def look_aside(clients: Clients) -> Step:
    fill_cache(clients, 4000)

    def step(number: int) -> None:
        page = text(number, 4000)
        clients.main.call(f"GET page:{number}", b"$-1\r\n")
        clients.main.socket.sendall(encoded([b"SET", b"page:%d" % number, page, b"EX", b"3600"]))
        clients.main.expect(OK)
        clients.main.call(f"GET page:{number}", bulk(page.decode()))

    return step


def _expiring(number: int) -> list[Words]:
    return [[b"SET", b"token:%d" % number, text(number, 150), b"EX", b"86400"]]


def _collections(number: int) -> list[Words]:
    items = [b"item:%d" % (number + at) for at in range(200)]
    return [[(b"RPUSH", b"SADD")[number % 2], b"collection:%d" % number, *items]]


TRAFFIC: Final = (
    Traffic(Pod(), Workload("Pipelined RPUSH and LPOP of 2 KB", job_queue, 60, 20)),
    Traffic(DURABLE, Workload("MULTI with HSET and EXPIRE", session_update, 150)),
    Traffic(DURABLE, Workload("INCR from 30 clients", concurrent_counters, 15, 30)),
    Traffic(DURABLE, Workload("GET of 100 KB", page_download, 80)),
    Traffic(DURABLE, Workload("Connect, AUTH, EXISTS and close", new_connection, 12)),
    Traffic(Pod(policy="allkeys-lru"), Workload("A miss, SET of 4 KB and a hit", look_aside, 100)),
)
DATASETS: Final = (
    Dataset("strings with a TTL", _expiring, 120_000),
    Dataset("lists and sets of 200", _collections, 5000),
)
