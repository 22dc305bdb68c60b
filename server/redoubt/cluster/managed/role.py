"""Managed mode (`await-role yes`): a starting node has no role until it is assigned or confirmed.

A killed container returns within a second, at the same address, with its nodes.conf but perhaps without its
data. If it resumed as master, it would answer pings before a majority agreed on its failure. No election
would run, and the replica would sync with the empty dataset. So a node never starts as a serving master. The
first phase depends on nodes.conf:

- No file or no slots: *awaiting* a role from the operator.
- A replica: *assigned*. The replica follows its master and starts no election before it has synced.
- A master with any other node in its shard: *yielding* (`yielding.py`). This applies even with data on disk,
  because an AOF that is fsynced every second is older than a synced replica.
- A master that is alone in its shard: *resuming*. No node can have better data, so the master serves once a
  majority confirms its slots (`confirmation.py`).

An unassigned node answers data commands and PSYNC with -LOADING, so its replicas keep their data. The node
claims no slots, but answers all commands about itself. On a former master, data commands first wait briefly.
The role is usually known within a second, and most clients retry after a lost connection but not after an
error.

Role commands are compare-and-set. `REDOUBT ROLE` carries the highest config epoch that the sender saw for the
shard's slots, and the sender's Lease transitions. An outdated command, or a command from a replaced operator,
fails with STALE. `REDOUBT ROLE master` always takes the slots under a new epoch, so every other claim loses.

In the single-shard topology, `REDOUBT VOTERS` lets three or more members vote. The members then replace even
an unreachable master by themselves, and a master without their majority accepts no writes. Assigning a master
by command bypasses the vote and clears the list. CLUSTER FORGET of a voter also clears the list, because
earlier operators know no voter lists.

Outside managed mode, the node is always assigned. `tests/sim` checks these rules.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

from redoubt.clients import pauses
from redoubt.cluster.bus.config_file import ConfigFile
from redoubt.cluster.bus.gossip import Gossip
from redoubt.cluster.bus.transport import Bus
from redoubt.cluster.failover.claims import SlotClaims
from redoubt.cluster.failover.manual_failover import ManualFailover
from redoubt.cluster.failover.roles import Roles
from redoubt.cluster.failover.stale_copy import report_missed_writes
from redoubt.cluster.managed.confirmation import Confirmation
from redoubt.cluster.managed.switchover import Switchover, SwitchoverWaiter
from redoubt.cluster.managed.unsaved_writes import UnsavedWrites
from redoubt.cluster.managed.yielding import Yielding
from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.wire import messages
from redoubt.cluster.wire.messages import Message
from redoubt.command_table.gates import GATE_AWAITING, GATE_LOADING
from redoubt.config.safety_timers import ELECTION_MS
from redoubt.dispatch import admission
from redoubt.persist.replay.errors import out_of_sync_error
from redoubt.resp.replies import OK, ErrorReply, Reply
from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")

AWAITING: Final = "awaiting"
YIELDING: Final = "yielding"
RESUMING: Final = "resuming"
ASSIGNED: Final = "assigned"

# A resigning node that still runs after this time is staying, so clients may read from it again.
RESIGNED_MS: Final = 30_000
# How long a data command waits for the role. Popular clients time out after 2 s or more.
ROLE_WAIT_MS: Final = 1_900
# How long after startup commands wait at all. On a busy machine, an election may take several seconds.
ROLE_WAITS_MS: Final = 10_000
# The excluded side may have held a last few elections, whose epochs this node has never seen.
TIE_BREAK_EPOCHS: Final = 100


class SyncedHistory:
    """The origin of a replica's data, which a full sync from the same master must continue."""

    def __init__(self, master_id: str, epoch: int, replid: str) -> None:
        self.master_id = master_id
        self.epoch = epoch
        self.replid = replid


class ManagedRole:
    """The managed-mode phase of one node, and the commands that change it."""

    def __init__(
        self,
        state: ServerState,
        topology: Topology,
        bus: Bus,
        file: ConfigFile,
        gossip: Gossip,
        roles: Roles,
        claims: SlotClaims,
        manual_failover: ManualFailover,
    ) -> None:
        self.state = state
        self.topology = topology
        self.bus = bus
        self.file = file
        self.gossip = gossip
        self.roles = roles
        self.claims = claims
        self.manual_failover = manual_failover
        self.phase = ASSIGNED
        # The slots and the config epoch from nodes.conf at startup.
        self.boot_slots = 0
        self.boot_epoch = 0
        # Set when this node became a master with files that lack some or all of its former data.
        self.data_lost = False
        self.unsaved_writes = UnsavedWrites(self.state)
        self.yielding: Yielding | None = None
        self.confirmation: Confirmation | None = None
        self.final_switchover: Switchover | None = None
        self.switchovers: list[SwitchoverWaiter] = []
        self._resigned_ms = 0
        self._history: SyncedHistory | None = None

    @property
    def is_managed(self) -> bool:
        return self.state.config.await_role

    @property
    def is_assigned(self) -> bool:
        """Return whether the node has its role. Always True outside managed mode."""
        return self.phase == ASSIGNED

    @property
    def is_resigning(self) -> bool:
        """Return whether this node has announced a switchover before its removal."""
        return self.bus.mark_flags & messages.MARK_RESIGNING != 0

    # Startup.

    def boot(self, now_ms: int) -> None:
        """Choose the first phase from nodes.conf."""
        myself = self.topology.myself
        self.boot_slots = myself.slots
        self.boot_epoch = myself.config_epoch
        if not self.is_managed:
            return
        self.unsaved_writes.read()
        if myself.is_replica and myself.master is not None:
            return
        # A claim to granted slots comes from the migration's target, not from a successor. Their outcome is
        # resolved once this node serves again.
        kept_slots = myself.slots & ~self.topology.granted() or myself.slots
        if not myself.slots:
            self.phase = AWAITING
        elif self._has_shard_peers():
            self.phase = YIELDING
            self.yielding = Yielding(self.state, self.topology, self.bus, self.gossip, kept_slots)
            self.yielding.begin(now_ms)
        else:
            self.phase = RESUMING
            self.confirmation = Confirmation(self.state, self.topology, kept_slots)
        self.state.set_gate(GATE_AWAITING, True)
        if self.boot_slots:
            pauses.wait_for_role(self.state, now_ms + ROLE_WAITS_MS, ROLE_WAIT_MS)

    def _has_shard_peers(self) -> bool:
        """Return whether a replica or another node of this shard may have this node's data.

        A master that was killed right after its promotion does not know yet that its siblings follow it.
        """
        myself = self.topology.myself
        others = [node for node in self.topology.nodes.values() if node is not myself and node.is_known]
        return bool(myself.replicas) or any(node.shard_id == myself.shard_id for node in others)

    def may_listen(self) -> bool:
        """Return whether to open the bus port. A yielding node must appear dead."""
        return self.phase != YIELDING

    # Events.

    def tick(self, now_ms: int) -> None:
        """Advance the current phase, the voter list and the switchovers."""
        if self.yielding is not None:
            self.yielding.tick(now_ms)
        elif self.confirmation is not None:
            self.confirmation.tick(now_ms)
            self._resume_if_confirmed(now_ms)
        if self.is_managed:
            self._remember_history()
            self._track_unsaved_writes()
        if self.topology.voter_ids and self._is_list_obsolete():
            self._end_voters()
        if self.switchovers:
            self.switchovers = [each for each in self.switchovers if each.tick(now_ms)]
        if self.is_resigning and now_ms - self._resigned_ms >= RESIGNED_MS:
            self.bus.mark_flags &= ~messages.MARK_RESIGNING

    def link_opened(self, node: ClusterNode, now_ms: int) -> None:
        if self.yielding is not None:
            self.yielding.link_opened(node, now_ms)

    def heard(self, node: ClusterNode, message: Message, now_ms: int) -> None:
        """Check whether a PONG on an outbound link comes from this node's successor."""
        if self.yielding is not None and self.yielding.is_successor(node, message, now_ms):
            self._follow(node)

    def refusal(self) -> ErrorReply | None:
        """Return the error for CLUSTER ADDSLOTS, REPLICATE and FAILOVER, or None once assigned."""
        return None if self.is_assigned else admission.AWAITING

    def _resume_if_confirmed(self, now_ms: int) -> None:
        assert self.confirmation is not None
        owner_id = self.confirmation.owner()
        if not owner_id or not self._is_loaded():
            return
        self.confirmation.stop()
        owner = self.topology.find(owner_id)
        if owner is self.topology.myself:
            self._note_lost_data()
            self._assign()
            self.gossip.announce(now_ms)
        elif owner is not None and owner.is_known:
            self._follow(owner)

    def _follow(self, master: ClusterNode) -> None:
        """Become a replica of `master` and announce that immediately.

        Otherwise voters could not elect this replica, and the master would not yield after a restart.
        """
        self.roles.become_replica(master)
        self._assign()
        self.gossip.announce(self.state.now_ms)

    def _assign(self) -> None:
        """Enter the assigned phase, open the bus port and resume waiting commands."""
        self.phase = ASSIGNED
        if self.yielding is not None:
            self.yielding.end()
        self.yielding = None
        self.confirmation = None
        self.state.set_gate(GATE_AWAITING, False)
        self.bus.listen()
        self.roles.align_replication()
        self._track_unsaved_writes()
        pauses.end_role_wait(self.state)

    def _is_loaded(self) -> bool:
        return self.unsaved_writes.is_read and not self.state.gates & GATE_LOADING

    def _track_unsaved_writes(self) -> None:
        if self.is_assigned and self._is_loaded():
            self.unsaved_writes.tick()
            if self.topology.myself.is_master:
                self.state.replication.track_unreplicated_write(len(self.topology.myself.replicas))

    def _note_lost_data(self) -> None:
        """Check the loaded data of a future master for lost writes, unless the node has synced since
        startup.
        """
        is_replica = self.topology.myself.is_replica
        if is_replica and self.state.replication.is_synced:
            return
        has_data = self.state.replication.data_epoch > 0
        was_master = self.boot_slots != 0
        if self.is_managed and (was_master or has_data) and self.unsaved_writes.check_loaded_data():
            self.data_lost = True

    # Commands from the operator.

    def raise_lease(self, lease_transitions: int) -> Reply:
        """Persist the operator's Lease transitions. Return STALE if a newer leader is known."""
        if lease_transitions < self.topology.lease_transitions:
            known = self.topology.lease_transitions
            return ErrorReply(
                b"STALE a newer operator leader (%d lease transitions) manages this node" % known
            )
        if lease_transitions > self.topology.lease_transitions:
            self.topology.lease_transitions = lease_transitions
            self.file.mark(is_urgent=True)
        return OK

    def set_voters(self, version: int, lease_transitions: int, voter_ids: list[str]) -> Reply:
        """Set the voter list, unless a newer version is known. An empty list means the masters with slots."""
        topology = self.topology
        refusal = self.raise_lease(lease_transitions)
        if refusal is not OK:
            return refusal
        if version == topology.voters_version and voter_ids == topology.voter_ids:
            return OK
        if version <= topology.voters_version:
            return ErrorReply(b"STALE this node already has voter list version %d" % topology.voters_version)
        topology.set_voters(voter_ids, version)
        self.file.mark(is_urgent=True)
        return OK

    def _is_list_obsolete(self) -> bool:
        """Return whether a voter is forgotten, or this node has missed a change to cluster mode.

        Cluster mode refuses REDOUBT VOTERS, so the operator cannot clear the list of such a node.
        """
        is_forgotten = any(node_id not in self.topology.nodes for node_id in self.topology.voter_ids)
        return is_forgotten or self.state.config.is_cluster_mode

    def _end_voters(self) -> None:
        """Clear the voter list. The master goes last, or the other voters could elect a second master."""
        topology = self.topology
        version = topology.voters_version
        others = topology.other_voters()
        if topology.myself.owns_slots and any(node.voters_version <= version for node in others):
            return
        topology.set_voters([], max([version + 1, *[node.voters_version for node in others]]))
        self.file.mark(is_urgent=True)

    def assign_master(
        self,
        epoch_seen: int,
        lease_transitions: int,
        is_newest: bool,
        now_ms: int,
        prove: Callable[[], Reply],
        breaks_tie: bool,
    ) -> Reply:
        """Serve the shard's slots under a new epoch, or become a master without slots in a new shard.

        `is_newest` means that the sender has seen every member of the shard, and this dataset is the newest.
        `prove` returns None if synchronous replication permits the promotion, or else the reply.
        """
        myself = self.topology.myself
        refusal = self.raise_lease(lease_transitions)
        if refusal is not OK:
            return refusal
        if self.is_assigned and myself.is_master and (myself.slots or not self.boot_slots):
            return OK
        slots = self._shard_slots()
        refusal = self._stale(slots, epoch_seen) or self._unsynced(slots, is_newest)
        if refusal is None and slots and not is_newest:
            refusal = self._contested(now_ms)
        if refusal is None and slots:
            refusal = prove()
        if refusal is not None:
            return refusal
        if slots:
            self._note_lost_data()
            report_missed_writes(self.state, myself.master)
        self.roles.become_master()
        if self.topology.voter_ids:
            self.topology.set_voters([], self.topology.voters_version + 1)
        # A restarted master without slots also has a new replication ID. Under the old epoch, its replicas
        # would refuse the full sync forever.
        if slots or self.boot_epoch:
            # Another member may have won an election while this node was down, and then crashed too.
            epoch = max(self.topology.config_epoch_max(), epoch_seen) + 1
            if breaks_tie:
                epoch += TIE_BREAK_EPOCHS
            self.topology.set_owners(slots, myself)
            self.claims.take_epoch(epoch)
        self._assign()
        self.gossip.announce(now_ms)
        return OK

    def assign_replica(self, epoch_seen: int, lease_transitions: int, master_id: str) -> Reply:
        """Follow the node with this ID. A master that serves slots refuses."""
        myself = self.topology.myself
        refusal = self.raise_lease(lease_transitions)
        if refusal is not OK:
            return refusal
        master = self.topology.find(master_id)
        if master is None or not master.is_known or master is myself:
            return ErrorReply(b"UNKNOWNNODE I don't know about node " + master_id.encode())
        if not master.is_master:
            return ErrorReply(b"UNKNOWNNODE node " + master_id.encode() + b" is not a master")
        if myself.master is master and self.is_assigned:
            return OK
        if self.is_assigned and myself.slots:
            return ErrorReply(b"STALE this node serves %d slots" % myself.slot_count)
        stale = self._stale(self._shard_slots(), epoch_seen)
        if stale is not None:
            return stale
        self._follow(master)
        return OK

    def _shard_slots(self) -> int:
        """Return the slots of this node's shard, without granted slots."""
        return self.topology.owned_by_shard() & ~self.topology.granted()

    def _stale(self, slots: int, epoch_seen: int) -> ErrorReply | None:
        known = max([node.config_epoch for node in self.topology.owners_of(slots)], default=0)
        if known > epoch_seen:
            return ErrorReply(b"STALE the slots are held at config epoch %d" % known)
        return None

    def _contested(self, now_ms: int) -> ErrorReply | None:
        """Refuse while a sibling may win with the vote of a master that the sender saw down."""
        master = self.topology.myself.master
        if master is None or len(master.replicas) < 2 or not master.restarted_ms:
            return None
        is_recent = now_ms - master.restarted_ms < ELECTION_MS
        return ErrorReply(b"STALE the master has just restarted, and can vote") if is_recent else None

    def _unsynced(self, slots: int, is_newest: bool) -> ErrorReply | None:
        """Refuse an out-of-sync replica, and an unsynced one unless the sender has compared all copies."""
        if out_of_sync := self.state.replication.out_of_sync:
            return ErrorReply(out_of_sync_error(out_of_sync, "CLUSTER FAILOVER TAKEOVER"))
        if is_newest or not slots:
            return None
        if self.phase == YIELDING:
            return ErrorReply(b"NOTSYNCED this master has restarted, so promote one of its replicas")
        if self.topology.myself.is_replica and not self.state.replication.is_synced:
            return ErrorReply(b"NOTSYNCED this replica has not completed a sync since it started")
        return None

    # Full sync checks.

    def _remember_history(self) -> None:
        """Record the master, its epoch and its replication ID while this replica is in sync."""
        replication = self.state.replication
        master = self.topology.myself.master
        if master is None:
            self._history = None
        elif replication.is_synced and replication.link_is_up:
            self._history = SyncedHistory(master.node_id, master.config_epoch, replication.replid)

    def may_full_sync(self, replid: str, replid2: str) -> bool:
        """Return whether this replica may replace its data with the full sync that it is offered.

        The source must be its master: after a restart, the master's former IP may belong to another shard.
        A master also changes its replication ID only together with its epoch. A new ID under the old epoch
        means that the master restarted without its data.
        """
        history = self._history
        master = self.topology.myself.master
        if not self.is_managed or master is None:
            return True
        if not self._replicates_from(master):
            log.warning("Refusing a full sync until master %s answers on the cluster bus", master.node_id)
            return False
        if history is None:
            return True
        if history.master_id != master.node_id or history.epoch != master.config_epoch:
            return True
        return history.replid in (replid, replid2)

    def _replicates_from(self, master: ClusterNode) -> bool:
        """Return whether the master has proved its node ID on the bus at the address of the replication."""
        link = master.link
        is_identified = link is not None and link.is_connected and link.pongs_received > 0
        return is_identified and self.state.replication.master_address()[0] == master.ip

    # Shutdown and removal.

    def resign(self, now_ms: int) -> None:
        """Announce, before the switchover, that this node is about to be removed.

        Clients refresh their slot map at the switchover. A client that learned this node's address then would
        ask that address for the next map, long after the Pod is gone.
        """
        self._resigned_ms = now_ms
        self.bus.mark_flags |= messages.MARK_RESIGNING
        self.gossip.announce(now_ms)

    def announce_shutdown(self, now_ms: int) -> None:
        """Announce the shutdown once, so that no master chooses this node for a switchover."""
        if not self.bus.is_terminating:
            self.bus.mark_flags |= messages.MARK_TERMINATING
            self.gossip.announce(now_ms)

    def leave(self, now_ms: int, deadline_ms: int) -> bool:
        """Switch over before the process exits. Return False once nothing is left to wait for."""
        if not self.is_assigned:
            return False
        if self.final_switchover is None:
            self.final_switchover = Switchover(
                self.state, self.topology, self.manual_failover, deadline_ms, exits=True
            )
        return self.final_switchover.tick(now_ms)

    def needs(self) -> str:
        """Describe what this node waits for, or return an empty string."""
        if self.phase == AWAITING:
            return "a role from the operator"
        if self.yielding is not None:
            return "a failover to one of its replicas, or a role from the operator"
        if self.confirmation is not None:
            return "confirmation of its slots: " + self.confirmation.missing()
        if out_of_sync := self.state.replication.out_of_sync:
            return f"a full sync with its master, because it is out of sync ({out_of_sync})"
        if self.topology.myself.is_replica and not self.state.replication.is_synced:
            return "a sync with its master"
        return ""
