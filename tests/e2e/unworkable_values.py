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
CLOSED = "127.0.0.1:1"
# With an endpoint and a Secret, an archive Pod contacts neither a cloud nor its metadata service.
STORE = {"endpoint": f"https://{CLOSED}", "credentialsSecretName": "chaos"}
S3_ARCHIVE = {"archive": {"store": {"s3": STORE | {"bucket": "chaos"}}}}
TLS = {"mode": "Allowed"}
SITES = {
    "self": "here",
    "primary": "here",
    "passwordSecretName": "chaos",
    "members": [{"name": name, "addresses": [CLOSED]} for name in ("other", "here")],
}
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
    "auth.connectionKeys": MALFORMED,
    "tls.certificateSecretName": "missing",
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
    "*odTemplate.sidecars": CONTAINERS,
    "*odTemplate.initContainers": CONTAINERS,
    "*odTemplate.volumes": [{"name": "extra", "persistentVolumeClaim": {"claimName": "missing"}}],
    "*odTemplate.volumeMounts": [{"name": "missing", "mountPath": "/extra"}],
    "*odTemplate.env": [{"name": "A", "valueFrom": {"secretKeyRef": {"name": "missing", "key": "a"}}}],
    "*odTemplate.*ecurityContext": {"runAsUser": -1},
    "*odTemplate.labels": MALFORMED,
    "*odTemplate.annotations": MALFORMED,
    "*odTemplate.nodeSelector": {"missing": "1"},
    "*odTemplate.tolerations": [{"operator": "missing"}],
    "*odTemplate.affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": NO_NODE}},
    "*odTemplate.topologySpreadConstraints": [{"topologyKey": "missing"}],
    "*odTemplate.*Name": "missing",
    "objectMetadata.*": MALFORMED,
    "network.ipFamilyPolicy": "RequireDualStack",
    "network.ipFamilies": ["IPv6"],
    "network.appProtocol": "not valid!",
    "replicasPerShard": 5,
    "placement.antiAffinity": "Required",
    "placement.spread.*": "Required",
    "tls.issuerRef.*": "missing",
    "expose.type": "Gateway",
    "expose.nodeAddress": "ExternalIP",
    "archive.*Name": "missing",
    "archive.*.endpoint": f"http://{CLOSED}",
    "sites.*SecretName": "missing",
    "sites.members.addresses": [CLOSED],
    "sites.primary": "other",
}
# The rest of the wrong commit: the feature that a field belongs to. The first matching pattern counts.
CONTEXTS: dict[str, dict[str, Any]] = {
    "*.persistentVolumeClaims.*": {"storage": {"size": "64Mi"}},
    "placement.zoneKey": {"placement": {"spread": {"zones": "Required"}}},
    "placement.spread.zones": {"placement": {"zoneKey": "missing"}},
    "placement.*": {"replicasPerShard": 5},
    "replicasPerShard": {"placement": {"antiAffinity": "Required"}},
    "expose.type": {"expose": {"gateway": {"name": "missing", "domain": "chaos.invalid"}}, "tls": TLS},
    "expose.nodeAddress": {"expose": {"type": "NodePort"}},
    "sites.members.*": {"sites": SITES | {"primary": "other"}, "tls": TLS},
    "sites.*": {"sites": SITES, "tls": TLS},
    "archive.store.gcs.*": {"archive": {"store": {"gcs": STORE | {"bucket": "chaos"}}}},
    "archive.store.azure.*": {"archive": {"store": {"azure": STORE | {"container": "chaos"}}}},
    "archive.*": S3_ARCHIVE,
    "jobPodTemplate.*": S3_ARCHIVE,
}
# A part of these commits works, and may replace members.
PARTLY_WORKING = ("placement.antiAffinity", "placement.spread", "replicasPerShard", "sites", "expose.type")
# The status names these objects as a whole, because their fields only fail together.
NAMED_TOGETHER = ("hibernationSchedule", "autoscaling.memory", "tls.issuerRef", "sites.members")
WITHOUT_CASE = {
    "Every accepted value works": (
        "standalone durability.* failover.* maxReplicaLag memory.evictionPolicy storage.reclaim "
        "storage.autoReplace persistence.* auth.enabled auth.keepPreviousFor auth.rotateEvery "
        "auth.defaultUser tls.mode tls.clientAuthentication users.name users.limits.* userPolicy.* update.* "
        "placement.spread.masters *odTemplate.terminationGracePeriodSeconds "
        "network.stableAddresses network.clusterDomain network.zoneLocalReads monitor.* autoscaling.mode "
        "autoscaling.*PerSecond autoscaling.target* autoscaling.scaleDownDelay network.serviceSyncSeconds "
        "archive.*Interval archive.every archive.anew archive.keep archive.retention archive.prune* "
        "sites.members.name sites.compression sites.redirectClients"
    ),
    "A value fails only with certain data, which a new cluster lacks": (
        "topology shards memory.percentOfLimit autoscaling.memory.max autoscaling.shards.*"
    ),
    "Only a registry, an issuer, a gateway or an admission policy can reject a value": (
        "*odTemplate.imagePull* *odTemplate.user tls.commonName tls.keyType expose.hostPort expose.gateway.*"
    ),
    "Only an object store can reject a value, which then fails like a wrong S3 endpoint": (
        "archive.*.bucket archive.*.container archive.*.prefix archive.*.region archive.*.virtualHosted "
        "archive.*.arn archive.*.tokenEndpoint archive.*.storageAccount archive.store.[ga]*.endpoint"
    ),
    "The field is another name for one that has a case": "*.authoritiesSecretName",
    "The field is immutable": "bootstrap.* sites.self",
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
    context = next((one for pattern, one in CONTEXTS.items() if fnmatch(path, pattern)), {})
    changed = TextField(tuple(path.split(".")), ()).set_in(spec | context, values[0])
    # `set_in` keeps an archive Pod from being scheduled, which only a Pod with a cloud identity needs here.
    if path.startswith("archive") and not path.endswith("serviceAccountName"):
        changed.pop("jobPodTemplate", None)
    return changed


PATHS = list(filter(needs_case, spec_paths()))
