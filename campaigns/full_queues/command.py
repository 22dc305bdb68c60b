"""Count the jobs that Sidekiq, Celery, BullMQ and RQ lose on a full server, on Redoubt and on Redis 8.8.

    python -m campaigns full-queues [LIBRARY ...] [--rounds 4] [--write docs/reference/benchmarks.md]

`campaigns/full_queues/verdict.py` has the rules. The exit code is 1 if a comparison fails, or if Redis loses
no job at all, because the workload then tests nothing.
"""

from __future__ import annotations

import argparse
import shlex
import signal
import sys
from pathlib import Path
from typing import Final

from bench.support.report import WRITE_HELP, Report
from campaigns.full_queues.libraries import NAMES, installed
from campaigns.full_queues.trial import run_trials
from campaigns.full_queues.verdict import failure, totals
from campaigns.server_options import add_server_options
from testbed.pods.profile import NO_FAILURE_DETECTION, pod_profile

TITLE: Final = "Lost jobs on a full server"
REFERENCE: Final = "redis-8.8"
COLUMNS: Final = ("Redoubt, separate users", "Redoubt, one user", REFERENCE)


def main() -> int:
    """Run the campaign, and return the exit code."""
    options = _options()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # Remove the servers and their cgroups.
    command, persistence = shlex.split(options.server), {"mode": "none"}
    profile = pod_profile("replicated", command, options.limit, NO_FAILURE_DETECTION, persistence=persistence)
    report, failures, lost_on_redis = Report(TITLE, options.write), [], 0
    for name in options.libraries or NAMES:
        trials = run_trials(profile, profile.for_reference(REFERENCE), installed(name), options.rounds)
        for column, outcomes in zip(COLUMNS, trials, strict=True):
            report.figure(name, "{:,} of {:,}".format(*totals(outcomes)), column=column)
            report.say("\n".join(f"  {one}" for one in outcomes))
        lost_on_redis += totals(trials.redis)[0]
        if why := failure(trials):
            failures.append(f"{name}: {why}")
    if not lost_on_redis:
        failures.append("Redis loses no job, so the workload tests nothing")
    report.say("\n".join(f"FAILED {one}" for one in failures) or "Redoubt loses no more jobs than Redis.")
    report.close()
    return 1 if failures else 0


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description="Count the jobs that queue libraries lose on a full server.")
    parser.add_argument("libraries", nargs="*", metavar="LIBRARY", help=f"Default: {', '.join(NAMES)}.")
    parser.add_argument("--rounds", type=int, default=4, help="Number of rounds for each library.")
    add_server_options(parser, "128Mi")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    if unknown := set(options.libraries) - set(NAMES):
        parser.error(f"no library is named {', '.join(sorted(unknown))}")
    return options
