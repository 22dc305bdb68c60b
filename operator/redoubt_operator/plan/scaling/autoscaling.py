"""Scale a cluster by its load: first the memory of each member, and then the number of shards.

The operator's regular scrapes provide the load (`load.py`). Once the previous change has settled, a cluster
grows by `scale_up.py` or shrinks by `scale_down.py`. `last_step.py` checks the result of each step.

The status stores the chosen size, and `with_autoscaled_size` merges that size into the spec. Other rules then
handle the change like a user's edit. If a user, `kubectl scale` or an HPA changes `shards` or the memory
limit, autoscaling restarts from the new size. A new shard count alone keeps the autoscaled memory limit.

A blocked resharding or a lost node may never settle, while the data keeps growing. The cluster then still
grows, from the number of shards that it really uses, but never shrinks. Only the autoscaler can withdraw a
scale-in that it has requested. A cluster also never shrinks before its restore or migration has finished.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from redoubt_operator.model.actions import RecordEvent
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.conditions import Reconciling
from redoubt_operator.model.observation import Observation, Unknown
from redoubt_operator.model.slot_migrations import REBALANCE_PENDING
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.core.cache_curve import cache_curve
from redoubt_operator.plan.core.completeness import data_gaps, is_bootstrapping
from redoubt_operator.plan.core.conditions import previous_condition
from redoubt_operator.plan.core.draft import SOON_S, Draft
from redoubt_operator.plan.core.view import ClusterView, Shard
from redoubt_operator.plan.manifests.volume_memory import recorded_specs
from redoubt_operator.plan.scaling.hit_ratio_target import HitRatioTarget
from redoubt_operator.plan.scaling.last_step import (
    Step,
    Trigger,
    confirm_step,
    record_step,
    undoing_step,
    withdrawing_step,
)
from redoubt_operator.plan.scaling.load import Situation, load_of, loaded_shards, reachable
from redoubt_operator.plan.scaling.scale_down import end_window, scale_down
from redoubt_operator.plan.scaling.scale_up import scale_up
from redoubt_operator.plan.scaling.size import Size, within_bounds
from redoubt_operator.resource import quantity
from redoubt_operator.resource.autoscaling import Autoscaling, ScalingMode
from redoubt_operator.resource.maxmemory import maxmemory_for, memory_limit_bytes
from redoubt_operator.resource.memory import Resources
from redoubt_operator.resource.quantity import format_bytes
from redoubt_operator.resource.spec import ClusterSpec, read_spec
from redoubt_operator.resource.spec_in_effect import STATUS_FIELD

RESHARDING_REASONS: Final = ("SlotsMove", "ShardsChange")  # Of the condition Reconciling.
RESHARDING_BLOCKERS: Final = (
    BlockerReason.NO_HEADROOM,
    BlockerReason.MOVE_FAILS,
    BlockerReason.SCALE_IN_WAITS,
)
PREVIOUS_MEMORY: Final = "previousMemory"
REBALANCE_TIMEOUT_S: Final = 300  # A rebalance that cannot be planned must not prevent growth.


def with_autoscaled_size(spec: ClusterSpec, seen: Observation) -> ClusterSpec:
    """Return the spec with the size that the autoscaler has chosen."""
    return _resized(spec, _status_row(spec, seen))


def _status_row(spec: ClusterSpec, seen: Observation) -> Mapping[str, Any]:
    """Return `status.autoscaling`. A new cluster resumes with the memory that its retained volumes had."""
    if spec.autoscaling is None or spec.autoscaling.memory is None or STATUS_FIELD in seen.status:
        return seen.status.get("autoscaling") or {}
    asked = _spec_size(spec)
    limit_bytes = max((memory_limit_bytes(one) or 0 for one in recorded_specs(seen)), default=0)
    resumed = {"askedFor": str(asked), **_status_fields(replace(asked, memory_bytes=limit_bytes))}
    return seen.status.get("autoscaling") or (resumed if limit_bytes > asked.memory_bytes else {})


def previous_resources(asked: ClusterSpec, seen: Observation) -> Resources | None:
    """Return the resources from before an autoscaled growth that has not reached every member yet."""
    row = seen.status.get("autoscaling") or {}
    previous_bytes = quantity.bytes_of(row.get(PREVIOUS_MEMORY, ""))
    if asked.autoscaling is None or not previous_bytes:
        return None
    is_current = row.get("memory") == format_bytes(_current_size(asked, row).memory_bytes)
    return _resources(asked, previous_bytes) if is_current else None


def autoscaled_fields(resource: Mapping[str, Any]) -> dict[str, Any]:
    """Return the spec fields that give a copy of a RedoubtCluster the original's autoscaled size."""
    spec = read_spec(resource.get("spec") or {})
    if not isinstance(spec, ClusterSpec):
        return {}
    resized = _resized(spec, (resource.get("status") or {}).get("autoscaling") or {})
    fields: dict[str, Any] = {"shards": resized.shards} if resized.shards != spec.shards else {}
    if resized.resources != spec.resources:
        fields["resources"] = {"requests": resized.resources.requests, "limits": resized.resources.limits}
    return fields


def _resized(spec: ClusterSpec, row: Mapping[str, Any]) -> ClusterSpec:
    if spec.autoscaling is None or spec.autoscaling.mode is ScalingMode.RECOMMEND:
        return spec
    size = _current_size(spec, row)
    return replace(spec, shards=size.shards, resources=_resources(spec, size.memory_bytes))


def _resources(spec: ClusterSpec, memory_bytes: int) -> Resources:
    if memory_bytes == _spec_size(spec).memory_bytes:
        return spec.resources
    requests = dict(spec.resources.requests)
    if asked := quantity.bytes_of(requests.get("memory", "")):
        requests["memory"] = str(asked * memory_bytes // _spec_size(spec).memory_bytes)
    limits = {**spec.resources.limits, "memory": format_bytes(memory_bytes)}
    return replace(spec.resources, requests=requests, limits=limits)


def autoscale(asked: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> None:
    """Choose the next size. `asked` is the spec without the autoscaled size."""
    scaling = asked.autoscaling
    if scaling is None:
        return
    before = _status_row(asked, view.seen)
    size = _current_size(asked, before)
    row: dict[str, Any] = dict(before) if before.get("askedFor") == str(_spec_size(asked)) else {}
    if any(row.get(name) != value for name, value in _status_fields(size).items()):
        end_window(row)  # New bounds or another mode have changed the size that these records refer to.
        row.pop("lastStep", None)
        row.pop(PREVIOUS_MEMORY, None)
    if _is_updated(asked, view):
        row.pop(PREVIOUS_MEMORY, None)
    row |= {"askedFor": str(_spec_size(asked)), **_status_fields(size)}
    draft.autoscaling = row
    if "changedAt" in row and view.journal.moves and not (draft.journal or view.journal).moves:
        # Reconciling may stay true for a repair, and then does not show that earlier scrapes are outdated.
        row["changedAt"] = rfc3339(now_s + 1)  # The timestamp is rounded down.
    if draft.skips_migration and (row.get("lastStep") or {}).get("trigger") != Trigger.SURPLUS:
        row.pop("lastStep", None)  # Half a scale-out says nothing about the gain of a whole one.
    if _awaits_rebalance(row, view, draft, now_s):
        return
    changed_s = max(seconds(row.get(name)) or 0.0 for name in ("changedAt", "rebalancedAt"))
    load = load_of(view, changed_s, asked.monitor.interval_seconds)
    if load is None:
        return
    if any(one.reason is BlockerReason.NO_HEADROOM for one in draft.blockers):
        requested = Situation(asked, scaling, size, load, None, row, now_s)
        if withdrawal := withdrawing_step(requested, len(view.shards)):
            _apply(requested, withdrawal, draft)
            return
    is_blocked = _is_resharding_blocked(view, draft)
    actual = replace(size, shards=len(loaded_shards(view))) if is_blocked else size
    target = _target(asked, scaling, actual, view)
    is_hindered = is_blocked or _has_lost_members(view)
    now = Situation(asked, scaling, actual, load, target, row, now_s, is_hindered)
    # A cache evicts at the start of a scale-down, so the undoing does not wait for the rolling update.
    step = undoing_step(now) if load.rates_since_s >= changed_s else None
    if step is None:
        is_settled = load.is_complete and _is_settled(asked, size, view, draft)
        if not is_settled or _has_stale_scrape(asked, size, view, draft):
            return
        has_rates = not changed_s or load.rates_since_s >= max(changed_s, _settled_s(view))
        step = _next_step(now, view, draft, has_rates=has_rates)
    if scaling.mode is ScalingMode.RECOMMEND:
        _recommend(now, step)
    elif step is not None and not (step.trigger is Trigger.SURPLUS and view.is_window_closed):
        _apply(now, step, draft)
        if step.size.shards == actual.shards:
            row["shards"] = size.shards  # More memory may let a blocked scale-in proceed.


def _next_step(now: Situation, view: ClusterView, draft: Draft, *, has_rates: bool) -> Step | None:
    confirm_step(now, has_rates=has_rates)
    growth = scale_up(now, has_rates=has_rates)
    previous = now.row.pop("warning", "")
    if growth.warning:
        now.row["warning"] = growth.warning
        if growth.warning != previous:
            draft.actions.append(RecordEvent("Warning", "AutoscalingIneffective", growth.warning))
    if growth.rebalance:
        now.row.update({REBALANCE_PENDING: True, "rebalancedAt": rfc3339(now.now_s)})
        _announce(now, f"Rebalancing the slots, because other shards have room. {growth.rebalance}", draft)
    if growth.step is not None or growth.rebalance or is_bootstrapping(data_gaps(now.spec, view.seen.status)):
        end_window(now.row)
        return growth.step
    return scale_down(now) if has_rates and not now.is_hindered else None


def _awaits_rebalance(row: dict[str, Any], view: ClusterView, draft: Draft, now_s: float) -> bool:
    """Return whether a rebalance is pending. Withdraw the request once `resharding.py` has planned it."""
    if not row.get(REBALANCE_PENDING):
        return False
    is_overdue = now_s - (seconds(row.get("rebalancedAt")) or 0.0) > REBALANCE_TIMEOUT_S
    if is_overdue or (draft.is_planning and view.was_planning):
        del row[REBALANCE_PENDING]
    return True


def _recommend(now: Situation, step: Step | None) -> None:
    if step is None and now.target is not None and not now.target.curve.is_settled:
        return
    previous = now.row.pop("message", "")
    if step is not None:
        advice = f"Recommended size: {step.size} instead of {now.size}."
        # The numbers in a reason change all the time, and each change would be an API write.
        is_same = previous.startswith(advice) and previous.endswith(step.reason.split()[-1])
        now.row["message"] = previous if is_same else f"{advice} {step.reason}"


def _apply(now: Situation, step: Step, draft: Draft) -> None:
    record_step(now, step)
    end_window(now.row)
    now.row.pop("evictingSince", None)
    if step.size.memory_bytes > now.size.memory_bytes:
        now.row[PREVIOUS_MEMORY] = format_bytes(now.size.memory_bytes)
    now.row.update(_status_fields(step.size), changedAt=rfc3339(now.now_s))
    _announce(now, f"Scaling from {now.size} to {step.size}. {step.reason}", draft)


def _announce(now: Situation, message: str, draft: Draft) -> None:
    now.row["message"] = message
    draft.actions.append(RecordEvent("Normal", "Autoscaled", message))
    draft.requeue(SOON_S)


def _target(spec: ClusterSpec, scaling: Autoscaling, size: Size, view: ClusterView) -> HitRatioTarget | None:
    """Return the target hit ratio, if there is one and the masters have an estimate for this size."""
    curve = cache_curve(view)
    if scaling.target_hit_ratio_percent is None or curve is None:
        return None
    if curve.maxmemory_bytes != maxmemory_for(spec, size.memory_bytes):
        return None
    return HitRatioTarget(spec, scaling, size, curve, scaling.target_hit_ratio_percent / 100)


def _status_fields(size: Size) -> dict[str, Any]:
    memory = {"memory": format_bytes(size.memory_bytes)} if size.memory_bytes else {}
    return {"shards": size.shards, **memory}


def _spec_size(spec: ClusterSpec) -> Size:
    return Size(spec.shards, memory_limit_bytes(spec) or 0)


def _current_size(spec: ClusterSpec, row: Mapping[str, Any]) -> Size:
    """Return the size in the status, or the spec's size if that has changed. Clamp the size to the bounds."""
    scaling, asked = spec.autoscaling, _spec_size(spec)
    assert scaling is not None
    size = asked
    asked_before = str(row.get("askedFor", ""))
    chosen_bytes = quantity.bytes_of(str(row.get("memory", ""))) or 0
    if asked_before == str(asked):
        size = Size(int(row["shards"]), chosen_bytes)
    elif scaling.memory is not None and asked_before.endswith(f" of {format_bytes(asked.memory_bytes)}"):
        size = Size(asked.shards, chosen_bytes)  # The data may no longer fit the limit in the spec.
    return asked if scaling.mode is ScalingMode.RECOMMEND else within_bounds(scaling, size)


def _is_resharding_blocked(view: ClusterView, draft: Draft) -> bool:
    """A planned migration or the removal of a Pod takes seconds, but a lost member may never return."""
    reasons = {one.reason for one in draft.blockers}
    is_waiting_for_node = (BlockerReason.MOVE_WAITS in reasons and _has_lost_members(view)) or any(
        one.is_leaving and one.is_empty and _has_lost_member(view, one) for one in view.shards
    )
    return is_waiting_for_node or not reasons.isdisjoint(RESHARDING_BLOCKERS)


def _is_settled(spec: ClusterSpec, size: Size, view: ClusterView, draft: Draft) -> bool:
    """Return whether no repair is in progress, and no change that will finish by itself."""
    is_resharded = len(view.shards) == size.shards and not view.journal.unfinished
    is_resharded = is_resharded and not any(shard.is_empty for shard in view.shards)
    return (
        not draft.busy
        and (is_resharded or _is_resharding_blocked(view, draft))
        and all(_is_shard_settled(spec, view, shard) for shard in loaded_shards(view))
    )


def _is_shard_settled(spec: ClusterSpec, view: ClusterView, shard: Shard) -> bool:
    """A lost member's replacement may find no node, so such a shard needs only its master."""
    staying = [one for one in reachable(view, shard) if one.is_staying]
    is_whole = (
        len(staying) == spec.members_per_shard and len(shard.healthy_replicas) == spec.replicas_per_shard
    )
    return (
        shard.master is not None
        and (is_whole or _has_lost_member(view, shard))
        and all(one.pod.revision == view.revision or one.pod.name in view.pods_deferred for one in staying)
    )


def _has_lost_members(view: ClusterView) -> bool:
    return any(_has_lost_member(view, shard) for shard in view.shards)


def _has_lost_member(view: ClusterView, shard: Shard) -> bool:
    return len(reachable(view, shard)) < len(shard.servers)


def _is_updated(spec: ClusterSpec, view: ClusterView) -> bool:
    """Return whether every member exists with the wanted revision, and all of them hold their data."""
    return all(
        shard.master is not None
        and len(shard.healthy_replicas) >= spec.replicas_per_shard
        and all(one.pod.revision == view.revision for one in shard.servers)
        for shard in view.shards
    )


def _has_stale_scrape(spec: ClusterSpec, size: Size, view: ClusterView, draft: Draft) -> bool:
    """Return whether a scrape predates the end of the last change. Its load would cause a second scale-up."""
    reconciling = previous_condition(view.seen, Reconciling.name)
    if reconciling.get("reason") in RESHARDING_REASONS and not _is_resharding_blocked(view, draft):
        return True
    settled_s = _settled_s(view)
    has_grown = size.memory_bytes > _spec_size(spec).memory_bytes
    maxmemory_min = maxmemory_for(spec, size.memory_bytes) if has_grown else 0
    return any(
        isinstance(sample, Unknown) or sample.taken_at_s < settled_s or sample.maxmemory_bytes < maxmemory_min
        for sample in (one.sample for shard in loaded_shards(view) for one in reachable(view, shard))
    )


def _settled_s(view: ClusterView) -> float:
    reconciling = previous_condition(view.seen, Reconciling.name)
    return (seconds(reconciling.get("lastTransitionTime")) or 0.0) + 1  # The timestamp is rounded down.
