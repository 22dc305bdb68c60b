"""Breaks down the memory for INFO memory, MEMORY STATS and the metrics, without visiting keys or clients.

`used` is Redis's used_memory: the dataset plus the buffers of clients, replicas and the AOF. maxmemory is
compared with `used` minus `uncounted` (mem_not_counted_for_evict). `uncounted` covers the buffers of replicas
and the AOF, and under a hard memory limit those of clients too. The RSS beyond `used` is the backlog, the
interpreter's startup memory and fragmentation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.data.keyspace.memory import parts_of
from redoubt.data.native.text.info_text import fixed_point

if TYPE_CHECKING:
    from redoubt.state.server import ServerState


class MemoryReport:
    """The memory of one server at one moment, in bytes."""

    def __init__(self, state: ServerState) -> None:
        self.parts = parts_of(state.keyspaces)
        self.keys = sum(keyspace.key_count for keyspace in state.keyspaces)
        self.table_bytes = sum(keyspace.table_bytes() for keyspace in state.keyspaces if keyspace.key_count)
        self.client_bytes = state.client_bytes
        self.replica_bytes = sum([session.occupied_bytes() for session in state.replica_sessions.values()])
        # The backlog is in neither `used` nor `uncounted`, because it never counts against maxmemory.
        self.backlog_bytes = state.replication.backlog_bytes()
        self.log_bytes = state.log.unwritten_bytes()
        self.uncounted = self.replica_bytes + self.log_bytes
        if state.memory.limit_bytes:
            self.uncounted += self.client_bytes
        self.link_bytes = 0 if state.cluster is None else state.cluster.link_bytes()
        self.script_bytes = dict(state.scripting.memory_stats())
        self.start_bytes = state.process.startup_bytes()
        resident, unreclaimable = state.process.resident_and_unreclaimable_bytes()
        self.resident_bytes = resident
        self.unreclaimable_bytes = unreclaimable
        self.dataset = self.parts.total()
        self.buffers = self.client_bytes + self.replica_bytes + self.log_bytes
        self.used = self.dataset + self.buffers
        self.overhead = self.table_bytes + self.parts.expiries + self.buffers
        self.peak = max(state.rates.memory_peak_bytes, self.used)
        self.peak_ms = (
            state.now_ms if self.used > state.rates.memory_peak_bytes else state.rates.memory_peak_ms
        )

    def accounted(self) -> int:
        """Return used memory plus startup memory, the equivalent of allocated memory."""
        return self.used + self.start_bytes

    def fragmentation_bytes(self) -> int:
        """Return the RSS beyond `accounted`, or 0 if the RSS is unknown."""
        if not self.resident_bytes:
            return 0
        return max(self.resident_bytes - self.start_bytes - self.used, 0)

    def fragmentation_ratio(self) -> float:
        """Return the RSS divided by `accounted`, or 1 if the RSS is unknown."""
        accounted = self.accounted()
        return self.resident_bytes / accounted if self.resident_bytes and accounted else 1.0


def human(size_bytes: int) -> str:
    """Format a size as INFO does, for example 1.50K or 2.00M."""
    size = float(size_bytes)
    if size_bytes < 1024:
        return f"{size_bytes}B"
    for unit in ("K", "M", "G", "T", "P"):
        size /= 1024
        if size < 1024 or unit == "P":
            break
    return fixed_point(size, 2) + unit
