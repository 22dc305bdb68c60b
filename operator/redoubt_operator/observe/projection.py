"""Project Kubernetes objects from JSON to the small values of `model/observation.py`.

A Pod passes through many incomplete states, so these functions accept incomplete objects. A missing field
becomes the default that the model defines.

Source: the Kubernetes API reference (Pod, PersistentVolumeClaim, Node, Secret).
"""

from __future__ import annotations

import base64
import hashlib
import json
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any, Final

from redoubt_operator.model.connection import SECRET_TYPE
from redoubt_operator.model.container_failures import sidecar_failure
from redoubt_operator.model.custom_metadata import live_metadata
from redoubt_operator.model.keyring import digest_of
from redoubt_operator.model.names import (
    ANNOTATION_ATTEMPT,
    ANNOTATION_BOOTSTRAP,
    ANNOTATION_IMAGE,
    ANNOTATION_MEMORY,
    ANNOTATION_REPLACED,
    ANNOTATION_REQUEST,
    ANNOTATION_RESIZE,
    ANNOTATION_REVISION,
    ANNOTATION_TEMPLATE,
    BACKUP_CONTAINER,
    CONTAINER,
    DATA_PATH,
    FIELD_MANAGER,
    LABEL_MANAGED_BY,
    LABEL_RETIRED,
    LABEL_ROLE,
    LABEL_SERIAL,
    LABEL_SHARD,
    REFUSED,
    SECRET_KEY,
    TAINT_OUT_OF_SERVICE,
    VOLUME_TLS,
    password_valid_until,
)
from redoubt_operator.model.observation import (
    AuthSecret,
    Claim,
    ClusterMeta,
    Container,
    ContainerState,
    HostNode,
    JobPod,
    Manifest,
    Pod,
    PodPhase,
    Quantities,
    Resize,
    ResizeState,
    Termination,
    UserSecret,
)
from redoubt_operator.model.selector_tags import tags_in
from redoubt_operator.model.timestamps import seconds
from redoubt_operator.resource import quantity
from redoubt_operator.resource.placement import DEFAULT_ZONE_LABEL
from redoubt_operator.resource.spec import SHARDS_MAX
from redoubt_operator.resource.topology import Topology

# Cluster Autoscaler and Karpenter set these taints before they drain a node.
UNREADY_TAINTS: Final = frozenset({"node.kubernetes.io/unreachable", "node.kubernetes.io/not-ready"})
SCALE_DOWN_TAINTS: Final = frozenset({"ToBeDeletedByClusterAutoscaler", "karpenter.sh/disrupted"})
DIGITS_MAX: Final = 6  # The operator writes no longer number into a label or an annotation.
USER_PASSWORDS_MAX: Final = 100  # A Secret with more values is probably not a password Secret.


def cluster_meta(manifest: Manifest) -> ClusterMeta:
    """Project the metadata of a RedoubtCluster."""
    metadata = manifest["metadata"]
    return ClusterMeta(
        namespace=metadata["namespace"],
        name=metadata["name"],
        uid=metadata["uid"],
        generation=metadata.get("generation", 0),
        resource_version=metadata.get("resourceVersion", ""),
        created_at_s=seconds(metadata.get("creationTimestamp")) or 0.0,
        is_deleting="deletionTimestamp" in metadata,
        annotations=metadata.get("annotations") or {},
        labels=metadata.get("labels") or {},
    )


def is_condition_true(manifest: Manifest, condition: str) -> bool:
    """Return whether a condition is true in a cluster's status."""
    conditions = (manifest.get("status") or {}).get("conditions") or ()
    return any(one.get("type") == condition and one.get("status") == "True" for one in conditions)


def has_new_spec(manifest: Manifest) -> bool:
    """Return whether a cluster's spec has changed since its status was written."""
    observed = (manifest.get("status") or {}).get("observedGeneration")
    return bool(observed != manifest["metadata"].get("generation"))


def has_new_topology(manifest: Manifest) -> bool:
    """Return whether a cluster's spec and status name different topologies."""
    wanted, held = (
        (manifest.get(part) or {}).get("topology", Topology.CLUSTER) for part in ("spec", "status")
    )
    return bool(wanted != held)


def is_steady(manifest: Manifest) -> bool:
    """Return whether the status shows a Ready cluster with no pending work."""
    return (
        is_condition_true(manifest, "Ready")
        and not is_condition_true(manifest, "Reconciling")
        and not has_new_spec(manifest)
    )


def pod(manifest: Manifest) -> Pod:
    """Project a member's Pod."""
    metadata, spec, status = manifest["metadata"], manifest.get("spec") or {}, manifest.get("status") or {}
    labels, annotations = metadata.get("labels") or {}, metadata.get("annotations") or {}
    conditions = {condition["type"]: condition for condition in status.get("conditions") or []}
    scheduled, ready = conditions.get("PodScheduled", {}), conditions.get("Ready", {})
    why_not = scheduled.get("message") or scheduled.get("reason") or "no reason given"
    grace_s = metadata.get("deletionGracePeriodSeconds")
    server = _named(spec.get("containers"), CONTAINER)
    running = _named(status.get("containerStatuses"), CONTAINER)
    resize_revision, _, word = annotations.get(ANNOTATION_RESIZE, "").partition(" ")
    resources = _quantities(server.get("resources"))
    return Pod(
        name=metadata["name"],
        uid=metadata["uid"],
        resource_version=metadata.get("resourceVersion", ""),
        shard=_shard(labels),
        serial=_number(labels.get(LABEL_SERIAL)),
        role_label=labels.get(LABEL_ROLE, ""),
        tags=tags_in(labels),
        revision=annotations.get(ANNOTATION_REVISION, ""),
        template=_number(annotations.get(ANNOTATION_TEMPLATE)) or 1,
        image=annotations.get(ANNOTATION_IMAGE) or server.get("image", ""),
        is_image_recorded=ANNOTATION_IMAGE in annotations,
        phase=PodPhase(status.get("phase", PodPhase.PENDING)),
        reason=status.get("reason", ""),
        message=status.get("message", ""),
        unschedulable=why_not if scheduled.get("status") == "False" else "",
        is_ready=ready.get("status") == "True",
        ready_since_s=seconds(ready.get("lastTransitionTime")) or 0.0,
        ip=status.get("podIP", ""),
        host_ip=status.get("hostIP", ""),
        node=spec.get("nodeName", ""),
        container=container(running),
        created_at_s=seconds(metadata.get("creationTimestamp")) or 0.0,
        deleting_since_s=_deleting_since_s(metadata, grace_s),
        grace_period_s=grace_s,
        claim=_claim_name(spec, server),
        owner_uid=_owner_uid(metadata),
        memory_limit_bytes=_memory_limit_bytes(server, running),
        resources=resources,
        resize=_resize(resources, running, conditions),
        resize_revision=resize_revision,
        is_resize_refused=word == REFUSED,
        host_port=next((int(one["hostPort"]) for one in server.get("ports") or () if one.get("hostPort")), 0),
        has_certificate=bool(_named(spec.get("volumes"), VOLUME_TLS)),
        sidecar_problem=_sidecar_problem(status, CONTAINER),
        is_sidecar_unready=bool(running.get("ready"))
        and conditions.get("ContainersReady", {}).get("status") == "False",
    )


def job_pod(manifest: Manifest) -> JobPod:
    """Project a backup, restore or archive Pod."""
    metadata, status = manifest["metadata"], manifest.get("status") or {}
    annotations = metadata.get("annotations") or {}
    state = (_named(status.get("containerStatuses"), BACKUP_CONTAINER) or {}).get("state") or {}
    ended, waiting = state.get("terminated"), state.get("waiting") or {}
    conditions = {one["type"]: one for one in status.get("conditions") or ()}
    scheduled = conditions.get("PodScheduled", {})
    problem = str(waiting.get("message") or _sidecar_problem(status, BACKUP_CONTAINER))
    if scheduled.get("status") == "False":
        problem = str(scheduled.get("message") or scheduled.get("reason"))
    spec = manifest.get("spec") or {}
    scheduler = spec.get("schedulerName")
    if not scheduled and scheduler not in (None, "default-scheduler"):
        problem = f'The Pod waits for the scheduler "{scheduler}".'
    exit_code: int | None = None
    if ended is not None:
        exit_code, problem = int(ended["exitCode"]), str(ended.get("reason") or "")
    elif status.get("phase") in ("Failed", "Succeeded"):
        exit_code, problem = (
            1,
            str(status.get("message") or status.get("reason") or problem or "The Pod failed."),
        )
    owners = [one["uid"] for one in metadata.get("ownerReferences") or () if one.get("controller")]
    has_started = exit_code is not None or "running" in state
    readiness = [conditions.get(name, {}).get("status") for name in ("ContainersReady", "Ready")]
    return JobPod(
        name=metadata["name"],
        uid=metadata["uid"],
        resource_version=metadata.get("resourceVersion", ""),
        owner_uid=owners[0] if owners else "",
        attempt=_number(annotations.get(ANNOTATION_ATTEMPT)) or 1,
        revision=str(annotations.get(ANNOTATION_REVISION, "")),
        ip=status.get("podIP", ""),
        exit_code=exit_code,
        report=job_report(str((ended or {}).get("message") or "")),
        problem=problem,
        is_waiting=bool(waiting),
        pending_since_s=None if has_started else seconds(metadata.get("creationTimestamp")),
        node=spec.get("nodeName", ""),
        is_node_silent=readiness == ["True", "False"] and not spec.get("readinessGates"),
        grace_ends_s=seconds(metadata.get("deletionTimestamp")),
    )


def _sidecar_problem(status: Mapping[str, Any], main: str) -> str:
    """Describe the first failing container besides the main container, or return ""."""
    statuses = (*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ()))
    failures = (sidecar_failure(one["name"], container(one)) for one in statuses if one["name"] != main)
    return next(filter(None, failures), "")


def job_report(text: str | bytes) -> Mapping[str, Any]:
    """Parse the progress or the final report of a job Pod. Anything but a JSON object counts as empty."""
    try:
        report = json.loads(text)
    except ValueError, RecursionError:
        return {}
    return report if isinstance(report, dict) else {}


def container(status: Mapping[str, Any]) -> Container:
    """Project an entry of containerStatuses. An empty entry is the state before the kubelet's first
    report.
    """
    state = status.get("state") or {}
    kind = next((kind for kind in ContainerState if kind.value in state), ContainerState.WAITING)
    details = state.get(kind.value) or {}
    # The termination is in `state` until the container restarts, and in `lastState` afterwards.
    ended = state.get("terminated") or (status.get("lastState") or {}).get("terminated")
    return Container(
        state=kind,
        reason=details.get("reason", ""),
        message=details.get("message", ""),
        started_at_s=seconds(details.get("startedAt")),
        restart_count=status.get("restartCount", 0),
        last_termination=None
        if not ended
        else Termination(
            exit_code=ended.get("exitCode", 0),
            reason=ended.get("reason", ""),
            finished_at_s=seconds(ended.get("finishedAt")) or 0.0,
            started_at_s=seconds(ended.get("startedAt")) or 0.0,
            message=ended.get("message", ""),
        ),
    )


def endpoints(slices: Iterable[Manifest]) -> frozenset[str]:
    """Project a Service's EndpointSlices to the uids of the Pods that receive its traffic."""
    return frozenset(
        str((endpoint.get("targetRef") or {}).get("uid", ""))
        for one in slices
        for endpoint in one.get("endpoints") or ()
        # An endpoint without a ready condition counts as ready.
        if (endpoint.get("conditions") or {}).get("ready") is not False
    )


def claim(manifest: Manifest) -> Claim:
    """Project a PersistentVolumeClaim."""
    metadata, spec, status = manifest["metadata"], manifest.get("spec") or {}, manifest.get("status") or {}
    labels, annotations = metadata.get("labels") or {}, metadata.get("annotations") or {}
    return Claim(
        name=metadata["name"],
        uid=metadata["uid"],
        resource_version=metadata.get("resourceVersion", ""),
        shard=_shard(labels),
        serial=_number(labels.get(LABEL_SERIAL)),
        size_requested=((spec.get("resources") or {}).get("requests") or {}).get("storage", ""),
        class_name=str(spec.get("storageClassName") or ""),
        size_actual=(status.get("capacity") or {}).get("storage", ""),
        phase=status.get("phase", "Pending"),
        is_terminating="deletionTimestamp" in metadata,
        owner_uid=_owner_uid(metadata),
        created_at_s=seconds(metadata.get("creationTimestamp")) or 0.0,
        is_retired=LABEL_RETIRED in labels,
        replaced=annotations.get(ANNOTATION_REPLACED, ""),
        volume=spec.get("volumeName", ""),
        has_source=bool(spec.get("dataSource") or spec.get("dataSourceRef") or spec.get("selector")),
        request=annotations.get(ANNOTATION_REQUEST, ""),
        memory=annotations.get(ANNOTATION_MEMORY, ""),
        selected_node=annotations.get("volume.kubernetes.io/selected-node", ""),
        bootstrap=annotations.get(ANNOTATION_BOOTSTRAP, ""),
        metadata=live_metadata(metadata),
    )


def password(manifest: Manifest, key: str = SECRET_KEY) -> str:
    """Return a Secret's password without trailing line breaks, as servers read it from the mounted file.

    The result is empty if there is no valid password. `password_problem` gives the reason.
    """
    try:
        return _password_bytes(manifest, key).decode()
    except ValueError:
        return ""


def password_problem(manifest: Manifest, key: str = SECRET_KEY) -> str:
    """Return why a Secret has no password, to complete a sentence that begins with the Secret."""
    if key not in (manifest.get("data") or {}):
        return f"has no key {key}"
    try:
        return "" if _password_bytes(manifest, key).decode() else f"has an empty {key}"
    except ValueError:
        return f"has a {key} that is not UTF-8 text"


def _password_bytes(manifest: Manifest, key: str) -> bytes:
    encoded = (manifest.get("data") or {}).get(key, "")
    found = base64.b64decode(encoded, validate=True).rstrip(b"\r\n")
    # Servers refuse a password file that has only whitespace, NUL bytes or a byte order mark.
    return found if found.decode(errors="replace").replace("\ufeff", "").replace("\0", "").strip() else b""


def auth_secret(manifest: Manifest, key: str = SECRET_KEY) -> AuthSecret:
    """Project a password Secret. The result has only the password's digest."""
    metadata = manifest["metadata"]
    return AuthSecret(
        name=metadata["name"],
        resource_version=metadata.get("resourceVersion", ""),
        password_hash=digest_of(password(manifest, key)),
        owner_uid=_owner_uid(metadata),
        problem=password_problem(manifest, key),
        is_generated=(metadata.get("labels") or {}).get(LABEL_MANAGED_BY) == FIELD_MANAGER,
    )


def user_secret(manifest: Manifest) -> UserSecret:
    """Project a user's Secret. Every value, without trailing line breaks, is a password."""
    metadata, data = manifest["metadata"], manifest.get("data") or {}
    found = []
    for key, encoded in sorted(data.items()):
        value = base64.b64decode(encoded or "").rstrip(b"\r\n")
        if value:
            found.append((hashlib.sha256(value).hexdigest(), password_valid_until(key)))
    problem = "" if found else "has no password"
    if manifest.get("type") == SECRET_TYPE:
        found, problem = [], "is a connection Secret, whose host and port must not become passwords"
    if len(found) > USER_PASSWORDS_MAX:
        found, problem = (
            [],
            f"has more than the maximum of {USER_PASSWORDS_MAX} passwords (every value is a password)",
        )
    return UserSecret(metadata["name"], metadata.get("resourceVersion", ""), tuple(found), problem)


def host_node(manifest: Manifest, zone_label: str = DEFAULT_ZONE_LABEL) -> HostNode:
    """Project a Node. A Node that an autoscaler is about to remove counts as cordoned."""
    metadata, spec, status = manifest["metadata"], manifest.get("spec") or {}, manifest.get("status") or {}
    conditions = {condition["type"]: condition for condition in status.get("conditions") or []}
    taints = {taint.get("key") for taint in spec.get("taints") or []}
    evicting = {taint.get("key") for taint in spec.get("taints") or [] if taint.get("effect") == "NoExecute"}
    return HostNode(
        name=metadata["name"],
        is_ready=conditions.get("Ready", {}).get("status") == "True",
        is_cordoned=bool(spec.get("unschedulable")) or not taints.isdisjoint(SCALE_DOWN_TAINTS),
        is_out_of_service=TAINT_OUT_OF_SERVICE in taints,
        is_given_up=not evicting.isdisjoint(UNREADY_TAINTS),
        zone=(metadata.get("labels") or {}).get(zone_label, ""),
        external_ip=next(
            (one["address"] for one in status.get("addresses") or () if one["type"] == "ExternalIP"), ""
        ),
    )


def _memory_limit_bytes(*containers: Mapping[str, Any]) -> int | None:
    """Return the lowest limit. During a resize, the container does not have the higher limit yet."""
    limits = [((one.get("resources") or {}).get("limits") or {}).get("memory") for one in containers]
    sizes = [quantity.bytes_of(str(one)) for one in limits if one is not None]
    return min((one for one in sizes if one is not None), default=None)


def _quantities(resources: Mapping[str, Any] | None) -> Quantities:
    """Return a container's requests and limits."""
    return _shared(
        tuple(
            (kind, name, str(value))
            for kind in ("limits", "requests")
            for name, value in sorted(((resources or {}).get(kind) or {}).items())
        )
    )


@lru_cache(maxsize=1024)
def _shared(resources: Quantities) -> Quantities:
    """Intern equal resources, because there may be thousands of Pods."""
    return resources


def _resize(
    wanted: Quantities, running: Mapping[str, Any], conditions: Mapping[str, Mapping[str, Any]]
) -> Resize | None:
    """Return the state of an in-place resize, or None if the kubelet reports no pending resize."""
    pending = conditions.get("PodResizePending", {})
    if pending.get("status") == "True":
        reason = str(pending.get("reason"))
        state = ResizeState.INFEASIBLE if reason == ResizeState.INFEASIBLE else ResizeState.DEFERRED
        since_s = seconds(pending.get("lastTransitionTime")) or 0.0
        return Resize(state, str(pending.get("message") or ""), since_s)
    under_way = conditions.get("PodResizeInProgress", {})
    has = {(kind, name): value for kind, name, value in _quantities(running.get("resources"))}
    is_behind = bool(has) and any(
        not quantity.same(has.get((kind, name), ""), value) for kind, name, value in wanted
    )
    if under_way.get("status") == "True" or is_behind:
        return Resize(ResizeState.IN_PROGRESS, str(under_way.get("message") or ""))
    return None


def _deleting_since_s(metadata: Mapping[str, Any], grace_s: int | None) -> float | None:
    """Return when the deletion began. deletionTimestamp is the end of the grace period."""
    ends_at_s = seconds(metadata.get("deletionTimestamp"))
    return None if ends_at_s is None else ends_at_s - (grace_s or 0)


def _claim_name(spec: Mapping[str, Any], server: Mapping[str, Any]) -> str:
    mount: Mapping[str, Any] = next(
        (m for m in server.get("volumeMounts") or [] if m.get("mountPath") == DATA_PATH), {}
    )
    volume = _named(spec.get("volumes"), mount.get("name", ""))
    name: str = (volume.get("persistentVolumeClaim") or {}).get("claimName", "")
    return name


def _owner_uid(metadata: Mapping[str, Any]) -> str:
    owners = metadata.get("ownerReferences") or []
    controller = next((owner for owner in owners if owner.get("controller")), None)
    uid: str = (controller or (owners[0] if owners else {})).get("uid", "")
    return uid


def _named(items: list[Mapping[str, Any]] | None, name: str) -> Mapping[str, Any]:
    return next((item for item in items or [] if item.get("name") == name), {})


def _shard(labels: Mapping[str, str]) -> int | None:
    """Return the shard in a label. The highest one decides for how many shards a reconcile works."""
    shard = _number(labels.get(LABEL_SHARD))
    return shard if shard is not None and shard < SHARDS_MAX else None


def _number(label: str | None) -> int | None:
    return int(label) if label is not None and label.isdecimal() and len(label) <= DIGITS_MAX else None
