"""Reconcile the owner and the size of each PersistentVolumeClaim.

Only `storage.reclaim: Delete` gives a claim an owner reference. Claims grow and never shrink.
"""

from redoubt_operator.model.actions import PatchClaim
from redoubt_operator.model.observation import Claim
from redoubt_operator.plan.core.draft import WAITING_S, Draft
from redoubt_operator.plan.core.view import ClusterView
from redoubt_operator.plan.manifests import objects
from redoubt_operator.resource import quantity
from redoubt_operator.resource.spec import ClusterSpec, Reclaim


def reconcile_volumes(spec: ClusterSpec, view: ClusterView, draft: Draft) -> None:
    """Patch each PersistentVolumeClaim whose owner or size differs from the spec."""
    for shard in view.shards:
        for claim in (*shard.claims, *(one for one in shard.retired if one.replaced)):
            _reconcile_claim(spec, view, claim, draft)


def _reconcile_claim(spec: ClusterSpec, view: ClusterView, claim: Claim, draft: Draft) -> None:
    if spec.storage is None or claim.is_terminating:
        return
    patch: dict[str, object] = {}
    reasons = []
    meta = view.seen.meta
    if spec.storage.reclaim is Reclaim.DELETE and claim.owner_uid != meta.uid:
        patch["metadata"] = {"ownerReferences": [objects.owner_reference(meta)]}
        reasons.append("spec.storage.reclaim is Delete.")
    elif spec.storage.reclaim is Reclaim.RETAIN and claim.owner_uid:
        patch["metadata"] = {"ownerReferences": None}
        reasons.append("spec.storage.reclaim is Retain.")
    wanted, requested = quantity.bytes_of(spec.storage.size), quantity.bytes_of(claim.size_requested)
    if wanted is not None and requested is not None and wanted > requested and not claim.is_retired:
        patch["spec"] = {"resources": {"requests": {"storage": spec.storage.size}}}
        reasons.append(f"Expanding the volume from {claim.size_requested} to {spec.storage.size}.")
    if patch:
        because = " ".join(reasons)
        draft.do(PatchClaim(claim.name, claim.uid, claim.resource_version, patch, because), WAITING_S)
