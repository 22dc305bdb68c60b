"""Decide whether a master may run a write, and whether the write's reply may leave.

Both questions have one answer: yes until `deadline_ms`, the end of this master's lease. Each tick moves that
deadline to the earliest of:

- two thirds of the node timeout after the last contact with a majority of the voters
- half the node timeout from now, because a frozen process wakes up with an old view
- the end of the witness lease (`witness_lease.py`)

A contact is a vote, or an answer, which counts from the sending of this master's PING. A voter's own PINGs
prove nothing: they can be delayed, and keep arriving from a voter that no longer hears this master.

The gate closes when the deadline passes, when a process gets its first role, and when too many voters refuse
connections or are suspected. Writes then wait, and later succeed or receive MOVED. If the cluster state
becomes fail first, they receive CLUSTERDOWN. The gate opens once a majority and a witness have confirmed a
recent PING.

Redis has no such rule: it accepts these writes for a while and loses them. See docs/development/failover.md.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.clients import pauses
from redoubt.cluster.bus.gossip import Gossip
from redoubt.cluster.failover.late_replies import LateReplies
from redoubt.cluster.failover.witness_lease import WitnessLease
from redoubt.cluster.model.topology import Topology
from redoubt.command_table.declare import MAY_REPLICATE, READONLY, WRITE
from redoubt.config.safety_timers import FOREVER_MS, REPEAT_MS, majority_lease_ms, probe_ms, stall_ms
from redoubt.state.server import ServerState, Session

PAUSE_REASON: Final = "cluster majority"
# Keep contact with at least this many voters, even if a majority needs fewer.
VOTERS_HEARD_MIN: Final = 16
log = logging.getLogger("redoubt")


class WriteGate:
    """Holds this master's writes and their replies while a replica may have been promoted in its place."""

    def __init__(self, state: ServerState, topology: Topology, gossip: Gossip, lease: WitnessLease) -> None:
        self.state = state
        self.topology = topology
        self.gossip = gossip
        self.lease = lease
        self.deadline_ms = FOREVER_MS  # 0 while the gate is closed
        self.times_closed = 0
        self._has_role = False
        self._closed_ms = 0
        self._opened_ms = 0
        self._asked_ms = 0
        self._late_replies = LateReplies(state)
        # The deadline under which this iteration has admitted writes. Unlike `deadline_ms`, it survives a
        # demotion in the same iteration.
        self._admitted_until_ms = FOREVER_MS
        self._answered_offset = 0  # the end of the last write whose reply has left

    @property
    def is_closed(self) -> bool:
        return self.deadline_ms == 0

    def is_confirmed(self, now_ms: int) -> bool:
        """Return whether this master can rule out that a replica was elected in its place."""
        return now_ms <= self.deadline_ms

    def is_confirmed_since(self, since_ms: int, now_ms: int) -> bool:
        """Return whether this master is confirmed, and has renewed each of its leases since this time."""
        if not self.is_confirmed(now_ms) or self.lease.renewed_ms() < since_ms:
            return False
        return not self.needs_quorum() or self._majority_contact_ms() >= since_ms

    def is_needed(self) -> bool:
        """Return whether this node is a master that depends on voters or on witnesses."""
        has_witnesses = self.topology.myself.owns_slots and bool(self.topology.witnesses.node_ids)
        return has_witnesses or self.needs_quorum()

    def needs_quorum(self) -> bool:
        """Return whether this node is a master with slots that is not a majority on its own."""
        return self.topology.myself.owns_slots and self.topology.other_votes_needed() > 0

    # The two checks.

    def is_open_to(self, ctx: Session) -> bool:
        """Return whether a client may write now. If not, `stops` decides about its command."""
        return self.state.now_ms <= self.deadline_ms and ctx.created_ms <= self.lease.covers_clients_until_ms

    def stops(self, ctx: Session, flags: int) -> bool:
        """Return whether a command must wait. A blocked command stays blocked, because of the pause."""
        if not flags & self._guarded_flags() or ctx.is_atomic:
            return False
        is_closed = self.close_if_expired(self.state.now_ms)
        if is_closed or ctx.is_blocked:
            return not ctx.is_blocked
        if ctx.created_ms <= self.lease.covers_clients_until_ms or not self.is_needed():
            return False
        self.lease.check_exits(self.state.now_ms)
        return True

    def _guarded_flags(self) -> int:
        """Replicas confirm the reads of a synchronous master. If its roster needs none, this gate must."""
        replication = self.state.replication
        quorum = replication.quorum
        is_alone = replication.synchronous.is_on and quorum is not None and not quorum.replicas_needed()
        return WRITE | MAY_REPLICATE | (READONLY if is_alone else 0)

    def check_replies(self, now_ms: int) -> None:
        """Hold the replies to writes that have reached the replicas' links after the deadline.

        A freeze, a blocked disk or a long command can come between the admission of a write and those links.
        The replies wait without a timeout, because a closed client would repeat a write that has succeeded.
        A synchronous write needs no such check, because a replica confirms it before its reply leaves.
        """
        replication, late = self.state.replication, self._late_replies
        offset, myself = replication.last_write_offset(), self.topology.myself
        if offset != self._answered_offset and 0 < self._admitted_until_ms < now_ms:
            has_successor = myself.is_replica or (bool(myself.replicas) and self.close_if_expired(now_ms))
            if has_successor and not replication.synchronous.is_on:
                late.hold()
        if late.sessions:
            if myself.is_replica:
                late.drop("its write was delayed, and this master has been replaced meanwhile")
            elif not self.close_if_expired(now_ms):
                late.send()
                self._answered_offset = offset
            replication.note_unanswered(self._answered_offset)
        if not late.sessions:
            self._answered_offset = offset
        if not self.state.memory.unit.is_running:  # A busy script has yet to propagate its writes.
            self._admitted_until_ms = self.deadline_ms

    # The deadline.

    def tick(self, now_ms: int) -> None:
        """Probe the voters, and advance the deadline unless it has passed."""
        self.close_if_expired(now_ms)
        if not self.is_needed():
            self.open(FOREVER_MS)
            return
        self.answered(now_ms)  # The witnesses or the voters may have changed.
        if self.needs_quorum():
            self._probe(now_ms)
        if not self.is_closed:
            self._advance(now_ms)

    def arm(self, now_ms: int) -> None:
        """Set a deadline that has become necessary since the last tick, which a freeze could delay.

        The first call comes when this process has got its role. The voters may still hold a FAIL against the
        previous process, so to hear them is not enough.
        """
        if not self._has_role:
            self._has_role = True
            if self.needs_quorum():
                self.close(now_ms)
        # A witness that returns ends the exemption from the lease, and the waiting clients retry at once.
        is_outdated = self.deadline_ms == FOREVER_MS or self.deadline_ms > self.lease.end_ms()
        if is_outdated and self.is_needed():
            self._advance(now_ms)

    def _advance(self, now_ms: int) -> None:
        deadline_ms = self.lease.end_ms()
        if self.needs_quorum():
            timeout_ms = self.state.config.cluster_node_timeout
            majority_ms = self._majority_contact_ms() + majority_lease_ms(timeout_ms)
            deadline_ms = min(deadline_ms, majority_ms, now_ms + stall_ms(timeout_ms))
        if now_ms <= deadline_ms:
            self.open(deadline_ms)
        else:
            self.close(now_ms)

    def answered(self, now_ms: int) -> None:
        """Open the gate if the confirmations suffice. The caller has already set a node's `answered_ms`."""
        if not self.is_closed:
            return
        deadline_ms = self.lease.end_ms() if self.is_needed() else FOREVER_MS
        if self.needs_quorum():
            # The deadline counts from the PINGs, because this process may have been frozen since.
            confirmed_ms = self._of_majority([voter.answered_ms for voter in self.topology.other_voters()])
            if confirmed_ms < self._closed_ms:
                return
            deadline_ms = min(deadline_ms, confirmed_ms + stall_ms(self.state.config.cluster_node_timeout))
        if now_ms <= deadline_ms:
            self.open(deadline_ms)

    # Opening and closing.

    def open(self, deadline_ms: int) -> None:
        """Permit writes until this time."""
        if self.is_closed:
            self._opened_ms = self.state.now_ms
            log.warning("Writes are no longer paused.")
            pauses.unpause(self.state, PAUSE_REASON)
        self.deadline_ms = deadline_ms
        if self._admitted_until_ms in (0, FOREVER_MS):
            self._admitted_until_ms = deadline_ms

    def close_if_expired(self, now_ms: int) -> bool:
        """Close the gate if the deadline has passed. Return whether the gate is closed."""
        if 0 < self.deadline_ms < now_ms and self.is_needed():
            self.close(now_ms)
        return self.is_closed

    def lost_majority(self, now_ms: int) -> None:
        """Close the gate, unless it has just opened: voters that answer can still be flagged FAIL."""
        if not self.is_closed and self.needs_quorum() and now_ms - self._opened_ms >= REPEAT_MS:
            self.close(now_ms)

    def close(self, now_ms: int) -> None:
        """Pause writes and ping the voters."""
        self.deadline_ms = 0
        self._closed_ms = self._asked_ms = now_ms
        self.times_closed += 1
        awaited = "a witness or the operator" if now_ms > self.lease.end_ms() else "a majority of the masters"
        log.warning("Pausing writes until %s confirms this master's slots.", awaited)
        pauses.pause(self.state, PAUSE_REASON, False, 0)
        for voter in self.topology.other_voters():
            self.gossip.ping(voter, now_ms)

    def release_writes(self) -> None:
        """Unpause writes but stay closed. The failed cluster state now rejects the writes."""
        pauses.unpause(self.state, PAUSE_REASON)

    # The voters.

    def _majority_contact_ms(self) -> int:
        return self._of_majority([voter.contact_ms for voter in self.topology.other_voters()])

    def _of_majority(self, times_ms: list[int]) -> int:
        """Return the latest time that a majority has reached, given a time for each other voter."""
        needed = self.topology.other_votes_needed()
        return sorted(times_ms, reverse=True)[needed - 1] if needed <= len(times_ms) else 0

    def _probe(self, now_ms: int) -> None:
        """Ping quiet voters: all in a small cluster, otherwise as many as a majority lacks.

        A voter that does not answer is skipped at the next tick, and another voter is pinged instead.
        """
        quiet_ms = probe_ms(self.state.config.cluster_node_timeout)
        is_asking = self.is_closed and now_ms - self._asked_ms >= REPEAT_MS
        if is_asking:
            self._asked_ms = now_ms
        others = self.topology.other_voters()
        heard = len([voter for voter in others if now_ms - voter.contact_ms <= quiet_ms])
        missing = max(self.topology.other_votes_needed(), VOTERS_HEARD_MIN) - heard
        first = int(self.state.random.random() * len(others))  # so that nodes do not all ping the same voters
        for voter in others[first:] + others[:first]:
            owes_answer = is_asking and voter.answered_ms < max(self._closed_ms, now_ms - quiet_ms)
            is_quiet = not voter.ping_sent_ms and now_ms - voter.contact_ms > quiet_ms
            if owes_answer or (is_quiet and missing > 0):
                missing -= 1
                self.gossip.ping(voter, now_ms)
