"""Continue a rolling update without additional members if Kubernetes has no room for them.

An additional Pod that is unschedulable or exceeds a quota does not halt the update. It waits while another
shard has an additional member, whose room will become free, and then for a limited time. After that, the rest
of the update removes members first. `status.surge` records that decision for the current revision.

A temporary replica without which a shard would stop serving is never given up. A Pod that could not start
in a removed member's place either, for example with an unknown StorageClass, halts the update.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from redoubt_operator.model.actions import RecordEvent
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.observation import ApiRefusal
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.core.draft import WAITING_S, Blocker, Draft, pod_deletion
from redoubt_operator.plan.core.messages import sentences
from redoubt_operator.plan.core.view import ClusterView, Server, Shard, Surge
from redoubt_operator.plan.members.member_count import is_outdated, needs_temporary_replica
from redoubt_operator.plan.members.pod_repair import NO_ROOM
from redoubt_operator.plan.rollout.rolling_update import outdated_shards
from redoubt_operator.resource.spec import ClusterSpec

NODE_WAIT_S: Final = 120.0  # Leaves a node autoscaler the time to add a node.
QUOTA_WAIT_S: Final = 35.0  # Covers one retry after the longest back-off of a rejected request.
QUOTA_EXCEEDED: Final = "exceeded quota"  # The fixed text of the API server.
# The fixed texts of kube-scheduler, in lower case, for a lack of volumes.
NO_VOLUME: Final = ("available persistent volumes", "unbound immediate", "free storage", "max volume count")
NO_ZONE_LABEL: Final = "topology spread constraints (missing required label)"


def recorded_surge(view: ClusterView) -> Mapping[str, Any]:
    """Return the previous `status.surge`, if it describes the update to the wanted revision."""
    row: Mapping[str, Any] = view.seen.status.get("surge") or {}
    return row if row.get("revision") == view.revision else {}


def with_surge_capacity(spec: ClusterSpec, view: ClusterView, now_s: float) -> ClusterView:
    """Return the view with the shortage, and without the quota errors that only this module handles."""
    before = recorded_surge(view)
    if not (spec.uses_surge or before):
        return view
    updating = {one.index for one in outdated_shards(view)}.union(before.get("respreading", ()))
    if before.get("skipped") or not spec.uses_surge:
        # A later unschedulable Pod is a regular member, which must halt the update.
        left = frozenset(one.pod.uid for one in view.servers if not one.pod.node)
        left &= frozenset(before.get("pendingPods", ()))
        surge = Surge(pending_uids=left, shortage=before.get("message", ""), is_skipped=True)
        return replace(view, surge=surge) if surge.shortage and (updating or left) else view
    shards = [one for one in view.shards if one.index in updating and _has_enough_members(spec, view, one)]
    pending = [one for shard in shards for one in shard.staying if _lacks_node(view, one)]
    refused = [one for one in view.seen.api_refusals if _exceeds_quota(view, one, shards)]
    causes = [f"Pod {one.pod.name} cannot be scheduled: {one.pod.unschedulable}" for one in pending]
    causes += [f"The Kubernetes API rejected {one.subject}: {one.text}" for one in refused]
    if not causes:
        return view
    surge = Surge(pending_uids=frozenset(one.pod.uid for one in pending), shortage=sentences(causes[0]))
    if not any(_will_make_room(spec, one) for one in shards):
        since_s = seconds(before.get("since")) or now_s
        is_over = now_s - since_s >= (NODE_WAIT_S if pending else QUOTA_WAIT_S)
        surge = replace(surge, shortage_since=rfc3339(since_s), is_skipped=is_over)
    others = tuple(one for one in view.seen.api_refusals if one not in refused)
    return replace(view, surge=surge, seen=replace(view.seen, api_refusals=others))


def handle_surge_capacity(view: ClusterView, draft: Draft) -> None:
    """Report a shortage, and delete the pending Pods once the status has recorded the end of the wait."""
    surge = view.surge
    if not surge.shortage:
        return
    draft.requeue(WAITING_S)
    if not surge.is_skipped:
        hint = "Add capacity, or wait until the rolling update continues without additional members."
        draft.block(Blocker(BlockerReason.SURGE_WAITS, surge.shortage, hint))
    elif not recorded_surge(view).get("skipped"):
        draft.actions.append(RecordEvent("Warning", "SurgeSkipped", surge_note(view)))
    else:
        for server in view.servers:
            if server.pod.uid in surge.pending_uids and server.is_staying:
                because = f"Deleted the additional Pod {server.pod.name}, for which no node has room."
                draft.do(pod_deletion(server, because, grace_period_s=0), WAITING_S)


def surge_note(view: ClusterView) -> str:
    """Return the status note of an update that has given up its additional members, or ""."""
    if not view.surge.is_skipped:
        return ""
    return f"This rolling update removes each member before it adds the replacement. {view.surge.shortage}"


def _has_enough_members(spec: ClusterSpec, view: ClusterView, shard: Shard) -> bool:
    """Return whether a shard can do without its members that have no node yet."""
    placed = sum(bool(one.pod.node) for one in shard.staying)
    is_required = shard.master is None or needs_temporary_replica(spec, view, shard)
    return placed >= spec.members_per_shard and not is_required


def _lacks_node(view: ClusterView, server: Server) -> bool:
    """Return whether an additional Pod waits for room that the removal of a member would free."""
    message = server.pod.unschedulable.lower().replace(NO_ZONE_LABEL, "")
    reuses_volume = not view.pods_with_wrong_volume and any(text in message for text in NO_VOLUME)
    return (reuses_volume or any(text in message for text in NO_ROOM)) and not is_outdated(view, server)


def _exceeds_quota(view: ClusterView, refusal: ApiRefusal, shards: list[Shard]) -> bool:
    # A removed member frees its Pod, but its volume only for a replacement with the same storage.
    kinds = ("Pod ",) if view.pods_with_wrong_volume else ("Pod ", "PersistentVolumeClaim ")
    is_member = refusal.subject.startswith(kinds)
    return is_member and QUOTA_EXCEEDED in refusal.text and any(one.index == refusal.shard for one in shards)


def _will_make_room(spec: ClusterSpec, shard: Shard) -> bool:
    return sum(bool(one.pod.node) for one in shard.staying) > spec.members_per_shard
