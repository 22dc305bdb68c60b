"""A whole RedoubtCluster in a `World`: Kubernetes, the operator's planner, the servers and clients.

`Managed` only supplies the spec. The planner and the servers do the rest.

A write that a replica acknowledged (WAIT) may be lost only if at some moment no process and no volume held
it, or if all its copies could be partitioned away together. Call `expose` before each fault that destroys
copies, to exempt exactly those writes.
"""

from __future__ import annotations

from typing import Any, Final

from redoubt_operator.model import actions as do
from redoubt_operator.resource.spec import ClusterSpec, read_spec
from testbed.simulator.world import World
from tests.sim.kubernetes import Kubernetes, Placed
from tests.sim.operator_model import OperatorModel
from tests.sim.shards import Stage

SMALL: Final = {"resources": {"limits": {"memory": "256Mi"}}, "persistence": {"mode": "none"}}
FORM_MS_MAX: Final = 30_000


class Managed(Stage):
    """A cluster with its operator."""

    def __init__(
        self, seed: int, shards: int, replicas: int, world: World | None = None, **spec: Any
    ) -> None:
        super().__init__(seed, shards, world)
        self.fields = {**SMALL, "shards": shards, "replicasPerShard": replicas, **spec}  # as at the creation
        wanted = read_spec(self.fields)
        assert isinstance(wanted, ClusterSpec), wanted
        self.spec = wanted
        self.replicas = replicas
        self.kubernetes = self.create_kubernetes()
        self.operators: list[OperatorModel] = []
        # Acknowledged keys that at some moment had no copy left.
        self.exposed: set[str] = set()
        self._changes = -1
        self.world.watchers.append(lambda world: self._refresh())
        self.lead()
        self.world.run_until(self.is_healthy, FORM_MS_MAX, "the cluster is created")
        self.invariants.watch()

    def create_kubernetes(self) -> Kubernetes:
        return Kubernetes(self.world)

    # The operator.

    @property
    def operator(self) -> OperatorModel:
        """The current leader."""
        return self.operators[-1]

    def lead(self) -> OperatorModel:
        """Start a new leader, regardless of the state of the previous leaders."""
        lease = len(self.operators) + 1
        self.operators.append(OperatorModel(self.world, self.kubernetes, self.spec, lease))
        self.operator.ordered = self._ordered
        return self.operator

    def _ordered(self, action: do.Action) -> None:
        if isinstance(action, do.AssignMaster) and action.is_newest:
            self.invariants.note_order(action.target.ip)

    # Observing.

    def _refresh(self) -> None:
        """Update the member list from the current Pods."""
        if self._changes == self.kubernetes.changes:
            return
        self._changes = self.kubernetes.changes
        highest = max((one.pod.shard or 0 for one in self.kubernetes.pods.values()), default=0)
        self.members = [[] for _ in range(max(self.shards, highest + 1))]
        for _, placed in sorted(self.kubernetes.pods.items()):
            if placed.pod.shard is not None:
                self.members[placed.pod.shard].append(placed.address)

    def is_healthy(self) -> bool:
        """Return whether every shard has all its members, and each member is healthy."""
        self._refresh()
        is_full = all(len(members) == self.replicas + 1 for members in self.members)
        is_calm = not any(placed.pod.is_terminating for placed in self.kubernetes.pods.values())
        return is_full and is_calm and super().is_healthy() and self._have_met()

    def _have_met(self) -> bool:
        """Return whether all members know each other."""
        clusters = [self.cluster(address) for address in self.addresses()]
        ids = [cluster.topology.myself.node_id for cluster in clusters]
        return all(
            (known := cluster.topology.find(node_id)) is not None and known.is_known
            for cluster in clusters
            for node_id in ids
        )

    def pods_of(self, shard: int) -> list[Placed]:
        return [one for _, one in sorted(self.kubernetes.pods.items()) if one.pod.shard == shard]

    def pod_of_master(self, shard: int) -> Placed | None:
        return self.kubernetes.find(self.master_of(shard))

    def loss_is_told(self, shard: int) -> bool:
        """Return whether the resource's status reports data loss for a shard."""
        told = [one for one in self.kubernetes.status.get("conditions") or [] if one["type"] == "DataLost"]
        return any(one["status"] == "True" and f"shard {shard} " in one["message"] for one in told)

    # Writes and permitted losses.

    def expose(self, addresses: list[str]) -> None:
        """Exempt the keys that have no copy once these processes and all terminating Pods are gone."""
        leaving = [one.address for one in self.kubernetes.pods.values() if one.pod.is_terminating]
        keyspaces = [
            host.node.state.keyspaces[0]
            for address, host in self.world.hosts.items()
            if address not in [*addresses, *leaving] and host.node is not None
        ]
        for key in self.acknowledged:
            if not any(keyspace.lookup(key.encode(), 0) is not None for keyspace in keyspaces):
                self.exposed.add(key)

    def lost(self) -> list[str]:
        """Return the acknowledged keys that are missing although a copy always existed."""
        return [key for key in super().lost() if key not in self.exposed]
