"""A value that is valid but cannot work, for each field of the spec that has such a value.

The fields come from the CRD. A test fails for a new field until one of the two tables here decides it.
"""

from collections.abc import Iterator
from fnmatch import fnmatch
from typing import Any

from campaigns.spec_mistakes import TextField
from redoubt_operator.resource.codegen.crd import DEPRECATED, spec_schema
from redoubt_operator.resource.codegen.resource_schema import OPEN

MALFORMED = {"not valid!": "1"}
NO_NODE = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "missing", "operator": "Exists"}]}]}
CONTAINERS = [{"name": "agent", "image": "missing"}]
UNWORKABLE: dict[str, Any] = {
    "image": "redoubt-server:missing",
    "hibernate": True,
    "config": {"maxclients": "missing"},
    "*resources.requests": {"memory": "1Ti"},
    "*resources.limits": {"missing": "1"},
    "storage.size": "100Ti",
    "storage.className": "missing",
    "auth.secretName": "missing",
    "auth.secretKey": "missing",
    "tls.certificateSecretName": "missing",
    "tls.issuerRef.name": "missing",
    "users.passwordSecretName": "missing",
    "users.acl": ["+missing"],
    "expose.annotations": MALFORMED,
    "expose.loadBalancerClass": "not valid!",
    "expose.sourceRanges": ["missing"],
    "placement.zoneKey": "not valid!",
    "maintenanceWindow.schedule": "0 0 missing * *",
    "maintenanceWindow.duration": "1s",
    "maintenanceWindow.timeZone": "missing",
    "hibernationSchedule.*": "0 0 missing * *",
    "autoscaling.memory.min": "1Ti",
    "podTemplate.sidecars": CONTAINERS,
    "podTemplate.initContainers": CONTAINERS,
    "podTemplate.volumes": [{"name": "extra", "persistentVolumeClaim": {"claimName": "missing"}}],
    "podTemplate.volumeMounts": [{"name": "missing", "mountPath": "/extra"}],
    "podTemplate.env": [{"name": "A", "valueFrom": {"secretKeyRef": {"name": "missing", "key": "a"}}}],
    "podTemplate.*ecurityContext": {"runAsUser": -1},
    "podTemplate.labels": MALFORMED,
    "podTemplate.annotations": MALFORMED,
    "podTemplate.nodeSelector": {"missing": "1"},
    "podTemplate.tolerations": [{"operator": "missing"}],
    "podTemplate.affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": NO_NODE}},
    "podTemplate.topologySpreadConstraints": [{"topologyKey": "missing"}],
    "podTemplate.*Name": "missing",
    "objectMetadata.*": MALFORMED,
    "network.ipFamilyPolicy": "RequireDualStack",
    "network.ipFamilies": ["IPv6"],
    "network.appProtocol": "not valid!",
}
# The status names these objects as a whole, because their fields only fail together.
NAMED_TOGETHER = ("hibernationSchedule", "autoscaling.memory", "tls.issuerRef")
WITHOUT_CASE = {
    "Every accepted value works": (
        "standalone durability.* failover.* maxReplicaLag memory.evictionPolicy storage.reclaim "
        "storage.autoReplace persistence.* auth.enabled auth.keepPreviousFor auth.rotateEvery "
        "auth.defaultUser tls.mode tls.clientAuthentication users.name users.limits.* userPolicy.* update.* "
        "placement.spread.masters podTemplate.terminationGracePeriodSeconds "
        "network.stableAddresses network.clusterDomain network.zoneLocalReads monitor.* autoscaling.mode "
        "autoscaling.*PerSecond autoscaling.target* autoscaling.scaleDownDelay network.serviceSyncSeconds"
    ),
    "A value fails only with certain data, which a new cluster lacks": (
        "topology shards memory.percentOfLimit autoscaling.memory.max autoscaling.shards.*"
    ),
    "A value fails only with certain nodes, registries, issuers or gateways": (
        "replicasPerShard placement.antiAffinity placement.spread.nodes placement.spread.zones "
        "podTemplate.imagePull* podTemplate.user tls.issuerRef.kind tls.issuerRef.group tls.commonName "
        "tls.keyType expose.type expose.nodeAddress expose.hostPort expose.gateway.*"
    ),
    "A value reaches only a job Pod or another site": "jobPodTemplate.* archive.* sites.*",
    "The field is immutable": "bootstrap.*",
}


def spec_paths(schema: dict[str, Any] | None = None, prefix: str = "") -> Iterator[str]:
    for name, field in (schema or spec_schema())["properties"].items():
        item = field.get("items", field)
        if "properties" in item and OPEN not in item:
            yield from spec_paths(item, f"{prefix}{name}.")
        elif not field["description"].startswith(DEPRECATED):
            yield prefix + name


def needs_case(path: str) -> bool:
    return not any(fnmatch(path, one) for patterns in WITHOUT_CASE.values() for one in patterns.split())


def with_mistake(spec: dict[str, Any], path: str) -> dict[str, Any]:
    """Return the spec with the unworkable value. Other fields refer to the Secret `chaos`."""
    values = [value for pattern, value in UNWORKABLE.items() if fnmatch(path, pattern)]
    assert values, f"add spec.{path} to UNWORKABLE or WITHOUT_CASE"
    if "persistentVolumeClaims" in path:
        spec = spec | {"storage": {"size": "64Mi"}}
    if path == "placement.zoneKey":
        spec = spec | {"placement": {"spread": {"zones": "Required"}}}
    return TextField(tuple(path.split(".")), ()).set_in(spec, values[0])


PATHS = list(filter(needs_case, spec_paths()))
