"""Defer planned work until `spec.maintenanceWindow` opens.

A Pod whose replacement is deferred does not count as outdated, so repairs, drains and resharding proceed as
usual. A rolling update that has started also finishes, because shards should not run two versions until the
next window. The same rule lets a user revert a halted update at any time.
"""

from dataclasses import replace
from typing import Any

from redoubt_operator.model.names import ANNOTATION_MAINTENANCE_UNTIL
from redoubt_operator.model.observation import Pod
from redoubt_operator.model.slot_migrations import DEFERRED
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.core.draft import Draft
from redoubt_operator.plan.core.messages import counted, sentences
from redoubt_operator.plan.core.view import ClusterView, Server
from redoubt_operator.plan.members.member_count import is_outdated
from redoubt_operator.resource.autoscaling import ScalingMode
from redoubt_operator.resource.maxmemory import memory_limit_bytes
from redoubt_operator.resource.spec import ClusterSpec


def with_maintenance_window(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> ClusterView:
    """Return the view with the next window and the deferred Pods, if the window is closed."""
    if spec.maintenance_window is None:
        return view
    start_s = None if spec.maintenance_window.mistake() else spec.maintenance_window.start_s(now_s)
    open_until_s = seconds(view.seen.meta.annotations.get(ANNOTATION_MAINTENANCE_UNTIL)) or 0.0
    if (start_s is not None and start_s <= now_s) or now_s < open_until_s:
        return view
    if start_s is not None:
        draft.requeue(start_s - now_s)
        view = replace(view, next_window_at=rfc3339(start_s))
    outdated = _outdated(view)
    deferred = [one.pod.name for one in outdated] if _can_wait(spec, view, outdated) else []
    return replace(view, is_window_closed=True, pods_deferred=frozenset(deferred))


def describe_maintenance(spec: ClusterSpec, view: ClusterView, draft: Draft) -> dict[str, Any]:
    """Return `status.maintenance`."""
    if spec.maintenance_window is None:
        return {}
    fields = {
        "nextWindowAt": view.next_window_at,
        "message": deferred_work(view, draft),
        "updating": bool(_outdated(view)),
    }
    return {name: value for name, value in fields.items() if value}


def deferred_work(view: ClusterView, draft: Draft) -> str:
    """Describe the work that waits for the next window, or return an empty string."""
    if not view.is_window_closed:
        return ""
    work = [f"A rolling update of {counted(len(view.pods_deferred), 'Pod')}"] if view.pods_deferred else []
    if ((draft.journal or view.journal).rebalance or {}).get("result") == DEFERRED:
        work.append("A rebalance")
    opens = view.next_window_at
    window = f"the maintenance window at {opens}" if opens else "a valid spec.maintenanceWindow"
    return sentences(*(f"{one} waits for {window}" for one in work))


def maintenance_warnings(spec: ClusterSpec, view: ClusterView) -> list[str]:
    """Return the mistakes that keep the window closed, for `status.warnings`."""
    if spec.maintenance_window is None:
        return []
    warnings = []
    if mistake := spec.maintenance_window.mistake():
        warnings.append(f"{mistake}. The window stays closed until you correct the field.")
    until = view.seen.meta.annotations.get(ANNOTATION_MAINTENANCE_UNTIL)
    if until and seconds(until) is None:
        warnings.append(
            f"Annotation {ANNOTATION_MAINTENANCE_UNTIL} has no effect. "
            "Write an RFC 3339 time such as 2026-01-31T14:00:00Z."
        )
    return warnings


def _outdated(view: ClusterView) -> list[Server]:
    return [one for one in view.servers if one.is_staying and is_outdated(view, one)]


def _can_wait(spec: ClusterSpec, view: ClusterView, outdated: list[Server]) -> bool:
    has_started = (view.seen.status.get("maintenance") or {}).get("updating")
    return not (
        has_started or _is_repair(view, outdated) or any(_is_urgent(spec, view, one.pod) for one in outdated)
    )


def _is_repair(view: ClusterView, outdated: list[Server]) -> bool:
    """Return whether the update would replace only replicas that are out of service."""
    pairs = ((one, view.shards[one.shard]) for one in outdated)
    return all(
        shard.master is not None and one not in (shard.master, *shard.healthy_replicas)
        for one, shard in pairs
    )


def _is_urgent(spec: ClusterSpec, view: ClusterView, pod: Pod) -> bool:
    """Return whether a Pod blocks a change that has already begun elsewhere, or that prevents an outage."""
    hibernates = spec.hibernate or spec.hibernation_schedule is not None
    scaling = spec.autoscaling
    scales_memory = (
        scaling is not None and scaling.memory is not None and scaling.mode is not ScalingMode.RECOMMEND
    )
    return (
        pod.has_certificate != spec.tls.is_mounted
        or pod.template < view.template_min
        or pod.name in view.pods_with_old_topology
        or (hibernates and pod.name in view.pods_with_wrong_volume)
        or (scales_memory and (pod.memory_limit_bytes or 0) < (memory_limit_bytes(spec) or 0))
    )
