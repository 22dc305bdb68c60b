"""Decides when a backfill waits for memory, which index fails if memory stays short, and when to try again.

A failed index is emptied, so that writes and the other indexes continue. Among the indexes that are built
together, the newest definition fails first. A restart therefore fails the same index as before.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.data.keyspace.memory import used_memory
from redoubt.hooks.memory import UNCHECKED_BYTES
from redoubt.search.languages import shown
from redoubt.search.service.index_failure import Failure

if TYPE_CHECKING:
    from redoubt.search.service.live_index import LiveIndex
    from redoubt.state.server import ServerState

# Nothing is built beyond this multiple of maxmemory. The oldest index may use the whole margin for a rebuild.
BACKFILL_MEMORY_MAX: Final = 1.1
# The rebuild of any other index gets only what a full server can have had above maxmemory: this share, and
# the documents that were written but not yet indexed (`live_index.CHANGED_KEYS_MAX`).
OVERSHOOT_SHARE: Final = 0.01
OVERSHOOT_DOCUMENTS: Final = 512
# Snapshots and queries return their memory soon, so a backfill waits this long for the memory budget.
BUDGET_WAIT_MS: Final = 30_000
RETRY_MS: Final = 10_000
_FAILED: Final = (
    b"Index %s does not fit in %s (%d bytes) and is empty on this server. The index needs about "
    b"%d bytes. Free some memory, raise the limit, or drop the index"
)


class BackfillMemory:
    """The indexes whose backfills overlap in time."""

    def __init__(self, state: ServerState, indexes: Callable[[], list[LiveIndex]]) -> None:
        self._state = state
        self._indexes = indexes
        self._is_new: dict[LiveIndex, bool] = {}
        self._had_budget_ms = state.now_ms

    def began(self, live: LiveIndex, is_new: bool) -> None:
        """Note a backfill. A new index has no margin above maxmemory."""
        self._forget_finished()
        self._is_new[live] = is_new

    def ended(self, live: LiveIndex) -> None:
        """Forget a retired index."""
        self._is_new.pop(live, None)

    def tick(self) -> None:
        self._forget_finished()
        if self._is_new and self._has_budget():
            self._had_budget_ms = self._state.now_ms

    def has_room(self) -> bool:
        """Return whether backfills may use more memory now."""
        limit = self._state.config.maxmemory
        if not self._is_new:
            return True
        return self._has_budget() and (not limit or self._used_bytes() <= limit * BACKFILL_MEMORY_MAX)

    def excess(self) -> tuple[LiveIndex, Failure] | None:
        """Return the index that must fail now, if there is one."""
        state, limit = self._state, self._state.config.maxmemory
        if not self._is_new:
            return None
        is_starved = state.now_ms - self._had_budget_ms > BUDGET_WAIT_MS
        if not is_starved and (not limit or self._used_bytes() <= limit or self._can_evict()):
            return None
        self._forget_finished()
        live = max(self._is_new, key=lambda one: (one.record.version, one.name), default=None)
        if live is None or not (is_starved or self._used_bytes() > limit + self._margin_bytes(live)):
            return None
        self._had_budget_ms = state.now_ms
        name, limit = (b"the memory limit", state.memory.limit_bytes) if is_starved else (b"maxmemory", limit)
        needed = max(live.bytes_per_key() * live.keyspace.key_count, live.size_bytes())
        return live, Failure(
            _FAILED % (shown(live.name), name, limit, needed), state.now_ms, live.bytes_per_key()
        )

    def fits_now(self, live: LiveIndex) -> bool:
        """Return whether another backfill of a failed index can be expected to complete."""
        state, failure = self._state, live.failure
        if failure is None or self._is_new or state.now_ms - failure.failed_ms < RETRY_MS:
            return False
        needed, limit = failure.bytes_per_key * live.keyspace.key_count, state.config.maxmemory
        if needed > state.memory.available_bytes():
            return False
        return not limit or self._used_bytes() + needed <= limit or self._can_evict()

    def _forget_finished(self) -> None:
        """End the group with its last backfill. Until then, a finished index can still be chosen to fail."""
        if not any(live.is_backfilling for live in self._is_new):
            self._is_new.clear()
            self._had_budget_ms = self._state.now_ms

    def _margin_bytes(self, live: LiveIndex) -> float:
        """Return how far this backfill may exceed maxmemory, so that an index that once fit fits again."""
        limit = self._state.config.maxmemory
        if self._is_new[live]:
            return 0
        margin_max = (BACKFILL_MEMORY_MAX - 1) * limit
        if all(other.record.version >= live.record.version for other in self._indexes()):
            return margin_max
        document_bytes = sum([one.size_bytes() / max(len(one.index), 1) for one in self._is_new])
        return min(OVERSHOOT_SHARE * limit + OVERSHOOT_DOCUMENTS * document_bytes, margin_max)

    def _used_bytes(self) -> int:
        return used_memory(self._state.keyspaces)

    def _has_budget(self) -> bool:
        """A rebuild may use as much memory as the writes that once built its index."""
        memory = self._state.memory
        has_rebuild = any(live.is_backfilling and not is_new for live, is_new in self._is_new.items())
        return (memory.growth_room() if has_rebuild else memory.available_bytes()) > UNCHECKED_BYTES

    def _can_evict(self) -> bool:
        """Return whether this server, or its master with the same policy, makes room by itself."""
        policy, keyspaces = self._state.config.maxmemory_policy, self._state.keyspaces
        if policy.startswith("volatile"):
            return any(keyspace.expiring_count for keyspace in keyspaces)
        return policy.startswith("allkeys")
