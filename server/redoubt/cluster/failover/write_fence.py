"""Pause writes on a master that cannot rule out that it has been replaced.

A master with slots accepts writes only while a majority of the voters presumably still regards it as the
owner. The fence engages:

- at startup
- when no majority was heard for two thirds of the node timeout (peers need the full timeout to fail the
  master)
- when the event loop stalled for half the node timeout, because a frozen process wakes up with an old view
- when too many voters refuse connections or are suspected
- when the witness lease ends (`witness_lease.py`), until the lease is renewed

Writes are paused, not refused, and later succeed or receive MOVED. The fence lifts once a majority has
answered a PING sent after the fence engaged, without flagging the claim as stale. If the cluster state
becomes fail first, the paused writes receive CLUSTERDOWN.

The command path only compares the time with `deadline_ms`, which each tick advances. Redis has no such rule:
it accepts these writes for a while and loses them. `late_replies.py` covers a stall after the comparison.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.clients import pauses
from redoubt.cluster.bus.gossip import Gossip
from redoubt.cluster.failover.late_replies import LateReplies
from redoubt.cluster.failover.witness_lease import FOREVER_MS, WitnessLease
from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.model.topology import Topology
from redoubt.command_table.declare import MAY_REPLICATE, WRITE
from redoubt.state.server import ServerState, Session

PAUSE_REASON: Final = "cluster majority"
# The fraction of the node timeout without a majority after which the fence engages.
SILENCE_SHARE: Final = (2, 3)
# A voter that is quiet for this fraction of the node timeout gets an extra PING.
PROBE_DIVISOR: Final = 3
# A gap between ticks of this fraction of the node timeout counts as a stall.
STALL_DIVISOR: Final = 2
# Keep contact with at least this many voters, even if a majority needs fewer.
VOTERS_HEARD_MIN: Final = 16
# While the fence is engaged, voters that have not answered are pinged at this interval.
PROBE_AGAIN_MS: Final = 100
log = logging.getLogger("redoubt")


class WriteFence:
    """Pauses this master's writes until a majority confirms its slots."""

    def __init__(
        self, state: ServerState, topology: Topology, gossip: Gossip, lease: WitnessLease, now_ms: int
    ) -> None:
        self.state = state
        self.topology = topology
        self.gossip = gossip
        self.lease = lease
        # Writes may run, and their replies may leave, until this time. It is 0 while the fence is engaged.
        self.deadline_ms = FOREVER_MS
        self.times_engaged = 0
        self._engaged_ms = 0  # 0 while the fence is lifted
        self._asked_ms = now_ms
        self._ticked_ms = now_ms
        # When the fence last lifted. Voters that answer but are still flagged FAIL must not re-engage it at
        # once.
        self._lifted_ms = 0
        self._late_replies = LateReplies(state)
        # The deadline under which this iteration has admitted writes. Unlike `deadline_ms`, it survives a
        # demotion in the same iteration.
        self._admitted_until_ms = FOREVER_MS
        self._answered_offset = 0  # the end of the last write whose reply has left

    @property
    def is_engaged(self) -> bool:
        return self._engaged_ms > 0

    def is_confirmed(self, now_ms: int) -> bool:
        """Return whether this master can rule out that a replica was elected in its place."""
        return now_ms <= self.deadline_ms

    def check_replies(self, now_ms: int) -> None:
        """Hold the replies to writes that have reached the replicas' links after the deadline.

        A freeze, a blocked disk or a long command can come between the admission of a write and those links.
        The replies wait without a timeout, because a closed client would repeat a write that has succeeded.
        A synchronous write needs no such check, because a replica confirms it before its reply leaves.
        """
        replication, late = self.state.replication, self._late_replies
        offset, myself = replication.last_write_offset(), self.topology.myself
        if offset != self._answered_offset and 0 < self._admitted_until_ms < now_ms:
            has_successor = myself.is_replica or (bool(myself.replicas) and self.engage_if_expired(now_ms))
            if has_successor and not replication.synchronous.is_on:
                late.hold()
        if late.sessions:
            if myself.is_replica:
                late.drop("its write was delayed, and this master has been replaced meanwhile")
                replication.replies_dropped(self._answered_offset)
            elif not self.engage_if_expired(now_ms):
                late.send()
        if not late.sessions:
            self._answered_offset = offset
        if not self.state.memory.unit.is_running:  # A busy script has yet to propagate its writes.
            self._admitted_until_ms = self.deadline_ms

    def tick(self, now_ms: int) -> None:
        """Probe the voters, advance the deadline, and engage the fence if the deadline has passed."""
        self.engage_if_expired(now_ms)
        if not self.is_needed():
            self.lift(FOREVER_MS)
            return
        self.answered(now_ms)  # The witnesses or the voters may have changed.
        if self.needs_quorum():
            self._probe(now_ms)
        if not self.is_engaged:
            self._set_deadline(min(self._majority_deadline_ms(now_ms), self.lease.end_ms()))
            self.engage_if_expired(now_ms)

    def _set_deadline(self, deadline_ms: int) -> None:
        self.deadline_ms = deadline_ms
        if self._admitted_until_ms in (0, FOREVER_MS):
            self._admitted_until_ms = deadline_ms

    def _majority_deadline_ms(self, now_ms: int) -> int:
        if not self.needs_quorum():
            return FOREVER_MS
        timeout_ms = self.state.config.cluster_node_timeout
        silence_ms = timeout_ms * SILENCE_SHARE[0] // SILENCE_SHARE[1]
        heard_ms = self._of_majority([voter.heard_ms for voter in self._others()])
        return min(heard_ms + silence_ms, now_ms + timeout_ms // STALL_DIVISOR)

    def arm(self, now_ms: int) -> None:
        """Set a deadline that has become necessary since the last tick, which a freeze could delay."""
        if self.deadline_ms == FOREVER_MS and self.is_needed():
            self._set_deadline(min(self._majority_deadline_ms(now_ms), self.lease.end_ms()))

    def stops(self, ctx: Session, flags: int) -> bool:
        """Return whether a command must wait. A blocked command stays blocked, because of the pause."""
        if not flags & (WRITE | MAY_REPLICATE) or ctx.is_atomic:
            return False
        return self.engage_if_expired(self.state.now_ms) and not ctx.is_blocked

    def engage_if_expired(self, now_ms: int) -> bool:
        """Engage the fence if the deadline has passed. Return whether the fence is engaged."""
        if now_ms > self.deadline_ms and not self.is_engaged and self.is_needed():
            self.engage(now_ms)
        return self.is_engaged

    def has_stalled(self, now_ms: int) -> bool:
        """Return whether half a node timeout has passed since the last tick."""
        return now_ms - self._ticked_ms > self.state.config.cluster_node_timeout // STALL_DIVISOR

    def ticked(self, now_ms: int) -> None:
        """Record a tick. Call this even while the node has no role."""
        self._ticked_ms = now_ms

    def engage_if_minority(self, now_ms: int) -> None:
        """Handle the fact that the unsuspected voters no longer form a majority."""
        if self.is_engaged or not self.needs_quorum() or now_ms - self._lifted_ms < PROBE_AGAIN_MS:
            return
        self.engage(now_ms)

    def engage(self, now_ms: int) -> None:
        """Pause writes and ping the voters."""
        self._engaged_ms, self.deadline_ms = now_ms, 0
        self._asked_ms = now_ms
        self.times_engaged += 1
        awaited = "a witness or the operator" if now_ms > self.lease.end_ms() else "a majority of the masters"
        log.warning("Pausing writes until %s confirms this master's slots.", awaited)
        pauses.pause(self.state, PAUSE_REASON, False, 0)
        for voter in self._others():
            self.gossip.ping(voter, now_ms)

    def lift(self, deadline_ms: int) -> None:
        """Permit writes until this time."""
        self._set_deadline(deadline_ms)
        if self.is_engaged:
            self._engaged_ms = 0
            self._lifted_ms = self.state.now_ms
            log.warning("Writes are no longer paused.")
            pauses.unpause(self.state, PAUSE_REASON)

    def release_writes(self) -> None:
        """Unpause writes but stay engaged. The failed cluster state now rejects the writes."""
        pauses.unpause(self.state, PAUSE_REASON)

    def answered(self, now_ms: int) -> None:
        """Lift the fence if a majority has answered. The caller has already set the voter's `answered_ms`."""
        if not self.is_engaged:
            return
        if not self.is_needed():
            self.lift(FOREVER_MS)
            return
        deadline_ms = self.lease.end_ms()
        if self.needs_quorum():
            # The deadline counts from the PINGs, because this process may have been frozen since.
            confirmed_ms = self._of_majority([voter.answered_ms for voter in self._others()])
            if confirmed_ms < self._engaged_ms:
                return
            stall_ms = self.state.config.cluster_node_timeout // STALL_DIVISOR
            deadline_ms = min(deadline_ms, confirmed_ms + stall_ms)
        if now_ms <= deadline_ms:
            self.lift(deadline_ms)

    def _others(self) -> list[ClusterNode]:
        myself = self.topology.myself
        return [voter for voter in self.topology.voters() if voter is not myself]

    def is_needed(self) -> bool:
        """Return whether this node is a master that depends on voters or on witnesses."""
        return self.needs_quorum() or (
            self.topology.myself.owns_slots and bool(self.topology.witnesses.node_ids)
        )

    def needs_quorum(self) -> bool:
        """Return whether this node is a master with slots that is not a majority on its own."""
        return self.topology.myself.owns_slots and self._others_needed() > 0

    def _others_needed(self) -> int:
        """Return how many other voters a majority needs."""
        return self.topology.quorum() - int(self.topology.is_voter(self.topology.myself))

    def _of_majority(self, times_ms: list[int]) -> int:
        """Return the latest time that a majority has reached, given a time for each other voter."""
        needed = self._others_needed()
        return sorted(times_ms, reverse=True)[needed - 1] if needed <= len(times_ms) else 0

    def _probe(self, now_ms: int) -> None:
        """Ping quiet voters: all in a small cluster, otherwise as many as a majority lacks.

        A voter that does not answer is skipped at the next tick, and another voter is pinged instead.
        """
        quiet_ms = self.state.config.cluster_node_timeout // PROBE_DIVISOR
        is_asking = self.is_engaged and now_ms - self._asked_ms >= PROBE_AGAIN_MS
        if is_asking:
            self._asked_ms = now_ms
        others = self._others()
        heard = len([voter for voter in others if now_ms - voter.heard_ms <= quiet_ms])
        missing = max(self._others_needed(), VOTERS_HEARD_MIN) - heard
        first = int(self.state.random.random() * len(others))  # so that nodes do not all ping the same voters
        for voter in others[first:] + others[:first]:
            owes_answer = is_asking and voter.answered_ms < max(self._engaged_ms, now_ms - quiet_ms)
            is_quiet = not voter.ping_sent_ms and now_ms - voter.heard_ms > quiet_ms
            if owes_answer or (is_quiet and missing > 0):
                missing -= 1
                self.gossip.ping(voter, now_ms)
