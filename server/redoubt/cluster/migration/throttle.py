"""Slows the writers of migrating slots when the target cannot keep up and memory is running out.

Without this, a target that is slower than the writers would fail every attempt to move the slots. Once the
throttle has begun, the writers may add half as many bytes as the target acknowledges, and wait in short
pauses otherwise. The other half goes to the snapshot and to the lag, so the migration converges. Writers
never wait long for a target that has stopped.

No change can be sent in the middle of a large value. The writers' share therefore also shrinks with the room
that is left, down to nothing, so that their changes fit until the value is complete.
"""

from __future__ import annotations

from typing import Final

# Writes resume if the target acknowledges nothing for this long.
STALL_MS_MAX: Final = 500
SHARE_PERCENT_MAX: Final = 50
# Writers that were idle may save up this much of their share.
CREDIT_BYTES_MAX: Final = 256 * 1024


class MigrationThrottle:
    """Decides whether writes to the slots of one export must wait."""

    def __init__(self) -> None:
        self.has_begun = False
        # The total that the writers may have added to the migration by now.
        self._allowed_bytes = 0
        self._acked_bytes = 0
        self._progress_ms = 0
        self._is_free = False

    def note_target(self, acked_bytes: int, is_idle: bool, room_percent: int, now_ms: int) -> None:
        """Credit the writers for the target's progress. `room_percent` is the free part of their room.

        The target `is_idle` if it has acknowledged everything, as while the source prepares a large value.
        """
        drained_bytes, self._acked_bytes = acked_bytes - self._acked_bytes, acked_bytes
        if drained_bytes or is_idle:
            self._progress_ms = now_ms
        self._allowed_bytes += drained_bytes * min(room_percent, SHARE_PERCENT_MAX) // 100
        self._is_free = now_ms - self._progress_ms >= STALL_MS_MAX or (
            is_idle and not drained_bytes and room_percent > SHARE_PERCENT_MAX
        )

    def must_wait(self, added_bytes: int, is_near: bool) -> bool:
        """Return whether writes must wait now. `added_bytes` is the total that they have added so far.

        `is_near` means that the target has the whole snapshot and has nearly caught up.
        """
        if not self.has_begun or is_near or self._is_free:
            self._allowed_bytes = added_bytes
        self._allowed_bytes = min(self._allowed_bytes, added_bytes + CREDIT_BYTES_MAX)
        return added_bytes > self._allowed_bytes
