"""The collaborators and the bookkeeping that all slot migrations of a node share.

`Export`, `Import` and `Outcome` act through a `MigrationContext`. A `Coordinator` answers their questions
about other migrations and receives their results. `Migrations` in `manager.py` is the only coordinator.
"""

from __future__ import annotations

from collections.abc import Callable

from redoubt.cluster.bus.config_file import ConfigFile
from redoubt.cluster.bus.gossip import Gossip
from redoubt.cluster.bus.transport import Bus
from redoubt.cluster.failover.claims import SlotClaims
from redoubt.cluster.failover.manual_failover import ManualFailover
from redoubt.cluster.failover.write_gate import WriteGate
from redoubt.cluster.managed.role import ManagedRole
from redoubt.cluster.model.slot_grants import SlotGrant
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.routing import Routing
from redoubt.cluster.slot_sweeper import SlotSweeper
from redoubt.cluster.slots import format_ranges, ranges_of
from redoubt.data.keyspace.database import Keyspace
from redoubt.state.server import ServerState


class Coordinator:
    """The interface between one migration and the other migrations of this node."""

    def is_linked(self, name: str) -> bool:
        """Return whether the target of this export can still report the outcome over the export's link."""
        raise AssertionError

    def has_import(self, name: str) -> bool:
        """Return whether this import is still running."""
        raise AssertionError

    def is_source_switching(self) -> bool:
        """Return whether this node is about to grant slots, or has a grant with an unknown outcome."""
        raise AssertionError

    def is_target_switching(self) -> bool:
        """Return whether this node is about to take slots, or has a grant with an unknown outcome."""
        raise AssertionError

    def slots_taken(self, name: str, now_ms: int) -> None:
        """Record that an import has succeeded and that this node has announced its claim."""
        raise AssertionError

    def end_inherited_imports(self, now_ms: int) -> None:
        """End the imports that this node has loaded from its AOF, or followed as a replica or a standby."""
        raise AssertionError

    def settled(self, grant: SlotGrant, has_arrived: bool, now_ms: int) -> None:
        """End the export of a grant whose outcome is now known."""
        raise AssertionError


class MigrationContext:
    """The collaborators and the shared state of all migrations of a node."""

    def __init__(
        self,
        state: ServerState,
        topology: Topology,
        bus: Bus,
        file: ConfigFile,
        gossip: Gossip,
        claims: SlotClaims,
        manual_failover: ManualFailover,
        gate: WriteGate,
        routing: Routing,
        role: ManagedRole,
        sweeper: SlotSweeper,
        settle: Callable[[int], None],
    ) -> None:
        self.state = state
        self.topology = topology
        self.bus = bus
        self.file = file
        self.gossip = gossip
        self.claims = claims
        self.manual_failover = manual_failover
        self.gate = gate
        self.routing = routing
        self.role = role
        self.sweeper = sweeper
        # `Cluster.settle`, for events that arrive on a migration's own links.
        self.settle = settle
        # The keyspaces of failed imports, while they are freed incrementally.
        self.dropped: list[Keyspace] = []
        self.keys_sent = 0
        self.bytes_sent = 0

    def reserve_epoch(self, floor: int) -> int:
        """Choose a config epoch above all known epochs, and replicate it before this node uses it.

        This node might be killed before any peer sees the epoch. A successor with a lower epoch could then
        not replace this node, whose nodes.conf would reject the claim.
        """
        topology = self.topology
        epoch = max(topology.config_epoch_max(), floor) + 1
        topology.current_epoch = epoch
        self.file.mark()
        replication = self.state.replication
        if replication.is_feeding:
            replication.feed_incidental(0, [b"CLUSTER", b"SYNCSLOTS", b"EPOCH", b"%d" % epoch])
            replication.request_acks()
        return epoch

    def is_epoch_free(self, epoch: int) -> bool:
        """Return whether every node's config epoch is still below a reserved epoch."""
        return all(node.config_epoch < epoch for node in self.topology.nodes.values())

    def feed_slot_ownership(self, mask: int, is_complete: bool) -> None:
        """Record in the replication stream, for archivers, whether this shard has these slots' current
        data.
        """
        self.state.replication.slots_changed(format_ranges(ranges_of(mask)), is_complete)

    def feed_settled(self, name: str, mask: int, has_arrived: bool) -> None:
        """Send the outcome of a grant to the replicas."""
        replication = self.state.replication
        if not replication.is_replica and replication.is_feeding:
            word = b"success" if has_arrived else b"failed"
            replication.feed_incidental(0, [b"CLUSTER", b"SYNCSLOTS", b"SETTLED", name.encode(), word])
            if not has_arrived:
                self.feed_slot_ownership(mask, True)
