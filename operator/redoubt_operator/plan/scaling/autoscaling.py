"""Scale a cluster by its load: first the memory of each member, and then the number of shards.

The operator's regular scrapes provide memory usage, eviction rates and command rates. A cluster grows by 50%
as soon as the previous change has settled. A cluster shrinks by one step after a smaller size has been
sufficient for `scaleDownDelay`, and only if it would not soon grow again. A cache with a target hit ratio
takes its size from `hit_ratio_target.py` instead.

The status stores the chosen size, and `with_autoscaled_size` merges that size into the spec. Other rules then
handle the change like a user's edit. If a user, `kubectl scale` or an HPA changes `shards` or the memory
limit, autoscaling restarts from the new size. A new shard count alone keeps the autoscaled memory limit.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from math import ceil
from typing import Any, Final

from redoubt_operator.model.actions import RecordEvent
from redoubt_operator.model.conditions import Reconciling
from redoubt_operator.model.observation import Observation, Unknown
from redoubt_operator.model.sample import Sample
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.core.cache_curve import cache_curve
from redoubt_operator.plan.core.conditions import CACHE_POLICIES, previous_condition
from redoubt_operator.plan.core.draft import SOON_S, Draft
from redoubt_operator.plan.core.messages import counted
from redoubt_operator.plan.core.view import ClusterView, Server
from redoubt_operator.plan.scaling.hit_ratio_target import HitRatioTarget
from redoubt_operator.plan.scaling.size import STEP_BYTES, Size, memory_bounds
from redoubt_operator.resource import quantity
from redoubt_operator.resource.autoscaling import Autoscaling, ScalingMode
from redoubt_operator.resource.maxmemory import maxmemory_for, memory_limit_bytes
from redoubt_operator.resource.quantity import format_bytes
from redoubt_operator.resource.spec import ClusterSpec, read_spec

GROWS_AT: Final = 0.80  # Of maxmemory. Leaves room for writes while the cluster scales.
GROWS_BY: Final = 1.5
SHRINKS_TO: Final = 0.60  # Maximum usage after a scale-down, so that a small rise does not undo it.
FILLS_WITHIN_S: Final = 6 * 3600  # After a resize, the free memory of a cache is not yet a surplus.
SCRAPES_PER_RATE: Final = 12  # Scrape intervals over which a rate is computed.
RESHARDING_REASONS: Final = ("SlotsMove", "ShardsChange")  # Of the condition Reconciling.


@dataclass(frozen=True, slots=True)
class Load:
    """The load of all members according to the latest scrapes."""

    fullest: Server
    share: float  # The fullest member's usage of maxmemory.
    most_evicting: Server
    evicted_per_s: float
    busiest: Server  # The master with the highest command rate.
    commands_per_s: float
    commands_total: float  # Sum over the masters.
    used_bytes_total: int  # Sum over the masters.
    used_bytes_max: int  # Maximum over all members.


def with_autoscaled_size(spec: ClusterSpec, seen: Observation) -> ClusterSpec:
    """Return the spec with the size that the autoscaler has chosen."""
    return _resized(spec, seen.status)


def autoscaled_fields(resource: Mapping[str, Any]) -> dict[str, Any]:
    """Return the spec fields that give a copy of a RedoubtCluster the original's autoscaled size."""
    spec = read_spec(resource.get("spec") or {})
    if not isinstance(spec, ClusterSpec):
        return {}
    resized = _resized(spec, resource.get("status") or {})
    fields: dict[str, Any] = {"shards": resized.shards} if resized.shards != spec.shards else {}
    if resized.resources != spec.resources:
        fields["resources"] = {"requests": resized.resources.requests, "limits": resized.resources.limits}
    return fields


def _resized(spec: ClusterSpec, status: Mapping[str, Any]) -> ClusterSpec:
    if spec.autoscaling is None or spec.autoscaling.mode is ScalingMode.RECOMMEND:
        return spec
    size = _current_size(spec, status.get("autoscaling") or {})
    if size.memory_bytes == _spec_size(spec).memory_bytes:
        return replace(spec, shards=size.shards)
    text = format_bytes(size.memory_bytes)
    requests = dict(spec.resources.requests)
    if asked := quantity.bytes_of(requests.get("memory", "")):
        requests["memory"] = str(asked * size.memory_bytes // _spec_size(spec).memory_bytes)
    resources = replace(spec.resources, requests=requests, limits={**spec.resources.limits, "memory": text})
    return replace(spec, shards=size.shards, resources=resources)


def autoscale(asked: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> None:
    """Choose the next size. `asked` is the spec without the autoscaled size."""
    scaling = asked.autoscaling
    if scaling is None:
        return
    before = view.seen.status.get("autoscaling") or {}
    size = _current_size(asked, before)
    row: dict[str, Any] = {"askedFor": str(_spec_size(asked)), **_status_fields(size)}
    if before.get("askedFor") == row["askedFor"]:
        row |= {name: before[name] for name in ("changedAt", "message", "calmSince") if name in before}
    draft.autoscaling = row
    load = _load(view, seconds(row.get("changedAt")) or 0.0, asked.monitor.interval_seconds)
    if load is None or not _is_settled(asked, size, view, draft) or _has_stale_scrape(asked, size, view):
        return
    wanted, why = _larger(asked, scaling, size, load)
    target = _target(asked, scaling, size, view) if wanted == size else None
    if target is not None:
        wanted, why = target.larger()
    if wanted != size:
        row.pop("calmSince", None)
    else:
        if target is not None:
            wanted, why = target.smaller(_shards_for_commands(scaling, load))
        if wanted == size and not _may_be_filling(scaling, row, now_s):
            wanted, why = _smaller(asked, scaling, size, load)
        if not _is_scale_down_due(scaling, row, draft, now_s, less=wanted != size):
            wanted = size
        if view.is_window_closed and scaling.mode is not ScalingMode.RECOMMEND:
            wanted = size  # Scaling down is planned work.
    if wanted != size and target is not None and not target.curve.is_settled:
        return
    if scaling.mode is ScalingMode.RECOMMEND:
        previous, advice = row.pop("message", ""), f"Recommended size: {wanted} instead of {size}."
        if wanted != size:
            # The numbers of an estimate change all the time, and each change would be an API write.
            is_same = (
                target is not None and previous.startswith(advice) and previous.endswith(why.split()[-1])
            )
            row["message"] = previous if is_same else f"{advice} {why}"
    elif wanted != size:
        row.pop("calmSince", None)
        message = f"Scaling from {size} to {wanted}. {why}"
        row |= {**_status_fields(wanted), "changedAt": rfc3339(now_s), "message": message}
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


def _shards_for_commands(scaling: Autoscaling, load: Load) -> int:
    """Return the number of shards that a scale-down must leave for the command rate."""
    most = scaling.commands_per_second
    return 1 if most is None else ceil(load.commands_total / (SHRINKS_TO * most))


def _may_be_filling(scaling: Autoscaling, row: Mapping[str, Any], now_s: float) -> bool:
    changed_s = seconds(row.get("changedAt"))
    has_target = scaling.target_hit_ratio_percent is not None
    return has_target and changed_s is not None and now_s - changed_s < FILLS_WITHIN_S


def _is_scale_down_due(
    scaling: Autoscaling, row: dict[str, Any], draft: Draft, now_s: float, *, less: bool
) -> bool:
    """Return whether a smaller size has been sufficient for long enough. `row` stores the start time."""
    if not less:
        row.pop("calmSince", None)
        return False
    since_s = seconds(row.setdefault("calmSince", rfc3339(now_s))) or now_s
    left_s = since_s + scaling.scale_down_delay_s - now_s
    if left_s > 0:
        draft.requeue(left_s)
    return left_s <= 0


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
    if scaling.mode is ScalingMode.RECOMMEND:
        return asked
    shards, memory = size.shards, size.memory_bytes
    if scaling.shards is not None:
        shards = min(max(shards, scaling.shards.min), scaling.shards.max)
    if scaling.memory is not None:
        lowest, highest = memory_bounds(scaling)
        memory = min(max(memory, lowest), highest)
    return Size(shards, memory)


def _load(view: ClusterView, changed_at_s: float, interval_s: float) -> Load | None:
    """Return the load, or None until every member has been scraped since the last change.

    Rates count as 0 until their window lies entirely after the change.
    """
    samples: dict[str, tuple[Server, Sample]] = {}
    for server in view.servers:
        sample = server.sample
        if isinstance(sample, Unknown) or sample.taken_at_s <= changed_at_s or not sample.maxmemory_bytes:
            return None
        if sample.taken_at_s < changed_at_s + SCRAPES_PER_RATE * interval_s:
            sample = replace(sample, evicted_per_s=0.0, commands_per_s=0.0)
        samples[server.pod.uid] = (server, sample)
    masters = [samples[one.master.pod.uid] for one in view.shards if one.master is not None]
    if not masters:
        return None
    fullest, full = max(samples.values(), key=lambda one: one[1].memory_share or 0.0)
    evicting, evicts = max(samples.values(), key=lambda one: one[1].evicted_per_s)
    busiest, busy = max(masters, key=lambda one: one[1].commands_per_s)
    return Load(
        fullest=fullest,
        share=full.memory_share or 0.0,
        most_evicting=evicting,
        evicted_per_s=evicts.evicted_per_s,
        busiest=busiest,
        commands_per_s=busy.commands_per_s,
        commands_total=sum(sample.commands_per_s for _, sample in masters),
        used_bytes_total=sum(sample.used_memory_bytes for _, sample in masters),
        used_bytes_max=max(sample.used_memory_bytes for _, sample in samples.values()),
    )


def _is_settled(spec: ClusterSpec, size: Size, view: ClusterView, draft: Draft) -> bool:
    """Return whether the cluster has the chosen size and no change or repair is in progress."""
    return (
        not draft.busy
        and len(view.shards) == size.shards
        and not view.journal.unfinished
        and all(
            shard.master is not None
            and not shard.is_empty
            and len(shard.staying) == spec.members_per_shard
            and len(shard.healthy_replicas) == spec.replicas_per_shard
            and all(
                one.pod.revision == view.revision or one.pod.name in view.pods_deferred
                for one in shard.staying
            )
            for shard in view.shards
        )
    )


def _has_stale_scrape(spec: ClusterSpec, size: Size, view: ClusterView) -> bool:
    """Return whether a scrape predates the end of the last change. Its load would cause a second scale-up."""
    reconciling = previous_condition(view.seen, Reconciling.name)
    if reconciling.get("reason") in RESHARDING_REASONS:
        return True
    settled_s = (seconds(reconciling.get("lastTransitionTime")) or 0.0) + 1  # The timestamp is rounded down.
    has_grown = size.memory_bytes > _spec_size(spec).memory_bytes
    maxmemory_min = maxmemory_for(spec, size.memory_bytes) if has_grown else 0
    return any(
        isinstance(sample, Unknown) or sample.taken_at_s < settled_s or sample.maxmemory_bytes < maxmemory_min
        for sample in (server.sample for server in view.servers)
    )


def _larger(spec: ClusterSpec, scaling: Autoscaling, size: Size, load: Load) -> tuple[Size, str]:
    """Return the next larger size and the reason. Return `size` if it is sufficient or at its bounds."""
    more_shards = size
    if scaling.shards is not None:
        more_shards = replace(size, shards=min(ceil(size.shards * GROWS_BY), scaling.shards.max))
    limit = scaling.commands_per_second
    if limit is not None and load.commands_per_s > limit and more_shards != size:
        return (
            more_shards,
            f"Pod {load.busiest.pod.name} processes {load.commands_per_s:.0f} commands per second.",
        )
    why = ""
    if scaling.evictions_per_second is not None and load.evicted_per_s > scaling.evictions_per_second:
        why = f"Pod {load.most_evicting.pod.name} evicts {load.evicted_per_s:.0f} keys per second."
    elif spec.memory.eviction_policy not in CACHE_POLICIES and load.share >= GROWS_AT:
        why = f"Pod {load.fullest.pod.name} uses {100 * load.share:.0f}% of maxmemory."
    if not why:
        return size, ""
    if scaling.memory is not None and size.memory_bytes < memory_bounds(scaling)[1]:
        return replace(
            size, memory_bytes=min(_rounded(size.memory_bytes * GROWS_BY), memory_bounds(scaling)[1])
        ), why
    return more_shards, why


def _smaller(spec: ClusterSpec, scaling: Autoscaling, size: Size, load: Load) -> tuple[Size, str]:
    """Return the next smaller size and the reason. Return `size` if a smaller size is not sufficient."""
    if scaling.shards is not None and size.shards > scaling.shards.min:
        left = size.shards - 1
        share = load.used_bytes_total / left / maxmemory_for(spec, size.memory_bytes)
        most = scaling.commands_per_second
        if share <= SHRINKS_TO and (most is None or load.commands_total / left <= SHRINKS_TO * most):
            return replace(
                size, shards=left
            ), f"{counted(left, 'shard')} would use {100 * share:.0f}% of maxmemory."
    if scaling.memory is not None and size.memory_bytes > memory_bounds(scaling)[0]:
        less = max(_rounded(size.memory_bytes / GROWS_BY), memory_bounds(scaling)[0])
        share = load.used_bytes_max / maxmemory_for(spec, less)
        if less < size.memory_bytes and share <= SHRINKS_TO:
            pod = load.fullest.pod.name
            why = f"With {format_bytes(less)}, Pod {pod} would use {100 * share:.0f}% of maxmemory."
            return replace(size, memory_bytes=less), why
    return size, ""


def _rounded(size_bytes: float) -> int:
    return ceil(size_bytes / STEP_BYTES) * STEP_BYTES
