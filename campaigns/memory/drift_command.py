"""Run the drift test: hours of steady load on a master and a replica that are 90% full.

    python -m campaigns drift [--minutes 180] [--limit 1Gi] [--seed 1] [--server COMMAND]

`campaigns/memory/drift.py` describes the workload. The exit code is 1 if memory, file descriptors or latency
drift, a server dies, or a write is refused or lost.
"""

from __future__ import annotations

import argparse
import shlex
import signal
import sys
from contextlib import closing
from random import Random

from campaigns.memory.campaign import failure_report
from campaigns.memory.drift import SteadyShard
from campaigns.memory.round import Round
from campaigns.memory.trend import QUARTERS, trends
from campaigns.server_options import add_server_options
from testbed.pods.client import Violation
from testbed.pods.profile import pod_profile
from testbed.processes import Connection, redis_process
from testbed.reference_servers import reference_program


def main() -> int:
    """Run the campaign, and return the exit code."""
    parser = argparse.ArgumentParser(description="Check that a 90% full shard does not drift under load.")
    add_server_options(parser, limit="1Gi")
    parser.add_argument("--minutes", type=int, default=180, help="Duration of the load. Default: 180.")
    parser.add_argument("--seed", type=int, default=1, help="Seed of the data. Default: 1.")
    options = parser.parse_args()
    if options.minutes < QUARTERS:
        parser.error(f"--minutes must be at least {QUARTERS}, because the test takes one sample per minute")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # Remove the servers and their cgroups.
    profile = pod_profile("cluster", shlex.split(options.server), options.limit, persistence={"mode": "aof"})
    round = Round(profile, Random(options.seed))
    with (
        redis_process(program=reference_program("redis-8.8")) as redis,
        closing(Connection(redis.port)) as peer,
    ):
        try:
            round.begin()
            return _run(SteadyShard(round, peer), options.minutes)
        except (Violation, OSError) as error:
            print(failure_report(round, f"seed {options.seed}", error))
            return 1
        finally:
            round.end()


def _run(shard: SteadyShard, minutes: int) -> int:
    shard.fill()
    for minute in range(1, minutes + 1):
        sample = shard.run_for(60)
        if minute == 1:
            print("minute", *(f"{role} {metric.name}" for role, metric in sample), sep=", ")
        print(minute, *(f"{value:.4g}" for value in sample.values()), sep=", ", flush=True)
    found = trends(shard.samples)
    for trend in found:
        verdict = "DRIFTS" if trend.drifts else "steady"
        print(f"{verdict}: {trend.role} {trend.metric.name}: {trend.early:.4g}, then {trend.late:.4g}")
    shard.check()
    print(f"{shard.round.data.acknowledged:,} writes and {shard.visits:,} connections. No write was lost.")
    return int(any(trend.drifts for trend in found))
