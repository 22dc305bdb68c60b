"""The ordered queue of entries that a snapshot or slot migration has received but not yet serialized.

Keys may be too large to serialize while clients wait:

- When the walk reaches a bucket, a small part is serialized immediately. The remaining values get snapshot
  views, which are serialized in steps.
- When a key arrives early, before a change, a client is already waiting. Only a value that takes a few
  microseconds is serialized immediately.

Entries cannot be interleaved in the output, so later output waits behind any queued value.

`held_bytes` is an upper bound of the extra memory: waiting output, data that views retain, and
`shared_bytes`. `shared_bytes` is the full size of early strings and shallow copies. They cost nothing until
the dataset replaces them, but the queue cannot see when that happens.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from typing import Final

from redoubt.data.keyspace.access_hints import frequency_of, idle_seconds
from redoubt.data.keyspace.database import LARGE_BYTES, Keyspace
from redoubt.data.keyspace.lazy_free import LazyFreeQueue
from redoubt.data.keyspace.snapshot_cursor import Item
from redoubt.data.storage.hash_table import Bucket
from redoubt.data.types.value import SnapshotView, Structure, Value, size_of
from redoubt.persist.codec.steps import COPIED_PER_WORK, ELEMENT_WORK, STEP_WORK
from redoubt.persist.rdb.writer import Entry, RdbWriter

# The work spent on a bucket immediately. A value within SLIGHT_WORK is always serialized, because a view
# would cost about as much.
BUCKET_WORK: Final = 2 * STEP_WORK
SLIGHT_WORK: Final = 256
# The work spent immediately on a key that is about to change, which takes up to 5 us.
EARLY_WORK: Final = 2048


class WaitingEntry:
    """A key with a snapshot view of its value."""

    def __init__(self, entry: Entry, view: SnapshotView, work: int, discarded: LazyFreeQueue) -> None:
        self.entry = entry
        self.view = view
        self.work = work
        self.discarded = discarded
        self.shared_bytes = 0
        # Set when stepwise serialization starts.
        self.steps: Iterator[None] | None = None


class EntryQueue:
    """Serializes keys to one writer in bounded steps."""

    def __init__(self, writer: RdbWriter) -> None:
        self.writer = writer
        # Serialize every value immediately, because the reader does not accept partial values.
        self.is_whole = False
        # See `SnapshotView.is_portable`.
        self.is_portable = True
        self.held_bytes = 0
        self.shared_bytes = 0
        # Called whenever `held_bytes` grows.
        self.on_held: Callable[[], None] | None = None
        self._waiting: deque[bytes | WaitingEntry] = deque()

    @property
    def own_bytes(self) -> int:
        """Return the part of `held_bytes` that is certainly not shared with the dataset."""
        return self.held_bytes - self.shared_bytes

    def is_empty(self) -> bool:
        return not self._waiting

    def write_buckets(self, database: int, keyspace: Keyspace, buckets: list[Bucket]) -> bytes:
        """Like `write`, for all keys of buckets that the walk has reached. A kernel writes the small keys."""
        self.writer.select(database)
        for bucket in buckets:
            others = self.writer.small_keys(keyspace, bucket)
            if others:
                self._write_items(keyspace, bucket, others, False)
        return self._output()

    def write(
        self, database: int, keyspace: Keyspace, bucket: Bucket, items: list[Item], is_early: bool
    ) -> bytes:
        """Serialize keys of a bucket within a work budget, and queue the other values. Return any output.

        `database` is the number at the start of the snapshot. SWAPDB may have moved the keys since.
        """
        self.writer.select(database)
        self._write_items(keyspace, bucket, items, is_early)
        return self._output()

    def _write_items(self, keyspace: Keyspace, bucket: Bucket, items: list[Item], is_early: bool) -> None:
        writer = self.writer
        left = EARLY_WORK if is_early else BUCKET_WORK
        writes_usage = keyspace.tracking.has_stamps
        has_compressed = keyspace.compression.stats.values > 0
        for key, value, expires_ms in items:
            idle_s = idle_seconds(keyspace, bucket, key) if writes_usage else -1
            frequency = frequency_of(keyspace, bucket, key) if writes_usage else -1
            work = writer.work_of(value)
            if has_compressed and isinstance(value, Structure) and value.may_hold_compressed():
                work += BUCKET_WORK  # the hash's size does not reflect its decompressed values
            if len(key) > STEP_WORK:
                work += BUCKET_WORK + len(key)  # Only `entry_in_steps` writes a key without a copy.
            if work <= SLIGHT_WORK or work <= left or self.is_whole:
                left -= work
                writer.entry(key, value, expires_ms, idle_s, frequency)
            else:
                self._freeze(Entry(key, expires_ms, idle_s, frequency), value, work, keyspace, is_early)
        if is_early and left < EARLY_WORK - SLIGHT_WORK:
            keyspace.note_slow_change()

    def _output(self) -> bytes:
        if not self._waiting:
            return self.writer.take()
        self._keep_written()
        return b""

    def _freeze(self, entry: Entry, value: Value, work: int, keyspace: Keyspace, is_held: bool) -> None:
        self._keep_written()
        keyspace.note_slow_change()
        view = keyspace.discarded.open_view(value)
        view.on_held = self._count_held
        view.is_portable = self.is_portable
        waiting = WaitingEntry(entry, view, work, keyspace.discarded)
        self._waiting.append(waiting)
        size_bytes = size_of(value)
        if is_held and (not view.is_live or size_bytes <= LARGE_BYTES):
            waiting.shared_bytes = size_bytes
            self.shared_bytes += size_bytes
            self._count_held(size_bytes)

    def _keep_written(self) -> None:
        """Queue the writer's output behind the waiting values."""
        data = self.writer.take_aside()
        if data:
            self._waiting.append(data)
            self._count_held(len(data))

    def _count_held(self, size_bytes: int) -> None:
        self.held_bytes += size_bytes
        if size_bytes > 0 and self.on_held is not None:
            self.on_held()

    def step(self) -> bytes:
        """Do one step of the queued work. Return the output, which may end inside an entry."""
        writer = self.writer
        work = 0
        while self._waiting and work < STEP_WORK:
            first = self._waiting[0]
            if isinstance(first, bytes):
                writer.put_back(first)
                self.held_bytes -= len(first)
                work += ELEMENT_WORK + len(first) // COPIED_PER_WORK
            elif first.work <= BUCKET_WORK and not first.view.is_live:
                entry = first.entry
                writer.entry(entry.key, first.view.value, entry.expires_ms, entry.idle_s, entry.frequency)
                work += first.work
            else:
                if first.steps is None:
                    first.steps = writer.entry_in_steps(first.entry, first.view)
                if _goes_on(first.steps):
                    break
                work += first.work
            self._drop_first()
        return writer.take()

    def _drop_first(self) -> None:
        first = self._waiting.popleft()
        if isinstance(first, WaitingEntry):
            self.held_bytes -= first.shared_bytes
            self.shared_bytes -= first.shared_bytes
            first.discarded.close_view(first.view)

    def give_up(self) -> None:
        """Release all queued entries, and break the reference cycle with the owner."""
        self.on_held = None
        while self._waiting:
            self._drop_first()
        self.held_bytes = self.shared_bytes = 0


def _goes_on(steps: Iterator[None]) -> bool:
    """Run one step, and return whether more may follow."""
    for _ in steps:
        return True
    return False
