"""Run the chaos campaign: inject random faults under load, and check the client history.

    python -m bench.chaos [--minutes 60] [--seed N] [--first-round N] [--synchronous] [--pause SECONDS]
                          [--visualizations DIR]

Each line shows a round's actions and the time that the cluster took to settle. The first violation ends the
run with exit code 1, and the last lines show how to repeat the run. `campaigns/chaos.py` defines the
guarantees.

The run starts its own devcluster, or uses the real node in REDOUBT_REALNODE. A real node keeps a failed
cluster until the next run.
"""

from __future__ import annotations

import argparse
import signal
import sys
from contextlib import ExitStack
from pathlib import Path
from random import Random, randrange
from typing import Final

from bench.support.platforms import archive_store, platform
from bench.support.report import add_renamed
from campaigns.chaos import Chaos
from campaigns.workloads.registers import PAUSE_S
from devcluster.deployment import Deployment

STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGHUP)  # SIGINT already raises KeyboardInterrupt.


def main() -> int:
    """Run the campaign. Return 1 if a guarantee was violated."""
    parser = argparse.ArgumentParser(
        description="Inject random faults under load and check the client history for linearizability."
    )
    parser.add_argument("--minutes", type=float, default=60, help="Duration of the run.")
    parser.add_argument(
        "--seed", type=int, default=randrange(1_000_000), help="Random seed. The same seed repeats a run."
    )
    parser.add_argument("--first-round", type=int, default=1, help="Skip the rounds before this round.")
    parser.add_argument(
        "--synchronous",
        action="store_true",
        help="Use synchronous replication, and check every acknowledged write without WAIT.",
    )
    parser.add_argument(
        "--pause", type=float, default=PAUSE_S, help="Seconds between two operations of each client."
    )
    renamed = parser.add_argument(
        "--visualizations",
        dest="pictures",
        metavar="PATH",
        type=Path,
        help="Directory for HTML views of histories that are not linearizable.",
    )
    add_renamed(parser, "--pictures", renamed)
    options = parser.parse_args()
    for number in STOP_SIGNALS:
        signal.signal(number, _end)
    print(f"seed {options.seed}", flush=True)
    with ExitStack() as resources:
        installed = platform(resources)
        for fault, reason in installed.faults.lacking.items():
            print(f"Skipping the fault {fault}: {reason}")
        deployment = Deployment(installed, "chaos")
        deployment.delete()
        store = archive_store(resources, installed)
        chaos = Chaos(
            deployment,
            Random(options.seed),
            store,
            options.pictures,
            options.pause,
            is_synchronous=options.synchronous,
        )
        try:
            chaos.run(options.minutes * 60, lambda line: print(line, flush=True), options.first_round)
        except BaseException as error:
            error.add_note(how_to_repeat(options.seed, chaos.round, options.synchronous))
            raise
        if not chaos.violations:
            deployment.delete()
    print(f"{chaos.operations} operations checked, {len(chaos.violations)} violations, seed {options.seed}")
    print(f"{chaos.restores.exact} restores were exact, {len(chaos.restores.refusals)} were refused")
    for one in chaos.violations:
        print(f"VIOLATION: {one}")
    if chaos.violations:
        print(how_to_repeat(options.seed, chaos.round, options.synchronous))
    return 1 if chaos.violations else 0


def how_to_repeat(seed: int, last_round: int, is_synchronous: bool = False) -> str:
    """Return the commands that repeat this run."""
    again = f"python -m bench.chaos --seed {seed}{' --synchronous' if is_synchronous else ''}"
    return f"Repeat the run: {again}\nRepeat from round {last_round}: {again} --first-round {last_round}"


def _end(number: int, _: object) -> None:
    """Exit through an exception, so that faults are reverted and the devcluster stops."""
    sys.exit(128 + number)


if __name__ == "__main__":
    sys.exit(main())
