"""Reconcile the owner, the size and the memory record of each PersistentVolumeClaim.

Only `storage.reclaim: Delete` gives a claim an owner reference. Claims grow and never shrink. An
expansion is complete only when the claim reports the capacity. A new volume that has proved too small is
replaced instead, which also works in a StorageClass without expansion.
"""

from typing import Final

from redoubt_operator.model.actions import DeleteClaim, PatchClaim
from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.conditions import Reconciling
from redoubt_operator.model.names import ANNOTATION_MEMORY
from redoubt_operator.model.observation import Claim
from redoubt_operator.plan.core.conditions import age_s
from redoubt_operator.plan.core.containment import is_redundant
from redoubt_operator.plan.core.draft import UNHURRIED_S, WAITING_S, Blocker, Draft
from redoubt_operator.plan.core.view import ClusterView, Server, Shard, matches_storage
from redoubt_operator.plan.manifests import objects
from redoubt_operator.plan.manifests.volume_memory import memory_record
from redoubt_operator.resource import quantity
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.storage import Reclaim

EXPANSION_S: Final = 300.0  # A cloud disk and its file system grow within about two minutes.
SIZE_LIMITS: Final = ("requests.storage=", "per PersistentVolumeClaim is")  # Phrases of the API server.
RETAINED: Final = "spec.storage.reclaim is Retain."


def reconcile_volumes(spec: ClusterSpec, view: ClusterView, draft: Draft, now_s: float) -> None:
    """Patch each PersistentVolumeClaim whose owner or size differs from the spec."""
    for shard in view.shards:
        for claim in (*shard.claims, *(one for one in shard.retired if one.replaced)):
            if not _is_outgrown(spec, view, shard, claim):
                _reconcile_claim(spec, view, claim, draft)
            elif is_redundant(shard, claim.name):
                because = f"Deleted PersistentVolumeClaim {claim.name}, which is too small for a snapshot."
                deletion = DeleteClaim(claim.name, claim.uid, claim.resource_version, because, shard.index)
                draft.do(deletion, WAITING_S)
    if waiting := expanding_claims(spec, view):
        draft.requeue(UNHURRIED_S)
        if age_s(view.seen, Reconciling.name, "True", now_s) >= EXPANSION_S:
            draft.block(_not_expanded(waiting[0]))


def retain_volumes(spec: ClusterSpec, view: ClusterView, draft: Draft) -> None:
    """Apply `reclaim: Retain` to a paused cluster, whose deletion would otherwise delete the volumes."""
    if spec.storage is None or spec.storage.reclaim is not Reclaim.RETAIN:
        return
    for shard in view.shards:
        for claim in (*shard.claims, *shard.retired):
            if claim.owner_uid and not claim.is_terminating:
                patch = {"metadata": {"ownerReferences": None}}
                draft.do(
                    PatchClaim(claim.name, claim.uid, claim.resource_version, patch, RETAINED), WAITING_S
                )


def is_on_trial(view: ClusterView, shard: Shard, member: Server) -> bool:
    """Return whether a member has a new kind of volume, on which its shard does not depend yet."""
    wrong = view.pods_with_wrong_volume
    is_moving = shard.master is not None and any(one.pod.name in wrong for one in shard.proven_members)
    return is_moving and bool(member.pod.claim) and member.pod.name not in wrong


def expanding_claims(spec: ClusterSpec, view: ClusterView) -> list[Claim]:
    """Return the mounted claims that have less capacity than both they and the spec request."""
    wanted_bytes = 0 if spec.storage is None else _bytes(spec.storage.size)
    mounted = {one.pod.claim for one in view.servers}
    claims = (one for shard in view.shards for one in shard.claims if one.name in mounted)
    return [
        one for one in claims if 0 < _bytes(one.size_actual) < min(wanted_bytes, _bytes(one.size_requested))
    ]


def is_undersized(spec: ClusterSpec, shard: Shard, member: Server) -> bool:
    """Return whether a member's volume has less capacity than the spec requests."""
    return spec.storage is not None and 0 < capacity_bytes(shard, member) < _bytes(spec.storage.size)


def capacity_bytes(shard: Shard, member: Server) -> int:
    """Return the size of a member's volume, or 0 if the member has none."""
    sizes = (one.size_actual or one.size_requested for one in shard.claims if one.name == member.pod.claim)
    return _bytes(next(sizes, "0"))


def provisioned_size(view: ClusterView) -> str:
    """Return `status.volumeSize`, down to which the CRD's rules let a user revert `spec.storage`.

    New storage can be withdrawn until it has reached every member, because any shard may prove too large.
    """
    is_adopted = all(one.pod.claim for shard in view.shards for one in shard.staying)
    on_volumes = (one for one in view.shards if one.master is None or is_adopted)
    claims = (one for shard in on_volumes for one in shard.claims if not one.is_blank)
    sizes = (size for one in claims for size in (one.size_requested, one.size_actual) if size)
    return min(sizes, key=_bytes, default="0")


def attainable_size(view: ClusterView, shard: Shard) -> str:
    """Return the size of a shard's volumes while a quota or a LimitRange refuses their expansion, or "".

    A new claim of the requested size would be refused too, and leave the shard without its replica.
    """
    refused = {one.subject for one in view.seen.api_refusals if any(text in one.text for text in SIZE_LIMITS)}
    sizes = (one.size_requested for one in shard.claims if f"PersistentVolumeClaim {one.name}" in refused)
    return max(sizes, key=_bytes, default="")


def _bytes(size: str) -> int:
    return quantity.bytes_of(size) or 0


def _is_outgrown(spec: ClusterSpec, view: ClusterView, shard: Shard, claim: Claim) -> bool:
    """Return whether a new volume has failed its trial, and the spec now requests a larger one."""
    if spec.storage is None or _bytes(spec.storage.size) <= _bytes(claim.size_requested):
        return False
    users = (one for one in shard.replicas if one.pod.claim == claim.name and is_on_trial(view, shard, one))
    return any(one.status is not None and one.status.write_error for one in users)


def _not_expanded(claim: Claim) -> Blocker:
    return Blocker(
        BlockerReason.VOLUME_NOT_EXPANDED,
        f"Volume {claim.name} still has {claim.size_actual} instead of {claim.size_requested}.",
        "Run `kubectl describe pvc` for the cause, or revert spec.storage.size. If the driver expands only "
        "unmounted volumes, run `kubectl redoubt restart`.",
        claim.shard,
    )


def _reconcile_claim(spec: ClusterSpec, view: ClusterView, claim: Claim, draft: Draft) -> None:
    if spec.storage is None or claim.is_terminating:
        return
    metadata: dict[str, object] = {}
    reasons = []
    meta = view.seen.meta
    if spec.storage.reclaim is Reclaim.DELETE and claim.owner_uid != meta.uid:
        metadata["ownerReferences"] = [objects.owner_reference(meta)]
        reasons.append("spec.storage.reclaim is Delete.")
    elif spec.storage.reclaim is Reclaim.RETAIN and claim.owner_uid:
        metadata["ownerReferences"] = None
        reasons.append(RETAINED)
    if not claim.is_retired and claim.memory != (record := memory_record(spec)):
        metadata["annotations"] = {ANNOTATION_MEMORY: record}
        reasons.append("Recording the memory of the volume's member.")
    patch: dict[str, object] = {"metadata": metadata} if metadata else {}
    # A claim of another class is about to be replaced, and a revert could not undo its expansion.
    can_grow = matches_storage(spec, claim) and not claim.is_retired and claim.phase != "Pending"
    if can_grow and _bytes(spec.storage.size) > _bytes(claim.size_requested) > 0:
        patch["spec"] = {"resources": {"requests": {"storage": spec.storage.size}}}
        reasons.append(f"Expanding the volume from {claim.size_requested} to {spec.storage.size}.")
    if patch:
        because = " ".join(reasons)
        draft.do(PatchClaim(claim.name, claim.uid, claim.resource_version, patch, because), WAITING_S)
