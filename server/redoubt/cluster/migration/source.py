"""The source's side of one slot migration, from the dial to the grant.

    CONNECTING -AUTH, ESTABLISH-> ESTABLISHING -OK-> SNAPSHOTTING -all sent-> REPLICATING
    REPLICATING -SAVED, nearly caught up: pause-> PAUSED -READY, grant replicated and durable-> GRANTED
    PAUSED -no READY or no replica acknowledgement within the pause-> REPLICATING (limited retries)
    any error before GRANTED -> failed: the source keeps serving

The target cannot exhaust the source's memory or CPU. The source produces a snapshot slice only while the send
window has room. If changes pile up, it slows the writers (`throttle.py`) or fails the migration. The pause
affects only writes to the migrating slots, for at most `cluster-slot-migration-max-write-pause-ms`. A
synchronous shard extends each retry.

GRANTED is the point of no return. Before GRANT is sent, every synced replica has acknowledged the grant and
nodes.conf holds it durably. `outcome.py` takes over from there.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.clients import outbound
from redoubt.clients.outbound import ReservedReplies, Route
from redoubt.cluster.migration import job as job_state
from redoubt.cluster.migration.context import Coordinator, MigrationContext
from redoubt.cluster.migration.definitions import UnsentDefinitions
from redoubt.cluster.migration.durability import SAVED
from redoubt.cluster.migration.job import MigrationJob, range_words
from redoubt.cluster.migration.outcome import GRANT_MS_MAX, Outcome
from redoubt.cluster.migration.stream import PARTS, SlotStream
from redoubt.cluster.migration.throttle import MigrationThrottle
from redoubt.cluster.model.ports import replication_port
from redoubt.cluster.model.slot_grants import SlotGrant
from redoubt.cluster.routing import HELD, HELD_WRITES
from redoubt.command_table.gates import GATE_LOADING, GATE_PAUSED
from redoubt.interfaces import LANE_BUS, Link, LinkOwner
from redoubt.resp.decoder import NeedMore
from redoubt.resp.large_arguments import command_around
from redoubt.resp.replies import ErrorReply, ProtocolError, Reply, encode_command

log = logging.getLogger("redoubt")

DIAL_TIMEOUT_MS: Final = 2_000
# One snapshot slice takes less than a millisecond, so clients do not notice.
SLICE_KEYS: Final = 128
SLICE_BYTES: Final = 16 * 1024
# The limit on unacknowledged bytes, and so on the bytes that the target applies at once. 256 KiB of small
# keys stalled an interpreted target's clients for 60-120 ms in the slot migration benchmark, with no gain in
# throughput.
WINDOW_BYTES: Final = 64 * 1024
# The limit on changes buffered for a slow target, if `client-output-buffer-limit` has none for replicas.
WAITING_BYTES_MAX: Final = 256 * 1024 * 1024
# Under a hard limit, a migration may always buffer this fraction (1/N) of the memory beside a full dataset.
BUFFER_SHARE: Final = 3
# Writers are slowed from this fraction on. Free memory would be no measure, because it can vanish at once.
THROTTLE_SHARE: Final = 12
# Writers stop when their changes have filled this fraction.
WRITERS_SHARE: Final = 4
KEEPALIVE_MS: Final = 1_000
# The interval for sending new changes while otherwise idle.
STREAM_EVERY_MS: Final = 5
# A pause that times out is retried this many times, with growing delays.
PAUSES_MAX: Final = 30
PAUSE_AGAIN_MS: Final = 50
PAUSE_AGAIN_MS_MAX: Final = 1_000
# The limit of an extended pause. It must stay below the target's GRANT_MS_MAX.
EXTENDED_PAUSE_MS_MAX: Final = 1_000


class Export(LinkOwner):
    """The state machine of one migration on its source."""

    def __init__(
        self, context: MigrationContext, coordinator: Coordinator, outcome: Outcome, job: MigrationJob
    ) -> None:
        self.context = context
        self.state = context.state
        self.topology = context.topology
        self.coordinator = coordinator
        self.outcome = outcome
        self.job = job
        self.stream: SlotStream | None = None
        self.sent_bytes = 0
        self.acked_bytes = 0
        self.paused_ms = 0
        self.pauses = 0
        self._link: Link | None = None
        self._decoder = ReservedReplies()
        self._definitions = UnsentDefinitions(self.state)
        self._throttle = MigrationThrottle()
        self._is_throttled = False
        self._awaits_auth = False
        self._awaits_saved = False
        self._sent_ms = 0
        self._has_sent_end = False
        self._again_ms = 0
        self._deadline_ms = 0
        # The replication offset after the grant, or -1 if no grant is waiting for the replicas.
        self._intent_offset = -1

    @property
    def is_active(self) -> bool:
        """Return whether the export has a link or a slot stream."""
        return self._link is not None or self.stream is not None

    @property
    def is_linked(self) -> bool:
        """Return whether the link to the target is still open."""
        return self._link is not None

    @property
    def is_switching(self) -> bool:
        return self.job.state in (job_state.PAUSED, job_state.GRANTED)

    # The link.

    def begin(self, now_ms: int) -> None:
        """Dial the target's client port."""
        target = self.topology.find(self.job.target_id)
        if target is None:
            self.fail("Target node is no longer known", now_ms)
            return
        self.job.acked_ms = now_ms
        link = Link(self, LANE_BUS)
        self._link = link
        port = replication_port(self.state.config, target)
        outbound.connect(self.state, link, Route.REPLICATION, target.ip, port, DIAL_TIMEOUT_MS)

    def opened(self, link: Link, now_ms: int) -> None:
        """Send ESTABLISH, after AUTH if a password is configured."""
        if link is not self._link:
            return
        self._sent_ms = now_ms
        self.context.bus.bound_links.append(link)
        self._awaits_auth = outbound.greet(self.state, link, Route.REPLICATION)
        words = [b"ESTABLISH", b"SOURCE", self.job.source_id.encode(), b"NAME", self.job.name.encode()]
        self._send(*words, b"SLOTSRANGE", *range_words(self.job.mask))
        self._send(b"CAPA", PARTS, SAVED)  # an older target ignores this message
        self.job.enter(job_state.ESTABLISHING, now_ms)

    def failed(self, link: Link, is_refused: bool, now_ms: int) -> None:
        if link is self._link:
            self._link = None
            self.fail("Cannot connect to the target", now_ms)

    def closed(self, link: Link, now_ms: int) -> None:
        """Fail the export. After the grant, `Outcome` resolves the migration instead."""
        if link is not self._link:
            return
        self._forget_link()
        if self.job.state != job_state.GRANTED:
            self.fail(
                "Connection lost to target. Check CLUSTER GETSLOTMIGRATIONS on the target node for more "
                "information.",
                now_ms,
            )
        self.context.settle(now_ms)

    def received(self, link: Link, data: bytes, now_ms: int) -> None:
        if link is not self._link:
            return
        try:
            self._decoder.feed(data)
            while self._is_current(link):
                reply = self._decoder.next()
                if isinstance(reply, NeedMore):
                    break
                self._handle_reply(reply, now_ms)
        except ProtocolError:
            self.fail("The target sent an invalid reply", now_ms)
        self.context.settle(now_ms)

    def _is_current(self, link: Link) -> bool:
        """Return whether `link` is still in use. Any handled reply may have dropped the link."""
        return self._link is link

    def _handle_reply(self, reply: Reply, now_ms: int) -> None:
        self.job.acked_ms = now_ms
        if self._awaits_auth:
            self._awaits_auth = False
            if isinstance(reply, ErrorReply):
                self._refused("Failed to AUTH to target node: ", reply, now_ms)
        elif self.job.state == job_state.ESTABLISHING:
            if isinstance(reply, ErrorReply):
                self._refused("", reply, now_ms)
            else:
                self._established(now_ms)
        elif isinstance(reply, ErrorReply):
            self._refused("The target failed: ", reply, now_ms)
        elif isinstance(reply, list) and len(reply) >= 3:
            self._handle_message(reply[2], reply[3:], now_ms)

    def _refused(self, where: str, error: ErrorReply, now_ms: int) -> None:
        if self.job.state == job_state.GRANTED:
            self._drop_link()
        else:
            self.fail(where + error.text.decode("latin-1"), now_ms)

    def _handle_message(self, word: bytes, rest: list[bytes], now_ms: int) -> None:
        if word == b"ACK" and rest:
            self.acked_bytes = int(rest[0])
            self._measure()
        elif word == b"CAPA" and self.stream is not None:
            self._awaits_saved = SAVED in rest
            if PARTS in rest:
                self.stream.send_parts()
        elif word == SAVED:
            self._awaits_saved = False
        elif word == b"READY" and rest:
            if self.job.state == job_state.PAUSED and int(rest[0]) == self.pauses and self._intent_offset < 0:
                self._intend(now_ms)
        elif word == b"TAKEN" and rest:
            self.outcome.taken(self.job.name, self.job.target_id, int(rest[0]), now_ms)
        elif word == b"FAIL" and rest:
            message = rest[0].decode("latin-1")
            if self.job.state == job_state.GRANTED:
                self._drop_link()
            else:
                self.fail(message, now_ms)

    def _send(self, *words: bytes) -> None:
        if self._link is not None:
            self._sent_ms = self.state.now_ms
            self.state.send(self._link, encode_command([b"CLUSTER", b"SYNCSLOTS", *words]))

    # Snapshot and changes.

    def _established(self, now_ms: int) -> None:
        self.stream = SlotStream(self.state.keyspaces, self.job.mask)
        self.state.replication.watch(self.stream)
        check = self.stream.database_check()
        if check:
            self.sent_bytes += len(check)
            self._send(b"STREAM", self.job.name.encode(), check)
        # The target indexes keys as they arrive. Libraries go last, because the target never replaces one.
        self._send_definitions(has_libraries=False)
        self.job.enter(job_state.SNAPSHOTTING, now_ms)

    def _send_definitions(self, has_libraries: bool = True) -> None:
        target = self.topology.find(self.job.target_id)
        if target is not None and not target.slots:
            for word, argument in self._definitions.take(has_libraries):
                self._send(word, argument)

    def tick(self, now_ms: int) -> None:
        """Check for errors, send the latest changes, and advance towards the grant."""
        if self.job.state == job_state.GRANTED and now_ms - self.job.acked_ms >= GRANT_MS_MAX:
            self._drop_link()  # a lost host never closes the link, and `Outcome` asks only without one
        if not self.is_active or self.job.state == job_state.GRANTED:
            return
        objection = self._objection(now_ms)
        if objection:
            self.fail(objection, now_ms)
            return
        if self.job.state == job_state.PAUSED:
            self._tick_paused(now_ms)
        if self.stream is not None and (self.stream.is_snapshot_done or not self._has_room()):
            self._pump(self.stream, now_ms)
        if self.job.state == job_state.REPLICATING and not self._awaits_saved:
            self._pause_if_near(now_ms)
        if self.stream is not None and not self.is_switching:
            self._throttle_writes(self.stream, now_ms)
        if self.stream is not None and now_ms - self._sent_ms >= KEEPALIVE_MS:
            self._send(b"ACK")

    def send_slice(self, now_ms: int) -> bool:
        """Send a further slice of the snapshot. Return whether the window had room for one."""
        stream = self.stream
        if not self.is_active or stream is None or stream.is_snapshot_done or not self._has_room():
            return False
        self._pump(stream, now_ms)
        return True

    def next_tick_ms(self, now_ms: int) -> int:
        """Return when the next early tick is due, or 0."""
        stream = self.stream
        if stream is None:
            return 0
        if self.job.state == job_state.PAUSED:
            return now_ms + 1
        if not stream.is_snapshot_done:
            return now_ms + 1 if self._has_room() else now_ms + STREAM_EVERY_MS
        return now_ms + STREAM_EVERY_MS

    def _objection(self, now_ms: int) -> str:
        """Return the reason to fail the export, or an empty string."""
        topology = self.topology
        target = topology.find(self.job.target_id)
        if target is None or not target.is_master:
            return "Target node is no longer a master"
        if target.is_failed:
            return "Target node has failed"
        if not topology.myself.is_master or self.job.mask & ~topology.myself.slots:
            return "Slots are no longer served by this node"
        if any(self.job.mask >> slot & 1 for slot in topology.migrating):
            return "Slots are being manually migrated"
        if now_ms - self.job.acked_ms > self.state.config.repl_timeout * 1000:
            return "Timed out after too long with no interaction"
        limit = self.state.config.client_output_buffer_limit["replica"].hard_bytes or WAITING_BYTES_MAX
        if self.stream is not None and self.stream.pending_bytes > limit:
            return "The target is too slow: pending changes exceed the buffer limit"
        memory = self.state.memory
        if memory.limit_bytes and self._buffered_bytes() > max(
            memory.available_bytes(), memory.spare_bytes() // BUFFER_SHARE
        ):
            return "The target is too slow: pending changes exceed the memory limit"
        return ""

    def _buffered_bytes(self) -> int:
        """Return the memory of the migration. That memory is not free, so it can grow to half of the room."""
        return self.sent_bytes - self.acked_bytes + (0 if self.stream is None else self.stream.extra_bytes)

    def _throttle_writes(self, stream: SlotStream, now_ms: int) -> None:
        """Hold or release writes to the slots. Only a hard limit requires this."""
        memory, throttle = self.state.memory, self._throttle
        buffered_bytes, spare_bytes = self._buffered_bytes(), memory.spare_bytes()
        if memory.limit_bytes and buffered_bytes > spare_bytes // THROTTLE_SHARE:
            throttle.has_begun = True
        # Waiting writers would not free the names that the walk must skip, so those take none of their room.
        lag_bytes = buffered_bytes - stream.skipped_bytes
        room_percent = max(100 - 100 * lag_bytes * WRITERS_SHARE // max(spare_bytes, 1), 0)
        throttle.note_target(self.acked_bytes, self.acked_bytes == self.sent_bytes, room_percent, now_ms)
        near_bytes = max(self.state.config.slot_migration_max_failover_repl_bytes, 0)
        must_wait = throttle.must_wait(
            self.sent_bytes + stream.extra_bytes - stream.walked_bytes,
            self._has_sent_end and self.job.remaining_bytes <= near_bytes,
        )
        if must_wait and not self._is_throttled:
            self.context.routing.hold(self.job.mask, HELD_WRITES)
        elif self._is_throttled and not must_wait:
            self.context.routing.release(self.job.mask)
        self._is_throttled = must_wait

    def _has_room(self) -> bool:
        """Return whether the unacknowledged and the unsent bytes both fit the window."""
        link = self._link
        if link is None or self.sent_bytes - self.acked_bytes >= WINDOW_BYTES:
            return False
        waiting = link.unsent_bytes
        for piece in link.out:
            waiting += len(piece)
        return waiting < WINDOW_BYTES

    def _pump(self, stream: SlotStream, now_ms: int) -> None:
        """Produce one snapshot slice and send the pending batches, if the window has room."""
        if not self._has_room():
            self._measure()
            return
        if not stream.is_snapshot_done:
            stream.advance(SLICE_KEYS, SLICE_BYTES)
        self._send_batches(stream)
        if stream.is_snapshot_done and not self._has_sent_end:
            self._has_sent_end = True
            self._send(b"SNAPSHOT-EOF")
            self.job.enter(job_state.REPLICATING, now_ms)

    def _send_batches(self, stream: SlotStream) -> None:
        for batch in stream.take_keys():
            self._send_batch(b"KEYS", [batch])
        for pieces in stream.take_changes():
            self._send_batch(b"STREAM", pieces)
        self._measure()

    def _send_batch(self, kind: bytes, pieces: list[bytes]) -> None:
        self.sent_bytes += sum([len(piece) for piece in pieces])
        if self._link is not None:
            self._sent_ms = self.state.now_ms
            for piece in command_around([b"CLUSTER", b"SYNCSLOTS", kind, self.job.name.encode()], pieces, []):
                self.state.send(self._link, piece)

    def _measure(self) -> None:
        pending = 0 if self.stream is None else self.stream.pending_bytes
        self.job.remaining_bytes = self.sent_bytes - self.acked_bytes + pending

    # The switch.

    def _pause_if_near(self, now_ms: int) -> None:
        """Pause writes to the slots once the target's lag is small enough."""
        limit = self.state.config.slot_migration_max_failover_repl_bytes
        if now_ms < self._again_ms or (limit >= 0 and self.job.remaining_bytes > limit):
            return
        if self.state.gates & (GATE_PAUSED | GATE_LOADING) or not self._may_switch(now_ms):
            return
        if self.coordinator.is_target_switching():
            return
        self.pauses += 1
        self._is_throttled = False  # The pause takes over the hold.
        self.paused_ms = now_ms
        self._deadline_ms = now_ms + self._pause_ms()
        self.context.routing.hold(self.job.mask, HELD_WRITES)
        self.job.enter(job_state.PAUSED, now_ms)
        if self.stream is not None:
            self._send_batches(self.stream)
        self._send_definitions()
        self._send(b"PAUSED", b"%d" % self.pauses)

    def _pause_ms(self) -> int:
        """Return the length of this pause. Synchronous shards must commit twice, however slow that is."""
        pause_ms = self.state.config.cluster_slot_migration_max_write_pause_ms
        if not self.state.replication.synchronous.is_on:
            return pause_ms
        return max(pause_ms, min(pause_ms * self.pauses, EXTENDED_PAUSE_MS_MAX))

    def _may_switch(self, now_ms: int) -> bool:
        """Return whether this node is a confirmed master with no manual failover in progress."""
        return self.context.gate.is_confirmed(now_ms) and not self.context.manual_failover.is_in_progress

    def _tick_paused(self, now_ms: int) -> None:
        if now_ms >= self._deadline_ms or not self._may_switch(now_ms):
            self._resume(now_ms)
        elif self._intent_offset >= 0 and self.state.replication.is_acknowledged(self._intent_offset):
            self._grant(now_ms)

    def _intend(self, now_ms: int) -> None:
        """Replicate the grant. GRANT is sent only after all synced replicas have acknowledged it."""
        replication = self.state.replication
        grant = self._record()
        self.context.feed_slot_ownership(grant.mask, False)
        words = [grant.source_id.encode(), grant.target_id.encode(), b"%d" % grant.epoch]
        replication.feed_incidental(
            0, [b"CLUSTER", b"SYNCSLOTS", b"GRANTED", grant.name.encode(), *words, *range_words(grant.mask)]
        )
        self._intent_offset = replication.offset
        replication.request_acks()
        self._tick_paused(now_ms)

    def intended_grant(self) -> SlotGrant | None:
        """Return the grant that is in the replication stream but not yet sent to the target."""
        return self._record() if self._intent_offset >= 0 else None

    def _record(self) -> SlotGrant:
        epoch = self.topology.myself.config_epoch
        return SlotGrant(self.job.name, self.job.source_id, self.job.target_id, epoch, self.job.mask)

    def _grant(self, now_ms: int) -> None:
        """Grant the slots. nodes.conf is durable first, because effects precede the flush of links."""
        grant = self._record()
        self.topology.grants[grant.name] = grant
        self._intent_offset = -1  # from here on, only the outcome can revoke it
        self.context.file.mark(is_urgent=True)
        self.context.routing.hold(self.job.mask, HELD)
        self.job.enter(job_state.GRANTED, now_ms)
        if self.stream is not None:
            self._send_batches(self.stream)  # changes from expiry and eviction during the pause
        self._send_definitions()
        self._send(b"GRANT", b"%d" % grant.epoch)
        self._end_stream()

    def _resume(self, now_ms: int) -> None:
        """Resume writes, because the target or a replica did not answer within the pause."""
        self._revoke()
        self.job.enter(job_state.REPLICATING, now_ms)
        self.context.routing.release(self.job.mask)
        self._send(b"RESUMED", b"%d" % self.pauses)
        if self.pauses >= PAUSES_MAX:
            self.fail("The target did not catch up within the write pause", now_ms)
            return
        wait_ms = min(PAUSE_AGAIN_MS * self.pauses, PAUSE_AGAIN_MS_MAX)
        self._again_ms = now_ms + wait_ms + self.state.random.randrange(wait_ms)

    def _revoke(self) -> None:
        if self._intent_offset >= 0:
            self._intent_offset = -1
            self.context.feed_settled(self.job.name, self.job.mask, False)

    # Completion.

    def fail(self, message: str, now_ms: int) -> None:
        """Fail the export before its point of no return."""
        self._send(b"CANCEL", message.encode())
        self.finish(job_state.FAILED, message, now_ms)

    def cancel(self, message: str, now_ms: int) -> None:
        """Cancel the export on request."""
        self._send(b"CANCEL", message.encode())
        self.finish(job_state.CANCELLED, message, now_ms)

    def finish(self, how: str, message: str, now_ms: int) -> None:
        """Enter a final state and release the paused commands."""
        self._revoke()
        self._drop_link()
        self._end_stream()
        if self.is_switching or self._is_throttled:
            self._is_throttled = False
            self.context.routing.release(self.job.mask)
        self.job.finish(how, message, now_ms)

    def _end_stream(self) -> None:
        stream, self.stream = self.stream, None
        if stream is not None:
            self.context.keys_sent += stream.keys.keys_written
            self.context.bytes_sent += self.sent_bytes
            self.state.replication.unwatch(stream)
            stream.end()

    def _drop_link(self) -> None:
        link = self._link
        if link is not None:
            self._forget_link()
            if link.handle is None:
                self.state.close(link)
            else:
                self.state.close_after_flush(link)

    def _forget_link(self) -> None:
        link, self._link = self._link, None
        self.context.bus.bound_links = [bound for bound in self.context.bus.bound_links if bound is not link]
