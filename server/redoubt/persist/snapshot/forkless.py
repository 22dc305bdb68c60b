"""The forkless snapshot: a point-in-time view of all databases, serialized while writes continue.

A fork is simpler (`snapshot-mode fork`), but in Python every read changes a reference count. Iterating over a
million strings made 138 of 186 MB private. This snapshot instead walks the buckets in time slices, with one
rule for the writes in between:

    Before the first change to a key that the walk has not passed, the key is written as it is.

Let S be the state at creation. Call a key settled if the walk has passed its bucket, if its table did not
exist in S, or if it is in the cursor's set of keys to skip. The invariant is that every other key is as in S,
whether present or absent, and the output is exactly the content in S of the settled keys.

- At creation, no key is settled, so the invariant holds.
- A step writes the keys of a bucket that are not in the set. They are as in S, and become settled.
- Creating, changing or removing a key first settles the key: the key is written if it is present, and enters
  the set. The invariant says nothing about its content afterwards.
- After a split, both halves are passed if the bucket was. Before a merge into a passed bucket, a step passes
  the other bucket. Neither changes whether a key is settled.
- FLUSHDB, SWAPDB and the deletion of a slot change no table of S. The walk continues on the detached tables.

At the end, all keys are settled, so the output is S: every key exactly once, with its value and expiry time.

Keys appear in any order, with databases interleaved. A write costs the name and the old value of its key, so
a consumer must watch `extra_bytes`. Writing a key means passing it to `redoubt.persist.snapshot.entry_queue`,
which defers expensive values. The queue is drained before the walk continues.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.memory import used_memory
from redoubt.data.keyspace.snapshot_cursor import Item, SnapshotCursor
from redoubt.data.storage.hash_table import Bucket
from redoubt.data.time_slice import TimeSlice
from redoubt.persist.codec.constants import VERSION_STREAM_PRODUCERS
from redoubt.persist.codec.formats import FORMATS, NEWEST, RdbFormat
from redoubt.persist.rdb.writer import RdbWriter
from redoubt.persist.replay.markers import CATALOG_FIELD, INDEX_IMAGE_FIELD
from redoubt.persist.snapshot.entry_queue import EntryQueue
from redoubt.persist.snapshot.stream_version import StreamVersion
from redoubt.version import REDIS_VERSION

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

# The chunk size of a synchronous save.
CHUNK_BYTES: Final = 1024 * 1024
# The size and time limits of a slice. This many bytes take 0.2 ms for long values and 1 ms for counters.
SLICE_BYTES: Final = 128 * 1024
SLICE_US: Final = 1_000
# A snapshot that must catch up lets the event loop run after this time, or the other nodes would suspect this
# node. Output that waits behind a large value is freed only at the end of that value, which can take minutes.
CATCH_UP_US: Final = 200_000
# Long values get larger slices. Otherwise a save would spend a fifth of its time copying and the rest
# waiting.
LONG_SLICE_BYTES: Final = 1024 * 1024
# The speed at which the kernel then accepts a slice. Time beyond PASSING_US counts against the slice.
PASSED_BYTES_PER_US: Final = 800
PASSING_US: Final = 400
# Without a hard limit, a snapshot may use the unused part of maxmemory, and at least this fraction (1/N) of
# maxmemory. With a hard limit, it may use the available memory, and at least this fraction of the budget.
ROOM_SHARE: Final = 8
# The fraction (1/N) of that room for queued values. An iteration can add to them before they become output.
DEFERRED_SHARE: Final = 8
# The output of this many early keys is joined, because a chunk has an overhead of 50 bytes.
SMALL_CHUNKS_MAX: Final = 64
SMALL_CHUNK_BYTES: Final = 1024


def begin_snapshot(
    state: ServerState,
    extra_fields: list[tuple[bytes, bytes]] | None = None,
    has_data: bool = True,
    has_functions: bool = True,
    rdb_format: RdbFormat | None = None,
    is_export: bool = False,
    has_indexes: bool = True,
    has_imports: bool = False,
) -> Snapshot:
    """Start an RDB snapshot of the current dataset, with its auxiliary fields.

    Tools can omit the keys or the function libraries through `has_data` and `has_functions`. The default
    format is that of the directive rdb-format. `is_export` says that the reader is not Redoubt.
    `has_indexes` adds the images of the search indexes, which only a Redoubt server can use. `has_imports`
    adds the keys of slots that this node is about to take, which only its own RDB file needs.
    """
    fields = [
        (b"redis-ver", REDIS_VERSION.encode()),
        (b"redis-bits", b"64"),
        (b"ctime", b"%d" % (state.unix_ms() // 1000)),
        (b"used-mem", b"%d" % (used_memory(state.keyspaces) + state.client_bytes)),
        *state.replication.dump_fields(),
        *(extra_fields or []),
        *(catalog_fields(state) if has_data else []),
    ]
    config = state.config
    if rdb_format is None:
        rdb_format = FORMATS[config.rdb_format]
        is_export = rdb_format is not NEWEST
    if has_data and state.limits.may_have_arrays():
        rdb_format = rdb_format.with_arrays()
    writer = RdbWriter(config.rdbcompression, config.rdbchecksum, rdb_format, is_export)
    if state.memory.limit_bytes:
        writer.packed_bytes_max = deferred_bytes_max(state)
    keyspaces = state.keyspaces if has_data else []
    if has_imports and state.cluster is not None:
        keyspaces = keyspaces + state.cluster.imported_keyspaces()
    functions = state.scripting.library_codes() if has_functions else []
    is_receiving = state.replication.is_syncing or (
        state.cluster is not None and state.cluster.is_importing()
    )
    stream_version = StreamVersion(state.limits, not is_receiving) if has_data else None
    snapshot = Snapshot(keyspaces, writer, fields, functions, stream_version)
    if has_data and has_indexes and not is_export and state.search.is_active:
        snapshot.index_images = state.search.index_images(snapshot.checksum)
    return snapshot


def catalog_fields(state: ServerState) -> list[tuple[bytes, bytes]]:
    """Return the auxiliary field with the search catalog, unless the catalog is empty."""
    encoded = state.search.encoded_catalog()
    return [(CATALOG_FIELD, encoded)] if encoded else []


def has_field_ttls(keyspaces: list[Keyspace]) -> bool:
    """Return whether any hash field has a TTL."""
    return any(len(keyspace.field_deadlines) for keyspace in keyspaces)


def room_bytes(state: ServerState) -> int:
    """Return the memory that a snapshot may use, or 0 for no limit."""
    memory = state.memory
    if memory.limit_bytes:
        return max(memory.available_bytes(), memory.spare_bytes() // ROOM_SHARE)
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
        # These follow the keys, and are not part of the point-in-time view.
        self.index_images: Iterator[bytes] | None = None
        self._writer = writer
        self._queue = EntryQueue(writer)
        self._queue.on_held = self.check_alarm
        # The number of small chunks at the end of `chunks`.
        self._small_count = 0
        # `on_alarm` is called whenever `extra_bytes` grows beyond this value. 0 disables the alarm.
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

    @property
    def skipped_bytes(self) -> int:
        """Return the memory of the names of the keys that the walk must skip."""
        size_bytes = 0
        for cursor in self._cursors:
            size_bytes += cursor.skipped.size_bytes
        return size_bytes

    @property
    def extra_bytes(self) -> int:
        """Return an upper bound of all the memory that the snapshot costs."""
        return self.pending_bytes + self._queue.held_bytes + self.skipped_bytes

    def advance(self, bytes_wanted: int) -> None:
        """Serialize until `bytes_wanted` are pending or the snapshot is done."""
        while not self.is_done and self.pending_bytes < bytes_wanted:
            self.write_next()

    def write_slice(self, clock_us: Callable[[], int]) -> None:
        """Serialize for one time slice."""
        time_slice = TimeSlice(clock_us, SLICE_US)
        bytes_max = SLICE_BYTES
        while not self.is_done and self.pending_bytes < bytes_max:
            self.write_next()
            if time_slice.is_over(max(0, self.pending_bytes // PASSED_BYTES_PER_US - PASSING_US)):
                break
            if not self._queue.is_empty():
                bytes_max = LONG_SLICE_BYTES

    def write_queued(self) -> None:
        """Serialize one step of the queued values, which turns held bytes into pending bytes."""
        self._collect(self._queue.step())

    def write_next(self) -> None:
        """Do one step, which may have no output: a vector set first derives all its links."""
        if not self._queue.is_empty():
            self._collect(self._queue.step())
        elif not self._cursors and self.index_images is not None:
            self._write_image(self.index_images)
        elif not self._cursors:
            if self._stream_version is not None:
                version_met = self._writer.version_met
                self._stream_version.complete(
                    version_met if version_met >= VERSION_STREAM_PRODUCERS else 0, self._writer.has_met_arrays
                )
            self._writer.end()
            self._collect(self._writer.take())
            self.give_up()
        elif not self._write_small_slots(self._cursors[-1]) and not self._cursors[-1].advance():
            self._cursors.pop()

    def _write_small_slots(self, cursor: DatabaseCursor) -> bool:
        buckets = cursor.pass_small_slots()
        if buckets:
            self.write_buckets(cursor, buckets)
        return len(buckets) > 0

    def checksum(self) -> int:
        """Return the checksum of the output so far, or 0 if checksums are disabled."""
        self._collect(self._writer.take())
        return self._writer.checksum()

    def _write_image(self, pieces: Iterator[bytes]) -> None:
        piece = next(pieces, None)
        if piece is None:
            self.index_images = None
        elif piece:
            self._writer.packed_field(INDEX_IMAGE_FIELD, piece)
            self._collect(self._writer.take())

    def take(self) -> list[bytes]:
        """Remove and return all pending chunks."""
        chunks = self.chunks
        self.chunks = []
        self.pending_bytes = self._small_count = 0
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
        self._small_count = min(self._small_count, len(self.chunks))
        self.pending_bytes -= taken_bytes
        return chunks

    def module_key(self) -> bytes | None:
        """Return the key of a module value in the output so far, if there is one."""
        return self._writer.module_key

    def long_back_length_key(self) -> bytes | None:
        """Return the key of a stream with a long back length in the output of an export so far."""
        return self._writer.long_back_length_key

    def give_up(self) -> None:
        """Release the databases and stop. Idempotent, and safe after completion."""
        for cursor in self._cursors:
            cursor.finish()
        self._cursors = []
        self.index_images = None
        self._queue.give_up()
        self.is_done = True

    def write(self, cursor: DatabaseCursor, bucket: Bucket, items: list[Item], is_early: bool) -> None:
        """Accept keys of one bucket from a cursor."""
        self.keys_written += len(items)
        self._collect(self._queue.write(cursor.database, cursor.keyspace, bucket, items, is_early))

    def write_buckets(self, cursor: DatabaseCursor, buckets: list[Bucket]) -> None:
        """Accept all keys of buckets that the walk has reached."""
        for bucket in buckets:
            self.keys_written += len(bucket.values)
        self._collect(self._queue.write_buckets(cursor.database, cursor.keyspace, buckets))

    def check_alarm(self) -> None:
        if self.alarm_bytes and self.extra_bytes > self.alarm_bytes and self.on_alarm is not None:
            self.on_alarm()

    def _collect(self, data: bytes) -> None:
        if not data:
            return
        chunks = self.chunks
        chunks.append(data)
        self.pending_bytes += len(data)
        self._small_count = self._small_count + 1 if len(data) < SMALL_CHUNK_BYTES else 0
        if self._small_count == SMALL_CHUNKS_MAX:
            self._small_count = 0
            joined = b"".join(chunks[-SMALL_CHUNKS_MAX:])
            del chunks[-SMALL_CHUNKS_MAX:]
            chunks.append(joined)


class DatabaseCursor(SnapshotCursor):
    """A snapshot's walk through one database."""

    def __init__(self, keyspace: Keyspace, snapshot: Snapshot) -> None:
        super().__init__(keyspace)
        self.database = keyspace.database
        self._snapshot = snapshot

    def take(self, bucket: Bucket, items: list[Item], is_early: bool) -> None:
        self._snapshot.write(self, bucket, items, is_early)

    def take_bucket(self, bucket: Bucket) -> None:
        self._snapshot.write_buckets(self, [bucket])

    def on_skipped(self) -> None:
        self._snapshot.check_alarm()
