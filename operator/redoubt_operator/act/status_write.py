"""Write a cluster's status by compare-and-set.

The status holds the tie-breaker's decision. A former leader that resumes after a pause, or a reconcile that
read from a lagging cache, must not replace that decision with another one of the same version.
"""

from collections.abc import Mapping
from typing import Any

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import CLUSTERS, Json


async def replace_status(kube: Kube, manifest: Json, status: Mapping[str, Any]) -> Json:
    """Replace the status that `manifest` has, and return the stored resource.

    Raises ApiError if the resource has another status by now.
    """
    meta = manifest["metadata"]
    identity = meta["namespace"], meta["name"], meta["uid"]
    try:
        return await kube.apply_status(*identity, status, version=meta["resourceVersion"])
    except ApiError as error:
        # An edit of the spec or of an annotation also changes the resourceVersion.
        live = (
            await kube.get(CLUSTERS, meta["namespace"], meta["name"], is_live=True)
            if error.is_conflict
            else None
        )
        if live is None or live.get("status") != manifest.get("status"):
            raise
        return await kube.apply_status(*identity, status, version=live["metadata"]["resourceVersion"])
