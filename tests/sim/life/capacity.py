"""Memory pressure in the runs with autoscaling, and the growth that must answer it.

The step `fill` adds large scattered keys. The checks read the memory of the servers, not the status.
"""

from __future__ import annotations

import itertools
from random import Random
from typing import Final

from redoubt.cluster.slots import key_slot
from redoubt.data.keyspace.memory import used_memory
from tests.sim.life.cluster import Cluster
from tests.sim.life.layout import MAXMEMORY_MAX
from tests.sim.life.scattered import PREFIX, Scattered

BALLAST: Final = PREFIX + b"ballast:"
VALUE: Final = bytes(32 * 1024)
LOADED_KEYS: Final = 96
# The manual promises growth above 80% of maxmemory. The margin covers the difference between two measures.
PRESSURE_PERCENT: Final = 82


class Capacity:
    """The ballast of one cluster."""

    def __init__(self, cluster: Cluster, scattered: Scattered) -> None:
        self.cluster, self.scattered = cluster, scattered
        self._keys = (BALLAST + b"%d" % number for number in itertools.count())

    def fill(self, percent: int) -> None:
        """Add keys until each master uses this share of its maxmemory."""
        keys = []
        for shard, (used_bytes, maxmemory) in self._usage().items():
            own = (key for key in self._keys if self.cluster.shard_of(key_slot(key)) == shard)
            keys += [next(own) for _ in range((maxmemory * percent // 100 - used_bytes) // len(VALUE))]
        self.scattered.change(keys, VALUE)

    def load(self) -> None:
        """Give each shard too much data for a tiny Pod or volume, even after a scale-out."""
        count, random = LOADED_KEYS * self.cluster.shards, Random(self.cluster.layout.seed)
        self.scattered.change([PREFIX + b"load:%d" % one for one in range(count)], random.randbytes(4096))

    def delete_ballast(self) -> None:
        self.scattered.change([key for key in self.scattered.values if key.startswith(BALLAST)], None)

    def release(self) -> None:
        """Delete the ballast, and leave the autoscaler only one shard."""
        self.delete_ballast()
        self.cluster.edit(
            autoscaling={**self.cluster.manifest["autoscaling"], "shards": {"min": 1, "max": 1}}
        )

    def unanswered_pressure(self) -> str:
        """Describe a full master for which the autoscaler could still add memory or shards, or return ""."""
        cluster = self.cluster
        if cluster.spec.autoscaling is None:
            return ""
        bounds = cluster.spec.autoscaling.shards
        may_add_shards = bounds is not None and len(cluster.members) < bounds.max
        for shard, (used_bytes, maxmemory) in self._usage().items():
            may_add_memory = cluster.spec.autoscaling.memory is not None and maxmemory < MAXMEMORY_MAX
            if 100 * used_bytes > PRESSURE_PERCENT * maxmemory and (may_add_memory or may_add_shards):
                return f"shard {shard} uses {used_bytes / maxmemory:.0%} of maxmemory"
        return ""

    def _usage(self) -> dict[int, tuple[int, int]]:
        """Return the size of the dataset and the maxmemory of each shard that serves slots."""
        cluster = self.cluster
        masters = {shard: cluster.master_of(shard) for shard in range(len(cluster.members))}
        states = {shard: cluster.cluster(master).state for shard, master in masters.items() if master}
        return {shard: (used_memory(one.keyspaces), one.config.maxmemory) for shard, one in states.items()}
