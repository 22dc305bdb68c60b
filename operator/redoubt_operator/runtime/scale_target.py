"""Set `spec.shards` to its default in a cluster that a HorizontalPodAutoscaler or KEDA targets.

The API server cannot read the scale subresource while `spec.shards` is unset. A CRD default cannot depend on
the topology, so the reconciler calls this module instead. Clusters without an autoscaler stay untouched: the
operator would own the field, and a later server-side apply of `shards` would conflict.
"""

import logging
from typing import Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import CLUSTERS, Json, Resource
from redoubt_operator.model.names import ANNOTATION_PAUSED, FIELD_MANAGER, KIND, Key
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.topology import Topology

log = logging.getLogger(__name__)

AUTOSCALERS: Final = (
    # KEDA reads the scale subresource before it creates its HorizontalPodAutoscaler.
    Resource("keda.sh/v1alpha1", "ScaledObject", "scaledobjects"),
    Resource("autoscaling/v2", "HorizontalPodAutoscaler", "horizontalpodautoscalers"),
)


async def prepare_scale_target(kube: Kube, key: Key, manifest: Json) -> None:
    """Make the scale subresource readable if an autoscaler needs it. The next reconcile retries a failure."""
    try:
        if _lacks_shards(manifest) and await _has_autoscaler(kube, key):
            await _set_default_shards(kube, key)
    except ApiError as error:
        log.warning("Cannot prepare the scale subresource", extra={"cluster": str(key), "error": str(error)})


def _lacks_shards(manifest: Json) -> bool:
    spec = manifest.get("spec") or {}
    is_paused = (manifest["metadata"].get("annotations") or {}).get(ANNOTATION_PAUSED) == "true"
    return "shards" not in spec and spec.get("topology") != Topology.REPLICATED and not is_paused


async def _has_autoscaler(kube: Kube, key: Key) -> bool:
    for resource in AUTOSCALERS:
        try:
            autoscalers = await kube.list_objects(resource, key.namespace, {})
        except ApiError as error:
            if error.is_not_found:  # KEDA is not installed.
                continue
            raise
        targets = (one["spec"]["scaleTargetRef"] for one in autoscalers)
        if any((one.get("kind"), one["name"]) == (KIND, key.name) for one in targets):
            return True
    return False


async def _set_default_shards(kube: Kube, key: Key) -> None:
    """Write the default, guarded by a fresh resourceVersion so that a user's value is never overwritten."""
    live = await kube.get(CLUSTERS, key.namespace, key.name, is_live=True)
    if live is None or not _lacks_shards(live):
        return
    scale = {
        "metadata": {"resourceVersion": live["metadata"]["resourceVersion"]},
        "spec": {"replicas": ClusterSpec().shards},
    }
    await kube.request(
        "PATCH",
        CLUSTERS,
        key.namespace,
        key.name,
        "scale",
        query=[("fieldManager", FIELD_MANAGER)],
        body=scale,
        content_type="application/merge-patch+json",
    )
    log.info("Set spec.shards to its default for an autoscaler", extra={"cluster": str(key)})
