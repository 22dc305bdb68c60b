"""The estimated hit ratio at eight memory sizes, over a sliding window.

The server counts its own hits and misses exactly. The miniature caches contribute only the difference that
another size makes. A very popular key hits at every size, so it does not matter whether that key is sampled.
There is no estimate while the miniature of the current size behaves unlike the server.

`redoubt.maintenance.cache_estimate` supplies the counts.
"""

from __future__ import annotations

from typing import Final

# The sizes of the miniature caches, as multiples of the current limit.
FACTORS: Final[tuple[float, ...]] = (0.25, 0.5, 0.75, 1.0, 1.5, 2.0, 3.0, 4.0)
CURRENT: Final = 3
INTERVALS: Final = 10
# The first estimate needs this many intervals, and enough sampled reads for a standard error of 1.5 points.
INTERVALS_MIN: Final = 2
SAMPLED_READS_MIN: Final = 1000
# A sample with slightly too many or too few misses is rescaled. A larger deviation comes from a single key,
# such as a missing key that clients poll, and says nothing about the other keys.
RESCALED_MAX: Final = 0.15
# Fewer sampled misses than this deviate at random, and count only in part.
RESCALING_MISSES: Final = 1000
# When a scan begins or ends, the window mixes the scan's misses with a gain that is over. That is no reason
# to grow. A notable gain is lasting if the latest interval and this share of the reads have seen half of it.
LASTING_SHARE: Final = 0.7
NOTABLE_GAIN: Final = 0.005
# The model may differ this much from the server. Each limit is about three standard errors of a sample.
HIT_RATIO_ERROR_MAX: Final = 0.05
SIZE_ERROR_MAX: Final = 0.2
# The model restores a whole value after a miss. Values that grow between reads would start small again.
GROWN_SHARE_MAX: Final = 0.25


class Interval:
    """The counts of a part of the window. Sampled misses are scaled to all keys."""

    def __init__(self, started_ms: int) -> None:
        self.started_ms = started_ms
        self.reads = 0
        self.misses = 0
        self.sampled_reads = 0.0
        self.sampled_misses = 0.0
        self.miniature_misses = [0.0] * len(FACTORS)
        # At the end of the interval: the relative error of the model's memory, `Miniatures.grown_share`, and
        # the number of sizes that cannot hold the keys without a TTL under a volatile policy.
        self.size_error = 0.0
        self.grown_share = 0.0
        self.refusing_sizes = 0
        # The expected number of sampled keys, divided by their real number.
        self.key_scale = 1.0

    def gain(self) -> float:
        """Return the hit ratio that the largest size would add."""
        return (self.miniature_misses[CURRENT] - self.miniature_misses[-1]) / self.reads


class HitRatioCurve:
    """The window of one server."""

    def __init__(self) -> None:
        # The hit ratio for each of FACTORS. Empty while there is no estimate.
        self.ratios: list[float] = []
        self.reads_per_s = 0.0
        # Why the model does not describe this workload, or empty.
        self.mismatch = ""
        self.current = Interval(0)
        self._closed: list[Interval] = []
        self._steady_intervals = 0
        self._is_lasting = False

    def is_settled(self) -> bool:
        """Return whether the curve has held for a window since the start and since the cache became full."""
        return self._steady_intervals >= INTERVALS and self._is_lasting and not self.mismatch

    def unsettle(self) -> None:
        self._steady_intervals = 0

    def clear(self, now_ms: int) -> None:
        self.ratios = []
        self.mismatch = ""
        self.reads_per_s = 0.0
        self.current = Interval(now_ms)
        self._closed = []
        self.unsettle()

    def is_due(self, now_ms: int, window_ms: int) -> bool:
        """Return whether the current interval is complete. Under little traffic, it can last a window."""
        has_reads = self.current.sampled_reads * INTERVALS >= SAMPLED_READS_MIN
        return has_reads and (now_ms - self.current.started_ms) * INTERVALS >= window_ms

    def advance(self, now_ms: int, window_ms: int) -> None:
        """Close the current interval if it is due."""
        if self.is_due(now_ms, window_ms):
            self._closed = [*self._closed[1 - INTERVALS :], self.current]
            self.current = Interval(now_ms)
            self._steady_intervals += 1
            self._estimate(now_ms)
        elif now_ms - self.current.started_ms > window_ms:
            self.clear(now_ms)

    def _estimate(self, now_ms: int) -> None:
        total = Interval(self._closed[0].started_ms)
        total.key_scale = self._closed[-1].key_scale
        for interval in self._closed:
            total.reads += interval.reads
            total.misses += interval.misses
            total.sampled_reads += interval.sampled_reads
            total.sampled_misses += interval.sampled_misses
            total.size_error += interval.size_error / len(self._closed)
            total.grown_share += interval.grown_share / len(self._closed)
            total.refusing_sizes = max(total.refusing_sizes, interval.refusing_sizes)
            for index, misses in enumerate(interval.miniature_misses):
                total.miniature_misses[index] += misses
        self._is_lasting = _is_lasting(self._closed, total)
        if len(self._closed) >= INTERVALS_MIN and total.sampled_reads >= SAMPLED_READS_MIN:
            self.mismatch = _mismatch(total)
            self.ratios = [] if self.mismatch else _ratios(total)
            self.reads_per_s = total.reads * 1000 / (now_ms - total.started_ms)


def _mismatch(total: Interval) -> str:
    if total.grown_share > GROWN_SHARE_MAX:
        return "growing_values"
    if abs(total.size_error) > SIZE_ERROR_MAX:
        return "size"
    if abs(total.miniature_misses[CURRENT] - total.sampled_misses) > HIT_RATIO_ERROR_MAX * total.reads:
        return "hit_ratio"
    return ""


def _is_lasting(intervals: list[Interval], total: Interval) -> bool:
    gaining = [interval for interval in intervals if 2 * interval.gain() >= total.gain()]
    is_common = sum([interval.reads for interval in gaining]) >= LASTING_SHARE * total.reads
    return total.gain() < NOTABLE_GAIN or (is_common and intervals[-1] in gaining)


def _ratios(total: Interval) -> list[float]:
    """Return a curve that passes through the measured hit ratio and never falls.

    A size that would refuse writes gets 0, so that the autoscaler never chooses that size.
    """
    scale = total.key_scale if abs(total.key_scale - 1) < RESCALED_MAX else 1.0
    if abs(total.sampled_misses - total.misses) < RESCALED_MAX * total.misses:
        confidence = min(total.misses * total.sampled_reads / total.reads / RESCALING_MISSES, 1.0)
        scale += (total.misses / total.sampled_misses - scale) * confidence
    own = total.miniature_misses[CURRENT]
    ratios = [
        1.0 - (total.misses + (misses - own) * scale) / total.reads for misses in total.miniature_misses
    ]
    for index in range(CURRENT + 1, len(ratios)):
        ratios[index] = min(max(ratios[index], ratios[index - 1]), 1.0)
    for index in range(CURRENT - 1, -1, -1):
        ratios[index] = max(min(ratios[index], ratios[index + 1]), 0.0)
    return [0.0] * total.refusing_sizes + ratios[total.refusing_sizes :]
