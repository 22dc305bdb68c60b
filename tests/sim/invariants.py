"""The invariants of a simulated cluster, checked after every event.

- `one owner`: a slot has one owner per config epoch, across the whole run. A node whose disk is gone does not
  count.
- `no role, no service`: a node without a role refuses data commands and claims no slots.
- `only a synced copy succeeds`: a new master with slots was a synced replica, was assigned with FORCE-NEWEST,
  or owned the slots before. A synchronous member passes that assignment on to the member with the proof.
- `one writer` (if enabled): two processes never accept writes to one slot at once, regardless of epochs.
- `own data are kept`: a former master with unreplicated writes saves `diverged-<epoch>.rdb` before a full
  sync.

`Invariants.watch` starts the checks. A violation raises AssertionError from `World.run`.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import filterfalse

from redoubt.cluster.cluster import Cluster
from redoubt.cluster.slots import mask_of
from redoubt.command_table.gates import GATE_AWAITING
from redoubt.data.keyspace.slot_tables import count_in_databases
from redoubt.replication.coordinator import Replication
from testbed.simulator.hosts import Host
from testbed.simulator.world import World


class Seen:
    """The state of a process at its previous event."""

    def __init__(self, host: Host, cluster: Cluster) -> None:
        replication = cluster.state.replication
        assert isinstance(replication, Replication)
        self.incarnation = host.incarnation
        self.is_serving = is_serving(cluster)
        self.was_unsynced_replica = replication.is_replica and not replication.is_synced
        self.has_own_writes = replication.has_own_writes and any(map(len, cluster.state.keyspaces))
        self.is_syncing = replication.is_syncing
        self.offset = replication.offset


class Invariants:
    """Checks the invariants of one world."""

    def __init__(self, world: World) -> None:
        self.world = world
        # config epoch -> node ID -> all slots ever claimed under that epoch.
        self.owners: dict[int, dict[str, int]] = {}
        # The addresses that were assigned with FORCE-NEWEST.
        self.newest: set[str] = set()
        self._nominees: set[str] = set()  # the node IDs that those members have named as their successors
        self.successions = 0
        self._inherited: dict[str, int] = {}  # By node ID: the offset at its promotion.
        self._seen: dict[str, Seen] = {}
        self._watches_writers = False
        self.prefix = ""  # Only the addresses with this prefix belong to the cluster.
        self.is_retired: Callable[[dict[str, bytes]], bool] = lambda disk: False  # No Pod mounts such a disk.

    def watch_writers(self) -> None:
        """Also check for slots with two writers. Use this only if no fault leaves an old master frozen."""
        self._watches_writers = True

    def watch(self) -> None:
        """Check after every event from now on."""
        self.world.watchers.append(lambda world: self.look())

    def note_order(self, address: str) -> None:
        """Exempt a node that was assigned with FORCE-NEWEST."""
        self.newest.add(address)

    def look(self) -> None:
        """Check every process that ran during this event."""
        for address, host in self.world.turned.items():
            cluster = host.node.state.cluster if host.node is not None else None
            if isinstance(cluster, Cluster) and address.startswith(self.prefix):
                self._look_at(address, host, cluster)
                if self._watches_writers:
                    self._one_writer(address, cluster)

    def _one_writer(self, address: str, cluster: Cluster) -> None:
        slots = writable_slots(cluster, self.world.hosts[address].clock.read(self.world.now_ms))
        if not slots or cluster.state.replication.is_standby:
            return
        for other, host in self.world.hosts.items():
            if other == address or host.node is None or host.is_frozen or not other.startswith(self.prefix):
                continue
            theirs = None if host.node.state.replication.is_standby else host.node.state.cluster
            if isinstance(theirs, Cluster) and slots & writable_slots(
                theirs, host.clock.read(self.world.now_ms)
            ):
                raise AssertionError(f"{address} and {other} both take writes to a slot")

    def _look_at(self, address: str, host: Host, cluster: Cluster) -> None:
        if not cluster.role.is_assigned:
            assert cluster.state.gates & GATE_AWAITING, f"{address} takes data commands without a role"
            assert not cluster.bus.header(0).slots or cluster.topology.myself.is_replica
        self._one_owner(address, cluster)
        if cluster.synchronous.takeover.successor:  # Its proof can rest on files, without a sync.
            self._nominees.add(cluster.synchronous.takeover.successor)
        seen = Seen(host, cluster)
        before = self._seen.get(address)
        self._seen[address] = seen
        if before is None or before.incarnation != seen.incarnation:
            return
        if seen.is_serving and not before.is_serving:
            self.successions += 1
            node_id = cluster.topology.myself.node_id
            is_excused = address in self.newest or node_id in self._nominees
            self._inherited[node_id] = before.offset
            self.newest.discard(address)
            self._nominees.discard(node_id)
            assert is_excused or not before.was_unsynced_replica, f"{address} succeeds without a synced copy"
        if seen.is_syncing and not before.is_syncing and before.has_own_writes:
            kept = [path for path in host.disk if "/diverged-" in path]
            assert kept or self._was_idle(cluster), f"{address} drops writes of its own without keeping them"

    def _was_idle(self, cluster: Cluster) -> bool:
        """Return whether a former master's successor was promoted with all writes, and lacked only PINGs."""
        master = cluster.topology.myself.master
        inherited = self._inherited.get(master.node_id, -1) if master else -1
        return inherited >= cluster.state.replication.last_write_offset()

    def _one_owner(self, address: str, cluster: Cluster) -> None:
        # The masters of a standby take epochs without a consensus. Their claims count from the promotion on.
        if not is_serving(cluster) or cluster.state.replication.is_standby:
            return
        myself = cluster.topology.myself
        claims = self.owners.setdefault(myself.config_epoch, {})
        claimed = myself.slots & ~cluster.topology.granted()
        if claims.get(myself.node_id) == claimed:
            return
        for node_id, slots in claims.items():
            if node_id != myself.node_id and self._may_return(node_id):
                overlap = slots & claimed
                assert not overlap, (
                    f"{address} and node {node_id} own one slot under epoch {myself.config_epoch}"
                )
        claims[myself.node_id] = claims.get(myself.node_id, 0) | claimed

    def _may_return(self, node_id: str) -> bool:
        """Return whether a node runs or could start from a disk. Otherwise its epochs no longer count."""
        for disk in filterfalse(self.is_retired, self.world.disks):
            for path, data in disk.items():
                if path.endswith("nodes.conf") and any(
                    line.startswith(node_id.encode()) and b"myself" in line for line in data.splitlines()
                ):
                    return True
        return False


def is_serving(cluster: Cluster) -> bool:
    """Return whether a node is an assigned master with slots."""
    return cluster.role.is_assigned and cluster.topology.myself.owns_slots


def writable_slots(cluster: Cluster, now_ms: int) -> int:
    """Return the slots for which a process would accept a write now."""
    if not is_serving(cluster) or not cluster.availability.is_ok or now_ms > cluster.gate.deadline_ms:
        return 0
    if cluster.state.blocking.pauses or cluster.state.replication.synchronous.refusal(True) is not None:
        return 0
    # The source of a key-by-key migration redirects all writes once the slot is empty.
    keyspaces = cluster.state.keyspaces
    emptied = [slot for slot in cluster.topology.migrating if not count_in_databases(keyspaces, slot)]
    return cluster.topology.myself.slots & ~mask_of([*cluster.routing.held, *emptied])
