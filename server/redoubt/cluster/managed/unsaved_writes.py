"""Detect, after a restart, that the loaded file is older than the writes that this node accepted.

A snapshot records its position in the replication stream: data epoch and offset. The first write after each
snapshot records a later position in a small marker file. If the loaded data is behind the marker, writes were
lost. A later snapshot passes the marker, so the marker is never deleted, not even at shutdown.
An AOF that is switched off stays on the volume, and counts as a snapshot of that moment.

A master writes the marker before acknowledging the write. A replica writes the marker at its next tick. With
a running AOF, or without any file, there is nothing to detect and no marker. A failure to write the marker is
only logged: a full disk must not stop a server that holds the only copy of the data.

No client waits for the disk. The event loop only writes to the page cache, which survives the process, and
the thread that writes snapshots makes the marker durable. During a save, when the disk may be stalled, that
thread does both. Its queue keeps the marker ahead of the rest of the snapshot.

After a crash of the whole shard, the operator compares the newest copy with the markers of all members. A
replica that shuts down saves a copy that may be past its master's marker. The master therefore moves the
marker to its last write when it loses a replica, and once more at the next write. A promoted master starts
without replicas, so it also marks its first write.

Only managed mode uses the marker.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.hooks.replication import ChangeListener
from redoubt.interfaces import FileJob, ReadFile, SaveFile, WriteFile
from redoubt.persist.dump.file import DumpFile
from redoubt.state.server import ServerState

FILE_NAME: Final = "last-write.conf"
log = logging.getLogger("redoubt")


class UnsavedWrites(ChangeListener):
    """Maintains the marker file of one node."""

    def __init__(self, state: ServerState) -> None:
        dump = state.persistence
        assert isinstance(dump, DumpFile)
        self.state = state
        self.dump = dump
        self.is_read = False
        # The position that the data must reach: data epoch and offset.
        self.position = (0, 0)
        # The change count of the snapshot that the marker is ahead of.
        self._marked_changes = -1
        self.queued_count = 0  # the writes of the marker that wait for the disk
        self._started_from_files = False
        self._is_watching = False
        self._last_write_offset = 0
        self._ticked_offset = 0
        self._replica_count = 0
        self._sync_count = 0
        self._marks_next_write = False

    def read(self) -> None:
        """Start reading the marker that the previous process left."""
        self.state.effects.append(ReadFile(MarkerRead(self), self._path()))

    def check_loaded_data(self) -> bool:
        """Return whether the loaded data lacks writes. Call this before the node serves that data."""
        replication = self.state.replication
        self._started_from_files = replication.data_epoch > 0 or any(map(len, self.state.keyspaces))
        return self._rewind() or not self._started_from_files

    def tick(self) -> None:
        """Keep the marker current. Call this only while the node has its role and its data."""
        replication = self.state.replication
        if replication.is_replica:
            if not replication.is_synced:
                return
            self._rewind()  # a full sync may have replaced the replication stream
        is_needed = self._depends_on_snapshots()
        if is_needed and not self._is_watching and not replication.is_replica:
            self._is_watching = True
            replication.watch(self)  # this also makes the offset count writes without replicas
        elif not is_needed and self._is_watching:
            self._is_watching = False
            replication.unwatch(self)
        if is_needed and replication.offset:
            self._mark_if_unsaved(self._unsaved_offset())
        self._ticked_offset = replication.offset
        self._follow_replicas()

    def changed(self, database: int, argv: list[bytes]) -> None:
        """Handle a write that is about to be appended to the replication stream."""
        if self.state.replication.is_incidental and argv[0] != b"CLUSTER":
            return  # A lost expiry or message is no lost write, but the batches of a slot import become one.
        self._last_write_offset = self.state.replication.offset + 1
        self._mark_if_unsaved(self._last_write_offset)
        if self._marks_next_write:
            self._marks_next_write = False
            self._mark_last_write()

    def _unsaved_offset(self) -> int:
        """Return an offset that this node's snapshot lacks, for the marker.

        A replica that has caught up after a restart is beyond its last write by the master's pings. The
        master's snapshot may have every write and still end before those.
        """
        replication = self.state.replication
        written = replication.last_write_offset()
        return written if replication.is_replica and written > self._ticked_offset else replication.offset

    def _follow_replicas(self) -> None:
        count = self.state.replication.successor_count()
        # A replica can come and go between two ticks, which only the counters show.
        syncs = self.state.statistics.sync_full + self.state.statistics.sync_partial_ok
        expected = self._replica_count + max(0, syncs - self._sync_count)
        if self.state.replication.is_replica:
            self._last_write_offset = 0  # The next stream of this node may start at a lower offset.
            self._marks_next_write = True
        elif count < expected and self._is_watching:
            self._marks_next_write = True
            self._mark_last_write()
        self._replica_count, self._sync_count = count, syncs

    def _mark_last_write(self) -> None:
        is_ahead = (self.state.replication.data_epoch, self._last_write_offset) != self.position
        # Slot migrations also append to the stream, and raise the epoch, without a change to save.
        is_unsaved = self.dump.changes_made() > max(self.dump.changes_saved, self.state.log.changes_at_stop)
        if self._last_write_offset and is_ahead and is_unsaved and not self.state.replication.is_replica:
            self._write(self._last_write_offset)

    def _depends_on_snapshots(self) -> bool:
        """Return whether a restart could load a file that no longer receives the writes."""
        state, dump = self.state, self.dump
        # A replica's AOF begins again after each full sync, while its master has the writes.
        if state.config.appendonly == "yes" and (state.log.is_on or state.replication.is_replica):
            return False
        has_files = self._started_from_files or dump.saves + dump.keys_loaded > 0
        return bool(state.config.save) or has_files or state.log.changes_at_stop >= 0

    def _mark_if_unsaved(self, offset: int) -> None:
        """Write the marker once per snapshot, including a snapshot that is still being written."""
        dump = self.dump
        saved = dump.changes_saved if dump.background is None else dump.background.changes_made
        saved = max(saved, self.state.log.changes_at_stop)
        if saved != self._marked_changes and dump.changes_made() > saved:
            self._marked_changes = saved
            self._write(offset)

    def _rewind(self) -> bool:
        """Move a marker that is ahead of the data back to the data, and return whether it was ahead."""
        replication = self.state.replication
        epoch, offset = self.position
        if replication.data_epoch > epoch or (
            replication.data_epoch == epoch and replication.offset >= offset
        ):
            return False
        self._write(replication.offset)
        return True

    def _write(self, offset: int) -> None:
        epoch = self.state.replication.data_epoch
        self.position = (epoch, offset)
        chunks = [b"%d %d\n" % (epoch, offset)]
        if self.dump.background is None and not self.queued_count:
            self.state.request(SaveFile(FileJob(), self._path(), chunks, is_synced=False))
        self.queued_count += 1
        self.state.request(WriteFile(MarkerWrite(self), self._path(), chunks, is_last=True))

    def _path(self) -> str:
        return f"{self.state.config.dir}/{FILE_NAME}"


class MarkerRead(FileJob):
    """Reads the marker. A missing file means that no unsaved write is known."""

    def __init__(self, owner: UnsavedWrites) -> None:
        self.owner = owner
        self.text = b""

    def chunk(self, data: bytes, now_ms: int) -> None:
        self.text += data

    def done(self, error: str, now_ms: int) -> None:
        words = self.text.split()
        if len(words) == 2 and words[0].isdigit() and words[1].isdigit():
            self.owner.position = (int(words[0]), int(words[1]))
        elif not error:
            log.warning("Ignoring %s: expected a data epoch and an offset", FILE_NAME)
        self.owner.is_read = True


class MarkerWrite(FileJob):
    """Logs a failure to write the marker."""

    def __init__(self, owner: UnsavedWrites) -> None:
        self.owner = owner

    def done(self, error: str, now_ms: int) -> None:
        self.owner.queued_count -= 1
        if error:
            log.warning("Cannot write %s, so a restart may not report lost writes: %s", FILE_NAME, error)
