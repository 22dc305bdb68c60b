"""Saves a former master's dataset as `diverged-<epoch>.rdb` before a full sync replaces it.

A partitioned master may have accepted writes that the promoted replica never saw. When the former master
returns as a replica, a full sync would destroy those writes. The dataset is therefore saved first, in time
slices, while the full sync waits.

Only one file is kept. Its name has the config epoch under which the data was written, its size is limited by
diverged-file-max-size, and REDOUBT STATUS reports it. This applies only in cluster mode.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.interfaces import FileJob, RemoveFile, WriteFile
from redoubt.persist.snapshot.forkless import begin_snapshot
from redoubt.persist.snapshot.sliced_file import is_disk_behind

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")

PREFIX: Final = "diverged-"
SUFFIX: Final = ".rdb"


class DivergedFileScan(FileJob):
    """Scans for the files of earlier processes at startup. Reports the newest and removes the others."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self._names: dict[int, str] = {}

    def chunk(self, data: bytes, now_ms: int) -> None:
        """Record one file name."""
        name = data.decode("utf-8", "surrogateescape")
        digits = name[len(PREFIX) : -len(SUFFIX)]
        if name.startswith(PREFIX) and name.endswith(SUFFIX) and digits.isdigit():
            self._names[int(digits)] = name

    def done(self, error: str, now_ms: int) -> None:
        """Keep only the file with the highest epoch."""
        names = [self._names[epoch] for epoch in sorted(self._names)]
        for name in names[:-1]:
            self.state.effects.append(RemoveFile(f"{self.state.config.dir}/{name}"))
        if names:
            self.state.replication.diverged = names[-1]


class DivergedSave(FileJob):
    """Writes one diverged dataset."""

    def __init__(self, state: ServerState, epoch: int, on_done: Callable[[str, int], None]) -> None:
        """`on_done` receives the file name, or an empty string on failure, and the time."""
        self.state = state
        self.name = f"{PREFIX}{epoch}{SUFFIX}"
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
            self.on_done(self.name, now_ms)
