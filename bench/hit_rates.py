"""Compare the misses of each eviction policy with Redis 8.8 and Valkey 9.1, in the Pod profile.

    python -m bench.hit_rates [--traces DIRECTORY] [--policies allkeys-lru,...] [--keys-max N] [--write FILE]

The three servers of a row receive the same reads at the same time. Keys have different sizes in each server,
so most rows adjust maxmemory until every server holds the same number of keys. The last rows keep the
maxmemory of a Pod instead. The first quarter of a trace is the warm-up. Under the volatile policies, keys
have TTLs that are too long to expire. Every row is printed as it ends, and the table has the worst and the
best row of each policy. The exit code is 1 if a row misses the goal.
"""

from __future__ import annotations

import argparse
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final
from zlib import crc32

from bench.support.cache_client import MIB, CacheClient, cache_profile, paced, running_cache
from bench.support.cache_traces import REAL_TRACES, UNIQUE, Layout, layout_of, real_trace, synthetic_trace
from bench.support.report import (
    MEASURED_WITH,
    WRITE_HELP,
    add_renamed,
    describe_run,
    machine,
    publish,
    table_of,
)
from bench.support.servers import BUILDS
from testbed.reference_servers import reference_program

TITLE: Final = "Eviction hit rates"
REFERENCES: Final = ("redis-8.8", "valkey-9")
EXCESS_MAX: Final = 0.02
WARM_UP: Final = 0.25
ADJUSTMENTS: Final = 100
SMALL_POD_BYTES: Final = 128 * MIB
LARGE_POD_BYTES: Final = 1024 * MIB


@dataclass(frozen=True, slots=True)
class Row:
    """One comparison."""

    policy: str
    trace: str
    layout: str
    keys: int
    # Further keys without a TTL, which no client reads.
    permanent_keys: int = 0
    # If set, every server keeps the maxmemory of this Pod, and `keys` only scales the trace.
    pod_bytes: int = 0

    @property
    def value_bytes(self) -> int:
        """Few keys have larger values, or client buffers would decide how many keys fit."""
        return 100 if self.keys >= 100_000 else 2000

    def shape(self, name: bytes) -> tuple[int, int]:
        if name.endswith(b"permanent"):
            return 10, 0
        return self.value_bytes, 3_600_000 + crc32(name) % 20_000 if self.policy.startswith("volatile") else 0

    def title(self) -> str:
        size = f"{self.keys:,}" + (f" of {self.keys + self.permanent_keys:,}" if self.permanent_keys else "")
        if self.pod_bytes:
            size = f"{self.pod_bytes // MIB}Mi Pod, {self.value_bytes:,} B values"
        return f"| `{self.policy}` | {self.trace} | {self.layout} | {size}"


ROWS: Final = (
    *(
        Row(policy, *rest)
        for policy in ("allkeys-lru", "allkeys-lfu")
        for rest in (
            ("web07", "shard", 1000),
            ("web12", "standalone", 3000),
            ("web12", "shard", 3000),
            ("orm-night", "shard", 3000),
            ("zipf", "databases", 3000),
            ("zipf", "hot slots", 10_000),
            ("scans", "cold slots", 10_000),
            ("drift", "standalone", 10_000),
            ("zipf", "shard", 100_000),
            ("zipf", "shard", 1_000_000),
        )
    ),
    *(Row(f"volatile-{rank}", "web12", "shard", 3000) for rank in ("lru", "lfu", "lrm", "ttl", "random")),
    *(Row(f"volatile-{rank}", "web07", "standalone", 1000, 99_000) for rank in ("lru", "lfu", "ttl")),
    *(Row(f"allkeys-{rank}", "zipf", "hot slots", 3000) for rank in ("lrm", "random")),
    Row("allkeys-lru", "zipf", "shard", 400_000, pod_bytes=SMALL_POD_BYTES),
    Row("allkeys-lru", "zipf", "shard", 25_000, pod_bytes=SMALL_POD_BYTES),
)


@dataclass(frozen=True, slots=True)
class Result:
    """A line of the table, and Redoubt's additional misses as a share of the better reference's."""

    policy: str
    excess: float
    line: str


class Side:
    """One server of a row."""

    def __init__(self, client: CacheClient, row: Row) -> None:
        self.client = client
        self.row = row
        self.misses = 0
        self.key_counts: list[int] = []
        self._limit_bytes = 0

    def fill(self, layout: Layout) -> None:
        """Store as many unused keys as the cache should hold, and make their size the limit."""
        for count, suffix in ((self.row.permanent_keys, b"permanent"), (self.row.keys, b"")):
            for first in range(2 * UNIQUE, 2 * UNIQUE + count, 100):
                keys = map(layout, range(first, first + 100))
                self.client.store([(database, name + suffix) for database, name in keys])
        time.sleep(0.3)  # A server measures its tables on each tick.
        if not self.row.pod_bytes:
            self._limit_bytes = self.client.counted_bytes()
            self.client.configure("maxmemory", self._limit_bytes)

    def adjust(self) -> None:
        """Correct maxmemory by the keys that are missing or in excess."""
        held = self.client.key_count() - self.row.permanent_keys
        self.key_counts.append(held)
        if not self.row.pod_bytes:
            self._limit_bytes += (self.row.keys - held) * self.row.value_bytes // 2
            self.client.configure("maxmemory", self._limit_bytes)


def replay(row: Row, programs: list[str], options: argparse.Namespace) -> list[float]:
    """Return the miss ratio of each server."""
    count = int(max(150_000, 5 * row.keys, min(12 * row.keys, 800_000)) * options.share)
    if row.trace in REAL_TRACES:
        trace = real_trace(options.traces, row.trace, count)
    else:
        trace = synthetic_trace(row.trace, row.keys, count)
    layout, is_cluster = layout_of(row.layout, row.keys), row.layout not in ("standalone", "databases")
    with ExitStack() as stack:
        sides = []
        for program in programs:
            profile = cache_profile(program, row.policy, is_cluster, row.pod_bytes or LARGE_POD_BYTES)
            sides.append(Side(stack.enter_context(running_cache(profile, row.shape)), row))
        for side in sides:
            side.fill(layout)
        reads = 0
        for progress, numbers in paced(trace, max(50, row.keys // 1000), options.seconds):
            keys, is_measured = list(map(layout, numbers)), progress >= WARM_UP
            reads += len(keys) * is_measured
            for side in sides:
                side.misses += side.client.read(keys) * is_measured
                if progress * ADJUSTMENTS >= len(side.key_counts):
                    side.adjust()
    found = [f"{side.misses / reads:.2%} with {median(side.key_counts):,.0f} keys" for side in sides]
    print(row.title(), *found, sep=" | ", file=sys.stderr, flush=True)
    return [side.misses / reads for side in sides]


def compare(row: Row, program: str, options: argparse.Namespace) -> Result:
    references = REFERENCES[:1] if row.policy.endswith("lrm") else REFERENCES  # Valkey has no LRM.
    ratios = replay(row, [program, *map(reference_program, references)], options)
    excess = ratios[0] / min(ratios[1:]) - 1
    cells = [*(f"{ratio:.1%}" for ratio in ratios), "n/a"][:3]
    verdict = f"{excess:+.1%}" if excess <= EXCESS_MAX else f"**{excess:+.1%}**"
    return Result(row.policy, excess, " | ".join([row.title(), *cells, verdict]) + " |")


def extremes(results: list[Result]) -> list[str]:
    """Return the lines of the worst and the best result of each policy."""
    lines: list[str] = []
    for policy in dict.fromkeys(one.policy for one in results):
        ranked = sorted((one for one in results if one.policy == policy), key=lambda one: one.excess)
        lines += dict.fromkeys([ranked[-1].line, ranked[0].line])
    return lines


def selected_rows(parser: argparse.ArgumentParser, options: argparse.Namespace) -> list[Row]:
    rows = [row for row in ROWS if row.keys <= options.keys_max]
    if options.policies:
        rows = [row for row in rows if row.policy in options.policies.split(",")]
    if options.traces is None:
        print("Replacing the real traces with synthetic ones. Pass --traces to replay them.", file=sys.stderr)
        rows = [replace(row, trace="zipf") if row.trace in REAL_TRACES else row for row in rows]
    elif missing := [name for name in REAL_TRACES if not (options.traces / f"{name}.trace.xz").is_file()]:
        parser.error(f"{options.traces} has no file {missing[0]}.trace.xz")
    if not rows:
        parser.error("no row matches --policies and --keys-max")
    return list(dict.fromkeys(rows))


def main() -> None:
    parser = argparse.ArgumentParser(
        description="Compare the misses of the eviction policies with Redis and Valkey."
    )
    renamed = parser.add_argument(
        "--scale",
        dest="share",
        metavar="N",
        type=float,
        default=1.0,
        help="Factor for the length of the traces.",
    )
    add_renamed(parser, "--share", renamed)
    parser.add_argument(
        "--only", default="compiled", help="Comma-separated Redoubt builds or server programs."
    )
    parser.add_argument("--policies", default="", help="Comma-separated eviction policies. Default: all.")
    parser.add_argument(
        "--traces", type=Path, help="Directory with web07, web12 and orm-night as .trace.xz files."
    )
    parser.add_argument("--keys-max", type=int, default=1_000_000, help="Skip the rows with more keys.")
    parser.add_argument("--seconds", type=float, default=60, help="Minimum duration of each replay.")
    parser.add_argument("--parallel", type=int, default=8, help="Number of rows that run at the same time.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    rows = selected_rows(parser, options)
    lines, is_met = [], True
    for build in options.only.split(","):
        with ThreadPoolExecutor(options.parallel) as pool:
            results = list(
                pool.map(partial(compare, program=BUILDS.get(build) or build, options=options), rows)
            )
        head = "| Policy | Trace | Layout | Keys held | Redoubt | Redis 8.8 | Valkey 9.1 | Difference |"
        lines += [*table_of(head, extremes(results)), ""]
        is_met &= all(one.excess <= EXCESS_MAX for one in results)
    publish("\n".join([*lines, f"{MEASURED_WITH} {describe_run(machine())}."]), TITLE, options.write)
    sys.exit(0 if is_met else 1)


if __name__ == "__main__":
    main()
