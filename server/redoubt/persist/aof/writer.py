"""Buffers the replication stream, and appends it to the current incremental AOF file.

The buffer is written in one call at the end of each event-loop iteration, before anything is sent to replicas
and clients. `appendfsync always` also fsyncs at that point, so a group of commands costs one fsync. With
`everysec`, a thread fsyncs once a second. A write that would block behind that fsync is postponed for at most
one second (two in Redis). Its clients get their replies meanwhile, so a killed process loses that write.

Bytes that could not be written stay first in the buffer and are retried. A master refuses writes meanwhile,
but a replica cannot. If its buffer outgrows the memory budget, the file ends there and a rewrite replaces it.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from redoubt.interfaces import AppendFile, CloseFile, FileJob, RemoveFile, SyncFile
from redoubt.persist.aof.files import ON, RETRY_MS
from redoubt.persist.aof.manifest import ManifestEntry
from redoubt.persist.aof.position import position_line
from redoubt.persist.aof.rewrite import Rewriter
from redoubt.persist.replay.markers import ANCESTORS_FIELD
from redoubt.resp.replies import encode_command

if TYPE_CHECKING:
    pass

log = logging.getLogger("redoubt")

SYNC_PERIOD_MS: Final = 1000
# The longest delay of a write behind a running fsync. With Redis's 2000 ms, a killed process could lose twice
# as much as `everysec` promises.
POSTPONED_MS_MAX: Final = 1000
# The fractions (1/N) of the memory budget for postponed writes, and for the writes that wait for a failed
# disk.
POSTPONED_SHARE: Final = 8
RETRIED_SHARE: Final = 4
# A write that takes this long has waited for the disk. CPU throttling pauses a process for up to 100 ms.
SLOW_WRITE_MS: Final = 200


class AofWriter:
    """The write buffer and the incremental file that receives it."""

    def __init__(self, rewriter: Rewriter) -> None:
        self.rewriter = rewriter
        self.files = rewriter.files
        self.state = rewriter.state
        self.log = rewriter.log
        self.current: ManifestEntry | None = None
        self.current_bytes = 0
        # The file of the latest write and its path, which each write would otherwise build and hash again.
        self._path_entry: ManifestEntry | None = None
        self._path = ""
        self._closed_at = 0  # the size of the previous incremental file
        self.pending: list[bytes] = []
        self.pending_bytes = 0
        self._pending_offset = 0  # the replication offset at the end of `pending`
        self.written_offset = -1
        self._position: tuple[str, bool, int] = ("", False, 0)  # the content of the last position annotation
        self._stamped_s = 0
        self.is_syncing = False
        self.synced_ms = 0
        self.delayed_syncs = 0
        self._postponed_ms = 0
        self._is_unsynced = False
        # A full sync is arriving, and the files stay unchanged meanwhile.
        self.is_suspended = False
        # A file whose buffer was dropped. Later writes would follow a gap.
        self._ended: ManifestEntry | None = None
        # The size of the buffer when the current file began.
        self._header_bytes = 0

    def append(self, data: bytes) -> None:
        """Buffer stream bytes that the replication offset already includes."""
        if self.current is None or self.is_suspended or self.current is self._ended:
            return  # the next base file will contain these writes
        replication = self.state.replication
        config = self.state.config
        if config.aof_timestamp_enabled and self.state.unix_ms() // 1000 != self._stamped_s:
            self._stamped_s = self.state.unix_ms() // 1000
            self._put(b"#TS:%d\r\n" % self._stamped_s)
        position = (replication.replid, replication.has_own_writes, replication.origin)
        if position != self._position:
            self._position = position
            fields = dict(replication.dump_fields(True))
            self._put(position_line(fields, replication.offset - len(data)))
            if ANCESTORS_FIELD in fields:
                self._put(b"#%b:%b\r\n" % (ANCESTORS_FIELD, fields[ANCESTORS_FIELD]))
        self._put(data)
        self._pending_offset = replication.offset

    def _put(self, data: bytes) -> None:
        self.pending.append(data)
        self.pending_bytes += len(data)
        self.log.is_dirty = True

    def drop_pending(self) -> None:
        self.pending = []
        self.pending_bytes = 0

    def flush(self, now_ms: int) -> None:
        """Queue a write of the buffer, with an fsync under `always`."""
        if self.files.error and self.state.replication.is_replica and self._exceeds(RETRIED_SHARE):
            self.drop_pending()
            self._ended = self.current
            self.rewriter.mark_damaged("The AOF buffer exceeds the memory limit", self.files.error)
        if not self.pending or (self.files.error and now_ms - self.files.tried_ms < RETRY_MS):
            self.log.is_dirty = False
            return
        policy = self.state.config.appendfsync
        if self.is_syncing and policy == "everysec" and not self.files.error:
            if not self._postponed_ms:
                self._postponed_ms = now_ms
            if now_ms - self._postponed_ms < POSTPONED_MS_MAX and not self._exceeds(POSTPONED_SHARE):
                self.log.is_dirty = False
                return
            self.delayed_syncs += 1
            log.info("Asynchronous AOF fsync is taking too long (disk is busy?).")
        self.flush_all(policy == "always")

    def _exceeds(self, share: int) -> bool:
        return self.pending_bytes > self.state.memory.spare_bytes() // share

    def flush_all(self, is_synced: bool) -> None:
        self._postponed_ms = 0
        self.log.is_dirty = False
        chunks, self.pending = self.pending, []
        self.pending_bytes = 0
        self.append_file(chunks, is_synced)

    def append_file(self, chunks: list[bytes], is_synced: bool) -> None:
        assert self.current is not None
        job = Append(self, self.current, self.current_bytes, chunks, self._pending_offset, is_synced)
        if self._path_entry is not self.current:
            self._path_entry, self._path = self.current, self.files.path_of(self.current)
        self.state.effects.append(AppendFile(job, self._path, self.current_bytes, chunks, is_synced))

    def appended(self, job: Append, error: str, now_ms: int) -> None:
        """Handle the outcome of a write. Failed chunks return to the front of the buffer."""
        self.files.tried_ms = now_ms
        duration_ms = self.state.process.monotonic_ms() - job.began_ms
        if duration_ms >= SLOW_WRITE_MS:
            self.log.blocked_ms += duration_ms
        if error:
            if job.entry is not self.current:
                self._revert_to(job.entry, job.at)
            self.pending[:0] = job.chunks
            self.pending_bytes += job.size_bytes
            self.files.fail(f"Error writing to the AOF file: {error}", error)
            return
        if job.entry is self.current:
            self.current_bytes += job.size_bytes
        else:
            self._closed_at = job.at + job.size_bytes
        self.files.size += job.size_bytes
        self.written_offset = job.offset
        if job.is_synced:
            self.synced_ms = now_ms
            self._is_unsynced = False
            self._mark_durable(job.offset)
        elif job.size_bytes:
            self._is_unsynced = True
        if not self.files.is_manifest_stale and not self.files.is_damaged:
            self.files.recover()

    def sync_if_due(self, now_ms: int) -> None:
        config = self.state.config
        if config.appendfsync != "everysec" or not self._is_unsynced or self.is_syncing:
            return
        if self.current is None or now_ms - self.synced_ms < SYNC_PERIOD_MS:
            return
        if config.no_appendfsync_on_rewrite and (self.log.is_rewriting or self.state.persistence.is_saving()):
            return
        self.is_syncing = True
        self.log.fsync_began_ms = now_ms
        self._is_unsynced = False
        self.synced_ms = now_ms
        self.state.effects.append(SyncFile(Sync(self, self.written_offset), self.files.path_of(self.current)))

    def synced(self, offset: int, error: str, now_ms: int) -> None:
        """Handle the outcome of an fsync. After a failure, only a new base file is reliable."""
        self.is_syncing = False
        self.log.fsync_began_ms = 0
        if self.pending:
            self.log.is_dirty = True
        if error:
            self.rewriter.mark_damaged("Can't persist AOF for fsync error", error)
        else:
            self._mark_durable(offset)

    def _mark_durable(self, offset: int) -> None:
        if self.files.stage == ON and offset > self.log.synced_offset:
            self.log.synced_offset = offset
            self.state.replication.log_synced()

    def begin_increment(self) -> None:
        """Switch to a new incremental file, which starts with a SELECT and a position annotation."""
        self.current = self.files.manifest.next_increment()
        self.current_bytes = 0
        replication = self.state.replication
        self._position = ("", False, 0)
        self._put(encode_command([b"SELECT", b"%d" % replication.stream_database()]))
        if replication.out_of_sync:
            self.append(b"")  # no command follows that would write the annotation with the mark
        self._header_bytes = self.pending_bytes

    def created(self, before: ManifestEntry | None, error: str, now_ms: int) -> None:
        """Handle the outcome of creating an incremental file."""
        if error:
            if before is not None and before in self.files.manifest.increments:
                self._revert_to(before, self._closed_at)
            self.rewriter.abandon(now_ms)
            self.rewriter.is_scheduled = True
            self.files.fail(f"Error creating the AOF file: {error}", error)

    def close_current(self) -> None:
        current, self.current = self.current, None
        if current is not None:
            self._closed_at = self.current_bytes
            job = Closing(self, current)
            self.state.effects.append(CloseFile(job, self.files.path_of(current)))
            self._is_unsynced = False

    def closed(self, entry: ManifestEntry, error: str) -> None:
        """Handle the outcome of closing an incremental file."""
        if error:
            self._revert_to(entry, self._closed_at)
            self.rewriter.mark_damaged("Can't persist AOF for fsync error", error)
        else:
            self._mark_durable(self.written_offset)

    def forget_increment(self) -> None:
        """Remove an incremental file that never entered the manifest."""
        self.drop_pending()
        current, self.current = self.current, None
        if current is not None:
            path = self.files.path_of(current)
            self.state.effects += [CloseFile(FileJob(), path), RemoveFile(path)]

    def _revert_to(self, entry: ManifestEntry, at: int) -> None:
        """Return to an incremental file whose end is not on disk. No file may follow it in the manifest."""
        if self.current in (None, entry) or entry not in self.files.manifest.increments:
            return
        self.rewriter.abandon(self.state.now_ms)
        self.rewriter.is_scheduled = True
        if self.current in self.files.manifest.increments:
            self.files.manifest.increments.remove(self.current)
        # This iteration has not been flushed yet. Any writes behind the new file's header go to the old file.
        if self.pending_bytes <= self._header_bytes:
            self.drop_pending()
        self._position = ("", False, 0)
        self.current = entry
        self.current_bytes = at


class Append(FileJob):
    """One write to an incremental file."""

    def __init__(
        self,
        owner: AofWriter,
        entry: ManifestEntry,
        at: int,
        chunks: list[bytes],
        offset: int,
        is_synced: bool,
    ) -> None:
        self.owner = owner
        self.entry = entry
        self.at = at
        self.chunks = chunks
        self.size_bytes = 0
        for chunk in chunks:
            self.size_bytes += len(chunk)
        self.offset = offset
        self.is_synced = is_synced
        self.began_ms = owner.state.process.monotonic_ms()

    def done(self, error: str, now_ms: int) -> None:
        self.owner.appended(self, error, now_ms)


class Sync(FileJob):
    """One background fsync of the current incremental file."""

    def __init__(self, owner: AofWriter, offset: int) -> None:
        self.owner = owner
        self.offset = offset

    def done(self, error: str, now_ms: int) -> None:
        self.owner.synced(self.offset, error, now_ms)


class Creation(FileJob):
    """The creation of an incremental file, which follows the file `before`."""

    def __init__(self, owner: AofWriter, before: ManifestEntry | None) -> None:
        self.owner = owner
        self.before = before

    def done(self, error: str, now_ms: int) -> None:
        self.owner.created(self.before, error, now_ms)


class Closing(FileJob):
    """The final fsync and close of an incremental file."""

    def __init__(self, owner: AofWriter, entry: ManifestEntry) -> None:
        self.owner = owner
        self.entry = entry

    def done(self, error: str, now_ms: int) -> None:
        self.owner.closed(self.entry, error)
