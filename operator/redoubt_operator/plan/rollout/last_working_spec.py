"""Keep shards served and redundant with the last working Pod template while a rolling update fails.

An updated Pod that fails stays, so the update resumes by itself if the image or the capacity appears. Its
shard gets an additional member with the earlier template, and Pods that are recreated meanwhile get that
template too. Once the updated Pod works or is replaced, the additional member is removed as surplus.

In two cases no failing Pod can stay: the API server rejects the Pod, or a shard without a master needs the
Pod's volume. The status then records a pause, during which the earlier template is in effect. The operator
tries the new template again after each pause, because the earlier template may be the broken one. A quota
causes no pause if the earlier template needs even more of it.

A revision is only a hash, so the status keeps the earlier spec until the update is complete.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.member_status import Phase, Role
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.core.draft import WAITING_S, Blocker, Draft, pod_deletion
from redoubt_operator.plan.core.messages import sentences
from redoubt_operator.plan.core.view import ClusterView, Fallback, Server, ServerState, Shard
from redoubt_operator.plan.manifests.pod_resources import wanted_resources
from redoubt_operator.plan.manifests.pods import image_of, revision, revision_with_image
from redoubt_operator.plan.members.pod_repair import crash_reason, stuck_reason
from redoubt_operator.plan.owned.api_errors import REVERT, hint_for, suspects_for
from redoubt_operator.plan.rollout.quota_usage import container_usage, exceeds_further
from redoubt_operator.resource.maxmemory import memory_limit_bytes
from redoubt_operator.resource.memory import Resources
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.spec_in_effect import STATUS_FIELD, stored_spec

WORKING_FIELD: Final = "lastWorkingSpec"
PAUSE_FIELD: Final = "pausedUpdate"
# Only these fields belong to one member alone. All Pods share the ConfigMap and the Secrets.
POD_FIELDS: Final = ("image", "resources", "pod_template", "placement", "storage")
# A shorter failure, such as one failed image pull, is not worth a full sync.
HALTED_S: Final = 30.0
# Each pause lasts as long as the update has failed so far. Each attempt costs a shard its replica briefly.
PAUSE_S_MAX: Final = 600.0


def last_working_spec(user_spec: ClusterSpec, effective: ClusterSpec, view: ClusterView, text: str) -> str:
    """Return `status.lastWorkingSpec`, or "" outside an update. `text` is the spec in effect as JSON."""
    # A missing Pod may be one that only the earlier template can bring back.
    formed = (shard for shard in view.shards if shard.was_formed and not shard.is_empty)
    has_pods = all(len(shard.servers) >= effective.members_per_shard for shard in formed)
    if has_pods and _has_worked(view) and all(_is_updated(view, one) for one in view.servers):
        return ""
    recorded: str = view.seen.status.get(WORKING_FIELD, "")
    previous: str = view.seen.status.get(STATUS_FIELD, "")
    earlier = None if previous == text else _with_pod_fields(user_spec, effective, previous)
    if earlier is None:
        return recorded
    # If the spec changes again during an update, the previous spec counts only if it serves a shard.
    masters = [shard.master for shard in view.shards if shard.master is not None]
    serves = any(one.pod.revision == _revision(earlier, effective, view) for one in masters)
    is_storage_proven = earlier.storage == effective.storage
    oldest = _with_pod_fields(user_spec, effective, recorded) if recorded else None
    is_admitted = oldest is None or _held_limit(oldest, earlier, view) is None
    return previous if not recorded or (serves and is_storage_proven and is_admitted) else recorded


def earlier_template(
    user_spec: ClusterSpec, effective: ClusterSpec, working: str, unscaled: Resources | None
) -> ClusterSpec | None:
    """Return the spec from before an unfinished update. `unscaled` undoes a step of the autoscaler."""
    earlier = _with_pod_fields(user_spec, effective, working) if working else None
    return earlier if unscaled is None else replace(earlier or effective, resources=unscaled)


def with_fallback(
    earlier: ClusterSpec | None, effective: ClusterSpec, view: ClusterView, now_s: float
) -> ClusterView:
    """Return the view with its `fallback`, if the update fails and the earlier template differs."""
    if earlier is None:
        return view
    # An older server may be unable to replicate from a newer master, or to load the files of a newer server.
    can_read_files = replace(earlier, resources=effective.resources) == effective or not _has_worked(view)
    held = _held_limit(earlier, effective, view)  # With a hold, the earlier template fits an updated master.
    shards = frozenset(
        shard.index
        for shard in view.shards
        if (not _is_updated(view, shard.master) if shard.master else shard.was_formed and can_read_files)
        or (shard.master and held)
    )
    failing = {one.pod.name: why for one in view.servers if (why := _failure(view, one, now_s))}
    fallback = Fallback(earlier, _revision(earlier, effective, view), frozenset(failing), shards)
    pause = _pause(effective, replace(view, fallback=fallback), failing, now_s)
    is_paused = pause is not None and now_s < (seconds(pause["retryAt"]) or 0.0)
    fallback = replace(fallback, is_paused=is_paused)
    view = replace(view, memory_limit_held=held)
    return replace(view, fallback=fallback if failing or is_paused else None, update_pause=pause)


def pause_update(view: ClusterView, draft: Draft) -> None:
    """Report a paused update, and free the volumes that failing Pods keep from a shard without a master."""
    if view.fallback is None or view.update_pause is None or not view.fallback.is_paused:
        return
    for server in _obstructing(view):
        because = (
            f"Deleted Pod {server.pod.name}, which does not run, to restart it with the last working spec."
        )
        draft.do(pod_deletion(server, because, grace_period_s=0), WAITING_S)
    cause, retry_at = view.update_pause["message"], view.update_pause["retryAt"]
    hint = f"{hint_for(cause, REVERT)} The operator tries the update again at {retry_at}."
    draft.block(Blocker(BlockerReason.ROLL_HALTED, cause, hint, suspects=suspects_for(cause)))
    draft.requeue(WAITING_S)


def make_room_for_volumes(view: ClusterView, shard: Shard, draft: Draft) -> None:
    """Restart a waiting member of a shard that lacks a master because the Pod for a volume is refused.

    Members with another template may use up the quota, and no rolling update runs without a master. An idle
    member has all its data on its volume. Call this before creating Pods, whose refusal ends the lane.
    """
    fallback = view.fallback_for(shard.index)
    is_refused = any(one.shard == shard.index for one in view.seen.api_refusals)
    is_retrying = view.update_pause is not None and fallback is None
    if shard.master is not None or shard.unseen or not shard.unmounted or not is_refused or is_retrying:
        return
    wanted = view.revision if fallback is None else fallback.revision
    if victim := next((one for one in shard.staying if one.pod.revision != wanted and _is_idle(one)), None):
        because = f"Deleted Pod {victim.pod.name}, which serves nothing, to make room for the other members."
        draft.do(pod_deletion(victim, because), WAITING_S)


def _held_limit(earlier: ClusterSpec, later: ClusterSpec, view: ClusterView) -> int | None:
    """Return the earlier memory limit while a change of only the resources has not raised it for all Pods."""
    limit = memory_limit_bytes(earlier)
    if limit is None or replace(earlier, resources=later.resources) != later:
        return None
    formed = (shard for shard in view.shards if shard.was_formed and not shard.is_empty)
    grown = (sum(_is_larger(one, limit) for one in shard.staying) for shard in formed)
    is_rising = limit < (memory_limit_bytes(later) or 0)
    return limit if is_rising and any(count < later.members_per_shard for count in grown) else None


def _is_larger(server: Server, limit: int) -> bool:
    """Return whether a Pod is admitted with more memory, even if the kubelet has not applied that yet."""
    return container_usage(server.pod.resources).get("limits.memory", 0) > limit


def _is_idle(server: Server) -> bool:
    """Return whether a member waits for its role, or is a restarted replica that has not synced."""
    status = server.status
    if status is None:
        return False
    return status.phase is not Phase.ASSIGNED or (status.role is Role.REPLICA and not status.synced)


def _pause(
    spec: ClusterSpec, view: ClusterView, failing: Mapping[str, str], now_s: float
) -> Mapping[str, Any] | None:
    """Return `status.pausedUpdate`. An expired pause remains, so that the next one is longer.

    Any edit ends the pause, because it may remove the cause without a new revision, as fewer replicas do.
    """
    before: Mapping[str, Any] | None = view.seen.status.get(PAUSE_FIELD)
    is_edited = view.seen.status.get("observedGeneration") != view.seen.meta.generation
    if before is not None and (is_edited or before.get("revision") != view.revision):
        before = None
    if before is not None and now_s < (seconds(before["retryAt"]) or 0.0):
        return before
    existing = {f"Pod {one.pod.name}" for one in view.servers}
    existing |= {f"PersistentVolumeClaim {one.name}" for shard in view.shards for one in shard.claims}
    causes = [f"Updated Pod {one.pod.name} {failing[one.pod.name]}" for one in _obstructing(view)]
    causes += [
        f"The Kubernetes API rejected the updated {one.subject}: {one.text}"
        for one in view.seen.api_refusals
        if one.subject.startswith(("Pod ", "PersistentVolumeClaim ")) and one.subject not in existing
        if one.shard is not None and (fallback := view.fallback_for(one.shard))
        if not exceeds_further(one.text, wanted_resources(spec), wanted_resources(fallback.spec))
        if one.revision in ("", view.revision)  # The earlier template may be the one that was refused.
    ]
    if not causes:
        return before
    since_s = (before and seconds(before["since"])) or now_s
    retry_s = now_s + min(max(now_s - since_s, HALTED_S), PAUSE_S_MAX)
    times = {"since": rfc3339(since_s), "retryAt": rfc3339(retry_s)}
    return {"revision": view.revision, **times, "message": sentences(causes[0])}


def _obstructing(view: ClusterView) -> list[Server]:
    """Return the failing Pods of the shards that have neither a master nor a replica to promote."""
    down = [shard for shard in view.shards if shard.master is None and not shard.replicas]
    failing = (one for shard in down for one in view.failing_members(shard))
    return [one for one in failing if one.state in (ServerState.STARTING, ServerState.DEAD)]


def _is_updated(view: ClusterView, server: Server) -> bool:
    return server.pod.revision == view.revision and server.pod.name not in view.pods_with_wrong_volume


def _has_worked(view: ClusterView) -> bool:
    working = (one for one in view.servers if one.is_serving_master or one.is_synced_replica)
    return any(_is_updated(view, one) for one in working)


def _failure(view: ClusterView, server: Server, now_s: float) -> str:
    """Return a phrase that says how an updated Pod has failed for `HALTED_S`, or ""."""
    if not server.is_staying or not _is_updated(view, server) or now_s - server.pod.created_at_s < HALTED_S:
        return ""
    if server.pod.uid in view.surge.pending_uids:
        return ""
    is_mounting = server.state is ServerState.STARTING and server.pod.uid in view.seen.warnings
    waiting = "has not started" if is_mounting or not server.pod.node else ""
    return stuck_reason(server) or crash_reason(view, server, now_s) or waiting


def _with_pod_fields(user_spec: ClusterSpec, effective: ClusterSpec, text: str) -> ClusterSpec | None:
    """Undo the user's changes of `POD_FIELDS` since a stored spec. Return None if there are none.

    The other fields keep their effective values, such as an autoscaled memory limit.
    """
    stored = stored_spec(text)
    if stored is None:
        return None
    earlier = {name: getattr(stored, name) for name in POD_FIELDS}
    changed = {name: value for name, value in earlier.items() if value != getattr(user_spec, name)}
    return replace(effective, **changed) if changed else None


def _revision(earlier: ClusterSpec, effective: ClusterSpec, view: ClusterView) -> str:
    return revision_with_image(effective, revision(earlier), image_of(earlier, view.seen.meta))
