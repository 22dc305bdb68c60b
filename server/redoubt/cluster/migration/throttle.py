"""Slows the writers of migrating slots when the target cannot keep up and memory is running out.

Without this, a target that is slower than the writers would fail every attempt to move the slots. Once the
lag has taken half of the room, it gets a ceiling, and writes wait while it is above that. The ceiling falls
by half of what the target acknowledges. The writers thus keep the other half of the target's speed, in short
pauses, and the migration converges. Writers never wait long for a target that has stopped.
"""

from __future__ import annotations

from typing import Final

# Throttling begins when the lag takes this fraction (1/N) of the room.
ROOM_SHARE: Final = 2
# Writes resume if the target acknowledges nothing for this long.
STALL_MS_MAX: Final = 500


class MigrationThrottle:
    """Decides whether writes to the slots of one export must wait."""

    def __init__(self) -> None:
        self._ceiling_bytes = -1  # until throttling begins
        self._acked_bytes = 0
        self._progress_ms = 0

    def must_wait(
        self, lag_bytes: int, acked_bytes: int, goal_bytes: int, room_bytes: int, now_ms: int
    ) -> bool:
        """Move the ceiling towards `goal_bytes`, and return whether writes must wait now."""
        drained_bytes, self._acked_bytes = acked_bytes - self._acked_bytes, acked_bytes
        if drained_bytes or not lag_bytes:
            self._progress_ms = now_ms
        is_stalled = now_ms - self._progress_ms >= STALL_MS_MAX
        if self._ceiling_bytes < 0 and lag_bytes <= room_bytes // ROOM_SHARE:
            return False
        if self._ceiling_bytes < 0 or is_stalled:
            self._ceiling_bytes = lag_bytes
        self._ceiling_bytes = max(self._ceiling_bytes - drained_bytes // 2, goal_bytes, 0)
        return lag_bytes > self._ceiling_bytes
