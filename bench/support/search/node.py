"""A server that a search benchmark loads, times and restarts."""

from __future__ import annotations

import resource
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import islice
from pathlib import Path
from statistics import median
from typing import Any, Final

from bench.support.workloads import Words, encoded
from redoubt.resp.replies import ErrorReply
from testbed import debian
from testbed.processes import ServerProcess
from testbed.reference_servers import DEFAULT, reference_program

REDISEARCH: Final = "RediSearch 1.2"
ROUNDS: Final = 5
PIPELINE: Final = 200
POLL_S: Final = 0.05
REPLY_S_MAX: Final = 1800
# A runaway server fails instead of exhausting the machine's memory.
DATA_BYTES_MAX: Final = 8 << 30

Command = Sequence[bytes | str | int]


class Node:
    """One server process with one connection. All times are CPU times of the whole process."""

    def __init__(self, server: ServerProcess) -> None:
        self.server = server
        self._connect()

    def ask(self, *words: bytes | str | int) -> Any:
        return _checked(self.connection.ask(*words))

    def load(self, commands: Iterable[Words]) -> None:
        """Send writes in pipelines."""
        remaining = iter(commands)
        while batch := list(islice(remaining, PIPELINE)):
            self.connection.send(b"".join(map(encoded, batch)))
            for _ in batch:
                _checked(self.connection.read())

    def info(self, name: str) -> float:
        """Return a field of INFO, or 0 if the server has no such field."""
        lines = self.ask("INFO", "search" if name.startswith("search_") else "memory").decode().splitlines()
        return float(dict(line.split(":", 1) for line in lines if ":" in line).get(name, 0))

    def settle(self) -> None:
        """Wait for all indexes and graphs."""
        names = ("search_number_of_active_indexes_indexing", "search_pending_keys", "search_pending_vectors")
        while any(map(self.info, names)):
            time.sleep(POLL_S)

    def cpu_s(self) -> float:
        return time.clock_gettime(~self.server.process.pid << 3 | 2)  # the ID of clock_getcpuclockid(3)

    def available_s(self) -> float:
        """Read a clock that stops while the event loop waits for a CPU. Idle time counts."""
        waited_ns = Path(f"/proc/{self.server.process.pid}/schedstat").read_text(encoding="ascii").split()[1]
        return time.perf_counter() - int(waited_ns) / 1e9

    def round_ms(self, queries: Sequence[Command]) -> float:
        """Return the average time of some queries."""
        before_s = self.cpu_s()
        for query in queries:
            self.ask(*query)
        time.sleep(0.002)  # The kernel updates the clock when the process sleeps.
        return (self.cpu_s() - before_s) * 1000 / len(queries)

    def restart_s(self, query: Command) -> float:
        """Save and restart. Return the time until everything is built, and a query has been answered."""
        self.ask("SAVE")
        self.connection.close()
        self.server.kill()
        self.server.start()
        self._connect()
        self.settle()
        self.ask(*query)
        return self.cpu_s()

    def _connect(self) -> None:
        resource.prlimit(self.server.process.pid, resource.RLIMIT_DATA, (DATA_BYTES_MAX, DATA_BYTES_MAX))
        self.connection = self.server.connect()
        self.connection.socket.settimeout(REPLY_S_MAX)


@contextmanager
def running(command: list[str], *directives: str) -> Iterator[Node]:
    with ServerProcess(command, ("--bind", "127.0.0.1", *directives)) as server:
        yield Node(server)


@contextmanager
def running_redisearch() -> Iterator[Node]:
    """Run Debian's RediSearch. Without TIMEOUT 0, the module cuts a long query short."""
    module = debian.unpack_from_suite("bookworm", "redis-redisearch") / "usr/lib/redis/modules/redisearch.so"
    with running([reference_program(DEFAULT)], "--loadmodule", str(module), "TIMEOUT", "0") as node:
        yield node


def alternating_ms(runs: Sequence[tuple[Node, Sequence[Command]]]) -> list[float]:
    """Time queries on several servers in turns, and return each median."""
    rounds = [[node.round_ms(queries) for node, queries in runs] for _ in range(ROUNDS)]
    return [median(times) for times in zip(*rounds, strict=True)]


def _checked(reply: Any) -> Any:
    if isinstance(reply, ErrorReply):
        raise SystemExit(f"A server refused a command: {reply.text.decode()}")
    return reply
