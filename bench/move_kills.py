"""Run the resharding campaign: kill the operator and a server during slot migration.

    python -m campaigns resharding [--rounds 20] [--seed N] [--compiled]

`campaigns/resharding.py` describes a round. The exit code is 1 if an acknowledged key was lost or a round did
not settle. The run starts its own devcluster, or uses the real node in REDOUBT_REALNODE.
"""

from __future__ import annotations

import sys
from typing import Final

from bench.support.campaign_runner import campaign_parser, run_rounds
from bench.support.platforms import read_options
from campaigns.resharding import ReshardingRounds

TITLE: Final = "Resharding with failures"


def main() -> int:
    description = "Reshard a cluster under load while the operator and a server are killed."
    options = read_options(campaign_parser(description, rounds=20))
    rounds, report, is_settled = run_rounds(ReshardingRounds, "kills", options, TITLE)
    report.times("Change of `spec.shards` until the cluster is stable", rounds.settle_s or [0.0])
    report.say(f"acknowledged keys lost: {len(rounds.lost)}, redis-py errors: {len(rounds.errors)}")
    report.close()
    return 1 if rounds.lost or not is_settled else 0


if __name__ == "__main__":
    sys.exit(main())
