"""Turn the decision of next_master.py into actions.

The planner calls `promote` for each shard without a master. No other module promotes a member.
"""

from redoubt_operator.model.actions import AddSlots, AssignMaster, ForceFailover, Forget, SetConfigEpoch
from redoubt_operator.model.slots import format_slots
from redoubt_operator.plan.core.draft import SOON_S, WAITING_S, Draft, target
from redoubt_operator.plan.core.view import ClusterView, Shard
from redoubt_operator.plan.failover.next_master import Assign, Elect, Wait, next_master
from redoubt_operator.resource.spec import ClusterSpec


def promote(
    spec: ClusterSpec, view: ClusterView, shard: Shard, draft: Draft, now_s: float, *, is_waived: bool = False
) -> None:
    """Promote the next master of a shard that has none, or report what the shard is waiting for."""
    match next_master(spec, view, shard, now_s, is_waived=is_waived, assigned=_assignments(view, draft)):
        case Wait() as wait:
            draft.requeue(SOON_S if wait.is_brief else WAITING_S)
            if wait.is_loss:
                draft.losses[shard.index] = wait.evidence
            if wait.blocker is not None:
                draft.block(wait.blocker)
        case Elect(candidate, because, tie_break):
            assert candidate.status is not None
            master_id = candidate.status.master_id
            draft.do(ForceFailover(target(candidate), master_id, because, shard.index, tie_break))
        case Assign() as assign:
            _assign(view, shard, assign, draft)


def _assignments(view: ClusterView, draft: Draft) -> int:
    """Count the planned promotions, except those that a synchronous candidate keeps refusing."""
    refusing = {one.pod.uid for one in view.servers if one.status and one.status.synchronous_blocker}
    return sum(isinstance(one, AssignMaster) and one.target.uid not in refusing for one in draft.actions)


def _assign(view: ClusterView, shard: Shard, assign: Assign, draft: Draft) -> None:
    """Skip each step whose effect is visible, so that the assignment resumes from any partial state."""
    candidate, because = assign.candidate, assign.evidence
    assert candidate.status is not None
    if assign.needs_slots and candidate.knows_others:
        for server in view.reachable_servers:
            # A node cannot forget itself or its master. Such a node follows the new master later.
            # The candidate can be the owner, if it took its first slots after its own reply.
            kept = (server.node_id, server.status and server.status.master_id, candidate.node_id)
            for owner in shard.owner_ids:
                if owner not in kept and server.knows(owner) is not None:
                    draft.do(Forget(target(server), owner, because, shard.index))
    elif assign.needs_slots and candidate.status.config_epoch == 0:
        # Slots claimed at epoch 0 lose against a dead node's claim. Only a lone node accepts the command.
        epoch = view.current_epoch + 1 + shard.index  # Unique among shards formed together.
        draft.do(SetConfigEpoch(target(candidate), epoch, because, shard.index))
    if not (assign.needs_slots and candidate.is_idle_master):
        seen = shard.epoch_seen, view.seen.lease_transitions
        draft.do(
            AssignMaster(target(candidate), *seen, because, assign.is_newest, shard.index, assign.tie_break)
        )
    if assign.needs_slots and shard.slots:
        because = f"{because} Assigning slots {format_slots(shard.slots)}."
        draft.do(AddSlots(target(candidate), shard.slots, because, shard.index))
