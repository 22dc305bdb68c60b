"""Compare RDB load and save speed with redis-server for each kind of data.

    python -m bench.persistence [--scale 1.0] [--rounds 3] [--only compiled] [--kinds short,hashes]
                                [--write docs/reference/benchmarks.md]

redis-server creates one RDB file per dataset. Every server loads that file and saves the data again. The load
time comes from the server's log, and excludes process startup. The save time is one SAVE, including fsync.

The servers alternate within each round. The output has the medians in MB/s and keys/s, and the table has the
ratios to redis-server over all datasets.
"""

from __future__ import annotations

import argparse
import random
import re
import shutil
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

import redis

from bench.memory import user
from bench.support.report import BUILDS_HELP, WRITE_HELP, Report
from bench.support.servers import commands
from bench.support.workloads import Words, batches, chunks, fill
from testbed.processes import ServerProcess

TITLE: Final = "RDB load and save speed"
GOAL: Final = 0.3
START_SECONDS_MAX: Final = 600
WORDS: Final = [b"alpha", b"beta", b"gamma", b"delta", b"epsilon", b"zeta", b"eta", b"theta"]


def short_strings(count: int) -> Iterator[Words]:
    """Create strings of 20 bytes."""
    return ([b"SET", b"key:%012d" % number, b"value:%014d" % number] for number in range(count))


def counters(count: int) -> Iterator[Words]:
    """Create integers with TTLs."""
    return ([b"SET", b"n:%d" % number, b"%d" % (number * 7919), b"EX", b"86400"] for number in range(count))


def texts(count: int) -> Iterator[Words]:
    """Create texts of 1 KiB that LZF can compress."""
    draw = random.Random(1)
    for number in range(count):
        yield [b"SET", b"text:%d" % number, b" ".join(draw.choices(WORDS, k=180))]


def noise(count: int) -> Iterator[Words]:
    """Create incompressible values of 1 KiB."""
    draw = random.Random(1)
    return ([b"SET", b"noise:%d" % number, draw.randbytes(1024)] for number in range(count))


def small(command: bytes, elements: Callable[[int], Words]) -> Callable[[int], Iterator[Words]]:
    """Create many small collections, with one command each."""

    def made(count: int) -> Iterator[Words]:
        return ([command, b"small:%d" % number, *elements(number)] for number in range(count))

    return made


def members(number: int) -> Words:
    """Return ten members for a small collection."""
    return [b"member:%d" % (number + each) for each in range(10)]


def scored(number: int) -> Words:
    """Return ten pairs of score and member."""
    return [word for each in range(10) for word in (b"%d" % (number % 97 + each), b"member:%d" % each)]


def one(command: bytes, width: int) -> Callable[[int], Iterator[Words]]:
    """Create one large collection."""

    def made(count: int) -> Iterator[Words]:
        draw = random.Random(1)
        words = (b"member:%d" % number for number in range(count))
        if width == 2:
            words = (
                word for number in range(count) for word in (b"%.6f" % draw.random(), b"member:%d" % number)
            )
        return chunks([command, b"large"], words, count, width)

    return made


def entries(count: int) -> Iterator[Words]:
    """Create entries in ten streams."""
    script = b"redis.call('XADD', KEYS[1], unpack(ARGV)); return 1"  # `fill` needs an integer reply.
    for number in range(count):
        words = [b"sensor", b"%d" % (number % 100), b"value", b"%d" % (number * 31)]
        yield [b"EVAL", script, b"1", b"stream:%d" % (number % 10), b"%d-1" % (number + 1), *words]


# By dataset name: the generator, and the number of elements at full scale.
KINDS: Final[dict[str, tuple[Callable[[int], Iterator[Words]], int]]] = {
    "short": (short_strings, 1_000_000),
    "counters": (counters, 1_000_000),
    "texts": (texts, 200_000),
    "noise": (noise, 200_000),
    "hashes": (lambda count: (user(number) for number in range(count)), 300_000),
    "lists": (small(b"RPUSH", members), 300_000),
    "sets": (small(b"SADD", members), 200_000),
    "intsets": (small(b"SADD", lambda number: [b"%d" % (number + each) for each in range(10)]), 300_000),
    "zsets": (small(b"ZADD", scored), 300_000),
    "one-hash": (one(b"HSET", 2), 1_000_000),
    "one-list": (one(b"RPUSH", 1), 2_000_000),
    "one-set": (one(b"SADD", 1), 1_000_000),
    "one-zset": (one(b"ZADD", 2), 1_000_000),
    "streams": (entries, 1_000_000),
}


# Redis logs "0.123 seconds", and Redoubt logs "1000 keys in 123 ms".
LOADED: Final = re.compile(r"DB loaded from disk: (?:([\d.]+) seconds|\d+ keys in (\d+) ms)")


class Process(ServerProcess):
    """A server with its own directory, optionally started from an RDB file."""

    start_timeout_s = START_SECONDS_MAX

    def __init__(self, command: list[str], file: Path | None = None) -> None:
        super().__init__(command, ("--bind", "127.0.0.1"), starts=False)
        self.rdb_file = Path(self.directory, "dump.rdb")
        self.client = redis.Redis(port=self.port, socket_timeout=START_SECONDS_MAX)
        if file is not None:
            shutil.copy(file, self.rdb_file)
            self.rdb_file.read_bytes()  # Warm the page cache for every server.
        self.start_or_clean()
        self.client.ping()  # A measurement must not include the handshake.

    def load_s(self) -> float:
        """Return the load time from the server's log."""
        reported = LOADED.search(self.log())
        assert reported, "a server that has loaded a file says so"
        return max(float(reported[1]) if reported[1] else int(reported[2]) / 1000, 1e-3)

    def save_s(self) -> float:
        """Run SAVE, and return its duration."""
        began = time.perf_counter()
        self.client.save()
        return time.perf_counter() - began

    def clean(self) -> None:
        self.client.close()
        super().clean()


def file_of(command: list[str], made: Callable[[int], Iterator[Words]], count: int, target: Path) -> int:
    """Save a dataset to `target`, and return its number of keys."""
    server = Process(command)
    try:
        fill(server.port, batches(made(count)))
        server.client.save()
        shutil.copy(server.rdb_file, target)
        return int(server.client.dbsize())
    finally:
        server.clean()


class Times:
    """One server's load and save times for one dataset."""

    def __init__(self) -> None:
        self.loads_s: list[float] = []
        self.saves_s: list[float] = []


def measure(servers: dict[str, list[str]], file: Path, rounds: int) -> dict[str, Times]:
    """Let the servers alternate in loading and saving the file."""
    times = {name: Times() for name in servers}
    for _ in range(rounds):
        for name, command in servers.items():
            server = Process(command, file)
            try:
                times[name].loads_s.append(server.load_s())
                times[name].saves_s.append(server.save_s())
            finally:
                server.clean()
    return times


def compare(options: argparse.Namespace, report: Report) -> None:
    """Measure all datasets, and report the speeds relative to redis-server."""
    servers = commands(options.only.split(","))
    reference, *ours = servers
    ratios: dict[tuple[str, str], list[tuple[float, str]]] = {}
    for kind in options.kinds.split(",") if options.kinds else KINDS:
        made, full = KINDS[kind]
        with tempfile.TemporaryDirectory(prefix="redoubt-bench-") as folder:
            file = Path(folder) / "dump.rdb"
            keys = file_of(servers[reference], made, max(int(full * options.share), 1), file)
            size = file.stat().st_size
            times = measure(servers, file, options.rounds)
        loads = {name: statistics.median(each.loads_s) for name, each in times.items()}
        saves = {name: statistics.median(each.saves_s) for name, each in times.items()}
        for name in servers:
            info = f"loads {rate(size, keys, loads[name])}, saves {rate(size, keys, saves[name])}"
            report.say(f"{kind}: {name} {info}")
        for name in ours:
            ratios.setdefault((name, "Load"), []).append((loads[reference] / loads[name], kind))
            ratios.setdefault((name, "Save"), []).append((saves[reference] / saves[name], kind))
    for (name, what), found in ratios.items():
        (least, least_kind), (most, most_kind) = min(found), max(found)
        median = statistics.median(ratio for ratio, _ in found)
        span = f"from {least:.2f}x for {least_kind} to {most:.2f}x for {most_kind}"
        report.figure(f"{what} speed relative to Redis", f"{median:.2f}x ({span})", column=name)
        if least < GOAL:
            report.say(f"{what} speed for {least_kind} is below the target of {GOAL}x")


def rate(size: int, keys: int, seconds: float) -> str:
    """Format a speed in MB/s and keys/s."""
    return f"{size / seconds / 1e6:.0f} MB/s, {keys / seconds:,.0f} keys/s"


def main() -> None:
    parser = argparse.ArgumentParser(description="Compare RDB load and save speed with Redis.")
    parser.add_argument(
        "--scale",
        "--share",
        dest="share",
        metavar="N",
        type=float,
        default=1.0,
        help="Factor for the amount of data.",
    )
    parser.add_argument("--rounds", type=int, default=3, help="Number of rounds.")
    parser.add_argument("--kinds", default="", help=f"Comma-separated datasets: {', '.join(KINDS)}.")
    parser.add_argument("--only", default="compiled", help=BUILDS_HELP)
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    report = Report(TITLE, options.write)
    compare(options, report)
    report.close()


if __name__ == "__main__":
    main()
