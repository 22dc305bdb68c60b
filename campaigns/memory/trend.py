"""Decide whether the samples of a long run drift upward.

The first quarter of a run is the warm-up, in which the heap and the buffers reach their steady size. The
verdict compares the medians of the second and the last quarter, so that a snapshot's peak does not count.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from statistics import median
from typing import Final

QUARTERS: Final = 4


@dataclass(frozen=True, slots=True)
class Metric:
    """A sampled value, and the factor by which the value may grow."""

    name: str
    growth_max: float


USED_MEMORY: Final = Metric("used_memory in MiB", 1.02)
RSS: Final = Metric("anonymous RSS in MiB", 1.05)
DESCRIPTORS: Final = Metric("file descriptors", 1.1)
LATENCY_P50: Final = Metric("GET p50 relative to Redis", 1.25)
LATENCY_P99: Final = Metric("GET p99 relative to Redis", 2.0)

# The values of one moment, by role and metric.
Sample = dict[tuple[str, Metric], float]


@dataclass(frozen=True, slots=True)
class Trend:
    """The early and the late median of one member's metric."""

    role: str
    metric: Metric
    early: float
    late: float

    @property
    def drifts(self) -> bool:
        return self.late > self.early * self.metric.growth_max


def trends(samples: Sequence[Sample]) -> list[Trend]:
    """Return the trend of each value. There must be a sample for each quarter."""
    quarter = len(samples) // QUARTERS
    early, late = samples[quarter : 2 * quarter], samples[-quarter:]
    return [
        Trend(*key, median(one[key] for one in early), median(one[key] for one in late)) for key in samples[0]
    ]
