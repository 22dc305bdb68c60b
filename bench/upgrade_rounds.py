"""Run the upgrade campaign: upgrade from a released commit under load, and roll the operator back.

    python -m campaigns upgrade [--rounds 10] [--kills] [--release COMMIT]

`campaigns/upgrade.py` describes the steps. Each round uses a new cluster. The exit code is 1 if an
acknowledged write was lost, a client saw an error, or a step did not finish. The run starts its own
devcluster, or uses the real node in REDOUBT_REALNODE.
"""

from __future__ import annotations

import sys
from typing import Final

from bench.support.campaign_runner import campaign_parser, run_scenarios
from bench.support.platforms import read_options
from bench.support.report import ROLLING_UPDATES
from campaigns.upgrade import RELEASED, RELEASES, UpgradeScenario
from devcluster.deployment import THREE_SHARDS

# A rolling update removes one member of a shard, so a killed master needs a second replica.
SHAPE: Final = {"replicasPerShard": 2, "resources": THREE_SHARDS["resources"]}


def main() -> int:
    description = "Upgrade from an earlier release under load, and roll the operator back."
    parser = campaign_parser(description, rounds=1, has_kills=True)
    parser.add_argument(
        "--release", choices=RELEASES, default=RELEASED, help=f"Release to upgrade from. Default: {RELEASED}."
    )
    options = read_options(parser)
    return run_scenarios(
        lambda deployment, _, random: UpgradeScenario(deployment, random, options.release),
        options,
        ROLLING_UPDATES,
        **SHAPE,
    )


if __name__ == "__main__":
    sys.exit(main())
