"""Writes a snapshot to a file in time slices, for background saves and AOF rewrites.

The event loop serializes, and a thread writes (`redoubt.runtime.files.writer_thread`). The walk stops while
the thread's queue is full. A snapshot asks the scheduler for more time within and between buckets of large
values, and while writes make the snapshot hold memory.

A snapshot that exceeds its share of the free memory keeps writing until it is within that share. A pause is
better than an OOM kill, and works on a replica too, which cannot slow its writers. The event loop still runs
after each `CATCH_UP_US`. If the writes of those iterations approach a hard limit, the governor holds them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.data.time_slice import TimeSlice
from redoubt.interfaces import FileJob, RemoveFile, WriteFile
from redoubt.persist.snapshot.forkless import (
    CATCH_UP_US,
    CHUNK_BYTES,
    SLICE_BYTES,
    Snapshot,
    deferred_bytes_max,
    room_bytes,
)
from redoubt.state.scheduler import Backlog

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

# The walk stops at this much unwritten output. That keeps a disk of 1 GB/s busy between two rounds.
UNWRITTEN_BYTES_MAX: Final = 2 * 1024 * 1024
# The share of the free memory for the keys that the walk must skip, and the fraction (1/N) of that share from
# which the snapshot asks for more time.
SKIPPED_PERCENT: Final = 75
HURRIED_SHARE: Final = 8


def is_disk_behind(state: ServerState) -> bool:
    """Return whether snapshots must wait for their output to be written."""
    size_bytes = state.process.unwritten_file_bytes()
    for effect in state.effects:
        if isinstance(effect, WriteFile):
            size_bytes += sum([len(chunk) for chunk in effect.chunks])
    return size_bytes >= UNWRITTEN_BYTES_MAX


class SlicedFile:
    """A file that receives a snapshot. Methods take the job as an argument, to avoid a reference cycle."""

    def __init__(self, state: ServerState, path: str, snapshot: Snapshot, syncs_early: bool) -> None:
        self.state = state
        self.path = path
        self.snapshot = snapshot
        self.size_bytes = 0
        self._syncs_early = syncs_early
        self._was_within_bucket = False
        # The limits of the queued values and of the keys to skip. 0 is no limit.
        self._held_bytes_max = 0
        self._skipped_bytes_max = 0
        # The time for catching up until the next slice, or None if the snapshot has kept up since the last
        # slice.
        self._catching_up: TimeSlice | None = None
        self._measure_room()

    def advance(self, job: FileJob) -> Backlog:
        """Write the next slice."""
        state, snapshot = self.state, self.snapshot
        if snapshot.is_done:
            return Backlog.NONE
        if is_disk_behind(state):
            return Backlog.STALLED
        keys_before = snapshot.keys_written
        snapshot.write_slice(state.latency.clock_us)
        self._measure_room()
        self._catching_up = None
        self._catch_up()
        is_within_bucket = snapshot.keys_written == keys_before
        is_hurried = snapshot.held_bytes > 0 or is_within_bucket or self._was_within_bucket
        is_hurried = is_hurried or 0 < self._skipped_bytes_max < snapshot.skipped_bytes * HURRIED_SHARE
        self._was_within_bucket = is_within_bucket
        self._write_pending(job)
        return Backlog.GROWING if is_hurried else Backlog.SMALL

    def spill(self, job: FileJob) -> None:
        """Write the output that this iteration's commands forced out, without waiting for the next slice.

        An iteration can add megabytes, and several iterations pass between slices. Other effects run first,
        because a failed write among them ends the file.
        """
        snapshot = self.snapshot
        if snapshot.is_done or self.state.effects:
            return
        if not is_disk_behind(self.state):
            self._catch_up()
        if snapshot.pending_bytes >= SLICE_BYTES or snapshot.is_done:
            self._write_pending(job)

    def _measure_room(self) -> None:
        room = room_bytes(self.state)
        self._held_bytes_max = deferred_bytes_max(self.state)
        if room and self.state.memory.limit_bytes:  # The real memory already includes the keys.
            room += self.snapshot.skipped_bytes
        self._skipped_bytes_max = room * SKIPPED_PERCENT // 100

    def _catch_up(self) -> None:
        """Serialize up to a chunk while the snapshot is over a limit. `spill` runs again after a write."""
        snapshot = self.snapshot
        while not snapshot.is_done and snapshot.pending_bytes < CHUNK_BYTES and self._is_behind():
            if self._catching_up is None:
                self._catching_up = TimeSlice(self.state.latency.clock_us, CATCH_UP_US)
            elif self._catching_up.is_over():
                return
            snapshot.write_next()

    def _is_behind(self) -> bool:
        """Return whether queued values, or the keys to skip, take more than their share.

        Only the walk gets rid of the keys to skip. Their share grows from half of the limit to the whole
        limit as the walk proceeds, so the extra work of an iteration is proportional to its writes.
        """
        snapshot = self.snapshot
        half = self._skipped_bytes_max // 2
        share = half + half * snapshot.keys_written // max(snapshot.key_count, 1)
        return 0 < self._held_bytes_max < snapshot.held_bytes or 0 < share < snapshot.skipped_bytes

    def _write_pending(self, job: FileJob) -> None:
        snapshot = self.snapshot
        self.size_bytes += snapshot.pending_bytes
        self.state.effects.append(
            WriteFile(job, self.path, snapshot.take(), snapshot.is_done, self._syncs_early)
        )

    def give_up(self) -> None:
        """Cancel the snapshot, and remove the temporary file."""
        self.snapshot.give_up()
        self.state.effects.append(RemoveFile(self.path, is_temporary=True))
