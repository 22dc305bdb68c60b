"""Remember across a restart that this master has acknowledged a write which a replica did not confirm.

A restarted server cannot tell which of its last writes were only in transit, and its files may lack them
altogether. While a replica is more than IN_TRANSIT_MS behind, the master therefore keeps the position of a
write of that age in a small file. If the server later follows a master that lacks the write, the loss is
certain. Without the file, every write that is older had reached all replicas.

The report of a loss is only in memory. The file therefore stays until the operator has read the report, so
that a server which crashes first reports the loss again.

No client waits for the file, and a healthy shard has none. Only managed mode uses it.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.config.safety_timers import IN_TRANSIT_MS
from redoubt.interfaces import FileJob, ReadFile, RemoveFile, WriteFile
from redoubt.replication.history import History, Point, Verdict, parse_history
from redoubt.state.server import ServerState

FILE_NAME: Final = "unreplicated-write.conf"
# The age of the stored position adds to the time in which a lost write counts as in transit, so
# this interval must stay well below IN_TRANSIT_MS.
REFRESH_MS: Final = IN_TRANSIT_MS // 8
log = logging.getLogger("redoubt")


class UnreplicatedWrite(FileJob):
    """The position in the file. This job reads the file once, and later writes it."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self.point: Point | None = None
        self._text = b""
        self._is_busy = False
        self._is_lost = False  # The write is missing, and nobody has read the report yet.
        self._written_ms = 0

    def read(self) -> None:
        self._is_busy = True
        self.state.request(ReadFile(self, self._path()))

    def keep(self, point: Point, now_ms: int) -> None:
        """Store a later position, unless the last one is still recent or waits for the disk."""
        is_due = self.point is None or now_ms - self._written_ms >= REFRESH_MS
        if is_due and not self._is_busy and (self.point is None or point.text() != self.point.text()):
            self.point, self._written_ms, self._is_busy, self._is_lost = point, now_ms, True, False
            self.state.request(WriteFile(self, self._path(), [point.text().encode() + b"\n"], is_last=True))

    def settle(self, history: History) -> bool:
        """Compare the write with a new master's history. Return whether a new loss must be reported."""
        if self._is_lost:
            return False
        self._is_lost = self.point is not None and history.judge(self.point) is Verdict.LACKS
        if not self._is_lost:
            self.forget()
        return self._is_lost

    def report_was_read(self) -> None:
        if self._is_lost:
            self.forget()

    def forget(self) -> None:
        """Drop the position, because all replicas have the write or its loss has been reported."""
        if self.point is not None:
            self.point, self._is_lost = None, False
            if not self._is_busy:
                self.state.request(RemoveFile(self._path()))

    def chunk(self, data: bytes, now_ms: int) -> None:
        self._text += data

    def done(self, error: str, now_ms: int) -> None:
        self._is_busy = False
        if not self._written_ms:
            ends = parse_history(self._text.decode("latin-1").strip()).ends
            self.point = ends[0] if ends else None
        elif error:
            log.warning("Cannot write %s, so a restart may not report lost writes: %s", FILE_NAME, error)
        elif self.point is None:
            self.state.request(RemoveFile(self._path()))

    def _path(self) -> str:
        return f"{self.state.config.dir}/{FILE_NAME}"
