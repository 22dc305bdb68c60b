"""The master side of replication: the connected replicas, their output and their acknowledgements.

A replica sends REPLCONF and then PSYNC with its offset. If the backlog has that offset, the replica is online
immediately. Otherwise it gets a full sync. Replicas that ask within repl-diskless-sync-delay share a
snapshot. With a delay of 0, or for a tool that wants only the snapshot, a separate sync starts immediately.

A replica that keeps up is sent each chunk of the stream immediately. Any other replica is served from the
backlog as its link drains. Replicas acknowledge once a second and on GETACK. Acknowledgements answer WAIT and
decide min-replicas-to-write. Observers (archivers and followers) receive the stream but count for neither.

Sources: the replication page of the Redis documentation, and Redis `src/replication.c`.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from redoubt.clients import blocking, holds
from redoubt.data.types.stream import Stream
from redoubt.data.types.value import Value
from redoubt.persist.value_types.module_type import ModuleType
from redoubt.persist.value_types.registry import type_of
from redoubt.replication.buffer_budget import BufferBudget
from redoubt.replication.failed_syncs import FailedSyncs
from redoubt.replication.full_sync import FullSync
from redoubt.replication.in_sync import InSync
from redoubt.replication.peer import ONLINE, SENDING, WAITING, Peer, idle_ms
from redoubt.replication.version_probe import VersionProbe
from redoubt.resp.replies import Reply
from redoubt.state import wait_reasons
from redoubt.state.scheduler import Backlog
from redoubt.state.server import Session, Waiter

if TYPE_CHECKING:
    from redoubt.replication.stream import ReplicationStream

log = logging.getLogger("redoubt")

# Keeps a waiting replica from timing out. Replicas skip empty lines.
KEEPALIVE: Final = b"\n"
KEEPALIVE_MS: Final = 1000
# A replica that catches up is sent this much per tick, which takes 0.3 ms, in addition to the new writes.
CATCH_UP_BYTES: Final = 1024 * 1024


class WaitForReplicas(Waiter):
    """A blocked WAIT: `count` replicas must acknowledge `offset`."""

    def __init__(self, deadline_ms: int, master: Master, ctx: Session, count: int, offset: int) -> None:
        super().__init__(deadline_ms)
        self.master = master
        self.ctx = ctx
        self.count = count
        self.offset = offset

    def is_met(self) -> bool:
        return self.master.acknowledged_count(self.offset) >= self.count

    def reply(self) -> Reply:
        return self.master.acknowledged_count(self.offset)

    def timed_out(self, ctx: Session) -> Reply:
        return self.reply()

    def forget(self, ctx: Session) -> None:
        """Remove this waiter, however the wait ended."""
        self.master.waiters.remove(self)


class WaitForAof(WaitForReplicas):
    """A blocked WAITAOF: `offset` must be fsynced on `count` replicas, and locally if requested."""

    def __init__(
        self, deadline_ms: int, master: Master, ctx: Session, local_count: int, count: int, offset: int
    ) -> None:
        super().__init__(deadline_ms, master, ctx, count, offset)
        self.local_count = local_count

    def is_met(self) -> bool:
        return self._local() >= self.local_count and self.master.durable_count(self.offset) >= self.count

    def reply(self) -> Reply:
        return [self._local(), self.master.durable_count(self.offset)]

    def _local(self) -> int:
        return int(self.master.state.log.synced_offset >= self.offset)


class Master:
    """The replicas of this server."""

    def __init__(self, stream: ReplicationStream) -> None:
        self.stream = stream
        self.replication = stream.replication
        self.state = stream.state
        # The replicas in PSYNC order, and all clients that have sent REPLCONF or PSYNC.
        self.peers: list[Peer] = []
        self.peers_by_session: dict[int, Peer] = {}
        self.syncs: list[FullSync] = []
        self._sync_job = self.state.scheduler.register("full_sync", self._feed_syncs)
        self.waiters: list[WaitForReplicas] = []
        self.budget = BufferBudget(stream, self.peers)
        self.in_sync = InSync(self.peers, self.state.now_ms)
        self.failed_syncs = FailedSyncs()
        # An online replica has queued output and is reading.
        self.is_lagging = False
        self.version_probe = VersionProbe(stream)
        self.pinged_ms = self.state.now_ms
        self.kept_alive_ms = 0
        # When the last replica disconnected. 0 if a replica is connected or none ever was.
        self.alone_since_ms = 0
        # The keys whose values have ended the full sync of a replica that may be unable to load them.
        self.module_key: bytes | None = None
        self.stream_key: bytes | None = None

    # Connecting and disconnecting.

    def peer_for(self, session: Session) -> Peer:
        """Return a client's `Peer`, creating it if necessary."""
        peer = self.peers_by_session.get(session.session_id)
        if peer is None:
            peer = Peer(session)
            self.peers_by_session[session.session_id] = peer
        return peer

    def can_continue(self, session: Session, replid: str, offset: int) -> bool:
        """Return whether the backlog has the stream from `offset` on, and a replica may receive that much.

        The backlog keeps a write that is larger than the output limit. Sending that write would disconnect
        the replica, which would then request the same offset again.
        """
        if not self.stream.can_continue(replid, offset):
            return False
        assert self.stream.backlog is not None
        peer = self.peer_for(session)
        self.version_probe.recall(peer, replid, offset)
        if not all(peer.can_apply(version) for version in self.stream.backlog.versions_since(offset)):
            log.warning(
                "Replica %s needs a full sync: it may not support a command in the backlog", peer.name()
            )
            return False
        limit = self.state.config.client_output_buffer_limit["replica"]
        missed_bytes = self.replication.offset + 1 - offset
        return not self._exceeds(missed_bytes, limit.hard_bytes) and not self._exceeds(
            missed_bytes, limit.soft_bytes
        )

    def silent_replicas(self, since_ms: int) -> int:
        """Count the online replicas that have acknowledged nothing since a time."""
        return len([peer for peer in self.peers if peer.is_counted() and peer.ack_ms < since_ms])

    def partial_resync(self, session: Session, offset: int) -> None:
        """Send a replica the backlog from `offset` on, and put the replica online."""
        peer = self._enlist(session)
        peer.state = ONLINE
        peer.ack_ms = self.state.now_ms
        replication = self.replication
        tail = f" {replication.history_text()}" if peer.reads_history else ""
        peer.send(f"+CONTINUE {replication.replid}{tail}\r\n".encode())
        assert self.stream.backlog is not None
        peer.queue_bytes = self.stream.backlog.offset + 1 - offset
        self._send_queued(peer, CATCH_UP_BYTES)
        self.budget.retain()
        log.info("Partial resynchronization of replica %s from offset %d", peer.name(), offset)

    def full_sync(self, session: Session, uses_sync: bool) -> None:
        """Queue a replica for a full sync, or start the sync if it will not be shared."""
        peer = self._enlist(session)
        peer.uses_sync = uses_sync
        peer.waiting_since_ms = self.state.now_ms
        self.state.statistics.sync_full += 1
        # Observers and snapshot-only clients, such as backups, neither wait for replicas nor delay them.
        if peer.is_observer:
            self._begin_observer_syncs()
        elif self.state.config.repl_diskless_sync_delay == 0 or peer.wants_snapshot_only:
            self._begin_sync([peer])

    def lose(self, session: Session) -> None:
        """Remove a replica whose link has closed."""
        self.peers_by_session.pop(session.session_id, None)
        for peer in self.peers:
            if peer.session is session:
                self.peers.remove(peer)
                if peer.state == SENDING:
                    self.version_probe.record(peer)
                    self.failed_syncs.failed(peer)
                if peer.sync is not None:
                    peer.sync.lose(peer)
                log.info("Connection with replica %s lost.", peer.name())
                break
        if not self.peers:
            self.alone_since_ms = self.state.now_ms

    def disconnect_all(self) -> None:
        """Close all replicas' links. The replicas reconnect and learn the new replication ID."""
        for peer in self.peers:
            self.state.close(peer.session)

    # Streaming and acknowledgements.

    def feed(self, data: bytes) -> None:
        """Append a chunk to the backlog, and send it to the replicas that keep up."""
        backlog = self.stream.backlog
        assert backlog is not None
        retained = 0
        for peer in self.peers:
            if peer.is_fed():
                peer.feed(data)
                retained = max(retained, peer.queue_bytes)
        backlog.retained_bytes = retained
        backlog.append(data)
        if retained:
            for peer in self.peers:
                if peer.queue_bytes and peer.state == ONLINE and peer.is_fed():
                    self._send_queued(peer, len(data))
            self.budget.throttle.check(is_iteration_over=False)

    def acknowledge(self, session: Session, offset: int, durable_offset: int) -> None:
        """Record a replica's applied and fsynced offsets. `durable_offset` is -1 without an AOF."""
        for peer in self.peers:
            if peer.session is session:
                peer.ack_offset = max(peer.ack_offset, offset)
                self.in_sync.acknowledged(peer)
                peer.durable_offset = max(peer.durable_offset, durable_offset)
                peer.ack_ms = self.state.now_ms
                if peer.state == SENDING and peer.sync is None:
                    self._put_online(peer)
        self.budget.release_large_writes()
        self.answer_waiters()

    def acknowledged_count(self, offset: int) -> int:
        """Count the replicas that have acknowledged `offset`."""
        return sum(1 for peer in self.peers if peer.is_counted() and peer.ack_offset >= offset)

    def durable_count(self, offset: int) -> int:
        """Count the replicas that have fsynced `offset`."""
        return sum(1 for peer in self.peers if peer.is_counted() and peer.durable_offset >= offset)

    def good_count(self) -> int:
        """Count the replicas whose last acknowledgement is within min-replicas-max-lag."""
        lag_max_s = self.state.config.min_replicas_max_lag
        now_ms = self.state.now_ms
        return sum(1 for peer in self.peers if peer.is_counted() and peer.lag_s(now_ms) <= lag_max_s)

    def online_count(self) -> int:
        """Count the online replicas, including observers."""
        return sum(1 for peer in self.peers if peer.state == ONLINE)

    def counted_replicas(self) -> int:
        """Count the online replicas, without observers."""
        return sum(1 for peer in self.peers if peer.is_counted())

    def sent_count(self) -> int:
        """Count the replicas that have no unsent output."""
        return sum(1 for peer in self.peers if peer.is_counted() and peer.unsent_bytes() == 0)

    def unsent_bytes(self) -> int:
        """Sum the unsent output of the online replicas. A shutdown relies on a current result."""
        for peer in self.peers:
            self.state.process.sample_output(peer.session)
        return sum(peer.unsent_bytes() for peer in self.peers if peer.state == ONLINE)

    def wait(self, ctx: Session, count: int, deadline_ms: int, offset: int) -> None:
        """Block a client until `count` replicas have acknowledged `offset`."""
        self.wait_for(WaitForReplicas(deadline_ms, self, ctx, count, offset))

    def wait_for(self, waiter: WaitForReplicas) -> None:
        """Block the waiter's client, and request acknowledgements."""
        self.waiters.append(waiter)
        holds.block(waiter.ctx, waiter, wait_reasons.REPLICAS)
        self.stream.request_acks()

    def unblock_all(self) -> None:
        """End every WAIT, because this server is no longer a master."""
        for waiter in list(self.waiters):
            blocking.unblock_after_demotion(waiter.ctx)

    # Ticks.

    def tick(self, now_ms: int) -> None:
        """Start and advance full syncs, send keepalives, and drop replicas that time out or lag too far."""
        self.in_sync.tick(self.replication.offset, now_ms)
        self._begin_due_syncs(now_ms)
        self._begin_observer_syncs()
        self.is_lagging = False
        if self.syncs:
            self.state.wake(self._sync_job)
        for peer in self.peers:
            if peer.state == ONLINE and peer.is_fed():
                self._send_queued(peer, CATCH_UP_BYTES)
        self.budget.tick(now_ms)
        config = self.state.config
        for peer in list(self.peers):
            if peer.session.is_closed:
                continue
            if self._is_over_limit(peer, now_ms) and not self.budget.is_waited_for(peer):
                log.warning("Disconnecting replica %s: client-output-buffer-limit exceeded", peer.name())
                self.state.statistics.output_limit_disconnections += 1
                self.state.close(peer.session)
            elif idle_ms(peer, now_ms) > config.repl_timeout * 1000:
                log.warning("Disconnecting timedout replica %s", peer.name())
                self.state.close(peer.session)
        if now_ms - self.kept_alive_ms >= KEEPALIVE_MS:
            self.kept_alive_ms = now_ms
            for peer in self.peers:
                if peer.state == WAITING or (peer.sync is not None and not peer.sync.is_marked):
                    peer.send(KEEPALIVE)
            self.peers_by_session = {
                number: peer for number, peer in self.peers_by_session.items() if not peer.session.is_closed
            }

    def is_busy(self) -> bool:
        """Return whether a full sync, a replica that catches up or paused writers need frequent ticks."""
        budget = self.budget
        return bool(self.syncs) or self.is_lagging or budget.throttle.is_paused or budget.is_trimming

    def set_horizon(self, peer: Peer, offset: int) -> None:
        """Send a replica the stream only up to `offset`, or without a limit if `offset` is -1."""
        peer.horizon = offset
        if peer.state == ONLINE and peer.queue_bytes and peer.is_fed():
            self._send_queued(peer, CATCH_UP_BYTES)

    def _send_queued(self, peer: Peer, size_bytes_max: int) -> None:
        assert self.stream.backlog is not None
        peer.send_queued(self.stream.backlog, size_bytes_max)
        if peer.due_bytes(self.stream.backlog) and not peer.is_stalled(self.state.now_ms):
            self.is_lagging = True

    def _enlist(self, session: Session) -> Peer:
        peer = self.peer_for(session)
        self.stream.is_replid_known = True
        if peer not in self.peers:
            peer.enlist()
            self.peers.append(peer)
        self.alone_since_ms = 0
        return peer

    def _begin_due_syncs(self, now_ms: int) -> None:
        delay_ms = self.state.config.repl_diskless_sync_delay * 1000
        waiting = [peer for peer in self._waiting() if not peer.is_observer]
        enough = self.state.config.repl_diskless_sync_max_replicas or len(self.peers) + 1
        is_due = waiting and now_ms - min(peer.waiting_since_ms for peer in waiting) >= delay_ms
        if is_due or len(waiting) >= enough:
            while waiting:
                shape = waiting[0].snapshot_shape()
                self._begin_sync([peer for peer in waiting if peer.snapshot_shape() == shape])
                waiting = [peer for peer in waiting if peer.snapshot_shape() != shape]

    def _begin_observer_syncs(self) -> None:
        """Give each waiting observer its own full sync, after any slot import, which a sync would abort."""
        cluster = self.state.cluster
        if cluster is not None and cluster.is_importing():
            return
        for peer in self._waiting():
            if peer.is_observer:
                self._begin_sync([peer])

    def _waiting(self) -> list[Peer]:
        return [peer for peer in self.peers if peer.state == WAITING and not peer.session.is_closed]

    def _begin_sync(self, peers: list[Peer]) -> None:
        replication = self.replication
        self.stream.prepare_full_sync()
        for peer in peers:
            self.version_probe.begin(peer)
        names = ", ".join(peer.name() for peer in peers)
        log.info("Full resynchronization of %s from offset %d", names, replication.offset)
        sync = FullSync(self.state, peers, replication.replid, replication.replid2, replication.offset)
        self.syncs.append(sync)
        sync.snapshot.on_alarm = self.budget.throttle.pause
        self._feed_syncs()
        self.budget.tick(self.state.now_ms)

    def _feed_syncs(self) -> Backlog:
        """Advance each running full sync by one slice."""
        backlog = Backlog.STALLED
        for sync in self.syncs:
            if sync.advance(self.state.now_ms):
                backlog = Backlog.GROWING
            if sync.unreadable_key() is not None:
                self._abort_unreadable(sync)
            if sync.is_over and not sync.is_marked:
                for peer in sync.peers:
                    self._put_online(peer)
        self.syncs = [sync for sync in self.syncs if not sync.is_over]
        return backlog if self.syncs else Backlog.NONE

    def _abort_unreadable(self, sync: FullSync) -> None:
        """Disconnect replicas before they can load a value. The two methods below refuse their retries."""
        if sync.unreadable_key() == sync.snapshot.module_key():
            self.module_key, problem = sync.unreadable_key(), "may lack a required module"
        else:
            self.stream_key, problem = sync.unreadable_key(), "may misread a stream"
        for peer in list(sync.peers):
            log.warning("Ending the full sync of replica %s, which %s", peer.name(), problem)
            self.state.close(peer.session)
            self.lose(peer.session)

    def has_module_value(self) -> bool:
        """Return whether the module value that ended a full sync still exists."""
        return any(isinstance(type_of(value), ModuleType) for value in self._values_of(self.module_key))

    def has_disputed_stream(self) -> bool:
        """Return whether the stream that ended a full sync still has a node that servers read differently."""
        values = self._values_of(self.stream_key)
        return any(isinstance(value, Stream) and value.has_disputed_node() for value in values)

    def _values_of(self, key: bytes | None) -> list[Value]:
        values = [] if key is None else [keyspace.get(key) for keyspace in self.state.keyspaces]
        return [value for value in values if value is not None]

    def _put_online(self, peer: Peer) -> None:
        """Send the queued stream to a replica that has loaded its snapshot."""
        if peer.state != SENDING:
            return
        peer.state = ONLINE
        self.version_probe.record(peer)
        self.failed_syncs.succeeded(peer)
        if peer.is_fed():
            self._send_queued(peer, CATCH_UP_BYTES)
        log.info("Synchronization with replica %s succeeded", peer.name())

    def answer_waiters(self) -> None:
        for waiter in list(self.waiters):
            if waiter.is_met():
                blocking.unblock(waiter.ctx, waiter.reply())

    def _is_over_limit(self, peer: Peer, now_ms: int) -> bool:
        """Check a replica's total buffers against its output limit. The node checks only the link's
        buffer.
        """
        limit = self.state.config.client_output_buffer_limit["replica"]
        held = peer.output_bytes()
        if self._exceeds(held, limit.hard_bytes):
            return True
        if not self._exceeds(held, limit.soft_bytes):
            peer.over_soft_limit_since_ms = 0
            return False
        if peer.over_soft_limit_since_ms == 0:
            peer.over_soft_limit_since_ms = now_ms
        return now_ms - peer.over_soft_limit_since_ms > limit.soft_seconds * 1000

    def _exceeds(self, size_bytes: int, limit_bytes: int) -> bool:
        # The backlog is in memory anyway, so a lower limit would drop a replica without saving memory.
        return limit_bytes > 0 and size_bytes > max(limit_bytes, self.state.config.repl_backlog_size)
