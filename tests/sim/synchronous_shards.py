"""A simulated cluster with `synchronous-replicas`, and the administrator's commands for it."""

from __future__ import annotations

import itertools

from redoubt.resp.replies import Reply
from testbed.simulator.world import CLIENT_PORT, World
from tests.sim.shards import Shards, tag_in

KEY = tag_in(0, 1000).encode()
FSYNC = {"synchronous_fsync": "yes", "appendonly": "yes", "appendfsync": "always"}
DEGRADE = {"synchronous_when_unavailable": "degrade"}
# Each order claims a much higher epoch than the last one, so that only the proof can refuse it. A constant
# would become stale, because a promoted master takes an epoch above the one in its order.
EPOCH_STEP = 1_000_000


class SynchronousShards(Shards):
    """Shards that are healthy only when every member is in its master's roster."""

    def __init__(
        self, seed: int, shards: int, replicas: int, world: World | None = None, **config: str
    ) -> None:
        defaults = {"synchronous_replicas": "1", "cluster_node_timeout": "1000", "databases": "1"}
        super().__init__(seed, shards, replicas, world, **{**defaults, **config})
        # The invariants of asynchronous shards forbid promoting a replica that is not marked as synced.
        self.world.watchers.clear()
        self._added = 0
        self._epochs = itertools.count(EPOCH_STEP, EPOCH_STEP)

    def status(self, address: str, name: str) -> str | int:
        return dict(self.cluster(address).state.replication.synchronous.status()).get(
            f"synchronous-{name}", ""
        )

    def is_healthy(self) -> bool:
        return super().is_healthy() and all(self._is_complete(shard) for shard in range(self.shards))

    def _is_complete(self, shard: int) -> bool:
        master, members = self.master_of(shard), self.members[shard]
        if not self.status(master, "replicas"):
            return True
        listed = ",".join(sorted(map(self.node_id, members)))
        return self.status(master, "available") == len(members) - 1 and all(
            self.status(one, "members") == listed and self.status(one, "state") in ("active", "member")
            for one in members
        )

    def promote(self, address: str) -> Reply:
        """Order a promotion without a vote, in the strongest form short of the override."""
        if self.is_managed:
            order = ("REDOUBT", "ROLE", "MASTER", next(self._epochs), self.lease, "FORCE-NEWEST")
            return self.client.ask(address, *order, limit_ms=800)
        return self.client.ask(address, "CLUSTER", "FAILOVER", "TAKEOVER", limit_ms=800)

    def isolate(self, address: str) -> None:
        for other in self.addresses():
            self.world.cut(address, other)

    def add_member(self, shard: int) -> str:
        """Start a new node, and introduce it to the others. `attach` makes it a replica."""
        self._added += 1
        address = f"10.1.{shard}.{self._added}"
        self.world.add(address, **self.host(self.members[shard][0]).config)
        for other in self.addresses():
            self.must(address, "CLUSTER", "MEET", other, CLIENT_PORT)
        self.members[shard].append(address)
        self.world.run(250)
        return address

    def attach(self, address: str, master: str) -> None:
        if self.cluster(address).topology.find(self.node_id(master)) is None:
            self.must(
                address, "CLUSTER", "MEET", master, CLIENT_PORT
            )  # a crash interrupted the first handshake
        if self.is_managed:
            self.client.ask(
                address, "REDOUBT", "ROLE", "REPLICA", next(self._epochs), self.lease, self.node_id(master)
            )
        else:
            self.client.ask(address, "CLUSTER", "REPLICATE", self.node_id(master))

    def lose_host(self, shard: int, address: str) -> str:
        """Remove a member with its machine, and return its node ID."""
        node_id = self.node_id(address)
        self.members[shard].remove(address)
        self.world.vanish(address)
        return node_id

    def forget(self, node_id: str) -> None:
        for address in self.addresses():
            if self.cluster(address).topology.find(node_id) is not None:
                self.client.ask(address, "CLUSTER", "FORGET", node_id)
