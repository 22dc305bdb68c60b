"""Measure how far a copy is behind its master. This is the one definition of a current copy.

The measure is time: for how long the copy has lacked a part of the stream. Bytes would mean nothing without
the write rate, and progress alone would pass a replica that falls further behind all the time.

The master applies the measure to acknowledgements (`redoubt.replication.in_sync`), and the operator, the read
Service and switchovers use that verdict. After the master has failed, its voters and replicas apply the same
measure to the offsets in its last bus messages (`redoubt.cluster.failover.stale_copy`).
"""

from __future__ import annotations

from typing import Final

from redoubt.config.safety_timers import BEHIND_MS_MAX

SAMPLE_MS: Final = 500
# The samples span more than BEHIND_MS_MAX.
SAMPLES_MAX: Final = 3 * BEHIND_MS_MAX // (2 * SAMPLE_MS)


class OffsetTrail:
    """The offsets that one replication stream has recently had."""

    def __init__(self) -> None:
        self._samples: list[tuple[int, int]] = []  # a time and an offset, oldest first
        # The latest observation.
        self.last_ms = 0
        self.last_offset = 0

    def is_empty(self) -> bool:
        return not self._samples

    def clear(self) -> None:
        self._samples = []

    def note(self, offset: int, now_ms: int) -> None:
        """Record the end of the stream. A lower offset belongs to another stream."""
        if offset < self.last_offset:
            self.clear()
        self.last_ms, self.last_offset = now_ms, offset
        if not self._samples or now_ms - self._samples[-1][0] >= SAMPLE_MS:
            self._samples.append((now_ms, offset))
            del self._samples[:-SAMPLES_MAX]

    def lag_ms(self, offset: int) -> int:
        """Return for how long a copy at this offset had certainly been behind at the latest observation."""
        for at_ms, reached in self._samples:
            if reached > offset:
                return self.last_ms - at_ms
        return 0

    def current_offset(self) -> int:
        """Return the lowest offset whose `lag_ms` is within BEHIND_MS_MAX."""
        old = [reached for at_ms, reached in self._samples if self.last_ms - at_ms > BEHIND_MS_MAX]
        return max(old, default=0)

    def complete_ms(self, offset: int) -> int:
        """Return the latest time at which the stream certainly ended within this offset, or 0."""
        return max([at_ms for at_ms, reached in self._samples if reached <= offset], default=0)
