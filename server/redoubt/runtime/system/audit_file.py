"""Writes the audit log from a thread of its own, so that a slow disk or reader never blocks the event loop.

The default destination is standard error. On standard output, the records would fill the pipe of a stalled
reader, and the next line of the server log would then block the event loop.

The two threads share only the queue and counters that have one writer each, so no lock is needed.
"""

from __future__ import annotations

import logging
import os
import select
import threading
import time
from queue import SimpleQueue
from typing import Final

from redoubt.hooks.audit import AuditSink
from redoubt.runtime.system.logfile import STANDARD_ERROR, is_same_file

log = logging.getLogger("redoubt")

# About 10,000 typical records. The last quarter is reserved for urgent records.
QUEUE_BYTES_MAX: Final = 2 * 1024 * 1024
ORDINARY_BYTES_MAX: Final = QUEUE_BYTES_MAX * 3 // 4
# The thread takes the GIL from the event loop for each write, so it collects records for this long.
BATCH_INTERVAL_S: Final = 0.02
# How long an exiting server waits for the queued records.
EXIT_WAIT_S: Final = 1.0


class AuditFile(AuditSink):
    """A bounded queue in front of a file or standard error. The thread starts with the first record."""

    def __init__(self, path: str) -> None:
        """Open the file, unless `path` is empty. Raises OSError."""
        super().__init__()
        self.path = path and os.path.abspath(path)
        self.descriptor = _open(self.path) if path else STANDARD_ERROR
        self.queue: SimpleQueue[bytes] = SimpleQueue()  # An empty item ends the thread.
        self.thread: threading.Thread | None = None
        # Only the event loop changes these.
        self.queued_bytes = 0
        self.refused_records = 0
        # Only the thread changes these.
        self.finished_bytes = 0
        self.failed_records = 0
        self.is_line_open = False  # A write failed in the middle of a line.
        self.last_error = ""

    def write(self, line: bytes, is_urgent: bool) -> None:
        waiting_bytes = self.queued_bytes - self.finished_bytes + len(line)
        if waiting_bytes > (QUEUE_BYTES_MAX if is_urgent else ORDINARY_BYTES_MAX) or not self._start():
            self.refused_records += 1
            return
        self.queued_bytes += len(line)
        self.queue.put(line)

    def dropped_records(self) -> int:
        return self.refused_records + self.failed_records

    def close(self) -> None:
        """Write the queued records, unless the destination is too slow."""
        if self.thread is not None:
            self.queue.put(b"")
            self.thread.join(EXIT_WAIT_S)

    def _start(self) -> bool:
        if self.thread is None:
            thread = threading.Thread(target=self._run, name="audit", daemon=True)
            try:
                thread.start()
            except RuntimeError:  # The process limit is reached. The next record tries again.
                return False
            self.thread = thread
        return True

    def _run(self) -> None:
        while True:
            lines = [self.queue.get()]
            lines += [self.queue.get() for _ in range(self.queue.qsize())]
            data = b"".join(lines)
            self._follow_path()
            self._append(data)
            self.finished_bytes += len(data)
            if not lines[-1]:
                return
            time.sleep(BATCH_INTERVAL_S)

    def _follow_path(self) -> None:
        """Reopen a file that was rotated. On failure, keep the old file."""
        try:
            if self.path and not is_same_file(self.descriptor, self.path):
                previous, self.descriptor = self.descriptor, _open(self.path)
                os.close(previous)
        except OSError as error:
            self._report(error)

    def _append(self, data: bytes) -> None:
        try:
            if self.is_line_open:
                self._write_some(b"\n")
            while data:
                data = data[self._write_some(data) :]
        except OSError as error:
            self.failed_records += data.count(b"\n")
            self._report(error)

    def _write_some(self, data: bytes) -> int:
        while True:
            try:
                count = os.write(self.descriptor, data)
            except BlockingIOError:
                waiting = select.poll()
                waiting.register(self.descriptor, select.POLLOUT)
                waiting.poll()
            else:
                self.is_line_open = data[count - 1 : count] != b"\n"
                return count

    def _report(self, error: OSError) -> None:
        if str(error) != self.last_error:
            self.last_error = str(error)
            log.warning("Can't write the audit log to %s: %s", self.path or "standard error", error.strerror)


def _open(path: str) -> int:
    """Open a file for appending. A named pipe without a reader fails instead of blocking."""
    return os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC | os.O_NONBLOCK, 0o640)
