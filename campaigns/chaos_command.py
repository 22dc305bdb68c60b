"""Run the chaos campaign: inject random faults under load, and check the history, the status and the alerts.

    python -m campaigns chaos [--minutes 60] [--seed N] [--first-round N] [--synchronous] [--replicated]
                              [--only ACTION]... [--hold SECONDS] [--fields PATTERN...] [--persistence MODE]
                              [--replicas N] [--commit HASH] [--pause SECONDS] [--visualizations DIR]

Each line shows a round's actions and the time that the cluster took to settle. The first violation ends the
run with exit code 1, and the last lines show how to repeat the run. `campaigns/chaos.py` defines the
guarantees.

The run starts its own devcluster, or uses the real node in REDOUBT_REALNODE. A real node keeps a failed
cluster until the next run.
"""

from __future__ import annotations

import argparse
import shlex
import signal
import sys
from contextlib import ExitStack
from pathlib import Path
from random import Random, randrange
from typing import Final

from bench.support.platforms import archive_store, platform
from bench.support.report import add_renamed
from campaigns.chaos import Chaos
from campaigns.chaos_actions import INVALID_SPEC, MODES
from campaigns.chaos_options import ChaosOptions
from campaigns.truth.verdict import coverage
from campaigns.workloads.registers import PAUSE_S
from devcluster.deployment import Deployment
from devcluster.nodes.cluster import offer_commit
from testbed import utilities

STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGHUP)  # SIGINT already raises KeyboardInterrupt.


def main() -> int:
    """Run the campaign. Return 1 if a guarantee was violated."""
    parser = _parser()
    options = parser.parse_args()
    for number in STOP_SIGNALS:
        signal.signal(number, _end)
    print(f"seed {options.seed}", flush=True)
    chosen = _chaos_options(options)
    utilities.program("nft")  # The network faults run this program by name.
    utilities.extend_path()
    with ExitStack() as resources:
        installed = platform(resources)
        for fault, reason in installed.faults.lacking.items():
            print(f"Skipping the fault {fault}: {reason}")
        deployment = Deployment(installed, "chaos")
        deployment.delete()
        if chosen.commit:
            deployment.install_operator(manifests=offer_commit(installed, chosen.commit) / "manifests")
        try:
            chaos = Chaos(deployment, Random(options.seed), archive_store(resources, installed), chosen)
        except ValueError as mistake:
            parser.error(str(mistake))
        try:
            chaos.run(options.minutes * 60, lambda line: print(line, flush=True), options.first_round)
        except BaseException as error:
            error.add_note(how_to_repeat(options.seed, chaos.round))
            raise
        if not chaos.violations:
            deployment.delete()
    print(f"{chaos.operations} operations checked, {len(chaos.violations)} violations, seed {options.seed}")
    print(f"{chaos.restores.exact} restores were exact, {len(chaos.restores.refusals)} were refused")
    print(f"The truth check covered {coverage(chaos.truth.samples)}")
    for one in chaos.violations:
        print(f"VIOLATION: {one}")
    if chaos.violations:
        print(how_to_repeat(options.seed, chaos.round))
    return 1 if chaos.violations else 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        description="Inject random faults under load and check the client history, the status and the alerts."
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
    parser.add_argument("--replicated", action="store_true", help="Use the Replicated topology.")
    about = (
        "Replicas for each shard. With 1, use --only, because two faults at once can lose data. Default: 2."
    )
    parser.add_argument("--replicas", type=int, choices=(1, 2, 3), default=2, help=about)
    parser.add_argument(
        "--persistence", choices=MODES, default="", help="First persistence mode. Default: by the seed."
    )
    parser.add_argument(
        "--commit", default="", help="Test the operator, the servers and the alerts of an older commit."
    )
    selection = parser.add_mutually_exclusive_group()
    selection.add_argument(
        "--only",
        action="append",
        default=[],
        metavar="ACTION",
        help="Run only this fault or change, such as 'a busy replica'. Repeat the option to alternate.",
    )
    selection.add_argument(
        "--fields",
        nargs="+",
        default=[],
        metavar="PATTERN",
        help="Put a mistake into each matching field of the spec, such as 'spec.*', and end the run.",
    )
    parser.add_argument("--hold", type=float, help="Seconds for which each fault lasts. Default: random.")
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
    return parser


def _chaos_options(options: argparse.Namespace) -> ChaosOptions:
    return ChaosOptions(
        is_synchronous=options.synchronous,
        is_replicated=options.replicated,
        replicas=options.replicas,
        persistence=options.persistence,
        commit=options.commit,
        actions=(INVALID_SPEC,) if options.fields else tuple(options.only),
        fields=tuple(options.fields),
        hold_s=options.hold,
        pause_s=options.pause,
        visualizations=options.pictures,
    )


def how_to_repeat(seed: int, last_round: int) -> str:
    """Return the commands that repeat this run. A later option overrides an earlier one."""
    seeded = [] if "--seed" in sys.argv else ["--seed", str(seed)]
    again = shlex.join(["python", "-m", "campaigns", "chaos", *sys.argv[1:], *seeded])
    return f"Repeat the run: {again}\nRepeat from round {last_round}: {again} --first-round {last_round}"


def _end(number: int, _: object) -> None:
    """Exit through an exception, so that faults are reverted and the devcluster stops."""
    sys.exit(128 + number)
