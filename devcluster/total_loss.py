"""Nothing is left of a cluster but its archive: what comes back, how much is missing, and how long it takes.

A cluster with `spec.archive` takes writes. Then all its pods get SIGKILL at once, the one that keeps the
archive, too, and their volumes are deleted. A new cluster begins with the newest time that the archive
reaches. Used by the end-to-end tests and by bench/total_loss.py.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from redis.cluster import RedisCluster

from devcluster.dataset import Dataset, reader
from devcluster.deployment import Deployment
from devcluster.writer import Writer
from redoubt.backup.archive import reach_of
from redoubt.backup.catalogue import backups
from redoubt.backup.stores import Store
from redoubt.backup.tables import time_text

VALUE_BYTES: Final = 1000
LOADED_S: Final = 3600.0
EXACT_S: Final = 0.5
"""The archive looks at what has come a few times a second."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """What the loss has cost."""

    missing: int
    """Keys that were acknowledged before the time that was asked for, and are not there any more."""
    lost_s: float
    """How old the first missing write was when everything was lost."""
    restored_s: float
    """From the new resource to its condition Ready."""


class TotalLoss:
    """One such loss."""

    def __init__(self, deployment: Deployment, where: Mapping[str, Any], store: Store, keys: int) -> None:
        """where: the store as a spec names it; store: the same for us; keys: of one KB."""
        self._lost = deployment
        self._where = dict(where)
        self._store = store
        self._dataset = Dataset(keys, VALUE_BYTES)

    def run(self, restored: Deployment, shards_then: int, archive: Mapping[str, Any], **spec: Any) -> Outcome:
        """Fill a cluster, lose it, and have it back with this number of shards."""
        self._lost.apply(**spec, archive={**archive, "store": self._where})
        self._lost.wait_ready()
        client = self._lost.cluster_client()
        self._dataset.write(client)
        client.close()
        with self._lost.cluster_writer() as writer:
            self._lost.wait_until(lambda: self._reach_s() > time.time() - 30, LOADED_S, "an archive")
            began_s = time.time()
            self._lost.wait_until(lambda: self._reach_s() > began_s, 120, "the archive to go on")
            lost_s = self._lose()
        moment_s = self._reach_ms() // 1000
        began_s = time.monotonic()
        backup = {"time": time_text(moment_s * 1000), "store": self._where}
        restored.apply(**{**spec, "shards": shards_then}, bootstrap={"backup": backup})
        restored.wait_ready(LOADED_S)
        restored_s = time.monotonic() - began_s
        client = restored.cluster_client()
        lost = [writer.acknowledged[-1] + 1, *self._lost_writes(writer, client)]
        promised_s = moment_s - time.time() + time.monotonic() - EXACT_S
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

    def _reach_ms(self) -> int:
        return max((reach_of(self._store, one.name)[1] for one in backups(self._store).backups), default=0)

    def _reach_s(self) -> float:
        return self._reach_ms() / 1000

    def _lose(self) -> float:
        """Kill everything at once; return when (monotonic)."""
        cluster, faults = self._lost, self._lost.platform.faults
        names = [f"{cluster.name}-archive", *(pod["metadata"]["name"] for pod in cluster.pods())]
        lost_s = time.monotonic()
        for name in names:
            faults.kill(name, cluster.namespace)
        cluster.delete()
        return lost_s
