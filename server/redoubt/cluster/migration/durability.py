"""Make the keys of a slot import durable before the source gives them up, for `target.py`.

The source may have saved these keys long ago, and deletes them right after the transfer. The target therefore
fsyncs its AOF, or writes an RDB file that includes the hidden keys, before the source pauses its writers. A
node that loads such a file without owning the slots sweeps the keys.

Replicas, and the target of an older source, save right after the transfer instead. A replica's files include
the hidden keys from the same offset as its master's. After a crash of the shard, the newest file wins.
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.migration.staging import BrokenImport, Staging
from redoubt.persist.dump.background import CANCELLED, BackgroundSave
from redoubt.persist.dump.file import DumpFile
from redoubt.state.server import ServerState

# The capability to wait until the target has saved the snapshot, and the message that ends the wait.
SAVED: Final = b"SAVED"
# Tells the replicas that the master's files now include the hidden keys. An older replica ignores it.
SAVING: Final = b"SAVING"


class ImportSave:
    """The progress of one import towards the disk."""

    def __init__(self, state: ServerState, staging: Staging) -> None:
        dump = state.persistence
        assert isinstance(dump, DumpFile)
        self.state = state
        self.dump = dump
        self.staging = staging
        # From now on, RDB files include the hidden keys.
        self.has_begun = False
        self._offset = 0
        self._changes_at_begin = 0
        # The save that was already running at the beginning, and the first save after that one.
        self._older: BackgroundSave | None = None
        self._save: BackgroundSave | None = None
        self._is_in_file = False

    def begin(self) -> None:
        """Include the hidden keys in the next RDB files."""
        self.has_begun = True
        self._offset, self._changes_at_begin = self.state.replication.offset, self.staging.change_count
        self._older = self.dump.background

    def advance(self, now_ms: int) -> bool:
        """Return whether the keys are as durable as the configuration promises. May raise BrokenImport.

        The snapshot must be complete, and the old keys of its slots must be gone.
        """
        state, log = self.state, self.state.log
        if not self.has_begun:
            self.begin()
            log.sync_soon()
        if not log.is_on:
            return not state.config.save or self._has_saved(now_ms)
        if log.write_error():
            raise BrokenImport(f"The target cannot write its AOF: {log.write_error()}")
        return state.config.appendfsync == "no" or log.synced_offset >= self._offset

    def _has_saved(self, now_ms: int) -> bool:
        dump, save = self.dump, self._save
        if save is None or (save is not dump.background and save.error in (None, CANCELLED)):
            if dump.background is None:
                dump.save_soon(now_ms)
            self._save = None if dump.background is self._older else dump.background
            return False
        if save.error:
            raise BrokenImport(f"The target cannot save the keys: {save.error}")
        self._is_in_file = save.error is not None
        return self._is_in_file

    def before_install(self) -> None:
        """Count the changes that the RDB file lacks, and schedule a save if the file lacks the keys."""
        dump, running = self.dump, self.dump.background
        unsaved = self.staging.change_count - (self._changes_at_begin if self._is_in_file else 0)
        self.state.dispatcher.elements_changed += unsaved
        if self.has_begun and running is not None and running is not self._older and not running.is_written():
            dump.give_up_background()  # Its walk cannot follow the keys into the visible databases.
            dump.is_scheduled = True
        elif not self._is_in_file:
            dump.outdate_file()  # Even without new keys, the file may have old keys of the slots.
