"""Apply a corrected spec to the shards that cannot form because a Pod is unschedulable.

A running Pod keeps its anti-affinity and its resource requests, which can keep updated Pods off its node. A
rolling update needs a master, and the first master needs a running Pod on every volume. The planner resolves
this deadlock in two steps, and keeps all volumes:

1. Replace the outdated Pods whose servers report neither a role nor data.
2. Recreate the Pods that the scheduler rejected before that, because its next attempt can take minutes.
"""

from redoubt_operator.model.observation import Phase
from redoubt_operator.plan.core.draft import WAITING_S, Draft, pod_deletion
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.plan.members.pod_repair import STUCK_S
from redoubt_operator.plan.rollout.last_working_spec import WORKING_FIELD


def update_unformed_shard(view: ClusterView, shard: Shard, draft: Draft, now_s: float) -> bool:
    """Take the next step. Return whether the plan deletes a Pod, and must therefore assign no master."""
    if not draft.can_create_pods or not _is_unformed(shard):
        return False
    blank = [one for one in shard.staying if view.is_superseded(one) and _is_blank(one)]
    if blank and any(_unschedulable(view, one, now_s) for one in view.shards if _is_unformed(one)):
        deleted, why = blank, "has an outdated revision and no data, to make room for the updated Pods"
    else:
        deleted, why = _rejected_earlier(view, shard, now_s), "is Pending, so that the scheduler tries again"
    for server in deleted:
        draft.do(pod_deletion(server, f"Deleted Pod {server.pod.name}, which {why}."), WAITING_S)
    return bool(deleted)


def _is_unformed(shard: Shard) -> bool:
    return shard.master is None and not shard.was_formed and not shard.is_leaving


def _is_blank(server: Server) -> bool:
    """Return whether a server has no data, and accepts no write until the operator assigns a role."""
    status = server.status
    is_awaiting = status is not None and status.phase is Phase.AWAITING and not status.loading
    return is_awaiting and server.data_version is None


def _unschedulable(view: ClusterView, shard: Shard, now_s: float) -> list[Server]:
    """Return the updated Pods that have no node after `STUCK_S`."""
    updated = (one for one in shard.staying if not view.is_superseded(one))
    return [one for one in updated if one.pod.unschedulable and now_s - one.pod.created_at_s >= STUCK_S]


def _rejected_earlier(view: ClusterView, shard: Shard, now_s: float) -> list[Server]:
    """Return the unschedulable Pods of an updated shard that are no newer than a scheduled Pod.

    A recreated Pod is newer, so the Pod stays if the scheduler rejects it again.
    """
    if not view.seen.status.get(WORKING_FIELD) or any(view.is_superseded(one) for one in shard.servers):
        return []
    newest_s = max((one.pod.created_at_s for one in shard.staying if one.pod.node), default=0.0)
    return [one for one in _unschedulable(view, shard, now_s) if one.pod.created_at_s <= newest_s]
