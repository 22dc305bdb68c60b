"""The voter's side of a failover.

A voter votes once per epoch, and persists the vote in nodes.conf before sending it. The voter refuses if the
epoch is outdated, if the candidate's master has not failed (unless the request is forced), or if a claimed
slot has an owner with a higher epoch.

Redis pauses for two node timeouts between votes for replicas of one master, so that the winner can announce
itself. A Redoubt winner needs milliseconds. The same candidate may therefore get another vote immediately,
and a different candidate after 500 ms. Two more rules shorten an election:

- A request that arrives before the FAIL is answered when the FAIL arrives.
- A lost vote is resent when the candidate asks again in the same epoch. This is safe with Redis candidates,
  which count packets rather than voters, because they ask only once.

A vote and a confirmation exclude each other. A stalled master asks the voters whether it still owns its slots
(`write_gate.py`). A voter that voted for a replica denies that (`is_being_replaced`). A voter that confirms
does not vote against the master while the master stays reachable. The master therefore never accepts a write
that its successor lacks.

A new master does not vote for the duration of one election. Its predecessor may already have voted, and the
shard could then elect two winners. A manual failover has only one candidate and is exempt.

The voters are the masters with slots, or the list from `REDOUBT VOTERS`, which may include replicas. With a
list, a candidate votes for itself under the same rules. A voter refuses a candidate with older data. A voter
also refuses a candidate with an older list, because a different majority may have decided since.

Source: the Redis Cluster specification, "Masters reply to slave vote request".
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.cluster.bus.config_file import ConfigFile
from redoubt.cluster.bus.transport import Bus
from redoubt.cluster.failover.claims import held_since
from redoubt.cluster.failover.stale_copy import voter_objection
from redoubt.cluster.model.nodes import NOFAILOVER, ClusterNode
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.wire import messages
from redoubt.cluster.wire.messages import Message
from redoubt.config.safety_timers import ELECTION_MS, majority_lease_ms
from redoubt.state.server import ServerState

# As in Redis: two node timeouts between votes for replicas of the same master. A request waits as long for
# its master's FAIL. Between Redoubt nodes, the pause lasts one election, so that no two rivals win in turn.
VOTE_PAUSE_TIMEOUTS: Final = 2
log = logging.getLogger("redoubt")


class PendingRequest:
    """A vote request that arrived before its master was flagged FAIL."""

    def __init__(self, candidate_id: str, message: Message, since_ms: int) -> None:
        self.candidate_id = candidate_id
        self.message = message
        self.since_ms = since_ms


class Voter:
    """Grants and refuses this node's votes."""

    def __init__(self, state: ServerState, topology: Topology, bus: Bus, file: ConfigFile) -> None:
        self.state = state
        self.topology = topology
        self.bus = bus
        self.file = file
        # The candidate that got the vote in `last_vote_epoch`. After a restart it is unknown, so no vote is
        # resent.
        self._candidate_id = ""
        self._pending: dict[str, PendingRequest] = {}  # the latest request, by the master's ID
        self.master_since_ms = 0
        # Why the last request was refused, for the log and the tests.
        self.refusal = ""

    def role_changed(self, now_ms: int) -> None:
        """Record when this node became a master."""
        self.master_since_ms = now_ms if self.topology.myself.is_master else 0

    def requested(self, candidate: ClusterNode, message: Message, now_ms: int) -> None:
        """Answer a vote request now, or once the candidate's master fails. A refusal sends nothing."""
        master = candidate.master
        if not self.topology.is_voter(self.topology.myself):
            self.refusal = (
                "this node owns no slots" if not self.topology.voter_ids else "this node is not a voter"
            )
            return
        if master is None or not candidate.is_replica:
            self.refusal = "the candidate is not a replica of a known master"
            return
        if self._is_repeat(candidate, message):
            self._send(candidate, now_ms)
            return
        # No FAIL message reaches the closed port of a yielding voter, so its own evidence must do.
        has_failed = master.is_failed or (self.topology.myself.is_failed and master.is_refusing)
        if not has_failed and not message.mflags & messages.FORCE_ACK:
            self.refusal = "the candidate's master has not failed"
            self._pending[master.node_id] = PendingRequest(candidate.node_id, message, now_ms)
            return
        if self.is_reachable(master, now_ms) and not message.mflags & messages.FORCE_ACK:
            self.refusal = "the candidate's master is still reachable"
            self._pending[master.node_id] = PendingRequest(candidate.node_id, message, now_ms)
            return
        objection = self._objection(candidate, master, message, now_ms)
        if objection and objection != self.refusal:
            log.warning("Failover auth denied to %s: %s", candidate.node_id, objection)
        self.refusal = objection
        if objection:
            return
        self._pending.pop(master.node_id, None)
        self._vote(candidate, master, now_ms)
        self._send(candidate, now_ms)

    def is_bound(self, master: ClusterNode, now_ms: int) -> bool:
        """Return whether this node is a voter that must not vote against a still reachable master."""
        return self.topology.is_voter(self.topology.myself) and self.is_reachable(master, now_ms)

    def vote_for_myself(self, now_ms: int) -> bool:
        """Vote for this node in the epoch that it just started. Return False if it is not a voter."""
        myself = self.topology.myself
        if myself.master is None or not self.topology.is_voter(myself):
            return False
        self._vote(myself, myself.master, now_ms)
        return True

    def node_failed(self, master: ClusterNode, now_ms: int) -> None:
        """Answer the request, if any, that was waiting for this master to fail."""
        pending = self._pending.pop(master.node_id, None)
        if pending is None:
            return
        candidate = self.topology.find(pending.candidate_id)
        timeout_ms = self.state.config.cluster_node_timeout * VOTE_PAUSE_TIMEOUTS
        if candidate is not None and now_ms - pending.since_ms <= timeout_ms:
            self.requested(candidate, pending.message, now_ms)

    def connection_refused(self, master: ClusterNode, now_ms: int) -> None:
        """Answer the waiting request, because a refused connection proves that the master is dead."""
        if master.is_failed:
            self.node_failed(master, now_ms)

    def is_being_replaced(self, master: ClusterNode, epoch: int, now_ms: int) -> bool:
        """Return whether this node recently voted to replace a master whose claim has this epoch."""
        timeout_ms = self.state.config.cluster_node_timeout * VOTE_PAUSE_TIMEOUTS
        return epoch < master.voted_epoch and now_ms - master.voted_ms < timeout_ms

    def _is_repeat(self, candidate: ClusterNode, message: Message) -> bool:
        """Return whether the candidate repeats a request that this node already granted."""
        return (
            message.is_redoubt
            and message.current_epoch == self.topology.last_vote_epoch
            and candidate.node_id == self._candidate_id
        )

    def is_reachable(self, master: ClusterNode, now_ms: int) -> bool:
        """Return whether a master was heard recently enough to rely on this node's confirmation."""
        lease_ms = majority_lease_ms(self.state.config.cluster_node_timeout)
        return not master.is_gone and now_ms - master.heard_ms < lease_ms

    def _objection(self, candidate: ClusterNode, master: ClusterNode, message: Message, now_ms: int) -> str:
        """Return the reason to refuse the vote, or an empty string."""
        topology = self.topology
        if message.current_epoch < topology.current_epoch:
            return "the request's epoch is outdated"
        if topology.last_vote_epoch >= message.current_epoch:
            return "already voted in this epoch"
        if any(node.config_epoch >= message.current_epoch for node in topology.nodes.values()):
            return "another node was already elected in this epoch"
        if message.mark_flags & messages.MARK_TERMINATING:
            return "the candidate is shutting down"
        if 0 < message.roster_number < topology.synchronous.floors.get(master.shard_id, 0):
            return "the master has acknowledged writes without the candidate"
        if self._has_newer_list(message) and not self._hands_over(master, message):
            return "the candidate's voter list is outdated"
        if now_ms - master.voted_ms < self._pause_ms(candidate, master, message) and master.voted_ms:
            return "recently voted for a replica of the same master"
        is_forced = message.mflags & messages.FORCE_ACK
        if not master.is_failed and master.config_epoch > message.config_epoch:
            return "the candidate's master has claimed its slots again"
        if not is_forced and self._has_newer_data(master, message):
            return "this node has newer data than the candidate"
        is_new = self.master_since_ms > 0 and now_ms - self.master_since_ms < ELECTION_MS
        if is_new and not is_forced and not topology.voter_ids:
            return "this shard's previous master may already have voted"
        if not is_forced and self._may_have_successor(master):
            return "another replica may have been promoted while this node was down"
        for node in topology.nodes.values():
            # The candidate inherits any later claim of its own failed master.
            held = held_since(self.topology, node, message.config_epoch + 1)
            if node is not master and held & message.slots:
                return "a claimed slot has an owner with a higher config epoch"
        return "" if is_forced else voter_objection(self.state, master, message.offset)

    def _may_have_successor(self, master: ClusterNode) -> bool:
        """Return whether this restarted master is the only voter, and has not heard from all its replicas.

        While the only voter is down, the operator promotes without a vote, and no other voter learns of that.
        """
        is_only_voter = master is self.topology.myself and not self.topology.other_voters()
        return is_only_voter and any(not replica.heard_ms for replica in master.replicas)

    def _has_newer_list(self, message: Message) -> bool:
        """Return whether the candidate may count other voters than this node.

        After a change to cluster mode, the first members keep the version of their cleared list. Later
        members never get a list, so both kinds count the masters.
        """
        if self.state.config.is_cluster_mode and not self.topology.voter_ids and message.voters_version <= 0:
            return False
        return self.topology.voters_version > message.voters_version

    def _hands_over(self, master: ClusterNode, message: Message) -> bool:
        """Return whether the candidate, which may run an earlier version, is this node's switchover
        target.
        """
        return master is self.topology.myself and message.mflags & messages.FORCE_ACK != 0

    def _has_newer_data(self, master: ClusterNode, message: Message) -> bool:
        """Return whether this node is an eligible sibling of the candidate and has newer data."""
        myself = self.topology.myself
        replication = self.state.replication
        if myself.master is not master or not replication.is_synced or myself.flags & NOFAILOVER:
            return False
        return (replication.data_epoch, replication.offset) > (message.data_epoch, message.offset)

    def _pause_ms(self, candidate: ClusterNode, master: ClusterNode, message: Message) -> int:
        if not message.is_redoubt:
            return self.state.config.cluster_node_timeout * VOTE_PAUSE_TIMEOUTS
        return 0 if master.voted_for == candidate.node_id else ELECTION_MS

    def _vote(self, candidate: ClusterNode, master: ClusterNode, now_ms: int) -> None:
        self.topology.last_vote_epoch = self.topology.current_epoch
        self._candidate_id = candidate.node_id
        master.voted_ms = now_ms
        master.voted_for = candidate.node_id
        master.voted_epoch = self.topology.current_epoch
        self.file.mark(is_urgent=not (self.file.spares_disk and self._has_no_rival(master)))
        log.warning(
            "Failover auth granted to %s for epoch %d", candidate.node_id, self.topology.current_epoch
        )

    def _has_no_rival(self, master: ClusterNode) -> bool:
        """Return whether no second candidate can win this epoch, even if this master forgets its vote.

        That holds for the only replica of the only voter. Of two voters, the other voter remembers.
        """
        count = len(self.topology.voters())
        return master is self.topology.myself and (count == 2 or (count == 1 and len(master.replicas) == 1))

    def _send(self, candidate: ClusterNode, now_ms: int) -> None:
        self.bus.send_to(candidate, self.bus.header(messages.AUTH_ACK), now_ms)
