"""Fit a job Pod into the namespace's LimitRanges.

LimitRanges are read only for a new Pod, so an ordinary reconcile sends no additional request.
"""

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import LIMIT_RANGES
from redoubt_operator.model.observation import Manifest
from redoubt_operator.plan.manifests.job_resources import DEFAULTED, within_limit_ranges


async def fit_to_namespace(kube: Kube, manifest: Manifest) -> Manifest:
    """Adjust the default resources of a job Pod. Return any other object unchanged."""
    metadata = manifest["metadata"]
    if DEFAULTED not in metadata.get("annotations", {}):
        return manifest
    try:
        return within_limit_ranges(manifest, await kube.list_objects(LIMIT_RANGES, metadata["namespace"], {}))
    except ApiError as error:
        if error.is_transient:
            raise
        return manifest  # Roles from earlier releases lack the permission.
