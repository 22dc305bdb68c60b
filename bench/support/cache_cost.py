"""The CPU time of a cache with and without one of its measurements, in pairs of short measurements.

Two processes of the same program can differ by a few percent. The feature therefore runs in one server for
the first half, and in the other server for the second half. Pipelines make its share as large as it can be.
"""

from __future__ import annotations

import itertools
import os
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from random import Random
from statistics import geometric_mean, median
from typing import Final

from bench.support.cache_client import MIB, CacheClient, cache_profile, running_cache, set_command
from bench.support.cache_traces import layout_of
from bench.support.report import table_of
from bench.support.servers import cpu_time_us

POD_BYTES: Final = 128 * MIB
PIPELINE: Final = 100


@dataclass(frozen=True, slots=True)
class Workload:
    """GET of `keys` existing keys, or SET of new keys in a cache that `keys` keys overfill."""

    command: str
    policy: str
    layout: str
    keys: int
    value_bytes: int


WORKLOADS: Final = (
    Workload("GET", "allkeys-lru", "shard", 10_000, 100),
    Workload("GET", "allkeys-lru", "shard", 300_000, 100),
    Workload("GET", "allkeys-lfu", "shard", 300_000, 100),
    Workload("SET", "allkeys-lru", "standalone", 500_000, 100),
    Workload("SET", "allkeys-lru", "shard", 500_000, 100),
    Workload("SET", "allkeys-lfu", "shard", 500_000, 100),
    Workload("SET", "allkeys-lru", "shard", 30_000, 10_000),
)
# A directive, with the values that enable and disable a feature.
ESTIMATE: Final = ("hit-ratio-window", "300", "0")
# The worst case: the longest list, and keys that match none of its prefixes.
PREFIXES: Final = ("key-prefixes", " ".join(f"team{number}:" for number in range(32)), "")
PREFIX_COST_MAX: Final = 0.02


def prefix_cost_table(program: str, rounds: int) -> tuple[list[str], bool]:
    """Measure hits and evictions with declared prefixes. Also return whether the cost meets the goal."""
    workloads = (WORKLOADS[0], Workload("GET", "noeviction", "shard", 100_000, 100), WORKLOADS[4])
    lines, costs = zip(*(_row(one, program, "", rounds, PREFIXES) for one in workloads), strict=True)
    head = "| Command | Policy | Layout | CPU time | Cost of 32 prefixes |"
    return table_of(head, list(lines)), max(costs) < PREFIX_COST_MAX


def cost_table(program: str, before: str, rounds: int) -> list[str]:
    """Measure all workloads. `before` is the program of an earlier commit, or empty."""
    head = "| Command | Policy | Layout | CPU time | Cost of the estimate |"
    if before:
        head += " Against the earlier build |"
    return table_of(head, [_row(workload, program, before, rounds, ESTIMATE)[0] for workload in WORKLOADS])


def _row(
    workload: Workload, program: str, before: str, rounds: int, feature: tuple[str, str, str]
) -> tuple[str, float]:
    layout, random = layout_of(workload.layout, workload.keys), Random(1)
    writes = (set_command(layout(number)[1], workload.value_bytes, 0) for number in itertools.count())
    names = (layout(random.randrange(workload.keys))[1] for _ in itertools.count())
    reads = (b"*2\r\n$3\r\nGET\r\n$%d\r\n%b\r\n" % (len(name), name) for name in names)
    commands, reply_bytes = writes, len(b"+OK\r\n")
    if workload.command == "GET":
        commands, reply_bytes = reads, len(b"$%d\r\n\r\n" % workload.value_bytes) + workload.value_bytes
    count = 3000 if workload.value_bytes < 1000 else 500
    costs, changes, times = [], [], []
    with ExitStack() as stack:
        clients = []
        for one in filter(None, (program, program, before)):
            profile = cache_profile(one, workload.policy, workload.layout == "shard", POD_BYTES)
            clients.append(stack.enter_context(running_cache(profile, lambda _: (0, 0))))
        # On one CPU, the cost of a wake-up and the state of the caches are the same for all servers.
        cpus = os.sched_getaffinity(0)
        stack.callback(os.sched_setaffinity, 0, cpus)
        for pid in (0, *(client.member.process.pid for client in clients)):
            os.sched_setaffinity(pid, [min(cpus)])
        _round(clients, writes, workload.keys, len(b"+OK\r\n"), random)
        for on, off in ((0, 1), (1, 0)):
            clients[on].configure(feature[0], feature[1])
            clients[off].configure(feature[0], feature[2])
            time.sleep(0.2 + workload.keys / 60_000)  # The estimate first walks over the existing keys.
            results = [_round(clients, commands, count, reply_bytes, random) for _ in range(rounds)]
            costs.append(median(one[on] / one[off] for one in results))
            changes.append(median(one[on] / one[-1] for one in results))
            times.append(median(one[on] for one in results))
    title = (
        f"`GET` of {workload.keys:,} keys"
        if commands is reads
        else f"`SET` of {workload.value_bytes:,} B, full"
    )
    cells = [f"{geometric_mean(times):.2f} µs", f"{geometric_mean(costs) - 1:+.1%}"]
    if before:
        cells.append(f"{geometric_mean(changes) - 1:+.0%}")
    line = f"| {title} | `{workload.policy}` | {workload.layout} | {' | '.join(cells)} |"
    print(line, file=sys.stderr, flush=True)
    return line, geometric_mean(costs) - 1


def _round(
    clients: list[CacheClient], commands: Iterator[bytes], count: int, reply_bytes: int, random: Random
) -> list[float]:
    """Send the same commands to each server in a random order. Return the CPU microseconds per command."""
    pipelines = [b"".join(itertools.islice(commands, PIPELINE)) for _ in range(count // PIPELINE)]
    times = [0.0] * len(clients)
    for at in random.sample(range(len(clients)), len(clients)):
        member = clients[at].member
        started_us = cpu_time_us(member.process.pid)
        for pipeline in pipelines:
            member.client.socket.sendall(pipeline)
            left = PIPELINE * reply_bytes
            while left:
                data = member.client.socket.recv(left)
                if not data or b"-OOM" in data or b"$-1\r\n" in data:
                    raise SystemExit(f"{member.profile.command[0]} answered {data[:200]!r}")
                left -= len(data)
        time.sleep(0.001)  # The kernel updates a process's CPU time when the process sleeps.
        times[at] = (cpu_time_us(member.process.pid) - started_us) / count
    return times
