"""Resolve slot claims and keep config epochs unique.

Every header claims slots under a config epoch. For each slot, the highest epoch wins without a vote.
Failovers, slot migrations and healed partitions all propagate this way. A node with an outdated claim
receives an UPDATE. A master that loses its last slot follows the new owner, and so do its replicas. Two
masters with the same epoch could disagree forever, so the master with the smaller ID takes a new epoch.

A new epoch covers only the slots that are claimed under that epoch. Otherwise, a node that missed a migration
would credit the migrated slots to the source's next epoch, and make the target give up those slots and their
keys.

Source: the Redis Cluster specification, "UPDATE messages" and "Hash slots configuration propagation".
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.cluster.bus.config_file import ConfigFile
from redoubt.cluster.bus.transport import Bus
from redoubt.cluster.failover.roles import Roles
from redoubt.cluster.model.nodes import FAILED, PFAIL, ClusterNode, new_id
from redoubt.cluster.model.slot_grants import SlotGrant
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.slot_sweeper import SlotSweeper
from redoubt.cluster.wire import messages
from redoubt.cluster.wire.messages import Message
from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")

# A header from before a node's promotion arrives at most this long after the node's first claim.
REORDERED_MS: Final = 1_000


class SlotClaims:
    """Applies role, slot and epoch claims to the topology."""

    def __init__(
        self,
        state: ServerState,
        topology: Topology,
        bus: Bus,
        file: ConfigFile,
        roles: Roles,
        sweeper: SlotSweeper,
    ) -> None:
        self.state = state
        self.topology = topology
        self.bus = bus
        self.file = file
        self.roles = roles
        self.sweeper = sweeper

    # Headers.

    def apply_role(self, sender: ClusterNode, message: Message, now_ms: int) -> bool:
        """Record the sender's role and master. Return False if the header is outdated."""
        topology = self.topology
        if not message.master_id:
            if not sender.is_master:
                topology.set_master(sender)
                self.file.mark_lazily()
            return True
        master = topology.find(message.master_id)
        if master is sender:
            return True
        if master is not None and is_outdated_header(sender, master, now_ms):
            return False
        if sender.is_master or sender.master is not master or not sender.is_replica:
            topology.set_replica(sender, master)
            self.file.mark_lazily()
        if master is not None and topology.myself.master is sender and master is not topology.myself:
            # This node's master has become a replica, so follow the new master.
            self.roles.become_replica(master)
        return True

    def apply_slots(self, sender: ClusterNode, message: Message, now_ms: int) -> None:
        """Apply the slots that a header claims, and send an UPDATE if the claim is outdated."""
        head = sender if sender.is_master else sender.master
        if sender.is_master:
            confirm(sender, message.config_epoch, message.slots)
        if head is None or message.slots == head.slots:
            return
        if sender.is_master:
            self.adopt(sender, message.config_epoch, message.slots, now_ms)
        elif head.is_failed and head is not self.topology.myself and not message.slots:
            self.update_candidate(sender, message, now_ms)  # It would never stand for a master without slots.
        newer = self.newer_owner(message.slots, message.config_epoch, head)
        if newer is not None:
            self.send_update(sender, newer, now_ms)

    def newer_owner(self, claimed: int, epoch: int, claimant: ClusterNode) -> ClusterNode | None:
        """Return a node that owns any claimed slot under a higher epoch, or None."""
        if claimed == claimant.slots:
            return None  # a slot has only one owner in the topology
        for node in self.topology.owners_of(claimed):
            if node is not claimant and held_since(self.topology, node, epoch + 1) & claimed:
                return node
        return None

    def send_update(self, receiver: ClusterNode, owner: ClusterNode, now_ms: int) -> None:
        """Send an UPDATE with the slots and the epoch of `owner`."""
        message = self.bus.header(messages.UPDATE)
        message.about = owner.node_id
        message.about_epoch = owner.config_epoch
        message.about_slots = held_since(self.topology, owner, owner.config_epoch)
        self.bus.send_to(receiver, message, now_ms)

    def update_candidate(self, candidate: ClusterNode, message: Message, now_ms: int) -> None:
        """Send a candidate the slots of its failed master, if the candidate missed the master's last
        claim.
        """
        master = candidate.master
        if master is not None and master.config_epoch > message.config_epoch:
            self.send_update(candidate, master, now_ms)

    def apply_update(self, message: Message, now_ms: int) -> None:
        """Apply an UPDATE that brings a newer epoch, or additional slots under the known epoch."""
        node = self.topology.find(message.about)
        if node is None or node.config_epoch > message.about_epoch or node is self.topology.myself:
            return
        slots = message.about_slots
        if node.config_epoch == message.about_epoch:
            slots &= ~self._slots_needing_own_claim(node)
            if not slots & ~node.slots:
                return
        self.topology.set_master(node)
        raise_epoch(node, message.about_epoch, slots)
        self.topology.current_epoch = max(self.topology.current_epoch, message.about_epoch)
        self.file.mark(is_urgent=True)
        self.adopt(node, message.about_epoch, slots, now_ms)

    def _slots_needing_own_claim(self, node: ClusterNode) -> int:
        """Return the slots that `node` gains only by its own claim, not by an UPDATE under a known epoch.

        Other servers and earlier versions credit a new epoch with all slots that they believed the node to
        own.
        """
        is_heard = node.is_master and not node.flags & (PFAIL | FAILED)
        return self.topology.myself.slots if is_heard else 0

    # Conflicts.

    def adopt(self, claimant: ClusterNode, epoch: int, claimed: int, now_ms: int) -> None:
        """Give a master the claimed slots that no node holds under the same or a higher epoch."""
        topology = self.topology
        myself = topology.myself
        if claimant is myself:
            return
        mine_before = topology.my_master()
        won = self._winnable(claimant, epoch, claimed)
        if not won:
            return
        lost_by_my_shard = won & mine_before.slots if mine_before is not None else 0
        lost_by_me = won & myself.slots
        topology.set_owners(won, claimant)
        for slot in [slot for slot in topology.migrating if won >> slot & 1]:
            del topology.migrating[slot]
        if mine_before is None or not lost_by_my_shard:
            self.file.mark_lazily()
            return
        self.file.mark()
        if topology.synchronous.roster is not None and claimant.shard_id == myself.shard_id != "":
            self._follow_successor(claimant, mine_before)
            return
        # A successor has exactly this shard's slots. So has a migration's target that had no slots before.
        is_failover = lost_by_my_shard == claimant.slots and lost_by_my_shard & ~topology.granted() != 0
        may_move = self.state.config.cluster_allow_replica_migration or is_failover
        if self.state.replication.is_standby:
            may_move = False  # a standby shard can lose all slots before it gains others
        successor = claimant if may_move else self._shard_successor()
        if not mine_before.slots and successor is not None:
            # One node took all slots of this shard, or a successor took the rest. Follow that node.
            self.roles.become_replica(successor)
        elif lost_by_me:
            self.sweeper.add(lost_by_me)

    def _follow_successor(self, successor: ClusterNode, former: ClusterNode) -> None:
        """Follow the new master of a synchronous shard, even if its claim omits some slots.

        The successor claims freshly imported slots only after a commit, for which it needs this node. A
        taking keeps those slots in the shard if this node is promoted first.
        """
        omitted = former.slots & ~self.topology.granted()
        if omitted:
            name = new_id(self.state.random)
            taking = SlotGrant(name, former.node_id, successor.node_id, former.config_epoch, omitted)
            self.topology.takings[name] = taking
        self.roles.become_replica(successor)

    def _shard_successor(self) -> ClusterNode | None:
        """Return the master that now serves this shard. Its slots may differ from the former master's."""
        myself = self.topology.myself
        for node in self.topology.masters():
            if node is not myself and node.shard_id == myself.shard_id != "":
                return node
        return None

    def _winnable(self, claimant: ClusterNode, epoch: int, claimed: int) -> int:
        """Return the claimed slots that the claim wins. Only the source's shard wins an IMPORTING slot."""
        won = claimed & ~claimant.slots if claimant.slots else claimed
        for slot, source in self.topology.importing.items():
            if source is not claimant and not source.shard_id == claimant.shard_id != "":
                won &= ~(1 << slot)
        for node in self.topology.owners_of(won):
            won &= ~held_since(self.topology, node, epoch)
        return won

    # Epochs.

    def resolve_collision(self, sender: ClusterNode, message: Message) -> None:
        """Take a new epoch if another master has the same epoch and this node has the smaller ID."""
        myself = self.topology.myself
        if not sender.is_master or not myself.is_master or message.config_epoch != myself.config_epoch:
            return
        # A higher epoch would beat a successor's claim, or the target's claim to granted slots.
        if sender.node_id <= myself.node_id or self.topology.grants or self.bus.hides_slots:
            return
        self.take_epoch(self.topology.current_epoch + 1)

    def bump_epoch(self) -> bool:
        """Take a new highest epoch without consensus. Return False if this node already has the highest."""
        myself = self.topology.myself
        epoch_max = self.topology.config_epoch_max()
        if myself.config_epoch and myself.config_epoch == epoch_max:
            return False
        self.take_epoch(epoch_max + 1)
        return True

    def take_epoch(self, epoch: int) -> None:
        """Set this node's config epoch, which ranks both its claims and its data."""
        myself = self.topology.myself
        log.info("configEpoch set to %d", epoch)
        myself.config_epoch = epoch
        self.topology.current_epoch = max(self.topology.current_epoch, epoch)
        self.file.mark(is_urgent=True)
        if myself.is_master:
            self.state.replication.set_data_epoch(epoch)


def raise_epoch(node: ClusterNode, epoch: int, claimed: int) -> None:
    """Record that another master claims these slots under a possibly new epoch."""
    if epoch > node.config_epoch:
        if not node.unclaimed & node.slots:
            node.unclaimed_epoch = node.config_epoch
        node.unclaimed = node.slots
        node.config_epoch = epoch
    confirm(node, epoch, claimed)


def confirm(node: ClusterNode, epoch: int, claimed: int) -> None:
    """Extend a master's current epoch to the slots that the master claims under that epoch."""
    if node.unclaimed and epoch >= node.config_epoch:
        node.unclaimed &= ~claimed


def held_since(topology: Topology, node: ClusterNode, epoch: int) -> int:
    """Return the slots that a node holds under `epoch` or a higher epoch."""
    if node.config_epoch < epoch:
        return 0
    held = node.slots & ~node.unclaimed if node.unclaimed and node.unclaimed_epoch < epoch else node.slots
    if node is topology.myself:  # A restarted source has a new epoch, under which it claims no granted slot.
        for grant in topology.grants.values():
            if grant.epoch < epoch:
                held &= ~grant.mask
    return held


def is_outdated_header(sender: ClusterNode, master: ClusterNode, now_ms: int) -> bool:
    """Return whether a header that calls the sender a replica of `master` predates the sender's promotion.

    Each node has two links, so headers can arrive out of order. Accepting the old header would leave the
    slots unowned, and no replica would replace the sender after a crash. A node that really gave up its slots
    repeats the header.
    """
    is_newer_claim = sender.is_master and sender.slots != 0 and sender.config_epoch > master.config_epoch
    return is_newer_claim and now_ms - sender.claimed_ms < REORDERED_MS
