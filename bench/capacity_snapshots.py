"""Compare the CPU time of a save, a full sync and a load with Redis and Valkey, for every capacity shape.

    python -m bench.capacity_snapshots [--shape REGEX] [--server COMMAND] [--megabytes 32] [--write FILE]

All servers hold the same items, and take turns. A save includes the forked child, and a full sync includes
both ends. A server loads its own file after a flush. The exit code is 1 if a target is missed.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from statistics import geometric_mean, median
from typing import Final

from bench.pod import cpu_with_children_us
from bench.support.ratios import ratio_cell
from bench.support.report import (
    MEASURED_WITH,
    WRITE_HELP,
    describe_run,
    processors,
    publish,
    row_of,
    table_of,
)
from bench.support.servers import NEWEST_REDIS
from bench.support.shapes import pods
from bench.support.shapes.pods import OURS, PEERS, key_count
from bench.support.shapes.shape import Shape
from testbed.pods.client import Violation
from testbed.pods.member import Member
from testbed.pods.profile import PodProfile
from testbed.pods.shard import Shard, wait_until

TITLE: Final = "Snapshots of each shape"
RATIO_MIN: Final = 0.85
MEAN_MIN: Final = 1.25
SLOWEST_ROWS: Final = 3
# These snapshots are short. A longer wait would add the CPU time of an idle server to each result.
POLL_S: Final = 0.025
DIRECTIVES: Final = {"enable-debug-command": "yes", "repl-diskless-sync-delay": "0"}

# For each kind of work, the megabytes per CPU second of Redoubt and of the faster peer.
Rates = list[tuple[int, int]]


def cpu_us(member: Member) -> float:
    return cpu_with_children_us(member, POLL_S)


def save_us(master: Member) -> float:
    before_us = cpu_us(master)
    master.client.must("BGSAVE")
    return cpu_us(master) - before_us


def sync_us(master: Member) -> float:
    with Member("server-1", master.profile) as replica:
        replica.start()
        shard = Shard(master, replica)
        before_us = sum(map(cpu_us, shard.members))
        shard.attach_replica()
        wait_until(shard.is_replica_linked, "the replica has synced")
        spent_us = sum(map(cpu_us, shard.members)) - before_us
        if key_count(replica) != key_count(master):
            raise Violation(f"{master.profile.command[0]} did not copy all keys")
    return spent_us


def load_us(master: Member) -> float:
    keys, file = key_count(master), master.data / pods.RDB_FILE
    saved = file.read_bytes()
    master.client.must("FLUSHALL", "SYNC")
    file.write_bytes(saved)
    before_us = cpu_us(master)
    master.client.must("DEBUG", "RELOAD", "NOSAVE")
    spent_us = cpu_us(master) - before_us
    if key_count(master) != keys:
        raise Violation(f"{master.profile.command[0]} did not load all keys")
    return spent_us


WORK: Final = {"Save": save_us, "Load": load_us, "Full sync": sync_us}


def fill(masters: Mapping[str, Member], shape: Shape, size_bytes: int) -> None:
    """Add items until they take this much memory in Redis."""
    redis = masters[NEWEST_REDIS].client
    full_bytes = int(redis.info("memory")["used_memory"]) + size_bytes
    pipelines = shape.pipelines()
    pipeline, _ = next(pipelines)
    while True:
        for master in masters.values():
            master.client.begin(pipeline)
        pipeline, _ = next(pipelines)  # This takes about as long as the servers do.
        if any(pods.is_refused(master.client.finish()) for master in masters.values()):
            raise Violation("the dataset does not fit in the Pod. Lower --megabytes.")
        if int(redis.info("memory")["used_memory"]) >= full_bytes:
            return


def measure(shape: Shape, profiles: Mapping[str, PodProfile], size_bytes: int, rounds: int) -> Rates:
    rates: Rates = []
    with ExitStack() as stack:
        masters = {name: stack.enter_context(pods.running(profile)) for name, profile in profiles.items()}
        fill(masters, shape, size_bytes)
        for work in WORK.values():
            # A master that has lost its only replica waits for the operator, so the full sync runs once.
            turns = [
                {name: work(master) for name, master in masters.items()}
                for _ in range(1 if work is sync_us else rounds)
            ]
            found = {name: max(round(size_bytes / median(one[name] for one in turns)), 1) for name in masters}
            rates.append((found[OURS], max(found[name] for name in PEERS)))
    return rates


def row(name: str, rates: Rates) -> str:
    return row_of([name, *(f"{ours:,} ({peer:,}) {ratio_cell(ours / peer)}" for ours, peer in rates)])


def summary(found: Mapping[str, Rates]) -> str:
    """Return a table of the geometric means of each type of data, and a table of the slowest results."""
    groups: dict[str, list[Rates]] = {}
    for name, rates in found.items():
        groups.setdefault(name.partition(":")[0], []).append(rates)
    means = [row(name, _means(members)) for name, members in groups.items()]
    results = {
        f"{name}, {work.lower()}": one for name in found for work, one in zip(WORK, found[name], strict=True)
    }
    slowest = sorted(results, key=lambda name: results[name][0] / results[name][1])[:SLOWEST_ROWS]
    total = row(f"All {len(results)} results", _means([[one] for one in results.values()]))
    return "\n".join(
        [
            *table_of(row_of(["MB per CPU second", *WORK]), means),
            "",
            *table_of(
                row_of(["Mean and slowest results", "MB per CPU second"]),
                [total, *(row(name, [results[name]]) for name in slowest)],
            ),
        ]
    )


def _means(shapes: list[Rates]) -> Rates:
    return [
        (round(geometric_mean(ours for ours, _ in work)), round(geometric_mean(peer for _, peer in work)))
        for work in zip(*shapes, strict=True)
    ]


def main() -> int:
    parser = argparse.ArgumentParser(description="Compare saves, loads and full syncs with Redis and Valkey.")
    pods.add_arguments(parser)
    parser.add_argument(
        "--megabytes", type=int, default=32, help="Size of each dataset in Redis. Default: 32."
    )
    parser.add_argument("--rounds", type=int, default=3, help="Number of saves and of loads. Default: 3.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    if min(options.megabytes, options.rounds) < 1:
        parser.error("--megabytes and --rounds must be at least 1")
    profiles = pods.profiles_of(options.server, DIRECTIVES)
    found = {}
    for shape in pods.chosen_shapes(options):
        found[shape.name] = measure(shape, profiles, options.megabytes * 1_000_000, options.rounds)
        print(row(shape.name, found[shape.name]), flush=True)
    publish(f"{summary(found)}\n\n{MEASURED_WITH} {describe_run(processors())}.", TITLE, options.write)
    ratios = [ours / peer for rates in found.values() for ours, peer in rates]
    mean = geometric_mean(ratios)
    return int(min(ratios) < RATIO_MIN or (not options.shape and mean < MEAN_MIN))


if __name__ == "__main__":
    sys.exit(main())
