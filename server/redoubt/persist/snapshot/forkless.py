"""The forkless snapshot: a point-in-time view of all databases, serialized while writes continue.

A fork is simpler (`snapshot-mode fork`), but in Python every read changes a reference count. Iterating over a
million strings made 138 of 186 MB private. This snapshot instead scans the buckets in time slices, with one
rule for the writes in between:

    Before the first change to a bucket that has not been written, the bucket is written as it is.

Let S be the state at creation. The invariant is that every unwritten bucket has its content from S, and the
output is exactly the content in S of the written buckets.

- At creation, nothing is written, so the invariant holds.
- A scan step writes an unwritten bucket, whose content is still that of S.
- A change first writes the bucket if necessary. The invariant says nothing about its content afterwards.
- A split or merge counts as a change to all buckets involved.
- FLUSHDB and SWAPDB change no bucket. The scan continues on the detached tables.

At the end, the output is S: every key exactly once, with its value and expiry time.

Buckets appear in any order, with databases interleaved. Scattered writes can force out the whole remaining
snapshot at once, so a consumer must watch `pending_bytes` and `held_bytes`. Writing a bucket means passing it
to `redoubt.persist.snapshot.entry_queue`, which defers expensive values. The queue is drained before the scan
continues. `SnapshotCursor` tracks the unwritten buckets.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.memory import used_memory
from redoubt.data.keyspace.snapshot_cursor import SnapshotCursor
from redoubt.data.storage.hash_table import Bucket
from redoubt.persist.codec.constants import VERSION_STREAM_PRODUCERS
from redoubt.persist.codec.formats import FORMATS, WITH_ARRAYS, RdbFormat
from redoubt.persist.rdb.writer import RdbWriter
from redoubt.persist.replay.markers import CATALOG_FIELD
from redoubt.persist.snapshot.entry_queue import EntryQueue, QueuedBucket
from redoubt.persist.snapshot.stream_version import StreamVersion
from redoubt.version import REDIS_VERSION

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

# The chunk size of a synchronous save.
CHUNK_BYTES: Final = 1024 * 1024
# The size and time limits of a slice. This many bytes take 0.2 ms for long values and 5 ms for counters.
SLICE_BYTES: Final = 128 * 1024
SLICE_US: Final = 1_000
# Long values get larger slices. Otherwise a save would spend a fifth of its time copying and the rest
# waiting.
LONG_SLICE_BYTES: Final = 1024 * 1024
# The speed at which the kernel then accepts a slice. Time beyond PASSING_US counts against the slice.
PASSED_BYTES_PER_US: Final = 800
PASSING_US: Final = 400
# A snapshot may use the unused part of maxmemory, and at least this fraction (1/N) of maxmemory.
ROOM_SHARE: Final = 8
# The fraction (1/N) of that room for deferred buckets. An iteration can add to them before they become
# output.
DEFERRED_SHARE: Final = 8


def begin_snapshot(
    state: ServerState,
    extra_fields: list[tuple[bytes, bytes]] | None = None,
    has_data: bool = True,
    has_functions: bool = True,
    rdb_format: RdbFormat | None = None,
) -> Snapshot:
    """Start an RDB snapshot of the current dataset, with its auxiliary fields.

    Tools can omit the keys or the function libraries through `has_data` and `has_functions`. The default
    format is that of the directive rdb-format.
    """
    fields = [
        (b"redis-ver", REDIS_VERSION.encode()),
        (b"redis-bits", b"64"),
        (b"ctime", b"%d" % (state.now_ms // 1000)),
        (b"used-mem", b"%d" % (used_memory(state.keyspaces) + state.client_bytes)),
        *state.replication.dump_fields(),
        *(extra_fields or []),
        *(catalog_fields(state) if has_data else []),
    ]
    config = state.config
    if has_data and state.limits.may_have_arrays():
        rdb_format = WITH_ARRAYS
    writer = RdbWriter(config.rdbcompression, config.rdbchecksum, rdb_format or FORMATS[config.rdb_format])
    keyspaces = state.keyspaces if has_data else []
    functions = state.scripting.library_codes() if has_functions else []
    is_receiving = state.replication.is_syncing or (
        state.cluster is not None and state.cluster.is_importing()
    )
    stream_version = StreamVersion(state.limits, not is_receiving) if has_data else None
    snapshot = Snapshot(keyspaces, writer, fields, functions, stream_version)
    snapshot.deferred_bytes_max = deferred_bytes_max(state)
    return snapshot


def catalog_fields(state: ServerState) -> list[tuple[bytes, bytes]]:
    """Return the auxiliary field with the search catalog, unless the catalog is empty."""
    encoded = state.search.encoded_catalog()
    return [(CATALOG_FIELD, encoded)] if encoded else []


def has_field_ttls(keyspaces: list[Keyspace]) -> bool:
    """Return whether any hash field has a TTL."""
    return any(len(keyspace.field_deadlines) for keyspace in keyspaces)


def room_bytes(state: ServerState) -> int:
    """Return the memory that a snapshot may use, or 0 for no limit. The operator reserves maxmemory / 4."""
    limit = state.config.maxmemory
    return max(limit - used_memory(state.keyspaces), limit // ROOM_SHARE) if limit else 0


def deferred_bytes_max(state: ServerState) -> int:
    """Return the memory that a snapshot may hold for later slices, or 0 for no limit."""
    return -(-room_bytes(state) // DEFERRED_SHARE)


def drained(snapshot: Snapshot) -> Iterator[bytes]:
    """Yield a whole snapshot in chunks."""
    while not snapshot.is_done:
        snapshot.advance(CHUNK_BYTES)
        yield from snapshot.take()


class Snapshot:
    """One point-in-time view of all databases, and its serialized output."""

    def __init__(
        self,
        keyspaces: list[Keyspace],
        writer: RdbWriter,
        fields: list[tuple[bytes, bytes]],
        functions: list[bytes] | None = None,
        stream_version: StreamVersion | None = None,
    ) -> None:
        self.is_done = False
        # Output that the consumer has not taken yet.
        self.chunks: list[bytes] = []
        self.pending_bytes = 0
        self.key_count = 0
        self.keys_written = 0
        self._writer = writer
        self._queue = EntryQueue(writer, writes_usage=True)
        self._queue.on_held = self._check_alarm
        # Above this many held bytes, a bucket that is about to change is serialized instead of copied. 0 is
        # no limit.
        self.deferred_bytes_max = 0
        # `on_alarm` is called whenever pending plus held bytes grow beyond this value. 0 disables the alarm.
        self.alarm_bytes = 0
        self.on_alarm: Callable[[], None] | None = None
        self._cursors: list[DatabaseCursor] = []
        self._stream_version = stream_version
        needed = 0 if stream_version is None else stream_version.version
        writer.header(fields, writer.rdb_format.file_version(has_field_ttls(keyspaces), needed))
        for library in functions or []:
            writer.function(library)
        if keyspaces:
            writer.aux_data(keyspaces)
        for keyspace in keyspaces:
            if len(keyspace):
                cursor = DatabaseCursor(keyspace, self)
                self._cursors.append(cursor)
                self.key_count += cursor.key_count
                writer.resize(keyspace.database, cursor.key_count, cursor.expiring_count)
        self._collect(writer.take())

    @property
    def held_bytes(self) -> int:
        """Return an upper bound of the memory held for entries that are not yet output."""
        return self._queue.held_bytes

    @property
    def own_bytes(self) -> int:
        """Return the part of `held_bytes` that is certainly not shared with the dataset."""
        return self._queue.own_bytes

    def advance(self, bytes_wanted: int) -> None:
        """Serialize until `bytes_wanted` are pending or the snapshot is done."""
        while not self.is_done and self.pending_bytes < bytes_wanted:
            self._write_next()

    def write_slice(self, clock_us: Callable[[], int]) -> None:
        """Serialize for one time slice."""
        until_us = clock_us() + SLICE_US
        bytes_max = SLICE_BYTES
        while not self.is_done and self.pending_bytes < bytes_max:
            self._write_next()
            if clock_us() + max(0, self.pending_bytes // PASSED_BYTES_PER_US - PASSING_US) >= until_us:
                break
            if not self._queue.is_empty():
                bytes_max = LONG_SLICE_BYTES

    def hold_at_most(self, bytes_max: int, own_bytes_max: int = 0) -> None:
        """Serialize, without a time limit, until the held memory is within both limits. 0 is no limit."""
        while 0 < bytes_max < self.held_bytes or 0 < own_bytes_max < self.own_bytes:
            self._collect(self._queue.step())

    def _write_next(self) -> None:
        if not self._queue.is_empty():
            self._collect(self._queue.step())
        elif not self._cursors:
            if self._stream_version is not None:
                version_met = self._writer.version_met
                self._stream_version.complete(
                    version_met if version_met >= VERSION_STREAM_PRODUCERS else 0, self._writer.has_met_arrays
                )
            self._writer.end()
            self._collect(self._writer.take())
            self.give_up()
        elif not self._cursors[-1].advance():
            self._cursors.pop()

    def take(self) -> list[bytes]:
        """Remove and return all pending chunks."""
        chunks = self.chunks
        self.chunks = []
        self.pending_bytes = 0
        return chunks

    def take_some(self, bytes_wanted: int) -> list[bytes]:
        """Remove and return the oldest chunks, until they total at least `bytes_wanted`."""
        if self.pending_bytes <= bytes_wanted:
            return self.take()
        count = 0
        taken_bytes = 0
        for chunk in self.chunks:
            if taken_bytes >= bytes_wanted:
                break
            count += 1
            taken_bytes += len(chunk)
        chunks = self.chunks[:count]
        del self.chunks[:count]
        self.pending_bytes -= taken_bytes
        return chunks

    def module_key(self) -> bytes | None:
        """Return the key of a module value in the output so far, if there is one."""
        return self._writer.module_key

    def give_up(self) -> None:
        """Release the databases and stop. Idempotent, and safe after completion."""
        for cursor in self._cursors:
            cursor.finish()
        self._cursors = []
        self._queue.give_up()
        self.is_done = True

    def write(self, queued: QueuedBucket, is_early: bool) -> None:
        """Accept one bucket from a cursor."""
        self.keys_written += len(queued.bucket.values)
        # Copying is so fast that, without the limit, writes could copy much of the dataset between slices.
        if is_early and not 0 < self.deferred_bytes_max < self.held_bytes:
            self._collect(self._queue.defer(queued))
        else:
            self._collect(self._queue.write(queued, is_held=is_early))
        self._check_alarm()

    def _check_alarm(self) -> None:
        if 0 < self.alarm_bytes < self.pending_bytes + self._queue.held_bytes and self.on_alarm is not None:
            self.on_alarm()

    def _collect(self, data: bytes) -> None:
        if data:
            self.chunks.append(data)
            self.pending_bytes += len(data)


class DatabaseCursor(SnapshotCursor):
    """A snapshot's scan of one database."""

    def __init__(self, keyspace: Keyspace, snapshot: Snapshot) -> None:
        super().__init__(keyspace)
        self._database = keyspace.database
        self._snapshot = snapshot

    def take(self, bucket: Bucket) -> None:
        """Write a bucket that the scan has reached or that is about to change."""
        if len(bucket.values):
            self._snapshot.write(QueuedBucket(self._database, self.keyspace, bucket), not self.is_walking)
