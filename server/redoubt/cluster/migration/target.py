"""The target's side of one slot migration, on the master and on its replicas.

    RECEIVING -SNAPSHOT-EOF-> CATCHING_UP, which sends SAVED once the keys are durable (`durability.py`)
    CATCHING_UP -PAUSED, replicas caught up: send READY-> REQUESTED
    REQUESTED -GRANT: the keys become visible, also on the replicas-> GRANTED
    GRANTED -replicas acknowledged-> success: this node owns the slots under a new config epoch
    any error before GRANTED -> failed: the keys are dropped, also on the replicas

Incoming keys go into hidden keyspaces, which only `used_memory` reflects. Every batch is replicated
unchanged, so each replica holds the same hidden keys (FOLLOWING). A replica that is promoted before the grant
drops the keys. A replica that has the grant claims the slots, because the master may have died before its
claim spread. The taking (`slot_grants.py`) is kept until a majority knows the new owner.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.clients import holds
from redoubt.cluster.migration import job as job_state
from redoubt.cluster.migration.context import Coordinator, MigrationContext
from redoubt.cluster.migration.durability import SAVED, SAVING, ImportSave
from redoubt.cluster.migration.job import MigrationJob, range_words
from redoubt.cluster.migration.outcome import POLL_MS
from redoubt.cluster.migration.staging import BUSY_US_MAX, BrokenImport, Staging
from redoubt.cluster.migration.stream import PARTS
from redoubt.cluster.model.slot_grants import SlotGrant
from redoubt.cluster.slots import slots_of
from redoubt.data.keyspace.slot_tables import absorb, count_in_databases
from redoubt.resp.replies import encode_command
from redoubt.state.server import Session

log = logging.getLogger("redoubt")

KEEPALIVE_MS: Final = 1_000
# GRANT follows READY within the source's write pause. The source may have given up a much older grant.
GRANT_MS_MAX: Final = 1_500
# The replicas answered just before READY. A replica that stalls now must not leave the slots unserved.
COMMIT_MS_MAX: Final = 500
# The buckets of flushed data that one tick frees.
BUCKETS_RELEASED: Final = 256
OUT_OF_MEMORY: Final = "Ran out of memory (OOM) during slot import"


class Import:
    """The state machine of one migration on its target. On a replica, `session` is None."""

    def __init__(
        self, context: MigrationContext, coordinator: Coordinator, job: MigrationJob, session: Session | None
    ) -> None:
        self.context = context
        self.state = context.state
        self.topology = context.topology
        self.coordinator = coordinator
        self.job = job
        self.session = session
        self.staging = Staging(self.state)
        self.save = ImportSave(self.state, self.staging)
        self._owes_saved = False  # The source waits for SAVED.
        # Whether batches may end inside a value, and whether the replicas know that a batch did.
        self._takes_parts = session is None
        self._has_announced_parts = False
        self.received_bytes = 0
        self._acknowledged_bytes = 0
        self._busy_us = 0
        # The switch attempt that awaits READY (0 if none), and the offset that the replicas must reach first.
        self._attempt = 0
        self._ready_offset = 0
        self._ready_ms = 0
        self._installed_offset = 0
        self._commit_offset = 0
        self._commit_ms = 0
        # The reserved config epoch, and when that epoch was replicated.
        self._epoch = 0
        self._epoch_fed_ms = 0
        # Since when an old grant has awaited a PONG from the source's shard, or 0 for a fresh grant.
        self._verified_since_ms = 0
        self._sent_ms = self.state.now_ms
        self.heard_ms = self.state.now_ms

    @property
    def is_committed(self) -> bool:
        return self.job.state == job_state.GRANTED

    # Incoming data.

    def take_keys(self, batch: bytes) -> None:
        """Store a snapshot batch. Raise BrokenImport if the batch is invalid."""
        self.staging.add(batch, True)
        if not self._takes_parts:
            self.staging.finish()
        elif self.staging.is_within_entry and not self._has_announced_parts:
            # A replica without PARTS support ignores the last argument, drops the import and later needs a
            # full sync.
            self._has_announced_parts = True
            self._feed_replicas(b"ABANDON", [b"Values come in parts", PARTS])
        self.received_bytes += len(batch)

    def yield_if_busy(self, session: Session, batch_us: int) -> None:
        """Add a batch's run time. Once over budget, defer further batches to the next event-loop
        iteration.
        """
        self._busy_us += batch_us
        if self._busy_us >= BUSY_US_MAX:
            self._busy_us = 0
            if session is session.state.current and session.parser.pending_bytes():
                holds.yield_turn(session)

    def agree(self, offered: list[bytes]) -> None:
        """Use the capabilities that both sides have, and send them to the source."""
        shared = [word for word in (PARTS, SAVED) if word in offered]
        self._takes_parts, self._owes_saved = PARTS in shared, SAVED in shared
        if shared:
            self.send(b"CAPA", *shared)

    def end_snapshot(self, now_ms: int) -> None:
        """Handle SNAPSHOT-EOF. Raise BrokenImport if the batches so far end inside a value."""
        self.staging.add(b"", False)
        self.job.enter(job_state.CATCHING_UP, now_ms)
        self._send_saved_when_durable(now_ms)

    def _send_saved_when_durable(self, now_ms: int) -> None:
        if not self._is_saving():
            return
        if not self.save.has_begun:
            if self.staging.is_behind or self.context.sweeper.mask & self.job.mask:
                return
            self._feed_replicas(SAVING, [])
        if self.save.advance(now_ms):
            self._owes_saved = False
            self.send(SAVED)

    def _is_saving(self) -> bool:
        return self._owes_saved and self.job.state == job_state.CATCHING_UP

    def take_changes(self, batch: bytes) -> None:
        """Run a change batch. Raise BrokenImport if a command fails."""
        self.staging.add(batch, False)
        self.received_bytes += len(batch)

    # The protocol with the source.

    def send(self, *words: bytes) -> None:
        """Send a message to the source."""
        session = self.session
        if session is not None and not session.is_closed:
            self._sent_ms = self.state.now_ms
            session.out.append(encode_command([b"CLUSTER", b"SYNCSLOTS", *words]))
            self.state.mark_dirty(session)

    def acknowledge(self) -> None:
        """Acknowledge the applied bytes. Stall the source while this node is behind."""
        if not self._is_behind():
            self._acknowledged_bytes = self.received_bytes
        self.send(b"ACK", b"%d" % self._acknowledged_bytes)

    def _is_behind(self) -> bool:
        """Return whether batches wait, a replica lags, or the switch would have to free old keys."""
        if self.staging.is_behind or self.state.replication.is_throttling():
            return True
        return self.context.sweeper.mask & self.job.mask != 0

    def prepare(self, attempt: int, now_ms: int) -> None:
        """Handle PAUSED: send READY once the replicas have caught up."""
        replication = self.state.replication
        self._attempt = attempt
        self._ready_offset = replication.offset
        replication.request_acks()
        self._send_ready_when_acknowledged(now_ms)

    def resumed(self, now_ms: int) -> None:
        """Handle RESUMED: the source has ended its pause and will try again."""
        self._attempt = 0
        self.job.enter(job_state.CATCHING_UP, now_ms)

    def _send_ready_when_acknowledged(self, now_ms: int) -> None:
        if self.job.state == job_state.REQUESTED or not self._may_switch(now_ms):
            return
        if self._owes_saved or self.coordinator.is_source_switching() or self._is_behind():
            return
        if self.state.replication.is_acknowledged(self._ready_offset):
            self.job.enter(job_state.REQUESTED, now_ms)
            self._ready_ms = now_ms
            self.send(b"READY", b"%d" % self._attempt)

    def _may_switch(self, now_ms: int) -> bool:
        """Return whether this node is a confirmed master that is neither exiting nor switching over."""
        context = self.context
        return (
            context.gate.is_confirmed(now_ms)
            and context.role.is_assigned
            and self.topology.myself.is_master
            and not context.bus.is_terminating
            and not context.manual_failover.is_in_progress
        )

    def commit(self, epoch: int, now_ms: int) -> None:
        """Handle GRANT: make the keys visible, here and on the replicas."""
        is_late = now_ms - self._ready_ms > GRANT_MS_MAX or self.staging.is_behind
        if self.job.state != job_state.REQUESTED or is_late or self._objection():
            # The source will ask for the outcome and receive `unknown`.
            self.fail("The source granted the slots too late", now_ms)
            return
        self.job.enter(job_state.GRANTED, now_ms)
        self._install_everywhere(epoch)
        self._commit_ms = now_ms
        self._reserve_epoch(epoch, now_ms)
        self._take_when_acknowledged(now_ms)

    def end_inherited(self, now_ms: int) -> None:
        """Abort an import without a source, unless this shard has taken the slots and lost only COMMIT."""
        myself, mask, keyspaces = self.topology.myself, self.job.mask, self.state.keyspaces
        is_taken = self.state.config.is_cluster_mode and not mask & ~myself.slots
        if not is_taken or any(count_in_databases(keyspaces, slot) for slot in slots_of(mask)):
            self.fail("A failover occurred during slot import", now_ms)
            return
        try:
            self.staging.finish()
        except BrokenImport as broken:
            self.fail(str(broken), now_ms)
            return
        self._install_everywhere(myself.config_epoch)
        self.succeed(now_ms)

    def _install_everywhere(self, epoch: int) -> None:
        self.install(epoch)
        words = [self.job.source_id.encode(), self.job.target_id.encode(), b"%d" % epoch]
        self._feed_replicas(b"COMMIT", [*words, *range_words(self.job.mask)])
        self._installed_offset = self.state.replication.offset
        self.context.feed_slot_ownership(self.job.mask, True)

    def _reserve_epoch(self, floor: int, now_ms: int) -> None:
        """Reserve the new config epoch, and replicate it before any other node can see it."""
        self._epoch = self.context.reserve_epoch(floor)
        self._commit_offset = self.state.replication.offset
        self._epoch_fed_ms = now_ms

    def install(self, epoch: int) -> None:
        """Merge the hidden keys into the visible databases, and record the taking."""
        job = self.job
        self.save.before_install()
        for database, hidden in self.staging.hidden.items():
            absorb(self.state.keyspaces[database], hidden)
        self.staging.leave_memory()
        grant = SlotGrant(job.name, job.source_id, job.target_id, epoch, job.mask)
        self.topology.takings[job.name] = grant
        self.context.sweeper.keep(job.mask)
        self.context.file.mark()

    def _take_when_acknowledged(self, now_ms: int) -> None:
        """Take the slots once the replicas have acknowledged the grant."""
        if not self.state.replication.synchronous.is_committed(self._commit_offset):
            return
        is_known = self.state.replication.is_acknowledged(self._commit_offset)
        if not (is_known or now_ms - self._epoch_fed_ms >= COMMIT_MS_MAX) or not self._may_switch(now_ms):
            return
        if now_ms - self._commit_ms > GRANT_MS_MAX and not self._is_verified(now_ms):
            return
        if self._was_overtaken():
            self._give_back(now_ms)
        elif self.context.is_epoch_free(self._epoch):
            self._take_slots(now_ms)
        else:
            self._reserve_epoch(self._epoch, now_ms)

    def _take_slots(self, now_ms: int) -> None:
        """Become the owner of the granted slots, under the reserved epoch."""
        topology = self.topology
        topology.set_owners(self.job.mask, topology.myself)
        self.context.claims.take_epoch(self._epoch)
        self.context.gossip.announce(now_ms)
        self.send(b"TAKEN", b"%d" % topology.myself.config_epoch)
        self.succeed(now_ms)
        self.coordinator.slots_taken(self.job.name, now_ms)

    def _is_verified(self, now_ms: int) -> bool:
        """Return whether the source's shard has answered a new PING, whose header would reveal a reclaim.

        This process may have been frozen, and its successor may have denied the grant meanwhile.
        """
        source = self.topology.find(self.job.source_id)
        heads = [
            node
            for node in self.topology.sorted_nodes()
            if node is source or (source is not None and node.shard_id == source.shard_id != "")
        ]
        if source is None:  # after CLUSTER FORGET, any master may be the source's successor
            heads = [node for node in self.topology.masters() if node is not self.topology.myself]
        heads = [node for node in heads if node.is_master and not node.is_failed]
        if not self._verified_since_ms:
            self._verified_since_ms = now_ms
            for node in heads:
                self.context.gossip.ping(node, now_ms)
        for node in heads:
            node.recheck_ms = self._verified_since_ms  # also watch a successor, at any cluster size
        answers = [node.answered_ms >= self._verified_since_ms for node in heads]
        return all(answers) if source is None else any(answers)

    def _was_overtaken(self) -> bool:
        """Return whether any of the slots has an owner with a higher epoch than the grant."""
        grant = self.topology.takings.get(self.job.name)
        if grant is None:
            return True  # the manager has already dropped the overtaken taking
        epoch = grant.epoch
        for slot in slots_of(self.job.mask):
            owner = self.topology.owners[slot]
            if owner is not None and owner.config_epoch > epoch:
                return True
        return False

    def _give_back(self, now_ms: int) -> None:
        """Drop the taking, and sweep its keys here and on the replicas."""
        self._leave_session()
        self.context.feed_slot_ownership(self.job.mask, False)
        self._feed_replicas(b"ABANDON", [b"The source has taken the slots back"])
        self.topology.takings.pop(self.job.name, None)
        self.context.sweeper.add(self.job.mask)
        self.context.file.mark()
        self.job.finish(job_state.FAILED, "The source has taken the slots back", now_ms)

    def _feed_replicas(self, word: bytes, rest: list[bytes]) -> None:
        replication = self.state.replication
        if not replication.is_replica and replication.is_feeding:
            replication.feed_incidental(0, [b"CLUSTER", b"SYNCSLOTS", word, self.job.name.encode(), *rest])

    def _objection(self) -> str:
        """Return why the source cannot grant these slots, or an empty string."""
        source = self.topology.find(self.job.source_id)
        if source is None or self.job.mask & ~source.slots:
            return "Slots are no longer served by the source"
        return ""

    # Timers and completion.

    def apply_slice(self, now_ms: int) -> bool:
        """Apply waiting batches for one time slice. Return whether more are waiting."""
        try:
            self.staging.advance()
        except BrokenImport as broken:
            self.fail(str(broken), now_ms)
            return False
        return self.staging.is_behind

    def tick(self, now_ms: int) -> None:
        """Check acknowledgements, send keepalives and enforce the timeout."""
        for hidden in self.staging.hidden.values():
            hidden.clock_ms = self.state.unix_ms()
            hidden.release(BUCKETS_RELEASED)
            if hidden.key_count:
                hidden.measure()
        if self.is_committed:
            self._take_when_acknowledged(now_ms)
            return
        if self.session is None:
            return
        try:
            self._send_saved_when_durable(now_ms)
        except BrokenImport as broken:
            self.fail(str(broken), now_ms)
            return
        if self._attempt:
            self._send_ready_when_acknowledged(now_ms)
        objection = self._objection()
        if objection:
            self.fail(objection, now_ms)
        elif now_ms - self.heard_ms > self.state.config.repl_timeout * 1000:
            self.fail("Timed out after too long with no interaction", now_ms)
        elif now_ms - self._sent_ms >= KEEPALIVE_MS or self._owes_acknowledgement():
            self.acknowledge()

    def _owes_acknowledgement(self) -> bool:
        return self._acknowledged_bytes < self.received_bytes and not self._is_behind()

    def next_tick_ms(self, now_ms: int) -> int:
        """Return when the next early tick is due, or 0."""
        if self.staging.is_behind:
            return now_ms + 1
        if self.session is None and not self.is_committed:
            return 0
        is_waiting = self.is_committed or (self._attempt and self.job.state != job_state.REQUESTED)
        if is_waiting or self._owes_acknowledgement():
            return now_ms + 1
        return now_ms + POLL_MS if self._is_saving() else 0

    def follow(self) -> None:
        """Continue as a replica after a demotion. The new master decides how the import ends."""
        self._leave_session()
        now_ms = self.state.now_ms
        if self.is_committed:
            self.job.finish(job_state.FAILED, "A failover occurred during slot import", now_ms)
        else:
            self.job.enter(job_state.FOLLOWING, now_ms)

    def fail(self, message: str, now_ms: int, how: str = job_state.FAILED) -> None:
        """Notify the source, and drop the imported keys here and on the replicas."""
        self.send(b"FAIL", message.encode())
        self._leave_session()
        self._feed_replicas(b"ABANDON", [message.encode()])
        self.drop(message, now_ms, how)

    def drop(self, message: str, now_ms: int, how: str = job_state.FAILED) -> None:
        """Drop the imported keys. Their memory is freed incrementally."""
        # A crash can leave the taking in nodes.conf although its COMMIT never reached the AOF.
        if self.topology.takings.pop(self.job.name, None) is not None:
            self.context.file.mark()
        self.staging.discard()
        self.context.dropped.extend(self.staging.hidden.values())
        self.job.finish(how, message, now_ms)

    def succeed(self, now_ms: int) -> None:
        # Until now, the source would have kept its keys if this shard had lost them.
        self.state.replication.count_as_write(self._installed_offset)
        self._leave_session()
        self.job.finish(job_state.SUCCESS, "", now_ms)

    def _leave_session(self) -> None:
        session, self.session = self.session, None
        if session is not None:
            session.is_slot_import = False
            self.state.close_after_flush(session)
