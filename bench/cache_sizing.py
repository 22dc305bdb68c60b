"""Measure the accuracy and the cost of the hit ratio estimate, and the misses that a rolling update costs.

    python -m bench.cache_sizing accuracy|cost|rolling-update [--server PROGRAM] [--before PROGRAM]

All servers have the Pod profile. `accuracy` sends the same reads to servers of five sizes, and compares what
the middle one predicts with what the others measure. Its exit code is 1 if a prediction misses the goal.
"""

from __future__ import annotations

import argparse
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Final
from zlib import crc32

from bench.support.cache_client import MIB, CacheClient, cache_profile, paced, running_cache
from bench.support.cache_cost import cost_table
from bench.support.cache_traces import layout_of, real_trace, synthetic_trace
from bench.support.report import MEASURED_WITH, WRITE_HELP, describe_run, machine, publish, table_of
from bench.support.servers import BUILDS
from redoubt.statistics.hit_ratio_curve import INTERVALS
from testbed.pods.shard import running_shard

TITLES: Final = {
    "accuracy": "Hit ratio estimate",
    "cost": "CPU time of a cache",
    "rolling-update": "Misses after a rolling update",
}
ERRORS_MAX: Final = {"allkeys-lru": 2.0, "allkeys-lfu": 4.0}  # In percentage points.
PERCENTS: Final = (100, 25, 50, 200, 400)
# The trace, and about how many keys the middle server holds.
ACCURACY_ROWS: Final = (("web12", 2000), ("orm-night", 2000), ("zipf", 20_000), ("scans", 10_000))
REPLAY_S: Final = 90
WINDOW_S: Final = 40
MEAN_VALUE_BYTES: Final = 1500
UPDATED_KEYS: Final = 25_000


def mixed_shape(name: bytes) -> tuple[int, int]:
    """Return a size from 50 B to 6.4 KB, and a TTL of 10 s, of 30 s or none."""
    mixed = crc32(name)
    return 50 << mixed % 8, (10_000, 30_000, 0)[mixed // 8 % 3]


def accuracy_row(options: argparse.Namespace, policy: str, name: str, keys: int) -> tuple[str, bool]:
    """Return a line of the table, and whether all predictions meet the goal."""
    if name in ("zipf", "scans"):
        trace = synthetic_trace(name, keys, 20 * keys)
    else:
        trace = real_trace(options.traces, name, 200_000)
    layout, profile = layout_of("shard", keys), cache_profile(options.server, policy, True, 512 * MIB)
    with ExitStack() as stack:
        clients = [stack.enter_context(running_cache(profile, mixed_shape)) for _ in PERCENTS]
        for client, percent in zip(clients, PERCENTS, strict=True):
            client.configure("maxmemory", keys * MEAN_VALUE_BYTES * percent // 100)
            client.configure("hit-ratio-window", WINDOW_S)
        # The time, the reads, and each server's misses as the client has counted them.
        batches: list[tuple[float, int, list[int]]] = []
        predicted, changes_s = list[float](), [0.0] * INTERVALS
        for _, numbers in paced(trace, keys // 40, REPLAY_S):
            names = list(map(layout, dict.fromkeys(numbers)))  # A client asks once for each key of a batch.
            batches.append((time.monotonic(), len(names), [client.read(names) for client in clients]))
            info = clients[0].member.client.info("cache")
            latest = [100 * float(info.get(f"hit_ratio_at_{percent}_percent", 0)) for percent in PERCENTS]
            if latest != predicted:
                predicted = latest
                changes_s.append(time.monotonic())
    window = [batch for batch in batches if changes_s[-1 - INTERVALS] <= batch[0] < changes_s[-1]]
    reads = sum(count for _, count, _ in window)
    measured = [100 - 100 * sum(misses[at] for _, _, misses in window) / reads for at in range(len(PERCENTS))]
    errors = [one - other for one, other in zip(predicted, measured, strict=True)]
    cells = [
        f"{ratio:.1f}% ({error:+.1f})"
        for _, ratio, error in sorted(zip(PERCENTS, measured, errors, strict=True))
    ]
    return f"| `{policy}` | {name} | {' | '.join(cells)} |", max(map(abs, errors)) <= ERRORS_MAX[policy]


def accuracy_table(options: argparse.Namespace) -> tuple[list[str], bool]:
    traces = ACCURACY_ROWS if options.traces else ACCURACY_ROWS[2:]
    with ThreadPoolExecutor(2 * len(traces)) as pool:
        jobs = [
            pool.submit(accuracy_row, options, policy, *trace) for policy in ERRORS_MAX for trace in traces
        ]
    lines, verdicts = zip(*(job.result() for job in jobs), strict=True)
    return table_of(
        "| Policy | Trace | A quarter | Half | Same size | Twice | Four times |", list(lines)
    ), all(verdicts)


def update_row(policy: str, suffix: str, program: str) -> str:
    """Compare a shard whose replica is replaced and promoted with a server that keeps running."""
    profile, layout = cache_profile(program, policy, True, 128 * MIB), layout_of("shard", UPDATED_KEYS)
    trace = synthetic_trace("zipf", UPDATED_KEYS, 14 * UPDATED_KEYS)
    with running_shard(profile) as shard, running_cache(profile, lambda _: (2000, 0)) as control:

        def replay(first: int, past: int) -> list[int]:
            clients, misses = (CacheClient(shard.master, control.shape), control), [0, 0]
            for _, numbers in paced(
                trace[first * UPDATED_KEYS : past * UPDATED_KEYS], 200, 5 * (past - first)
            ):
                for at, client in enumerate(clients):
                    misses[at] += client.read(list(map(layout, numbers)))
            return misses

        replay(0, 8)
        shard.replace_replica()
        replay(8, 12)
        shard.switch_over()
        updated, steady = (misses / (2 * UPDATED_KEYS) for misses in replay(12, 14))
    return f"| `{policy}`{suffix} | {steady:.1%} | {updated:.1%} | {updated / steady - 1:+.1%} |"


def update_table(options: argparse.Namespace) -> list[str]:
    programs = {"": options.server, **({", earlier build": options.before} if options.before else {})}
    with ThreadPoolExecutor() as pool:
        jobs = [
            pool.submit(update_row, policy, *program) for policy in ERRORS_MAX for program in programs.items()
        ]
    head = "| Policy | Misses without the update | After the update | Difference |"
    return table_of(head, [job.result() for job in jobs])


def main() -> None:
    parser = argparse.ArgumentParser(
        description="Measure the hit ratio estimate, and the cost of a rolling update."
    )
    parser.add_argument("part", choices=list(TITLES), help="The measurement to run.")
    parser.add_argument(
        "--server", default=BUILDS["compiled"], help="Server program. Default: the compiled build."
    )
    parser.add_argument("--before", default="", help="Server program of an earlier commit to compare with.")
    parser.add_argument("--traces", type=Path, help="Directory with web12 and orm-night as .trace.xz files.")
    parser.add_argument(
        "--rounds", type=int, default=100, help="Pairs of measurements in each half of `cost`."
    )
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    is_met = True
    if options.part == "accuracy":
        lines, is_met = accuracy_table(options)
    elif options.part == "cost":
        lines = cost_table(options.server, options.before, options.rounds)
    else:
        lines = update_table(options)
    publish(
        "\n".join([*lines, "", f"{MEASURED_WITH} {describe_run(machine())}."]),
        TITLES[options.part],
        options.write,
    )
    sys.exit(0 if is_met else 1)


if __name__ == "__main__":
    main()
