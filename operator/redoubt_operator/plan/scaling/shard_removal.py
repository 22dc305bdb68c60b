"""Remove a shard that has given away all its slots.

1. Verify with a complete view that the shard is empty. Its members must report no slots and no keys, and
   every server of the other shards must agree that the shard owns no slots.
2. Record the state Leaving in the status. The removal then completes even if the spec is reverted, because a
   forgotten node cannot rejoin for a minute. Only a lost node ends the removal of a shard that is wanted
   again. The removal would wait for that node, and no new shard could take the index.
3. Send CLUSTER FORGET to all other members.
4. Delete the Pods.
5. Delete the volumes with `storage.reclaim: Delete`. Otherwise label and retain the volumes.
"""

from collections.abc import Sequence

from redoubt_operator.model import names
from redoubt_operator.model.actions import DeleteClaim, Forget, PatchClaim
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.observation import Phase, Role
from redoubt_operator.model.slots import SLOTS
from redoubt_operator.plan.core.deletion_hints import unreachable_members_hint
from redoubt_operator.plan.core.draft import SOON_S, WAITING_S, Blocker, Draft, pod_deletion, target
from redoubt_operator.plan.core.messages import counted, sentences
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState, Shard
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.storage import Reclaim


def remove_empty_shards(spec: ClusterSpec, view: ClusterView, draft: Draft) -> None:
    """Take the next removal step for every empty, unwanted shard. Call this after `reshard`."""
    journal = draft.journal
    is_settled = journal is not None and journal.target_shards == spec.shards and not journal.moves
    has_lost_node = any(map(view.is_on_unreachable_node, view.servers))
    for shard in view.shards:
        if not shard.is_empty or not (shard.servers or shard.claims):
            continue
        if shard.is_being_removed and not shard.is_leaving and has_lost_node:
            draft.requeue(SOON_S)
        elif shard.is_being_removed:
            draft.removing.add(shard.index)
            _remove(spec, view, shard, draft)
        elif shard.is_leaving and is_settled and view.journal == journal:
            _mark_for_removal(view, shard, draft)


def _mark_for_removal(view: ClusterView, shard: Shard, draft: Draft) -> None:
    """Mark the shard as Leaving if all members agree that it is empty."""
    why_not = _why_not_empty(view, shard)
    if not why_not:
        draft.removing.add(shard.index)
        draft.requeue(SOON_S)
        return
    draft.requeue(WAITING_S)
    draft.block(
        Blocker(
            BlockerReason.SCALE_IN_WAITS,
            f"Shard {shard.index} has no slots but cannot be removed yet. {why_not}",
            unreachable_members_hint(view),
            shard.index,
        )
    )


def _why_not_empty(view: ClusterView, shard: Shard) -> str:
    """Explain why the shard cannot be removed yet, or return ""."""
    if not view.is_complete:
        unseen = (*view.unseen, *(why for one in view.shards for why in one.missing_copies))
        return sentences(*unseen)
    for server in shard.servers:
        if why := _why_not_drained(view, server):
            return why
    ids = frozenset(server.node_id for server in shard.servers)
    served = 0
    for other in (one for one in view.shards if one is not shard):
        for server in other.servers:
            for node in server.known_nodes:
                if node.node_id in ids and node.slots:
                    return f"Pod {server.pod.name} reports that the shard still owns slots."
        master = other.master
        line = master.knows(master.node_id) if master is not None else None
        served += line.slot_count if line is not None else 0
    return "" if served == SLOTS else f"The other shards serve {served} of {SLOTS} slots."


def _why_not_drained(view: ClusterView, server: Server) -> str:
    status, name = server.status, server.pod.name
    if status is None:
        return f"Pod {name} is unreachable."
    mine = server.knows(server.node_id)
    # The server keeps reporting the slots from nodes.conf, but they count only until it has a role.
    booted = status.slots_at_boot if status.phase is not Phase.ASSIGNED else 0
    if status.slots or booted or (mine is not None and (mine.slots or mine.open_slots)):
        return f"Pod {name} reports that it still owns slots."
    # Without a role, a server cannot close the record of a migration that the target has completed.
    if (status.exports and status.phase is Phase.ASSIGNED) or status.imports:
        return f"Pod {name} is still migrating slots."
    is_owner = status.phase is Phase.ASSIGNED and status.role is Role.MASTER
    # A master that restarts during its last migration follows the target, and so do its replicas.
    copies_other_shard = any(
        one.is_serving_master and one.shard != server.shard and one.node_id == status.master_id
        for one in view.servers
    )
    if status.keys and (is_owner or (status.link_up and not copies_other_shard)):
        return f"Pod {name} still has {counted(status.keys, 'key')}."
    return ""


def _remove(spec: ClusterSpec, view: ClusterView, shard: Shard, draft: Draft) -> None:
    draft.requeue(SOON_S)
    staying = [server for one in view.shards if one is not shard for server in one.servers]
    ids = sorted({server.node_id for server in shard.servers if server.node_id})
    if not any(one.pod.is_terminating for one in shard.servers):
        holding = [one for one in shard.servers if one.status is not None and _why_not_drained(view, one)]
        unreachable = [one for one in staying if one.state is not ServerState.REACHABLE]
        if holding or unreachable:
            draft.block(_removal_waits(view, shard, holding, unreachable))
            return
        knowing = [(one, node_id) for one in staying for node_id in ids if _knows_node(one, node_id)]
        if knowing:
            for server, node_id in knowing:
                because = f"Removing the members of empty shard {shard.index} from the cluster."
                draft.do(Forget(target(server), node_id, because, server.shard))
            return
    for server in shard.servers:
        pod = server.pod
        if not pod.is_terminating:
            because = f"Deleted Pod {pod.name} of empty shard {shard.index}, which has left the cluster."
            draft.do(pod_deletion(server, because), WAITING_S)
    if not shard.servers:
        _keep_or_delete_volumes(spec, shard, draft)


def _removal_waits(
    view: ClusterView, shard: Shard, holding: Sequence[Server], unreachable: Sequence[Server]
) -> Blocker:
    reasons = [_why_not_drained(view, one) for one in holding]
    reasons += [
        f"Pod {one.pod.name} is unreachable and cannot receive CLUSTER FORGET." for one in unreachable
    ]
    return Blocker(
        BlockerReason.SCALE_IN_WAITS,
        f"Shard {shard.index} cannot be removed yet. {' '.join(reasons)}",
        unreachable_members_hint(view),
        shard.index,
    )


def _knows_node(server: Server, node_id: str) -> bool:
    return any(node.node_id == node_id for node in server.known_nodes)


def _keep_or_delete_volumes(spec: ClusterSpec, shard: Shard, draft: Draft) -> None:
    is_kept = spec.storage is not None and spec.storage.reclaim is Reclaim.RETAIN
    for claim in shard.claims:
        if claim.is_terminating:
            continue
        if is_kept:
            because = (
                f"Retaining PersistentVolumeClaim {claim.name} of removed shard {shard.index} "
                "(spec.storage.reclaim)."
            )
            patch = {"metadata": {"labels": {names.LABEL_RETIRED: "true"}}}
            draft.do(
                PatchClaim(claim.name, claim.uid, claim.resource_version, patch, because, shard.index),
                WAITING_S,
            )
        else:
            because = (
                f"Deleted PersistentVolumeClaim {claim.name} of removed shard {shard.index} "
                "(spec.storage.reclaim)."
            )
            draft.do(
                DeleteClaim(claim.name, claim.uid, claim.resource_version, because, shard.index), WAITING_S
            )
