"""DEBUG RELOAD: saves, flushes and reloads the dataset of a running server.

NOSAVE loads the existing file. NOFLUSH keeps the keys in memory, and keys from the file replace keys with the
same name (MERGE). Data commands get LOADING errors meanwhile. Nothing is propagated, and the replication
offset does not change. As in Redis, a corrupt file leaves a partial dataset, because this is a testing tool.

Source: Redis's DEBUG HELP.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from redoubt.command_table.gates import GATE_LOADING
from redoubt.interfaces import FileJob, ReadFile
from redoubt.persist.codec.constants import CorruptFile
from redoubt.persist.rdb.loader import DatasetLoader
from redoubt.persist.rdb.pacing import DatasetTooLarge, load_chunk
from redoubt.persist.rdb.reader import RdbReader
from redoubt.persist.replay.errors import exit_after_load

if TYPE_CHECKING:
    from redoubt.persist.dump.file import DumpFile

log = logging.getLogger("redoubt")


class Reload(FileJob):
    """One running reload, which reports its outcome to `DumpFile.reload_waiters`."""

    def __init__(self, dump: DumpFile, report: FileJob, keeps_data: bool) -> None:
        self.dump = dump
        dump.reload_waiters = [report]
        self.keeps_data = keeps_data
        self.is_loading = False
        self.error = ""
        state = dump.state
        self.loader = DatasetLoader(state.keyspaces, 0, state)
        self.loader.replaces = keeps_data
        config = state.config
        databases = len(state.keyspaces)
        self.reader = RdbReader(dump.path(), self.loader, databases, config.stored_bulk_len, state.limits)

    def load(self) -> None:
        """Start reading the file."""
        state = self.dump.state
        state.set_gate(GATE_LOADING, True)
        state.effects.append(ReadFile(self, self.dump.path()))
        self.is_loading = True

    def chunk(self, data: bytes, now_ms: int) -> None:
        """Load one chunk. The dataset is flushed before the first chunk."""
        self.empty()
        if self.error or self.reader.is_done:
            return
        try:
            load_chunk(self.reader, data, self.dump.state.memory)
        except DatasetTooLarge as excess:  # The next save would replace the file with a part of its keys.
            self.error = str(excess)
            self.dump.state.effects.append(exit_after_load(self.error))
        except CorruptFile as corrupt:
            self.error = str(corrupt)

    def done(self, error: str, now_ms: int) -> None:
        """Start the load after the save, or finish the reload after the load."""
        if not self.is_loading:
            if error:
                self.end(error, now_ms)
            else:
                self.load()
            return
        self.empty()
        state = self.dump.state
        state.set_gate(GATE_LOADING, False)
        self.dump.changes_saved = self.dump.changes_made()
        self.end(error or self.error or self.completed(), now_ms)

    def end(self, error: str, now_ms: int) -> None:
        reports, self.dump.reload_waiters = self.dump.reload_waiters, []
        for report in reports:
            report.done(error, now_ms)

    def empty(self) -> None:
        """Flush the dataset once, unless it is to be kept."""
        if not self.keeps_data:
            self.keeps_data = True
            for keyspace in self.dump.state.keyspaces:
                keyspace.flush()

    def completed(self) -> str:
        """Check that the file is complete, and install its functions and indexes. Return any error text."""
        try:
            self.reader.finish()
        except CorruptFile as corrupt:
            return str(corrupt)
        log.warning("DB reloaded by DEBUG RELOAD")
        problem = self.dump.state.scripting.install_libraries(self.loader.functions)
        return problem or self.dump.state.search.install_catalog(self.loader.catalog)
