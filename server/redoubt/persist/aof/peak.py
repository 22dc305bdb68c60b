"""Tracks the largest dataset that a replay of the AOF passes through.

A replay repeats history, so it needs memory for data that has been deleted since. A server whose dataset has
shrunk could then not restart under a lower memory limit, although its data fits. A rewrite drops the history.
`redoubt.persist.aof.log` starts one in the background, and before a shutdown.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.data.keyspace.memory import used_memory

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

# A replay may exceed the dataset by this much. The operator's headroom above maxmemory is larger.
EXCESS_PERCENT: Final = 20
EXCESS_BYTES: Final = 16 << 20
# A queue that fills and drains must not keep the server rewriting.
REWRITE_EVERY_MS: Final = 60_000


class ReplayPeak:
    """The peak of one AOF."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self.size_bytes = 0
        # The peak that remains if the running rewrite succeeds.
        self._rewritten_bytes = 0
        self._rewrite_began_ms = 0

    def measure(self) -> None:
        """Include the current dataset in the peak."""
        used = used_memory(self.state.keyspaces)
        self.size_bytes = max(self.size_bytes, used)
        self._rewritten_bytes = max(self._rewritten_bytes, used)

    def rewrite_began(self, now_ms: int) -> None:
        self._rewritten_bytes = used_memory(self.state.keyspaces)
        self._rewrite_began_ms = now_ms

    def rewrite_succeeded(self) -> None:
        self.size_bytes = self._rewritten_bytes

    def is_excessive(self) -> bool:
        """Return whether a replay needs much more memory than the dataset, and the server may rewrite."""
        state = self.state
        if not state.memory.limit_bytes or not state.config.auto_aof_rewrite_percentage:
            return False
        return self.size_bytes > used_memory(state.keyspaces) * (100 + EXCESS_PERCENT) // 100 + EXCESS_BYTES

    def wants_rewrite(self, now_ms: int) -> bool:
        """Return whether a background rewrite is due."""
        return now_ms - self._rewrite_began_ms >= REWRITE_EVERY_MS and self.is_excessive()
