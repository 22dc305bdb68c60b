"""How selective queries scale with the index, and the latency of GET during a backfill.

One server holds all documents, and another holds a tenth of them. Each server indexes its existing hashes
while a client sends GET in a loop. Both servers then answer tag and numeric queries in alternating rounds.
Every query has random parameters, and returns 10 documents that are spread over the index.
"""

from __future__ import annotations

import socket
import statistics
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from random import Random
from typing import Final

from bench.support.report import Report
from bench.support.servers import Server
from bench.support.workloads import Words, batches, fill
from testbed.processes import Connection

TITLE: Final = "Search indexes"
HITS: Final = 10
ROUNDS: Final = 7
QUERIES_PER_ROUND: Final = 300
GETS_PER_PROGRESS_CHECK: Final = 200
# Without a pause, most GETs would fall between two time slices, and the percentile would hide the slices.
GET_PAUSE_S: Final = 0.0005
SCHEMA: Final = ("SCHEMA", "group", "TAG", "price", "NUMERIC", "title", "TEXT")
QUERIES: Final = {"Tag": "@group:{{g{0}}}", "Numeric": "@price:[{0} {0}.95]"}


def documents(count: int) -> Iterator[Words]:
    """Return the commands that write the hashes. Ten documents share a group and the price's integer part."""
    for number in range(count):
        member, group = divmod(number, count // HITS)
        title = b"sturdy model%d in color%d" % (number % 5003, number % 31)
        fields = [b"group", b"g%d" % group, b"price", b"%d.%d" % (group, member), b"title", title]
        yield [b"HSET", b"item:%d" % number, *fields]


def search_info(connection: Connection, name: str) -> int:
    lines = connection.ask("INFO", "search").decode().splitlines()
    return int(dict(line.split(":") for line in lines if ":" in line)[f"search_{name}"])


def backfill(server: Server, count: int) -> dict[str, str]:
    """Write and index the documents. Return the results by their description."""
    fill(server.port, batches(documents(count)))
    waits_ms = []
    address = ("127.0.0.1", server.port)
    with closing(Connection(server.port)) as connection, socket.create_connection(address) as reader:
        connection.ask("SET", "key", "x")
        connection.ask("FT.CREATE", "items", "PREFIX", 1, "item:", *SCHEMA)
        began_s = time.perf_counter()
        while search_info(connection, "number_of_active_indexes_indexing"):
            for _ in range(GETS_PER_PROGRESS_CHECK):
                sent_s = time.perf_counter()
                reader.sendall(b"GET key\r\n")
                assert reader.recv(64) == b"$1\r\nx\r\n"
                waits_ms.append((time.perf_counter() - sent_s) * 1000)
                time.sleep(GET_PAUSE_S)
        rate = count / (time.perf_counter() - began_s)
        assert search_info(connection, "total_num_docs_in_indexes") == count
        size_bytes = search_info(connection, "used_memory_indexes")
    percentiles = statistics.quantiles(waits_ms, n=100)
    latencies = f"{percentiles[49]:.2f} / {percentiles[98]:.2f} / {max(waits_ms):.1f} ms"
    return {
        f"Backfill of {count:,} documents": f"{rate:,.0f} a second, {size_bytes / count:.0f} bytes each",
        f"GET during the backfill of {count:,}: p50 / p99 / max": latencies,
    }


def query_us(server: Server, count: int, query: str, random: Random) -> float:
    """Return the server's CPU time for one query, averaged over a round."""
    with closing(Connection(server.port)) as connection:
        before_us = server.cpu_us()
        for _ in range(QUERIES_PER_ROUND):
            group = random.randrange(count // HITS)
            reply = connection.ask("FT.SEARCH", "items", query.format(group), "DIALECT", 2)
            assert set(reply[1::2]) == {b"item:%d" % number for number in range(group, count, count // HITS)}
        return (server.cpu_us() - before_us) / QUERIES_PER_ROUND


def measure(name: str, start: list[str], count_max: int, report: Report) -> None:
    random = Random(1)
    servers: dict[int, Server] = {}
    with ExitStack() as stack:
        for count in (count_max // 10, count_max):
            servers[count] = Server(name, start, is_cluster=False)
            stack.callback(servers[count].clean)
            for what, text in backfill(servers[count], count).items():
                report.figure(what, text, column=name)
        for kind, query in QUERIES.items():
            rounds = [
                [query_us(servers[count], count, query, random) for count in servers] for _ in range(ROUNDS)
            ]
            small_us, large_us = map(statistics.median, zip(*rounds, strict=True))
            what = f"{kind} query, CPU time among {count_max // 10:,} / {count_max:,}"
            report.figure(
                what, f"{small_us:.0f} / {large_us:.0f} µs ({large_us / small_us - 1:+.0%})", column=name
            )
