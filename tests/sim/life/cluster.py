"""The system under test: the servers and the planner on machines in zones, and the Kubernetes around them.

The scheduler spreads each shard over the zones and then over the machines. Kubernetes does not notice a fault
of a machine, because that takes most of a minute. A Service has only the selector that the operator wrote.
"""

from __future__ import annotations

from collections.abc import Collection, Generator, Mapping
from dataclasses import replace
from random import Random
from typing import Any, Final

from redoubt.reports.readiness import reasons
from redoubt_operator.model import actions as do
from redoubt_operator.model import names
from redoubt_operator.model.observation import (
    CONNECTION_REFUSED,
    Admission,
    ApiRefusal,
    HostNode,
    Member,
    Observation,
    Pod,
    Unknown,
)
from redoubt_operator.observe.outages import Outages
from redoubt_operator.plan.planner import plan
from redoubt_operator.resource import quantity
from redoubt_operator.resource.spec import ClusterSpec, read_spec
from redoubt_operator.resource.spec_in_effect import UNRECORDED, SpecOrigin, spec_text
from testbed.simulator.hosts import Host
from testbed.simulator.sockets import SocketWorld
from tests.sim.kubernetes import Placed
from tests.sim.life.in_force import differences
from tests.sim.life.layout import Layout, weakest
from tests.sim.life.logs import log
from tests.sim.life.policies import Policed, Refused
from tests.sim.life.volumes import UNKNOWN
from tests.sim.machines import CONTROL_PLANE
from tests.sim.managed import SMALL, Managed
from tests.sim.operator_model import LOOK_AGAIN_MS_MAX, META, OperatorModel, Process, Question
from tests.sim.scrapes import Scrapes

# The operator looks again this soon after it has acted, and doubles the delay while it keeps acting.
AFTER_ACTING_MS: Final = 100


class Leader(OperatorModel):
    """An operator that measures outages, and whose API server can refuse writes or return an old status."""

    kubernetes: Policed

    def __init__(self, world: SocketWorld, kubernetes: Policed, spec: ClusterSpec, lease: int) -> None:
        super().__init__(world, kubernetes, spec, lease)
        self.origin = UNRECORDED  # Recorded only if the spec may change.
        self._api_refusals: list[ApiRefusal] = []
        self._admission: Admission | Unknown | None = None
        self._dry_run: Mapping[str, Any] | None = None
        self.outdated_status: Mapping[str, Any] | None = None
        self._outages = Outages()
        self._has_acted = False
        self._scrapes = Scrapes(world)
        if spec.autoscaling is not None:
            self.queried += ("maxmemory",)

    def _look(self) -> Generator[int, None, Observation]:
        if not self._has_acted:
            self.resync_ms = LOOK_AGAIN_MS_MAX
        self._has_acted = False
        seen = yield from super()._look()
        self._send_member_keys(seen)
        self._outages.update(seen, self.world.now_ms / 1000)
        refusals, self._api_refusals = tuple(self._api_refusals), []
        if seen.status.get("observedGeneration") != seen.meta.generation:
            self._repeat_dry_run()
        seen = replace(seen, api_refusals=refusals, admission=self._admission)
        return replace(seen, outages=self._outages.all(), status=self.outdated_status or seen.status)

    def _send_member_keys(self, seen: Observation) -> None:
        """Make each new Pod drop the addresses that no Pod has, as its first REDOUBT TRUST does."""
        answering = {one.pod_uid for one in seen.members if not isinstance(one.status, Unknown)}
        for placed in self.kubernetes.pods.values():
            host = self.world.hosts.get(placed.address)
            if placed.has_member_key or placed.pod.uid not in answering or host is None:
                continue
            if host.node is not None and not host.is_frozen:
                placed.has_member_key = True
                ips = {one.ip for one in seen.pods if one.ip}
                host.node.state.cluster.membership.keep_addresses(ips, host.node.state.now_ms)

    def _plan(self, seen: Observation) -> do.Plan:
        wanted = plan(self.spec, seen, self.world.now_ms / 1000, self.origin)
        self._dry_run = wanted.dry_run
        self._repeat_dry_run()
        return wanted

    def _repeat_dry_run(self) -> None:
        self._admission = self._dry_run and self.kubernetes.dry_run(self._dry_run, self._admission)

    def _member(self, pod: Pod, questions: list[Question], now_s: float) -> Member:
        member = super()._member(pod, questions, now_s)
        is_scraped = self.spec.autoscaling is not None or self.origin is not UNRECORDED
        if is_scraped and not isinstance(member.status, Unknown):
            return replace(member, sample=self._scrapes.sample_of(pod))
        if questions or pod.ip not in self.world.hosts or not isinstance(member.status, Unknown):
            return member
        return replace(member, status=replace(member.status, reason=CONNECTION_REFUSED))

    def _run_lane(self, lane: list[do.Action]) -> Process:
        if not self._has_acted and not all(isinstance(one, do.RecordEvent) for one in lane):
            self._has_acted = True
            is_first = self.resync_ms == LOOK_AGAIN_MS_MAX
            self.resync_ms = AFTER_ACTING_MS if is_first else min(2 * self.resync_ms, LOOK_AGAIN_MS_MAX - 1)
        if not (self.has_api and self.can_write_status):
            lane = [one for one in lane if not isinstance(one, do.RecordEvent)]
            writes = (at for at, one in enumerate(lane) if getattr(one, "target", None) is None)
            lane = lane[: next(writes, len(lane))]
        for action in lane:
            log.info("operator %d: %.300r", self.lease, action)
        try:
            yield from super()._run_lane(lane)
        except Refused as error:
            self._api_refusals.append(error.refusal)


class Cluster(Managed):
    """One RedoubtCluster.

    `wanted` is the layout of the current spec. `layouts` also has the earlier ones that may still be in force
    on some member, and `layout` has only the promises that all of those make.
    """

    world: SocketWorld
    kubernetes: Policed

    def __init__(self, layout: Layout, world: SocketWorld) -> None:
        self.layout = self.wanted = layout
        self.layouts, self.all_layouts = [layout], [layout]
        self.manifest = {
            **SMALL,
            "shards": layout.shards,
            "replicasPerShard": layout.replicas,
            **layout.spec(),
        }
        self.meta, self.edited_ms = META, world.now_ms
        self._begin_snapshots: list[object] = []  # The processes that ran during the change to snapshots.
        self.random = Random(f"machines {layout.seed}")
        self.zones: dict[str, str] = {}
        for zone in layout.zones:
            self.add_machine(zone)
        self.has_deleted_claims = False
        self.removed: set[str] = set()
        self.cordoned: set[str] = set()
        self.unready: set[str] = set()  # The scheduler avoids these machines.
        self.leader_machine = CONTROL_PLANE
        super().__init__(layout.seed, layout.shards, layout.replicas, world, **layout.spec())

    def create_kubernetes(self) -> Policed:
        kubernetes = Policed(self.world, 1 + self.layout.site)
        if self.layout.sites or self.layout.source:
            self.invariants.prefix = f"10.{kubernetes.network}."
        volumes = kubernetes.volumes.values()
        self.invariants.is_retired = lambda disk: any(
            own is disk and claim.is_retired for claim, own in volumes
        )
        kubernetes.updates_mounts = self.layout.may_change
        kubernetes.schedule = self._schedule
        kubernetes.reports_readiness = True
        kubernetes.pinned = {} if self.layout.volumes == "local" else None
        return kubernetes

    def _schedule(self, shard: int) -> HostNode:
        taken = [one.pod.node for one in self.pods_of(shard)]
        zones = [self.zones.get(one) for one in taken]
        machines = self.random.sample(self.machines(), len(self.machines()))
        name = min(
            machines,
            key=lambda one: (
                one in self.cordoned | self.unready,
                zones.count(self.zones[one]),
                taken.count(one),
            ),
        )
        return HostNode(name, zone=self.zones[name], is_cordoned=name in self.cordoned)

    # The operator.

    def lead(self) -> Leader:
        leader = Leader(self.world, self.kubernetes, self.spec, len(self.operators) + 1)
        leader.ordered, leader.address, leader.idle_poll_ms = self._ordered, self.leader_machine, 50
        leader.reads_migrations = self.layout.reshards
        if self.layout.may_change:
            leader.queried += ("maxmemory", "save", "cluster-protocol")
        if self.layout.surge == "on":
            leader.queried += ("cluster-hidden",)
        self.operators.append(leader)
        self._publish()
        return leader

    def _publish(self) -> None:
        """Let every operator read the resource."""
        for leader in self.operators:
            assert isinstance(leader, Leader)
            leader.spec, leader.meta = self.spec, self.meta
            if self.layout.may_change:
                leader.origin = SpecOrigin(spec_text(self.manifest))

    # The resource.

    def annotate(self, name: str, value: str) -> None:
        self.meta = replace(self.meta, annotations={**self.meta.annotations, name: value})
        self._publish()
        self.kubernetes.changes += 1

    def edit(self, **fields: Any) -> bool:
        """Set fields of the spec, or remove them with None. Return whether the API server accepts that."""
        manifest = {name: one for name, one in {**self.manifest, **fields}.items() if one is not None}
        spec = read_spec(manifest)
        if not isinstance(spec, ClusterSpec) or self._shrinks_volumes(spec):
            return False
        if self.layout.may_change and manifest != self.manifest:
            self.meta, self.edited_ms = (
                replace(self.meta, generation=self.meta.generation + 1),
                self.world.now_ms,
            )
            self.fields = manifest
        self.manifest, self.spec, self.replicas = manifest, spec, spec.replicas_per_shard
        self._publish()
        self.kubernetes.changes += 1
        self._refresh()
        return True

    def _shrinks_volumes(self, spec: ClusterSpec) -> bool:
        """Apply the CRD's rules for `spec.storage`."""
        if self.spec.storage is None:
            return False
        least = self.kubernetes.status.get("volumeSize", self.spec.storage.size)
        wanted = "0" if spec.storage is None else spec.storage.size
        wanted_bytes, *others = (
            quantity.bytes_of(one) or 0 for one in (wanted, least, self.spec.storage.size)
        )
        return wanted_bytes < min(others)

    def change(self, layout: Layout) -> bool:
        """Edit the fields in which a layout differs from the wanted one."""
        before, after = self.wanted.spec(), layout.spec()
        fields = {
            name: after.get(name) for name in {**before, **after} if before.get(name) != after.get(name)
        }
        if layout.topology == "Replicated":
            fields["shards"] = 1
        if not self.edit(replicasPerShard=layout.replicas, **fields):
            return False
        if layout.persistence != self.wanted.persistence:
            hosts = (self.world.hosts.get(one) for one in self.addresses() if layout.persistence == "rdb")
            self._begin_snapshots = [one.node for one in hosts if one is not None and one.node is not None]
        self.wanted = layout
        self.layouts.append(layout)
        self.all_layouts.append(layout)
        self.layout = weakest(self.layouts)
        return True

    def finish_change(self) -> None:
        """Note that every member has had the wanted layout for a while."""
        self.layout, self.layouts = self.wanted, [self.wanted]

    def not_in_force(self) -> str:
        """Describe a difference between the spec and the members that stay, or return ""."""
        pods = [one for one in self.kubernetes.pods.values() if not one.pod.is_terminating]
        wanted = 0 if self.spec.hibernate else self.shards * self.spec.members_per_shard
        if len(pods) != wanted:
            return f"the cluster has {len(pods)} members instead of {wanted}"
        for placed in pods:
            if not self.is_running(placed.address):
                return f"Pod {placed.pod.name} does not run"
            claim, _ = self.kubernetes.volumes.get(placed.pod.claim, (None, None))
            config = self.cluster(placed.address).state.config
            sets_limit = self.kubernetes.sets_limit[placed.pod.name]
            fields = differences(self.wanted, placed.pod, claim, config, sets_limit)
            has_template = self.kubernetes.releases[placed.pod.name] == self.wanted.template
            if self.cluster(placed.address).state.log.is_outdated():
                return f"the AOF of Pod {placed.pod.name} lacks the data"
            has_snapshot = any(path.endswith("/dump.rdb") for path in placed.disk)
            if self.world.hosts[placed.address].node in self._begin_snapshots and not has_snapshot:
                return f"Pod {placed.pod.name} has no snapshot"
            if fields := fields + ["template"] * (not has_template):
                return f"Pod {placed.pod.name} has the previous {' and '.join(fields)}"
        return ""

    def delete(self) -> None:
        """Start to delete the resource and its Pods. The volumes and the Secrets are retained."""
        self.meta = replace(self.meta, is_deleting=True)
        self._restart_reconciles()
        for name in list(self.kubernetes.pods):
            self.kubernetes.delete(name)

    def recreate(self) -> None:
        """Create the deleted resource again, even if its Pods are still terminating."""
        kubernetes = self.kubernetes
        kubernetes.objects, kubernetes.status, kubernetes.jobs = {}, {}, {}
        self.meta = replace(
            META, uid=f"uid-demo-{len(self.operators)}", created_at_s=self.world.now_ms / 1000
        )
        kubernetes.cluster_uid = self.meta.uid
        self._restart_reconciles()

    def _restart_reconciles(self) -> None:
        """Drop the plans that are running, because the model cannot cancel a single one."""
        for leader in self.operators:
            leader.stop()
        self.lead()

    def volume_size(self, host: Host) -> int:
        claims = (claim for claim, disk in self.kubernetes.volumes.values() if disk is host.disk)
        return next((quantity.bytes_of(one.size_requested) or 0 for one in claims), UNKNOWN)

    def _refresh(self) -> None:
        """Also follow the number of shards that the spec or the autoscaler asks for."""
        row = self.kubernetes.status.get("autoscaling", {})
        is_current = row.get("askedFor", "").startswith(f"{self.spec.shards} ")
        if self.shards != (wanted := row["shards"] if is_current else self.spec.shards):
            self.shards, self._changes = wanted, -1
        super()._refresh()

    def condition(self, type_: str) -> Mapping[str, str]:
        conditions = self.kubernetes.status.get("conditions", ())
        unknown = {"status": "Unknown", "reason": "", "message": ""}
        return next((one for one in conditions if one["type"] == type_), unknown)

    def holds(self, type_: str) -> bool:
        return self.condition(type_)["status"] == "True"

    def blockers(self) -> list[Mapping[str, Any]]:
        return list(self.kubernetes.status.get("blockers", ()))

    def describe(self) -> str:
        status = self.kubernetes.status
        states = [(one["pod"], one["state"]) for row in status.get("shards", ()) for one in row["members"]]
        blockers = [(one["reason"], one["evidence"]) for one in self.blockers()]
        return f"{status.get('message')} {states} {blockers} armed={self.is_armed()}"

    def is_armed(self) -> bool:
        """Return whether the tie-breaker, if it applies, has no decision pending."""
        states = {one["state"] for one in self.kubernetes.status.get("tieBreaker", {}).get("members", ())}
        return self.layout.tiebreaker != "on" or self.replicas == 0 or states <= {"Armed"}

    def has_recovered(self) -> bool:
        is_resized = len(self.members) == self.shards and "moves" not in self.kubernetes.status
        if not (self.holds("Ready") and self.is_armed() and self.is_healthy() and is_resized):
            return False
        if not self.layout.may_change:
            return True
        if self.has_deleted_claims and any(one.is_terminating for one, _ in self.kubernetes.volumes.values()):
            return False  # A rolling update has yet to move the data.
        if self.layout.standby and self.kubernetes.status["sites"].get("role") != "Primary":
            return False  # The failback has yet to come.
        is_observed = self.kubernetes.status["observedGeneration"] == self.meta.generation
        is_writable = self.holds("Writable") or self.layout.sites > 0
        return is_observed and is_writable and not self.not_in_force()

    def shard_of(self, slot: int) -> int | None:
        """Return the shard with the newest claim to a slot, or None if no master serves the slot."""
        claims = [
            (myself.config_epoch, shard)
            for shard in range(len(self.members))
            if (master := self.master_of(shard))
            and (myself := self.cluster(master).topology.myself).slots >> slot & 1
        ]
        return max(claims)[1] if claims else None

    # Machines.

    def add_machine(self, zone: str) -> None:
        site = f"{self.layout.site_names[self.layout.site]}-" if self.layout.sites else ""
        self.zones[f"{site}machine-{len(self.zones)}"] = zone

    def may_lose_volumes(self) -> bool:
        return self.has_deleted_claims or (self.layout.volumes == "local" and bool(self.removed))

    def machines(self) -> list[str]:
        return [one for one in self.zones if one not in self.removed]

    def pods_on(self, machines: Collection[str]) -> list[Placed]:
        return [one for one in self.kubernetes.pods.values() if one.pod.node in machines]

    def domain_of(self, machine: str) -> set[str]:
        """Return the machines of a failure domain: a zone if the members use several, else one machine."""
        if len({self.zones.get(one.pod.node) for one in self.kubernetes.pods.values()}) == 1:
            return {machine}
        return {one for one, zone in self.zones.items() if zone == self.zones[machine]}

    def cordon(self, machines: set[str]) -> None:
        """Mark exactly these machines as unschedulable."""
        self.cordoned = machines
        for name, node in self.kubernetes.nodes.items():
            if node.is_cordoned != (name in machines):
                self.kubernetes.nodes[name] = replace(node, is_cordoned=name in machines)
                self.kubernetes.changes += 1

    # Services.

    def service_endpoints(self) -> list[str]:
        """Return the addresses behind the cluster's Service."""
        if (manifest := self.kubernetes.objects.get(("Service", META.name))) is None:
            return []
        service = manifest["spec"]
        return [
            one.address
            for one in self.kubernetes.pods.values()
            if (one.pod.is_ready or service.get("publishNotReadyAddresses"))
            and all(service["selector"].get(name, value) == value for name, value in _labels(one).items())
        ]

    def is_ready(self, placed: Placed) -> bool:
        """Run the readiness probe of a Pod."""
        host = self.world.hosts.get(placed.address)
        if host is None or host.node is None or host.is_frozen or placed.pod.is_terminating:
            return False
        return not reasons(host.node.state, host.clock.read(self.world.now_ms))


def _labels(placed: Placed) -> dict[str, str]:
    pod = placed.pod
    return {
        names.LABEL_SHARD: str(pod.shard),
        names.LABEL_SERIAL: str(pod.serial),
        names.LABEL_ROLE: pod.role_label,
    }
