"""Measure the memory savings and throughput cost of value-compression by kind and size of value.

    python -m bench.compression [--seconds 0.5] [--write docs/reference/benchmarks.md]

One compiled server per setting repeatedly stores 64 values in pipelines of 8, and then reads them. The
settings alternate, so that noise affects all of them. The best round counts, because noise only lowers
throughput. Memory comes from INFO. Random values show the cost for incompressible data.
"""

from __future__ import annotations

import argparse
import random
import socket
import sys
import time
from typing import Final

from bench.support.report import MEASURED_WITH, describe_run, machine, run, table_of
from bench.support.sample_values import value
from bench.support.servers import Server, commands
from redoubt.resp.replies import encode_command

TITLE: Final = "Value compression"
SETTINGS: Final = ("no", "lz4", "zstd")
SIZES: Final = (1024, 4096, 65536)
VALUES: Final = 64
PIPELINE: Final = 8
ROUNDS: Final = 5


def rate(server: Server, batches: list[bytes], reply_bytes: list[int], seconds: float) -> float:
    """Send the batches repeatedly for `seconds`, and return the commands per second."""
    with socket.create_connection(("127.0.0.1", server.port)) as link:
        link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        buffer = bytearray(1 << 20)
        count = 0
        began = time.perf_counter()
        while True:
            for batch, expected in zip(batches, reply_bytes, strict=True):
                link.sendall(batch)
                while expected > 0:
                    expected -= link.recv_into(buffer)
                count += PIPELINE
            passed = time.perf_counter() - began
            if passed >= seconds:
                return count / passed


def values_bytes(server: Server) -> int:
    """Return used_memory_values from INFO."""
    lines = server.ask("INFO", "memory").splitlines()
    return next(int(line.split(":")[1]) for line in lines if line.startswith("used_memory_values:"))


def cells(servers: dict[str, Server], kind: str, size: int, seconds: float) -> list[str]:
    """Measure one kind and size under every setting, and return the table cells."""
    draw = random.Random(size)
    keys = [b"key:%d" % number for number in range(VALUES)]
    texts = [value(kind, size, draw) for _ in keys]
    sets = [encode_command([b"SET", key, text]) for key, text in zip(keys, texts, strict=True)]
    gets = [encode_command([b"GET", key]) for key in keys]
    places = range(0, VALUES, PIPELINE)
    bulk = len(b"$%d\r\n" % size) + size + 2
    writing = [b"".join(sets[place : place + PIPELINE]) for place in places]
    reading = [b"".join(gets[place : place + PIPELINE]) for place in places]
    best: dict[tuple[str, str], float] = {}
    occupied: dict[str, int] = {}
    for _ in range(ROUNDS):
        for name, server in servers.items():
            for what, batches, length in (("SET", writing, 5), ("GET", reading, bulk)):
                found = rate(server, batches, [length * PIPELINE for _ in places], seconds)
                best[name, what] = max(best.get((name, what), 0.0), found)
            occupied[name] = values_bytes(server)
    plain = [f"{best['no', what]:,.0f}" for what in ("SET", "GET")]
    row = [*plain]
    for name in SETTINGS[1:]:
        saved = 1 - occupied[name] / occupied["no"]
        lost = [f"{100 - 100 * best[name, what] / best['no', what]:.0f}" for what in ("SET", "GET")]
        row += [f"{100 * saved:.0f}", *lost]
    return row


def table(options: argparse.Namespace) -> str:
    """Run all measurements, and return the results as Markdown."""
    command = commands(["compiled"])["compiled"]
    servers = {
        name: Server(name, [*command, "--value-compression", name], is_cluster=False) for name in SETTINGS
    }
    rows = []
    try:
        for kind in ("JSON", "HTML", "random"):
            columns = [cells(servers, kind, size, options.seconds) for size in SIZES]
            rows.append(f"| {kind} | " + " | ".join(map(" / ".join, zip(*columns, strict=True))) + " |")
            print(rows[-1], file=sys.stderr, flush=True)
    finally:
        for server in servers.values():
            server.clean()
    costs = [f"{name} {what} %" for name in ("lz4", "zstd") for what in ("saving", "SET cost", "GET cost")]
    head = "| " + " | ".join(["Values", "SET/s", "GET/s", *costs]) + " |"
    source = f"{MEASURED_WITH} {describe_run('compiled', machine())}."
    return "\n".join([*table_of(head, rows), "", source])


def main() -> None:
    parser = argparse.ArgumentParser(
        description="Measure the memory savings and throughput cost of value-compression."
    )
    parser.add_argument("--seconds", type=float, default=0.5, help="Duration of each round.")
    run(parser, TITLE, table)


if __name__ == "__main__":
    main()
