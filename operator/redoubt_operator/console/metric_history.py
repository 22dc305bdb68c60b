"""The last hour of a cluster's metrics, with one point per member every 30 seconds.

Each member takes a fixed 4 KB, so an operator can keep the history of a thousand clusters. The monitor's
rates cover the last minute, so a burst between two points still shows.
"""

from __future__ import annotations

import math
from array import array
from collections.abc import Mapping
from typing import Any, Final

from redoubt_operator.model.sample import Sample

STEP_S: Final = 30.0
POINTS: Final = 120
SERIES: Final = (
    "memoryUsed",
    "memoryMax",
    "keys",
    "commandsPerSecond",
    "hitRatio",
    "evictedPerSecond",
    "expiredPerSecond",
    "lagBytes",
)


def series_of(sample: Sample) -> dict[str, float | None]:
    """Return a sample's values under the page's series names."""
    values = (
        sample.used_memory_bytes,
        sample.maxmemory_bytes,
        sample.keys,
        sample.commands_per_s,
        sample.hit_ratio,
        sample.evicted_per_s,
        sample.expired_per_s,
        sample.replica_lag_bytes,
    )
    return dict(zip(SERIES, values, strict=True))


class _Track:
    """One member's ring buffer for each series. A missing point is NaN."""

    def __init__(self, step: int) -> None:
        self.step = step  # The step of the newest point.
        self.sample: Sample | None = None
        self.values = array("f", [math.nan]) * (len(SERIES) * POINTS)

    def put(self, step: int, sample: Sample) -> None:
        """Store a point. Steps missed since the last point stay empty."""
        if step == self.step and sample is self.sample:
            return
        for missed in range(max(self.step, step - POINTS) + 1, step):
            self._write(missed, dict.fromkeys(SERIES))
        self.step, self.sample = step, sample
        self._write(step, series_of(sample))

    def _write(self, step: int, values: Mapping[str, float | None]) -> None:
        for row, value in enumerate(values.values()):
            self.values[row * POINTS + step % POINTS] = math.nan if value is None else value

    def read(self, name: str, newest: int) -> list[float | None]:
        """Return a series, oldest first, up to the step `newest`, which may be after the last point."""
        start = SERIES.index(name) * POINTS
        oldest = start + (self.step + 1) % POINTS
        values = self.values[oldest : start + POINTS] + self.values[start:oldest]
        missed = min(max(0, newest - self.step), POINTS)
        # Only NaN differs from itself.
        return [None if one != one else round(one, 4) for one in values[missed:]] + [None] * missed


class MetricHistory:
    """The history of one cluster's members by Pod name, so that a replaced Pod continues its series."""

    def __init__(self) -> None:
        self._tracks: dict[str, _Track] = {}

    def put(self, now_s: float, samples: Mapping[str, Sample]) -> None:
        """Store each member's newest sample, and drop members that have been absent for an hour."""
        step = int(now_s // STEP_S)
        for pod, sample in samples.items():
            if pod not in self._tracks:
                self._tracks[pod] = _Track(step)
            self._tracks[pod].put(step, sample)
        for pod in [pod for pod, track in self._tracks.items() if track.step <= step - POINTS]:
            del self._tracks[pod]

    def document(self, now_s: float) -> dict[str, Any]:
        """Return all points for the page."""
        newest = int(now_s // STEP_S)
        return {
            "stepSeconds": STEP_S,
            "endsAt": newest * STEP_S,
            "members": {
                pod: {name: track.read(name, newest) for name in SERIES}
                for pod, track in sorted(self._tracks.items())
            },
        }
