"""The data of a slot migration: a snapshot of the slots, and every change since.

Both travel in batches, one batch per command. A key batch is a sequence of RDB entries (expiry, type, key,
value) without a header, so every storable type can migrate. A change batch holds the replicated commands for
the slots, including the effects of expiry, eviction and FLUSHALL.

Keys are always sent before the changes collected with them. That order is correct because `SnapshotCursor`
emits a key before the key's first change, and `write_inputs` emits the keys that a change reads. A
flush ends the snapshot, because no old key may follow the flush.

A `CLIENT IMPORT-SOURCE` connection can send one command for keys inside and outside the slots. The target
must neither store nor read an outside key, so it receives only the command's effect on the inside keys.

If the target supports PARTS, `EntryQueue` writes a large value in steps, and a key batch may end inside a
value. Changes then wait until every emitted key is fully written.

Key batches name other databases with the RDB opcode, and change batches with SELECT. An older target would
ignore the opcode, but fails on SELECT. `database_check` therefore sends a SELECT before the first key.

The target decodes the batches with `EntryReader` and `read_commands`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.access.databases import named_database
from redoubt.cluster.slots import SLOTS, ranges_of
from redoubt.command_table.call_keys import key_references
from redoubt.command_table.declare import MOVABLE_KEYS, TABLE, Row, find, keys_of
from redoubt.command_table.keyspecs import OW, RM, RW
from redoubt.command_table.renaming import with_original_name
from redoubt.data.keyspace.access_hints import apply_access_hints
from redoubt.data.keyspace.field_expiry_index import index_field_expiry
from redoubt.data.keyspace.snapshot_cursor import Item, SnapshotCursor
from redoubt.data.storage.hash_table import Bucket, Table
from redoubt.data.storage.limits import Limits
from redoubt.data.types.value import Value
from redoubt.hooks.replication import ChangeListener
from redoubt.persist.codec.source import NO_PAUSE, Underrun
from redoubt.persist.rdb.payload import dump
from redoubt.persist.rdb.reader import RdbReader, RdbSink
from redoubt.persist.rdb.writer import NO_DATABASE, RdbWriter
from redoubt.persist.snapshot.entry_queue import EntryQueue
from redoubt.resp.large_arguments import command_pieces, is_large_command
from redoubt.resp.replies import encode_command
from redoubt.resp.requests import RequestParser

if TYPE_CHECKING:
    from redoubt.data.keyspace.database import Keyspace

# A batch is large enough to amortize its command, and small enough to apply within a millisecond.
BATCH_BYTES: Final = 16 * 1024
BATCH_KEYS: Final = 64
# The steps per slice when steps produce few bytes: table scan steps, and steps inside large values.
STEPS_MAX: Final = 128
VALUE_STEPS_MAX: Final = 2
# The target decodes this much in one step. A batch is smaller, so only values that are slow to decode pause.
STEP_BYTES: Final = 512 * 1024
# The capability to accept batches that end inside a value.
PARTS: Final = b"PARTS"


class KeyBatches:
    """Serializes the keys of all databases into one sequence of batches."""

    def __init__(self) -> None:
        self.queue = EntryQueue(RdbWriter(is_compressed=False, is_checksummed=False))
        self.queue.is_whole = True
        self.queue.is_portable = (
            False  # Writers may be waiting, and Redis's graph can take minutes to derive.
        )
        self.pending_bytes = 0
        self.keys_written = 0
        self._batches: list[bytes] = []
        self._written: list[bytes] = []
        self._written_bytes = 0
        self._batch_keys_end = BATCH_KEYS

    def write(self, cursor: SlotCursor, bucket: Bucket, items: list[Item], is_early: bool) -> None:
        """Write keys of one bucket."""
        self.keys_written += len(items)
        self._collect(self.queue.write(cursor.database, cursor.keyspace, bucket, items, is_early))

    def write_bucket(self, cursor: SlotCursor, bucket: Bucket) -> None:
        self.keys_written += len(bucket.values)
        self._collect(self.queue.write_buckets(cursor.database, cursor.keyspace, [bucket]))

    def write_queued(self) -> None:
        """Write one step of the queued entries."""
        self._collect(self.queue.step())
        self._close_batch()  # reading a step takes longer than writing it

    def take(self) -> list[bytes]:
        """Remove and return the batches."""
        self._close_batch()
        batches, self._batches = self._batches, []
        self.pending_bytes = 0
        return batches

    def _collect(self, data: bytes) -> None:
        if not data:
            return
        self._written.append(data)
        self._written_bytes += len(data)
        self.pending_bytes += len(data)
        if self._written_bytes >= BATCH_BYTES or self.keys_written >= self._batch_keys_end:
            self._close_batch()

    def _close_batch(self) -> None:
        if self._written:
            self._batches.append(b"".join(self._written))
            self._written = []
            self._written_bytes = 0
            self._batch_keys_end = self.keys_written + BATCH_KEYS


class SlotCursor(SnapshotCursor):
    """A snapshot cursor over the keys of some slots in one database."""

    def __init__(self, keyspace: Keyspace, tables: list[Table | None], keys: KeyBatches) -> None:
        super().__init__(keyspace)
        self.tables[:] = tables  # Compiled code would never free a list that this line replaced.
        # The database that the batches name. A snapshot of only database 0 names none.
        self.database = NO_DATABASE
        self._keys = keys

    def take(self, bucket: Bucket, items: list[Item], is_early: bool) -> None:
        self._keys.write(self, bucket, items, is_early)

    def take_bucket(self, bucket: Bucket) -> None:
        self._keys.write_bucket(self, bucket)

    def write_inputs(self, keys: list[bytes]) -> None:
        """Write the keys that a change has only read, because the target needs them to repeat the change."""
        for key in keys:
            slot = self.keyspace.slot_of(key)
            table = self.keyspace.tables[slot]
            if table is not None:
                self.before_change(slot, table, table.bucket_of(key), key)


class SlotStream(ChangeListener):
    """Produces the key batches and the change batches for a set of slots."""

    def __init__(self, keyspaces: list[Keyspace], mask: int) -> None:
        self.keyspaces = keyspaces
        self.is_moving = bytearray(SLOTS)
        for first, last in ranges_of(mask):
            self.is_moving[first : last + 1] = b"\x01" * (last - first + 1)
        self.keys = KeyBatches()
        # The unfinished cursors by database.
        self._cursors: dict[int, SlotCursor] = {}
        for keyspace in keyspaces:
            tables = _tables_of(keyspace, mask) if keyspace.key_count else []
            if any(tables):
                self._cursors[keyspace.database] = SlotCursor(keyspace, tables, self.keys)
        # The databases in which the target may have keys, and the database of the latest change.
        self._used = {0, *self._cursors}
        self._selected = 0
        if len(self._used) > 1:
            for database, cursor in self._cursors.items():
                cursor.database = database
        self.changes_bytes = 0
        # What `advance` has added to `extra_bytes` in total. Writers have added the rest.
        self.walked_bytes = 0
        self._change_batches: list[list[bytes]] = []
        self._changes: list[bytes] = []
        self._batch_bytes = 0

    def database_check(self) -> bytes:
        """Return the change batch that must precede all key batches, or b"" if only database 0 has keys."""
        highest = max(self._used)
        return _select(highest) + _select(0) if highest else b""

    def changed(self, database: int, argv: list[bytes]) -> None:
        """Record a propagated write if it affects the migrating slots."""
        row = TABLE.get(argv[0])
        if row is None:
            found = find(with_original_name(argv))
            if not isinstance(found, Row):
                return
            row = found
        keyspace = self.keyspaces[database]
        if row.first_key == row.last_key and row.first_key and not row.flags & MOVABLE_KEYS:
            if not self.is_moving[keyspace.slot_of(argv[row.first_key])]:
                return
            keys = [argv[row.first_key]]
        else:
            keys = keys_of(row, argv) or []
            if not keys:
                if row.name in ("flushall", "flushdb"):
                    self._flushed(database, row.name == "flushall")
                return
            moving = [key for key in keys if self.is_moving[keyspace.slot_of(key)]]
            if len(moving) < len(keys):
                if moving:
                    self._record_part(database, row, argv, moving)
                return
        self._record(database, row, argv, keys)

    def _record_part(self, database: int, row: Row, argv: list[bytes], moving: list[bytes]) -> None:
        """Record the effect of a command on its `moving` keys. Its other keys stay on this node."""
        is_moving, keyspace = self.is_moving, self.keyspaces[database]
        if row.name == "del" or row.name == "unlink":
            self._record(database, row, [argv[0], *moving], moving)
        elif row.name == "mset" or row.name == "msetnx":
            part = [b"MSET"]  # Only a successful MSETNX is propagated.
            for at in range(1, len(argv), 2):
                if is_moving[keyspace.slot_of(argv[at])]:
                    part += argv[at : at + 2]
            self._record(database, row, part, moving)
        else:
            written_database = named_database(row, argv, database)  # COPY can name another database.
            for reference in key_references(row, argv) or []:
                if reference.flags & (OW | RM | RW) and is_moving[keyspace.slot_of(reference.key)]:
                    change = _state_of(self.keyspaces[written_database], reference.key)
                    self._record(written_database, TABLE[change[0]], change, [reference.key])

    def _record(self, database: int, row: Row, argv: list[bytes], keys: list[bytes]) -> None:
        """Record a command whose keys are all in the migrating slots."""
        if database in self._cursors:
            self._cursors[database].write_inputs(keys)
        if len(self.keyspaces) > 1:
            self._switch_to(database)
            self._used.add(named_database(row, argv, database))
        if is_large_command(argv):
            self._close_changes()
            self._change_batches.append(command_pieces(argv))
            self.changes_bytes += sum([len(piece) for piece in self._change_batches[-1]])
        else:
            self._append(encode_command(argv))

    def _flushed(self, database: int, is_everything: bool) -> None:
        """End the snapshot, whose remaining keys must not follow the flush, and forward the flush."""
        if is_everything or self._used == {database}:
            self._end_cursors()
            self._append(encode_command([b"FLUSHALL"]))
        elif database in self._used:
            if database in self._cursors:
                self._cursors.pop(database).finish()
            self._switch_to(database)
            self._append(encode_command([b"FLUSHDB"]))

    def _switch_to(self, database: int) -> None:
        if database != self._selected:
            self._selected = database
            self._used.add(database)
            self._append(_select(database))

    def _end_cursors(self) -> None:
        for cursor in self._cursors.values():
            cursor.finish()
        self._cursors = {}

    def _append(self, data: bytes) -> None:
        self._changes.append(data)
        self._batch_bytes += len(data)
        self.changes_bytes += len(data)
        if self._batch_bytes >= BATCH_BYTES:
            self._close_changes()

    def _close_changes(self) -> None:
        if self._changes:
            self._change_batches.append([b"".join(self._changes)])
            self._changes = []
            self._batch_bytes = 0

    def advance(self, keys_max: int, bytes_max: int) -> None:
        """Advance the snapshot until `keys_max` keys or `bytes_max` bytes are written."""
        before = self.extra_bytes
        self._walk(keys_max, bytes_max)
        self.walked_bytes += self.extra_bytes - before

    def _walk(self, keys_max: int, bytes_max: int) -> None:
        keys = self.keys
        keys_end = keys.keys_written + keys_max
        bytes_end = keys.pending_bytes + bytes_max
        left = STEPS_MAX
        while left > 0:
            is_waiting = not keys.queue.is_empty()
            left -= STEPS_MAX // VALUE_STEPS_MAX if is_waiting else 1
            if is_waiting:
                keys.write_queued()
            elif self._cursors:
                database = min(self._cursors)
                if not self._cursors[database].advance():
                    del self._cursors[database]
            if keys.keys_written >= keys_end or keys.pending_bytes >= bytes_end or self.is_snapshot_done:
                return
            if is_waiting and keys.queue.is_empty() and self.changes_bytes:
                return  # the waiting changes can be sent now

    def send_parts(self) -> None:
        """Write large values in steps from now on, because the target supports PARTS."""
        self.keys.queue.is_whole = False

    @property
    def is_snapshot_done(self) -> bool:
        """Return whether the whole snapshot is written. Some batches may still be unsent."""
        return not self._cursors and self.keys.queue.is_empty()

    @property
    def pending_bytes(self) -> int:
        """Count the bytes in untaken batches and in queued entries."""
        return self.keys.pending_bytes + self.keys.queue.own_bytes + self.changes_bytes

    @property
    def skipped_bytes(self) -> int:
        """Return the memory of the names of the keys that the walk must skip."""
        return sum([cursor.skipped.size_bytes for cursor in self._cursors.values()])

    @property
    def extra_bytes(self) -> int:
        """Return an upper bound of all the memory that the stream costs."""
        return self.pending_bytes + self.keys.queue.shared_bytes + self.skipped_bytes

    def take_keys(self) -> list[bytes]:
        """Remove and return the key batches."""
        return self.keys.take()

    def take_changes(self) -> list[list[bytes]]:
        """Remove and return the change batches in pieces. Send them after the key batches taken before."""
        if not self.keys.queue.is_empty():
            return []
        self._close_changes()
        batches = self._change_batches
        self._change_batches = []
        self.changes_bytes = 0
        return batches

    def end(self) -> None:
        """Detach the snapshot from the databases."""
        self._end_cursors()
        self.keys.queue.give_up()


def _tables_of(keyspace: Keyspace, mask: int) -> list[Table | None]:
    """Return the tables of the slots in `mask`, by slot."""
    tables: list[Table | None] = [None] * SLOTS
    for first, last in ranges_of(mask):
        tables[first : last + 1] = keyspace.tables[first : last + 1]
    return tables


def _state_of(keyspace: Keyspace, key: bytes) -> list[bytes]:
    """Return the command that gives the target's key its current value and expiry time."""
    value = keyspace.get(key)
    if value is None:
        return [b"DEL", key]
    return [b"RESTORE", key, b"%d" % keyspace.expire_at(key), dump(value, False), b"REPLACE", b"ABSTTL"]


def _select(database: int) -> bytes:
    return encode_command([b"SELECT", b"%d" % database])


class EntryReader(RdbSink):
    """Decodes consecutive key batches."""

    def __init__(self, limits: Limits | None = None) -> None:
        """`limits` selects the encodings of values. None means the Redis defaults."""
        self._items: list[tuple[bytes, Value, int, int]] = []
        # The idle time and the LFU counter of the next entry, and of each entry of the latest `read`.
        self._hint = (-1, -1)
        self._hints: list[tuple[int, int]] = []
        self._reader: RdbReader | None = None
        self._limits = limits
        self._database = 0
        # Whether decoding stopped before the end of the input. An empty batch continues it.
        self.is_paused = False

    @property
    def is_within_entry(self) -> bool:
        """Return whether the last batch ended inside an entry."""
        return self._reader is not None

    def read(self, batch: bytes, bytes_max: int = NO_PAUSE) -> list[tuple[bytes, Value, int, int]]:
        """Return the entries that end in this batch: (key, value, expiry in ms or 0, database).

        Raise CorruptFile.
        """
        self._hints = []
        reader = self._reader
        if reader is None:
            reader = RdbReader("a slot migration", self, limits=self._limits)
            reader.begin_without_header(self._database)
        self._reader = reader
        if batch:
            reader.feed(batch)
        self.is_paused = reader.advance(bytes_max)
        self._database = reader.database
        if reader.is_between_entries():
            self._reader = None
        items, self._items = self._items, []
        return items

    def access_hint(self, idle_s: int, frequency: int) -> None:
        self._hint = (idle_s, frequency)

    def entry(self, database: int, key: bytes, value: Value, expires_ms: int) -> None:
        self._items.append((key, value, expires_ms, database))
        self._hints.append(self._hint)
        self._hint = (-1, -1)

    def store(self, batch: bytes, keyspace_of: Callable[[int], Keyspace]) -> int:
        """Decode one step, store the entries that end in it, and return the count. Raise CorruptFile."""
        items = self.read(batch, STEP_BYTES)
        for index, (key, value, expires_ms, database) in enumerate(items):
            keyspace = keyspace_of(database)
            keyspace.store(key, value)
            index_field_expiry(keyspace, key, value)
            if expires_ms:
                keyspace.set_expire(key, expires_ms)
            idle_s, frequency = self._hints[index]
            apply_access_hints(keyspace, key, idle_s, frequency)
        return len(items)

    def give_up(self, keyspace: Keyspace) -> None:
        """Pass the incomplete entry, if any, to the keyspace for lazy freeing."""
        if self._reader is not None:
            self._reader.give_up(keyspace.discarded)
        self._reader = None
        self.is_paused = False


def read_commands(batch: bytes) -> list[list[bytes]]:
    """Parse a change batch. Raise ProtocolError if it is invalid, or Underrun if it is truncated."""
    parser = RequestParser(len(batch))
    parser.feed(batch)
    commands: list[list[bytes]] = []
    argv = parser.next()
    while argv is not None:
        commands.append(argv)
        argv = parser.next()
    if parser.consumed_bytes() != len(batch):
        raise Underrun
    return commands
