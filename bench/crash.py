"""Run the crash campaign: kill a server under load, and check its AOF.

    python -m campaigns crash [--rounds 200] [--policies always,everysec,no] [--compiled] [--seed 1]
                              [--write docs/reference/benchmarks.md]

`campaigns/crash.py` describes the workload and the checks. The exit code is 1 if a check fails.
"""

from __future__ import annotations

import argparse
import random
from pathlib import Path
from typing import Final

from bench.support.report import WRITE_HELP, Report
from bench.support.servers import ROOT
from campaigns.crash import LOST_S_MAX, CrashRounds

TITLE: Final = "AOF durability"


def main() -> None:
    parser = argparse.ArgumentParser(
        description="Kill a server under load and check that the AOF has every acknowledged write."
    )
    parser.add_argument("--rounds", type=int, default=200, help="Number of kills for each policy.")
    parser.add_argument(
        "--policies", default="always,everysec,no", help="Comma-separated values of appendfsync."
    )
    parser.add_argument("--compiled", action="store_true", help="Run the compiled server.")
    parser.add_argument("--seed", type=int, default=1, help="Random seed. The same seed repeats a run.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    environment = ".venv-compiled" if options.compiled else ".venv"
    command = [str(ROOT / environment / "bin" / "redoubt-server")]
    report = Report(TITLE, options.write, "compiled" if options.compiled else "interpreted")
    failures = 0
    for policy in options.policies.split(","):
        crashes = CrashRounds(command, policy, random.Random(options.seed))
        try:
            crashes.run(options.rounds)
        finally:
            crashes.clean()
        failures += crashes.partial_transactions + crashes.invalid
        failures += crashes.lost if crashes.oldest_lost_s > LOST_S_MAX[policy] else 0
        lost = f"{crashes.lost} of {crashes.acknowledged:,}"
        if crashes.lost:
            lost += f", the oldest {crashes.oldest_lost_s:.2f} s old"
        report.figure(f"Acknowledged writes lost with `appendfsync {policy}`", lost)
        invalid = f"invalid AOFs: {crashes.invalid} of {crashes.checked}"
        report.say(f"partial transactions: {crashes.partial_transactions}, {invalid}")
    report.close()
    raise SystemExit(1 if failures else 0)


if __name__ == "__main__":
    main()
