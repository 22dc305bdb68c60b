"""The hit ratio of a whole cluster at other sizes, from the estimates of its masters.

Each master counts by its share of the lookups. The status and the autoscaler use the same curve.
"""

from dataclasses import dataclass
from typing import Final

from redoubt_operator.model.hit_ratio_estimate import HitRatioEstimate
from redoubt_operator.model.observation import Unknown
from redoubt_operator.model.sample import Sample
from redoubt_operator.plan.core.view import ClusterView

UNCOVERED_SHARE_MAX: Final = 0.05  # Of the lookups. A nearly idle shard never has an estimate.


@dataclass(frozen=True, slots=True)
class CacheCurve:
    """The estimates of the masters, each with the maxmemory that it refers to."""

    masters: tuple[tuple[HitRatioEstimate, int], ...]

    @property
    def is_settled(self) -> bool:
        return all(estimate.is_settled for estimate, _ in self.masters)

    @property
    def maxmemory_bytes(self) -> int:
        """The smallest maxmemory. The masters differ only during a resize."""
        return min(own for _, own in self.masters)

    def at(self, maxmemory_bytes: float) -> float:
        """Return the hit ratio if each master had this maxmemory."""
        return self._weighted([estimate.at(maxmemory_bytes / own) for estimate, own in self.masters])

    def at_least(self, maxmemory_bytes: float) -> float:
        """Return a lower bound of `at`."""
        return self._weighted([estimate.at_least(maxmemory_bytes / own) for estimate, own in self.masters])

    def _weighted(self, ratios: list[float]) -> float:
        weights = [estimate.reads_per_s for estimate, _ in self.masters]
        return sum(ratio * weight for ratio, weight in zip(ratios, weights, strict=True)) / sum(weights)


def master_samples(view: ClusterView) -> list[Sample] | None:
    """Return the sample of each master, or None if a master is missing or has not been scraped."""
    found = [shard.master.sample for shard in view.shards if shard.master is not None]
    samples = [one for one in found if not isinstance(one, Unknown)]
    return samples if len(samples) == len(view.shards) else None


def replica_lookups_per_s(view: ClusterView) -> float:
    """Return the lookups that no master sees."""
    found = [one.sample for shard in view.shards for one in shard.servers if one is not shard.master]
    return sum(one.lookups_per_s for one in found if not isinstance(one, Unknown))


def cache_curve(view: ClusterView) -> CacheCurve | None:
    """Return the curve, or None if replicas or masters without an estimate serve notable traffic."""
    samples = master_samples(view) or []
    masters = tuple(
        (one.estimate, one.maxmemory_bytes) for one in samples if one.estimate and one.maxmemory_bytes
    )
    covered = sum(estimate.reads_per_s for estimate, _ in masters)
    uncovered = sum(one.lookups_per_s for one in samples if one.estimate is None) + replica_lookups_per_s(
        view
    )
    return CacheCurve(masters) if covered and uncovered <= UNCOVERED_SHARE_MAX * covered else None
