"""This node's view of the cluster: nodes, roles, slots, shards and epochs.

`Topology` keeps its redundant indexes consistent: each slot's owner, each node's slot mask and each master's
replicas. All changes to these go through its methods. `Topology` sends nothing, makes no decisions and has no
clock.

Source: the Redis Cluster specification, "Cluster nodes attributes" and "Nodes handshake".
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.model.nodes import (
    FAILED,
    MASTER,
    MIGRATE_TO,
    PFAIL,
    REPLICA,
    ClusterNode,
)
from redoubt.cluster.model.roster import SynchronousRecord
from redoubt.cluster.model.slot_grants import SlotGrant, mask_of_grants
from redoubt.cluster.model.witnesses import Witnesses
from redoubt.cluster.slots import ALL_SLOTS, SLOTS, ranges_of

# Up to this size, every node can afford to watch all other nodes.
FEW_NODES: Final = 100
# With fewer voters, a majority needs every voter, so no election can replace a failed master.
VOTERS_MIN: Final = 3


class Topology:
    """All nodes by ID, the slot map and the epochs."""

    def __init__(self, myself: ClusterNode) -> None:
        self.myself = myself
        self.nodes: dict[str, ClusterNode] = {myself.node_id: myself}
        self.owners: list[ClusterNode | None] = [None] * SLOTS
        self.migrating: dict[int, ClusterNode] = {}
        self.importing: dict[int, ClusterNode] = {}
        # Open grants by migration name: slots that this shard gave away, and slots that this shard is taking.
        self.grants: dict[str, SlotGrant] = {}
        self.takings: dict[str, SlotGrant] = {}
        self.current_epoch = 0
        self.last_vote_epoch = 0
        # The list from REDOUBT VOTERS and its version. If the list is empty, masters with slots vote, as in
        # Redis.
        self.voter_ids: list[str] = []
        self.voters_version = 0
        self.witnesses = Witnesses(0, [], [])
        # The highest Lease transition count of any operator that sent a command (managed mode).
        self.lease_transitions = 0
        self.synchronous = SynchronousRecord()
        # The name of this node's site and the newest site term, as `redoubt.sites` encodes them.
        self.site = b""
        # The blacklist: node ID -> when the entry expires.
        self.forgotten: dict[str, int] = {}
        # When a node was last added or completed its handshake.
        self.joined_ms = myself.created_ms
        # Incremented on every change of slots, nodes or roles, to invalidate caches.
        self.version = 0
        # The PFAIL nodes, and how many times PFAIL has been set.
        self.suspected: dict[ClusterNode, None] = {}
        self.suspicions = 0
        # Maintained incrementally, because the checks after each message must not scan all nodes.
        self._owning: dict[ClusterNode, None] = {}
        self._missed_owners: dict[ClusterNode, None] = {}
        self._covered = 0  # mask
        # Cached lists, reset to None by a change.
        self._node_list: list[ClusterNode] | None = None
        self._masters: list[ClusterNode] | None = None

    @property
    def is_large(self) -> bool:
        return len(self.nodes) > FEW_NODES

    # Nodes.

    def add(self, node: ClusterNode) -> None:
        self.nodes[node.node_id] = node
        self.joined_ms = max(self.joined_ms, node.created_ms)
        self.version += 1
        self._node_list = None
        self._index(node)

    def remove(self, node: ClusterNode) -> None:
        """Remove a node with its slots, its failure reports and its master and replica relations."""
        self.clear_slots(node)
        for slot in [slot for slot, other in self.migrating.items() if other is node]:
            del self.migrating[slot]
        for slot in [slot for slot, other in self.importing.items() if other is node]:
            del self.importing[slot]
        for other in self.nodes.values():
            other.reports.pop(node.node_id, None)
        for replica in node.replicas:
            replica.master = None
        node.replicas = []
        if node.master is not None:
            node.master.replicas.remove(node)
            node.master = None
        self.nodes.pop(node.node_id, None)
        self.suspected.pop(node, None)
        self.version += 1
        self._node_list = None

    def rename(self, node: ClusterNode, node_id: str, now_ms: int) -> None:
        """Replace a node's ID, such as the placeholder after a handshake."""
        self.joined_ms = now_ms
        self.nodes.pop(node.node_id, None)
        node.node_id = node_id
        self.nodes[node_id] = node
        self.version += 1

    def find(self, node_id: str) -> ClusterNode | None:
        return self.nodes.get(node_id)

    def sorted_nodes(self) -> list[ClusterNode]:
        """Return all nodes sorted by ID, an order that is the same on every node."""
        return [self.nodes[node_id] for node_id in sorted(self.nodes)]

    def node_list(self) -> list[ClusterNode]:
        """Return all nodes in arbitrary order. The list is cached, so do not modify it."""
        if self._node_list is None:
            self._node_list = list(self.nodes.values())
        return self._node_list

    def masters(self) -> list[ClusterNode]:
        """Return the masters with slots. The list is cached, so do not modify it."""
        if self._masters is None:
            self._masters = list(self._owning)
        return self._masters

    def voters(self) -> list[ClusterNode]:
        """Return the known voters. The list may be cached, so do not modify it."""
        if self.voter_ids:
            return [self.nodes[node_id] for node_id in self.voter_ids if node_id in self.nodes]
        return self.masters()

    def other_voters(self) -> list[ClusterNode]:
        return [voter for voter in self.voters() if voter is not self.myself]

    def is_voter(self, node: ClusterNode) -> bool:
        return node.node_id in self.voter_ids if self.voter_ids else node.owns_slots

    def quorum(self) -> int:
        """Return the size of a majority. Listed voters count even if they are unknown."""
        return (len(self.voter_ids) or len(self._owning)) // 2 + 1

    def other_votes_needed(self) -> int:
        """Return how many other voters form a majority together with this node."""
        return self.quorum() - int(self.is_voter(self.myself))

    def reachable_voter_count(self) -> int:
        """Count the voters that are neither PFAIL nor FAIL."""
        if self.voter_ids:
            return len([voter for voter in self.voters() if not voter.is_suspected])
        return len(self._owning) - len(self._missed_owners)

    def set_voters(self, voter_ids: list[str], version: int) -> None:
        """Set the voter list. An empty list means the masters with slots."""
        self.voter_ids = voter_ids
        self.voters_version = version
        self.version += 1

    def known_witnesses(self) -> list[ClusterNode]:
        return [self.nodes[node_id] for node_id in self.witnesses.node_ids if node_id in self.nodes]

    def running_witnesses(self) -> list[ClusterNode]:
        """Return this node's witnesses, without those that are forgotten or have exited."""
        return [node for node in self.known_witnesses() if not node.exited_ms]

    def config_epoch_max(self) -> int:
        """Return the highest epoch that this node has seen."""
        return max(self.current_epoch, *[node.config_epoch for node in self.nodes.values()])

    def set_health(self, node: ClusterNode, flags: int) -> None:
        """Set a node's health to PFAIL, FAILED or 0."""
        node.flags = (node.flags & ~(PFAIL | FAILED)) | flags
        if flags & PFAIL:
            self.suspicions += 1
        self._index(node)

    def _index(self, node: ClusterNode) -> None:
        """Update the indexes after a change of a node's slots, role or health."""
        if node.owns_slots != (node in self._owning):
            _enter(self._owning, node, node.owns_slots)
            self._masters = None
        _enter(self._missed_owners, node, node.owns_slots and node.is_suspected)
        _enter(self.suspected, node, node.flags & PFAIL != 0)

    # Roles.

    def set_master(self, node: ClusterNode) -> None:
        """Make a node a master. The caller assigns the slots."""
        if node.is_master:
            return
        self._detach(node)
        node.flags = (node.flags & ~REPLICA) | MASTER
        self._index(node)
        self.version += 1

    def set_replica(self, node: ClusterNode, master: ClusterNode | None) -> None:
        """Make a node a replica and clear its slots. `master` is None if the master is still unknown."""
        if node.is_replica and node.master is master and master is not None:
            return
        if node.slots:
            self.clear_slots(node)
        self._detach(node)
        node.flags = (node.flags & ~(MASTER | MIGRATE_TO)) | REPLICA
        node.master = master
        if master is not None:
            master.replicas.append(node)
            if master.shard_id:
                node.shard_id = master.shard_id
        self.version += 1

    def _detach(self, node: ClusterNode) -> None:
        if node.master is not None:
            node.master.replicas.remove(node)
            node.master = None

    def is_same_shard(self, node: ClusterNode, other: ClusterNode) -> bool:
        """Return whether one node replicates the other, or both have the same master."""
        if node is other:
            return True
        head = node if node.is_master else node.master
        other_head = other if other.is_master else other.master
        return head is not None and head is other_head

    def my_master(self) -> ClusterNode | None:
        """Return the master of this node's shard, which may be this node."""
        return self.myself if self.myself.is_master else self.myself.master

    # Slots.

    def owned_by_shard(self) -> int:
        """Return the slot mask of this node's shard."""
        head = self.my_master()
        return 0 if head is None else head.slots

    def set_owner(self, slot: int, node: ClusterNode | None) -> None:
        if self.owners[slot] is not node:
            self.set_owners(1 << slot, node)

    def set_owners(self, mask: int, node: ClusterNode | None) -> None:
        """Assign slots to a node, or unassign them if `node` is None."""
        for other in self.owners_of(mask):
            if other is not node:
                other.slots &= ~mask
                self._index(other)
        for first, last in ranges_of(mask):
            self.owners[first : last + 1] = [node] * (last - first + 1)
        if node is None:
            self._covered &= ~mask
        else:
            self._covered |= mask
            node.slots = node.slots | mask if node.slots else mask
            self._index(node)
        self.version += 1

    def owners_of(self, mask: int) -> list[ClusterNode]:
        """Return the nodes that own any of these slots."""
        found: list[ClusterNode] = []
        mask &= self._covered
        while mask:
            owner = self.owners[mask.bit_length() - 1]
            assert owner is not None
            found.append(owner)
            mask &= ~owner.slots
        return found

    def clear_slots(self, node: ClusterNode) -> None:
        """Unassign all slots of a node."""
        if node.slots:
            self.set_owners(node.slots, None)

    def granted(self) -> int:
        """Return the mask of the slots that this shard has granted with an unknown outcome."""
        return mask_of_grants(self.grants) if self.grants else 0

    def unowned(self) -> int:
        """Return the mask of the unassigned slots."""
        return ALL_SLOTS & ~self._covered

    def serves_all_slots(self) -> bool:
        """Return whether every slot has an owner that has not failed."""
        return self._covered == ALL_SLOTS and not any(node.is_failed for node in self._missed_owners)

    # The blacklist.

    def forget(self, node_id: str, until_ms: int) -> None:
        """Ignore gossip about this node until `until_ms`."""
        self.forgotten[node_id] = until_ms

    def is_forgotten(self, node_id: str, now_ms: int) -> bool:
        until_ms = self.forgotten.get(node_id)
        if until_ms is None:
            return False
        if now_ms < until_ms:
            return True
        del self.forgotten[node_id]
        return False


def _enter(index: dict[ClusterNode, None], node: ClusterNode, belongs: bool) -> None:
    if belongs:
        index[node] = None
    elif node in index:
        del index[node]
