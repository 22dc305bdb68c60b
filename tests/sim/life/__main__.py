"""One simulation of a cluster's life: random specs, workloads, operations and overlapping faults.

    python -m tests.sim.life --seeds 100 --first 0      check seeds, and shrink those that fail
    python -m tests.sim.life --only 17 --log            check one seed, and print all logs
    python -m tests.sim.life --play FILE [--rewrite]    play transcripts, and update their expected output

The servers and the planner are the real code. Read `steps.py` first, which has the table of steps.
"""

from __future__ import annotations

import argparse
import gc
import logging
import time
from collections import Counter
from collections.abc import Iterator
from itertools import count, islice
from pathlib import Path

from testbed.simulator.hash_seed import pin_hash_seed
from tests.sim.life.runs import (
    REINSTALL_SEED_MIN,
    WIDE_SEED_MIN,
    completing_seeds,
    draw,
    play,
    shrink,
    undrawn_pairs,
)
from tests.sim.life.steps import KINDS
from tests.sim.life.transcripts import replay, transcript_of

PAIRS_SHOWN_MAX = 20


def main() -> None:
    parser = argparse.ArgumentParser(description="Check random lives of a cluster, or play transcripts.")
    add = parser.add_argument
    add("--seeds", type=int, default=100, help="Number of seeds.")
    add("--first", type=int, default=0, help="First seed.")
    add("--only", type=int, nargs="+", metavar="SEED", help="Run these seeds instead of a range.")
    add(
        "--with",
        dest="names",
        nargs="+",
        choices=KINDS,
        metavar="STEP",
        help="Skip seeds without any of these steps.",
    )
    fields = ("administrator", "copies", "sites", "source")
    add("--layout", choices=fields, help="Skip seeds whose step `cluster` lacks this argument.")
    add("--all-pairs", action="store_true", help="Add later seeds until every pair of steps is drawn.")
    add("--no-shrink", action="store_true", help="Print only one line for each failed seed.")
    add("--stop", action="store_true", help="Stop at the first failure.")
    add("--porcupine", action="store_true", help="Also check synchronous shards with Porcupine.")
    add("--play", type=Path, nargs="+", metavar="FILE", help="Play transcripts with the seed in --first.")
    add("--rewrite", action="store_true", help="Replace the expected output in the files of --play.")
    add("--log", action="store_true", help="Print the steps, the operator's actions and the servers' logs.")
    options = parser.parse_args()
    if options.layout and not WIDE_SEED_MIN <= options.first < REINSTALL_SEED_MIN:
        parser.error(f"--layout needs --first from {WIDE_SEED_MIN} to {REINSTALL_SEED_MIN - 1}")
    if options.log:
        logging.basicConfig(level=logging.INFO, handlers=[logging.NullHandler()])
    else:
        logging.disable()
    gc.freeze()
    gc.set_threshold(100_000)  # Frequent collections would slow the run.
    failures = _play_files(options) if options.play else _check_seeds(options)
    raise SystemExit(int(failures > 0))


def _play_files(options: argparse.Namespace) -> int:
    failures = 0
    for path in options.play:
        expected = path.read_text()
        actual = replay(expected, options.first)
        if actual != expected:
            print(f"{path}:\n{actual}", flush=True)
            failures += not options.rewrite
            if options.rewrite:
                path.write_text(actual)
            elif options.stop:
                break
    return failures


def _seeds(options: argparse.Namespace) -> Iterator[int]:
    for seed in count(options.first):
        steps = draw(seed)
        has_step = not options.names or any(one.name in options.names for one in steps)
        if has_step and (not options.layout or options.layout in steps[0].arguments):
            yield seed


def _check_seeds(options: argparse.Namespace) -> int:
    failures, overlaps, deliveries, runs = Counter[str](), Counter[int](), 0, []
    seeds = options.only or list(islice(_seeds(options), options.seeds))
    for seed in [*seeds, *(completing_seeds(seeds) if options.all_pairs else ())]:
        runs.append(steps := draw(seed))
        outcome = play(steps, options.porcupine)
        deliveries += outcome.deliveries
        overlaps[outcome.overlap] += 1
        gc.collect()
        if outcome.violation is None:
            continue
        failures[outcome.violation.check] += 1
        print(f"Seed {seed}: {outcome.violation}", flush=True)
        if not options.no_shrink:
            fewest = shrink(steps, outcome.violation)
            print(transcript_of(fewest, play(fewest, options.porcupine)), flush=True)
        if options.stop:
            break
    pairs = [f"{first} then {second}" for first, second in undrawn_pairs(runs)]
    print(f"{len(runs)} seeds, {deliveries} deliveries, {failures.total()} failed seeds {dict(failures)}")
    print(f"{time.process_time() / len(runs):.1f} CPU seconds for each seed")
    print(f"Seeds by their most faults at once: {dict(sorted(overlaps.items()))}")
    print(
        f"{len(pairs)} pairs of steps were never drawn",
        *pairs[: PAIRS_SHOWN_MAX * (len(runs) > 99)],
        sep="\n  ",
    )
    return failures.total()


if __name__ == "__main__":
    pin_hash_seed()
    main()
