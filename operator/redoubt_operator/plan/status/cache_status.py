"""Build `status.cache`: the hit ratio of a cache, and the hit ratio that other memory limits would give.

An estimate changes slightly all the time. The status follows a large change at once and a small change
rarely, so that a steady cluster causes almost no API writes.
"""

from collections.abc import Mapping
from typing import Any, Final

from redoubt_operator.model.hit_ratio_estimate import FACTORS
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.core.cache_curve import (
    UNCOVERED_SHARE_MAX,
    CacheCurve,
    cache_curve,
    master_samples,
    replica_lookups_per_s,
)
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.resource.maxmemory import (
    MAXMEMORY_SMALLEST_BYTES,
    MIB,
    limit_for,
    maxmemory_for,
    memory_limit_bytes,
)
from redoubt_operator.resource.memory import EvictionPolicy
from redoubt_operator.resource.quantity import format_bytes
from redoubt_operator.resource.spec import ClusterSpec

# In percentage points.
LARGE_CHANGE: Final = 3.0
SMALL_CHANGE: Final = 1.0
SMALL_CHANGE_PERIOD_S: Final = 600.0
NO_ESTIMATE: Final = (
    "There is no hit ratio estimate yet. The masters need steady reads after a start, a failover or a "
    "resize. INFO cache reports a workload that cannot be estimated."
)
REPLICA_READS: Final = "There is no hit ratio estimate, because replicas serve reads that no master sees."


def describe_cache(spec: ClusterSpec, view: ClusterView, now_s: float) -> Mapping[str, Any]:
    """Return `status.cache`, which is empty for a cluster that does not evict."""
    if spec.memory.eviction_policy is EvictionPolicy.NOEVICTION or spec.config.get("hit-ratio-window") == "0":
        return {}
    # The Pods can differ from the spec, for example until a maintenance window.
    limits = [shard.master.pod.memory_limit_bytes or 0 for shard in view.shards if shard.master is not None]
    limit = min(limits, default=0) or memory_limit_bytes(spec)
    if not limit:
        return {}
    before: Mapping[str, Any] = view.seen.status.get("cache") or {}
    if before and master_samples(view) is None and all(shard.master is not None for shard in view.shards):
        return before  # The operator has just started, or a scrape has failed.
    curve = cache_curve(view)
    if curve is None or curve.maxmemory_bytes != maxmemory_for(spec, limit):
        on_masters = sum(one.lookups_per_s for one in master_samples(view) or ())
        has_replica_reads = replica_lookups_per_s(view) > UNCOVERED_SHARE_MAX * on_masters
        return {"message": REPLICA_READS if has_replica_reads else NO_ESTIMATE}
    points = _percentages(spec, curve, limit)
    if _is_still_valid(before, points, now_s):
        return before
    return {
        "message": _message(points, limit),
        "memory": format_bytes(limit),
        "hitRatioPercent": round(points[limit]),
        "curve": [
            {"memory": format_bytes(one), "hitRatioPercent": round(ratio)} for one, ratio in points.items()
        ],
        "changedAt": rfc3339(now_s),
    }


def _percentages(spec: ClusterSpec, curve: CacheCurve, limit: int) -> dict[int, float]:
    """Return the percentages for multiples of the memory limit, as far as the estimate reaches."""
    lowest = limit_for(spec, max(int(curve.maxmemory_bytes * FACTORS[0]), MAXMEMORY_SMALLEST_BYTES + 1))
    highest = limit_for(spec, int(curve.maxmemory_bytes * FACTORS[-1]))
    others = {
        min(max(round(limit * factor / MIB) * MIB, lowest), highest) for factor in FACTORS if factor != 1
    }
    return {size: 100 * curve.at(maxmemory_for(spec, size)) for size in sorted({limit, *others})}


def _is_still_valid(before: Mapping[str, Any], points: dict[int, float], now_s: float) -> bool:
    shown = {one.get("memory"): one.get("hitRatioPercent", 0) for one in before.get("curve") or ()}
    if list(shown) != [format_bytes(size) for size in points]:
        return False
    is_recent = now_s - (seconds(before.get("changedAt")) or 0.0) < SMALL_CHANGE_PERIOD_S
    tolerance = LARGE_CHANGE if is_recent else SMALL_CHANGE
    return all(abs(shown[format_bytes(size)] - ratio) < tolerance for size, ratio in points.items())


def _message(points: dict[int, float], size: int) -> str:
    """Name the points that are closest to twice and to half the size."""
    closest = [min((abs(one - wanted), one) for one in points)[1] for wanted in (2 * size, size // 2)]
    others = [f"{points[one]:.0f}% with {format_bytes(one)}" for one in closest if one != size]
    message = f"The hit ratio is {points[size]:.0f}%."
    return f"{message} It would be {', and '.join(others)}." if others else message
