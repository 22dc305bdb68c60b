"""Replace a member whose volume is stranded on a lost node or has damaged files.

A new Pod on the same volume would fail again, so the shard needs a new member with a new volume:

1. The operator labels the PersistentVolumeClaim as retired, if the shard has an undisputed master. Otherwise
   a blocker tells the user how to set the same label.
2. The operator deletes a Pod that is not running and has a retired volume.
3. member_count.py adds a member, and never reuses the retired volume.
4. With `storage.reclaim: Delete`, the operator deletes the old claim when all replicas are in sync,
   unless copies/guard.py finds no proof that the master has the volume's writes.

Each step follows from the objects alone, so the operator can crash between any two steps.
"""

from typing import Any, Final, NamedTuple

from redoubt_operator.model import names
from redoubt_operator.model.actions import DeleteClaim, PatchClaim, RecordEvent
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.conditions import ReplicationHealthy
from redoubt_operator.model.container_failures import (
    has_damaged_files,
    is_retrying_damaged_files,
    lacked_database,
    log_tail,
)
from redoubt_operator.model.observation import Claim
from redoubt_operator.model.timestamps import rfc3339, seconds
from redoubt_operator.plan.core.conditions import age_s
from redoubt_operator.plan.core.deletion_hints import retirement_hint
from redoubt_operator.plan.core.draft import WAITING_S, Blocker, Draft, pod_deletion
from redoubt_operator.plan.core.messages import sentences
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState, Shard
from redoubt_operator.plan.durability.blockers import has_proof
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.storage import Reclaim

NODE_LOST: Final = "NodeLost"
FILES_DAMAGED: Final = "FilesDamaged"
# More replacements in one shard point to a cause that a new volume does not remove.
REPLACEMENTS_MAX: Final = 3
PERIOD_S: Final = 3600.0
RECORDS_MAX: Final = 20  # In the status, not counting those of the last `PERIOD_S`.


class Failure(NamedTuple):
    """Why a volume is unusable: a code, and a sentence."""

    reason: str
    evidence: str


def replace_failed_volume(
    spec: ClusterSpec, view: ClusterView, shard: Shard, server: Server, draft: Draft, now_s: float
) -> bool:
    """Take the next step for a member with an unusable volume. Return whether the member has one."""
    pod = server.pod
    claim = next((one for one in (*shard.claims, *shard.retired) if one.name == pod.claim), None)
    is_down = server.state in (ServerState.STARTING, ServerState.DEAD) and not pod.is_terminating
    if claim is not None and claim.is_retired:
        if is_down:
            because = f"Deleted Pod {pod.name} because its volume {claim.name} is retired."
            draft.do(pod_deletion(server, because, grace_period_s=0), WAITING_S)
        elif server is shard.master or server in shard.healthy_replicas:
            _reinstate(server, claim, draft)
        return is_down
    # An outdated Pod first gets the current image and configuration, which may be able to load the files.
    failure = _failure(view, server, claim) if is_down and not view.is_superseded(server) else None
    is_retrying = _is_reported(view, shard) and is_reloading_damaged_files(server, now_s)
    if is_retrying:
        failure = _damage(server)
    if failure is None:
        return False
    if obstacle := _obstacle(spec, view, shard, server, failure, now_s):
        hint = retirement_hint(server, master_with_all_data(shard), "To give up this volume")
        evidence = sentences(failure.evidence, obstacle)
        draft.block(Blocker(BlockerReason.VOLUME_UNUSABLE, evidence, hint, shard.index))
        draft.requeue(WAITING_S)
    elif is_retrying:
        return False  # Only the next exit proves that the files are still damaged.
    elif claim is None:
        draft.do(pod_deletion(server, f"Deleted Pod {pod.name}. {failure.evidence}", grace_period_s=0))
    else:
        _retire(shard, claim, failure, draft, now_s)
    return True


def is_reloading_damaged_files(server: Server, now_s: float) -> bool:
    """Return whether a member is between two exits of a crash loop on damaged files."""
    is_starting = server.is_staying and (server.status is None or server.status.loading)
    return is_starting and is_retrying_damaged_files(server.pod.container, now_s)


def master_with_all_data(shard: Shard) -> Server | None:
    """Return the master, if the shard can continue without the members that are not running.

    A synchronous master with a proof still waits for a missing member, in case that member was promoted. The
    operator can rule that out: the other members reply, and none of them knows a newer owner of the slots.
    """
    master = shard.master
    if master is None or not master.is_staying or shard.owner_ids[:1] not in ((), (master.node_id,)):
        return None
    is_observed = not any(one.state is ServerState.UNREACHABLE for one in shard.servers)
    return master if shard.has_proven_master or (has_proof(master) and is_observed) else None


def delete_replaced_volumes(spec: ClusterSpec, shard: Shard, draft: Draft) -> None:
    """Apply `storage.reclaim: Delete` to the replaced volumes of a shard that has all its replicas again."""
    if spec.storage is None or spec.storage.reclaim is Reclaim.RETAIN or not shard.retired:
        return
    if not shard.has_proven_master or len(shard.healthy_replicas) < spec.replicas_per_shard:
        return
    mounted = {one.pod.claim for one in shard.servers}
    for claim in shard.retired:
        if claim.replaced and not claim.is_terminating and claim.name not in mounted:
            because = f"Deleted the replaced PersistentVolumeClaim {claim.name} (spec.storage.reclaim)."
            draft.do(
                DeleteClaim(claim.name, claim.uid, claim.resource_version, because, shard.index), WAITING_S
            )


def replaced_volumes(view: ClusterView) -> list[dict[str, Any]]:
    """Return `status.replacedVolumes`, oldest first. The status remembers the claims that are deleted."""
    rows = {(one["at"], one["claim"]): dict(one) for one in view.seen.status.get("replacedVolumes") or ()}
    for shard in view.shards:
        for claim in shard.retired:
            reason, _, at = claim.replaced.partition(" ")
            if seconds(at) is not None:
                rows[at, claim.name] = {"claim": claim.name, "shard": shard.index, "reason": reason, "at": at}
    ordered = [rows[key] for key in sorted(rows)]
    older = [one for one in ordered if _time_s(one) < _time_s(ordered[-1]) - PERIOD_S]
    return [*older[-RECORDS_MAX:], *ordered[len(older) :]]


def _failure(view: ClusterView, server: Server, claim: Claim | None) -> Failure | None:
    pod = server.pod
    if claim is not None and (node := view.seen.stranded.get(claim.uid)):
        evidence = f"Volume {claim.name} is pinned to node {node}, which is deleted or out of service."
        return Failure(NODE_LOST, evidence)
    # The server cannot tell damage from a spec with too few databases. A running master rules out the spec.
    if lacked_database(pod.container.last_termination) and view.shards[server.shard].master is None:
        return None
    # A claim that is missing from the list, or is being deleted, is not an emptyDir.
    if has_damaged_files(pod.container) and (claim is not None or not pod.claim):
        return _damage(server)
    return None


def _damage(server: Server) -> Failure:
    words = log_tail(server.pod.container.last_termination)
    return Failure(FILES_DAMAGED, sentences(f"Pod {server.pod.name} cannot load its files{words}"))


def _is_reported(view: ClusterView, shard: Shard) -> bool:
    blockers = view.seen.status.get("blockers") or ()
    return any(
        (one.get("reason"), one.get("shard")) == (BlockerReason.VOLUME_UNUSABLE, shard.index)
        for one in blockers
    )


def _obstacle(
    spec: ClusterSpec, view: ClusterView, shard: Shard, server: Server, failure: Failure, now_s: float
) -> str:
    """Return why the operator does not replace the member by itself, or ""."""
    master = master_with_all_data(shard)
    if master is None:
        return f"Shard {shard.index} has no master that provably has all data."
    if spec.storage is not None and not spec.storage.auto_replace:
        return "spec.storage.autoReplace is false."
    runs_alike = (server.pod.revision, server.pod.image) == (master.pod.revision, master.pod.image)
    if failure.reason == FILES_DAMAGED and not runs_alike:
        return f"The files may be intact, because the image or the spec differs from Pod {master.pod.name}."
    # A node pool upgrade can hit one shard many times. A lost node counts only until the replicas are back.
    degraded_s = age_s(view.seen, ReplicationHealthy.name, "False", now_s)
    rows = replaced_volumes(view)
    rows = [one for one in rows if one["reason"] != NODE_LOST or now_s - _time_s(one) <= degraded_s]
    if (
        sum(one["shard"] == shard.index and now_s - _time_s(one) < PERIOD_S for one in rows)
        >= REPLACEMENTS_MAX
    ):
        return f"The operator has replaced {REPLACEMENTS_MAX} volumes of shard {shard.index} within an hour."
    return ""


def _retire(shard: Shard, claim: Claim, failure: Failure, draft: Draft, now_s: float) -> None:
    because = f"Replacing volume {claim.name} of shard {shard.index}. {failure.evidence}"
    _set_retired(claim, "true", f"{failure.reason} {rfc3339(now_s)}", because, draft)
    draft.do(RecordEvent("Warning", "VolumeReplaced", because, shard.index))


def _reinstate(server: Server, claim: Claim, draft: Draft) -> None:
    """Count a volume as a copy again, because its node returned or a user has labelled the wrong claim."""
    because = f"Volume {claim.name} is not retired, because Pod {server.pod.name} is serving its data."
    _set_retired(claim, None, None, because, draft)


def _set_retired(claim: Claim, label: str | None, record: str | None, because: str, draft: Draft) -> None:
    metadata = {"labels": {names.LABEL_RETIRED: label}, "annotations": {names.ANNOTATION_REPLACED: record}}
    patch = {"metadata": metadata}
    draft.do(PatchClaim(claim.name, claim.uid, claim.resource_version, patch, because, claim.shard))


def _time_s(row: dict[str, Any]) -> float:
    return seconds(row["at"]) or 0.0
