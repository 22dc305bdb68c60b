"""Run the memory campaign: a full, busy master and replica under hard memory limits.

    python -m campaigns memory [--limit 256Mi] [--minutes 10] [--seed 1] [--server COMMAND]
    python -m campaigns memory --phase cache --seed 7

`campaigns/memory/campaign.py` describes the rounds and the checks. The exit code is 1 if a check fails.
"""

from __future__ import annotations

import argparse
import shlex
import signal
import sys
import time
from functools import partial
from itertools import count
from pathlib import Path
from random import SystemRandom

from campaigns.memory.campaign import PHASES, POLICIES, Options, run_round
from campaigns.server_options import add_server_options
from redoubt_operator.resource.storage import PersistenceMode
from testbed.pods.limits import find_cgroup_parent


def main() -> None:
    """Run the campaign, and exit with 1 if a check fails."""
    arguments = _parser().parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # Remove the servers and their cgroups.
    say = partial(print, flush=True)
    parent = None if arguments.no_cgroups else arguments.cgroup_parent or find_cgroup_parent()
    say(f"limits: cgroups in {parent}" if parent else "limits: memory-limit and peak anonymous memory")
    options = Options(
        command=tuple(shlex.split(arguments.server)),
        limit_bytes=arguments.limit,
        cgroup_parent=parent,
        phases=tuple(arguments.phase),
        policy=arguments.policy or "",
        persistence=arguments.persistence or "",
    )
    deadline = time.monotonic() + 60 * arguments.minutes if arguments.minutes else None
    failed = []
    for seed in count(arguments.seed):
        if report := run_round(options, seed, say, deadline):
            say(report)
            failed.append(report.partition("\n")[0])
        if deadline is None or time.monotonic() > deadline or (failed and not arguments.keep_going):
            break
    say("\n".join([f"{seed - arguments.seed + 1} rounds, {len(failed)} failed", *failed]))
    sys.exit(1 if failed else 0)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description="Run a full, busy master and replica under memory limits.")
    add_server_options(parser, limit="256Mi")
    parser.add_argument("--minutes", type=float, default=0, help="Duration of the run. Default: one round.")
    parser.add_argument(
        "--seed",
        type=int,
        default=SystemRandom().randrange(1_000_000),
        help="Seed of the first round. Each further round uses the next number.",
    )
    parser.add_argument(
        "--phase",
        action="append",
        default=[],
        choices=PHASES,
        help="Run only this phase. Repeat the option to run several phases in order.",
    )
    parser.add_argument("--policy", choices=sorted(set(POLICIES)), help="Eviction policy. Default: random.")
    parser.add_argument(
        "--persistence",
        choices=[mode.value for mode in PersistenceMode],
        help="Persistence mode. Default: random.",
    )
    parser.add_argument("--keep-going", action="store_true", help="Continue after a failed round.")
    parser.add_argument(
        "--cgroup-parent",
        type=Path,
        help="Cgroup in which to create the servers' cgroups. Default: the root.",
    )
    parser.add_argument(
        "--no-cgroups", action="store_true", help="Use memory-limit, and check peak anonymous memory."
    )
    return parser
