"""Saves a dataset as `diverged-<epoch>.rdb` before a full sync replaces it with one that may not contain it.

A partitioned master may have accepted writes that the promoted replica never saw. When the former master
returns as a replica, a full sync would destroy those writes. The dataset is therefore saved first, in time
slices, while the full sync waits. This applies only in cluster mode.

The name has the config epoch under which the data was written, and a number if that name is taken. The server
deletes such a file only on request. The free disk space and diverged-file-max-size limit each new file.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.data.keyspace.memory import used_memory
from redoubt.interfaces import FileJob, FindFiles, RemoveFile, WriteFile
from redoubt.persist.snapshot.forkless import begin_snapshot
from redoubt.persist.snapshot.sliced_file import is_disk_behind

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")

PREFIX: Final = "diverged-"
NAME: Final = re.compile(r"diverged-([0-9]+)(?:-([0-9]+))?\.rdb")
# A directory without a volume shares the node's disk, whose free space is hardly a limit.
FILES_MAX: Final = 10
# The first file leaves room for a snapshot. Later files also leave room for the growth of an AOF.
FIRST_FILE_DIVISOR: Final = 2
LATER_FILE_DIVISOR: Final = 4
# How soon REDOUBT STATUS shows that a person has deleted a file.
SCAN_INTERVAL_MS: Final = 2_000
# How writes were lost, as REDOUBT STATUS reports it.
FULL_SYNC: Final = "full-sync"  # This server had them.
RESTART: Final = "restart"  # This server had them before it restarted.
PROMOTION: Final = "promotion"  # This server became a master without them.


class DivergedFiles(FileJob):
    """The diverged files of this node, oldest first, and the last loss of writes."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self.names: list[str] = []
        # When this process last gave up writes, and the file that has them, if any.
        self.discarded_ms = 0
        self.discarded_file = ""
        self.discarded_bytes = 0  # Of the replication stream. 0 if unknown.
        self.discarded_cause = ""
        self.in_window = ""  # The last file, if its own writes are within the window of loss_window.py.
        self._found: list[str] = []
        self._is_scanning = False
        self._scanned_ms = 0

    def free_name(self, epoch: int) -> str:
        """Return the name for the next file."""
        taken = [_order(name)[1] for name in self.names if _order(name)[0] == epoch]
        return f"{PREFIX}{epoch}-{max(taken) + 1}.rdb" if taken else f"{PREFIX}{epoch}.rdb"

    def room_bytes(self) -> int:
        """Return the disk space that the next file may take."""
        if len(self.names) >= FILES_MAX:
            return 0
        free_bytes = self.state.process.disk_free_bytes()
        if free_bytes < 0:
            return self.state.config.diverged_size_max
        return free_bytes // (LATER_FILE_DIVISOR if self.names else FIRST_FILE_DIVISOR)

    def is_full(self) -> bool:
        """Return whether the kept files may leave no room for another copy of the dataset."""
        return bool(self.names) and self.room_bytes() <= used_memory(self.state.keyspaces)

    def add(self, name: str) -> None:
        self.in_window = ""
        self._found.append(name)  # A running scan may have missed the file.
        self._list([*self.names, name])

    def remove(self, name: str) -> bool:
        """Delete a file. Return whether it is one of the diverged files."""
        if name not in self.names:
            return False
        log.warning("Deleting the diverged file %s on request", name)
        self.state.request(RemoveFile(f"{self.state.config.dir}/{name}"))
        self.scan()
        return True

    def note_loss(self, name: str, size_bytes: int = 0, cause: str = FULL_SYNC) -> None:
        """Record that writes leave the dataset. `name` is empty if no file has them."""
        self.discarded_ms, self.discarded_file = self.state.unix_ms(), name
        self.discarded_bytes, self.discarded_cause = size_bytes, cause

    def tick(self, now_ms: int) -> None:
        if self.names and not self._is_scanning and now_ms - self._scanned_ms >= SCAN_INTERVAL_MS:
            self.scan()

    def scan(self) -> None:
        """Start listing the data directory."""
        self._found, self._is_scanning = [], True
        self.state.request(FindFiles(self, self.state.config.dir, PREFIX))

    def chunk(self, data: bytes, now_ms: int) -> None:
        name = data.decode("latin-1")
        if NAME.fullmatch(name):
            self._found.append(name)

    def done(self, error: str, now_ms: int) -> None:
        self._is_scanning, self._scanned_ms = False, now_ms
        if not error:
            self._list(self._found)

    def _list(self, names: list[str]) -> None:
        self.names = sorted(dict.fromkeys(names), key=_order)
        self.state.replication.diverged = self.names[-1] if self.names else ""


def _order(name: str) -> tuple[int, int]:
    match = NAME.fullmatch(name)
    assert match is not None
    return int(match[1]), int(match[2] or "1")


class DivergedSave(FileJob):
    """Writes one diverged dataset."""

    def __init__(self, files: DivergedFiles, on_done: Callable[[str, int], None]) -> None:
        """`on_done` receives the file name, or an empty string on failure, and the time."""
        self.files = files
        self.state = state = files.state
        self.room_bytes = files.room_bytes()
        self.name = files.free_name(state.replication.data_epoch)
        self.path = f"{state.config.dir}/{self.name}"
        self.on_done = on_done
        self.snapshot = begin_snapshot(state, has_indexes=False)
        self.written_bytes = 0
        self.is_over = False

    def tick(self) -> None:
        """Write the next slice."""
        snapshot = self.snapshot
        if self.is_over or snapshot.is_done or is_disk_behind(self.state):
            return
        snapshot.write_slice(self.state.latency.clock_us)
        self.written_bytes += snapshot.pending_bytes
        limit = self.state.config.diverged_size_max
        if self.written_bytes > limit:
            self.give_up()
            self.end(f"its size exceeds diverged-file-max-size ({limit} bytes)", self.state.now_ms)
            return
        if self.written_bytes > self.room_bytes:
            self.give_up()
            self.end("no room is left. Delete older diverged files, or enlarge the disk", self.state.now_ms)
            return
        self.state.effects.append(WriteFile(self, self.path, snapshot.take(), snapshot.is_done))

    def done(self, error: str, now_ms: int) -> None:
        if not self.is_over:
            self.snapshot.give_up()
            self.end(error, now_ms)

    def give_up(self) -> None:
        """Stop, and remove the temporary file."""
        self.is_over = True
        self.snapshot.give_up()
        self.state.effects.append(RemoveFile(self.path, is_temporary=True))

    def end(self, error: str, now_ms: int) -> None:
        """Log and report the outcome."""
        self.is_over = True
        if error:
            log.warning("Cannot save the diverged dataset: %s", error)
            self.on_done("", now_ms)
        else:
            log.warning("Saved the diverged dataset as %s (%d bytes)", self.name, self.written_bytes)
            self.files.add(self.name)
            self.on_done(self.name, now_ms)
