"""Compare the memory usage of the same datasets with Redis and Valkey.

    python -m bench.memory [--scale 1.0] [--shape NAME] [--only compiled] [--write FILE]

Each dataset gets new, empty servers. The result is the growth of anonymous memory, which a container cannot
reclaim. The ratio is to the smallest reference server. The growth of used_memory is printed too.
"""

from __future__ import annotations

import argparse
import random
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from bench.support.ratios import ratio_cell, ratio_of
from bench.support.report import BUILDS_HELP, WRITE_HELP, Report, add_renamed
from bench.support.sample_values import value
from bench.support.servers import Server, commands, peers
from bench.support.workloads import Batch, Words, batches, chunks, fill
from testbed.processes import anonymous_bytes

TITLE: Final = "Memory per key"


class Shape:
    """A dataset of one kind."""

    def __init__(self, name: str, count: int, goal: float, is_cluster: bool = False) -> None:
        self.name = name
        self.count = count
        # The lowest acceptable ratio to the smallest reference server.
        self.goal = goal
        self.is_cluster = is_cluster

    def commands(self, count: int) -> Iterator[Words]:
        """Return the commands that create `count` elements."""
        if self.name.startswith("short strings"):
            return ([b"SET", b"key:%012d" % number, b"value:%d" % number] for number in range(count))
        if self.name == "hashes of 5 fields":
            return (user(number) for number in range(count))
        if self.name == COMPRESSED:
            draw = random.Random(1)
            return ([b"SET", b"key:%012d" % number, value("JSON", 1024, draw)] for number in range(count))
        if self.name in SMALL:
            return (small(SMALL[self.name], number) for number in range(count))
        if self.name == "strings with a TTL":
            return ([b"SET", b"key:%012d" % n, b"value:%d" % n, b"EX", b"86400"] for n in range(count))
        if self.name == "members of one set":
            return chunks([b"SADD", b"set"], (b"member:%d" % number for number in range(count)), count, 1)
        if self.name == "members of one sorted set":
            draw = random.Random(1)
            words = (
                word for number in range(count) for word in (b"%a" % draw.random(), b"member:%d" % number)
            )
            return chunks([b"ZADD", b"zset"], words, count, 2)
        return chunks([b"RPUSH", b"list"], (b"item:%d" % number for number in range(count)), count, 1)


# The command that creates each kind of small collection.
SMALL: Final = {
    "sets of 5 members": b"SADD",
    "sorted sets of 5 members": b"ZADD",
    "lists of 5 items": b"RPUSH",
}
COMPRESSED: Final = "JSON strings of 1 KiB, zstd in Redoubt"
SHAPES: Final = [
    Shape("short strings", 1_000_000, 1.54),
    Shape("strings with a TTL", 1_000_000, 1.54),
    Shape("hashes of 5 fields", 200_000, 1.11),
    Shape("sets of 5 members", 200_000, 1.11),
    Shape("sorted sets of 5 members", 200_000, 1.11),
    Shape("lists of 5 items", 200_000, 1.11),
    Shape("members of one set", 1_000_000, 1.11),
    Shape("members of one sorted set", 1_000_000, 1.0),
    Shape("items of one list", 1_000_000, 1.0),
    Shape(COMPRESSED, 50_000, 2.0),
    *(
        Shape(f"short strings in cluster mode, {keys} per slot", keys << 14, 1.54, True)
        for keys in (5, 15, 60)
    ),
]


def user(number: int) -> Words:
    """Return an HSET for a typical user record."""
    words = [
        b"HSET",
        b"user:%d" % number,
        b"name",
        b"user-%d" % number,
        b"mail",
        b"user-%d@example.org" % number,
    ]
    return [*words, b"visits", b"%d" % (number % 1000), b"plan", b"free", b"since", b"2024-05-01"]


def small(command: bytes, number: int) -> Words:
    """Return a command that creates a collection of five short strings."""
    words = [command, b"some:%d" % number]
    for place in range(5):
        if command == b"ZADD":
            words.append(b"%d" % (number % 1000 * place))
        words.append(b"text-%d" % (number + place))
    return words


def resident_bytes(server: Server) -> int:
    """Return the anonymous part of a server's RSS."""
    return anonymous_bytes(server.process.pid)


def used_memory(server: Server) -> int:
    """Return used_memory from INFO."""
    lines = server.ask("INFO", "memory").splitlines()
    return next(int(line.split(":")[1]) for line in lines if line.startswith("used_memory:"))


def growth(server: Server, filling: list[Batch]) -> tuple[int, int, float]:
    """Fill a new server and stop it. Return the growth of RSS, used_memory and CPU time."""
    try:
        fill(server.port, [])
        before, reported_before, before_us = resident_bytes(server), used_memory(server), server.cpu_us()
        fill(server.port, filling)
        return (
            resident_bytes(server) - before,
            used_memory(server) - reported_before,
            server.cpu_us() - before_us,
        )
    finally:
        server.clean()


def main() -> None:
    parser = argparse.ArgumentParser(description="Compare memory usage with Redis and Valkey.")
    renamed = parser.add_argument(
        "--scale", dest="share", metavar="N", type=float, default=1.0, help="Factor for the amount of data."
    )
    add_renamed(parser, "--share", renamed)
    parser.add_argument("--shape", choices=[one.name for one in SHAPES], help="Run only this dataset.")
    parser.add_argument("--only", default="compiled", help=BUILDS_HELP)
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    report = Report(TITLE, options.write)
    for shape in (one for one in SHAPES if options.shape in (None, one.name)):
        count = int(shape.count * options.share)
        filling = batches(shape.commands(count))
        references: list[str] = []
        ours = options.only.split(",")
        for name, command in sorted((peers() | commands(ours)).items(), key=lambda item: item[0] in ours):
            directives = ["--value-compression", "zstd"] if shape.name == COMPRESSED and name in ours else []
            real, reported, cpu_us = growth(Server(name, [*command, *directives], shape.is_cluster), filling)
            report.say(
                f"{count:,} {shape.name}, {name}: {real / 1e6:.1f} MB, used_memory {reported / 1e6:.1f} MB, "
                f"{cpu_us / count:.2f} us per write, target at least {shape.goal}x"
            )
            cell = f"{real / count:.0f} bytes"
            if name in ours:
                cell += f", {ratio_cell(ratio_of(cell, *references))}"
            else:
                references.append(cell)
            report.figure(f"{count:,} {shape.name}", cell, column=name)
    report.close()


if __name__ == "__main__":
    main()
