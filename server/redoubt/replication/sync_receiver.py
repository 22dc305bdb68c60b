"""The replica's side of a full sync: loads the snapshot next to the old dataset, and then swaps the two.

The payload starts with `$EOF:` and a 40-byte mark that also ends it, or with `$` and its size. Empty lines
before the payload are keepalives. The payload is parsed into new databases as it arrives, in bounded steps
and without a temporary file. The old dataset stays readable, and survives if the master dies during the sync.

If both datasets together exceed maxmemory or approach the hard limit, the old dataset is dropped early. Its
files stay on disk until the new dataset is complete (`ReplicationHook.is_dataset_dropped`). Near the hard
limit, loading waits for memory to be freed, and finally fails.

Source: Redis `src/replication.c` (readSyncBulkPayload).
"""

from __future__ import annotations

import logging
from functools import partial
from typing import TYPE_CHECKING, Final

from redoubt.command_table.gates import GATE_LOADING
from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.memory import used_memory
from redoubt.data.time_slice import TimeSlice
from redoubt.maintenance.memory.levels import Levels
from redoubt.persist.codec.constants import CorruptFile
from redoubt.persist.rdb.loader import DatasetLoader
from redoubt.persist.rdb.reader import RdbReader

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")

# The bytes loaded between two clock readings, and the most portions in one step.
PORTION_BYTES: Final = 2048
PORTIONS_MAX: Final = 512
# A client may wait for two steps: one after a read and one in a tick.
STEP_US: Final = 1_000
BUSY_STEP_US: Final = 500
# Redis never sends a longer line before the payload.
HEADER_BYTES_MAX: Final = 1024
MARK_BYTES: Final = 40
# How long loading waits at the hard limit for the heap to be compacted. The master waits twice as long.
STARVED_MS_MAX: Final = 5_000


class DoesNotFit(Exception):
    """The new dataset alone exceeds the hard limit."""


class SyncReceiver:
    """One incoming full sync."""

    def __init__(self, state: ServerState, source: str, replid: str, offset: int) -> None:
        self.state = state
        self.source = source
        self.replid = replid
        self.offset = offset
        self.started_ms = state.now_ms
        self.received_bytes = 0
        self.is_done = False
        # -1 if a mark ends the payload.
        self.size_bytes = -1
        self.keyspaces = [
            Keyspace(keyspace.database, state.random, keyspace.is_cluster, state.limits.compression)
            for keyspace in state.keyspaces
        ]
        for keyspace, new in zip(state.keyspaces, self.keyspaces, strict=True):
            new.track(keyspace.tracking, is_staging=True)
        # The old databases, if they were dropped early.
        self.garbage: list[Keyspace] = []
        self._has_dropped_old = False
        # When loading last had enough memory, or memory was being freed.
        self._fitted_ms = state.now_ms
        self.loader = DatasetLoader(self.keyspaces, 0, state)
        self.reader = RdbReader(
            source, self.loader, len(state.keyspaces), state.config.stored_bulk_len, state.limits
        )
        self._commands = state.statistics.commands_processed
        self._mark = b""
        self._has_header = False
        # Input that is not RDB data: the incomplete header, or the bytes after the snapshot.
        self._rest = b""
        if not any(len(keyspace) for keyspace in state.keyspaces):
            # There is no old dataset to serve reads from.
            state.set_gate(GATE_LOADING, True)

    def feed(self, data: bytes) -> None:
        """Buffer input. Raise CorruptFile if the header is invalid."""
        self.received_bytes += len(data)
        if self._has_header and not self.reader.is_done:
            self.reader.feed(data)
            return
        self._rest += data
        if not self._has_header:
            self._read_header()

    def advance(self, is_freeing: bool = False) -> bool:
        """Load one bounded step, and return whether more input is buffered. Raise CorruptFile or DoesNotFit.

        `is_freeing` means that an old dataset is still being freed.
        """
        if not self._has_header or self.is_done:
            return False
        if not self.reader.is_done:
            if not self._has_memory(is_freeing):
                return True
            has_more = self._load_step()
            if (
                0
                < self.state.config.maxmemory
                < used_memory(self.state.keyspaces) + used_memory(self.keyspaces)
            ):
                self._drop_old("maxmemory")
            if not self.reader.is_done:
                return has_more
            self._rest = self.reader.rest()
        self._read_end()
        if self.is_done:
            problem = self.state.scripting.install_libraries(self.loader.functions)
            if problem:
                read_bytes = self.reader.offset()
                raise CorruptFile(self.source, read_bytes, "valid function libraries", problem)
            problem = self.state.search.install_catalog(self.loader.catalog)
            if problem:
                raise CorruptFile(self.source, self.reader.offset(), "valid search indexes", problem)
        return False

    def _load_step(self) -> bool:
        """Load for one time slice, and return whether more input is buffered."""
        clock_us = self.state.latency.clock_us
        commands = self.state.statistics.commands_processed
        time_slice = TimeSlice(clock_us, STEP_US if commands == self._commands else BUSY_STEP_US)
        self._commands = commands
        return time_slice.repeat(partial(self.reader.advance, PORTION_BYTES), PORTIONS_MAX)

    def rest(self) -> bytes:
        """Remove and return the stream bytes that followed the snapshot."""
        rest, self._rest = self._rest, b""
        return rest

    def install(self) -> list[Keyspace]:
        """Swap in the new dataset, and return the databases to free."""
        for keyspace, new in zip(self.state.keyspaces, self.keyspaces, strict=True):
            keyspace.swap(new)
        self.state.search.dataset_loaded(self.loader.keys_checksum())
        self._end_loading()
        return self.keyspaces + self.garbage

    def abandon(self) -> list[Keyspace]:
        """Abandon the sync, and return the databases to free."""
        self.reader.give_up(self.keyspaces[0].discarded)
        self._end_loading()
        return self.keyspaces + self.garbage

    def take_garbage(self) -> list[Keyspace]:
        """Remove and return the databases that can already be freed."""
        garbage, self.garbage = self.garbage, []
        return garbage

    def _end_loading(self) -> None:
        if self.state.gates & GATE_LOADING:
            self.state.set_gate(GATE_LOADING, False)

    def _read_header(self) -> None:
        rest = self._rest.lstrip(b"\r\n")
        end = rest.find(b"\n")
        if end < 0:
            if len(rest) > HEADER_BYTES_MAX:
                raise CorruptFile(self.source, 0, "the size of a full sync", repr(rest[:40]))
            self._rest = rest
            return
        line = rest[:end].rstrip(b"\r")
        if line.startswith(b"$EOF:") and len(line) == 5 + MARK_BYTES:
            self._mark = line[5:]
        elif line.startswith(b"$") and line[1:].isdigit():
            self.size_bytes = int(line[1:])
        else:
            raise CorruptFile(self.source, 0, "the size of a full sync", repr(line[:80]))
        self._has_header = True
        self._rest = b""
        if end + 1 < len(rest):
            self.reader.feed(rest[end + 1 :])

    def _read_end(self) -> None:
        """Verify the payload's size or end mark, once it has arrived."""
        if not self._mark:
            read_bytes = self.reader.offset()
            if read_bytes != self.size_bytes:
                raise CorruptFile(
                    self.source, read_bytes, f"the end at byte {self.size_bytes}", "the end of the RDB data"
                )
        else:
            if len(self._rest) < MARK_BYTES:
                return
            if self._rest[:MARK_BYTES] != self._mark:
                raise CorruptFile(self.source, self.reader.offset(), "the EOF marker", "other bytes")
            self._rest = self._rest[MARK_BYTES:]
        self.is_done = True

    def _has_memory(self, is_freeing: bool) -> bool:
        """Return whether the hard limit allows another step."""
        state = self.state
        if not state.memory.limit_bytes:
            return True
        levels = Levels(state.memory.limit_bytes)
        used_bytes = state.process.unreclaimable_bytes()
        if used_bytes > levels.work:
            is_freeing = self._drop_old("the memory limit") or is_freeing
        has_memory = used_bytes <= (levels.work if is_freeing else levels.critical - levels.step)
        if has_memory or is_freeing:
            self._fitted_ms = state.now_ms
        elif state.now_ms - self._fitted_ms > STARVED_MS_MAX:
            raise DoesNotFit(
                f"the master's dataset exceeds the memory limit of {state.memory.limit_bytes} bytes"
            )
        return has_memory and not state.memory.holds_writes

    def _drop_old(self, limit_name: str) -> bool:
        """Drop the old dataset if there is one, and return whether there was."""
        old = self.state.keyspaces
        if self._has_dropped_old or used_memory(old) == 0:
            return False
        self._has_dropped_old = self.state.replication.is_dataset_dropped = True
        log.warning(
            "Dropping the old dataset during the full sync: both datasets would exceed %s", limit_name
        )
        if self.state.memory.limit_bytes:  # A running save would keep the old dataset in memory.
            self.state.persistence.cancel_background(self.state.now_ms)
        for keyspace in old:
            emptied = Keyspace(keyspace.database, self.state.random, keyspace.is_cluster)
            keyspace.swap(emptied)
            self.garbage.append(emptied)
        self.state.set_gate(GATE_LOADING, True)
        return True
