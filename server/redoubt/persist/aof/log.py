"""Implements `AppendLogHook`: the AOF's startup, rewrites, and switching on and off.

The AOF contains the replication stream, byte for byte. The manifest lists one base file and the incremental
files. A rewrite starts a new incremental file and a new base file at the same moment. The old files stay
valid until the manifest names the new base file.

    OFF -- appendonly yes --> WAIT_REWRITE -- first base file written --> ON -- appendonly no --> OFF

A full sync from a master also leads to WAIT_REWRITE. At startup, the AOF goes directly to ON, after a load or
after a synchronous first base file.

`AofWriter` appends and fsyncs, `Rewriter` tracks rewrites, and `AofFiles` holds their shared state. Sources:
Redis `src/aof.c`, and the persistence page of the Redis documentation.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from redoubt.command_table.gates import GATE_LOADING
from redoubt.hooks.persistence import AppendLogHook
from redoubt.interfaces import AppendFile, CloseFile, FileJob, SaveFile
from redoubt.persist.aof.files import OFF, ON, RETRY_MS, WAIT_REWRITE, AofFiles
from redoubt.persist.aof.leftover import Leftover
from redoubt.persist.aof.load import AofLoader
from redoubt.persist.aof.rewrite import BaseFileWrite, Rewrite, Rewriter, begin_base
from redoubt.persist.aof.writer import SYNC_PERIOD_MS, AofWriter, Creation
from redoubt.persist.snapshot.forkless import drained
from redoubt.state.scheduler import Backlog

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")


class AppendLog(AppendLogHook):
    """The append-only file of one server."""

    def __init__(self, state: ServerState) -> None:
        super().__init__()
        self.state = state
        self.files = AofFiles(state)
        self._job = state.scheduler.register("aof_rewrite", self._rewrite_slice)
        self.rewriter = Rewriter(self.files, self)
        self.writer = AofWriter(self.rewriter)
        self.loading: AofLoader | None = None
        self._leftover: Leftover | None = None
        # The replication offsets of the last save's end, of the running rewrite and of the base file.
        self._dump_offset = self._rewrite_offset = self._base_offset = -1
        self._is_marked_outdated = False
        self._rewrite_error = ""  # of the last rewrite since the AOF was enabled
        self._is_new_mode = False  # A directive has enabled the AOF, which has no base file yet.
        self._is_switch_deferred = False  # `appendonly` has changed during a load.
        for name, act in (("appendonly", self._apply_appendonly), ("appendfsync", self._apply_appendfsync)):
            state.config.on_change(name, act)

    def append(self, data: bytes) -> None:
        self.writer.append(data)

    def flush(self, now_ms: int) -> None:
        self.writer.flush(now_ms)

    def sync_soon(self) -> None:
        self.writer.synced_ms = self.state.now_ms - SYNC_PERIOD_MS

    def write_error(self) -> str:
        """Return the current disk error, or an empty string if there is none or the AOF is off."""
        return self.files.error if self.files.stage != OFF else ""

    # Startup.

    def load(self, now_ms: int) -> None:
        """Begin to load the AOF. Without one, load the RDB file, where Redis would start empty."""
        self.loading = AofLoader(self.files, self.loaded, self.loaded_legacy, self.nothing_found, now_ms)
        self.loading.begin()

    def loaded(self, load: AofLoader, now_ms: int) -> None:
        """Continue the loaded AOF in its last incremental file or in a new file, if the AOF is enabled."""
        self.loading = None
        self.files.manifest = load.manifest
        self.files.size = self.files.base_size = load.total_bytes
        state = self.state
        state.persistence.loaded_from_aof(load.keys_loaded, now_ms)
        state.replication.restore(load.position(), now_ms)
        if state.config.appendonly != "yes":
            self._leave_files(True)  # They stay the newest until a snapshot passes them.
            return
        if load.increment is None:
            if load.base_cut_at >= 0 and self.files.manifest.base is not None:
                job = BaseFileWrite(self.rewriter, "Error truncating the incomplete end of the AOF base file")
                path = self.files.path_of(self.files.manifest.base)
                cut = AppendFile(job, path, load.base_cut_at, [], True)
                state.effects += [cut, CloseFile(FileJob(), path)]
            self.writer.begin_increment()
            assert self.writer.current is not None
            self.files.manifest.increments.append(self.writer.current)
            self.files.save_manifest()
        else:
            self.writer.current = load.increment
            self.writer.current_bytes = load.increment_bytes
            # Truncate any torn tail.
            self.writer.append_file([], True)
        self._start(now_ms)

    def loaded_legacy(self, load: AofLoader, now_ms: int) -> None:
        """Convert a loaded legacy file by writing a new base file and a manifest."""
        self.loading = None
        self.state.persistence.loaded_from_aof(load.keys_loaded, now_ms)
        self.state.replication.restore(load.position(), now_ms)
        self.dataset_loaded(now_ms)

    def nothing_found(self, now_ms: int) -> None:
        """Load the RDB file, because there is no AOF."""
        self.loading = None
        self.state.persistence.load(now_ms)

    def dataset_loaded(self, now_ms: int) -> None:
        """Start the AOF with a base file of the loaded dataset, before the first command is served."""
        if self.files.stage != OFF:
            return
        if self.state.config.appendonly != "yes":
            self._leave_files(False)
            return
        self.files.manifest = self.files.manifest.successor()
        self.writer.begin_increment()
        assert self.writer.current is not None
        self.files.manifest.increments.append(self.writer.current)
        self._start(now_ms)
        base = self.files.manifest.next_base(self.state.config.aof_use_rdb_preamble)
        log.info("Creating AOF base file %s on server start", base.name)
        self.writer.flush_all(True)
        snapshot = begin_base(self.state, base.name.endswith(".rdb"))
        self.files.manifest.base = base
        job = BaseFileWrite(self.rewriter, "Error writing the AOF base file")
        self.state.effects.append(SaveFile(job, self.files.path_of(base), drained(snapshot)))
        self.files.save_manifest()

    def _start(self, now_ms: int) -> None:
        self.files.stage, self._leftover = ON, None
        self.is_on = self.needs_stream = True
        self.writer.synced_ms = now_ms
        self.state.replication.aof_started()

    # Ticks.

    def tick(self, now_ms: int) -> None:
        """Retry failed writes, fsync if due, and advance or start a rewrite."""
        if self._is_switch_deferred:
            self._apply_appendonly()
        if self.files.stage == OFF:
            return
        if self.writer.pending:
            self.is_dirty = True
        if self.files.is_manifest_stale and now_ms - self.files.tried_ms >= RETRY_MS:
            self.files.tried_ms = now_ms
            self.files.save_manifest()
        self.writer.sync_if_due(now_ms)
        self.files.peak.measure()
        if self.rewriter.running is not None:
            self.state.wake(self._job)
        else:
            self.start_due_rewrite(now_ms)

    def start_due_rewrite(self, now_ms: int) -> None:
        """Start a rewrite if one is due and nothing prevents it. No rewrite may be running."""
        if self._may_rewrite(now_ms) and self._is_rewrite_due(now_ms):
            self._begin_rewrite(now_ms)

    def _is_rewrite_due(self, now_ms: int) -> bool:
        if self.rewriter.is_scheduled or self.rewriter.has_grown():
            return True
        return self.files.stage == ON and not self.files.error and self.files.peak.wants_rewrite(now_ms)

    def _rewrite_slice(self) -> Backlog:
        rewrite = self.rewriter.running
        return Backlog.NONE if rewrite is None else rewrite.file.advance(rewrite)

    # Rewrites.

    def unwritten_bytes(self) -> int:
        return self.writer.pending_bytes

    def schedule(self) -> None:
        """Schedule a rewrite, and clear any back-off."""
        if self.files.stage == OFF:
            self._start_first_rewrite()
        self.rewriter.is_scheduled = True
        self.rewriter.retry_ms = 0

    def mark_outdated(self) -> None:
        if self.files.stage != OFF:
            self._is_marked_outdated = True
            self.rewriter.cancel()
            self.schedule()

    def is_outdated(self) -> bool:
        if self.state.config.appendonly != "yes" or self.files.stage == OFF or self.writer.is_suspended:
            return False
        return self.files.stage == WAIT_REWRITE or self._is_marked_outdated or self.files.is_base_unlisted

    def status(self) -> list[tuple[str, str | int]]:
        is_pending, error = self.is_outdated(), self.files.error or self._rewrite_error
        return [("aof-pending", int(is_pending)), ("aof-error", error if is_pending else "")]

    def snapshot_saved(self, changes_made: int) -> None:
        self._dump_offset = self.state.replication.offset
        if self._leftover is not None and self._leftover.snapshot_saved(changes_made):
            self._leftover = None

    def make_room(self, error: str, dump_path: str) -> bool:
        return self._leftover is not None and self._leftover.make_room(error, dump_path)

    def drop_history(self) -> bool:
        if self.files.stage != ON or self.writer.is_suspended or not self.rewriter.is_ok or self.files.error:
            return False
        if not self.files.peak.is_excessive():
            return False
        if not self.is_rewriting:
            self.schedule()
        return True

    def has_rewrite_failed(self, since_ms: int) -> bool:
        return self.rewriter.failed_ms >= since_ms or (self.files.is_base_unlisted and self.files.error != "")

    def _may_rewrite(self, now_ms: int) -> bool:
        state = self.state
        if state.gates & GATE_LOADING or state.persistence.is_saving() or self.writer.is_suspended:
            return False
        # A base file would lack the slots that are being imported.
        if state.cluster is not None and state.cluster.is_importing():
            return False
        return now_ms >= self.rewriter.retry_ms

    def _begin_rewrite(self, now_ms: int) -> None:
        """Start a new incremental file, and a new base file of the current dataset."""
        self.rewriter.is_scheduled = False
        self.files.peak.rewrite_began(now_ms)
        self.state.replication.before_flush(now_ms)
        self._rewrite_offset = self.state.replication.offset
        is_unlisted = self.files.stage == WAIT_REWRITE or self.files.is_damaged
        before = self.writer.current
        if self.files.stage == WAIT_REWRITE:
            self.writer.forget_increment()
        else:
            if self.writer.pending:
                self.writer.flush_all(True)
            self.writer.close_current()
        self.writer.begin_increment()
        assert self.writer.current is not None
        # Create the file before the manifest names it.
        created = AppendFile(
            Creation(self.writer, before), self.files.path_of(self.writer.current), 0, [], True
        )
        self.state.effects.append(created)
        if not is_unlisted:
            self.files.manifest.increments.append(self.writer.current)
            self.files.save_manifest()
        base = self.files.manifest.next_base(self.state.config.aof_use_rdb_preamble)
        log.info("Background append only file rewriting started")
        self.rewriter.running = Rewrite(self.files, base, self.writer.current, self.rewritten, now_ms)
        self.state.wake(self._job)
        self.is_rewriting = True

    def rewritten(self, rewrite: Rewrite, error: str, now_ms: int) -> None:
        """Put the new base file into the manifest. After an error, keep the old files."""
        if rewrite is not self.rewriter.running:
            return
        self.rewriter.running = None
        self.is_rewriting = False
        self.rewriter.duration_ms = now_ms - rewrite.started_ms
        self._rewrite_error = error
        if error:
            log.warning("Background AOF rewrite failed: %s", error)
            self.rewriter.note_failure(now_ms)
            return
        log.info("Background AOF rewrite finished successfully")
        self.rewriter.successes += 1
        self._base_offset = self._rewrite_offset
        self.files.peak.rewrite_succeeded()
        self.rewriter.failures = 0
        self.rewriter.is_ok = True
        self.files.is_base_unlisted = self.is_outdated()
        self.files.is_damaged = self._is_marked_outdated = False
        self.files.manifest.rebase(rewrite.base, rewrite.increment)
        self.files.size = self.files.base_size = rewrite.file.size_bytes + self.writer.current_bytes
        if self.files.stage == WAIT_REWRITE:
            self._start(now_ms)
        self.files.save_manifest()
        if self._is_new_mode:
            self._is_new_mode = False
            self.state.persistence.start_trial_saves()
        if self.state.config.appendonly != "yes":
            self.close(now_ms)  # BGREWRITEAOF with the AOF disabled
            self._stop()

    # CONFIG SET.

    def _apply_appendonly(self) -> str:
        self._is_switch_deferred = self.state.gates & GATE_LOADING != 0
        if self._is_switch_deferred:
            return ""
        if self.state.config.appendonly == "yes":
            if self.files.stage == OFF:
                self._is_new_mode = True
                self._start_first_rewrite()
        elif self.files.stage != OFF:
            self._leave_files(self._covers_dump())
            self.close(self.state.now_ms)
            self._stop()
            self.state.persistence.start_trial_saves()
        return ""

    def _covers_dump(self) -> bool:
        """Return whether the files on disk have every write that the RDB file has."""
        files = self.files
        is_unreliable = files.is_damaged or files.is_manifest_stale or self._is_marked_outdated
        is_complete = files.stage == ON and not is_unreliable and not self.writer.is_suspended
        return is_complete and self._dump_offset <= max(self._base_offset, self.writer.written_offset)

    def _leave_files(self, covers_dump: bool) -> None:
        manifest = self.files.manifest
        if self.state.config.await_role and (manifest.file_names() or manifest.history):
            self._leftover = Leftover(self.files, covers_dump)

    def _start_first_rewrite(self) -> None:
        """Enable the AOF on a running server. The first base file replaces any existing files."""
        self.files.stage, self._leftover = WAIT_REWRITE, None
        self.files.data_directory = self.state.config.dir
        self.files.manifest = self.files.manifest.successor()
        self.needs_stream = True
        self.state.replication.aof_started()
        self.schedule()

    def _stop(self) -> None:
        if self.is_on:
            self.changes_at_stop = self.state.dispatcher.elements_changed
        self.rewriter.cancel()
        self.writer.current = None
        self.writer.drop_pending()
        self.is_dirty = self.is_on = self.needs_stream = self._is_new_mode = False
        self.rewriter.is_scheduled = False
        self.files.stage = OFF
        self.synced_offset = -1
        self.files.error = self._rewrite_error = ""
        self.state.persistence.refresh_gate()

    def _apply_appendfsync(self) -> str:
        if (
            self.state.config.appendfsync == "always"
            and self.files.stage == ON
            and self.writer.current is not None
        ):
            self.writer.flush_all(True)  # fsync the writes that were acknowledged under the weaker policy
        return ""

    # Full syncs.

    def full_sync_started(self) -> None:
        """Leave the files unchanged while a full sync replaces the dataset.

        That includes an AOF that is enabled meanwhile, whose base file would have the old dataset.
        """
        self.writer.is_suspended = True
        if self.files.stage != OFF:
            self.rewriter.cancel()

    def full_sync_ended(self, is_installed: bool) -> None:
        """Resume appending, or start a new AOF if the dataset was replaced."""
        if not self.writer.is_suspended:
            return
        self.writer.is_suspended = False
        if self.files.stage == WAIT_REWRITE or (is_installed and self.files.stage == ON):
            if self.files.stage == ON:
                self.writer.close_current()
            else:
                self.writer.forget_increment()
            self.is_on = False
            self._start_first_rewrite()

    # Shutdown.

    def close(self, now_ms: int) -> None:
        """Write, fsync and close the current file."""
        if self.files.stage == ON and self.writer.current is not None:
            self.state.replication.before_flush(now_ms)
            if self.writer.pending:
                self.writer.flush_all(True)
            log.info("Calling fsync() on the AOF file.")
            self.writer.close_current()
