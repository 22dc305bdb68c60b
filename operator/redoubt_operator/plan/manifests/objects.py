"""Build the ConfigMap, the password Secret, the PodDisruptionBudgets and the PersistentVolumeClaims.

Every object has the cluster's labels and a controller owner reference, so the garbage collector deletes the
objects and no finalizer is needed. A volume has the reference only with `storage.reclaim: Delete`.
"""

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Any, Final

from redoubt_operator.model import names
from redoubt_operator.model.certificate import CA_BUNDLE, CERTIFICATE, KEY
from redoubt_operator.model.custom_metadata import with_metadata
from redoubt_operator.model.observation import ClusterMeta, Manifest, Observation, Unknown
from redoubt_operator.model.selector_tags import is_tag
from redoubt_operator.plan.manifests.volume_memory import memory_record
from redoubt_operator.resource import directives
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.storage import Reclaim
from redoubt_operator.resource.tls import phase_directives
from redoubt_operator.resource.topology import PROTOCOL, topology_directives

CONFIG_PATH: Final = "/etc/redoubt"
CONFIG_FILE: Final = "redoubt.conf"
AUTH_PATH: Final = "/etc/redoubt-auth"
TLS_CONFIG_FILE: Final = "redoubt-tls.conf"  # Only Pods with a certificate can start with this file.
TLS_PATH: Final = "/etc/redoubt-tls"

EMPTY: Final = '""'  # An empty value in redis.conf.
_CERTIFICATE_FILES: Final = {
    "tls-cert-file": f"{TLS_PATH}/{CERTIFICATE}",
    "tls-key-file": f"{TLS_PATH}/{KEY}",
    "tls-ca-cert-file": f"{TLS_PATH}/{CA_BUNDLE}",
}


def owner_reference(meta: ClusterMeta) -> dict[str, Any]:
    """Return the owner reference that ties an object to its cluster."""
    return {
        "apiVersion": names.API_VERSION,
        "kind": names.KIND,
        "name": meta.name,
        "uid": meta.uid,
        "controller": True,
    }


def config_map(
    spec: ClusterSpec,
    meta: ClusterMeta,
    unknown: Collection[str] = (),
    unsettled: Collection[str] = (),
    live: Manifest | None = None,
    further: Mapping[str, str] | None = None,
) -> Manifest:
    """Build the ConfigMap with redis.conf.

    Directives in `unknown` are omitted, because a server does not start with an unknown directive. One typo
    would otherwise take down the cluster at the next restarts. Directives in `unsettled` keep their line from
    the `live` ConfigMap, or else their value without `spec.config`. `further` adds other directives that the
    running servers have received.
    """
    written = str(((live or {}).get("data") or {}).get(CONFIG_FILE, ""))
    of_topology = {**topology_directives(meta.name, spec.topology), **(further or {})}
    own = {**directives.directives(replace(spec, config={})), **of_topology}
    kept = {name: f"{name} {value or EMPTY}" for name, value in own.items()}
    kept |= {line.partition(" ")[0]: line for line in written.splitlines()}
    lines = [
        kept.get(name, "") if name in unsettled else f"{name} {value or EMPTY}"
        for name, value in {**directives.directives(spec), **of_topology}.items()
        if name == PROTOCOL or name not in unknown
    ]
    data = {CONFIG_FILE: "\n".join(line for line in lines if line) + "\n"}
    if spec.tls.phase:
        encrypted = {**phase_directives(spec.tls, spec.tls.phase), **_CERTIFICATE_FILES}
        lines = [line for line in lines if line.partition(" ")[0] not in encrypted]
        lines += [f"{name} {value}" for name, value in encrypted.items()]
        data[TLS_CONFIG_FILE] = "\n".join(line for line in lines if line) + "\n"
    return owned_object("v1", "ConfigMap", names.config_map_name(meta.name), meta, {"data": data})


def redis_conf_lines(seen: Observation) -> list[str]:
    """Return the lines of the observed redis.conf."""
    maps = () if isinstance(seen.config_maps, Unknown) else seen.config_maps
    own = (one for one in maps if one["metadata"]["name"] == names.config_map_name(seen.meta.name))
    return next((str((one.get("data") or {}).get(CONFIG_FILE, "")).splitlines() for one in own), [])


def auth_secret(meta: ClusterMeta) -> Manifest:
    """Build the generated Secret without its password, which the executor generates."""
    return owned_object("v1", "Secret", names.auth_secret_name(meta.name), meta, {"type": "Opaque"})


def auth_secret_name(spec: ClusterSpec, meta: ClusterMeta) -> str:
    """Return the name of the password Secret: `spec.auth.secretName`, or else the generated name."""
    return spec.auth.secret_name or names.auth_secret_name(meta.name)


def retains_secrets(spec: ClusterSpec) -> bool:
    """Return whether to keep the password and the CA for a cluster that is recreated on retained volumes."""
    return spec.storage is not None and spec.storage.reclaim is Reclaim.RETAIN


def disruption_budget(meta: ClusterMeta, shard: int, available_min: int) -> Manifest:
    """Build the PodDisruptionBudget of a shard.

    The budget uses an integer minAvailable. Kubernetes would compute maxUnavailable from the scale
    subresource, which counts shards.
    """
    spec = {
        "minAvailable": available_min,
        "unhealthyPodEvictionPolicy": "IfHealthyBudget",
        "selector": {"matchLabels": names.shard_selector(meta.name, shard)},
    }
    manifest = owned_object(
        "policy/v1", "PodDisruptionBudget", names.budget_name(meta.name, shard), meta, {"spec": spec}
    )
    manifest["metadata"]["labels"][names.LABEL_SHARD] = str(shard)
    return manifest


def claim(spec: ClusterSpec, meta: ClusterMeta, shard: int, serial: int, size: str = "") -> Manifest:
    """Build the PersistentVolumeClaim of one member from `spec.storage`, optionally with another size."""
    assert spec.storage is not None
    wanted: dict[str, Any] = {
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": size or spec.storage.size}},
    }
    if spec.storage.class_name is not None:
        wanted["storageClassName"] = spec.storage.class_name
    manifest = owned_object(
        "v1",
        "PersistentVolumeClaim",
        names.volume_name(meta.name, shard, serial),
        meta,
        {"spec": wanted},
    )
    label_member(manifest, shard, serial)
    manifest["metadata"]["annotations"] = {
        names.ANNOTATION_BOOTSTRAP: names.NOT_BOOTSTRAPPED,
        names.ANNOTATION_MEMORY: memory_record(spec),
        names.ANNOTATION_REQUEST: spec.storage.request,
    }
    # Argo CD before version 3 tracks an application's objects by this label. Argo CD would prune an ownerless
    # volume that has the label, including the data.
    del manifest["metadata"]["labels"][names.LABEL_INSTANCE]
    if spec.storage.reclaim is Reclaim.RETAIN:
        del manifest["metadata"]["ownerReferences"]
    return with_metadata(manifest, spec.object_metadata.persistent_volume_claims.custom)


def contains(live: Any, wanted: Any) -> bool:
    """Return whether `live` contains every field of `wanted`.

    Additional fields are ignored, except for Redoubt's own labels in a selector. With those labels, a Service
    would keep selecting a single Pod.
    """
    if live == wanted:  # The common case, and a fast one.
        return True
    if isinstance(wanted, Mapping):
        return (
            isinstance(live, Mapping)
            and all(
                name in live
                # Kubernetes appends the second IP family of a dual-stack Service.
                and contains(live[name][: len(value)] if name == "ipFamilies" else live[name], value)
                and not (name == "selector" and _is_narrower(live[name], value))
                for name, value in wanted.items()
            )
        )
    if isinstance(wanted, list | tuple):
        return (
            isinstance(live, list | tuple)
            and len(live) == len(wanted)
            and all(contains(one, other) for one, other in zip(live, wanted, strict=True))
        )
    return False


def _is_narrower(live: Mapping[str, Any], wanted: Mapping[str, Any]) -> bool:
    """Return whether a live selector has Redoubt labels that the wanted selector lacks."""
    return any(name.startswith(f"{names.GROUP}/") or is_tag(name) for name in live.keys() - wanted.keys())


def owned_object(
    api: str, kind: str, name: str, meta: ClusterMeta, body: Mapping[str, Any]
) -> dict[str, Any]:
    """Build an object with the cluster's labels and owner reference, and the top-level fields in `body`."""
    return {
        "apiVersion": api,
        "kind": kind,
        "metadata": {
            "name": name,
            "namespace": meta.namespace,
            "labels": {
                names.LABEL_APP: "redoubt",
                names.LABEL_INSTANCE: meta.name,
                names.LABEL_MANAGED_BY: "redoubt-operator",
                names.LABEL_CLUSTER: meta.name,
            },
            "ownerReferences": [owner_reference(meta)],
        },
        **body,
    }


def label_member(manifest: dict[str, Any], shard: int, serial: int) -> None:
    """Add the shard and serial labels of a member."""
    manifest["metadata"]["labels"].update({names.LABEL_SHARD: str(shard), names.LABEL_SERIAL: str(serial)})
