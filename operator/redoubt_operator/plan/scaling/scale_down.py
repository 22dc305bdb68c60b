"""Shrink a cluster to the largest size that its load has needed during a whole `scaleDownDelay`.

A window starts when a smaller size would suffice, and `status.autoscaling.peak` holds the highest need since
then. The window ends without a step when no smaller size covers that peak, or when the load was unobserved
for so long that a peak could have been missed. Needs come from the most loaded member, as the triggers of
growth do, so a skewed cluster cannot oscillate.
"""

from math import ceil
from typing import Any, Final

from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.core.cache_curve import UNCOVERED_SHARE_MAX
from redoubt_operator.plan.scaling.last_step import Step, Trigger
from redoubt_operator.plan.scaling.load import DAY_S, Situation
from redoubt_operator.plan.scaling.size import GROWS_BY, Size, smaller_sizes
from redoubt_operator.resource.maxmemory import maxmemory_for

SHRINKS_TO: Final = 0.60  # Maximum usage after a scale-down, so that a small rise does not undo it.
COMMANDS_PER_S_USUAL: Final = 100_000  # What a master can serve without pipelines, unless the spec says so.
LIMIT_SHARE_MAX: Final = 0.9  # A smaller saving of memory is not worth a rolling update.
# The status confirms the observation this often. After two such intervals without one, the window ends.
CONFIRMATIONS: Final = 48
CONFIRMATION_S_MIN: Final = 600
QUIET_SHARE: Final = 0.2  # Of the peak's lookups. So little traffic may be too little for an estimate.


def scale_down(now: Situation) -> Step | None:
    """Add the current load to the window. Return a step if the window is complete."""
    row = now.row
    if now.now_s < (seconds(row.get("scaleDownAfter")) or 0.0):
        return None
    row.pop("scaleDownAfter", None)
    observed_s = seconds((row.get("peak") or {}).get("observedAt")) or 0.0
    if now.now_s - observed_s > 2 * _confirmation_s(now) or seconds(row.get("calmSince")) is None:
        end_window(row)
    before = row.get("peak") or {}
    peak = _raised(now, before, _memory_percent(now))
    size = _smallest_size(now, peak)
    if size == now.size:
        if before and _is_estimate_missing(now):
            is_quiet = now.load.lookups_per_s < QUIET_SHARE * before["lookupsPerSecond"]
            row["peak"] = _raised(now, before, 0) | ({} if is_quiet else {"observedAt": before["observedAt"]})
        else:
            end_window(row)
        return None
    row["peak"] = peak
    since = row.setdefault("calmSince", rfc3339(now.now_s))
    if now.now_s - (seconds(since) or now.now_s) < _period_s(now):
        return None
    reason = f"Since {since}, the load has needed at most {peak['memoryPercent']}% of maxmemory."
    allowed = now.target_miss_ratio
    expected = None if allowed is None else max(allowed, now.load.miss_ratio or 0.0)
    return Step(size, Trigger.SURPLUS, reason, expected)


def end_window(row: dict[str, Any]) -> None:
    """Discard the observations, because they do not justify a scale-down."""
    row.pop("calmSince", None)
    row.pop("peak", None)


def _period_s(now: Situation) -> float:
    """Return the length of the window. Unless a cache is known to reach its target, it may be refilling."""
    is_reached = now.target is not None and now.target.is_reached and now.target.curve.is_settled
    delay_s = now.scaling.scale_down_delay_s
    return delay_s if is_reached or now.target_miss_ratio is None else max(delay_s, DAY_S)


def _confirmation_s(now: Situation) -> float:
    return max(min(now.scaling.scale_down_delay_s, DAY_S) / CONFIRMATIONS, CONFIRMATION_S_MIN)


def _is_estimate_missing(now: Situation) -> bool:
    """Return whether a cache only lacks its estimate for now, as after a failover or at night."""
    allowed, load = now.target_miss_ratio, now.load
    if allowed is None or now.target is not None or (load.miss_ratio or 0.0) > allowed:
        return False
    on_masters = sum(one.sample.lookups_per_s for one in load.masters)
    return load.miss_ratio is None or load.lookups_per_s - on_masters <= UNCOVERED_SHARE_MAX * on_masters


def _memory_percent(now: Situation) -> int:
    """Return the part of the current maxmemory that holds all data, or that reaches the target hit ratio."""
    used_bytes = max(one.sample.used_memory_bytes for one in now.load.members)
    share = used_bytes / max(maxmemory_for(now.spec, now.size.memory_bytes), 1) / SHRINKS_TO
    return ceil(100 * min(max(share, 0.0), 1.0 if now.target is None else now.target.sufficient_factor()))


def _raised(now: Situation, peak: dict[str, Any], memory_percent: int) -> dict[str, Any]:
    """Return the peak with the current load. Its values are coarse, because each change is a status write."""
    busiest = max(one.sample.commands_per_s for one in now.load.members)
    utilization = busiest / (SHRINKS_TO * (now.scaling.commands_per_second or COMMANDS_PER_S_USUAL))
    needs = {
        "memoryPercent": memory_percent,
        "shards": ceil(now.size.shards * min(utilization, 1.0)),
        "lookupsPerSecond": int(float(f"{min(now.load.lookups_per_s, 1e9):.1g}")),
    }
    is_due = now.now_s - (seconds(peak.get("observedAt")) or 0.0) >= _confirmation_s(now)
    raised = {name: max(need, peak.get(name, 0)) for name, need in needs.items()}
    return {**raised, "observedAt": rfc3339(now.now_s) if is_due else peak["observedAt"]}


def _smallest_size(now: Situation, peak: dict[str, Any]) -> Size:
    """Return the next size toward the smallest that covers the peak. A step removes a third of the shards."""
    size = now.size
    if peak["memoryPercent"] >= 100:
        return size
    needed = maxmemory_for(now.spec, size.memory_bytes) * size.shards * peak["memoryPercent"]
    fewest = min(ceil(size.shards / GROWS_BY), size.shards - 1)
    # If the data needs all shards, their memory limit may still be too high.
    for shards_min in (peak["shards"], size.shards):
        for one in smaller_sizes(now.scaling, size, shards_min):
            is_slight = LIMIT_SHARE_MAX * size.memory_bytes < one.memory_bytes < size.memory_bytes
            if not is_slight and 100 * maxmemory_for(now.spec, one.memory_bytes) * one.shards >= needed:
                return one if one.shards >= fewest else Size(fewest, size.memory_bytes)
    return size
