"""Run a BullMQ queue through failovers of a synchronous shard.

    python -m campaigns queue-failovers [--rounds 50] [--seed N] [--compiled]

`campaigns/queue_failovers.py` describes a round. The exit code is 1 if an acknowledged job was lost or a
round did not settle. The run starts its own devcluster, or uses the real node in REDOUBT_REALNODE.
"""

from __future__ import annotations

import sys
from contextlib import ExitStack
from random import Random

from bench.support.campaign_runner import campaign_parser
from bench.support.platforms import platform, read_options
from bench.support.report import Report, where
from campaigns.queue_failovers import SPEC, running_queue
from devcluster.deployment import Deployment


def main() -> int:
    options = read_options(campaign_parser("Fail over a synchronous shard under a BullMQ queue.", rounds=50))
    report = Report("BullMQ through failovers", options.write, where())
    report.say(f"seed {options.seed}")
    with ExitStack() as resources:
        deployment = Deployment(platform(resources), "queue")
        deployment.apply(**SPEC)
        deployment.wait_ready()
        with running_queue(deployment, Random(options.seed)) as failovers:
            for number in range(options.rounds):
                report.say(failovers.run(number))
            lost = failovers.drain().lost
        deployment.delete()
    report.say(f"acknowledged jobs lost: {len(lost)}")
    report.close()
    return 1 if lost else 0


if __name__ == "__main__":
    sys.exit(main())
