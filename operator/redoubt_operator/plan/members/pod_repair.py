"""Delete the Pods that a container restart cannot repair, and report the remaining problems.

The operator deletes a Pod in these cases:

- The Pod has finished, or its node is gone.
- The Pod cannot start, and its claim is gone. Kubernetes protects only the claims of scheduled Pods.
- The Pod has an outdated revision and cannot start. This lets a user roll back a bad update.
- The container is in CrashLoopBackOff, and its configuration has changed since the crash.
- The container is in CrashLoopBackOff after it ran well, and another member serves the shard.
- A replica cannot reconnect to its master, although other replicas can.

It also shortens the grace period of a deleted Pod whose server has missed its SIGTERM.

These rules never delete a serving master or a volume. A Pod without a running process gets no grace period.
A Pod that ran well stays in CrashLoopBackOff if a new Pod would lack memory (rollout/small_members.py).
volume_replacement.py handles the Pods that would fail again on the same volume.
"""

import math
from typing import Final

from redoubt_operator.model.blockers import BlockerReason
from redoubt_operator.model.conditions import ReplicationHealthy
from redoubt_operator.model.container_failures import (
    BACK_OFF,
    KILLED_CODE,
    OUT_OF_MEMORY,
    describe_termination,
    failure_detail,
    has_full_volume,
    is_unexplained,
    lacked_database,
    lacked_memory,
)
from redoubt_operator.model.member_status import Phase
from redoubt_operator.model.names import SECRET_KEY, config_map_name
from redoubt_operator.model.observation import ContainerState, Termination, Unknown
from redoubt_operator.model.timestamps import seconds
from redoubt_operator.plan.auth.passwords import is_wrong_password
from redoubt_operator.plan.core.conditions import age_s
from redoubt_operator.plan.core.deletion_hints import deletion_hint, describe_copies, retirement_hint
from redoubt_operator.plan.core.draft import WAITING_S, Blocker, Draft, pod_deletion
from redoubt_operator.plan.core.messages import counted, sentences
from redoubt_operator.plan.core.view import ClusterView, Server, ServerState, Shard
from redoubt_operator.plan.manifests.objects import AUTH_PATH
from redoubt_operator.plan.manifests.pods import RECORD_MOUNTED, image_of
from redoubt_operator.plan.members.volume_replacement import master_with_all_data, replace_failed_volume
from redoubt_operator.resource.spec import ClusterSpec

RAN_WELL_S: Final = 10.0  # A longer run is not a crash at startup. The kubelet's first back-off is 10 s.
# A SIGKILL other than an OOM kill is not a crash if the server had started working. Replacing the Pod after a
# shorter run would defeat the back-off.
RAN_UNTIL_KILLED_S: Final = 2.0
RECOVERED_S: Final = 60.0  # A container that runs this long after a crash counts as healthy.
STUCK_S: Final = 5.0  # A younger Pod may still be waiting for its node, volume or image.
UNSCHEDULED_S: Final = 30.0  # A running scheduler has reported on a Pod by then.
LINK_DOWN_S: Final = 60.0  # Links reconnect within a second. A full sync does not count as a lost link.
# Replaces the rest of a grace period whose SIGTERM was missed. It must stay below every such period, and
# above 0, because a forced deletion would give the volume to a new Pod while the old process still runs.
KILL_S: Final = 1
UNREACHABLE_S: Final = 5.0  # A server that is unreachable for longer is reported.

SIDECAR_HINT: Final = "Correct the container in spec.podTemplate, or in the webhook that injects it."
WRONG_NAME: Final = "Hostname mismatch"  # The fixed text of Python's ssl module.
CERTIFICATE_HINT: Final = (
    "If the certificate has just changed, as after a restore, wait up to 3 minutes for the Pod to load it. "
    "Otherwise check the names in the certificate."
)
# The fixed texts of kube-scheduler, in lower case, for obstacles that a new volume does not remove.
NO_ROOM: Final = ("insufficient ", "too many pods", "free ports", "affinity rules", "topology spread")
CORDONED: Final = "were unschedulable"
CREATING: Final = ("ContainerCreating", "PodInitializing")
NO_IMAGE: Final = ("ImagePullBackOff", "ErrImagePull", "ErrImageNeverPull", "InvalidImageName")
STUCK: Final = (*NO_IMAGE, "CreateContainerConfigError", "CreateContainerError", "RunContainerError")


def repair_pods(spec: ClusterSpec, view: ClusterView, shard: Shard, draft: Draft, now_s: float) -> None:
    """Replace the broken Pods of a shard, and report the Pods that are stuck."""
    for server in shard.servers:
        if replace_failed_volume(spec, view, shard, server, draft, now_s):
            continue
        _report_stopped_node(view, shard, server, draft)
        match server.state:
            case ServerState.LOST:
                _delete_lost(view, server, draft)
            case ServerState.STARTING:
                _report_stuck(spec, view, shard, server, draft, now_s)
            case ServerState.DEAD:
                _end_back_off(view, shard, server, draft)
            case ServerState.UNREACHABLE:
                _report_unreachable(view, shard, server, draft, now_s)
            case ServerState.REACHABLE:
                end_missed_deletion(shard, server, draft, now_s)
                _replace_disconnected(view, shard, server, draft, now_s)
                _report_sidecar(server, draft)


def stuck_reason(server: Server) -> str:
    """Return a phrase that explains why a Pod cannot start, or ""."""
    pod = server.pod
    if pod.unschedulable:
        return f"cannot be scheduled: {pod.unschedulable}"
    if pod.container.state is ContainerState.WAITING and pod.container.reason in STUCK:
        return f"cannot start ({pod.container.reason}): {pod.container.message or 'no message'}"
    if pod.sidecar_problem and not pod.is_terminating:
        return f"cannot become ready: {pod.sidecar_problem}"
    return ""


def is_overdue(server: Server, now_s: float) -> bool:
    """Return whether a Pod with a `stuck_reason` has waited for longer than a healthy start does."""
    wait_s = BlockerReason.POD_CANNOT_START.type.grace_s if _awaits_provisioning(server) else STUCK_S
    return now_s - server.pod.created_at_s >= wait_s


def is_booting(server: Server, now_s: float) -> bool:
    """Return whether an unreachable server has just started, and may not have opened its port yet."""
    started_at_s = server.pod.container.started_at_s
    if server.state is not ServerState.UNREACHABLE or server.pod.is_ready or started_at_s is None:
        return False
    return now_s - started_at_s < BlockerReason.NOT_ANSWERING.type.grace_s


def _awaits_provisioning(server: Server) -> bool:
    """Return whether kube-scheduler waits for the Pod's new claim to appear or to be bound."""
    return "persistentvolumeclaim" in server.pod.unschedulable.lower()


def _delete_lost(view: ClusterView, server: Server, draft: Draft) -> None:
    """Force-delete a lost Pod, even if it is already terminating. No process is left to shut down."""
    pod, host = server.pod, view.host(server)
    if pod.is_finished:
        why = ": ".join(filter(None, [pod.reason, pod.message])) or "no reason given"
        because = f"Deleted Pod {pod.name}, which was in phase {pod.phase.value} ({why})."
    else:
        what = "no longer exists" if host is None else "is out of service"
        because = f"Deleted Pod {pod.name} because its node {pod.node} {what}."
    draft.do(pod_deletion(server, because, grace_period_s=0), WAITING_S)


def end_missed_deletion(shard: Shard, server: Server, draft: Draft, now_s: float) -> None:
    """Have the kubelet kill a server that was deleted during its start, and still runs.

    The kernel drops a SIGTERM that reaches a container's first process before its first line of Python. The
    server would then hold its volume for the whole grace period, which is an hour in a hibernation.
    """
    pod, status = server.pod, server.status
    if status is None or status.terminating or pod.deleting_since_s is None or pod.grace_period_s == KILL_S:
        return
    has_missed = (pod.container.started_at_s or 0.0) >= pod.deleting_since_s - STUCK_S
    # Such a server has only what it has loaded, or what its master also has.
    is_spare = server is not shard.master and (shard.master is not None or status.phase is not Phase.ASSIGNED)
    if has_missed and is_spare and not server.is_serving_master:
        draft.requeue(WAITING_S)
        if now_s - max(pod.deleting_since_s, pod.container.started_at_s or 0.0) >= STUCK_S:
            because = f"Killing Pod {pod.name}, which was deleted during its start and has missed the signal."
            draft.do(pod_deletion(server, because, grace_period_s=KILL_S), WAITING_S)


def _report_stopped_node(view: ClusterView, shard: Shard, server: Server, draft: Draft) -> None:
    """Report a container whose start waits for a kubelet that has stopped."""
    host = view.host(server)
    if server.state in (ServerState.STARTING, ServerState.DEAD) and host is not None and not host.is_ready:
        draft.block(
            Blocker(
                BlockerReason.NOT_ANSWERING,
                f"Pod {server.pod.name} has no running container, and node {host.name} is not ready. "
                f"{describe_copies(shard)}",
                f"Check node {host.name}. {deletion_hint(shard, [server])}",
                server.shard,
            )
        )


def _report_stuck(
    spec: ClusterSpec, view: ClusterView, shard: Shard, server: Server, draft: Draft, now_s: float
) -> None:
    reason = stuck_reason(server)
    warning = view.seen.warnings.get(server.pod.uid, "")
    if volume := _volume_warning(view, server):
        reason = sentences(reason or "has no volume", volume)
    elif warning and is_unexplained(server.pod):
        reason = sentences(reason, warning)
    is_creating = not reason and server.pod.container.reason in CREATING
    if is_creating and (warning or view.is_superseded(server)):
        # A missing Secret keeps a Pod in this state forever, and the kubelet reports the cause only in
        # Events. The Secret of the wanted revision may still appear. An outdated Pod has nothing to lose.
        reason = f"is waiting for its container to be created{f': {warning}' if warning else ''}"
    is_ignored = not reason and not server.pod.node and now_s - server.pod.created_at_s >= UNSCHEDULED_S
    if is_ignored:
        reason = "has not been picked up by any scheduler"
    is_optional = server.pod.uid in (*view.surge.pending_uids, view.move_in(server.shard).added_uid)
    if not reason or server.pod.is_terminating or is_optional:
        return
    if now_s - server.pod.created_at_s < STUCK_S:
        draft.requeue(WAITING_S)
        return
    if phrase := _why_replaced(spec, view, shard, server, reason):
        draft.do(
            pod_deletion(server, f"Deleted Pod {server.pod.name}, {phrase}", grace_period_s=0), WAITING_S
        )
        return
    if is_ignored:
        hint = "Check that kube-scheduler, or the scheduler in spec.podTemplate.schedulerName, is running."
    elif server.pod.unschedulable:
        hint = "Add node capacity, or change spec.placement, spec.resources or spec.storage."
        if volume:
            hint = "Check spec.storage, and that its StorageClass exists and has a working provisioner."
        elif CORDONED in server.pod.unschedulable:
            hint += " A cordoned node takes the Pod again after you uncordon it."
        if _may_be_pinned(shard, server):
            case = "If the volume is on a node that will not return"
            hint += f" {retirement_hint(server, master_with_all_data(shard), case)}"
    elif server.pod.sidecar_problem:
        hint = SIDECAR_HINT
    else:
        field = "spec.image" if spec.image else "spec.image or the operator's REDOUBT_SERVER_IMAGE"
        hint = f"Check {field}, access to the registry, and the objects that the Pod mounts."
    # Kubernetes retries provisioning, attaching and mounting, and warns about each failed attempt.
    is_retried = is_creating or (_awaits_provisioning(server) and not volume)
    draft.block(
        Blocker(
            BlockerReason.POD_CANNOT_START,
            f"Pod {server.pod.name} {reason}",
            hint,
            server.shard,
            is_transient=is_retried,
            since_s=server.pod.created_at_s,
            needs_action=not is_creating and (not is_retried or is_overdue(server, now_s)),
        )
    )


def _may_be_pinned(shard: Shard, server: Server) -> bool:
    """Return whether its volume can be the reason why a Pod is unschedulable.

    The scheduler names one obstacle for each node, so a pinned volume shows as soon as a node has room.
    """
    message = server.pod.unschedulable.lower()
    if "volume" not in message and any(text in message for text in NO_ROOM):
        return False
    return any(one.name == server.pod.claim and one.phase != "Pending" for one in shard.claims)


def _why_replaced(spec: ClusterSpec, view: ClusterView, shard: Shard, server: Server, reason: str) -> str:
    """Return a phrase if a new Pod could start where this one is stuck for `reason`, or else ""."""
    claim = server.pod.claim
    if view.is_superseded(server):
        return f"which has an outdated revision and {reason}"
    if _has_former_default_image(spec, view, server):
        return f"which has a former default image and {reason}"
    if claim and claim not in {one.name for one in (*shard.claims, *shard.retired)}:
        return f"whose volume {claim} no longer exists."
    if _has_unwanted_volume(view, shard, server):
        return f"whose volume does not match spec.storage and which {reason}"
    return ""


def _has_former_default_image(spec: ClusterSpec, view: ClusterView, server: Server) -> bool:
    """Return whether a new Pod would get another image than the missing one. The revision cannot tell."""
    pod = server.pod
    is_default = not spec.image and pod.revision == view.revision and pod.is_image_recorded
    return is_default and pod.container.reason in NO_IMAGE and pod.image != image_of(spec, view.seen.meta)


def _has_unwanted_volume(view: ClusterView, shard: Shard, server: Server) -> bool:
    """Return whether a new Pod would get another volume. Without a master, every volume gets a Pod."""
    is_wrong = server.pod.name in view.pods_with_wrong_volume and not view.fallback_for(shard.index)
    return is_wrong and shard.has_proven_master


def _report_sidecar(server: Server, draft: Draft) -> None:
    """Report a failing sidecar, which takes a healthy server out of its Services."""
    if server.pod.sidecar_problem and (reason := stuck_reason(server)):
        draft.block(
            Blocker(
                BlockerReason.SIDECAR_FAILING, f"Pod {server.pod.name} {reason}", SIDECAR_HINT, server.shard
            )
        )


def _volume_warning(view: ClusterView, server: Server) -> str:
    """Return the warning that explains an unprovisioned volume, such as a missing StorageClass, or ""."""
    claims = () if isinstance(view.seen.claims, Unknown) else view.seen.claims
    claim = next((one for one in claims if one.name == server.pod.claim), None)
    warning = "" if claim is None else view.seen.warnings.get(claim.uid, "")
    return f"PersistentVolumeClaim {claim.name}: {warning}" if claim is not None and warning else ""


def crash_reason(view: ClusterView, server: Server, now_s: float) -> str:
    """Describe a server's last crash, or return "" if the server has recovered or did not crash.

    An external kill after startup is not a crash. An OOM kill is a crash.
    """
    container = server.pod.container
    last = container.last_termination
    if last is None or (not lacked_memory(last) and _ran_well(last)):
        return ""
    runs_since_s = container.started_at_s if container.state is ContainerState.RUNNING else None
    if runs_since_s is not None and now_s - runs_since_s >= RECOVERED_S:
        return ""
    words = failure_detail(view.seen, server.pod)
    restarts = counted(container.restart_count, "restart")
    return f"crashed with {describe_termination(last)} after {restarts}{words}"


def _end_back_off(view: ClusterView, shard: Shard, server: Server, draft: Draft) -> None:
    container, last = server.pod.container, server.pod.container.last_termination
    draft.requeue(WAITING_S)
    if container.reason != BACK_OFF or server.pod.is_terminating:
        return
    ended = "" if last is None else f" after {describe_termination(last)}"
    # Without a master, delete only a Pod that has no data or that keeps its data on a volume.
    may_go = shard.has_proven_master or not shard.was_formed or bool(server.pod.claim)
    may_go &= not _has_irreplaceable_memory(view, shard, server)
    change = _changed_since_crash(view, server)
    if change and may_go and draft.can_create_pods:
        because = f"Deleted Pod {server.pod.name} to end its CrashLoopBackOff{ended}: {change}."
        draft.do(pod_deletion(server, because, grace_period_s=0), WAITING_S)
        return
    # Keep the Pod that halts a rolling update as evidence. A replacement would also run out of memory.
    is_rolling = not view.pods_deferred and any(one.pod.revision != view.revision for one in view.servers)
    is_evidence = last is not None and lacked_memory(last) and is_rolling
    is_accident = last is not None and _ran_well(last) and not is_evidence
    if is_accident and may_go and shard.master is not None and draft.can_create_pods:
        because = (
            f"Deleted Pod {server.pod.name} to end its CrashLoopBackOff{ended}. Pod {shard.master.pod.name} "
            "serves the shard."
        )
        draft.do(pod_deletion(server, because, grace_period_s=0), WAITING_S)
        return
    draft.block(
        Blocker(
            BlockerReason.CONTAINER_CRASHES,
            f"The container of Pod {server.pod.name} restarted "
            f"{counted(container.restart_count, 'time')}{ended}{failure_detail(view.seen, server.pod)}",
            _crash_hint(shard, server),
            server.shard,
        )
    )


def _has_irreplaceable_memory(view: ClusterView, shard: Shard, server: Server) -> bool:
    """Return whether a Pod that will run again has the memory that other members and a new Pod lack.

    During a failover, the size of the data is unknown, so any smaller replica counts.
    """
    last, lacking = server.pod.container.last_termination, view.pods_admitted_small - view.pods_undersized
    small = shard.replicas if shard.master is None else [it for it in shard.staying if it.pod.name in lacking]
    limit = server.pod.memory_limit_bytes or math.inf
    is_larger = any(limit > (one.pod.memory_limit_bytes or math.inf) for one in small)
    is_larger |= server.pod.name in view.pods_irreplaceable
    return is_larger and last is not None and _ran_well(last)


def _crash_hint(shard: Shard, server: Server) -> str:
    last = server.pod.container.last_termination
    if last is not None and lacked_memory(last):
        return "Raise the memory limit in spec.resources."
    if lacked_database(last):
        return (
            "The volume has keys in a database that the spec lacks. Set spec.topology to Replicated, or "
            "raise databases or cluster-databases in spec.config."
        )
    if last is not None and server.pod.claim and has_full_volume(last):
        hint = "The volume is full. Raise spec.storage.size."
        if holder := master_with_all_data(shard):
            hint += f" {retirement_hint(server, holder, 'To replace the volume instead')}"
        return hint
    return f"Fix the reported error. For the log, run `kubectl logs {server.pod.name} --previous`."


def _replace_disconnected(
    view: ClusterView, shard: Shard, server: Server, draft: Draft, now_s: float
) -> None:
    """Replace a replica whose link has been down for `LINK_DOWN_S` while another replica is healthy."""
    status, master = server.status, shard.master
    is_linked = status is None or status.link_up or status.syncing or status.loading
    if is_linked or server is master or not server.is_staying or server in shard.healthy_replicas:
        return
    if status is None or master is None or status.master_id != master.node_id or not shard.healthy_replicas:
        return
    began_s = max(server.pod.created_at_s, server.pod.container.started_at_s or 0.0)
    left_s = LINK_DOWN_S - min(now_s - began_s, age_s(view.seen, ReplicationHealthy.name, "False", now_s))
    if left_s > 0:
        draft.requeue(left_s)
        return
    because = (
        f"Deleted Pod {server.pod.name} because its replication link to master {master.pod.name} was down "
        "for a minute."
    )
    draft.do(pod_deletion(server, because), WAITING_S)


def _changed_since_crash(view: ClusterView, server: Server) -> str:
    """Return a phrase that names what changed since the container last exited, or ""."""
    if view.is_superseded(server):
        return "the spec has changed"
    if server.pod.name in view.pods_undersized:
        return "a new Pod gets more memory"
    last, name = server.pod.container.last_termination, config_map_name(view.seen.meta.name)
    maps = () if isinstance(view.seen.config_maps, Unknown) else view.seen.config_maps
    entries = (
        entry
        for one in maps
        if one["metadata"]["name"] == name
        for entry in one["metadata"].get("managedFields") or ()
    )
    written_s = max((seconds(entry.get("time")) or 0.0 for entry in entries), default=0.0)
    return "redis.conf has changed" if last is not None and written_s > last.finished_at_s else ""


def _ran_well(last: Termination) -> bool:
    """Return whether the run lasted long enough to show that the server can run in this Pod."""
    was_killed = last.exit_code == KILLED_CODE and last.reason != OUT_OF_MEMORY
    return last.finished_at_s - last.started_at_s >= (RAN_UNTIL_KILLED_S if was_killed else RAN_WELL_S)


def _report_unreachable(view: ClusterView, shard: Shard, server: Server, draft: Draft, now_s: float) -> None:
    draft.requeue(WAITING_S)
    if not isinstance(server.answer, Unknown) or now_s - server.answer.since_s < UNREACHABLE_S:
        return
    # A server that ever replied, or that other servers can reach, may hold a copy of the data.
    has_answered = bool(server.recorded_id) or _is_known_to_peers(view, server)
    if view.is_superseded(server) and shard.has_proven_master and not has_answered:
        because = f"Deleted Pod {server.pod.name}, which has an outdated revision and has never responded."
        draft.do(pod_deletion(server, because, grace_period_s=0), WAITING_S)
        return
    if is_wrong_password(server.answer):
        draft.block(_password_unknown(view, server))
        return
    if shard.master is not None and _is_shutting_down(view, server, now_s):
        return
    found, where = _kubelet_diagnosis(view, server)
    is_misnamed = WRONG_NAME in server.answer.reason
    draft.block(
        Blocker(
            BlockerReason.NOT_ANSWERING,
            f"Pod {server.pod.name} is running but unreachable ({server.answer.reason}). {found} "
            f"{describe_copies(shard)}",
            CERTIFICATE_HINT if is_misnamed else f"{where} {deletion_hint(shard, [server])}",
            server.shard,
            is_transient=is_booting(server, now_s),
            since_s=server.pod.container.started_at_s,
        )
    )


def _is_shutting_down(view: ClusterView, server: Server, now_s: float) -> bool:
    """Return whether a deleted Pod is within its grace period, on a node that will end it."""
    pod = server.pod
    if pod.deleting_since_s is None or not view.must_wait_for(server):
        return False
    return now_s < pod.deleting_since_s + (pod.grace_period_s or 0)


def _kubelet_diagnosis(view: ClusterView, server: Server) -> tuple[str, str]:
    """Return the kubelet's view and a hint, to distinguish node, network and server failures."""
    pod, host = server.pod, view.host(server)
    if host is not None and not host.is_ready:
        return f"Node {host.name} is not ready.", f"Check node {host.name}."
    if pod.is_ready:
        where = "Check the NetworkPolicies and the network between the operator and the Pod."
        return "The kubelet reports the Pod as ready.", where
    return (
        "The kubelet reports the Pod as not ready.",
        f"Check the server log with `kubectl logs {pod.name}`.",
    )


def _password_unknown(view: ClusterView, server: Server) -> Blocker:
    """Return a blocker whose hint avoids a restart. The server is healthy and may hold the last copy."""
    name = server.pod.name
    run = f"kubectl exec -n {view.seen.meta.namespace} {name} --"
    hint = (
        f"Put the Pod's password back into the Secret. To read the password, run `{run} cat "
        f"{AUTH_PATH}/{SECRET_KEY}`."
        if server.pod.template >= RECORD_MOUNTED
        else f"Make the server reload the password from the Secret: `{run} sh -c 'kill -HUP 1'`."
    )
    return Blocker(
        BlockerReason.PASSWORD_UNKNOWN,
        f"Pod {name} rejects every password that the operator knows.",
        hint,
        server.shard,
    )


def _is_known_to_peers(view: ClusterView, server: Server) -> bool:
    """Return whether any reachable server has a healthy link to this server's address."""
    return any(
        node.ip == server.pod.ip and not node.is_handshaking and not node.is_suspected
        for one in view.reachable_servers
        for node in one.known_nodes
    )
