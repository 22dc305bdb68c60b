"""Manual failover, started by CLUSTER FAILOVER on a replica or by an order from the master.

The master pauses writes and flags its header, which then carries the final offset. The replica catches up,
requests votes although no node has failed, and takes over. The paused writes receive MOVED.

The replica starts with MFSTART, as in Redis. Alternatively, a master that is about to exit pauses itself and
marks a PING as an order. A frozen process or a partition can delay an order until long after the pause. The
replica therefore pings the master, and obeys only if the PONG shows that writes are still paused.

Both sides give up after `cluster-manual-failover-timeout`, and an ordered replica after two seconds. The
master then resumes writes. It confirms no order in the last two seconds of its pause, so that the replica
gives up first. FORCE does not wait for the master, and TAKEOVER does not wait for votes either.

Source: CLUSTER FAILOVER in the Redis documentation.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.clients import pauses
from redoubt.cluster.bus.gossip import Gossip
from redoubt.cluster.bus.transport import Bus
from redoubt.cluster.failover.election import ASKING, POLL_MS, Election
from redoubt.cluster.failover.notice import Notice
from redoubt.cluster.failover.predecessor import Predecessor
from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.wire import messages
from redoubt.cluster.wire.messages import Message
from redoubt.config.safety_timers import FOREVER_MS, REPEAT_MS, SWITCHOVER_MS
from redoubt.state.server import ServerState

# As in Redis: the master pauses for at most twice the failover timeout.
PAUSE_FACTOR: Final = 2
PAUSE_REASON: Final = "cluster failover"
log = logging.getLogger("redoubt")


class ManualFailover:
    """The manual failover in progress on this node, as the master or as the replica."""

    def __init__(
        self, state: ServerState, topology: Topology, bus: Bus, gossip: Gossip, election: Election
    ) -> None:
        self.state = state
        self.topology = topology
        self.bus = bus
        self.gossip = gossip
        self.election = election
        self.notice = Notice(state.config, topology, gossip)
        self.predecessor = Predecessor(state, topology)
        self.deadline_ms = 0  # 0 if no failover is in progress
        # On the master: the replica that will take over.
        self.successor: ClusterNode | None = None
        self._confirms_until_ms = FOREVER_MS  # On the master: the end of the confirmations of its order.
        # On the replica: the master's final offset, or -1 if not received yet.
        self.final_offset = -1
        # When an order arrived that the master has not confirmed yet, or 0.
        self.ordered_ms = 0
        self.has_symptom = False  # set by `redoubt.cluster.health`
        # The config epoch of the last master that has sent an order, and whether it has sent several.
        self._ordered_epoch = -1
        self._is_repeated = False
        # The operator has forced this failover because the master was down or fenced.
        self._presumes_failure = False

    @property
    def is_in_progress(self) -> bool:
        return self.deadline_ms > 0

    @property
    def is_hurried(self) -> bool:
        """Return whether the master may be sick, so that a switchover omits what safety does not need."""
        master = self.topology.myself.master
        is_same = master is not None and master.config_epoch == self._ordered_epoch
        return self.has_symptom or (is_same and self._is_repeated)

    # As the replica.

    def begin(self, now_ms: int) -> None:
        """Ask the master to pause for a failover (CLUSTER FAILOVER)."""
        self._start(now_ms)
        master = self.topology.myself.master
        if master is not None:
            self.bus.send_to(master, self.bus.header(messages.MFSTART), now_ms)

    def force(self, now_ms: int, presumes_failure: bool) -> None:
        """Request votes without the master's help (FORCE), joining any running election.

        A command that presumes the master's failure is void as soon as that master serves again.
        """
        self._start(now_ms)
        self._presumes_failure = presumes_failure
        self._ask(now_ms)

    def is_master_serving(self, now_ms: int) -> bool:
        """Return whether this replica has just heard its master, and knows of no failure."""
        master = self.topology.myself.master
        if master is None or master.is_failed or not self._may_serve(master):
            return False
        return self.election.voter.is_reachable(master, now_ms)

    def _may_serve(self, master: ClusterNode) -> bool:
        """A master that has restarted with an older nodes.conf answers PINGs, but claims no slots."""
        return master.claims_slots and not self.election.lease.excludes(master)

    def take_over(self) -> None:
        """Take the slots under a new epoch without a vote (TAKEOVER)."""
        self.cancel()
        self.election.lease.waive()
        topology = self.topology
        topology.current_epoch = topology.config_epoch_max() + 1
        self.election.promote(topology.current_epoch)

    def _start(self, now_ms: int) -> None:
        is_asking = self.election.is_forced
        self.cancel()
        self.election.is_forced = is_asking
        self.deadline_ms = now_ms + self.state.config.cluster_manual_failover_timeout

    def _ask(self, now_ms: int) -> None:
        self.election.is_forced = True
        was_asking = self.election.phase == ASKING
        self.election.tick(now_ms)
        if was_asking:
            # Voters without the FAIL flag ignored the running election. A forced request needs no flag.
            self.election.ask_again(now_ms)

    def heard_master(self, master: ClusterNode, message: Message, now_ms: int) -> None:
        """Read the final offset, or an order to take over, from the master's header."""
        if self._presumes_failure and self._may_serve(master):
            log.warning("Abandoning the forced failover, because the master serves again.")
            self.cancel()
            self.election.stop()  # Votes for the void order may still be on their way.
        if not message.mflags & messages.MASTER_PAUSED:
            return
        is_order = message.is_redoubt and message.mark_flags & messages.MARK_SUCCEED != 0
        if is_order:
            self._is_repeated = self._ordered_epoch == message.config_epoch
            self._ordered_epoch = message.config_epoch
        if is_order and self.is_hurried and self.topology.synchronous.roster is not None:
            # The proof of a synchronous shard protects every write, even if the order is outdated.
            self._start(now_ms)
            self._take_offset(message, now_ms)
        elif is_order and not self.is_in_progress:
            self._start(now_ms)
            self.deadline_ms = now_ms + SWITCHOVER_MS
            self.ordered_ms = now_ms
            self.gossip.ping(master, now_ms)
        elif self.is_in_progress and self.final_offset < 0 and not self.ordered_ms:
            self._take_offset(message, now_ms)

    def master_answered(self, message: Message, pinged_ms: int, now_ms: int) -> None:
        """Obey or drop a pending order, based on the master's PONG to a PING sent after that order."""
        if not self.is_in_progress or not self.ordered_ms or pinged_ms < self.ordered_ms:
            return
        self.ordered_ms = 0
        if message.mflags & messages.MASTER_PAUSED:
            self._take_offset(message, now_ms)
        else:
            self.cancel()

    def _take_offset(self, message: Message, now_ms: int) -> None:
        self.final_offset = message.offset
        self.predecessor.expect(self.topology.myself.master)
        self.check_offset(now_ms)

    def check_offset(self, now_ms: int) -> None:
        """Start the election once the replica has reached the master's final offset."""
        if self.final_offset < 0 or self.election.is_forced:
            return
        # An unsynced replica's offset belongs to another replication stream and may be higher.
        replication = self.state.replication
        if replication.is_synced and replication.offset >= self.final_offset:
            self._ask(now_ms)

    # As the master.

    def requested(self, replica: ClusterNode, now_ms: int) -> None:
        """Handle MFSTART: pause writes and send the final offset to the replica."""
        myself = self.topology.myself
        if not myself.is_master or replica.master is not myself:
            return
        self._pause_for(replica, now_ms)
        self.gossip.ping(replica, now_ms)

    def order(self, replica: ClusterNode, now_ms: int) -> bool:
        """Order a reachable replica to take over. Return False for a Redis replica, which cannot obey."""
        if not replica.is_redoubt:
            return False
        self._pause_for(replica, now_ms)
        pause_ms = self.deadline_ms - now_ms
        self._confirms_until_ms = now_ms + max(pause_ms - SWITCHOVER_MS - REPEAT_MS, pause_ms // 2)
        self.gossip.ping(replica, now_ms, messages.PING, messages.MARK_SUCCEED)
        return True

    def _pause_for(self, replica: ClusterNode, now_ms: int) -> None:
        self.cancel()
        log.warning("Manual failover requested by replica %s. Pausing writes.", replica.node_id)
        timeout_ms = self.state.config.cluster_manual_failover_timeout
        self.deadline_ms = now_ms + timeout_ms
        self.successor = replica
        self.bus.is_paused_for_failover = True
        pauses.pause(self.state, PAUSE_REASON, False, now_ms + timeout_ms * PAUSE_FACTOR)

    # Both sides.

    def tick(self, now_ms: int) -> None:
        """Enforce the timeout, keep the replica informed, and check the offset."""
        if not self.is_in_progress:
            return
        if now_ms >= self.deadline_ms and not self._may_have_been_replaced(now_ms):
            log.warning("Manual failover timed out.")
            self.cancel()
            return
        if now_ms >= self._confirms_until_ms:
            self.bus.is_paused_for_failover = False
        if self.successor is not None and not self.successor.ping_sent_ms:
            self.gossip.ping(self.successor, now_ms)
        self.check_offset(now_ms)

    def _may_have_been_replaced(self, now_ms: int) -> bool:
        """Return whether this master has voted for its successor, and must still wait for the result.

        The vote completes a majority that the other voters know nothing of, so the write gate cannot help.
        """
        myself, successor = self.topology.myself, self.successor
        if successor is None or successor.is_gone or myself.voted_epoch <= myself.config_epoch:
            return False
        extension_ms = self.state.config.cluster_manual_failover_timeout * (PAUSE_FACTOR - 1)
        return successor.answered_ms <= myself.voted_ms and now_ms < self.deadline_ms + extension_ms

    def next_tick_ms(self, now_ms: int) -> int:
        """Return when the next early tick is due, or 0."""
        if now_ms < self.notice.wait_until_ms:
            return now_ms + POLL_MS
        return now_ms + POLL_MS if self.final_offset >= 0 and not self.election.is_forced else 0

    def cancel(self) -> None:
        """End the failover, successful or not. Unpause writes and stop forcing the election."""
        if self.successor is not None:
            pauses.unpause(self.state, PAUSE_REASON)
        self.deadline_ms = 0
        self.successor = None
        self._confirms_until_ms = FOREVER_MS
        self.final_offset = -1
        self.ordered_ms = 0
        self.bus.is_paused_for_failover = False
        self.election.is_forced = self._presumes_failure = False
