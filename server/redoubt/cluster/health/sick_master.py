"""Hand a sick master's slots to a healthy replica, in managed mode.

A master is sick if its disk has been slow for 10 s, or if it has been losing packets for 10 s to most members
and to most clients. Each replica reports its own fitness with its acknowledgements, so nothing moves if the
replicas share the cause. The handover is a manual failover, which loses no write.

The master decides, because the operator may be unable to reach it. But only the operator moves a Service, so
the replica of a single shard is fit only while the operator polls that replica. A symptom wakes the
operator, which then polls the shard. See docs/decisions/0056.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.clients import pauses
from redoubt.cluster.failover.manual_failover import ManualFailover
from redoubt.cluster.health.disk import DiskWatch
from redoubt.cluster.health.packet_loss import CLIENT, IDLE_MS_MAX, MEMBER, OPERATOR, LossWatch, Tally
from redoubt.cluster.health.windows import REPEATED_MIN, WINDOW_MS
from redoubt.cluster.managed.notifications import Notifications
from redoubt.cluster.migration.manager import Migrations
from redoubt.cluster.model.nodes import NOFAILOVER, ClusterNode
from redoubt.cluster.slots import ALL_SLOTS
from redoubt.config.safety_timers import SWITCHOVER_MS

log = logging.getLogger("redoubt")

# The causes, as REDOUBT STATUS reports them.
PACKET_LOSS: Final = "packet-loss"
SLOW_DISK: Final = "slow-disk"

# A replica's fitness. The loss on the link to its master does not count, because either end can cause it.
UNFIT: Final = "unfit"
UNATTENDED: Final = "unattended"  # clients may use a Service, and no operator would move it
UNTESTED: Final = "untested"  # no symptom, but too little other traffic to vouch for the network
OPERATOR_LOSSY: Final = "operator-lossy"  # the only other peer is the operator, and that path loses packets
FIT: Final = "fit"

# Short-lived connections need more than one sample per window.
ALERT_SAMPLE_MS: Final = 250
# After a handover, a node is no candidate for another one, or for the balancer, for this long.
HOLD_DOWN_MS: Final = 600_000
# Writes stay paused while the order is repeated, so that the rest of the stream can cross a lossy link.
ORDER_MS: Final = 1_000
ATTEMPT_MS: Final = 15_000
# The time after a failed attempt. It doubles up to HOLD_DOWN_MS, because each attempt pauses writes.
REST_MS_MIN: Final = 15_000
LOG_PERIOD_MS: Final = 10_000
PAUSE_REASON: Final = "sick master"


class SickMaster:
    """This node's symptoms, and the handover that follows from them."""

    def __init__(
        self, manual_failover: ManualFailover, migrations: Migrations, notifications: Notifications
    ) -> None:
        self.state = manual_failover.state
        self.topology = manual_failover.topology
        self.manual_failover = manual_failover
        self.migrations = migrations
        self.notifications = notifications
        self.disk = DiskWatch(self.state)
        self.network = LossWatch(self.state, self.topology)
        self.sickness = ""  # why this master should hand over
        self.handed_over = ""  # why this node has handed over, during the hold-down
        self._held_until_ms = self._logs_again_ms = 0
        self._window_ms = self._sampled_ms = self.state.now_ms
        # The current attempt.
        self._successor: ClusterNode | None = None
        self._cause = ""
        self._began_ms = self._ordered_ms = self._paused_until_ms = 0
        self._rest_ms = REST_MS_MIN
        self._rests_until_ms = 0

    def tick(self, now_ms: int) -> None:
        """Measure, and start or continue a handover. Call this only while the node has its role."""
        self.disk.tick(now_ms)
        is_window_over = now_ms - self._window_ms >= WINDOW_MS
        if is_window_over or (self.network.is_alert and now_ms - self._sampled_ms >= ALERT_SAMPLE_MS):
            self._sampled_ms = now_ms
            self.network.sample(now_ms)
            self._probe(now_ms)
        if is_window_over:
            self._close_window(now_ms)
        if self._successor is not None:
            self._continue(self._successor, now_ms)
        elif self.sickness and self._may_begin(now_ms):
            self._begin(now_ms)

    def symptom(self) -> str:
        """Return what this node has repeatedly noticed, or "". The other end may cause the packet loss."""
        if self.disk.slow.is_repeated():
            return SLOW_DISK
        is_lossy = any(self.network.losses_to(node).is_repeated() for node in self.network.partners())
        return PACKET_LOSS if is_lossy else ""

    def status(self) -> list[tuple[str, str | int]]:
        """Return the fields of REDOUBT STATUS."""
        return [("symptom", self.symptom()), ("sickness", self.sickness), ("handed-over", self.handed_over)]

    # Diagnosis.

    def _probe(self, now_ms: int) -> None:
        """After a loss, ping the shard. Heartbeats alone are too few for a measurement."""
        head = self.topology.my_master()
        if self.network.is_alert and head is not None:
            for node in [head, *head.replicas]:
                if not node.ping_sent_ms:
                    self.manual_failover.gossip.ping(node, now_ms)

    def _close_window(self, now_ms: int) -> None:
        self.disk.close_window(now_ms - self._window_ms)
        self.network.close_window()
        self._window_ms = now_ms
        master = self.topology.myself.master
        self.manual_failover.has_symptom = bool(self.symptom())
        if not self.symptom():
            self._rest_ms = REST_MS_MIN
        elif self.handed_over and master is not None:
            self._held_until_ms = now_ms + HOLD_DOWN_MS
        if now_ms >= self._held_until_ms:
            self.handed_over = ""
        # A fault that ended before a promotion must not undo that promotion.
        is_new = now_ms - self.manual_failover.election.voter.master_since_ms < (REPEATED_MIN + 1) * WINDOW_MS
        self.sickness = self._diagnose() if self.topology.myself.owns_slots and not is_new else ""
        self.state.replication.fitness = "" if master is None else self._fitness(master)

    def _diagnose(self) -> str:
        if self.disk.slow.is_sustained():
            return SLOW_DISK
        network = self.network
        if not any(network.losses_to(node).is_sustained() for node in network.partners()):
            return ""
        members, clients = network.tally(MEMBER), network.tally(CLIENT)
        self._log_loss(members, clients)
        return PACKET_LOSS if members.is_mostly_lossy() and clients.is_mostly_lossy() else ""

    def _log_loss(self, members: Tally, clients: Tally) -> None:
        """Log the evidence, which explains why this master hands over or stays."""
        if self.state.now_ms < self._logs_again_ms:
            return
        self._logs_again_ms = self.state.now_ms + LOG_PERIOD_MS
        fitness = [self.state.replication.fitness_of(one.node_id) for one in self.topology.myself.replicas]
        log.warning(
            "This master keeps losing packets, to %s members and %s client hosts. Its replicas report: %s.",
            members.text(),
            clients.text(),
            ", ".join([one or "nothing" for one in fitness]),
        )

    def _fitness(self, master: ClusterNode) -> str:
        if self.handed_over or self.disk.strained.is_repeated() or self.state.persistence.write_error():
            return UNFIT
        members, clients = self.network.tally(MEMBER, master.node_id), self.network.tally(CLIENT)
        if members.is_mostly_lossy() or clients.is_mostly_lossy():
            return UNFIT
        is_attended = self.notifications.is_polled_since(self.state.now_ms - IDLE_MS_MAX)
        if not is_attended and master.slots == ALL_SLOTS:
            return UNATTENDED
        operator = self.network.tally(OPERATOR)
        if members.proven or clients.proven or operator.proven:
            return FIT
        return OPERATOR_LOSSY if operator.lossy else UNTESTED

    def _is_healthier(self, replica: ClusterNode) -> bool:
        if replica.is_suspected or replica.is_gone or replica.flags & NOFAILOVER:
            return False
        if replica.node_id in self.topology.witnesses.excluded_ids:
            return False  # Writes would pause for an election in which this master cannot vote.
        losses, is_for_disk = self.network.losses_to(replica), self.sickness == SLOW_DISK
        fitness = self.state.replication.fitness_of(replica.node_id)
        if is_for_disk:
            return fitness in (FIT, UNTESTED) and not losses.is_repeated()
        if len(self.topology.myself.replicas) <= self.state.replication.synchronous.settings().replicas:
            return False  # Every write would still need this node's confirmation.
        # A peer that this master reaches without loss is on the same side of the fault.
        is_operator_here = self.network.tally(OPERATOR).proven > 0
        return losses.is_repeated() and (fitness == FIT or (fitness == OPERATOR_LOSSY and is_operator_here))

    # The handover.

    def _may_begin(self, now_ms: int) -> bool:
        is_free = not self.manual_failover.is_in_progress
        is_serving = self.topology.myself.owns_slots and not self.manual_failover.bus.is_terminating
        is_enabled = self.state.config.cluster_sick_master_switchover
        return is_enabled and is_free and is_serving and now_ms >= self._rests_until_ms

    def _begin(self, now_ms: int) -> None:
        candidates = [node for node in self.topology.myself.replicas if self._is_healthier(node)]
        if not candidates:
            return
        successor = max(candidates, key=lambda node: (node.offset, node.node_id))
        if successor.answered_ms < self._window_ms:
            # A node that was lost a moment ago still looks fit, and writes would pause for the whole attempt.
            if not successor.ping_sent_ms:
                self.manual_failover.gossip.ping(successor, now_ms)
            return
        log.warning(
            "This master is sick (%s). Switching over to replica %s.", self.sickness, successor.node_id
        )
        self._successor, self._cause, self._began_ms = successor, self.sickness, now_ms
        self.migrations.abort_for_switchover(now_ms)
        self.manual_failover.election.file.spares_disk = self.sickness == SLOW_DISK
        self._order(successor, now_ms)

    def _continue(self, successor: ClusterNode, now_ms: int) -> None:
        if not self.topology.myself.owns_slots:
            self.handed_over, self.sickness = self._cause, ""
            pauses.unpause(self.state, PAUSE_REASON)
            self._held_until_ms = now_ms + HOLD_DOWN_MS
            self._end()
        elif self.manual_failover.successor is not successor:
            if now_ms < self._paused_until_ms:
                return
            log.warning("Replica %s did not take over from this sick master.", successor.node_id)
            self._rests_until_ms = now_ms + self._rest_ms
            self._rest_ms = min(2 * self._rest_ms, HOLD_DOWN_MS)
            self._end()
        elif (
            now_ms - self._ordered_ms >= ORDER_MS
            and now_ms - self._began_ms < ATTEMPT_MS
            and not successor.is_gone
        ):
            self._order(successor, now_ms)

    def _order(self, successor: ClusterNode, now_ms: int) -> None:
        self._ordered_ms = now_ms
        self.manual_failover.order(successor, now_ms)
        # The replica may obey an order that it confirmed just before the failover timed out.
        self._paused_until_ms = self.manual_failover.deadline_ms + SWITCHOVER_MS
        pauses.pause(self.state, PAUSE_REASON, False, self._paused_until_ms)

    def _end(self) -> None:
        self._successor = None
        self.manual_failover.election.file.spares_disk = False
