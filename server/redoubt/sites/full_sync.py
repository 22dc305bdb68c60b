"""Replaces the dataset of a standby master with a snapshot from the primary site.

The snapshot loads beside the old dataset, which stays readable. Before the sync starts, `Safeguards` keep
whatever the sync could destroy:

1. Slots that no other shard of this site has yet. If this site has all shards of the primary, the sync
   waits for a limited time, because two shards that have exchanged slots would wait for each other.
2. Writes that the primary may lack, and the slots of step 1 after that time, in a diverged file.
3. The whole dataset, in the RDB file, if both datasets may not fit in memory.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.command_table.gates import GATE_LOADING
from redoubt.data.keyspace.memory import used_memory
from redoubt.interfaces import RemoveFile
from redoubt.persist.dump.file import DumpFile
from redoubt.persist.replay.markers import ANCESTORS_FIELD, SITE_FIELD, WRITTEN_FIELD
from redoubt.replication.diverged import DivergedSave
from redoubt.replication.history import Verdict, parse_history
from redoubt.replication.sync_receiver import SyncReceiver
from redoubt.replication.upstream_position import Position
from redoubt.sites.containment import is_loss
from redoubt.sites.messages import Answer, Record, decode
from redoubt.sites.replica_stream import waiting_for
from redoubt.sites.site import Reason, Site
from redoubt.sites.slots import SlotFollower

log = logging.getLogger("redoubt")

SLOT_WAIT_MS: Final = 30_000
# Both datasets surely fit if they need less than this share of the limit. Buffers need memory too.
FITTING_PERCENT: Final = 75
# After a failed save. The disk is probably full.
SAVE_RETRY_MS: Final = 30_000


class Safeguards:
    """The preparation of one full sync. A change of the dataset needs a new instance."""

    def __init__(self, site: Site, slots: SlotFollower) -> None:
        self.site = site
        self.slots = slots
        self.has_saved_dump = False
        # The user has accepted the loss of the dataset, so a failed save does not stop the sync.
        self.is_expendable = False
        self._has_saved_diverged = False
        self._is_loss = False
        self._diverged: DivergedSave | None = None
        self._saves_before = -1  # The number of successful saves before the running save, or -1.
        self._retry_ms = 0
        self._awaited: Record | None = None
        self._slots_until_ms = 0

    def is_busy(self) -> bool:
        """Return whether a save runs, and needs frequent ticks."""
        return self._diverged is not None

    def permits_attempt(self, now_ms: int) -> bool:
        """Advance the preparation. Return False while another request would only be dropped again."""
        if self._diverged is not None:
            self._diverged.tick()
            return False
        if self._saves_before >= 0:
            return self._has_dump_ended(now_ms)
        if (
            self._awaited is not None
            and now_ms < self._slots_until_ms
            and self.slots.orphaned_by(self._awaited)
        ):
            return False
        return now_ms >= self._retry_ms or self.is_expendable

    def permit_sync(self, source: Record, answer: Answer, verdict: Verdict, now_ms: int) -> bool:
        """Return whether a full sync may start now. Otherwise begin the next step of the preparation."""
        site = self.site
        if not any(map(len, site.state.keyspaces)):
            return True
        if orphaned := self.slots.orphaned_by(source):
            self._awaited = source
            if not self._slots_until_ms or self.slots.lacks_shard_of(answer.copies):
                self._slots_until_ms = now_ms + SLOT_WAIT_MS
            if now_ms < self._slots_until_ms:
                site.report(Reason.WAITING_FOR_SHARD, waiting_for(orphaned))
                return False
        if not self.permit_discard(verdict, is_needed=bool(orphaned)):
            return False
        if not self.has_saved_dump and not site.state.log.is_on and not self._do_both_fit(answer.used_bytes):
            dump = self._dump()
            dump.cancel_background(now_ms)  # A running save lacks the latest writes.
            if dump.save_in_background(now_ms):
                self._saves_before = dump.saves
            return False
        return True

    def permit_discard(self, verdict: Verdict, is_needed: bool = False) -> bool:
        """Return whether another copy has this dataset. Otherwise begin to save a diverged file.

        `is_needed` means that this site needs the file even if the primary has all its writes.
        """
        if self.slots.lost_at_primary():
            verdict = Verdict.LACKS
        if (verdict is Verdict.CONTAINS and not is_needed) or self._has_saved_diverged:
            return True
        self._is_loss = is_loss(self.site, verdict)
        if self.site.config.diverged_size_max:
            self._diverged = DivergedSave(self.site.replication.replica.diverged_files, self._diverged_saved)
        else:
            self._diverged_saved("", self.site.state.now_ms)
        return self._has_saved_diverged

    def abandon(self) -> None:
        if self._diverged is not None:
            self._diverged.give_up()
            self._diverged = None

    def _diverged_saved(self, name: str, now_ms: int) -> None:
        self._diverged = None
        self._has_saved_diverged = bool(name) or self.is_expendable or not self.site.config.diverged_size_max
        if self._has_saved_diverged and self._is_loss:
            self.site.replication.replica.diverged_files.note_loss(name)
        if not self._has_saved_diverged:
            self._fail("writes that may exist only here could not be saved as a diverged file", now_ms)

    def _has_dump_ended(self, now_ms: int) -> bool:
        dump = self._dump()
        if dump.is_saving():
            return False
        is_saved, self._saves_before = dump.saves > self._saves_before, -1
        # A replica keeps its dataset until this master has the new dataset.
        self.has_saved_dump = is_saved or self.is_expendable or self.site.replication.successor_count() > 0
        if not self.has_saved_dump:
            self._fail("two datasets may not fit in memory, and the old dataset could not be saved", now_ms)
        return self.has_saved_dump

    def _fail(self, what: str, now_ms: int) -> None:
        self._retry_ms = now_ms + SAVE_RETRY_MS
        hint = "See the log for the cause. To discard the dataset, send REDOUBT SITE-RESYNC"
        self.site.report(Reason.SAVE_FAILED, f"a full sync must wait, because {what}. {hint}")

    def _do_both_fit(self, source_bytes: int) -> bool:
        state = self.site.state
        limits = [one for one in (state.config.maxmemory, state.memory.capacity_bytes) if one]
        return (
            not limits or used_memory(state.keyspaces) + source_bytes < min(limits) * FITTING_PERCENT // 100
        )

    def _dump(self) -> DumpFile:
        dump = self.site.state.persistence
        assert isinstance(dump, DumpFile)
        return dump


class IncomingSync:
    """One full sync that is being received."""

    def __init__(self, site: Site, source: str, replid: str, offset: int) -> None:
        self.site = site
        self.replication = site.replication
        self.receiver = SyncReceiver(site.state, f"full sync from {source}", replid, offset)
        self._has_suspended_log = False

    def advance(self) -> bool:
        """Load one step, and return whether more input is buffered. Raise CorruptFile or DoesNotFit."""
        discard = self.replication.replica.discard
        try:
            return self.receiver.advance(not discard.is_empty())
        finally:
            if self.replication.is_dataset_dropped:
                self._isolate()
            discard.add(self.receiver.take_garbage())

    def install(self, removes_dump: bool) -> Position:
        """Swap in the new dataset, and return its position. Raise BadMessage if it has no record."""
        site, receiver = self.site, self.receiver
        fields = receiver.loader.fields
        record = decode(Record, fields.get(SITE_FIELD, b""))
        self._isolate()
        self.replication.replica.discard.add(receiver.install())
        self.replication.is_dataset_dropped = False
        site.stream.restart_backlog()
        site.cluster.migrations.full_sync_installed({}, site.state.now_ms)
        position = Position(
            receiver.replid, receiver.offset, max(0, int(fields.get(b"repl-stream-db", 0))), 0
        )
        if (written := fields.get(WRITTEN_FIELD, b"")).isdigit():
            ancestors = parse_history(fields.get(ANCESTORS_FIELD, b"").decode("latin-1"))
            position.written = ancestors.extended(receiver.replid, receiver.offset).locate(int(written))
        site.write(record)
        site.stream.append_upstream([], 0, position)
        site.learn(record.known)
        site.state.log.synced_offset = -1
        site.state.log.full_sync_ended(True)
        site.state.persistence.outdate_file()
        site.state.persistence.start_trial_saves()
        if removes_dump:  # Without save points, a later restart would load this outdated file.
            site.state.request(RemoveFile(f"{site.config.dir}/{site.config.dbfilename}"))
        log.info("Full sync from the primary site loaded %d keys", receiver.loader.keys_loaded)
        return position

    def abandon(self) -> None:
        """Give up the sync. A master without its old dataset refuses commands until the next sync ends."""
        self.replication.replica.discard.add(self.receiver.abandon())
        if self.replication.is_dataset_dropped:
            self.site.state.set_gate(GATE_LOADING, True)

    def _isolate(self) -> None:
        """Keep the old dataset in the AOF and on the replicas, which must not see it being replaced."""
        if not self._has_suspended_log:
            self._has_suspended_log = True
            self.site.state.log.full_sync_started()
            self.replication.master.disconnect_all()
