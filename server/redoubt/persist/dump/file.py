"""Implements `PersistenceHook`: loads dump.rdb at startup, and saves it on request, at save points and at
exit.

SAVE and shutdown write synchronously from a generator, so memory stays bounded. BGSAVE and save points use
`redoubt.persist.dump.background`. Only one background save runs at a time, and a synchronous save cancels it.

A file that cannot be loaded exits the process. If the server ran with partial data, its replicas and its next
save would destroy the rest. Source: the persistence page of the Redis documentation.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from redoubt.command_table.gates import GATE_DISK, GATE_LOADING
from redoubt.hooks.persistence import PersistenceHook
from redoubt.interfaces import NO_SUCH_FILE, FileJob, ReadFile, SaveFile
from redoubt.persist.codec.constants import CorruptFile
from redoubt.persist.dump.background import CANCELLED, BackgroundSave, ForkedSave, SlicedSave
from redoubt.persist.rdb.loader import DatasetLoader
from redoubt.persist.rdb.pacing import DatasetTooLarge, load_chunk
from redoubt.persist.rdb.reader import RdbReader
from redoubt.persist.replay.errors import exit_after_load
from redoubt.persist.snapshot.forkless import begin_snapshot, drained
from redoubt.resp.replies import CommandError
from redoubt.state.scheduler import Backlog

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")

# Redis: CONFIG_BGSAVE_RETRY_DELAY. The delay before a failed save is retried.
RETRY_DELAY_MS: Final = 5000
# Only the second save shows that the volume has room for a snapshot beside the previous one.
TRIAL_SAVES: Final = 2


class DumpFile(PersistenceHook):
    """The RDB file of one server."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self.loading: Load | None = None
        self.background: BackgroundSave | None = None
        # A background save starts at the next tick that allows one.
        self.is_scheduled = False
        # Synchronous saves that wait for the background save's fsync and rename.
        self.waiting: list[tuple[FileJob, bool]] = []
        # The clients that wait for the running DEBUG RELOAD. Empty if no reload is running.
        self.reload_waiters: list[FileJob] = []
        # LASTSAVE. As in Redis, startup counts as a save.
        self._job = state.scheduler.register("save", self._write_slice)
        self.saved_ms = state.now_ms
        self.changes_saved = 0
        # Swept keys count towards the save points, but are no writes that a crash could lose.
        self._swept = self._swept_saved = self._swept_at_save = 0
        self.saves = 0
        self.save_error = ""  # why the last background save failed
        self.consecutive_failures = 0
        self.tried_ms = 0
        self.background_duration_ms = -1
        # The number of forks, the last fork's duration, and the last save's copy-on-write size.
        self.forks = 0
        self.fork_duration_us = 0
        self.copied_bytes = 0
        self.keys_loaded = 0
        self.keys_expired_at_load = 0
        self._trial_saves = 0  # The saves that remain to show that the volume holds the snapshots.
        self._has_trial_failed = False  # One of those saves has failed, and none has succeeded since.
        self._has_save_points = bool(state.config.save)
        for name in ("save", "stop-writes-on-bgsave-error"):
            state.config.on_change(name, self._apply_config)

    def _apply_config(self) -> str:
        config = self.state.config
        had_save_points, self._has_save_points = self._has_save_points, bool(config.save)
        # A new AOF begins the trial when it has its first file.
        if had_save_points != self._has_save_points and config.appendonly != "yes":
            self.start_trial_saves()
        self.refresh_gate()
        return ""

    def path(self) -> str:
        return f"{self.state.config.dir}/{self.state.config.dbfilename}"

    def changes(self) -> int:
        """Return the number of changes since the last successful save."""
        return self.changes_made() - self.changes_saved + self._swept - self._swept_saved

    def note_swept(self, count: int) -> None:
        self._swept += count

    def changes_made(self) -> int:
        """Return the number of elements that commands have changed since startup, as Redis counts them."""
        return self.state.dispatcher.elements_changed

    def load(self, now_ms: int) -> None:
        """Start loading the file, if it exists. Data commands are refused until the load ends."""
        state = self.state
        self.loading = Load(self, now_ms)
        state.set_gate(GATE_LOADING, True)
        state.effects.append(ReadFile(self.loading, self.path()))

    def loaded(self, loader: DatasetLoader, now_ms: int) -> None:
        """Finish the load: accept commands, restore the replication position, and start the AOF."""
        self.loading = None
        self.keys_loaded = loader.keys_loaded
        self.keys_expired_at_load = loader.keys_expired
        self.changes_saved = self.changes_made()
        self.state.set_gate(GATE_LOADING, False)
        self.state.replication.restore(loader.fields, now_ms)
        self._propagate_dropped(loader, now_ms)
        self.state.log.dataset_loaded(now_ms)

    def _propagate_dropped(self, loader: DatasetLoader, now_ms: int) -> None:
        """Append a DEL for each key that expired in the file, so that a partial resync stays exact."""
        replication = self.state.replication
        if replication.is_feeding:
            for database, key in loader.dropped:
                replication.feed_incidental(database, [b"DEL", key])
            replication.before_flush(now_ms)
        loader.dropped = []

    def loaded_from_aof(self, keys_loaded: int, now_ms: int) -> None:
        """Record that the dataset was loaded from the AOF."""
        self.keys_loaded = keys_loaded
        self.changes_saved = self.changes_made()

    def is_saving(self) -> bool:
        return self.background is not None

    def require_dataset(self) -> None:
        """Refuse a command that would overwrite the only copy of the data with an empty file."""
        if self.state.replication.is_dataset_dropped:
            raise CommandError(
                b"ERR A full sync has dropped the dataset. The RDB file is kept until a full sync completes."
            )

    def save(self, job: FileJob, now_ms: int, is_latest: bool = False) -> None:
        """Write the whole dataset at the end of this iteration, and report the outcome to `job`.

        The file contains the dataset of this moment, or with `is_latest` that of the iteration's end. A
        running background save is cancelled. If that save is already in its fsync, this save waits, because
        the older file could otherwise be renamed last.
        """
        if self.background is not None and self.background.is_written():
            self.waiting.append((job, is_latest))
            return
        self.give_up_background()
        save, self._swept_at_save = ForegroundSave(self, job), self._swept
        chunks = latest(self.state) if is_latest else drained(begin_snapshot(self.state, has_imports=True))
        syncs_early = self.state.config.rdb_save_incremental_fsync
        self.state.effects.append(SaveFile(save, self.path(), chunks, True, syncs_early))

    def save_in_background(self, now_ms: int) -> bool:
        """Start a background save. Return False if one is already running."""
        if self.background is not None:
            return False
        self.tried_ms = now_ms
        self.is_scheduled = False
        self._swept_at_save = self._swept
        if self.state.config.snapshot_mode == "fork":
            self.background = ForkedSave(
                self.state, self.path(), self.background_ended, self.note_fork, now_ms
            )
        else:
            self.background = SlicedSave(self.state, self.path(), self.background_ended, now_ms)
            self.state.wake(self._job)
        return True

    def save_soon(self, now_ms: int) -> None:
        """Start a background save now, or as soon as one is allowed."""
        self.is_scheduled = True
        self.tick(now_ms)

    def outdate_file(self) -> None:
        if self.state.config.save and self.state.config.appendonly != "yes":
            self.is_scheduled = True

    def start_trial_saves(self) -> None:
        if self.state.config.await_role:
            self.set_save_error("")  # An error with the previous mode or dataset says nothing now.
            self._schedule_trial(TRIAL_SAVES)

    def is_on_trial(self) -> bool:
        return self._trial_saves > 0 and (self.is_scheduled or self.is_saving())

    def _schedule_trial(self, saves: int) -> None:
        self._trial_saves = saves if self.state.config.save else 0
        self.is_scheduled = self.is_scheduled or self._trial_saves > 0

    def save_status(self) -> list[tuple[str, str | int]]:
        return [
            ("saves", self.saves),
            ("saving", int(self.is_scheduled or self.is_saving())),
            ("rdb-pending", int(self.is_on_trial())),
            ("rdb-error", self.save_error if self._has_trial_failed else ""),
        ]

    def background_ended(self, save: BackgroundSave, error: str, now_ms: int) -> None:
        """Record the outcome of a background save, unless the save was cancelled earlier."""
        if self.background is not save:
            return
        self.background, save.error = None, error
        self.background_duration_ms = now_ms - save.started_ms
        self.copied_bytes = save.private_bytes_max if isinstance(save, ForkedSave) else 0
        if error == CANCELLED:
            log.warning("Background saving %s", error)
        elif error and self.state.log.make_room(error, self.path()):
            self.is_scheduled = True
        elif error:
            log.warning("Background saving error: %s", error)
            self.set_save_error(error)
        else:
            log.info("Background saving terminated with success")
            self.saved(save.changes_made, now_ms)
        waiting, self.waiting = self.waiting, []
        for job, is_latest in waiting:
            self.save(job, now_ms, is_latest)

    def note_fork(self, duration_us: int) -> None:
        self.forks += 1
        self.fork_duration_us = duration_us

    def give_up_background(self) -> None:
        """Cancel any running background save."""
        if self.background is not None:
            self.background.give_up()
            self.background = None

    def cancel_background(self, now_ms: int) -> bool:
        """Cancel the background save, and start the saves that waited for it. Return False if none ran.

        A save that a thread is already syncing counts as done, because the next save would reuse its file.
        """
        save = self.background
        if save is None or save.is_written():
            return False
        save.give_up()
        self.background_ended(save, CANCELLED, now_ms)
        return True

    def saved(self, changes_made: int, now_ms: int) -> None:
        """Record a successful save that includes the first `changes_made` changes."""
        self.saved_ms = now_ms
        self.changes_saved, self._swept_saved = changes_made, self._swept_at_save
        self.saves += 1
        self.state.log.snapshot_saved(changes_made)
        self._schedule_trial(max(0, self._trial_saves - 1))
        self.set_save_error("")

    def set_save_error(self, error: str) -> None:
        """Record the last save's error, and update the disk gate."""
        self.save_error = error
        self._has_trial_failed = bool(error) and (self._has_trial_failed or self._trial_saves > 0)
        if error:
            self._trial_saves = 0
        self.consecutive_failures = self.consecutive_failures + 1 if error else 0
        self.refresh_gate()

    def disk_refusal(self) -> str:
        """Return the AOF's disk error. Empty if only RDB saves are failing."""
        return self.state.log.write_error()

    def write_error(self) -> str:
        """Return the error of the AOF or of the last background save, or an empty string."""
        return self.state.log.write_error() or self.save_error

    def refresh_gate(self) -> None:
        """Refuse writes during an AOF error, and after a failed save with stop-writes-on-bgsave-error."""
        config = self.state.config
        refuses = bool(self.save_error) and config.stop_writes_on_bgsave_error and bool(config.save)
        refuses = refuses or bool(self.state.log.write_error())
        if refuses != bool(self.state.gates & GATE_DISK):
            self.state.set_gate(GATE_DISK, refuses)

    def fork_stats(self) -> tuple[int, int]:
        return (self.forks, self.fork_duration_us)

    def saves_at_exit(self) -> bool:
        """Return whether save points are configured and the load has finished."""
        return bool(self.state.config.save) and self.loading is None

    def tick(self, now_ms: int) -> None:
        """Advance the running save, or start a save that is due."""
        if self.background is not None:
            self.state.wake(self._job)
        elif self._must_not_save() or not self.may_try(now_ms):
            return
        elif self.is_due(now_ms):
            log.info("%d changes. Saving...", self.changes())
            self.save_in_background(now_ms)
        elif self.is_scheduled:
            self.save_in_background(now_ms)

    def _must_not_save(self) -> bool:
        """Return whether a rewrite is running, or the dataset is incomplete and would replace a good file."""
        state = self.state
        return (
            state.log.is_rewriting or state.gates & GATE_LOADING != 0 or state.replication.is_dataset_dropped
        )

    def _write_slice(self) -> Backlog:
        return Backlog.NONE if self.background is None else self.background.advance()

    def may_try(self, now_ms: int) -> bool:
        """Return whether the retry delay after a failed save has passed."""
        return not self.save_error or now_ms - self.tried_ms >= RETRY_DELAY_MS

    def is_due(self, now_ms: int) -> bool:
        """Return whether a save point is reached, or a failed save is blocking writes.

        Blocked writes never reach a save point, so one failed BGSAVE would otherwise block them forever.
        """
        if self.state.gates & GATE_DISK and self.save_error:
            return True
        points = self.state.config.save
        changes = self.changes()
        elapsed_ms = now_ms - self.saved_ms
        return any(changes >= count and elapsed_ms > seconds * 1000 for seconds, count in points)


class Load(FileJob):
    """Loads the RDB file at startup."""

    def __init__(self, dump: DumpFile, now_ms: int) -> None:
        self.dump = dump
        self.started_ms = now_ms
        self.has_failed = False
        self.size_bytes = 0
        state = dump.state
        config = state.config
        keeps_expired = state.replication.is_replica or config.cluster_enabled or config.import_mode
        self.loader = DatasetLoader(state.keyspaces, 0 if keeps_expired else state.unix_of(now_ms), state)
        self.reader = RdbReader(
            dump.path(), self.loader, len(state.keyspaces), config.stored_bulk_len, state.limits
        )

    def began(self, size_bytes: int) -> None:
        self.size_bytes = size_bytes

    def chunk(self, data: bytes, now_ms: int) -> None:
        if self.has_failed or self.reader.is_done:
            return
        try:
            load_chunk(self.reader, data, self.dump.state.memory)
        except DatasetTooLarge as excess:
            self.fail(str(excess))
        except CorruptFile as corrupt:
            self.fail(corrupt)

    def done(self, error: str, now_ms: int) -> None:
        """Finish the load. A missing file is an empty dataset, and any other error exits the process."""
        if self.has_failed:
            return
        if error and error != NO_SUCH_FILE:
            self.fail(f"{self.dump.path()}: {error}")
            return
        if not error:
            try:
                self.reader.finish()
            except CorruptFile as corrupt:
                self.fail(corrupt)
                return
            problem = self.dump.state.scripting.install_libraries(self.loader.functions)
            problem = problem or self.dump.state.search.install_catalog(self.loader.catalog)
            if problem:
                self.fail(problem)
                return
            self.dump.state.search.dataset_loaded(self.loader.keys_checksum())
            count = self.loader.keys_loaded
            log.info("DB loaded from disk: %d keys in %d ms", count, now_ms - self.started_ms)
        self.dump.loaded(self.loader, now_ms)

    def fail(self, reason: str | CorruptFile) -> None:
        """Exit, so that a partial dataset cannot overwrite the file."""
        self.has_failed = True
        self.dump.state.effects.append(exit_after_load(reason))


def latest(state: ServerState) -> Iterator[bytes]:
    """Yield the dataset as it is when the first chunk is requested."""
    yield from drained(begin_snapshot(state, has_imports=True))


class ForegroundSave(FileJob):
    """A synchronous save."""

    def __init__(self, dump: DumpFile, job: FileJob) -> None:
        self.dump = dump
        self.job = job
        self.changes_made = dump.changes_made()

    def done(self, error: str, now_ms: int) -> None:
        if error:
            log.warning("Error saving the DB: %s", error)
        else:
            log.info("DB saved on disk")
            self.dump.saved(self.changes_made, now_ms)
        self.job.done(error, now_ms)
