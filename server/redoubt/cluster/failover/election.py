"""The candidate's side of a failover: compare offsets, request votes and take the slots.

    idle -> comparing -> waiting -> proving -> asking -> (majority) promoted
      ^                                          |
      +------------- retry timeout --------------+

In Redis, a candidate waits 500 to 1,000 ms, plus one second per sibling with newer data. The candidate then
asks each voter once, in an epoch that lasts four node timeouts. Redoubt is faster:

- The candidate pings its siblings and compares offsets for at most 100 ms. The candidate with the newest data
  asks immediately, and each further rank waits one step. Unreachable siblings do not count.
- The candidate repeats its request every 100 ms, in the same epoch, to voters that have not answered.
- A new epoch starts after 500 ms without a majority, if the Redoubt voters alone can form a majority.
  Otherwise the Redis timeout applies, because Redis voters pause for two node timeouts between votes.

A forced failover joins a running election in its epoch. Each voter counts once. If replicas vote, the
candidate starts with its own vote. `voting.py` is the voter's side.

Source: the Redis Cluster specification, "Replica election and promotion".
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

from redoubt.cluster.bus.config_file import ConfigFile
from redoubt.cluster.bus.gossip import Gossip
from redoubt.cluster.bus.transport import Bus
from redoubt.cluster.failover.claims import SlotClaims
from redoubt.cluster.failover.guard import PromotionGuard
from redoubt.cluster.failover.roles import Roles
from redoubt.cluster.failover.stale_copy import candidate_objection, report_missed_writes
from redoubt.cluster.failover.voting import Voter
from redoubt.cluster.failover.witness_lease import WitnessLease
from redoubt.cluster.model.nodes import NOFAILOVER, ClusterNode
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.wire import messages
from redoubt.cluster.wire.messages import Message
from redoubt.config.safety_timers import ELECTION_MS, REPEAT_MS
from redoubt.state.server import ServerState

IDLE: Final = 0
COMPARING: Final = 1  # siblings were pinged for their offsets
WAITING: Final = 2  # siblings with newer data go first
ASKING: Final = 3  # votes were requested
PROVING: Final = 4  # a synchronous shard has yet to show that this node has every acknowledged write

# The poll interval while a candidate applies its master's last writes. No bus message signals their end.
POLL_MS: Final = 10
# The retry delay of a candidate that shares its epoch with other shards' candidates: one step, plus one step
# per rival with a smaller ID.
RIVAL_STEP_MS: Final = 40
# A forced sibling ignores the ranks, and each voter stays with a candidate that keeps asking, so two siblings
# could split the votes forever. The other one waits a step for its voters, and a step for the sibling.
FORCED_SIBLING_RANKS: Final = 2
# As in Redis: four node timeouts, and at least four seconds.
REDIS_RETRY_TIMEOUTS: Final = 4
REDIS_RETRY_MS_MIN: Final = 4_000
log = logging.getLogger("redoubt")


class Election:
    """This replica's candidacy to replace its master."""

    def __init__(
        self,
        state: ServerState,
        topology: Topology,
        bus: Bus,
        file: ConfigFile,
        gossip: Gossip,
        claims: SlotClaims,
        roles: Roles,
        voter: Voter,
        lease: WitnessLease,
    ) -> None:
        self.state = state
        self.topology = topology
        self.bus = bus
        self.file = file
        self.gossip = gossip
        self.claims = claims
        self.roles = roles
        self.voter = voter
        self.lease = lease
        self.guard = PromotionGuard()  # replaced by `Cluster`
        self.phase = IDLE
        self.epoch = 0
        self.rank = 0
        self.votes: list[str] = []  # IDs of the voters that granted a vote
        self.rivals: list[str] = []  # IDs of other shards' candidates in this epoch
        # Set by a manual failover: request votes although the master has not failed.
        self.is_forced = False
        # Returns why this node must not start a failover by itself, or "". `Cluster` sets the function. A
        # stored answer would let an empty member win between its assignment as a replica and its next tick.
        self.blocker: Callable[[], str] = lambda: ""
        # Why no election runs although the master has failed, for INFO and the log.
        self.refusal = ""
        self.elections_held = 0
        self._roster_number = 0
        self._has_forced_sibling = False  # in this node's last epoch
        self._since_ms = 0  # when the phase began
        self._asked_ms = 0  # when the last request was sent
        self._polled_ms = 0  # when `tick` last ran with an election due

    def tick(self, now_ms: int) -> None:
        """Start or advance an election if one is due."""
        if not self._is_due(now_ms):
            self.stop()
            return
        self._polled_ms = now_ms
        if self.phase == IDLE:
            self._compare(now_ms)
        if self.phase == COMPARING and self._is_compared(now_ms):
            self.rank = 0 if self.is_forced else self._rank()
            self._enter(WAITING, now_ms)
        if self.phase == WAITING and now_ms - self._since_ms >= self.rank * ELECTION_MS:
            self._enter(PROVING, now_ms)
        if self.phase == PROVING and not self.guard.objection(True):
            self._begin(now_ms)
        elif self.phase == ASKING:
            self._retry_if_due(now_ms)

    def tick_if_comparing(self, now_ms: int) -> None:
        """Check whether the comparison is complete, without waiting for the next tick."""
        if self.phase == COMPARING:
            self.tick(now_ms)

    def tick_if_unproven(self, now_ms: int) -> None:
        """Check whether the proof is complete, without waiting for the next tick."""
        if self.phase == PROVING:
            self.tick(now_ms)

    def next_tick_ms(self) -> int:
        """Return when the next early tick is due, or 0."""
        if self.phase == COMPARING:
            return min(self._polled_ms + POLL_MS, self._since_ms + REPEAT_MS)
        if self.phase == WAITING:
            return self._since_ms + self.rank * ELECTION_MS
        if self.phase == ASKING:
            return min(self._asked_ms + REPEAT_MS, self._since_ms + self._retry_ms())
        return 0

    def stop(self) -> None:
        """Abandon the election. Later votes are ignored."""
        self.phase = IDLE
        self.votes = []
        self._has_forced_sibling = False

    def _enter(self, phase: int, now_ms: int) -> None:
        self.phase = phase
        self._since_ms = now_ms

    # Eligibility.

    def _is_due(self, now_ms: int) -> bool:
        """Return whether this node should stand for election now."""
        myself = self.topology.myself
        master = myself.master
        is_forced = self.is_forced and not self.state.replication.out_of_sync
        is_forced = is_forced and self.lease.permits_candidacy(now_ms)
        if not myself.is_replica or master is None or not master.slots or not master.is_failed:
            self.refusal = ""
            return is_forced and master is not None and master.slots != 0
        if is_forced:
            return True
        objection = self._objection(now_ms) or candidate_objection(self.state, master)
        if objection and objection != self.refusal:
            log.warning("Currently unable to failover: %s", objection)
        self.refusal = objection
        return not objection

    def _objection(self, now_ms: int) -> str:
        config = self.state.config
        if config.cluster_replica_no_failover:
            return "cluster-replica-no-failover is set"
        if self.state.replication.out_of_sync:
            return "this replica is out of sync"
        if blocker := self.blocker():
            return blocker
        if not self.lease.permits_candidacy(now_ms):
            return "no witness confirms this replica"
        if self.topology.voter_ids and (objection := self._objection_of_voter(now_ms)):
            return objection
        factor = config.cluster_replica_validity_factor
        if not factor:
            return ""
        replication = self.state.replication
        if not replication.is_synced:
            return "this replica has not synced since it started or joined (see CLUSTER FAILOVER FORCE)"
        age_ms = 0 if replication.link_is_up else now_ms - replication.link_down_since_ms
        # As in Redis, the time needed to detect the failure does not count.
        age_ms -= config.cluster_node_timeout
        limit_ms = config.repl_ping_replica_period * 1000 + config.cluster_node_timeout * factor
        return "the replica's data is too old (cluster-replica-validity-factor)" if age_ms > limit_ms else ""

    def _objection_of_voter(self, now_ms: int) -> str:
        """Return why a replica with a voter list may not stand for election, or an empty string."""
        master = self.topology.myself.master
        assert master is not None
        if not self.topology.is_voter(self.topology.myself):
            return "this node is not a voter"
        if not self.state.replication.is_synced:
            return "this replica has not completed a sync"
        if master.voters_version < 0 or master.voters_version > self.topology.voters_version:
            return "the master may have a newer voter list"
        return "the master is still reachable from this node" if self.voter.is_bound(master, now_ms) else ""

    # Ranking.

    def _siblings(self) -> list[ClusterNode]:
        """Return the other replicas that could take over."""
        master = self.topology.myself.master
        if master is None:
            return []
        myself = self.topology.myself
        return [
            node
            for node in master.replicas
            if node is not myself and not node.is_suspected and not node.flags & NOFAILOVER
        ]

    def _compare(self, now_ms: int) -> None:
        self._enter(COMPARING, now_ms)
        for sibling in self._siblings():
            self.gossip.ping(sibling, now_ms)

    def _is_compared(self, now_ms: int) -> bool:
        if now_ms - self._since_ms >= REPEAT_MS:
            return True
        if self.state.replication.link_is_up and self._has_died():
            return False
        if self.is_forced:
            return True
        return all(sibling.answered_ms >= self._since_ms for sibling in self._siblings())

    def _has_died(self) -> bool:
        """Return whether the master is suspected.

        After a crash, the master's kernel still delivers buffered data, including acknowledged writes, and
        then closes the replication link. The candidate reads to that end before it takes over.
        """
        master = self.topology.myself.master
        return master is not None and master.is_suspected

    def _rank(self) -> int:
        """Count the siblings that answered and rank higher: newer data, or equal data and a smaller ID.

        A real Redis sibling with equal data does not count, because Redis waits half a second anyway.
        """
        offset = self.state.replication.offset
        node_id = self.topology.myself.node_id
        is_synced = self.state.replication.is_synced
        rank = FORCED_SIBLING_RANKS if self._has_forced_sibling else 0
        for sibling in self._siblings():
            if sibling.answered_ms < self._since_ms or sibling.is_terminating:
                continue
            if sibling.is_synced != is_synced:  # the offsets may belong to different streams
                rank += int(sibling.is_synced)
                continue
            is_equal = sibling.offset == offset
            if sibling.offset > offset or (is_equal and sibling.is_redoubt and sibling.node_id < node_id):
                rank += 1
        return rank

    # Requesting votes.

    def _begin(self, now_ms: int) -> None:
        """Start a new epoch and broadcast the request. Only voters answer."""
        self._enter(ASKING, now_ms)
        self.topology.current_epoch += 1
        self.epoch = self.topology.current_epoch
        self._roster_number = self.guard.roster_number()
        self.rivals = []
        self._has_forced_sibling = False
        self.elections_held += 1
        # No fsync is needed. If this node forgets the epoch, its voters still remember it.
        log.warning("Starting a failover election for epoch %d.", self.epoch)
        self.file.mark()
        self.votes = [self.topology.myself.node_id] if self.voter.vote_for_myself(now_ms) else []
        self._asked_ms = now_ms
        self.bus.broadcast(self._request(), now_ms)

    def _request(self) -> Message:
        message = self.bus.header(messages.AUTH_REQUEST)
        # Use the election's epoch, even if this node has since seen a higher epoch.
        message.current_epoch = self.epoch
        message.roster_number = self._roster_number
        if self.is_forced:
            message.mflags |= messages.FORCE_ACK
        return message

    def _retry_if_due(self, now_ms: int) -> None:
        """Repeat the request, or start over for a new epoch after the retry timeout."""
        if now_ms - self._since_ms >= self._retry_ms():
            self._compare(now_ms)
        elif now_ms - self._asked_ms >= REPEAT_MS:
            self.ask_again(now_ms)

    def ask_again(self, now_ms: int) -> None:
        """Repeat the request, in the same epoch, to the voters that have not voted."""
        self._asked_ms = now_ms
        for voter in self.topology.voters():
            if voter.node_id not in self.votes:
                self.bus.send_to(voter, self._request(), now_ms)

    def heard_rival(self, rival: ClusterNode, request: Message) -> None:
        """Record another candidate. Voters vote once per epoch.

        A candidate in a later epoch is no rival. It has usually seen this node's request, and so have the
        voters. If each candidate answered a later epoch with a new one, slow votes would always be too late.
        """
        if self.phase != ASKING:
            return
        if rival.master is self.topology.myself.master:
            self._has_forced_sibling = self._has_forced_sibling or request.mflags & messages.FORCE_ACK != 0
        elif request.current_epoch == self.epoch and rival.node_id not in self.rivals:
            self.rivals.append(rival.node_id)

    def _retry_ms(self) -> int:
        # A yielding master is flagged FAIL but still votes.
        willing = [
            voter
            for voter in self.topology.voters()
            if voter is self.topology.myself
            or (voter.is_redoubt and (not voter.is_suspected or voter.heard_ms >= self._since_ms))
        ]
        if len(willing) >= self.topology.quorum():
            if not self.rivals:
                return ELECTION_MS
            before = [rival for rival in self.rivals if rival < self.topology.myself.node_id]
            return min(RIVAL_STEP_MS * (1 + len(before)), ELECTION_MS)
        return max(self.state.config.cluster_node_timeout * REDIS_RETRY_TIMEOUTS, REDIS_RETRY_MS_MIN)

    # Promotion.

    def voted(self, voter: ClusterNode, message: Message, now_ms: int) -> None:
        """Count a vote, and promote this node on a majority.

        A vote that is read after the retry timeout is ignored. This process may have been frozen since the
        request, and the master may have returned and accepted writes.
        """
        if self.phase != ASKING or not self.topology.is_voter(voter) or message.current_epoch < self.epoch:
            return
        if now_ms - self._since_ms >= self._retry_ms() or self.state.replication.out_of_sync:
            return
        if self.guard.objection(True):
            return
        if voter.node_id not in self.votes:
            self.votes.append(voter.node_id)
        # A voter that has since lost its slots no longer counts. Its successor may vote, and a shard has only
        # one vote.
        if sum(one.node_id in self.votes for one in self.topology.voters()) >= self.topology.quorum():
            log.warning("Failover election won: I'm the new master.")
            self.promote(self.epoch)

    def promote(self, epoch: int) -> None:
        """Take the master's slots under this epoch. `Cluster.settle` announces the promotion."""
        topology = self.topology
        myself = topology.myself
        master = myself.master
        self.stop()
        # Do not claim slots that the master granted away. See `migration/outcome.py`.
        slots = master.slots & ~topology.granted() if master is not None else 0
        report_missed_writes(self.state, master)
        self.roles.become_master()
        topology.set_owners(slots, myself)
        self.claims.take_epoch(max(epoch, myself.config_epoch))
