"""Decide whether an object belongs to a cluster, and describe the owner of a foreign object.

An object belongs to a cluster if an owner reference has the RedoubtCluster's uid. A name proves nothing,
because two clusters can need the same name. For example, the headless Service of `foo` has the name of the
client Service of `foo-members`. The operator never changes or deletes a foreign object, and reports it as a
blocker. It adopts only an orphan, which has no owner, the expected name and all of the operator's labels.
"""

from base64 import b64encode
from collections.abc import Iterable, Iterator
from typing import Any, Final

from redoubt_operator.model import names
from redoubt_operator.model.observation import ClusterMeta, ForeignObject, Manifest

HELM_RELEASE: Final = "meta.helm.sh/release-name"


def names_wanted(cluster: str, shards: int, services: Iterable[str] = ()) -> dict[str, tuple[str, ...]]:
    """Return the fixed names of a cluster's objects by kind, which excludes Pods and volumes.

    `services` names the Services in addition to the two that every cluster has.
    """
    return {
        "Service": (names.client_service_name(cluster), names.headless_service_name(cluster), *services),
        "ConfigMap": (names.config_map_name(cluster),),
        "PodDisruptionBudget": tuple(names.budget_name(cluster, shard) for shard in range(shards)),
    }


def is_own(manifest: Manifest, meta: ClusterMeta) -> bool:
    """Return whether an object belongs to this RedoubtCluster, and not to an earlier one of the same name."""
    return any(owner.get("uid") == meta.uid for owner in _owners(manifest))


def is_orphan(manifest: Manifest, meta: ClusterMeta) -> bool:
    """Return whether the operator made an object for a cluster of this name, and nothing owns it now."""
    metadata = manifest["metadata"]
    labels = metadata.get("labels") or {}
    # A job Pod lacks the cluster label, which selects members.
    key = {"redoubt": names.LABEL_CLUSTER, names.BACKUP_APP: names.LABEL_INSTANCE}.get(
        labels.get(names.LABEL_APP, "")
    )
    is_generated = labels.get(names.LABEL_MANAGED_BY) == names.FIELD_MANAGER and labels.get(key) == meta.name
    return is_generated and not any(_owners(manifest)) and "deletionTimestamp" not in metadata


def is_own_user_secret(secret: Manifest, user: ClusterMeta) -> bool:
    """Return whether a Secret belongs to a RedoubtUser, or did so before it lost its owner reference."""
    labels = secret["metadata"].get("labels") or {}
    username = b64encode(names.requested_username(user.namespace, user.name).encode()).decode()
    is_generated = labels.get(names.LABEL_MANAGED_BY) == names.FIELD_MANAGER
    is_left = (
        is_generated and not any(_owners(secret)) and (secret.get("data") or {}).get("username") == username
    )
    return is_left or is_own(secret, user)


def is_own_volume(manifest: Manifest, meta: ClusterMeta) -> bool:
    """Return whether a volume belongs to the cluster. A retained volume has no owner, so its label
    decides.
    """
    labels = manifest["metadata"].get("labels") or {}
    return is_own(manifest, meta) or labels.get(names.LABEL_CLUSTER) == meta.name


def is_retained_secret(manifest: Manifest, meta: ClusterMeta) -> bool:
    """Return whether the operator left a Secret without an owner, for any cluster of this name."""
    labels = manifest["metadata"].get("labels") or {}
    expected = {names.LABEL_MANAGED_BY: names.FIELD_MANAGER, names.LABEL_CLUSTER: meta.name}
    return not any(_owners(manifest)) and expected.items() <= labels.items()


def as_foreign(manifest: Manifest, meta: ClusterMeta) -> ForeignObject:
    """Describe an object that the cluster does not own."""
    earlier = any(
        owner.get("kind") == names.KIND and owner.get("name") == meta.name for owner in _owners(manifest)
    )
    return ForeignObject(
        kind=manifest["kind"],
        name=manifest["metadata"]["name"],
        owner=f"belongs to an earlier {names.KIND} {meta.name}" if earlier else _describe_owner(manifest),
        is_leaving=earlier or "deletionTimestamp" in manifest["metadata"],
        is_orphan=is_orphan(manifest, meta),
    )


def _describe_owner(manifest: Manifest) -> str:
    """Describe an object's owner or creator, to complete a sentence that begins with the object."""
    metadata = manifest["metadata"]
    for owner in _owners(manifest):
        return f"belongs to {owner.get('kind')} {owner.get('name')}"
    if release := (metadata.get("annotations") or {}).get(HELM_RELEASE):
        return f"belongs to Helm release {release}"
    if manager := (metadata.get("labels") or {}).get(names.LABEL_MANAGED_BY):
        return f"has no owner and is managed by {manager}"
    for entry in metadata.get("managedFields") or ():
        return f"has no owner and was created by {entry.get('manager')}"
    return "has no owner"


def _owners(manifest: Manifest) -> Iterator[dict[str, Any]]:
    """Yield the owner references, the controller first."""
    owners = manifest["metadata"].get("ownerReferences") or []
    yield from sorted(owners, key=lambda owner: not owner.get("controller"))
