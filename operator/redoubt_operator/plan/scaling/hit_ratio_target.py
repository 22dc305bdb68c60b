"""Choose the size of a cache from its target hit ratio and its estimated curve.

The cache grows while it is below the target and memory would help. It shrinks only to a size that exceeds the
target by the error of the estimate, so a scale-down does not lead to a scale-up. A cache that is below the
target for another reason, such as a scan, keeps its size. `autoscaling.py` decides when a size applies.
"""

from dataclasses import dataclass
from typing import Final

from redoubt_operator.model.hit_ratio_estimate import FACTORS
from redoubt_operator.plan.core.cache_curve import CacheCurve
from redoubt_operator.plan.scaling.size import Size, larger_sizes
from redoubt_operator.resource.autoscaling import Autoscaling
from redoubt_operator.resource.maxmemory import maxmemory_for
from redoubt_operator.resource.memory import EvictionPolicy
from redoubt_operator.resource.spec import ClusterSpec

LRU_ERROR: Final = 0.02
OTHER_ERROR: Final = 0.04


@dataclass(frozen=True, slots=True)
class HitRatioTarget:
    """The inputs of one decision."""

    spec: ClusterSpec
    scaling: Autoscaling
    size: Size
    curve: CacheCurve
    ratio: float

    def larger(self) -> tuple[Size, str]:
        """Return the smallest size that reaches the target and the reason, or else the current size."""
        current = self.curve.at(self._maxmemory(self.size))
        if current >= self.ratio:
            return self.size, ""
        ratios = {one: self.curve.at(self._maxmemory(one)) for one in larger_sizes(self.scaling, self.size)}
        best, goal = max(ratios.values(), default=0.0), self.ratio
        # A smaller gain may be noise. If the target is out of reach, the gain must be worth the memory.
        if best - current < (self._error / 2 if best >= goal else self._error):
            return self.size, ""
        if best < goal:
            goal = best - self._error / 2
        wanted = next(one for one, ratio in ratios.items() if ratio >= goal)
        return wanted, self._reason(wanted)

    def sufficient_factor(self) -> float:
        """Return the smallest multiple of maxmemory that safely keeps the target, or else 1."""
        safe, maxmemory = self.ratio + self._error, self._maxmemory(self.size)
        return next((one for one in FACTORS if one < 1 and self.curve.at_least(one * maxmemory) >= safe), 1.0)

    def gain(self, size: Size) -> float:
        """Return the hit ratio that another size would add."""
        return self.curve.at(self._maxmemory(size)) - self.curve.at(self._maxmemory(self.size))

    def would_gain(self, size: Size) -> bool:
        """Return whether the gain of another size exceeds the error of the estimate."""
        return self.gain(size) >= self._error

    @property
    def is_reached(self) -> bool:
        return self.curve.at(self._maxmemory(self.size)) >= self.ratio

    @property
    def _error(self) -> float:
        """The error of an estimate. It shrinks with the misses, which matters for a target near 100%."""
        is_lru = self.spec.memory.eviction_policy is EvictionPolicy.ALLKEYS_LRU
        return min(LRU_ERROR if is_lru else OTHER_ERROR, (1 - self.ratio) / 3)

    def _maxmemory(self, size: Size) -> float:
        """Return the maxmemory with which the current shards would hold as much as a size."""
        return maxmemory_for(self.spec, size.memory_bytes) * size.shards / self.size.shards

    def _reason(self, wanted: Size) -> str:
        current, expected = (self.curve.at(self._maxmemory(one)) for one in (self.size, wanted))
        return f"The hit ratio is {current:.0%} and would be {expected:.0%}. The target is {self.ratio:.0%}."
