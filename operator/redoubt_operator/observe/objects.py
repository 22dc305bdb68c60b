"""Read the Kubernetes objects of a cluster.

A failed request becomes `Unknown`, never an empty list. An object that the cluster's label does not find is
read by name, because another owner's object may have that name.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import (
    ENDPOINT_SLICES,
    SECRETS,
    Json,
    Resource,
)
from redoubt_operator.model.names import (
    LABEL_SERVICE,
    Key,
    cluster_selector,
)
from redoubt_operator.model.observation import (
    ClusterMeta,
    ForeignObject,
    Pod,
    Seen,
    Unknown,
)
from redoubt_operator.observe import projection
from redoubt_operator.observe.ownership import as_foreign, is_own
from redoubt_operator.resource import references


async def or_unknown[T](request: Awaitable[T]) -> Seen[T]:
    """Await an API request, and return `Unknown` if the request fails."""
    try:
        return await request
    except ApiError as error:
        return Unknown(str(error), time.time())


async def read_secret(kube: Kube, namespace: str, name: str) -> Seen[Json | None]:
    """Read a Secret that a spec names. A malformed name means a missing Secret, so that repairs continue."""
    if not references.OBJECT.matches(name):
        return None
    return await or_unknown(kube.get(SECRETS, namespace, name))


async def list_labelled[T](
    kube: Kube, resource: Resource, key: Key, project: Callable[[Json], T], *, is_live: bool = False
) -> Seen[tuple[T, ...]]:
    """List and project the objects that have the cluster's label, sorted by name."""
    labels = cluster_selector(key.name)
    items = await or_unknown(kube.list_objects(resource, key.namespace, labels, is_live=is_live))
    if isinstance(items, Unknown):
        return items
    items.sort(key=lambda item: str(item["metadata"]["name"]))
    # The items of a list response have no apiVersion or kind.
    return tuple(
        project({"apiVersion": resource.api_version, "kind": resource.kind} | item) for item in items
    )


async def split_by_owner(
    kube: Kube,
    resource: Resource,
    meta: ClusterMeta,
    labelled: Seen[tuple[Json, ...]],
    wanted: Mapping[str, tuple[str, ...]],
) -> tuple[Seen[tuple[Json, ...]], tuple[ForeignObject, ...]]:
    """Return the cluster's own objects of a kind, and the foreign objects that have a wanted name."""
    if isinstance(labelled, Unknown):
        return labelled, ()
    found = {one["metadata"]["name"]: one for one in labelled}
    missing = [name for name in wanted[resource.kind] if name not in found]
    asked = (or_unknown(kube.get(resource, meta.namespace, name)) for name in missing)
    for name, one in zip(missing, await asyncio.gather(*asked), strict=True):
        if isinstance(one, Unknown):
            return one, ()
        if one is not None:
            found[name] = one
    foreign = (found[name] for name in wanted[resource.kind] if name in found)
    return (
        tuple(one for _, one in sorted(found.items()) if is_own(one, meta)),
        tuple(as_foreign(one, meta) for one in foreign if not is_own(one, meta)),
    )


async def observe_endpoints(
    kube: Kube, manifest: Json, pods: Seen[tuple[Pod, ...]], services: tuple[str, ...]
) -> Seen[Mapping[str, frozenset[str]] | None]:
    """Return the Pod uids behind each Service. Sends requests only while the cluster is not Ready."""
    is_awaited = not isinstance(pods, Unknown) and any(pod.is_ready for pod in pods)
    if not is_awaited or projection.is_condition_true(manifest, "Ready"):
        return None
    namespace = manifest["metadata"]["namespace"]

    async def endpoints_of(service: str) -> frozenset[str] | ApiError:
        try:
            slices = await kube.list_objects(ENDPOINT_SLICES, namespace, {LABEL_SERVICE: service})
        except ApiError as error:
            # Raising here would leave the other requests running and retrying.
            return error
        return projection.endpoints(slices)

    found: dict[str, frozenset[str]] = {}
    for service, pods_named in zip(services, await asyncio.gather(*map(endpoints_of, services)), strict=True):
        if isinstance(pods_named, ApiError):
            # Roles from earlier releases lack this permission, so a retry would not help.
            return Unknown(str(pods_named), time.time()) if pods_named.is_transient else None
        found[service] = pods_named
    return found
