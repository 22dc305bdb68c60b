"""The workloads that developers may profile, and that train the profile-guided build."""

from __future__ import annotations

import select
import time
from contextlib import closing
from functools import partial
from typing import Final

from bench.support.command_rows.replies import RowFailure
from bench.support.command_rows.server_process import TIMEOUT_S
from bench.support.traffic.workload import VALUE, Client, Clients, Step, Workload, bulk, request

KEYS: Final = 1000
WORKERS: Final = 20
PIPELINE_DEPTH: Final = 16
IDLE_CONNECTIONS: Final = 1000


def get_and_set(clients: Clients) -> Step:
    def step(number: int) -> None:
        clients.main.call(f"SET key:{number % KEYS} {VALUE}")
        clients.main.call(f"GET key:{number // 2 % KEYS}", bulk(VALUE))

    return step


def wake_worker(clients: Clients) -> Step:
    """A step is one LPUSH, the reply to the worker and that worker's next BRPOP."""
    workers = {worker.socket.fileno(): worker for worker in (clients.connect() for _ in range(WORKERS))}
    poll = select.poll()
    for descriptor, worker in workers.items():
        worker.send("BRPOP queue 0")
        poll.register(descriptor, select.POLLIN)
    clients.wait_for("blocked_clients", WORKERS)

    def step(number: int) -> None:
        clients.main.call(f"LPUSH queue job:{number}", b":1\r\n")
        ready = poll.poll(TIMEOUT_S * 1000)
        if len(ready) != 1:
            raise RowFailure(f"one job woke {len(ready)} workers")
        worker = workers[ready[0][0]]
        worker.expect(request(f"queue job:{number}"))
        worker.send("BRPOP queue 0")

    return step


def short_connection(clients: Clients) -> Step:
    clients.main.call("SELECT 1")
    clients.main.call(f"SET session {VALUE}")
    clients.configure("requirepass", "benchmark")

    def step(number: int) -> None:
        with closing(Client(clients.port)) as client:
            client.call("AUTH benchmark")
            client.call("SELECT 1")
            client.call("GET session", bulk(VALUE))

    return step


def pipelined_get(size_bytes: int, clients: Clients) -> Step:
    values = {f"key:{number}": f"{number:04}" * (size_bytes // 4) for number in range(PIPELINE_DEPTH)}
    for key, value in values.items():
        clients.main.call(f"SET {key} {value}")
    requests = b"".join(request(f"GET {key}") for key in values)
    replies = b"".join(map(bulk, values.values()))

    def step(number: int) -> None:
        clients.main.socket.sendall(requests)
        clients.main.expect(replies)

    return step


def info(clients: Clients) -> Step:
    clients.main.call(f"SET key {VALUE}")

    def step(number: int) -> None:
        clients.main.send("INFO")
        clients.main.expect_part(b"\r\ndb0:keys=1,")

    return step


def introspection(line: str, clients: Clients) -> Step:
    """Each server has its own commands, so the first reply is the reference for the others."""
    clients.main.send(line)
    _, reply = clients.main.read()
    if bulk("hset") not in reply:
        raise RowFailure(f"{line} does not describe HSET")
    return lambda number: clients.main.call(line, reply)


def idle(clients: Clients) -> Step:
    for _ in range(IDLE_CONNECTIONS - 1):
        clients.connect().call("PING", b"+PONG\r\n")
    return lambda number: time.sleep(1)


BUSY: Final = (
    Workload("GET and SET from one client", get_and_set, 300, 2),
    Workload(f"LPUSH that wakes one of {WORKERS} BRPOP workers", wake_worker, 200),
    Workload("Connect, AUTH, SELECT, GET and close", short_connection, 60),
    Workload("Pipelined GET of 1 KB", partial(pipelined_get, 1 << 10), 100, PIPELINE_DEPTH),
    Workload("Pipelined GET of 32 KB", partial(pipelined_get, 32 << 10), 20, PIPELINE_DEPTH),
    Workload("INFO", info, 100),
    Workload("COMMAND", partial(introspection, "COMMAND"), 10),
    Workload("COMMAND DOCS", partial(introspection, "COMMAND DOCS"), 4),
    Workload("COMMAND INFO of three commands", partial(introspection, "COMMAND INFO get set hset"), 100),
)
IDLE: Final = Workload(f"One idle second with {IDLE_CONNECTIONS:,} connections", idle, 1)
