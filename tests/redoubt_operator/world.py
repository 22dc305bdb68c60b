"""A simulated world for the planner: Pods, volumes and servers, with time in discrete steps.

The model follows the server rules that the planner relies on: a server boots without a role, a restarted
master yields, roles are compare-and-set, node IDs spread by MEET and gossip, and the highest config epoch
owns a slot. `observe` returns the operator's view. `apply` runs a plan, or a prefix of it to simulate an
operator crash. `step` advances time.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from typing import Any, cast

from redoubt_operator.model import actions as do
from redoubt_operator.model import names
from redoubt_operator.model.actions import Action, Plan
from redoubt_operator.model.lanes import Lane, lane_of
from redoubt_operator.model.observation import (
    NODES_NOT_WATCHED,
    NOT_QUERIED,
    ApiRefusal,
    Claim,
    ClusterMeta,
    ConfigRefusal,
    Container,
    ContainerState,
    ForeignObject,
    HostNode,
    JobPod,
    Member,
    Observation,
    Phase,
    Pod,
    PodPhase,
    Termination,
    Unknown,
)
from redoubt_operator.model.slot_migrations import is_migrating, is_planning
from redoubt_operator.observe import projection
from redoubt_operator.observe.observer import queries_for
from redoubt_operator.plan.planner import plan
from redoubt_operator.resource import directives
from redoubt_operator.resource.spec import ClusterSpec
from redoubt_operator.resource.spec_in_effect import spec_in_effect
from testbed.data_plane.model import DataPlane, Refusal
from testbed.data_plane.pods import crash, endpoints, is_ready
from testbed.data_plane.replies import figures_of, nodes_of, status_of
from testbed.data_plane.state import Disk, Host, Server, export_row, mask, ranges
from testbed.data_plane.witnesses import Leases
from tests.redoubt_operator.certificate_model import CertificateModel
from tests.redoubt_operator.created import claim_of, config_of, labeled, patched, pod_of, told_name, with_uid
from tests.redoubt_operator.password_model import GENERATED, PasswordModel, begin_with, mounted_secret
from tests.redoubt_operator.service_model import ServiceModel
from tests.redoubt_operator.size_model import SizeModel
from tests.redoubt_operator.user_model import UserModel

START_S = 1_700_000_000.0


class World:
    """One cluster resource and everything that belongs to it."""

    def __init__(self, spec: Mapping[str, Any], *, nodes: int = 3, elects: bool = True) -> None:
        self.raw = dict(spec)
        self.spec, self.origin = spec_in_effect({"spec": self.raw})
        self.meta = ClusterMeta("default", "demo", "uid-demo", 1)
        self.now_s = START_S
        self.elects = elects
        self.restore = self.archive = cast(JobPod | None, None)  # The job Pods.
        self.lease_transitions = 1
        self.hosts: dict[str, Host] = {}
        self.plane = DataPlane(self.hosts)
        self.volumes: dict[str, tuple[Claim, Disk]] = {}
        self.objects: dict[tuple[str, str], Mapping[str, Any]] = {}
        self.foreign: dict[
            tuple[str, str], ForeignObject
        ] = {}  # Foreign objects under names that the cluster needs.
        self.foreign_met: set[tuple[str, str]] = set()  # Observed after a member needed the name.
        self.passwords = PasswordModel()
        self.users = UserModel()
        self.certificates = CertificateModel()
        self.status: Mapping[str, Any] = {}
        self.endpoints: dict[str, frozenset[str]] = {}  # The Pod uids in each Service's EndpointSlices.
        self.writes_endpoints = True  # Whether Kubernetes updates the EndpointSlices.
        self.may_read_endpoints = True
        self.nodes = {f"node-{number}": HostNode(f"node-{number}") for number in range(nodes)}
        self.sees_nodes = True
        self.keeps_apart = False  # Whether the scheduler honours the preferred anti-affinity.
        self.refused_directives: dict[str, str] = {}  # The servers' error reply for each name.
        self.unknown_directives: set[str] = set()  # Like refused ones, these stop a server's start.
        self.refusals: list[ConfigRefusal] = []
        self.warnings: dict[str, str] = {}  # The warning Events of Pods and volumes, by uid.
        self.api_refuses: dict[str, str] = {}  # The API's refusal of writes to each kind.
        self.api_refusals: list[ApiRefusal] = []
        self.events: list[do.RecordEvent] = []
        self.log: list[Action] = []
        self.counter = 0
        self.move_steps = 2  # The steps that a slot migration takes.
        self.moves_fail = False
        self.cut_evictions: set[str] = set()  # Pods whose eviction stopped after updating the budget.
        self.key_bytes = 100
        self.services, self.sizes = ServiceModel(), SizeModel()

    # --- user actions -----------------------------------------------------------------------------------

    @property
    def secret_name(self) -> str:
        return str((self.raw.get("auth") or {}).get("secretName") or GENERATED)

    def edit(self, **fields: Any) -> None:
        self.raw = {**self.raw, **fields}
        self.spec, self.origin = spec_in_effect({"spec": self.raw, "status": self.status})
        self.meta = replace(self.meta, generation=self.meta.generation + 1)

    def annotate(self, **annotations: str) -> None:
        kept = {f"redoubt.dev/{name}": value for name, value in annotations.items()}
        self.meta = replace(self.meta, annotations=kept)

    # --- faults ------------------------------------------------------------------------------------------

    def kill(self, pod: str, down_for: int = 0, reason: str = "Error") -> None:
        """Kill the process with SIGKILL. The container restarts in place after `down_for` steps."""
        host = self.hosts[pod]
        if host.server is None:
            return
        self.plane.save_map(host)
        if not host.pod.claim:
            host.disk.data_epoch = host.disk.offset = 0
            host.disk.table = {}
        host.server = None
        host.down_for = down_for
        container = host.pod.container
        last = Termination(137, reason, self.now_s, container.started_at_s or self.now_s)
        state = ContainerState.TERMINATED if down_for == 0 else ContainerState.WAITING
        waiting = "CrashLoopBackOff" if down_for else reason
        host.pod = replace(
            host.pod,
            is_ready=False,
            container=Container(state, waiting, "", None, container.restart_count, last),
        )

    def delete(self, pod: str, *, is_forced: bool = False) -> None:
        """Delete a Pod as kubectl does. In the next step, the server switches over, saves and exits."""
        host = self.hosts[pod]
        if is_forced or not host.pod.node:
            self._remove(pod)
        elif host.pod.deleting_since_s is None:
            host.pod = replace(host.pod, deleting_since_s=self.now_s, grace_period_s=30)

    def lose_node(self, node: str) -> None:
        """Remove a machine and its Node. Its Pods keep their last reported state."""
        del self.nodes[node]
        for host in self.hosts.values():
            if host.pod.node == node:
                self._stop_for_good(host)

    def take_name(self, kind: str, name: str, *, is_leaving: bool = False) -> None:
        """Create a foreign object of this name, replacing the cluster's own object if there is one."""
        self.objects.pop((kind, name), None)
        self.foreign[kind, name] = ForeignObject(kind, name, "belongs to Deployment web", is_leaving)

    def evict(self, pod: str) -> None:
        host = self.hosts[pod]
        self._stop_for_good(host)
        host.pod = replace(host.pod, phase=PodPhase.FAILED, reason="Evicted", is_ready=False)

    def _stop_for_good(self, host: Host) -> None:
        """End the process and discard its emptyDir. A volume keeps its data."""
        host.server = None
        if not host.pod.claim:
            host.disk = Disk()

    # --- time --------------------------------------------------------------------------------------------

    def reconcile(self, prefix: int | None = None, *, loses_status: bool = False) -> Plan:
        """Observe, plan and act. With `prefix`, the operator crashes after that many actions."""
        wanted = plan(self.spec, self.observe(), self.now_s, self.origin)
        self.apply(wanted.actions if prefix is None else wanted.actions[:prefix])
        if wanted.status is not None and not loses_status:
            self.status = wanted.status
        return wanted

    def step(self) -> None:
        """Advance one step: Pods start and end, gossip settles, elections run and replicas sync.

        EndpointSlices are written from the state before the step, so they lag behind the Pods.
        """
        self.now_s += 1.0
        self.certificates.issue(self.objects, self.now_s)
        if self.writes_endpoints:
            services = {name: one for (kind, name), one in self.objects.items() if kind == "Service"}
            self.endpoints = {name: endpoints(one, self.hosts.values()) for name, one in services.items()}
        for name in list(self.hosts):
            host = self.hosts[name]
            host.age += 1
            host.pod = self.sizes.grant(host.pod)
            if host.pod.unschedulable:
                host.pod = self._scheduled(host.pod)
            if host.pod.is_terminating:
                if host.pod.node in self.nodes and not host.is_silent:
                    self.plane.hand_over_from(host)
                    self._remove(name)
            elif (
                host.server is None and host.pod.phase is not PodPhase.FAILED and host.pod.node in self.nodes
            ):
                self._start(host)
        self.plane.advance_moves(fail=self.moves_fail)
        self.plane.gossip()
        self.plane.pass_time(1_000)
        if self.elects:
            self.plane.elect()
        self.plane.gossip()
        self.plane.follow()

    def converge(self, rounds: int = 60) -> None:
        """Reconcile until nothing is left to do. Fail if the cluster does not converge."""
        quiet = 0  # A rolling update may pause between two Pods.
        for _ in range(rounds):
            wanted = self.reconcile()
            is_quiet = not wanted.actions and wanted.status is None and self.condition("Ready") == "True"
            quiet = quiet + 1 if is_quiet else 0
            if is_quiet and (quiet > 5 or self.condition("Reconciling") == "False"):
                return
            self.step()
        raise AssertionError(f"did not converge: {self.status.get('message')}; {wanted.actions}")

    def settle(self) -> None:
        """Converge, wait until the operator may spread the masters, and converge again."""
        for _ in range(20):
            self.converge(rounds=120)
            self.now_s += 61.0
            if not plan(self.spec, self.observe(), self.now_s, self.origin).actions:
                return
        raise AssertionError("masters go back and forth")

    # --- observation -------------------------------------------------------------------------------------

    def observe(self) -> Observation:
        def of(kind: str) -> tuple[Mapping[str, Any], ...]:
            return tuple(one for (what, _), one in sorted(self.objects.items()) if what == kind)

        used = {host.pod.node for host in self.hosts.values()}
        nodes = tuple(node for name, node in sorted(self.nodes.items()) if name in used)
        told_names = {one.node_id: one.config[directives.HOST_NAME] for one in self.plane.running()}
        users = queries_for(self.spec, {}, self.passwords.kept).users
        asks_for_endpoints = self.may_read_endpoints and self.condition("Ready") != "True"
        return Observation(
            meta=self.meta,
            lease_transitions=self.lease_transitions,
            pods=tuple(replace(host.pod, is_ready=is_ready(host)) for host in self.hosts.values()),
            claims=tuple(claim for claim, _ in self.volumes.values()),
            services=of("Service"),
            routes=of("TLSRoute") if self.services.has_gateway_api else None,
            config_maps=of("ConfigMap"),
            budgets=tuple(self._counted(one) for one in of("PodDisruptionBudget")),
            auth=self.passwords.secrets.get(self.secret_name),
            passwords=self.passwords.kept,
            user_requests=self.users.requests,
            user_secrets=self.users.seen_secrets(self.raw),
            certificates=self.certificates.observe(
                getattr(self.spec, "tls", None), self.hosts.values(), self.objects
            ),
            nodes=nodes if self.sees_nodes else Unknown(NODES_NOT_WATCHED, START_S),
            members=tuple(
                self._member(host, told_names, users) for host in self.hosts.values() if host.pod.ip
            ),
            status=self.status,
            restore=self.restore,
            archive=self.archive,
            foreign=tuple(
                one
                for key, one in sorted(self.foreign.items())
                if key[0] not in ("Pod", "PersistentVolumeClaim") or key in self.foreign_met
            ),
            refusals=tuple(self.refusals),
            api_refusals=tuple(self.api_refusals),
            warnings=dict(self.warnings),
            endpoints=dict(self.endpoints) if asks_for_endpoints else None,
        )

    def _counted(self, budget: Mapping[str, Any]) -> Mapping[str, Any]:
        """Return a PodDisruptionBudget with the status that the disruption controller would set."""
        metadata = {**budget["metadata"], "uid": f"uid-{budget['metadata']['name']}"}
        index = int(budget["metadata"]["name"].rpartition("-")[2])
        cut = [one.pod.name for one in self.shard(index) if one.pod.name in self.cut_evictions]
        status = {
            "disruptionsAllowed": self.evictable(budget),
            "disruptedPods": dict.fromkeys(cut, "2026-01-01T00:00:00Z"),
        }
        return {**budget, "metadata": metadata, "status": status}

    def evictable(self, budget: Mapping[str, Any]) -> int:
        """Return how many Pods may be evicted now: the ready Pods above the minimum."""
        index = int(budget["metadata"]["name"].rpartition("-")[2])
        ready = [
            one
            for one in self.shard(index)
            if is_ready(one) and not one.pod.is_terminating and one.pod.name not in self.cut_evictions
        ]
        return max(0, len(ready) - int(budget.get("spec", {}).get("minAvailable", len(ready))))

    def evict_within_budget(self, pod: str) -> bool:
        """Evict a Pod as kubectl drain does. False stands for the response 429."""
        host = self.hosts[pod]
        budget = self.objects.get(("PodDisruptionBudget", f"demo-{host.pod.shard}"))
        if budget is not None and not host.pod.is_terminating:
            ready = len([one for one in self.shard(host.pod.shard or 0) if is_ready(one)])
            is_spare = not is_ready(host) and ready >= int(budget["spec"]["minAvailable"])
            if not is_spare and self.evictable(budget) < 1:
                return False
        self.delete(pod)
        return True

    def condition(self, type_: str) -> str | None:
        found = (one["status"] for one in self.status.get("conditions", ()) if one["type"] == type_)
        return next(found, None)

    def shard(self, index: int) -> list[Host]:
        return self.plane.shard(index)

    def master(self, index: int) -> Host | None:
        return self.plane.master(index)

    # --- acting ------------------------------------------------------------------------------------------

    def apply(self, wanted: Iterable[Action]) -> None:
        """Run actions lane by lane, in order. A refusal ends its lane."""
        self.api_refusals = []
        ended: set[Lane] = set()
        for action in wanted:
            if lane_of(action) in ended:
                continue
            self.log.append(action)
            try:
                self._act(action)
            except Refusal:
                # These have their own lanes.
                if not isinstance(action, do.ApplyObject) or action.shard is not None:
                    ended.add(lane_of(action))

    def _ask_api(self, action: Action) -> None:
        manifest = getattr(action, "manifest", None)
        if isinstance(action, do.PatchClaim):
            manifest = {"kind": "PersistentVolumeClaim", "metadata": {"name": action.claim}}
        text = self.api_refuses.get(manifest["kind"]) if manifest is not None else None
        if manifest is not None and text is not None:
            subject = f"{manifest['kind']} {manifest['metadata']['name']}"
            self.api_refusals.append(ApiRefusal(subject, text, action.shard))
            raise Refusal(text)

    def _act(self, action: Action) -> None:
        self._ask_api(action)
        match action:
            case do.ApplyObject(manifest=manifest):
                key = (manifest["kind"], manifest["metadata"]["name"])
                if key in self.foreign:
                    raise Refusal("AlreadyExists")
                self.objects[key] = self.services.completed(manifest, self.now_s)
            case do.CreateSecret():
                self.passwords.create(action)
            case do.StorePasswords():
                self.passwords.store(action)
            case do.ReplacePassword():
                self.passwords.replace(action)
            case do.SignAuthority() | do.StoreCertificate() | do.RestoreCertificate():
                self.certificates.write_own(action, self.now_s)
            case do.CreateClaim(manifest=manifest):
                self._create_claim(manifest)
            case do.CreatePod(manifest=manifest) if (
                names.ANNOTATION_ATTEMPT in manifest["metadata"]["annotations"]
            ):
                kind = manifest["metadata"]["name"].rpartition("-")[2]
                setattr(self, kind, projection.job_pod(with_uid(manifest, kind)))
            case do.DeletePod(uid="restore" | "archive" as kind):
                setattr(self, kind, None)
            case do.CreatePod(manifest=manifest):
                self._create_pod(manifest)
            case do.DeletePod(pod=name, uid=uid, uses_eviction=True):
                is_there = name in self.hosts and self.hosts[name].pod.uid == uid
                if is_there and not self.evict_within_budget(name):
                    raise Refusal("429")
            case do.DeletePod(pod=name, uid=uid, grace_period_s=grace):
                if name in self.hosts and self.hosts[name].pod.uid == uid:
                    self.delete(name, is_forced=grace == 0)
            case do.DeleteClaim(claim=name):
                self.volumes.pop(name, None)
            case do.DeleteBudget(budget=name):
                self.objects.pop(("PodDisruptionBudget", name), None)
            case do.DeleteService(service=name):
                self.services.delete(self.objects, name)
            case do.LabelPod(pod=name, labels=labels):
                if name in self.hosts:
                    host = self.hosts[name]
                    host.pod = labeled(host.pod, labels)
            case do.AnnotatePod(pod=name) | do.ResizePod(pod=name):
                if name in self.hosts:
                    self.hosts[name].pod = self.sizes.change(self.hosts[name].pod, action, self.now_s)
            case do.PatchClaim():
                self._patch_claim(action)
            case do.RecordEvent():
                self.events.append(action)
            case _:
                self._command(action)

    def _meet_foreign(self, manifest: Mapping[str, Any]) -> None:
        key = (manifest["kind"], manifest["metadata"]["name"])
        if key in self.foreign:
            self.foreign_met.add(key)
            raise Refusal("AlreadyExists")

    def _create_pod(self, manifest: Mapping[str, Any]) -> None:
        self._meet_foreign(manifest)
        if manifest["metadata"]["name"] in self.hosts:
            return
        self.counter += 1
        pod = pod_of(manifest, self.counter, self.now_s)
        disk = self.volumes[pod.claim][1] if pod.claim else Disk()
        secret, name = mounted_secret(manifest), told_name(manifest)
        self.hosts[pod.name] = Host(self._scheduled(pod), disk, secret=secret, told_name=name)

    def _scheduled(self, pod: Pod) -> Pod:
        """Schedule a Pod: away from its shard's other members, or else by its number."""
        able = [name for name, node in sorted(self.nodes.items()) if not node.is_cordoned]
        if not able:
            return replace(pod, unschedulable=f"0/{len(self.nodes)} nodes are available")
        used = {host.pod.node for host in self.shard(pod.shard or 0)}
        chosen = [name for name in able if name not in used and self.keeps_apart] or able
        node = chosen[int(pod.uid.removeprefix("uid-")) % len(chosen)]
        return replace(pod, node=node, host_ip=f"10.1.0.{sorted(self.nodes).index(node)}", unschedulable="")

    def _create_claim(self, manifest: Mapping[str, Any]) -> None:
        self._meet_foreign(manifest)
        claim = claim_of(manifest)
        if claim.name not in self.volumes:
            self.volumes[claim.name] = (claim, Disk())

    def _patch_claim(self, action: do.PatchClaim) -> None:
        claim, disk = self.volumes[action.claim]
        self.volumes[action.claim] = (patched(claim, action.patch), disk)

    def _command(self, action: Action) -> None:
        assert not isinstance(action, do.RecordEvent)
        uid = action.target.uid  # type: ignore[union-attr]
        host = next((one for one in self.hosts.values() if one.pod.uid == uid), None)
        if host is None or host.server is None or host.is_silent:
            raise Refusal("not reached")
        server = host.server
        match action:
            case do.RaiseLease(lease_transitions=transitions):
                if transitions < server.lease:
                    raise Refusal("STALE")
                server.lease = transitions
            case do.SetConfigEpoch(config_epoch=epoch):
                if not server.lines and server.config_epoch == 0:
                    server.config_epoch = server.current_epoch = epoch
            case do.AssignMaster() | do.AssignReplica() | do.NameVoters() | do.NameWitnesses():
                self.plane.give_role(server, action)
            case do.AddSlots(slots=slots):
                self.plane.add_slots(server, slots)
            case do.Meet(ip=ip):
                self.plane.meet(server, ip)
            case do.Forget(node_id=node_id):
                server.lines.pop(node_id, None)
                server.forgotten.add(node_id)
            case do.ForceFailover():
                self.plane.force(server)
            case do.Handover(to_node_id=node_id):
                self.plane.promote(self.plane.by_id(node_id))
            case do.MigrateSlots(slots=slots, to_node_id=node_id):
                self.plane.migrate_slots(server, mask(slots), node_id, self.move_steps)
            case do.CloseSlot(slot=slot, owner=owner):
                if owner is not None:
                    back = next(one.server for one in self.hosts.values() if one.pod.uid == owner.uid)
                    assert back is not None
                    back.table[slot] = back.table.get(slot, 0) + server.table.pop(slot, 0)
                server.open_slots.pop(slot, None)
            case do.FinishSlot(slot=slot, source=source):
                giver = next(one.server for one in self.hosts.values() if one.pod.uid == source.uid)
                assert giver is not None
                moved = server.table.pop(slot, 0)
                self.plane.switch(giver, server, 1 << slot)
                server.table[slot] = server.table.get(slot, 0) + moved
                del giver.open_slots[slot]
                server.open_slots.pop(slot, None)
            case do.CancelMoves():
                self.plane.cancel_exports(server)
            case do.SetConfig(directives=pairs):
                refused = [text for name, text in self.refused_directives.items() if name in dict(pairs)]
                if refused:
                    self.refusals.append(ConfigRefusal(uid, pairs, refused[0]))
                    raise Refusal(refused[0])
                server.config.update(pairs)
            case do.SetPasswords():
                self.passwords.tell(server, action)
            case do.SetUser() | do.DeleteUser():
                self.users.change(server, action, self.refusals)
        self.plane.save_map(host)

    def _start(self, host: Host) -> None:
        if host.down_for > 0:
            host.down_for -= 1
            return
        if not self.passwords.mount(host, host.secret, is_new=not host.pod.ip):
            return
        if not (written := self.certificates.redis_conf(host, self.objects)):
            return  # The kubelet waits for the Pod's mounts.
        if (self.refused_directives.keys() | self.unknown_directives) & written.keys():
            crash(host, self.now_s)
            return
        self.counter += 1
        disk = host.disk
        container = host.pod.container
        ip = host.pod.ip or f"10.0.{self.counter // 250}.{self.counter % 250 + 1}"
        server = Server(disk.node_id or f"id-{self.counter:03d}", ip, leases=Leases(disk.witnesses))
        server.config = config_of(self._valid_spec(), host, written, self.unknown_directives)
        begin_with(server, host)
        server.voters_version, server.voters = disk.voters_version, disk.voters
        server.lines = {one: replace(line) for one, line in disk.lines.items()}
        server.config_epoch, server.current_epoch = disk.config_epoch, disk.current_epoch
        server.lease, server.master_id = disk.lease, disk.master_id
        server.boot_slots = disk.slots
        server.data_epoch, server.offset, server.table = disk.data_epoch, disk.offset, dict(disk.table)
        if disk.slots:
            has_replicas = any(line.master_id == server.node_id for line in server.lines.values())
            server.phase = Phase.YIELDING if has_replicas else Phase.RESUMING
        host.server = server
        has_run = container.last_termination is not None
        host.pod = replace(
            host.pod,
            ip=ip,
            phase=PodPhase.RUNNING,
            container=Container(
                ContainerState.RUNNING,
                "",
                "",
                self.now_s,
                container.restart_count + has_run,
                container.last_termination,
            ),
        )
        self.plane.save_map(host)

    def _valid_spec(self) -> ClusterSpec:
        spec = self.spec
        assert isinstance(spec, ClusterSpec)
        return spec

    def _remove(self, name: str) -> None:
        host = self.hosts.pop(name)
        self.plane.save_map(host)

    def write(self, keys: int = 1) -> None:
        """Write keys to the serving masters and their synced replicas."""
        for server in self.plane.running():
            if server.is_serving:
                slots = ranges(server.slots)
                for number in range(keys):  # Both ends of every range, so that each migration carries keys.
                    one = slots[number // 2 % len(slots)]
                    slot = one.first if number % 2 else one.last
                    server.table[slot] = server.table.get(slot, 0) + 1
                server.offset += keys
        self.plane.follow()

    def _member(self, host: Host, told_names: Mapping[str, str], users: Collection[str]) -> Member:
        server = host.server
        if server is None or host.is_silent:
            nothing = Unknown("no answer", self.now_s - 10)
            return Member(host.pod.uid, nothing, nothing, nothing, nothing)
        if locked_out := self.passwords.locks_out(server):
            return Member(host.pod.uid, locked_out, locked_out, locked_out, locked_out)
        is_planned = is_planning(self.status)
        is_asked = is_migrating(self.status) or is_planned
        sample: Any = server.sample or Unknown("not scraped", self.now_s)
        moves = tuple(export_row(server, one) for one in reversed(server.exports))
        return Member(
            host.pod.uid,
            status_of(server),
            tuple(replace(one, host=told_names.get(one.node_id, "")) for one in nodes_of(server)),
            dict(server.config),
            sample,
            moves if is_asked else NOT_QUERIED,
            (figures_of(server, self.key_bytes) if is_planned else ()) or NOT_QUERIED,
            self.passwords.login(server),
            self.users.shown(server, users),
        )


SMALL = {"resources": {"limits": {"memory": "256Mi"}}}


def running(spec: Mapping[str, Any] | None = None, **options: Any) -> World:
    """Return a world whose cluster is Ready and has data."""
    world = World({**SMALL, **(spec or {})}, **options)
    world.converge()
    world.write(100)
    world.converge()
    return world
