"""Explain why a synchronous shard has no master or rejects writes, with Pod names instead of node IDs.

The servers decide whether a proof exists, and report the cause in REDOUBT STATUS.
"""

from typing import Final

from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.conditions import DurabilityHealthy
from redoubt_operator.model.names import ANNOTATION_ACCEPT_DATA_LOSS
from redoubt_operator.plan.core.conditions import age_s, unavailable_s
from redoubt_operator.plan.core.deletion_hints import TAINT
from redoubt_operator.plan.core.draft import Blocker, Draft
from redoubt_operator.plan.core.messages import sentences
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState, Shard
from redoubt_operator.plan.durability.reasons import Reason, reason_of
from redoubt_operator.plan.failover.evidence import exporters, failover_candidate

LOST_NODE_HINT: Final = (
    "If a replica's node is powered off and cannot return, run "
    "`kubectl taint node NODE node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`."
)
PROOF_TIMEOUT_S: Final = 15.0  # Running members have met and answered each other by then.


def has_proof(master: Server) -> bool:
    """Return whether a master has shown that it has every acknowledged write. It may still lack replicas."""
    return reason_of(master.status) in (Reason.NONE, Reason.REPLICAS)


def report_blocked_master(view: ClusterView, shard: Shard, draft: Draft, now_s: float) -> None:
    """Add a blocker if the shard's master rejects writes."""
    master = shard.master
    if master is None or master.status is None or not master.status.is_blocked:
        return
    if reason_of(master.status) is Reason.UNPROVEN:
        _report_refusal(view, shard, master, draft, now_s)
    elif not shard.is_empty and view.seen.status.get("phase") != "Creating":
        missing = _missing_members(shard, master)
        cause = f"the master is waiting for {missing}" if missing else master.status.synchronous_blocker
        evidence = sentences(f"Shard {shard.index} rejects writes: {cause}")
        is_member_down = any(one.status is None for one in shard.servers)
        hint = _lost_member_hint(shard, master) or sentences(
            "Recover the shard's replicas, their nodes or their network. Writes then resume automatically.",
            LOST_NODE_HINT if missing or is_member_down else "",
        )
        draft.block(Blocker(BlockerReason.WRITES_BLOCKED, evidence, hint, shard.index, is_transient=True))


def report_missing_proof(view: ClusterView, shard: Shard, draft: Draft, now_s: float) -> None:
    """Add a blocker if a shard without a master has no candidate, or its candidate has refused."""
    candidate = failover_candidate(view, shard)
    if candidate is not None and (exporters(shard) or not candidate.is_idle_master):
        _report_refusal(view, shard, candidate, draft, now_s)
    elif shard.is_complete:
        evidence = f"No member or volume of shard {shard.index} has a current copy of its data."
        draft.block(_promotion_unproven(view, shard, evidence, now_s))


def _report_refusal(view: ClusterView, shard: Shard, candidate: Server, draft: Draft, now_s: float) -> None:
    """Add a blocker if the candidate's last attempt at a proof failed."""
    if reason_of(candidate.status) is not Reason.UNPROVEN:
        return
    missing = _missing_members(shard, candidate)
    evidence = sentences(
        f"Pod {candidate.pod.name} cannot prove that it has every acknowledged write of shard {shard.index}.",
        f"Some writes may exist only on {missing}." if missing else "Too many members have restarted.",
    )
    draft.block(_promotion_unproven(view, shard, evidence, now_s))


def _promotion_unproven(view: ClusterView, shard: Shard, evidence: str, now_s: float) -> Blocker:
    """Return the blocker that offers the override. It stalls when no other copy can return."""
    meta = view.seen.meta
    hint = sentences(
        "" if shard.is_complete else "Recover the missing members.",
        *(
            f"If node {node} is shut down, first run `kubectl taint node {node} {TAINT}`. The operator then "
            "replaces its members, and the shard may resume without a loss."
            for node in sorted({one.pod.node for one in shard.unreachable if one.pod.node})
        ),
        f"Warning: `kubectl annotate rdc/{meta.name} -n {meta.namespace} --field-manager=redoubt --overwrite "
        f'{ANNOTATION_ACCEPT_DATA_LOSS}="{shard.index} $(date +%s)"` resumes the shard, and loses any '
        "writes that the newest reachable copy lacks.",
    )
    blocked_s = age_s(view.seen, DurabilityHealthy.name, "False", now_s)
    # That condition ignores a shard without slots, for which a migration's source may be waiting.
    waited_s = unavailable_s(view.seen, now_s) if shard.is_empty else blocked_s
    return Blocker(
        BlockerReason.PROMOTION_UNPROVEN,
        evidence,
        hint,
        shard.index,
        is_transient=True,
        needs_action=shard.is_complete and waited_s >= PROOF_TIMEOUT_S,
    )


def _lost_member_hint(shard: Shard, master: Server) -> str:
    """Return the way out for a master that has all data and a replica, but needs one member's consent."""
    assert master.status is not None
    awaited = [one for one in shard.servers if one.node_id in master.status.missing_ids]
    is_ready = has_proof(master) and len(shard.confirming_replicas) >= shard.replicas_required
    if not is_ready or len(awaited) != 1 or awaited[0].state is not ServerState.UNREACHABLE:
        return ""
    pod = awaited[0].pod
    return (
        f"Pod {master.pod.name} has all data, but cannot replace Pod {pod.name} while that Pod may run. "
        f"Recover node {pod.node}. If the node is powered off, run `kubectl taint node {pod.node} "
        "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`, which loses no acknowledged write."
    )


def _missing_members(shard: Shard, server: Server) -> str:
    assert server.status is not None
    pods = {one.node_id: f"Pod {one.pod.name}" for one in shard.servers}
    missing = server.status.missing_ids
    return " or ".join(sorted(pods.get(one, f"member {one} (no running Pod)") for one in missing))
