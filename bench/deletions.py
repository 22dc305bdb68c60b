"""Measure the latency of other clients during large deletions, and the memory that remains.

    python -m bench.deletions [--keys 5000000] [--elements 1000000] [--write docs/reference/benchmarks.md]

One client flushes a database or deletes a key with a million elements, while another client sends PING in a
loop. The result is the longest PING in the next seconds, next to an idle baseline and to redis-server. Each
latency is followed by the most CPU time that the server used during one PING. The rest is noise from the
machine.
"""

from __future__ import annotations

import argparse
import socket
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from bench.memory import resident_bytes
from bench.support.report import BUILDS_HELP, WRITE_HELP, Report
from bench.support.servers import Server, commands
from bench.support.workloads import Batch, Words, batches, chunks, encoded, fill

TITLE: Final = "Large deletions"
# How long PING is measured, both idle and after each deletion.
WATCHED_S: Final = 3.0


def longest_wait(server: Server, deletion: Words) -> str:
    """Send a command, and return the longest PING latency of a second client as text."""
    address = ("127.0.0.1", server.port)
    longest_s = computed_us = 0.0
    with socket.create_connection(address) as deleting, socket.create_connection(address) as asking:
        for connection in (deleting, asking):
            connection.sendall(b"PING\r\n")
            connection.recv(64)
        until_s = time.perf_counter() + WATCHED_S
        before_us = server.cpu_us()
        deleting.sendall(encoded(deletion))
        while (begun_s := time.perf_counter()) < until_s:
            asking.sendall(b"PING\r\n")
            assert asking.recv(64) == b"+PONG\r\n"
            waited_s, after_us = time.perf_counter() - begun_s, server.cpu_us()
            longest_s = max(longest_s, waited_s)
            computed_us, before_us = max(computed_us, min(after_us - before_us, waited_s * 1e6)), after_us
    return f"{longest_s * 1000:.1f} / {computed_us / 1000:.1f} ms"


def strings(count: int) -> Iterator[Words]:
    """Return the commands that fill a database."""
    return ([b"SET", b"key:%012d" % number, b"value:%d" % number] for number in range(count))


def large(command: bytes, count: int) -> list[Words]:
    """Return the commands that create one key with `count` elements."""
    width = 1 if command in (b"SADD", b"RPUSH") else 2
    words = (
        word
        for number in range(count)
        for word in ([b"%d" % (number % 1000)] if command == b"ZADD" else [])
        + [b"element:%d" % number]
        + ([b"value:%d" % number] if command == b"HSET" else [])
    )
    return list(chunks([command, b"large"], words, count, width))


def waits(server: Server, made: list[Batch], deletion: Words) -> str:
    """Fill a server and delete. Return the latencies and the retained memory as text."""
    before = resident_bytes(server)
    fill(server.port, made)
    time.sleep(1)
    undisturbed, disturbed = longest_wait(server, [b"PING"]), longest_wait(server, deletion)
    return f"{disturbed} (idle {undisturbed}), {(resident_bytes(server) - before) / 1e6:.0f} MB retained"


def cases(keys: int, elements: int) -> Iterator[tuple[str, list[Batch], Words]]:
    """Yield the name, the setup commands and the deletion of each case."""
    database = batches(strings(keys))
    yield f"FLUSHALL of {keys:,} strings", database, [b"FLUSHALL"]
    yield f"FLUSHALL ASYNC of {keys:,} strings", database, [b"FLUSHALL", b"ASYNC"]
    deletion = [b"DEL", b"large"]
    for command, name in ((b"SADD", "set"), (b"HSET", "hash"), (b"ZADD", "sorted set"), (b"RPUSH", "list")):
        yield f"DEL of a {name} of {elements:,}", batches(iter(large(command, elements))), deletion
    yield "DEL of a string of 256 MiB", batches(iter([[b"SET", b"large", b"x" * (256 << 20)]])), deletion


def main() -> None:
    parser = argparse.ArgumentParser(
        description="Measure the latency of other clients during large deletions."
    )
    parser.add_argument("--keys", type=int, default=5_000_000, help="Number of keys to flush.")
    parser.add_argument(
        "--elements", type=int, default=1_000_000, help="Number of elements in each large key."
    )
    parser.add_argument("--only", default="compiled", help=BUILDS_HELP)
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    report = Report(TITLE, options.write)
    for case, made, deletion in cases(options.keys, options.elements):
        for name, start in commands(options.only.split(",")).items():
            server = Server(name, start, is_cluster=False)
            try:
                report.figure(case, waits(server, made, deletion), column=name)
            finally:
                server.clean()
    report.close()


if __name__ == "__main__":
    main()
