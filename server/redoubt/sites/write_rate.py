"""Estimates the longest outage of the link that a standby survives without a full sync.

The estimate divides the size of the backlog by the recent growth of the replication stream. The size is the
one in effect, which memory pressure can reduce below `repl-backlog-size`.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from redoubt.replication.backlog import Backlog

SAMPLE_MS: Final = 5_000
SAMPLES: Final = 13  # One minute.
# The estimate for a shard that hardly writes.
SECONDS_MAX: Final = 86_400


class WriteRate:
    """The growth of one node's replication stream."""

    def __init__(self) -> None:
        self._samples: deque[tuple[int, int]] = deque(maxlen=SAMPLES)

    def tick(self, offset: int, now_ms: int) -> None:
        """Take a sample if one is due."""
        if self._samples and offset < self._samples[-1][1]:
            self._samples.clear()  # A full sync has replaced the stream.
        if not self._samples or now_ms - self._samples[-1][0] >= SAMPLE_MS:
            self._samples.append((now_ms, offset))

    def seconds_covered(self, backlog: Backlog | None) -> int:
        """Return how long the backlog lasts at this rate, or -1 if that is unknown."""
        if backlog is None or len(self._samples) < 2:
            return -1
        (first_ms, first), (last_ms, last) = self._samples[0], self._samples[-1]
        if last == first:
            return SECONDS_MAX
        return min(backlog.size_bytes_max * (last_ms - first_ms) // ((last - first) * 1000), SECONDS_MAX)
