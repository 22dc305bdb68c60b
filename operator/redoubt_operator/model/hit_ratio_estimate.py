"""A master's estimate of its hit ratio at other values of maxmemory.

The server computes the estimate, and `observe/samples.py` reads it from the metrics.
"""

from dataclasses import dataclass
from itertools import pairwise
from typing import Final

FACTORS: Final = (0.25, 0.5, 0.75, 1.0, 1.5, 2.0, 3.0, 4.0)
"""The multiples of maxmemory that a server reports."""


@dataclass(frozen=True, slots=True)
class HitRatioEstimate:
    """A curve that never falls."""

    ratios: tuple[float, ...]  # For each of FACTORS.
    reads_per_s: float
    is_settled: bool  # The curve has held for a whole window, so a decision can rely on it.

    def at(self, factor: float) -> float:
        """Interpolate the hit ratio. Nothing is known about a gain beyond the largest factor."""
        for (low, below), (high, above) in pairwise([(0.0, 0.0), *zip(FACTORS, self.ratios, strict=True)]):
            if factor <= high:
                return below + (above - below) * (factor - low) / (high - low)
        return self.ratios[-1]

    def at_least(self, factor: float) -> float:
        """Return a lower bound. A loop over keys makes the ratio fall steeply between two factors."""
        known = zip(FACTORS, self.ratios, strict=True)
        return max((ratio for one, ratio in known if one <= factor), default=0.0)

    @property
    def avoidable_miss_ratio(self) -> float:
        """The fraction of lookups that miss now and would hit with the largest size."""
        return self.ratios[-1] - self.at(1.0)
