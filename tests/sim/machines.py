"""A managed cluster on a few machines in zones, with the operator's leader on one of them.

The scheduler spreads each shard over the zones and then over the machines. A standby takes over when the
leader cannot reach the API server. Kubernetes never notices a fault, because that takes most of a minute.
"""

from __future__ import annotations

from collections.abc import Collection
from itertools import product
from random import Random
from typing import Any, Final

from redoubt_operator.model.observation import HostNode
from testbed.simulator.world import World
from tests.sim.kubernetes import Kubernetes, Placed
from tests.sim.managed import Managed
from tests.sim.operator_model import OperatorModel
from tests.sim.single_writer import Writers

AOF: Final[dict[str, Any]] = {"storage": {"size": "1Gi"}, "persistence": {"mode": "aof"}}
TAKEOVER_MS: Final = 8_000
CONTROL_PLANE: Final = "control-plane"  # A machine without members.


class Machines(Managed):
    """`zones` has the zone of each machine, such as "aab"."""

    def __init__(
        self, seed: int, shards: int, replicas: int, zones: str, world: World | None = None, **spec: Any
    ) -> None:
        self.random = Random(f"machines {seed}")
        self.zones = {f"machine-{number}": zone for number, zone in enumerate(zones)}
        self.leader_machine = CONTROL_PLANE
        super().__init__(seed, shards, replicas, world, **{**AOF, **spec})
        self.invariants.watch_writers()
        self.writers = Writers(self)
        self.world.run(1_500)

    def create_kubernetes(self) -> Kubernetes:
        kubernetes = Kubernetes(self.world)
        kubernetes.schedule = self._schedule
        kubernetes.reports_readiness = True
        return kubernetes

    def _schedule(self, shard: int) -> HostNode:
        taken = [one.pod.node for one in self.pods_of(shard)]
        zones = [self.zones[one] for one in taken]
        machines = self.random.sample(list(self.zones), len(self.zones))
        name = min(machines, key=lambda one: (zones.count(self.zones[one]), taken.count(one)))
        return HostNode(name, zone=self.zones[name])

    def lead(self) -> OperatorModel:
        operator = super().lead()
        operator.address = self.leader_machine
        operator.idle_poll_ms = 25
        operator.resync_ms = 60_000  # Only the members can wake the operator in time.
        return operator

    def move_leader(self, machine: str) -> None:
        self.operator.stop()
        self.leader_machine = machine
        self.lead()
        self.world.run(300)

    def machine_of(self, address: str) -> str:
        placed = self.kubernetes.find(address)
        assert placed is not None
        return placed.pod.node

    def pods_on(self, machines: Collection[str]) -> list[Placed]:
        return [one for one in self.kubernetes.pods.values() if one.pod.node in machines]

    def addresses_on(self, machines: Collection[str]) -> list[str]:
        return [one.address for one in self.pods_on(machines)]

    def states(self) -> list[str]:
        """Return the state of each member in `status.tieBreaker`."""
        return [one["state"] for one in self.kubernetes.status.get("tieBreaker", {}).get("members", ())]

    def wait_armed(self) -> None:
        armed = ["Armed"] * (self.shards * (self.replicas + 1))
        self.world.run_until(lambda: self.states() == armed, 30_000, "all members are armed")

    def gather_masters(self, machines: Collection[str]) -> None:
        """Move every master that has a replica on these machines there, as a drain of the others does."""
        for shard in range(self.shards):
            there = [one for one in self.members[shard] if self.machine_of(one) in machines]
            if there and self.master_of(shard) not in there:
                self.must(self.master_of(shard), "REDOUBT", "HANDOVER", self.node_id(there[0]))
                self.wait_healthy()
        self.world.run(1_000)

    def downgrade(self, address: str) -> None:
        """Make a member act as an earlier release, which has no witnesses and does not report any."""
        self.kubernetes.released.add(address)
        version = self.kubernetes.status["tieBreaker"]["version"]
        self.must(address, "REDOUBT", "WITNESSES", version, self.operator.lease)

    # Faults.

    def power_off(self, machines: Collection[str]) -> None:
        for address in self.addresses_on(machines):
            self.world.power_off(address)
        if self.leader_machine in machines:
            self.operator.stop()
            self.replace_leader()

    def block(self, senders: Collection[str], receivers: Collection[str]) -> None:
        """Drop the packets of one direction. An operator's address is the name of its machine."""
        for pair in product(*([*side, *self.addresses_on(side)] for side in (senders, receivers))):
            self.world.cut_one_way(*pair)

    def isolate(self, machines: Collection[str], *, sends: bool = False, receives: bool = False) -> None:
        """Cut machines off from all others, and from the API server."""
        others = [one for one in (*self.zones, CONTROL_PLANE) if one not in machines]
        if not sends:
            self.block(machines, others)
        if not receives:
            self.block(others, machines)
        if self.leader_machine in machines:
            self.operator.has_api = False
            self.replace_leader()

    def replace_leader(self) -> None:
        self.leader_machine = CONTROL_PLANE
        self.world.after(TAKEOVER_MS, self.lead)

    def repair(self) -> None:
        """End all faults of machines and links."""
        self.world.heal()
        for placed in self.pods_on(self.zones):
            self.world.resume_disk(placed.address)
            if self.host(placed.address).is_off:
                self.kubernetes.reboot(placed)
            elif self.host(placed.address).is_frozen:
                self.world.thaw(placed.address)
