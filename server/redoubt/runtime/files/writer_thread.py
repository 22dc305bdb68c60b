"""Writes snapshot files in a thread, so that a slow or stalled disk delays no client.

The event loop only queues work. One thread opens, writes, finishes and removes the files in the order of the
requests, because a new file can reuse the temporary name of a cancelled one. Snapshots stop their walk while
`unwritten_bytes` is high, which bounds the queue (`redoubt.persist.snapshot.sliced_file`).
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from functools import partial
from queue import SimpleQueue

from redoubt.runtime.files import disk

log = logging.getLogger("redoubt")


class QueuedFile:
    """A file in the queue. `on_done` is called once, in the thread, with an exception or None."""

    def __init__(self, path: str, on_done: Callable[[QueuedFile, Exception | None], None]) -> None:
        self.writer = disk.ChunkedWriter(path)
        self.on_done = on_done
        # Further chunks are dropped. Otherwise a file with a gap could replace a good one.
        self.is_over = False
        self.is_abandoned = False
        self.is_removed = False

    def remove(self) -> None:
        self.writer.abandon()
        self.is_removed = True


class WriterThread:
    """The queue and its thread, which starts with the first file."""

    def __init__(self) -> None:
        self._tasks: SimpleQueue[Callable[[], None]] = SimpleQueue()
        self._is_started = False
        # Each thread changes only one of these totals, so they need no lock.
        self._queued_bytes = 0
        self._written_bytes = 0

    def unwritten_bytes(self) -> int:
        return self._queued_bytes - self._written_bytes

    def append(self, file: QueuedFile, chunks: list[bytes], is_last: bool) -> None:
        """Queue chunks. After the last ones, the thread syncs and renames the file."""
        size_bytes = sum([len(chunk) for chunk in chunks])
        self.submit(partial(self._append, file, chunks, size_bytes, is_last))
        self._queued_bytes += size_bytes

    def abandon(self, file: QueuedFile) -> None:
        """Skip the queued chunks of a file, and remove the file."""
        file.is_over = file.is_abandoned = True
        self.submit(file.remove)

    def submit(self, task: Callable[[], None]) -> None:
        """Queue any other work on a file."""
        if not self._is_started:
            # A daemon, because a stalled disk must not keep the process from exiting.
            threading.Thread(target=self._serve, name="snapshot-writer", daemon=True).start()
            self._is_started = True
        self._tasks.put(task)

    def wait(self, timeout_s: float | None = None) -> None:
        """Block until the tasks so far are done."""
        if self._is_started:
            done = threading.Event()
            self._tasks.put(done.set)
            done.wait(timeout_s)

    def _serve(self) -> None:
        while True:
            try:
                self._tasks.get()()
            except Exception:  # Otherwise every later snapshot would wait forever.
                log.exception("Unexpected error in the thread that writes snapshots")

    def _append(self, file: QueuedFile, chunks: list[bytes], size_bytes: int, is_last: bool) -> None:
        try:
            if not file.is_over:
                file.writer.append(chunks)
                if is_last:
                    file.writer.finish()
                    file.on_done(file, None)
        except Exception as error:
            file.is_over = True
            file.writer.abandon()
            file.on_done(file, error)
        self._written_bytes += size_bytes
