"""Switch a master over to a replica, on SIGTERM and on REDOUBT HANDOVER.

The master orders its best replica to start a manual failover (`manual_failover.py`). A real Redis replica
gets CLUSTER FAILOVER on its client port instead. No write is lost and no client sees an error. The best
replica is synced, is not shutting down, and has the highest offset.

If an attempt takes longer than `SWITCHOVER_MS`, the master tries the next replica. At the deadline, the
master gives up and keeps its slots. After the switch, the former master lingers, so that clients learn the
new owner from MOVED on their existing connections.

A deleted Pod's address does not refuse connections. A client that asks that address for the slot map waits
for its own timeout, commonly 5 s. In managed mode, an exiting master or replica therefore keeps answering for
some seconds after CLUSTER SLOTS stops listing it:

- A replica waits for its shard's next switchover, when clients refresh their map.
- A former master waits for the switchovers of other shards in the same rolling update.
- A node of a shard without slots waits only briefly, because clients refreshed when the slots moved.

This wait is skipped if the node persists data, because the next Pod needs the volume, or if all nodes are
exiting.

A stable address outlives its Pod, and so does the Service of a hidden cluster. The node then waits only until
that address leads to another node, and does so even if it persists data.
"""

from __future__ import annotations

from typing import Final

from redoubt.clients import blocking, holds, keepalives
from redoubt.clients.cluster_visibility import can_find_master
from redoubt.cluster.bus.peer_query import PeerQuery, QueryListener
from redoubt.cluster.failover.manual_failover import ManualFailover
from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.model.ports import replication_port
from redoubt.cluster.model.topology import Topology
from redoubt.config.safety_timers import SWITCHOVER_MS
from redoubt.resp.replies import OK, ErrorReply, Reply
from redoubt.state import wait_reasons
from redoubt.state.server import ServerState, Session, Waiter

# How long a former master keeps answering MOVED before it exits.
LINGER_MS: Final = 300
# How long a Pod keeps answering as a former master, as a replica, and as a replica whose master has changed.
# A rolling update switches a shard over about 5 s after removing its replica.
MASTER_LINGER_MS: Final = 6_000
REPLICA_LINGER_MS: Final = 9_000
SUCCESSION_LINGER_MS: Final = 2_000
# How long a Pod waits for the operator to change its Service, and keeps answering after that has propagated.
WITHDRAWAL_MS_MAX: Final = 3_000
SERVICE_LINGER_MS: Final = 1_000
# The longest wait of a client that requested a switchover.
SWITCHOVER_TIMEOUT_MS: Final = 10_000
NO_REPLICA: Final = ErrorReply(b"NOREPLICA no synced replica is available for the switchover")
TIMED_OUT: Final = ErrorReply(b"TIMEOUT the replica did not take over in time")


class Switchover(QueryListener):
    """One switchover, from the choice of a replica to the end of the lingering."""

    def __init__(
        self,
        state: ServerState,
        topology: Topology,
        manual_failover: ManualFailover,
        deadline_ms: int,
        wanted_id: str = "",
        exits: bool = False,
    ) -> None:
        self.state = state
        self.topology = topology
        self.manual_failover = manual_failover
        self.deadline_ms = deadline_ms
        self.wanted_id = wanted_id
        self.exits = exits  # the process exits afterwards
        self.tried: list[str] = []
        self.free_ms = 0  # since when this node has owned no slots
        self._first_master = topology.myself.master
        self._succeeded_ms = 0  # when this replica got a new master
        self._query: PeerQuery | None = None
        self._attempt_ms = 0
        self._notified: ClusterNode | None = None
        self._listed_ms = 0  # when this node last had a stable address

    @property
    def is_switched(self) -> bool:
        """Return whether another node has taken over this node's slots."""
        return self.free_ms != 0 and bool(self.tried)

    def tick(self, now_ms: int) -> bool:
        """Advance the switchover. Return False once nothing is left to wait for."""
        if not self.free_ms and not self.topology.myself.owns_slots:
            self._stop()
            self.free_ms = now_ms
        if self.free_ms:
            if self.exits:
                keepalives.watch_keepalives(self.state)
            return now_ms < self._lingers_until_ms(now_ms)
        if now_ms >= self.deadline_ms:
            self._stop()
            return False
        if not self.tried and self._gives_notice(now_ms):
            return True
        if not self.tried or now_ms - self._attempt_ms >= SWITCHOVER_MS:
            return self._try_next(now_ms)
        return True

    def _gives_notice(self, now_ms: int) -> bool:
        """Notify the successor if a Service must move first. Return whether the notice is still running."""
        config, notice = self.state.config, self.manual_failover.notice
        has_time = now_ms + notice.duration_ms() + 2 * SWITCHOVER_MS <= self.deadline_ms
        if self._notified is None and config.await_role and config.hides_cluster and has_time:
            self._notified = self.successor()
            if self._notified is not None:
                notice.give(self._notified, now_ms)
        return (
            self._notified is not None and self._may_succeed(self._notified) and now_ms < notice.wait_until_ms
        )

    def _lingers_until_ms(self, now_ms: int) -> int:
        state = self.state
        config = state.config
        is_behind_service = bool(config.stable_addresses) or (config.await_role and config.hides_cluster)
        if self.exits and is_behind_service and self._has_surviving_peer():
            # The operator withdraws the address when it changes the Service.
            if self.topology.myself.node_id in config.stable_addresses:
                self._listed_ms = now_ms
            changed_ms = min(max(self.free_ms, self._listed_ms), self.free_ms + WITHDRAWAL_MS_MAX)
            return changed_ms + config.service_propagation_delay + SERVICE_LINGER_MS
        keeps_data = state.persistence.saves_at_exit() or state.log.is_on
        is_pod = self.exits and state.config.await_role and not keeps_data
        if not is_pod or not self._has_surviving_peer():
            return self.free_ms + LINGER_MS if self.tried else 0
        if self.tried:
            return self.free_ms + MASTER_LINGER_MS
        if not self.topology.owned_by_shard():
            return self.free_ms + SUCCESSION_LINGER_MS
        if self._succeeded_ms == 0 and self.topology.myself.master is not self._first_master:
            self._succeeded_ms = now_ms
        until_ms = self.free_ms + REPLICA_LINGER_MS
        return min(until_ms, self._succeeded_ms + SUCCESSION_LINGER_MS) if self._succeeded_ms else until_ms

    def _has_surviving_peer(self) -> bool:
        """Return whether a reachable peer stays, so that clients could be redirected there.

        A closed link alone proves nothing. Before a shard is removed, CLUSTER FORGET closes all its links.
        """
        topology = self.topology
        return any(
            node is not topology.myself
            and (not node.is_suspected or (node.link is not None and node.link.is_connected))
            and not node.is_failed
            and not node.is_terminating
            for node in topology.nodes.values()
        )

    def successor(self) -> ClusterNode | None:
        """Return the best replica that has not been tried yet."""
        candidates = [node for node in self.topology.myself.replicas if self._may_succeed(node)]
        return max(
            candidates, key=lambda node: (node is self._notified, node.offset, node.node_id), default=None
        )

    def _may_succeed(self, node: ClusterNode) -> bool:
        if node.node_id in self.tried or (self.wanted_id and node.node_id != self.wanted_id):
            return False
        is_reachable = node.link is not None and node.link.is_connected and not node.is_suspected
        has_copy = node.is_synced or not node.is_redoubt
        # Writes stay paused while the replica catches up. Only an exit makes that better than staying.
        is_worth_waiting = self.exits or not self.state.replication.is_behind(node.node_id)
        return is_reachable and has_copy and is_worth_waiting and not node.is_terminating

    def _try_next(self, now_ms: int) -> bool:
        self._stop()
        successor = self.successor()
        if successor is None:
            return False
        if successor is self._notified:
            self._close_idle_clients()
        self.tried.append(successor.node_id)
        self._attempt_ms = now_ms
        if not self.manual_failover.order(successor, now_ms):
            argv = [b"CLUSTER", b"FAILOVER"]
            self._query = PeerQuery(self.state, self, successor.node_id, argv, now_ms)
            self._query.begin(successor.ip, replication_port(self.state.config, successor))
        return True

    def _close_idle_clients(self) -> None:
        """Send clients to the successor before writes pause. A write that waits here would get no reply."""
        for ctx in list(self.state.sessions.values()):
            if not (ctx.holds or ctx.is_replica or ctx.is_master_link or can_find_master(ctx)):
                holds.close_after_replies(ctx, "a replica is about to take over")

    def _stop(self) -> None:
        if self._query is not None:
            self._query.abandon()
            self._query = None

    def answered(self, query: PeerQuery, reply: Reply, now_ms: int) -> None:
        """Move on to the next replica after an error. OK means that the failover has started."""
        if isinstance(reply, ErrorReply):
            self._attempt_ms = now_ms - SWITCHOVER_MS

    def unanswered(self, query: PeerQuery, now_ms: int) -> None:
        """Move on to the next replica at the next tick."""
        self._attempt_ms = now_ms - SWITCHOVER_MS


class SwitchoverWaiter(Waiter):
    """A client that is blocked in REDOUBT HANDOVER. The switchover continues if the client disconnects."""

    def __init__(self, ctx: Session, switchover: Switchover) -> None:
        super().__init__(0)
        self.ctx = ctx
        self.switchover = switchover
        holds.block(ctx, self, wait_reasons.OPERATION)

    def tick(self, now_ms: int) -> bool:
        """Advance the switchover. At its end, reply to the client and return False."""
        if self.switchover.tick(now_ms) and not self.switchover.is_switched:
            return True
        if self.ctx.wait.waiter is self:
            blocking.unblock(self.ctx, outcome(self.switchover))
        return False


def outcome(switchover: Switchover) -> Reply:
    """Return the reply for a finished switchover."""
    if switchover.is_switched:
        return OK
    return TIMED_OUT if switchover.tried else NO_REPLICA
