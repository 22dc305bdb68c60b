"""Divides the misses that a server has counted among the causes that the miniature caches have sampled.

The whole server and each declared key prefix have their own division. The parts always add up to the misses.
"""

from __future__ import annotations

from typing import Final

# In the order of `Miniatures.last_cause`.
CAUSES: Final = ["evicted", "expired", "never_stored"]
# Sampled misses that wait for real misses to explain. More would blame later misses on an old cause.
UNMATCHED_SAMPLES_MAX: Final = 64


class MissCauses:
    """The sampled misses, at full scale, that explain no real miss yet."""

    def __init__(self) -> None:
        self.evicted = 0.0
        self.expired = 0.0

    def divide(self, misses: int, rate: float) -> list[int]:
        """Return the misses for each of CAUSES. One sampled miss can explain the misses of several ticks."""
        sampled, unmatched_max = self.evicted + self.expired, UNMATCHED_SAMPLES_MAX / rate
        explained = min(misses, int(sampled))
        by_eviction = min(int(explained * self.evicted / sampled + 0.5), explained) if explained else 0
        self.evicted = min(max(self.evicted - by_eviction, 0.0), unmatched_max)
        self.expired = min(max(self.expired - (explained - by_eviction), 0.0), unmatched_max)
        return [by_eviction, explained - by_eviction, misses - explained]
