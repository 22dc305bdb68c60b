"""Delete the PersistentVolumeClaims of a storage request that was withdrawn before it took effect.

The class and the size of a pending claim are immutable, so only a new claim can follow a corrected spec.
A claim that was never bound has no data. The deletion depends on the claim's resourceVersion, and therefore
fails if Kubernetes binds the claim first.
"""

from redoubt_operator.model.actions import DeleteClaim
from redoubt_operator.model.observation import Claim, Unknown
from redoubt_operator.plan.core.draft import WAITING_S, Draft, pod_deletion
from redoubt_operator.plan.core.view import ClusterView, Shard, matches_storage
from redoubt_operator.resource import quantity
from redoubt_operator.resource.spec import ClusterSpec


def delete_unused_claims(spec: ClusterSpec, view: ClusterView, shard: Shard, draft: Draft) -> bool:
    """Delete the unwanted blank claims of a shard, with their Pods. Return whether there are any."""
    fallback = view.fallback_for(shard.index)
    # The claim of a running Pod is bound, even if the list of claims lags behind.
    in_use = {one.pod.claim for one in shard.servers if one.pod.node}
    unused = [
        one
        for one in shard.claims
        if one.is_blank and not one.is_terminating and one.name not in in_use
        if not _is_requested(spec, one) and not (fallback and _is_requested(fallback.spec, one))
    ]
    for claim in unused:
        why = "was never bound and does not match spec.storage"
        because = f"Deleted PersistentVolumeClaim {claim.name}, which {why}."
        draft.do(DeleteClaim(claim.name, claim.uid, claim.resource_version, because, shard.index), WAITING_S)
        for server in shard.staying:
            if server.pod.claim == claim.name:
                because = f"Deleted Pod {server.pod.name}, whose PersistentVolumeClaim {why}."
                draft.do(pod_deletion(server, because, grace_period_s=0), WAITING_S)
    return bool(unused)


def delete_claims_without_shard(view: ClusterView, draft: Draft) -> None:
    """Delete the blank claims of a scale-out that was reverted before their shard had a Pod."""
    claims = () if isinstance(view.seen.claims, Unknown) else view.seen.claims
    for one in claims:
        is_beyond = one.shard is not None and one.shard >= len(view.shards)
        if is_beyond and one.is_blank and one.request and not one.is_terminating:
            because = f"Deleted PersistentVolumeClaim {one.name}, which was never bound and has no shard."
            draft.do(DeleteClaim(one.name, one.uid, one.resource_version, because), WAITING_S)


def _is_requested(spec: ClusterSpec, claim: Claim) -> bool:
    """Return whether the spec would create the same claim again."""
    if spec.storage is None:
        return False
    # Only the record shows whether the class is a default, or whether a webhook has changed the request.
    if claim.request:
        return claim.request == spec.storage.request
    return matches_storage(spec, claim) and quantity.same(claim.size_requested, spec.storage.size)
