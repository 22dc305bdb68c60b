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
from redoubt_operator.model.observation import CONNECTION_REFUSED, HostNode, Member, Observation, Pod, Unknown
from redoubt_operator.observe.outages import Outages
from redoubt_operator.resource.autoscaling import ShardBounds
from redoubt_operator.resource.spec import ClusterSpec
from testbed.simulator.sockets import SocketWorld
from tests.sim.kubernetes import Kubernetes, Placed
from tests.sim.life.layout import Layout
from tests.sim.life.logs import log
from tests.sim.machines import CONTROL_PLANE
from tests.sim.managed import Managed
from tests.sim.operator_model import LOOK_AGAIN_MS_MAX, OperatorModel, Process, Question
from tests.sim.scrapes import Scrapes

# The operator looks again this soon after it has acted, and doubles the delay while it keeps acting.
AFTER_ACTING_MS: Final = 100


class Leader(OperatorModel):
    """An operator that measures outages, and whose API server can refuse writes or return an old status."""

    def __init__(self, world: SocketWorld, kubernetes: Kubernetes, spec: ClusterSpec, lease: int) -> None:
        super().__init__(world, kubernetes, spec, lease)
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
        self._outages.update(seen, self.world.now_ms / 1000)
        return replace(seen, outages=self._outages.all(), status=self.outdated_status or seen.status)

    def _member(self, pod: Pod, questions: list[Question], now_s: float) -> Member:
        member = super()._member(pod, questions, now_s)
        if self.spec.autoscaling is not None and not isinstance(member.status, Unknown):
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
        yield from super()._run_lane(lane)


class Cluster(Managed):
    """One RedoubtCluster."""

    world: SocketWorld

    def __init__(self, layout: Layout, world: SocketWorld) -> None:
        self.layout = layout
        self.random = Random(f"machines {layout.seed}")
        self.zones = {f"machine-{number}": zone for number, zone in enumerate(layout.zones)}
        self.removed: set[str] = set()
        self.cordoned: set[str] = set()
        self.leader_machine = CONTROL_PLANE
        super().__init__(layout.seed, layout.shards, layout.replicas, world, **layout.spec())

    def create_kubernetes(self) -> Kubernetes:
        kubernetes = Kubernetes(self.world)
        kubernetes.schedule = self._schedule
        kubernetes.reports_readiness = True
        kubernetes.pinned = {} if self.layout.volumes == "local" else None
        return kubernetes

    def _schedule(self, shard: int) -> HostNode:
        taken = [one.pod.node for one in self.pods_of(shard)]
        zones = [self.zones.get(one) for one in taken]
        machines = self.random.sample(self.machines(), len(self.machines()))
        name = min(
            machines, key=lambda one: (one in self.cordoned, zones.count(self.zones[one]), taken.count(one))
        )
        return HostNode(name, zone=self.zones[name], is_cordoned=name in self.cordoned)

    # The operator.

    def lead(self) -> Leader:
        leader = Leader(self.world, self.kubernetes, self.spec, len(self.operators) + 1)
        leader.ordered, leader.address, leader.idle_poll_ms = self._ordered, self.leader_machine, 50
        leader.reads_migrations = self.layout.reshards
        if self.operators:
            leader.meta = self.operator.meta
        self.operators.append(leader)
        return leader

    def annotate(self, name: str, value: str) -> None:
        meta = self.operator.meta
        self.operator.meta = replace(meta, annotations={**meta.annotations, name: value})
        self.kubernetes.changes += 1

    def edit(self, **fields: Any) -> None:
        """Change fields of the spec."""
        self.spec = replace(self.spec, **fields)
        for leader in self.operators:
            leader.spec = self.spec
        self.kubernetes.changes += 1
        self._refresh()

    def bound_shards(self, bounds: ShardBounds) -> None:
        assert self.spec.autoscaling is not None
        self.edit(autoscaling=replace(self.spec.autoscaling, shards=bounds))

    def _refresh(self) -> None:
        """Also follow the number of shards that the spec or the autoscaler asks for."""
        row = self.kubernetes.status.get("autoscaling", {})
        is_current = row.get("askedFor", "").startswith(f"{self.spec.shards} ")
        if self.shards != (wanted := row["shards"] if is_current else self.spec.shards):
            self.shards, self._changes = wanted, -1
        super()._refresh()

    def condition(self, type_: str) -> Mapping[str, str]:
        return next(one for one in self.kubernetes.status["conditions"] if one["type"] == type_)

    def holds(self, type_: str) -> bool:
        return self.condition(type_)["status"] == "True"

    def blockers(self) -> list[Mapping[str, Any]]:
        return list(self.kubernetes.status.get("blockers", ()))

    def is_armed(self) -> bool:
        """Return whether the tie-breaker, if it applies, has no decision pending."""
        states = {one["state"] for one in self.kubernetes.status.get("tieBreaker", {}).get("members", ())}
        return self.layout.tiebreaker != "on" or self.replicas == 0 or states <= {"Armed"}

    def has_recovered(self) -> bool:
        is_resized = len(self.members) == self.shards and "moves" not in self.kubernetes.status
        return self.holds("Ready") and self.is_armed() and self.is_healthy() and is_resized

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
        service = self.kubernetes.objects["Service", self.operator.meta.name]["spec"]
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
