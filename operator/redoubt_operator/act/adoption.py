"""Give a cluster back the objects that have lost their owner reference.

A namespace restore, as with Velero, and `kubectl delete --cascade=orphan` leave such objects. The reconciler
adopts them before it plans, because the planner would take a half-adopted cluster for a damaged one.
observe/ownership.py decides what counts as an orphan.

Source: the ControllerRefManager of Kubernetes, which also rereads the owner before it adopts.
"""

import logging
from typing import Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import (
    BUDGETS,
    CERTIFICATES,
    CLUSTERS,
    CONFIG_MAPS,
    PODS,
    ROUTES,
    SECRETS,
    SERVICES,
    Json,
    Resource,
)
from redoubt_operator.model import names
from redoubt_operator.model.observation import ClusterMeta, JobPod, Observation, Unknown
from redoubt_operator.observe.ownership import is_orphan, is_own
from redoubt_operator.plan.manifests.objects import owner_reference

log = logging.getLogger(__name__)

# To change an owner reference on OpenShift, the operator needs the permission to delete each of these kinds.
KINDS: Final = {one.kind: one for one in (SECRETS, CERTIFICATES, CONFIG_MAPS, SERVICES, ROUTES, BUDGETS)}


async def adopt_orphans(kube: Kube, seen: Observation) -> list[str]:
    """Adopt the cluster's orphans, and return their descriptions. Without orphans, send no request."""
    meta, candidates = seen.meta, _candidates(seen)
    if not candidates or meta.annotations.get(names.ANNOTATION_PAUSED) == "true":
        return []
    # The garbage collector would delete an object whose new owner is already gone.
    owner = await kube.get(CLUSTERS, meta.namespace, meta.name, is_live=True)
    if owner is None or owner["metadata"]["uid"] != meta.uid or "deletionTimestamp" in owner["metadata"]:
        return []
    adopted = []
    for resource, name in candidates:
        try:
            if await _adopt(kube, meta, resource, name):
                adopted.append(f"{resource.kind} {name}")
        except ApiError as error:
            if error.is_transient or error.is_conflict:
                raise
            log.warning("Cannot adopt %s %s/%s: %s", resource.kind, meta.namespace, name, error)
    return adopted


def _candidates(seen: Observation) -> list[tuple[Resource, str]]:
    cluster = seen.meta.name
    found = [(KINDS[one.kind], one.name) for one in seen.foreign if one.is_orphan and one.kind in KINDS]
    for pod in () if isinstance(seen.pods, Unknown) else seen.pods:
        # A copy from `kubectl debug` has a member's labels, but another name.
        if (
            not pod.owner_uid
            and pod.revision
            and pod.name == names.pod_name(cluster, pod.shard or 0, pod.serial or 0)
        ):
            found.append((PODS, pod.name))
    found += [
        (PODS, one.name)
        for one in (seen.archive, seen.restore)
        if isinstance(one, JobPod) and not one.owner_uid
    ]
    # These cause no name conflict. They come first, so that a crash leaves a reason to come back.
    optional = [
        (SECRETS, names.auth_secret_name(cluster)),
        (SECRETS, names.connection_secret_name(cluster)),
        (SERVICES, names.primary_service_name(cluster)),
    ]
    return list(dict.fromkeys([*optional, *found])) if found else []


async def _adopt(kube: Kube, meta: ClusterMeta, resource: Resource, name: str) -> bool:
    live = await kube.get(resource, meta.namespace, name, is_live=True)
    if live is None or not is_orphan(live, meta):
        return False
    owner: Json = owner_reference(meta)
    if resource is ROUTES:
        service = await kube.get(SERVICES, meta.namespace, name, is_live=True)
        if service is None or not is_own(service, meta):
            return False
        owner = {"apiVersion": "v1", "kind": "Service", "name": name, "uid": service["metadata"]["uid"]}
    preconditions = {key: live["metadata"][key] for key in ("uid", "resourceVersion")}
    await kube.merge_patch(
        resource, meta.namespace, name, {"metadata": {**preconditions, "ownerReferences": [owner]}}
    )
    return True
