"""Run the security campaign: enable TLS, and rotate certificates and passwords under load.

    python -m campaigns security [--rounds 10] [--kills]

`campaigns/security.py` describes the steps. Each round uses a new cluster. The exit code is 1 if an
acknowledged key was lost, a client saw an error, or a step did not finish. The run starts its own devcluster,
or uses the real node in REDOUBT_REALNODE.
"""

from __future__ import annotations

import sys
from typing import Final

from bench.support.campaign_runner import campaign_parser, run_scenarios
from bench.support.platforms import read_options
from bench.support.report import ROTATION
from campaigns.security import SecurityScenario
from devcluster.deployment import THREE_SHARDS

# A rolling update removes one member of a shard. With one replica and no volume, a killed master would then
# have had the only copy of the data.
SHAPE: Final = {**THREE_SHARDS, "shards": 2, "replicasPerShard": 2}


def main() -> int:
    description = "Enable TLS and rotate certificates and passwords under load."
    options = read_options(campaign_parser(description, rounds=1, has_kills=True))
    return run_scenarios(SecurityScenario, options, ROTATION, **SHAPE)


if __name__ == "__main__":
    sys.exit(main())
