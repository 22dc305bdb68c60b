"""Restore a cluster from its archive after the loss of all Pods and volumes.

    python -m campaigns total-loss [--keys 1000000] [--shards 3] [--upload-interval 5s] [--compiled]
                                   [--write docs/reference/benchmarks.md]

A cluster with `spec.archive` takes writes. Then all its Pods, including the archive Pod, receive SIGKILL, and
their volumes are deleted. A new cluster bootstraps from the latest recoverable time.

The results are the age of the oldest lost write (RPO) and the time until the new cluster is Ready (RTO). The
exit code is 1 if a write from before the recovery target is missing. The run starts its own devcluster.
"""

from __future__ import annotations

import argparse
import time
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any, Final

from redis.cluster import RedisCluster

from bench.support.platforms import archive_store, platform, read_options
from bench.support.report import Report, add_renamed, where
from devcluster.deployment import Deployment
from devcluster.workloads.dataset import Dataset, reader
from devcluster.workloads.shard_writer import Writer
from testbed.archive_store import ArchiveStore, source_of

VALUE_BYTES: Final = 1000
LOADED_S: Final = 3600.0
TITLE: Final = "Disaster recovery"
RESOURCES: Final = {"requests": {"cpu": "50m", "memory": "128Mi"}, "limits": {"memory": "1Gi"}}


def main() -> int:
    """Run the campaign, and return the exit code."""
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


@dataclass(frozen=True, slots=True)
class Outcome:
    """The data loss and the recovery time."""

    missing: int
    """The number of missing keys that were acknowledged before the recovery target."""
    lost_s: float
    """The age of the oldest lost write at the time of the disaster (RPO)."""
    restored_s: float
    """The time from creating the new resource until it is Ready (RTO)."""


class DisasterRecovery:
    """One loss and restore of a cluster."""

    def __init__(self, deployment: Deployment, store: ArchiveStore, keys: int) -> None:
        """Prepare a cluster with `keys` keys of 1 KB."""
        self._lost = deployment
        self._store = store
        self._dataset = Dataset(keys, VALUE_BYTES)

    def run(self, restored: Deployment, shards_then: int, archive: Mapping[str, Any], **spec: Any) -> Outcome:
        """Fill the cluster, destroy it, and restore it into `shards_then` shards."""
        self._store.install(self._lost)
        self._lost.apply(**spec, archive={**archive, "store": self._store.spec})
        self._lost.wait_ready()
        client = self._lost.cluster_client()
        self._dataset.write(client)
        client.close()
        with self._lost.cluster_writer() as writer:
            self._store.wait_past(self._lost, time.time(), LOADED_S)
            lost_s = self._lose()
        moment_s = self._store.until_s(self._lost)
        began_s = time.monotonic()
        backup = {"time": "latest", "source": source_of(self._lost), "store": self._store.spec}
        restored.apply(**{**spec, "shards": shards_then}, bootstrap={"backup": backup})
        restored.wait_ready(LOADED_S)
        restored_s = time.monotonic() - began_s
        client = restored.cluster_client()
        lost = [writer.acknowledged[-1] + 1, *self._lost_writes(writer, client)]
        promised_s = moment_s - time.time() + time.monotonic()
        times_s = dict(zip(writer.acknowledged, writer.journal.times_s, strict=True))
        missing = sum(times_s.get(number, lost_s) < promised_s for number in lost)
        first_s = min(times_s.get(number, lost_s) for number in lost)
        found = Outcome(self._dataset.lost(client) + missing, lost_s - first_s, restored_s)
        client.close()
        return found

    @staticmethod
    def _lost_writes(writer: Writer, client: RedisCluster) -> list[int]:
        values = reader(client)(writer.keys())
        pairs = zip(writer.acknowledged, values, strict=True)
        return [number for number, value in pairs if value != b"%d" % number]

    def _lose(self) -> float:
        """Kill all Pods and delete the cluster. Return the monotonic time of the first kill."""
        cluster, faults = self._lost, self._lost.platform.faults
        names = [f"{cluster.name}-archive", *(pod["metadata"]["name"] for pod in cluster.pods())]
        lost_s = time.monotonic()
        for name in names:
            faults.kill(name, cluster.namespace)
        cluster.delete()
        return lost_s
