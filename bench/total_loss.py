"""Run the disaster recovery campaign: lose all Pods and volumes, and restore from the archive.

    python -m campaigns total-loss [--keys 1000000] [--shards 3] [--upload-interval 5s] [--compiled]
                                   [--write docs/reference/benchmarks.md]

`campaigns/disaster_recovery.py` describes the run. The results are the age of the oldest lost write (RPO) and
the time until the new cluster is Ready (RTO). The exit code is 1 if a write from before the recovery target
is missing. The run starts its own devcluster.
"""

from __future__ import annotations

import argparse
import sys
from contextlib import ExitStack
from typing import Final

from bench.support.platforms import archive_store, platform, read_options
from bench.support.report import Report, add_renamed, where
from campaigns.disaster_recovery import DisasterRecovery
from devcluster.deployment import Deployment

TITLE: Final = "Disaster recovery"
RESOURCES: Final = {"requests": {"cpu": "50m", "memory": "128Mi"}, "limits": {"memory": "1Gi"}}


def main() -> int:
    parser = argparse.ArgumentParser(
        description="Measure RPO and restore time after the loss of all Pods and volumes."
    )
    parser.add_argument("--keys", type=int, default=1_000_000, help="Number of 1 KB keys.")
    parser.add_argument("--shards", type=int, default=3, help="Number of shards.")
    renamed = parser.add_argument(
        "--upload-interval",
        dest="every",
        metavar="DURATION",
        default="5s",
        help="Upload interval of the archive.",
    )
    add_renamed(parser, "--every", renamed)
    options = read_options(parser)
    report = Report(TITLE, options.write, where())
    with ExitStack() as resources:
        installed = platform(resources)
        loss = DisasterRecovery(
            Deployment(installed, "lost"), archive_store(resources, installed), options.keys
        )
        restored = Deployment(installed, "restored")
        shape = {"shards": options.shards, "replicasPerShard": 1, "resources": RESOURCES}
        found = loss.run(restored, options.shards, {"every": options.every}, **shape)
        restored.delete()
    size = f"{options.keys / 1e6:g} GB"
    report.figure(f"Age of the oldest lost write, upload interval {options.every}", f"{found.lost_s:.1f} s")
    report.figure(f"Restore of {size} into {options.shards} shards until Ready", f"{found.restored_s:.0f} s")
    report.say(f"missing writes older than the recovery target: {found.missing}")
    report.close()
    return 1 if found.missing else 0


if __name__ == "__main__":
    sys.exit(main())
