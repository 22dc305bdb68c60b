"""Build a member's Pod and compute its revision.

Pods meet the restricted Pod Security level, read the password from a file and announce the Pod IP. The
revision hashes only the user-written fields that a running Pod cannot apply. An operator upgrade that changes
the template or a default therefore restarts nothing.
"""

import hashlib
import json
from collections.abc import Mapping
from copy import deepcopy
from dataclasses import asdict, fields, is_dataclass
from typing import Any, Final

from redoubt_operator.model import names
from redoubt_operator.model.observation import ClusterMeta, Manifest
from redoubt_operator.model.pool_node import HOSTNAME_LABEL
from redoubt_operator.model.selector_tags import namespace_tag, tag_labels
from redoubt_operator.plan.manifests.objects import (
    AUTH_PATH,
    CONFIG_FILE,
    CONFIG_PATH,
    TLS_CONFIG_FILE,
    TLS_PATH,
    auth_secret_name,
    label_member,
    owned_object,
)
from redoubt_operator.plan.manifests.pod_templates import merge_template
from redoubt_operator.resource import directives, quantity
from redoubt_operator.resource.maxmemory import maxmemory_bytes
from redoubt_operator.resource.placement import AntiAffinity, Placement, Spread, SpreadRule
from redoubt_operator.resource.spec import DEFAULT_IMAGE, ClusterSpec
from redoubt_operator.resource.storage import PersistenceMode

TEMPLATE: Final = 4
"""Version of the Pod template. Increment the version with every change that running Pods lack.

Older Pods keep running until the spec changes or a user approves this version for the cluster. Version 2
mounts the password record instead of the user's Secret, and reports the end of the log after a crash. Version
3 also loads the ACL users from the record at startup. Version 4 passes the Pod UID, which turns on member
authentication.
"""
RECORD_MOUNTED: Final = 2
USERS_MOUNTED: Final = 3
UID_PASSED: Final = 4
USER_ID: Final = 10001  # The image's user. Any non-root user works.
USER_FIELDS: Final = ("runAsUser", "runAsGroup", "fsGroup")
GRACE_PERIOD_S: Final = 30  # Half for the switchover, and the rest for the final snapshot.
GRACE_PERIOD_S_MAX: Final = 3600
# The speed of a final snapshot on a slow volume, or with a fraction of a CPU.
SAVED_BYTES_PER_S: Final = 25 << 20
# Otherwise Cluster Autoscaler keeps every node with an emptyDir Pod. The PodDisruptionBudget protects the
# shard.
SAFE_TO_EVICT: Final = "cluster-autoscaler.kubernetes.io/safe-to-evict"
BIND_PRIMARY: Final = ("$(POD_IP)", "-127.0.0.1")  # The dash makes an address optional.
BIND_ALL: Final = ("*", "-::*")
QUANTITY_MAPS: Final = ("requests", "limits")
STARTUP_FAILURES: Final = 1800  # Allows 30 minutes for loading, with one probe per second.
LIVENESS_PERIOD_S: Final = 10
LIVENESS_FAILURES: Final = 12  # Two minutes, so that KEYS or a long script cannot kill a healthy master.
PROBE_TIMEOUT_S: Final = 5
# A long poll: a new server replies as soon as it is ready, within the one-second probe period.
READY_PATH: Final = "/readyz?wait=0.9"


def pod(
    spec: ClusterSpec,
    meta: ClusterMeta,
    shard: int,
    serial: int,
    claim_name: str,
    *,
    mounts_record: bool = True,
) -> Manifest:
    """Build a member's Pod. `claim_name` is the volume at /data, or "" for an emptyDir.

    If a foreign Secret has the name of the password record, the Pod mounts the user's Secret as in version 1.
    """
    template = spec.pod_template
    name = names.pod_name(meta.name, shard, serial)
    manifest = owned_object("v1", "Pod", name, meta, {"spec": _pod_spec(spec, meta, shard, name, claim_name)})
    metadata = manifest["metadata"]
    tag = tag_labels([namespace_tag(meta.namespace)], meta.name)
    metadata["labels"] = {**template.labels, **metadata["labels"], **tag}
    # A single member without a volume would lose its keys at every scale-down of Cluster Autoscaler.
    safe = {SAFE_TO_EVICT: "true"} if claim_name or spec.replicas_per_shard else {}
    metadata["annotations"] = {**safe, **template.annotations, names.ANNOTATION_REVISION: revision(spec)}
    metadata["annotations"][names.ANNOTATION_IMAGE] = image_of(spec, meta)
    if spec.tls.is_mounted:
        metadata["annotations"][names.ANNOTATION_METRICS_SCHEME] = "https"
    if mounts_record:
        metadata["annotations"][names.ANNOTATION_TEMPLATE] = str(TEMPLATE)
    else:
        manifest["spec"]["containers"][0]["args"][0] = f"{CONFIG_PATH}/{CONFIG_FILE}"
        [auth] = [one for one in manifest["spec"]["volumes"] if one["name"] == "auth"]
        auth["secret"] = {"secretName": auth_secret_name(spec, meta), "defaultMode": 0o440}
        if spec.auth.secret_key != names.SECRET_KEY:
            auth["secret"]["items"] = [{"key": spec.auth.secret_key, "path": names.SECRET_KEY}]
    if spec.expose is not None and (host_port := spec.expose.port_of(shard, serial)):
        port = {"name": "external", "containerPort": names.PORT_EXTERNAL, "hostPort": host_port}
        manifest["spec"]["containers"][0]["ports"].append(port)
    label_member(manifest, shard, serial)
    return manifest


def revision(spec: ClusterSpec) -> str:
    """Hash the user-written fields that a running Pod cannot apply.

    Fields with default values are omitted, so neither a new field nor a new default changes the hash.
    """
    parts = {
        "image": "" if spec.image == DEFAULT_IMAGE else spec.image,
        "resources": _non_default(spec.resources),
        "podTemplate": _non_default(spec.pod_template),
        "placement": _non_default(_legacy_placement(spec.placement)),
        "secret": spec.auth.secret_name,
        "config": directives.restart_directives(spec),
        "tls": spec.tls.is_mounted,
        "hostPort": None if spec.expose is None else spec.expose.host_port,
        "secondaryIp": spec.network.may_use_secondary_ip,
    }
    written = {name: part for name, part in parts.items() if part}
    text = json.dumps(written, sort_keys=True, separators=(",", ":"), default=str)
    return hashlib.sha256(text.encode()).hexdigest()[:12]


def grace_period_s(spec: ClusterSpec) -> int:
    """Return the time between SIGTERM and SIGKILL. A kill during the final snapshot loses recent writes."""
    saved_bytes = 0 if spec.persistence_mode is PersistenceMode.NONE else maxmemory_bytes(spec) or 0
    needed_s = min(GRACE_PERIOD_S // 2 + saved_bytes // SAVED_BYTES_PER_S, GRACE_PERIOD_S_MAX)
    services_s = 2 * spec.network.extra_propagation_s  # Before the switchover, and before the exit.
    return spec.pod_template.termination_grace_period_seconds or max(needed_s, GRACE_PERIOD_S) + services_s


def image_of(spec: ClusterSpec, meta: ClusterMeta) -> str:
    """Return the image of new Pods."""
    return spec.image or meta.server_image or DEFAULT_IMAGE


def revision_with_image(spec: ClusterSpec, hashed: str, image: str, *, is_recorded: bool = True) -> str:
    """Return the revision of a Pod with this hash and image, for comparison with `revision(spec)`.

    Released operators hash `DEFAULT_IMAGE` like an unset image, and another hash would restart their Pods.
    If the spec names that image, the Pod's own image therefore decides. Unless the operator has recorded the
    image, a webhook may have added a registry or a digest.
    """
    unqualified = image if is_recorded else image.partition("@")[0].rpartition("/")[2]
    is_wanted = spec.image != DEFAULT_IMAGE or unqualified in ("", DEFAULT_IMAGE)
    return hashed if is_wanted else f"{hashed} with image {image}"


def _legacy_placement(placement: Placement) -> Placement:
    """Express the placement without `spread` where possible, so that equivalent specs have one revision."""
    nodes, zones = placement.nodes_rule, placement.zones_rule
    return Placement(
        anti_affinity=AntiAffinity.NONE if nodes is SpreadRule.OFF else AntiAffinity(nodes),
        zone_key=None if zones is SpreadRule.OFF else placement.zone_label,
        spread=Spread(zones=zones if zones is SpreadRule.REQUIRED else None),
    )


def _pod_spec(spec: ClusterSpec, meta: ClusterMeta, shard: int, name: str, claim_name: str) -> dict[str, Any]:
    template = spec.pod_template
    data: dict[str, Any] = (
        {"persistentVolumeClaim": {"claimName": claim_name}} if claim_name else {"emptyDir": {}}
    )
    secret = {
        "secretName": names.password_record_name(meta.name),
        "defaultMode": 0o440,
        "items": [{"key": key, "path": key} for key in (names.SECRET_KEY, names.START_KEY)],
    }
    pod_spec: dict[str, Any] = {
        "hostname": name,
        "subdomain": names.headless_service_name(meta.name),
        "restartPolicy": "Always",
        "enableServiceLinks": False,
        "automountServiceAccountToken": False,
        "terminationGracePeriodSeconds": grace_period_s(spec),
        "securityContext": {
            "runAsNonRoot": True,
            **({} if template.user == "Platform" else dict.fromkeys(USER_FIELDS, USER_ID)),
            "fsGroupChangePolicy": "OnRootMismatch",
            "seccompProfile": {"type": "RuntimeDefault"},
        },
        "containers": [_container(spec, meta)],
        "volumes": [
            {"name": "data", **data},
            {"name": "config", "configMap": {"name": names.config_map_name(meta.name)}},
            {"name": "auth", "secret": secret},
            {"name": "tmp", "emptyDir": {}},
        ],
    }
    if spec.tls.is_mounted:
        _mount_certificate(pod_spec, meta)
    if spec.tls.is_mounted or directives.advertises_hostnames(spec):
        host = names.member_host(name, meta.name, meta.namespace)
        pod_spec["containers"][0]["args"] += [f"--{directives.HOST_NAME}", host]
    affinity = _affinity(spec, meta, shard)
    if affinity:
        pod_spec["affinity"] = affinity
    constraints = _zone_constraints(spec, meta, shard)
    if constraints:
        pod_spec["topologySpreadConstraints"] = constraints
    merge_template(pod_spec, template)
    return pod_spec


def _mount_certificate(pod_spec: dict[str, Any], meta: ClusterMeta) -> None:
    """Mount the certificate, and the variant of redis.conf that refers to it."""
    [container] = pod_spec["containers"]
    [config] = [one["configMap"] for one in pod_spec["volumes"] if one["name"] == "config"]
    config["items"] = [{"key": TLS_CONFIG_FILE, "path": CONFIG_FILE}]
    container["volumeMounts"].append({"name": names.VOLUME_TLS, "mountPath": TLS_PATH, "readOnly": True})
    secret = {"secretName": names.certificate_name(meta.name), "defaultMode": 0o440}
    pod_spec["volumes"].append({"name": names.VOLUME_TLS, "secret": secret})


def _container(spec: ClusterSpec, meta: ClusterMeta) -> dict[str, Any]:
    container: dict[str, Any] = {
        "name": names.CONTAINER,
        "image": image_of(spec, meta),
        "command": ["redoubt-server"],
        "args": [
            f"{AUTH_PATH}/{names.START_KEY}",
            *("--bind", *(BIND_ALL if spec.network.may_use_secondary_ip else BIND_PRIMARY)),
            *("--bind-source-addr", "$(POD_IP)"),
            *("--cluster-announce-ip", "$(POD_IP)"),
        ],
        "env": [
            {"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
            {"name": "REDOUBT_POD_UID", "valueFrom": {"fieldRef": {"fieldPath": "metadata.uid"}}},
            {"name": "REDOUBT_MEMBER_FILE", "value": "/tmp/redoubt-member.json"},
        ],
        "ports": [
            {"name": "redis", "containerPort": names.PORT_CLIENT},
            {"name": "bus", "containerPort": names.PORT_BUS},
            {"name": "metrics", "containerPort": names.PORT_METRICS},
            *([{"name": "sentinel", "containerPort": names.PORT_SENTINEL}] if spec.shards == 1 else []),
        ],
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "runAsNonRoot": True,
            "capabilities": {"drop": ["ALL"]},
        },
        # After a crash, the end of the log appears in the Pod's status and then in the blocker.
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "startupProbe": _probe("/livez", period_s=1, failures=STARTUP_FAILURES),
        "livenessProbe": _probe("/livez", period_s=LIVENESS_PERIOD_S, failures=LIVENESS_FAILURES),
        "readinessProbe": _probe(READY_PATH, period_s=1, failures=1),
        "volumeMounts": [
            {"name": "data", "mountPath": names.DATA_PATH},
            {"name": "config", "mountPath": CONFIG_PATH, "readOnly": True},
            {"name": "auth", "mountPath": AUTH_PATH, "readOnly": True},
            {"name": "tmp", "mountPath": "/tmp"},
        ],
    }
    if given := resources(spec):
        container["resources"] = given
    return container


def _probe(path: str, period_s: int, failures: int) -> dict[str, Any]:
    return {
        "httpGet": {"path": path, "port": names.PORT_METRICS},
        "periodSeconds": period_s,
        "timeoutSeconds": PROBE_TIMEOUT_S,
        "failureThreshold": failures,
    }


def resources(spec: ClusterSpec) -> dict[str, Any]:
    """Return the container's requests and limits. `podTemplate.resources` overrides `spec.resources`."""
    over = spec.pod_template.resources
    merged = {
        "requests": {**spec.resources.requests, **(over.requests if over else {})},
        "limits": {**spec.resources.limits, **(over.limits if over else {})},
    }
    return {name: part for name, part in merged.items() if part}


def preferring_nodes(manifest: Manifest, hostnames: tuple[str, ...]) -> Manifest:
    """Return a Pod that prefers these nodes. A requirement would keep an autoscaler from removing them."""
    changed = deepcopy(manifest)
    expression = {"key": HOSTNAME_LABEL, "operator": "In", "values": list(hostnames)}
    affinity = changed["spec"].setdefault("affinity", {}).setdefault("nodeAffinity", {})
    terms = affinity.setdefault("preferredDuringSchedulingIgnoredDuringExecution", [])
    terms.append({"weight": 100, "preference": {"matchExpressions": [expression]}})
    return changed


def _affinity(spec: ClusterSpec, meta: ClusterMeta, shard: int) -> dict[str, Any]:
    term = {
        "topologyKey": HOSTNAME_LABEL,
        "labelSelector": {"matchLabels": names.shard_selector(meta.name, shard)},
    }
    match spec.placement.nodes_rule:
        case SpreadRule.PREFERRED:
            preferred = [{"weight": 100, "podAffinityTerm": term}]
            apart: dict[str, Any] = {"preferredDuringSchedulingIgnoredDuringExecution": preferred}
        case SpreadRule.REQUIRED:
            apart = {"requiredDuringSchedulingIgnoredDuringExecution": [term]}
        case SpreadRule.OFF:
            return dict(spec.pod_template.affinity)
    return {"podAntiAffinity": apart, **spec.pod_template.affinity}


def _zone_constraints(spec: ClusterSpec, meta: ClusterMeta, shard: int) -> list[dict[str, Any]]:
    rule = spec.placement.zones_rule
    if rule is SpreadRule.OFF:
        return []
    constraint: dict[str, Any] = {
        "maxSkew": 1,
        "topologyKey": spec.placement.zone_label,
        "whenUnsatisfiable": "ScheduleAnyway",
        "labelSelector": {"matchLabels": names.shard_selector(meta.name, shard)},
    }
    if rule is SpreadRule.REQUIRED:
        # A fully cordoned zone accepts no Pods. Counting that zone as empty would keep members Pending.
        constraint |= {"whenUnsatisfiable": "DoNotSchedule", "nodeTaintsPolicy": "Honor"}
    return [constraint]


def _non_default(part: Any) -> dict[str, Any]:
    """Return the fields of a spec dataclass that differ from their defaults, with normalized quantities."""
    written: dict[str, Any] = {}
    blank = type(part)()
    for one in fields(part):
        value = getattr(part, one.name)
        if value == getattr(blank, one.name):
            continue
        plain = asdict(value) if is_dataclass(value) and not isinstance(value, type) else value
        written[one.name] = _canonical(plain, one.name in QUANTITY_MAPS)
    return written


def _canonical(value: Any, is_quantity: bool = False) -> Any:
    if isinstance(value, Mapping):
        return {
            name: _canonical(one, is_quantity or name in QUANTITY_MAPS)
            for name, one in value.items()
            if one not in (None, {}, ())
        }
    number = quantity.parse(value) if is_quantity and isinstance(value, str) else None
    return value if number is None else str(number.normalize())
