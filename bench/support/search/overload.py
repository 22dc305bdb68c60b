"""The answered rate of an overloaded server, and the latency of GET beside ingestion and heavy queries.

On a shared machine, the server's share of a CPU and the speed of that CPU change within seconds. Rates by the
wall clock would compare those changes. The sustainable rate is therefore per second of CPU time. An overload
runs on `Node.available_s`, so a server that idles instead of answering still loses. The two alternate.
"""

from __future__ import annotations

import selectors
import statistics
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ProcessPoolExecutor
from contextlib import closing
from itertools import cycle
from typing import Any, Final

from bench.support.search import corpus
from bench.support.search.node import PIPELINE, Command, Node
from bench.support.search.rows import Row
from bench.support.search.text import GROUPING, search
from bench.support.workloads import encoded
from redoubt.resp.replies import ErrorReply
from testbed.processes import Connection, as_bytes

DURATION_S: Final = 10
OVERLOAD_ROUNDS: Final = 3
CONNECTIONS_MAX: Final = 900
INGESTED_KEYS: Final = 4000
HEAVY_CLIENTS: Final = 4
# Without a pause, most GETs would fall between two time slices, and the percentile would hide the slices.
GET_PAUSE_S: Final = 0.002
GOAL_MS: Final = 5


def measure(node: Node) -> Iterator[Row]:
    """Load a filled server. The ingestion replaces documents, so this comes last."""
    port, words = node.server.port, corpus.common_terms()[0]
    for name, query in (("`GROUPBY`", GROUPING), ("any of eight words", search("|".join(words[:8])))):
        answered, sustainable = overload_rates(node, query)
        yield Row(
            f"Answers at twice the sustainable rate, {name}", answered, sustainable, "a second", "sustainable"
        )
    batches = _batches()
    with ProcessPoolExecutor(2) as pool, closing(Connection(port)) as reader:
        others: list[Future[Any]] = [
            pool.submit(answered_rate, port, GROUPING, None),
            pool.submit(ingest, port, batches),
        ]
        waits_ms = []
        while not any(other.done() for other in others):
            sent_s = time.perf_counter()
            reader.ask("GET", "key")
            waits_ms.append((time.perf_counter() - sent_s) * 1000)
            time.sleep(GET_PAUSE_S)
        assert all(other.result() for other in others)
    p99_ms = statistics.quantiles(waits_ms, n=100)[98]
    yield Row("GET p99 beside ingestion and `GROUPBY`", p99_ms, GOAL_MS, "ms", "limit")


def overload_rates(node: Node, query: Command) -> tuple[float, float]:
    """Return the mean rate of answers at twice the sustainable rate, and the mean sustainable rate."""
    answered, sustainable = [], []
    for _ in range(OVERLOAD_ROUNDS):
        sustainable.append(answered_rate(node.server.port, query, None, node.cpu_s))
        answered.append(answered_rate(node.server.port, query, 2 * sustainable[-1], node.available_s))
    return statistics.mean(answered), statistics.mean(sustainable)


def answered_rate(
    port: int, query: Command, rate: float | None, clock_s: Callable[[], float] = time.perf_counter
) -> float:
    """Send queries at a fixed rate, or else from a few waiting clients. Return the answers in each second."""
    request, selector = encoded(list(map(as_bytes, query))), selectors.DefaultSelector()
    idle: list[Connection] = []
    sent = ended = answered = 0
    began_s, until_s = clock_s(), time.perf_counter() + DURATION_S
    while time.perf_counter() < until_s:
        elapsed_s = clock_s() - began_s
        while sent < min(
            ended + CONNECTIONS_MAX, ended + HEAVY_CLIENTS if rate is None else rate * elapsed_s
        ):
            if not idle:
                idle.append(Connection(port))
                selector.register(idle[-1].socket, selectors.EVENT_READ, idle[-1])
            idle.pop().send(request)
            sent += 1
        for key, _ in selector.select(0.002):
            answered += not isinstance(key.data.read(), ErrorReply)
            ended += 1
            idle.append(key.data)
    elapsed_s = clock_s() - began_s
    for key in list(selector.get_map().values()):
        key.data.close()
    return answered / elapsed_s


def ingest(port: int, batches: list[bytes]) -> int:
    """Send pipelines of documents, and return the number of documents."""
    count, until_s = 0, time.perf_counter() + DURATION_S
    with closing(Connection(port)) as connection:
        for batch in cycle(batches):
            connection.send(batch)
            count += sum(isinstance(connection.read(), int) for _ in range(PIPELINE))
            if time.perf_counter() > until_s:
                break
    return count


def _batches() -> list[bytes]:
    """Return pipelines that write each key twice, with different texts."""
    writes = [
        encoded([b"HSET", b"doc:%d" % (number % INGESTED_KEYS), b"body", body])
        for number, body in enumerate(corpus.passages(2 * INGESTED_KEYS))
    ]
    return [b"".join(writes[first : first + PIPELINE]) for first in range(0, len(writes), PIPELINE)]
