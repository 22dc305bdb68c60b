"""Fail over a synchronous shard.

The operator proves nothing itself. It proposes the same candidate as in an asynchronous shard, and the server
refuses unless it has every acknowledged write. A refusing server names the missing members, or a successor
that has a proof.

A server cannot refuse CLUSTER ADDSLOTS. Restarting a shard empty therefore requires the override.
"""

from typing import Final

from redoubt_operator.model.actions import AssignMaster
from redoubt_operator.plan.core.draft import WAITING_S, Draft, target
from redoubt_operator.plan.core.view import ClusterView, Server, Shard
from redoubt_operator.plan.durability.blockers import has_proof, promotion_unproven, report_refusal
from redoubt_operator.plan.failover.promotion import (
    best_replica,
    fail_over,
    newest_copy,
    promote_replica,
    proof_of_master_death,
)

TURN_S: Final = 3.0  # Several reconciles of a cluster that is not ready.
ROUND_S: Final = 2 * TURN_S


def fail_over_with_proof(view: ClusterView, shard: Shard, draft: Draft, now_s: float) -> None:
    """Propose the next master, and report why the last proposal was refused."""
    draft.requeue(WAITING_S)
    replica = best_replica(shard)
    candidate = replica or newest_copy(shard)
    if exporters := _exporters(shard):
        report_refusal(view, shard, exporters[0], draft, now_s)
        if successor := _successor(shard, exporters[0], now_s):
            _promote_successor(view, shard, successor, draft, now_s)
    elif replica is None and not shard.is_complete:
        fail_over(view, shard, draft, now_s)  # Only reports the missing copies.
    elif candidate is None or candidate.is_idle_master:
        evidence = f"No member or volume of shard {shard.index} has a current copy of its data."
        draft.block(promotion_unproven(view, shard, evidence, now_s))
    elif _demands_proof(candidate):
        report_refusal(view, shard, candidate, draft, now_s)
        successor = _successor(shard, candidate, now_s)
        if successor is None or not proof_of_master_death(view, shard):
            fail_over(view, shard, draft, now_s)
        else:
            _promote_successor(view, shard, successor, draft, now_s)


def proven_exporter(shard: Shard) -> Server | None:
    """Return the member that has replaced a master which was granting the shard's last slots.

    That member claims no slots, so no other member follows it. It needs replicas to settle the migration.
    """
    return next(filter(has_proof, _exporters(shard)), None)


def _exporters(shard: Shard) -> list[Server]:
    return [one for one in shard.staying if one.is_idle_master and one.status and one.status.exports]


def _demands_proof(server: Server) -> bool:
    return server.status is not None and server.status.synchronous_replicas > 0


def _successor(shard: Shard, candidate: Server, now_s: float) -> Server | None:
    """Return the member to propose instead of the candidate, if any."""
    assert candidate.status is not None
    successor_id = candidate.status.synchronous_successor
    for one in shard.staying:
        if one.status is not None and one.node_id == successor_id and _demands_proof(one):
            has_refused = bool(one.status.synchronous_blocker)
            if not has_refused or _is_turn_of_successor(now_s):
                return one
    return None


def _is_turn_of_successor(now_s: float) -> bool:
    """Return whether to propose the successor when both the candidate and the successor have refused.

    A server updates its refusal only when it is proposed, so either refusal may be outdated, and asking only
    one server could block the shard forever. Asking both at once would let each supersede the other's term.
    A server also drops an attempt that is not repeated, so a turn must span consecutive reconciles. Each
    round of the clock gives its first turn to the successor, and its second turn to the candidate.
    """
    elapsed_in_round_s = now_s % ROUND_S
    return elapsed_in_round_s < TURN_S


def _promote_successor(view: ClusterView, shard: Shard, server: Server, draft: Draft, now_s: float) -> None:
    if server.is_synced_replica:
        promote_replica(view, shard, server, draft, now_s)
        return
    because = f"Promoting Pod {server.pod.name}, which has every acknowledged write of shard {shard.index}."
    transitions = view.seen.lease_transitions
    draft.do(AssignMaster(target(server), shard.epoch_seen, transitions, because, True, shard.index))
