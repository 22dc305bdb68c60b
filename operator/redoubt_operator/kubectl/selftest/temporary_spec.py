"""Derive the spec of the self-test's cluster from the user's own manifest.

The test keeps the settings on which a platform's verdict depends. It drops every setting that leads to
existing data, claims an external name or port, or could displace another Pod.
"""

from copy import deepcopy
from dataclasses import dataclass
from typing import Final

from redoubt_operator.kube.resources import Json
from redoubt_operator.kubectl.check.manifests import manifest_errors, read_objects
from redoubt_operator.kubectl.operations import Refused
from redoubt_operator.model import names

DEFAULT_SPEC: Final[Json] = {
    "topology": "Replicated",
    "standalone": True,
    "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}},
    "storage": {"size": "1Gi"},
    "persistence": {"mode": "aof"},
}
# A field that is not listed is dropped, so a future field cannot lead the test to production data.
KEPT_FIELDS: Final = frozenset({
    "topology", "standalone", "shards", "replicasPerShard", "durability", "failover", "maxReplicaLag",
    "image", "resources", "memory", "storage", "persistence", "config", "tls", "placement", "update",
    "podTemplate", "jobPodTemplate", "objectMetadata", "network", "monitor",
})  # fmt: skip
DROPPED_PATHS: Final = (
    ("tls", "certificateSecretName"),  # The certificate has the names of another cluster.
    ("podTemplate", "priorityClassName"),  # The Pods could preempt others.
    ("jobPodTemplate", "priorityClassName"),
    # Controllers such as external-dns publish an object under the name in its annotations.
    *(("objectMetadata", kind, "annotations") for kind in ("services", "secrets", "persistentVolumeClaims")),
)
TEMPLATES: Final = ("podTemplate", "jobPodTemplate")
# The volumes that cannot change data outside the Pod.
PRIVATE_VOLUMES: Final = frozenset({"name", "emptyDir", "configMap", "secret", "projected", "downwardAPI"})
SHARDS_MAX: Final = 3  # The fewest masters that can elect a replica after one of them fails.


@dataclass(frozen=True, slots=True)
class TemporarySpec:
    """The spec to create, and the paths of the user's settings that the test does not cover."""

    raw: Json
    untested: tuple[str, ...]
    is_default: bool


def read_own_spec(source: str) -> Json:
    """Return the spec of the only RedoubtCluster in a file or directory. Raises Refused."""
    manifests = [one for one in read_objects(source) if one.get("kind") == names.KIND]
    if len(manifests) != 1:
        raise Refused(f"expected one {names.KIND} in {source}, found {len(manifests)}")
    _check(manifests[0])
    spec: Json = manifests[0]["spec"]
    return spec


def temporary_spec(own: Json | None, storage_class: str | None) -> TemporarySpec:
    """Return the spec for the user's spec, or the default spec. Raises Refused for an invalid spec."""
    given = _without_nulls(DEFAULT_SPEC if own is None else own)
    _check({"apiVersion": names.API_VERSION, "kind": names.KIND, "metadata": {"name": "test"}, "spec": given})
    spec = {name: deepcopy(value) for name, value in given.items() if name in KEPT_FIELDS}
    untested = sorted(given.keys() - KEPT_FIELDS)
    untested += [".".join(path) for path in DROPPED_PATHS if _drop(spec, path)]
    for template in TEMPLATES:
        for volume in spec.get(template, {}).get("volumes", ()):
            if shared := volume.keys() - PRIVATE_VOLUMES:
                untested.append(f"{template}.volumes[{volume['name']}]")
                for kind in shared:
                    del volume[kind]
                volume["emptyDir"] = {}
    if spec.get("shards", 0) > SHARDS_MAX:
        spec["shards"] = SHARDS_MAX
    spec["replicasPerShard"] = max(spec.get("replicasPerShard", 1), 1)
    if storage_class is not None:
        spec.setdefault("storage", dict(DEFAULT_SPEC["storage"]))["className"] = storage_class
    if "storage" in spec:
        spec["storage"]["reclaim"] = "Delete"
    return TemporarySpec(spec, tuple(f"spec.{path}" for path in untested), own is None)


def _check(manifest: Json) -> None:
    if errors := manifest_errors(manifest):
        raise Refused(f"the {names.KIND} is invalid: {'. '.join(errors)}")


def _without_nulls(value: Json) -> Json:
    """Remove the null fields, as the API server does."""
    kept = {name: one for name, one in value.items() if one is not None}
    return {name: _without_nulls(one) if isinstance(one, dict) else one for name, one in kept.items()}


def _drop(spec: Json, path: tuple[str, ...]) -> bool:
    for name in path[:-1]:
        spec = spec.get(name, {})
    return bool(spec.pop(path[-1], None))
