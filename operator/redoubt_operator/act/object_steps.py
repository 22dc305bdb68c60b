"""Create, patch and delete the Kubernetes objects of a cluster.

Patches and deletions are guarded by uid, and by resourceVersion where the action has one. They never touch an
object that has taken the name of the observed object.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Final, assert_never

from redoubt_operator.act.limit_ranges import fit_to_namespace
from redoubt_operator.act.pull_secrets import with_pull_secrets
from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import BUDGETS, CLAIMS, PODS, SERVICES, resource_of
from redoubt_operator.model.actions import (
    AnnotatePod,
    CreateClaim,
    CreatePod,
    DeleteBudget,
    DeleteClaim,
    DeletePod,
    DeleteService,
    LabelPod,
    PatchClaim,
    PatchMetadata,
    ResizePod,
)
from redoubt_operator.model.names import (
    ANNOTATION_RESIZE,
    CONTAINER,
    REFUSED,
)
from redoubt_operator.model.observation import (
    Certificates,
    ClusterMeta,
    ForeignObject,
    Manifest,
    Observation,
    Unknown,
)
from redoubt_operator.observe.ownership import as_foreign, is_own, is_own_volume
from redoubt_operator.plan.rollout.quota_usage import fits_after_removal
from redoubt_operator.plan.rollout.surge_capacity import QUOTA_EXCEEDED

log = logging.getLogger(__name__)

# The API has no resize subresource (Kubernetes before 1.33), or cannot resize this Pod. Replacing the Pod may
# work.
CANNOT_RESIZE: Final = frozenset({400, 404, 405, 422})


class NameTaken(Exception):
    """A Pod or volume cannot be created, because another owner's object has its name."""

    def __init__(self, foreign: ForeignObject) -> None:
        super().__init__(f"{foreign.kind} {foreign.name} exists and {foreign.owner}")
        self.foreign = foreign


async def create_object(
    kube: Kube, action: CreateClaim | CreatePod, meta: ClusterMeta, pull_secrets: Sequence[str] = ()
) -> bool:
    """Create a member's Pod or volume. Raises NameTaken if another owner's object has the name."""
    fitted = await fit_to_namespace(kube, action.manifest)
    if await kube.create(await with_pull_secrets(kube, fitted, pull_secrets)):
        return True
    resource, is_ours = (PODS, is_own) if isinstance(action, CreatePod) else (CLAIMS, is_own_volume)
    name = action.manifest["metadata"]["name"]
    live = await kube.get(resource, meta.namespace, name, is_live=True)
    if live is not None and not is_ours(live, meta):
        raise NameTaken(as_foreign(live, meta))
    return False


async def delete_object(
    kube: Kube, action: DeletePod | DeleteClaim | DeleteBudget | DeleteService, meta: ClusterMeta
) -> bool:
    """Delete the object that was observed. Return False if the object is already gone."""
    if isinstance(action, DeletePod) and action.replacement is not None:
        await dry_run_replacement(kube, action, action.replacement)
    match action:
        case DeletePod(uses_eviction=True):
            return await kube.evict(meta.namespace, action.pod, action.uid)
        case DeletePod():
            return await kube.delete(
                PODS,
                meta.namespace,
                action.pod,
                action.uid,
                action.resource_version,
                action.grace_period_s,
            )
        case DeleteClaim():
            return await kube.delete(
                CLAIMS, meta.namespace, action.claim, action.uid, action.resource_version
            )
        case DeleteBudget():
            return await kube.delete(BUDGETS, meta.namespace, action.budget, action.uid)
        case DeleteService():
            return await kube.delete(SERVICES, meta.namespace, action.service, action.uid)
    assert_never(action)


async def dry_run_replacement(kube: Kube, action: DeletePod, replacement: Manifest) -> None:
    """Raise ApiError if the API server would reject the replacement even after the deletion."""
    namespace = replacement["metadata"]["namespace"]
    if action.replacement_claim is not None:
        await kube.request(
            "POST", CLAIMS, namespace, query=[("dryRun", "All")], body=action.replacement_claim
        )
    try:
        await kube.request("POST", PODS, namespace, query=[("dryRun", "All")], body=replacement)
    except ApiError as error:
        # The API server checks the quota and the name last. The old Pod frees the name and its own usage.
        if error.is_conflict:
            return
        if QUOTA_EXCEEDED not in error.api_message:
            raise
        if not action.is_spare and not await makes_room(kube, namespace, action.pod, error):
            raise


async def makes_room(kube: Kube, namespace: str, pod: str, error: ApiError) -> bool:
    """Return False if a quota would still reject the new Pod after the removal of the existing `pod`."""
    live = await kube.get(PODS, namespace, pod)
    return live is None or fits_after_removal(error.api_message, live)


async def resize_pod(kube: Kube, action: ResizePod, meta: ClusterMeta) -> None:
    """Resize a Pod in place, or annotate the Pod for replacement if the API cannot resize it."""
    containers = [{"name": CONTAINER, "resources": action.resources}]
    patch = {"metadata": {"uid": action.uid}, "spec": {"containers": containers}}
    try:
        await kube.merge_patch(PODS, meta.namespace, action.pod, patch, "resize")
    except ApiError as error:
        # A quota or a policy would refuse a new Pod too, after the old Pod was deleted.
        has_no_right = error.status == 403 and " cannot patch " in error.api_message
        if error.status not in CANNOT_RESIZE and not has_no_right and not error.is_node_unsuitable:
            raise
        log.info("Pod %s cannot be resized in place and will be replaced: %s", action.pod, error.api_message)
        marked = {ANNOTATION_RESIZE: f"{action.revision} {REFUSED}"}
        await patch_object(kube, AnnotatePod(action.pod, action.uid, marked, action.because), meta)


async def patch_object(
    kube: Kube, action: LabelPod | AnnotatePod | PatchClaim | PatchMetadata, meta: ClusterMeta
) -> None:
    """Merge-patch an object, guarded by uid."""
    match action:
        case AnnotatePod():
            patch = {"metadata": {"uid": action.uid, "annotations": dict(action.annotations)}}
            await kube.merge_patch(PODS, meta.namespace, action.pod, patch)
        case LabelPod():
            patch = {"metadata": {"uid": action.uid, "labels": dict(action.labels)}}
            await kube.merge_patch(PODS, meta.namespace, action.pod, patch)
        case PatchMetadata(manifest=manifest):
            await kube.merge_patch(
                resource_of(manifest), meta.namespace, manifest["metadata"]["name"], manifest
            )
        case PatchClaim():
            metadata = {
                **(action.patch.get("metadata") or {}),
                "uid": action.uid,
                "resourceVersion": action.resource_version,
            }
            patch = {**action.patch, "metadata": metadata}
            await kube.merge_patch(CLAIMS, meta.namespace, action.claim, patch)


def live_object(seen: Observation, manifest: Manifest) -> Manifest | None:
    """Return the observed object that the cluster owns under a manifest's name, or None."""
    kinds = {"Service": seen.services, "ConfigMap": seen.config_maps, "PodDisruptionBudget": seen.budgets}
    if manifest["kind"] == "Certificate" and isinstance(seen.certificates, Certificates):
        return None if seen.certificates.issuance is None else seen.certificates.issuance.live
    kinds["TLSRoute"] = seen.routes or ()
    objects = kinds.get(manifest["kind"])
    if objects is None or isinstance(objects, Unknown):
        return None
    name = manifest["metadata"]["name"]
    return next((one for one in objects if one["metadata"]["name"] == name), None)
