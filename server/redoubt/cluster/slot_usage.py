"""Per-slot CPU time and network bytes, for CLUSTER SLOT-STATS.

Counting requires `cluster-slot-stats-enabled`, because the dispatcher must then time every command instead of
one in 61. Otherwise this module is not on the command path. A slot's counters reset when the slot joins or
leaves the shard. Key counts and sizes come from the slot's table instead.

Source: CLUSTER SLOT-STATS in the documentation of Redis 8.2 and Valkey 8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients import meters
from redoubt.cluster.slots import SLOTS, slots_of
from redoubt.command_table import declare
from redoubt.resp.replies import Reply
from redoubt.state.server import UsageMeter
from redoubt.statistics.large_commands import request_bytes

if TYPE_CHECKING:
    from redoubt.state.server import ServerState, Session

# The search for the largest slot visits all slots, which is too slow for every scrape.
LARGEST_VALID_MS: Final = 30_000


class SlotUsage(UsageMeter):
    """The counters of all slots. `bytes_out` includes the bytes sent to replicas."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self.is_counting = False
        self.cpu_usec: list[int] = []
        self.bytes_in: list[int] = []
        self.bytes_out: list[int] = []
        self._owned = 0
        self._largest = (0, 0.0)
        self._largest_until_ms = 0
        self.reset()

    def start(self) -> None:
        """Apply `cluster-slot-stats-enabled`, now and on every change."""
        self.state.config.on_change("cluster-slot-stats-enabled", self._switch)
        self._switch()

    def _switch(self) -> str:
        is_wanted = self.state.config.cluster_slot_stats_enabled
        if is_wanted != self.is_counting:
            self.is_counting = is_wanted
            self.reset()
            meters.set_attached(self.state, self, is_wanted)
        return ""

    def reset(self) -> None:
        """Zero all counters (CONFIG RESETSTAT)."""
        self.cpu_usec = [0] * SLOTS
        self.bytes_in = [0] * SLOTS
        self.bytes_out = [0] * SLOTS

    def follow(self, owned: int) -> None:
        """Zero the counters of slots that joined or left the shard. `owned` is the shard's slot mask."""
        if self.is_counting:
            for slot in slots_of(owned ^ self._owned):
                self.cpu_usec[slot] = self.bytes_in[slot] = self.bytes_out[slot] = 0
        self._owned = owned
        self._largest_until_ms = 0

    def largest(self) -> tuple[int, float]:
        """Return the largest slot of the largest database, and its share of all keys and values in bytes."""
        if self.state.now_ms >= self._largest_until_ms:
            sizes = [one.key_bytes + one.value_bytes for one in self.state.keyspaces]
            if not any(sizes):
                return 0, 0.0
            found = most = 0
            for slot, table in enumerate(self.state.keyspaces[sizes.index(max(sizes))].tables):
                if table is not None and table.content_bytes > most:
                    found, most = slot, table.content_bytes
            self._largest = (found, most / sum(sizes))
            self._largest_until_ms = self.state.now_ms + LARGEST_VALID_MS
        return self._largest

    def note(
        self, ctx: Session, row: declare.Row, argv: list[bytes], reply: Reply, usec: int, fed_bytes: int
    ) -> None:
        """Add one command to its slot. Ignore keyless commands and slots of other shards."""
        if not row.key_specs:
            return
        keys = declare.keys_of(row, argv)
        if not keys:
            return
        slot = ctx.db.slot_of(keys[0])
        if not self._owned >> slot & 1:
            return
        self.cpu_usec[slot] += usec
        self.bytes_in[slot] += request_bytes(argv)
        sent_bytes = meters.reply_bytes(ctx, reply)
        if fed_bytes:
            sent_bytes += fed_bytes * self.state.replication.replica_count()
        self.bytes_out[slot] += sent_bytes
