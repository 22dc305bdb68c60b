"""Works out how much data fits below the hard limit, which can be less than maxmemory.

The result takes the place of maxmemory, so the eviction policy evicts keys or refuses writes. It is the
lowest of what this server, its replicas and a restart can hold. Gaps in the heap look like used memory, so
`redoubt.maintenance.memory.governor` lowers a size only after a pass. Any measurement may raise a size.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from redoubt.data.keyspace.memory import used_memory
from redoubt.maintenance.memory.levels import Levels

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")


class DatasetLimit:
    """The sizes of the dataset under one hard limit. `taken` is real memory plus reservations."""

    def __init__(self, state: ServerState, levels: Levels) -> None:
        self.state = state
        self.levels = levels
        # The limit that this server's own memory imposes, or 0.
        self._own_bytes = 0

    def size_bytes(self) -> int:
        """Return the limit of the dataset if it is below maxmemory, and otherwise 0."""
        state = self.state
        limit = lower_limit(self._own_bytes, state.replication.replica_capacity_bytes())
        limit = lower_limit(limit, self._loadable_bytes())
        return 0 if 0 < state.config.dataset_bytes_max() <= limit else limit

    def impose(self, taken: int) -> None:
        """Leave a shortage to the eviction policy."""
        if not self._own_bytes:
            log.warning(
                "Real memory (%d bytes) is near the memory limit (%d bytes) with %d bytes of data. Raise the "
                "limit or lower maxmemory.", taken, self.state.memory.limit_bytes, data_bytes(self.state),
            )  # fmt: skip
        self._own_bytes = self._fitting_bytes(taken)

    def relax(self, taken: int) -> None:
        if self._own_bytes:
            fitting = max(self._own_bytes, self._fitting_bytes(taken))
            self._own_bytes = fitting if taken > self.levels.reclaim else 0

    def capacity_bytes(self, taken: int) -> int:
        """Return the dataset that would fit without this server's readers, whom a master must not pay for."""
        state = self.state
        readers = state.client_bytes + state.memory.reserved_bytes + state.replication.unapplied_bytes()
        readers += state.memory.held_bytes()
        return max(data_bytes(state) + self.levels.reads - self.levels.step - taken + readers, 1)

    def _fitting_bytes(self, taken: int) -> int:
        """Return the size that the dataset may have. A cache also leaves room for background work."""
        levels = self.levels
        is_evicting = self.state.config.maxmemory_policy.startswith("allkeys")
        target = (levels.work if is_evicting else levels.reads) - levels.step
        return max(used_memory(self.state.keyspaces) + target - taken, 1)

    def _loadable_bytes(self) -> int:
        """Return the largest dataset that a restart can load, or 0 without a hard limit.

        Real memory does not show this: copies share their strings, and a new Bloom filter has no pages yet.
        Without maxmemory, the dataset also leaves room for replies and snapshots, except during a restore.
        """
        state, levels = self.state, self.levels
        if not state.memory.limit_bytes:
            return 0
        is_bounded = state.config.maxmemory > 0 or state.config.maxmemory_overcommit_percent > 0
        level = levels.writes if is_bounded else levels.work - levels.margin
        return max(level - state.process.startup_unreclaimable_bytes(), 1)


def data_bytes(state: ServerState) -> int:
    """Return the size of the dataset, including the part that a full sync has loaded beside it."""
    return used_memory(state.keyspaces) + used_memory(state.replication.side_keyspaces())


def lower_limit(limit: int, other: int) -> int:
    """Return the lower of two limits, where 0 means none."""
    return min(limit, other) if limit and other else limit or other
