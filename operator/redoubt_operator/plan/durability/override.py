"""Handle the annotation `redoubt.dev/accept-data-loss: "<shard> [token]"`.

Each value is handled once, and only for a shard that already reports PromotionUnproven. A forgotten
annotation therefore cannot waive the proof of a later failover. The first reconcile records the request and
the loss in the status. Only later reconciles act.
"""

from collections.abc import Mapping
from typing import Any, Final

from redoubt_operator.model.actions import AcceptDataLoss
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.names import ANNOTATION_ACCEPT_DATA_LOSS
from redoubt_operator.model.slots import SLOTS
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.core.conditions import slots_served
from redoubt_operator.plan.core.draft import SOON_S, Draft, target
from redoubt_operator.plan.core.origin import REQUEST_LENGTH_MAX, pending_request
from redoubt_operator.plan.core.view import ClusterView, Shard
from redoubt_operator.plan.durability.reasons import Reason, reason_of
from redoubt_operator.plan.failover.evidence import newest_copy, proof_of_master_death
from redoubt_operator.plan.failover.switchover import ACCEPTED, DONE, FAILED, REFUSED

TIMEOUT_S: Final = 30.0  # Covers a change of the operator's leader.

Row = Mapping[str, Any]


def handle_override_request(view: ClusterView, draft: Draft, now_s: float) -> int | None:
    """Advance the request. Return the index of the shard that must now resume without a proof, if any."""
    request = pending_request(view.seen, ANNOTATION_ACCEPT_DATA_LOSS)[:REQUEST_LENGTH_MAX]
    last: Row = view.seen.status.get("lastDataLossOverride") or {}
    if last.get("result") == ACCEPTED:
        draft.requeue(SOON_S)
        outcome = _outcome(view, last, now_s)
        if outcome is None:
            return int(last["shard"])
        draft.override = {**last, **outcome, "at": rfc3339(now_s)}
    elif request and last.get("request") != request:
        draft.override = {"request": request, "at": rfc3339(now_s), **_decide(view, request, draft)}
    return None


def waive_proof(view: ClusterView, shard: Shard, draft: Draft, why: str) -> bool:
    """Waive the proof of the newest reachable copy, or of all members if none has data. Return whether so."""
    chosen = shard.master or newest_copy(shard)
    if _may_have_hidden_master(view, shard) or (chosen is None and not shard.is_complete):
        return False
    for server in shard.staying if chosen is None else (chosen,):
        if server.status is not None:
            because = f"Pod {server.pod.name} may lead shard {shard.index} without a proof, {why}."
            draft.do(AcceptDataLoss(target(server), because, shard.index))
    return True


def waive_needless_proof(view: ClusterView, shard: Shard, draft: Draft) -> None:
    """Waive the proof of a master without slots, if the other shards serve every slot and have granted none.

    The server cannot tell that, because its predecessor may have taken slots.
    """
    masters = [one.master for one in view.shards if one.master is not None]
    is_refused = shard.master is not None and reason_of(shard.master.status) is Reason.UNPROVEN
    if not (is_refused and shard.is_empty and shard.is_complete and slots_served(view) == SLOTS):
        return
    if not any(one.status is None or one.status.exports for one in masters):
        waive_proof(view, shard, draft, "because the shard has no slots")


def _decide(view: ClusterView, request: str, draft: Draft) -> Row:
    where = request.split()[0]
    shard = next((one for one in view.shards if str(one.index) == where), None)
    if shard is None:
        message = f"Shard {where} does not exist. Start the annotation's value with a shard number."
        return {"result": REFUSED, "message": message}
    if refusal := _refusal(view, shard):
        return {"shard": shard.index, "result": REFUSED, "message": refusal}
    message = f"A user accepted that shard {shard.index} may lose acknowledged writes."
    draft.losses[shard.index] = message
    draft.requeue(SOON_S)
    return {"shard": shard.index, "result": ACCEPTED, "message": message}


def _refusal(view: ClusterView, shard: Shard) -> str:
    blockers = {(one.get("reason"), one.get("shard")) for one in view.seen.status.get("blockers") or ()}
    if shard.has_proven_master or (BlockerReason.PROMOTION_UNPROVEN, shard.index) not in blockers:
        return f"Shard {shard.index} has no {BlockerReason.PROMOTION_UNPROVEN} blocker to override."
    if _may_have_hidden_master(view, shard):
        return (
            f"The master of shard {shard.index} is unreachable and may still be running. Shut down its node "
            "or delete its Pod, and repeat the request."
        )
    return ""


def _may_have_hidden_master(view: ClusterView, shard: Shard) -> bool:
    return shard.master is None and not proof_of_master_death(view, shard)


def _outcome(view: ClusterView, row: Row, now_s: float) -> Row | None:
    """Return the result of an accepted request, or None while the request is in effect."""
    index = row["shard"]
    if any(shard.index == index and shard.has_proven_master for shard in view.shards):
        return {"result": DONE, "message": f"Shard {index} has a master again."}
    if now_s - (seconds(row.get("at")) or 0.0) > TIMEOUT_S:
        return {"result": FAILED, "message": f"Shard {index} did not resume within {int(TIMEOUT_S)} s."}
    return None
