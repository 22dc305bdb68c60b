"""Simulate a cluster of hundreds of nodes, and measure how fast it converges after a fault.

The cluster has converged when all nodes that can reach each other agree on slot owners, replicas and failed
nodes.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from redoubt.cluster.cluster import Cluster
from redoubt.cluster.model.nodes import FAILED, MASTER, PFAIL, REPLICA, ClusterNode
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.slots import spread_evenly
from redoubt.resp.replies import OK, encode_command
from testbed.simulator.hosts import End, Host
from testbed.simulator.world import CLIENT_PORT, World

NODE_TIMEOUT_MS: Final = 3000  # The operator's setting.
CONFIG: Final = {
    "cluster_node_timeout": str(NODE_TIMEOUT_MS),
    "cluster_allow_replica_migration": "no",
    "cluster_require_full_coverage": "no",
    "repl_diskless_sync_delay": "0",
    "protected_mode": "no",
}
POLL_INTERVAL_MS: Final = 100
LIMIT_MS: Final = 30_000

Command = tuple[str | int, ...]  # The node's address, followed by the command.


class BatchingWorld(World):
    """A world in which a process handles all packets of one millisecond in one event-loop iteration.

    Busy servers do the same. One iteration per packet lets a fault fall between any two packets, but doubles
    the run time for a thousand nodes.
    """

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._arriving: dict[tuple[Host, int], list[tuple[End, bytes | Callable[[], None]]]] = {}
        self._in_turn: set[Host] = set()

    def _send(self, near: End, data: bytes) -> None:
        if near.other.host is None:
            super()._send(near, data)
        else:
            self._post(near.other.host, near.other, data)

    def _across(self, near: End, far: End, event: Callable[[], None]) -> None:
        if far.host is None:
            super()._across(near, far, event)
        else:
            self._post(far.host, far, event)

    def _post(self, host: Host, far: End, what: bytes | Callable[[], None]) -> None:
        at_ms = far.deliver_ms = max(far.deliver_ms, self.now_ms + self._latency_ms())
        batch = self._arriving.get((host, at_ms))
        if batch is None:
            batch = self._arriving[host, at_ms] = []
            self.after(at_ms - self.now_ms, partial(self._deliver, host))
        batch.append((far, what))

    def _deliver(self, host: Host) -> None:
        self._in_turn.add(host)
        node = None if self.cuts or host.is_frozen else host.node
        for far, what in self._arriving.pop((host, self.now_ms)):
            if not isinstance(what, bytes):
                self._unless_cut(far.other, far, what)
            elif node is None or far.link is None or far.is_closed or far.incarnation != host.incarnation:
                self._unless_cut(far.other, far, partial(self._arrive, far, what))
            else:
                node.received(far.link, what, self.now_ms)
        self._end_turn(host)

    def _turn(self, host: Host) -> None:
        self.turned[host.address] = host
        if host not in self._in_turn:
            self._in_turn.add(host)
            self.after(0, partial(self._end_turn, host))

    def _end_turn(self, host: Host) -> None:
        self._in_turn.discard(host)
        if not host.is_frozen:
            super()._turn(host)


class LargeCluster:
    """A simulated cluster. The first address of each shard is its initial master.

    Each operation returns the simulated seconds until the cluster has converged.
    """

    def __init__(self, world: BatchingWorld, shards: int, replicas: int) -> None:
        self.world = world
        self.shards = [
            [f"10.{member}.{shard // 250}.{shard % 250 + 1}" for member in range(replicas + 1)]
            for shard in range(shards)
        ]
        self.addresses = [address for members in self.shards for address in members]
        for place, address in enumerate(self.addresses):
            world.add(address, **CONFIG)
            world.run(int(place % 10 == 0))  # Stagger the ticks of the nodes.
        world.run(10)

    def run_commands(self, commands: list[Command]) -> None:
        """Send commands at the same time, and require OK from each."""
        ends = []
        for address, *words in commands:
            end = self.world.connect(str(address))
            assert end is not None
            self.world.send(end, encode_command([str(word).encode() for word in words]))
            ends.append(end)
        self.world.run(10)
        for end, command in zip(ends, commands, strict=True):
            assert end.inbox == OK.wire, (command, end.inbox)
            self.world.hang_up(end)

    def cluster(self, address: str) -> Cluster:
        """Return a running node's cluster state."""
        node = self.world.hosts[address].node
        assert node is not None and isinstance(node.state.cluster, Cluster)
        return node.state.cluster

    def myself(self, address: str) -> ClusterNode:
        """Return a running node's own entry in its node table."""
        return self.cluster(address).topology.myself

    def meet(self) -> float:
        """Assign epochs and slots as redis-cli does, and let the first node meet all others."""
        began_ms = self.world.now_ms
        first, *others = self.addresses
        epochs = enumerate(self.addresses, 1)
        self.run_commands([(address, "CLUSTER", "SET-CONFIG-EPOCH", epoch) for epoch, address in epochs])
        shares = zip(self.shards, spread_evenly(len(self.shards)), strict=True)
        self.run_commands([(members[0], "CLUSTER", "ADDSLOTSRANGE", *slots) for members, slots in shares])
        self.run_commands([(first, "CLUSTER", "MEET", address, CLIENT_PORT) for address in others])
        return self.wait(lambda: self.agree(self.addresses), began_ms)

    def assign_replicas(self) -> float:
        """Assign each replica to its master."""
        began_ms = self.world.now_ms
        pairs = [(one, self.myself(master)) for master, *replicas in self.shards for one in replicas]
        self.run_commands([(replica, "CLUSTER", "REPLICATE", master.node_id) for replica, master in pairs])
        return self.wait(lambda: self.agree(self.addresses), began_ms)

    def lose_master(self, shard: int, fault: Callable[[str], None]) -> float:
        """Kill or freeze a shard's initial master, and wait for the failover."""
        victim, *replicas = self.shards[shard]
        left = [address for address in self.addresses if address != victim]
        slots = self.myself(victim).slots
        fault(victim)
        return self.wait(
            lambda: any(self.myself(one).slots == slots for one in replicas) and self.agree(left)
        )

    def cut_off(self, addresses: list[str]) -> float:
        """Partition these nodes from the rest, and wait until the rest mark them as failed."""
        others = sorted(set(self.addresses) - set(addresses))
        for address in addresses:
            for other in others:
                self.world.cut(address, other)
        return self.wait(lambda: self.agree(others))

    def settle(self) -> float:
        """Wait until all nodes agree and none is marked as failed."""
        return self.wait(lambda: self.agree(self.addresses))

    def wait(self, condition: Callable[[], bool], began_ms: int = 0) -> float:
        """Run the simulation until the polled condition holds, and return the simulated seconds."""
        began_ms = began_ms or self.world.now_ms
        while not condition():
            assert self.world.now_ms - began_ms < LIMIT_MS, f"no agreement within {LIMIT_MS} ms"
            self.world.run(POLL_INTERVAL_MS)
        return (self.world.now_ms - began_ms) / 1000

    def agree(self, addresses: list[str]) -> bool:
        """Return whether these nodes have the same topology, serve all slots, and mark the rest as failed."""
        clusters = [self.cluster(address) for address in addresses]
        if not all(one.availability.is_ok and one.topology.serves_all_slots() for one in clusters):
            return False
        maps = [one.topology for one in clusters]
        if any(len(one.nodes) != len(self.addresses) or one.suspected for one in maps):
            return False
        well = {node.node_id for node in maps[0].nodes.values() if not node.is_failed}
        if well != {one.myself.node_id for one in maps}:
            return False
        view = _view(maps[0])
        return all(_view(one) == view for one in maps[1:])  # Stops at the first difference.


def _view(topology: Topology) -> dict[str, tuple[int, int, str]]:
    shown = MASTER | REPLICA | PFAIL | FAILED
    return {
        node_id: (node.flags & shown, node.slots, "" if node.master is None else node.master.node_id)
        for node_id, node in topology.nodes.items()
    }
