"""Performs the file effects that span several event-loop iterations, and keeps their files open.

Snapshots are written in a thread. AOF writes run on the event loop, because replies must follow them. Each
effect reports its outcome to its job, with the operating system's error text or an empty string.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Callable
from functools import partial

from redoubt.interfaces import (
    NO_SUCH_FILE,
    AppendFile,
    CloseFile,
    FileJob,
    SyncFile,
    WriteFile,
)
from redoubt.runtime.files import disk
from redoubt.runtime.files.writer_thread import QueuedFile, WriterThread
from redoubt.runtime.reactor import Reactor

log = logging.getLogger("redoubt")


class FileEffects:
    """The files that the node is writing, by path."""

    def __init__(self, reactor: Reactor) -> None:
        self.reactor = reactor
        self.thread = WriterThread()
        self.writers: dict[str, QueuedFile] = {}
        self.abandoned: list[QueuedFile] = []
        self.appended: dict[str, disk.AppendedFile] = {}  # by path

    def write_chunk(self, effect: WriteFile) -> None:
        """Queue chunks for a temporary file."""
        file = self.writers.get(effect.path)
        if file is None:
            file = self.writers[effect.path] = QueuedFile(effect.path, partial(self._hand_over, effect.job))
        if effect.is_last:
            del self.writers[effect.path]
        try:
            self.thread.append(file, effect.chunks, effect.is_last)
        except Exception as error:  # Otherwise a file that lacks these chunks would replace a good one.
            if not file.is_over:
                file.is_over = True
                self._hand_over(effect.job, file, error)
                self.thread.submit(file.remove)
            return
        file.writer.unsynced_bytes += sum([len(chunk) for chunk in effect.chunks])
        if effect.syncs_early and file.writer.wants_sync():
            file.writer.is_syncing = True
            self.reactor.spawn(self.sync_chunks(file.writer))

    def _hand_over(self, job: FileJob, file: QueuedFile, error: Exception | None) -> None:
        """Pass a file's outcome from the thread to the event loop."""
        text = "" if error is None else _write_error(error, file.writer.path)
        self.reactor.loop.call_soon_threadsafe(self._report, job, file, text)

    def _report(self, job: FileJob, file: QueuedFile, error: str) -> None:
        # A job's remaining effects would start a new file that lacks its beginning.
        effects = self.reactor.node.state.effects
        effects[:] = [one for one in effects if not (isinstance(one, WriteFile) and one.job is job)]
        if self.writers.get(file.writer.path) is file:
            del self.writers[file.writer.path]
        if not file.is_abandoned:
            job.done(error, self.reactor.begin_iteration())

    def release_path(self, path: str) -> None:
        """Wait until the thread has removed a cancelled file, whose temporary name a blocking save reuses."""
        if any(file.writer.path == path and not file.is_removed for file in self.abandoned):
            self.thread.wait()

    async def sync_chunks(self, writer: disk.ChunkedWriter) -> None:
        """Run an incremental fsync in a thread."""
        writer.unsynced_bytes = 0
        await self.reactor.loop.run_in_executor(None, writer.sync_early)
        writer.is_syncing = False

    def append_file(self, effect: AppendFile) -> None:
        """Append to a file, and fsync if requested. After an error, the next append reopens the file."""
        path = effect.path
        try:
            file = self.appended.get(path)
            if file is not None and file.size != effect.at:
                self.appended.pop(path).close()
                file = None
            if file is None:
                file = disk.AppendedFile(path, effect.at)
                self.appended[path] = file
            if effect.chunks:
                file.append(effect.chunks)
            if effect.is_synced:
                file.sync()
        except Exception as error:  # Otherwise the job would never learn that the bytes are missing.
            failed = self.appended.pop(path, None)
            if failed is not None:
                failed.close()
            effect.job.done(_write_error(error, path), self.reactor.now_ms)
            return
        effect.job.done("", self.reactor.now_ms)

    def sync_file(self, effect: SyncFile) -> None:
        """Fsync a file in a thread."""
        file = self.appended.get(effect.path)
        work = partial(disk.sync_saved, effect.path) if file is None else file.sync_copy()
        self.reactor.spawn(self.finish_sync(effect.job, work))

    async def finish_sync(self, job: FileJob, work: Callable[[], str]) -> None:
        error = await self.reactor.loop.run_in_executor(None, work)
        job.done(error, self.reactor.begin_iteration())

    def close_file(self, effect: CloseFile) -> None:
        """Fsync and close an appended file."""
        file = self.appended.pop(effect.path, None)
        error = ""
        if file is not None:
            try:
                file.sync()
            except OSError as failure:
                error = disk.error_text(failure)
            file.close()
        effect.job.done(error, self.reactor.now_ms)

    def remove_file(self, path: str, is_temporary: bool) -> None:
        """Abandon the temporary file for `path`. Unless `is_temporary`, also remove `path` itself."""
        file = self.writers.pop(path, None)
        if file is not None:
            self.abandoned = [one for one in self.abandoned if not one.is_removed] + [file]
            self.thread.abandon(file)
        if not is_temporary:
            self.thread.submit(disk.unlink_lazily(path))

    async def read_file(self, job: FileJob, path: str, needed_bytes: int = 0) -> None:
        """Pass a file to its job, one chunk per event-loop iteration."""
        is_open = False
        try:
            with open(path, "rb") as file:
                is_open = True
                job.began(os.fstat(file.fileno()).st_size)
                while data := file.read(needed_bytes or disk.READ_BYTES):
                    job.chunk(data, self.reactor.begin_iteration())
                    if needed_bytes:
                        break
                    await asyncio.sleep(0)
        except Exception as fault:  # Otherwise the server would answer LOADING forever.
            job.done(_read_error(fault, path, is_open), self.reactor.begin_iteration())
            return
        job.done("", self.reactor.begin_iteration())


def _write_error(fault: Exception, path: str) -> str:
    if isinstance(fault, OSError):
        return disk.error_text(fault)
    log.error("Unexpected error while writing %s", path, exc_info=fault)
    return f"internal error ({type(fault).__name__})"


def _read_error(fault: Exception, path: str, is_open: bool) -> str:
    """Return the result of a failed read. Only the file's own absence may give NO_SUCH_FILE."""
    if isinstance(fault, FileNotFoundError):
        if not is_open:
            return NO_SUCH_FILE
    elif isinstance(fault, OSError):
        return disk.error_text(fault)
    log.error("Unexpected error while loading %s", path, exc_info=fault)
    if isinstance(fault, MemoryError):
        return "OOM the server cannot allocate the memory to load this file"
    return f"internal error ({type(fault).__name__})"
