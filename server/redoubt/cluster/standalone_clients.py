"""Serve clients without cluster support on a node that has a bus (`cluster-protocol no`).

The operator and the other members see a cluster of one shard. Clients see a standalone Redis, so MOVED cannot
announce a new master. Clients reach the master through a name or a Service, and look it up again only after a
disconnect:

- redis-py, ioredis, go-redis and Lettuce reconnect and resend an unanswered command.
- An error would reach the application. redis-py, Jedis and ioredis do not retry after READONLY or UNBLOCKED.

A demoted master therefore closes its clients after their pending replies, as Sentinel does with CLIENT KILL.
Commands that were postponed during a switchover or a restart have not run, so a retry is safe.

The name may point to the former master for a moment longer. A client that connects then is delayed and
disconnected at its first write or PUBLISH, however late that comes. The delay gives the operator time, and
costs the client one attempt, of three or more by default. For later connections, the node behaves like any
replica and answers writes with READONLY. If the name switches early, the candidate postpones writes until its
promotion.

A master serves only while it owns all slots. With voters or witnesses, writes wait while the write gate is
closed. Once the majority counts as lost, the writing client is disconnected and may find the successor.

A client that has used a CLUSTER or REDOUBT command can find the master by itself and stays connected,
unless `cluster-hidden` applies to that client.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients import holds, pauses
from redoubt.clients.cluster_visibility import can_find_master
from redoubt.cluster.failover.availability import Availability
from redoubt.cluster.failover.manual_failover import ManualFailover
from redoubt.cluster.failover.write_gate import WriteGate
from redoubt.cluster.model.topology import Topology
from redoubt.cluster.slots import ALL_SLOTS
from redoubt.command_table.declare import CONNECTION, MAY_REPLICATE, WRITE
from redoubt.command_table.gates import GATE_CLUSTER
from redoubt.resp.replies import NO_REPLY, ErrorReply, Reply
from redoubt.state import wait_reasons
from redoubt.state.server import ServerState, Waiter

if TYPE_CHECKING:
    from redoubt.state.server import Session

# Client libraries such as redis-py and go-redis retry after LOADING.
WITHOUT_SLOTS: Final = ErrorReply(
    b"LOADING Redoubt is waiting for its slots (CLUSTER ADDSLOTSRANGE 0 16383): with cluster-protocol no, "
    b"a master must own all slots"
)
# The operator changes a Service within this time after a failover. The change must then propagate.
SUCCESSION_MS: Final = 3_000
# The delay before a late writer is disconnected. Three remaining attempts then cover more than half a second.
LATE_WRITE_MS: Final = 200
# A new connection gets this long for its first command. redis-py retries a handshake and a command, but fails
# if the connection ends between the two.
HANDSHAKE_MS: Final = 500


class LateWrite(Waiter):
    """A write to a former master. After a delay, the client is disconnected without a reply."""

    def timed_out(self, ctx: Session) -> Reply:
        return NO_REPLY


class StandaloneClients:
    """Admits, postpones or disconnects standalone clients around a change of master."""

    def __init__(
        self,
        state: ServerState,
        topology: Topology,
        manual_failover: ManualFailover,
        gate: WriteGate,
        availability: Availability,
    ) -> None:
        self.state = state
        self.topology = topology
        self.manual_failover = manual_failover
        self.gate = gate
        self.availability = availability
        # This replica is about to be promoted and postpones writes.
        self.is_candidate = False
        # Whether clients regard this node as the master, even while it awaits its role after a restart.
        self.was_master = False
        # When this node was demoted, or 0 if it is the master or no client from that time is left.
        self.succeeded_ms = 0
        # Only the write gate's deadline can hold a command back.
        self.is_steady = False
        # The clients that were still in their handshake at the demotion.
        self._connecting: list[Session] = []

    def refresh(self) -> None:
        """Update the state, and enable the cluster gate only while a command could be held back."""
        if self._connecting and self.state.now_ms >= self.succeeded_ms + HANDSHAKE_MS:
            self._close(self._connecting)
        if self.topology.myself.slots == ALL_SLOTS:
            self.was_master = True
            self.succeeded_ms = 0
        elif self.succeeded_ms and not self._may_have_late_clients():
            self.succeeded_ms = 0
        was_candidate = self.is_candidate
        is_notified = self.manual_failover.notice.is_pending(self.state.now_ms)
        self.is_candidate = is_notified or (
            self.topology.myself.is_replica and self.manual_failover.is_in_progress
        )
        if was_candidate and not self.is_candidate:
            pauses.retry_postponed(self.state)
        self.is_steady = not (self.is_candidate or self.succeeded_ms or self._lacks_slots())
        is_asked = not self.is_steady or self.gate.is_needed()
        if bool(self.state.gates & GATE_CLUSTER) != is_asked:
            self.state.set_gate(GATE_CLUSTER, is_asked)

    def _may_have_late_clients(self) -> bool:
        """Return whether a client that was looking for the master may still arrive or be connected."""
        for ctx in self.state.sessions.values():  # oldest first
            if not self._is_late(ctx.created_ms):
                return False
            if not (ctx.is_replica or ctx.is_master_link or can_find_master(ctx)):
                return True
        return self._is_late(self.state.now_ms)

    def _is_late(self, connected_ms: int) -> bool:
        moved_ms = self.succeeded_ms + SUCCESSION_MS + self.state.config.service_propagation_delay
        return self.succeeded_ms != 0 and connected_ms < moved_ms

    def _lacks_slots(self) -> bool:
        myself = self.topology.myself
        return myself.is_master and myself.slots != ALL_SLOTS

    def refusal(self, ctx: Session, flags: int, argv: list[bytes]) -> Reply:
        """Return None if a command may run, or else its reply. For EXEC, `flags` covers the queue."""
        if self._lacks_slots():
            return WITHOUT_SLOTS
        is_write = flags & (WRITE | MAY_REPLICATE) != 0
        if self.is_candidate and self._expects_master(ctx, is_write):
            self.manual_failover.notice.give_back(self.state.now_ms)
            holds.postpone(ctx, argv, wait_reasons.FAILOVER)
            return NO_REPLY
        if self.gate.stops(ctx, flags):
            if not self.availability.is_ok:
                return self._close_soon(ctx)
            holds.postpone(ctx, argv, wait_reasons.FAILOVER)
            return NO_REPLY
        if not is_write or ctx.is_atomic or ctx.is_blocked or can_find_master(ctx):
            return None
        if self.is_candidate:
            holds.postpone(ctx, argv, wait_reasons.FAILOVER)
            return NO_REPLY
        return self._close_soon(ctx) if self._is_late(ctx.created_ms) else None

    def _expects_master(self, ctx: Session, is_write: bool) -> bool:
        """Return whether a client may have come through the master's Service. Its reads must not be stale."""
        notice = self.manual_failover.notice
        if (
            ctx.is_atomic
            or ctx.is_blocked
            or can_find_master(ctx)
            or not notice.is_pending(self.state.now_ms)
        ):
            return False
        return is_write or ctx.created_ms >= notice.received_ms

    def _close_soon(self, ctx: Session) -> Reply:
        holds.block(ctx, LateWrite(self.state.now_ms + LATE_WRITE_MS), wait_reasons.FORMER_MASTER)
        return NO_REPLY

    def close_clients(self) -> None:
        """Close the clients of a master that was just demoted."""
        if not self.was_master:
            return
        self.was_master = False
        self.succeeded_ms = self.state.now_ms
        self._close(list(self.state.sessions.values()))

    def _close(self, sessions: list[Session]) -> None:
        self._connecting = []
        for ctx in sessions:
            if ctx.is_closed or ctx.is_replica or can_find_master(ctx) or ctx is self.state.current:
                continue
            if self._is_in_handshake(ctx):
                self._connecting.append(ctx)
            else:
                holds.close_after_replies(ctx, "this server has become a replica")

    def _is_in_handshake(self, ctx: Session) -> bool:
        if ctx.row is None or ctx.wait.postponed is not None:
            return False
        return ctx.row.documentation.group == CONNECTION and self.state.now_ms < ctx.created_ms + HANDSHAKE_MS
