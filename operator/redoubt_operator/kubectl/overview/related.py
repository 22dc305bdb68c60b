"""List the RedoubtUsers, RedoubtBackups and RedoubtBackupSchedules that refer to a cluster.

These resources only add to a status page, so a failed list becomes a note and never an error. The plugin
lists with the user's permissions, and the console with the operator's.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, replace
from http import HTTPStatus
from typing import Final

from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import BACKUPS, SCHEDULES, USERS, Json, Resource
from redoubt_operator.kubectl.untrusted_text import readable
from redoubt_operator.model.names import Key
from redoubt_operator.plan.core.messages import abridged, named, sentences
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.spec_in_effect import spec_in_effect

ALL_NAMESPACES: Final = ("",)
CONCURRENT_LISTS_MAX: Final = 8  # A user policy can name 100 namespaces.
ANY_NAMESPACE: Final = "*"  # In `spec.userPolicy.namespaces`.


@dataclass(frozen=True, slots=True)
class Listing:
    """The resources of one kind. If `note` is set, the note explains why resources may be missing."""

    items: tuple[Json, ...] = ()
    note: str = ""
    is_forbidden: bool = False


@dataclass(frozen=True, slots=True)
class Related:
    """The resources that refer to one cluster."""

    users: Listing = Listing()
    backups: Listing = Listing()
    schedules: Listing = Listing()


async def read_related(kube: Kube, cluster: Key, user_namespaces: Sequence[str]) -> Related:
    """List a cluster's backups and schedules, and its RedoubtUsers in `user_namespaces`."""
    own = (cluster.namespace,)
    found = await asyncio.gather(
        _list(kube, USERS, cluster, user_namespaces),
        _list(kube, BACKUPS, cluster, own),
        _list(kube, SCHEDULES, cluster, own),
    )
    return Related(*found)


async def read_related_as_user(kube: Kube, manifest: Json) -> Related:
    """List a cluster's resources for a person, who may have access to some namespaces only."""
    cluster = Key(manifest["metadata"]["namespace"], manifest["metadata"]["name"])
    related = await read_related(kube, cluster, ALL_NAMESPACES)
    if not related.users.is_forbidden:
        return related
    # The cluster accepts users only from the namespaces in its policy, so these lists miss no active user.
    spec, _ = spec_in_effect(manifest)
    accepted = set(spec.user_policy.namespaces or ()) if isinstance(spec, ClusterSpec) else set()
    users = await _list(kube, USERS, cluster, sorted({cluster.namespace, *accepted} - {ANY_NAMESPACE}))
    if ANY_NAMESPACE in accepted and not users.note:
        users = replace(users, note=related.users.note)
    return replace(related, users=users)


async def _list(kube: Kube, resource: Resource, cluster: Key, namespaces: Sequence[str]) -> Listing:
    gate = asyncio.Semaphore(CONCURRENT_LISTS_MAX)
    items: list[Json] = []
    errors: dict[str, ApiError] = {}

    async def read(namespace: str) -> None:
        # Read from the watch cache, and only once: retries would delay the status during an outage.
        cached = [("resourceVersion", "0")]
        try:
            async with gate:
                answer = await kube.request("GET", resource, namespace, query=cached, attempts=1)
        except ApiError as error:
            errors[namespace] = error
        else:
            items.extend(one for one in answer.get("items") or () if _cluster_of(one) == cluster)

    await asyncio.gather(*map(read, namespaces))
    kept = [_trimmed(one) for one in items if "deletionTimestamp" not in one["metadata"]]
    kept.sort(key=lambda one: (one["metadata"]["namespace"], one["metadata"]["name"]))
    is_forbidden = bool(errors) and all(one.status == HTTPStatus.FORBIDDEN for one in errors.values())
    return Listing(tuple(kept), readable(_note(resource, errors)), is_forbidden)


def _cluster_of(resource: Json) -> Key:
    """Return the cluster of a user, a backup or a schedule."""
    spec = resource.get("spec") or {}
    spec = spec.get("backup") or spec
    return Key(spec.get("clusterNamespace") or resource["metadata"]["namespace"], spec.get("clusterName", ""))


def _trimmed(resource: Json) -> Json:
    """Return a resource without control characters, and without the bulky metadata that no page shows."""
    bulky = ("managedFields", "annotations")
    metadata = {name: value for name, value in resource["metadata"].items() if name not in bulky}
    trimmed: Json = readable(resource | {"metadata": metadata, "status": resource.get("status") or {}})
    return trimmed


def _note(resource: Resource, errors: dict[str, ApiError]) -> str:
    """Explain the failed lists. `errors` has the error of each namespace."""
    if not errors:
        return ""
    namespaces = sorted(errors)
    other = next((errors[one] for one in namespaces if errors[one].status != HTTPStatus.FORBIDDEN), None)
    if other is None:
        where = named("namespace", namespaces) if all(namespaces) else "all namespaces"
        return f"No permission to list {resource.kind}s in {where}."
    if other.is_kind_unknown:
        return f"The {resource.kind} CRD is not installed."
    return sentences(f"Cannot list {resource.kind}s: {abridged(other.api_message or other.message)}")
