"""A model of Kubernetes in a `World`: Pods, containers, volumes and nodes.

A Pod has its own address and a disk. The disk is an emptyDir, which ends with the Pod, or a volume, which
outlives the Pod. The kubelet starts the container, restarts it in place, and reports both up to a second
late. On deletion, the kubelet sends SIGTERM and waits. A recreated Pod has a new address unless the test
assigns one.

`act` performs the planner's API actions. The faults are `kill`, `hold` (no restart until `release`), `delete`
and `lose_node`. The servers use the redis.conf from the operator's ConfigMap.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from random import Random
from typing import Any, Final

from redoubt.cluster.cluster import Cluster
from redoubt_operator.model import actions as do
from redoubt_operator.model import names
from redoubt_operator.model.actions import Action
from redoubt_operator.model.keyring import digest_of
from redoubt_operator.model.observation import (
    AuthSecret,
    Claim,
    Container,
    ContainerState,
    HostNode,
    Pod,
    PodPhase,
    Termination,
)
from redoubt_operator.model.password_record import Password, PasswordRecord, PasswordState, RecordSecret
from redoubt_operator.plan.manifests.startup_config import startup_config
from testbed.simulator.hosts import Host
from testbed.simulator.world import World
from tests.redoubt_operator.created import claim_of, labeled, patched, pod_of, with_uid
from tests.redoubt_operator.size_model import SizeModel

# The longest delays until a container restarts, and until the API reports a change.
RESTART_MS_MAX: Final = 1_000
REPORT_MS_MAX: Final = 1_000
DEAF_MS: Final = 50  # The first process of a container has no signal handler yet, and misses a SIGTERM.
GRACE_MS: Final = 30_000
# Directives that refer to mounted files. The simulation has no passwords.
MOUNTED: Final = frozenset({"requirepass-file", "masterauth-file"})


class Placed:
    """One scheduled Pod, with its reported state and its real state."""

    def __init__(self, pod: Pod, address: str, disk: dict[str, bytes]) -> None:
        self.pod = pod
        self.address = address
        self.disk = disk
        self.container = Container()  # the real state, which `pod.container` reports late
        self.is_held = False
        self.is_gone = False
        self.has_member_key = False


class Kubernetes:
    """The API server and every kubelet."""

    def __init__(self, world: World, network: int = 1) -> None:
        self.world = world
        self.network = network  # The second byte of the Pod addresses.
        self.random = Random(world.random.getrandbits(64))
        self.pods: dict[str, Placed] = {}
        # The manifests of the Pods that are no members. `job_pods.py` runs them.
        self.jobs: dict[str, dict[str, Any]] = {}
        self.volumes: dict[str, tuple[Claim, dict[str, bytes]]] = {}
        self.objects: dict[tuple[str, str], Mapping[str, Any]] = {}
        self.auth: AuthSecret | None = None
        self.passwords: RecordSecret | None = None
        self.nodes: dict[str, HostNode] = {}
        self.status: Mapping[str, Any] = {}
        self.on_status_write: Callable[[], None] = lambda: None
        # By Pod name: the address that the next Pod of that name gets instead of a new one.
        self.reused_addresses: dict[str, str] = {}
        # Counts changes that wake the operator.
        self.changes = 0
        self.events: list[do.RecordEvent] = []
        # By claim name: the node of each volume. None unless the volumes are local.
        self.pinned: dict[str, str] | None = None
        self.off_for_good: set[str] = set()  # The Nodes that will never be ready again.
        self.on_new_pod: Callable[[], None] = lambda: None
        # Returns the node for a new Pod of a shard.
        self.schedule: Callable[[int], HostNode] = lambda shard: HostNode(f"node-{self._serial}")
        # The addresses of the members that stand for a release without the tie-breaker.
        self.released: set[str] = set()
        # If false, no cluster becomes Ready. The operator then polls, which stands in for its scrapes.
        self.reports_readiness = False
        self._serial = 0
        world.exit_listeners.append(self._ended)

    # Faults.

    def kill(self, name: str) -> None:
        """SIGKILL a Pod's process. The container restarts in place."""
        host = self.world.hosts.get(self.pods[name].address)
        if host is not None and host.node is not None:
            self.world.kill(host.address)

    def hold(self, name: str) -> None:
        """Kill the process and keep the container from being restarted."""
        self.pods[name].is_held = True
        self.kill(name)

    def release(self, name: str) -> None:
        """Let the kubelet restart the container of a held Pod."""
        placed = self.pods[name]
        if placed.is_held:
            placed.is_held = False
            self._restart_later(placed)

    def delete(self, name: str, grace_ms: int = GRACE_MS) -> None:
        """Delete a pod: SIGTERM, and SIGKILL after the grace period. A repetition can only shorten that."""
        placed = self.pods[name]
        if placed.pod.is_terminating and grace_ms:
            if grace_ms // 1000 < (placed.pod.grace_period_s or 0):
                self.changes += 1
                placed.pod = replace(placed.pod, grace_period_s=grace_ms // 1000)
                self.world.after(grace_ms, lambda: self._remove(placed))
            return
        self.changes += 1
        placed.pod = replace(
            placed.pod, deleting_since_s=self.world.now_ms / 1000, grace_period_s=grace_ms // 1000
        )
        host = self.world.hosts.get(placed.address)
        has_never_run = placed.container.state is ContainerState.WAITING
        if grace_ms == 0 or has_never_run or (host is not None and host.node is None):
            self._remove(placed)
            return
        if host is not None and not self._misses_signals(placed, host):
            self.world.terminate(placed.address)
        self.world.after(grace_ms, lambda: self._remove(placed))

    def _misses_signals(self, placed: Placed, host: Host) -> bool:
        """A simulated server answers at once. A real one has its handler long before it can get a role."""
        cluster = None if host.node is None else host.node.state.cluster
        has_role = not isinstance(cluster, Cluster) or cluster.role.is_assigned
        return not has_role and self.world.now_ms - 1000 * (placed.container.started_at_s or 0) <= DEAF_MS

    def lose_node(self, name: str) -> None:
        """Remove a Pod's machine and its Node object without notice."""
        placed = self.pods[name]
        self.nodes.pop(placed.pod.node, None)
        self.world.vanish(placed.address)
        if not placed.pod.claim:
            self.world.discard(placed.disk)
        placed.is_held = True
        self.changes += 1

    def shut_down_node(self, name: str) -> None:
        """Power off a Pod's machine. Its Node object stays, and is not ready."""
        node = self.pods[name].pod.node
        self.lose_node(name)
        self.nodes[node] = HostNode(node, is_ready=False)

    def reboot(self, placed: Placed) -> None:
        """Restart the container of a Pod whose machine had lost its power."""
        self._ended(self.world.hosts[placed.address])

    def taint(self, node: str) -> None:
        """Mark a node as out of service."""
        self.nodes[node] = replace(self.nodes[node], is_out_of_service=True)
        self.changes += 1

    def delete_claim(self, name: str) -> None:
        """Delete a claim. Its volume lasts while a scheduled Pod mounts it."""
        claim, disk = self.volumes[name]
        self.changes += 1
        if any(one.pod.claim == name and one.pod.node for one in self.pods.values()):
            self.volumes[name] = (replace(claim, is_terminating=True), disk)
            return
        del self.volumes[name]
        (self.pinned or {}).pop(name, None)
        self.world.discard(disk)

    def given_up(self) -> list[str]:
        """Return the uids of the retired claims whose node is shut down for good."""
        claims = (
            self.volumes[one][0] for one, node in (self.pinned or {}).items() if node in self.off_for_good
        )
        return [one.uid for one in claims if one.is_retired]

    def stranded(self) -> dict[str, str]:
        """Return the lost node of each local volume, by claim uid."""
        return {
            self.volumes[name][0].uid: node
            for name, node in (self.pinned or {}).items()
            if node not in self.nodes or self.nodes[node].is_out_of_service
        }

    def find(self, address: str) -> Placed | None:
        """Return the pod that has an address now."""
        return next((one for one in self.pods.values() if one.address == address), None)

    def budgets(self) -> tuple[Mapping[str, Any], ...]:
        """Return the PodDisruptionBudgets with the status that their controller would compute."""
        found = []
        for (kind, _), manifest in sorted(self.objects.items()):
            if kind == "PodDisruptionBudget":
                shard = int(manifest["spec"]["selector"]["matchLabels"][names.LABEL_SHARD])
                healthy = sum(
                    one.pod.shard == shard
                    and one.container.state is ContainerState.RUNNING
                    and not one.pod.is_terminating
                    for one in self.pods.values()
                )
                spare = max(0, healthy - manifest["spec"]["minAvailable"])
                found.append({**manifest, "status": {"disruptionsAllowed": spare}})
        return tuple(found)

    # Operator actions.

    def act(self, action: Action) -> None:
        """Carry out an action on Kubernetes objects, idempotently, fenced by uid."""
        match action:
            case do.ApplyObject(manifest=manifest):
                key = manifest["kind"], manifest["metadata"]["name"]
                self.objects[key] = with_uid(manifest, "/".join(key))
            case do.CreateSecret(manifest=manifest, outlives_cluster=outlives):
                self.auth = AuthSecret(manifest["metadata"]["name"], "1", "hash", is_generated=True)
                record = PasswordRecord((Password("hash", PasswordState.WORKING),), is_generated=True)
                start = digest_of(startup_config(record))
                self.passwords = RecordSecret("1", "" if outlives else "uid-demo", record, start)
            case do.CreateClaim(manifest=manifest):
                self._create_claim(manifest)
            case do.CreatePod(manifest=manifest) if names.LABEL_SHARD not in manifest["metadata"]["labels"]:
                self.jobs.setdefault(manifest["metadata"]["name"], dict(with_uid(manifest, "uid-job")))
            case do.DeletePod(pod=name) if name in self.jobs:
                del self.jobs[name]
            case do.CreatePod(manifest=manifest):
                self._create_pod(manifest)
            case do.DeletePod(pod=name, uid=uid, grace_period_s=grace_s):
                if name in self.pods and self.pods[name].pod.uid == uid:
                    self.delete(name, GRACE_MS if grace_s is None else grace_s * 1000)
            case do.DeleteClaim(claim=name):
                if name in self.volumes:
                    self.delete_claim(name)
            case do.PatchClaim(claim=name, patch=patch):
                if name in self.volumes:
                    claim, disk = self.volumes[name]
                    self.volumes[name] = (patched(claim, patch), disk)
            case do.DeleteBudget(budget=name):
                self.objects.pop(("PodDisruptionBudget", name), None)
            case do.DeleteService(service=name):
                self.objects.pop(("Service", name), None)
            case do.LabelPod(pod=name, uid=uid, labels=labels):
                if name in self.pods and self.pods[name].pod.uid == uid:
                    placed = self.pods[name]
                    placed.pod = labeled(placed.pod, labels)
            case do.AnnotatePod(pod=name, uid=uid) | do.ResizePod(pod=name, uid=uid):
                if name in self.pods and self.pods[name].pod.uid == uid:
                    placed, sizes = self.pods[name], SizeModel()
                    placed.pod = sizes.grant(sizes.change(placed.pod, action, self.world.now_ms / 1000))
            case _:
                assert isinstance(action, do.RecordEvent), action
                self.events.append(action)
        self.changes += 1

    def _create_claim(self, manifest: Mapping[str, Any]) -> None:
        claim = claim_of(manifest)
        if claim.name not in self.volumes:
            self.volumes[claim.name] = (claim, {})

    def _create_pod(self, manifest: Mapping[str, Any]) -> None:
        metadata = manifest["metadata"]
        if metadata["name"] in self.pods:
            return
        self._serial += 1
        shard = int(metadata["labels"][names.LABEL_SHARD])
        address = self.reused_addresses.pop(metadata["name"], f"10.{self.network}.{shard}.{self._serial}")
        machine = self.schedule(shard)
        node = machine.name
        self.nodes[node] = machine
        pod = replace(pod_of(manifest, self._serial, self.world.now_ms / 1000), node=node)
        placed = Placed(pod, address, self.volumes[pod.claim][1] if pod.claim in self.volumes else {})
        self.pods[pod.name] = placed
        if pod.claim and pod.claim not in self.volumes:  # A replaced leader's plan can be that old.
            placed.pod = replace(pod, node="", unschedulable=f'persistentvolumeclaim "{pod.claim}" not found')
            placed.is_held = True
        elif pod.claim and self.pinned is not None:
            placed.pod = replace(pod, node=self.pinned.setdefault(pod.claim, node))
            if self.volumes[pod.claim][0].uid in self.stranded() or placed.pod.node in self.off_for_good:
                placed.pod = replace(pod, node="", unschedulable="volume node affinity conflict")
                placed.is_held = True
        self.on_new_pod()
        self.world.after(self.random.randint(50, 400), lambda: self._start(placed))

    # The kubelets.

    def _directives(self) -> dict[str, str]:
        (conf,) = [one for (kind, _), one in self.objects.items() if kind == "ConfigMap"]
        lines = [line.partition(" ") for text in conf["data"].values() for line in text.splitlines()]
        return {name: "" if value == '""' else value for name, _, value in lines if name not in MOUNTED}

    def _start(self, placed: Placed) -> None:
        """Start or restart the container."""
        if placed.is_gone or placed.is_held or placed.pod.is_terminating:
            return
        host = self.world.hosts.get(placed.address)
        if host is None:
            host = self.world.place(placed.address, self._directives(), placed.disk)
        elif host.node is not None:
            return
        self.world.start(placed.address)
        last = placed.container.last_termination
        placed.container = Container(
            ContainerState.RUNNING,
            started_at_s=self.world.now_ms / 1000,
            restart_count=placed.container.restart_count + (last is not None),
            last_termination=last,
        )
        self._report_later(placed)

    def _ended(self, host: Host) -> None:
        """Handle the exit of a process."""
        placed = self.find(host.address)
        if placed is None or placed.is_gone or placed.container.state is not ContainerState.RUNNING:
            return
        if placed.pod.is_terminating:
            self._remove(placed)
            return
        code = 137 if host.exit_code is None else host.exit_code
        began_s = placed.container.started_at_s or 0.0
        last = Termination(code, "Error", self.world.now_ms / 1000, began_s)
        placed.container = Container(
            ContainerState.TERMINATED,
            "Error",
            restart_count=placed.container.restart_count,
            last_termination=last,
        )
        self._report_later(placed)
        self._restart_later(placed)

    def _restart_later(self, placed: Placed) -> None:
        self.world.after(self.random.randint(0, RESTART_MS_MAX), lambda: self._start(placed))

    def _report_later(self, placed: Placed) -> None:
        def report() -> None:
            if not placed.is_gone:
                placed.pod = replace(
                    placed.pod, container=placed.container, phase=PodPhase.RUNNING, ip=placed.address
                )
                if self.reports_readiness:
                    placed.pod = replace(
                        placed.pod, is_ready=placed.container.state is ContainerState.RUNNING
                    )
                self.changes += 1

        is_first = not placed.pod.ip
        self.world.after(self.random.randint(0, 100 if is_first else REPORT_MS_MAX), report)

    def _remove(self, placed: Placed) -> None:
        if placed.is_gone:
            return
        placed.is_gone = True
        self.changes += 1
        del self.pods[placed.pod.name]
        host = self.world.hosts.get(placed.address)
        if host is not None and host.node is not None:
            self.world.kill(placed.address)
        self.world.hosts.pop(placed.address, None)
        if not placed.pod.claim:
            self.world.discard(placed.disk)
        elif placed.pod.claim in self.volumes and self.volumes[placed.pod.claim][0].is_terminating:
            self.delete_claim(placed.pod.claim)
