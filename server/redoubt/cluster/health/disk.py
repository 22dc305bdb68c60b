"""Judge this node's disk by the time for which the AOF waits for it.

Two waits count: a write that blocks the event loop, and a background fsync that outlasts its period. A
shortage of CPU time must not look like either wait. `redoubt.persist.aof.writer` therefore ignores short
writes, and an fsync counts only while the event loop runs and could have taken its result.
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.health.windows import Windows
from redoubt.state.server import ServerState

# An fsync that takes longer breaks the promise of `appendfsync everysec`.
FSYNC_MS_MAX: Final = 1_000
# An idle server ticks more often than this. A longer gap is a stall of the process.
TICK_GAP_MS_MAX: Final = 500
# A window is slow if a third of it was spent waiting.
SLOW_DIVISOR: Final = 3


class DiskWatch:
    """The recent windows of this node's disk."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self.slow = Windows()
        # Any wait at all. The gap to `slow` keeps a role from moving between two similar disks.
        self.strained = Windows()
        self._ticked_ms = state.now_ms
        self._overdue_ms = 0
        self._blocked_ms = 0

    def tick(self, now_ms: int) -> None:
        log, gap_ms = self.state.log, now_ms - self._ticked_ms
        self._ticked_ms = now_ms
        if log.fsync_began_ms and now_ms - log.fsync_began_ms > FSYNC_MS_MAX and gap_ms <= TICK_GAP_MS_MAX:
            self._overdue_ms += gap_ms

    def close_window(self, duration_ms: int) -> None:
        log = self.state.log
        blocked_ms, self._blocked_ms = log.blocked_ms - self._blocked_ms, log.blocked_ms
        # A snapshot delays fsyncs on any disk.
        is_saving = log.is_rewriting or self.state.persistence.is_saving()
        waited_ms = blocked_ms + (0 if is_saving else self._overdue_ms)
        self.slow.add(waited_ms * SLOW_DIVISOR >= duration_ms)
        self.strained.add(blocked_ms + self._overdue_ms > 0)
        self._overdue_ms = 0
