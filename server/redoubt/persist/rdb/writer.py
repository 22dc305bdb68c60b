"""An incremental RDB writer that produces chunks of bytes and maintains the checksum.

A snapshot drives the writer bucket by bucket, for files and for full syncs. The writer buffers only the
output that has not been taken yet. A database may be selected repeatedly, because a forkless snapshot
interleaves the buckets of different databases.

`redoubt.persist.codec.formats` explains which version the output has. Source: Redis `src/rdb.c` (rdbSaveRio).
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from typing import Final

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.keyspace.snapshot_cursor import Item
from redoubt.data.storage.compression import CompressedText, looks_random
from redoubt.data.storage.hash_table import Bucket
from redoubt.data.types.stream import Stream
from redoubt.data.types.string import string_bytes, text_length
from redoubt.data.types.value import SnapshotView, Structure, Value, snapshot_view_of
from redoubt.persist.codec.checksum import crc64
from redoubt.persist.codec.constants import (
    AUX_AFTER_KEYS,
    AUX_BEFORE_KEYS,
    OP_AUX,
    OP_END,
    OP_EXPIRE_MS,
    OP_FREQUENCY,
    OP_FUNCTION,
    OP_IDLE,
    OP_RESIZE,
    OP_SELECT,
    TYPE_ARRAY,
    TYPE_HASH,
    TYPE_HASH_TIMES,
    TYPE_MODULE,
    VALKEY_VERSION_MIN,
    VERSION_FIELD_TIMES,
    VERSION_WRITTEN,
)
from redoubt.persist.codec.encoding import write_length, write_text
from redoubt.persist.codec.formats import NEWEST, TYPE_VERSIONS, RdbFormat
from redoubt.persist.codec.rdb_batches import encoded_texts, write_small_keys
from redoubt.persist.codec.steps import COPIED_PER_WORK, ELEMENT_WORK, STEP_WORK, Steps
from redoubt.persist.value_types.module_type import aux_record
from redoubt.persist.value_types.registry import module_types, type_of

log = logging.getLogger("redoubt")

# The initial selection. Selecting this database writes no SELECTDB opcode.
NO_DATABASE: Final = -1
# From this length on, an accurate work estimate is worth a second call of `looks_random`.
ASKED_BYTES_MIN: Final = 4096
# From this size on, the faster compressor of `Steps` outweighs the cost of a view.
STEPPED_BYTES_MIN: Final = 768
# An export logs at most this many keys that its reader may be unable to load, and this much of each name.
WARNINGS_MAX: Final = 10
LOGGED_KEY_BYTES_MAX: Final = 100
LONG_BACK_LENGTH: Final = (
    "is a stream that Redis 8.8 and Valkey 9.1 misread in this format. For these servers, set rdb-format "
    "redis-8.8 or valkey-9.1"
)


def warn_of_exported_key(key: bytes, problem: str) -> None:
    """Log a key that another server may be unable to load. `problem` is a predicate."""
    log.warning("The exported key %s %s", repr(key[:LOGGED_KEY_BYTES_MAX])[1:], problem)


class Entry:
    """A key and its metadata, with the same meaning as the parameters of `RdbWriter.entry`."""

    def __init__(self, key: bytes, expires_ms: int, idle_s: int, frequency: int) -> None:
        self.key = key
        self.expires_ms = expires_ms
        self.idle_s = idle_s
        self.frequency = frequency


class RdbWriter:
    """The writer of one RDB stream."""

    def __init__(
        self,
        is_compressed: bool = True,
        is_checksummed: bool = True,
        rdb_format: RdbFormat = NEWEST,
        is_export: bool = False,
    ) -> None:
        self.rdb_format = rdb_format
        # The newest version that a value has needed, before any conversion.
        self.version_met = VERSION_WRITTEN
        self.has_met_arrays = False
        # The key of the latest module value.
        self.module_key: bytes | None = None
        # Whether the reader is another kind of server. If so, the writer reports values that it may misread.
        self.is_export = is_export or rdb_format.has_short_back_lengths
        self.long_back_length_key: bytes | None = None
        self._warning_count = 0
        self.is_compressed = is_compressed
        self.is_checksummed = is_checksummed
        self.packed_bytes_max = 0  # see `Steps`
        # The total that `take` has returned.
        self.taken_bytes = 0
        self._crc = 0
        self._database = NO_DATABASE
        self._out: list[bytes] = []
        # The aux records that `end` writes.
        self._aux_after_keys: list[bytes] = []

    def header(self, fields: list[tuple[bytes, bytes]], version: int = VERSION_WRITTEN) -> None:
        """Write the magic and the auxiliary fields. Readers ignore fields that they do not know."""
        self._out.append(b"REDIS%04d" % version if version < VALKEY_VERSION_MIN else b"VALKEY%03d" % version)
        for name, text in fields:
            self._out.append(bytes([OP_AUX]))
            write_text(name, self.is_compressed, self._out)
            write_text(text, self.is_compressed, self._out)

    def packed_field(self, name: bytes, data: bytes) -> None:
        """Write an auxiliary field that compression would not shorten much."""
        self._out.append(bytes([OP_AUX]))
        write_text(name, False, self._out)
        write_text(data, False, self._out)

    def function(self, library: bytes) -> None:
        """Write the source of one function library."""
        self._out.append(bytes([OP_FUNCTION]))
        write_text(library, self.is_compressed, self._out)

    def aux_data(self, keyspaces: list[Keyspace]) -> None:
        """Write the current aux data of all module types. Call this before the first key."""
        for module_type in module_types():
            self._out.append(aux_record(module_type, keyspaces, AUX_BEFORE_KEYS, self.is_compressed))
            self._aux_after_keys.append(
                aux_record(module_type, keyspaces, AUX_AFTER_KEYS, self.is_compressed)
            )

    def resize(self, database: int, key_count: int, expiry_count: int) -> None:
        """Announce a database's number of keys and of keys with a TTL."""
        self.select(database)
        self._out.append(bytes([OP_RESIZE]))
        write_length(key_count, self._out)
        write_length(expiry_count, self._out)

    def select(self, database: int) -> None:
        """Select the database of the following entries."""
        if database != self._database:
            self._database = database
            self._out.append(bytes([OP_SELECT]))
            write_length(database, self._out)

    def small_keys(self, keyspace: Keyspace, bucket: Bucket) -> list[Item]:
        """Write the keys of a bucket that take little time, and return the other keys."""
        # The first hash with field TTLs takes the general path, which records the version that it needs.
        has_ttls = (
            min(self.version_met, self.rdb_format.version_max) >= VERSION_FIELD_TIMES
            and not self.rdb_format.is_valkey
        )
        return write_small_keys(
            bucket.values, keyspace.tracking.policy, self.is_compressed, has_ttls, self._out
        )

    def entry(self, key: bytes, value: Value, expires_ms: int, idle_s: int = -1, frequency: int = -1) -> None:
        """Write a key and its value.

        `expires_ms` is the absolute expiry time, or 0. `idle_s` and `frequency` are the LRU and LFU hints, or
        -1.
        """
        value_type = type_of(value)
        type_byte = value_type.type_byte(value)
        is_newer = type_byte >= TYPE_HASH_TIMES and self._meet(type_byte) > self.rdb_format.version_max
        if is_newer or self._needs_steps(value, type_byte):
            view = snapshot_view_of(value)
            for _ in self.entry_in_steps(Entry(key, expires_ms, idle_s, frequency), view):
                pass
            view.close()
            return
        self._head(key, type_byte, expires_ms, idle_s, frequency)
        # All forms of a string use the same compressor, so that value-compression does not change a file.
        is_short = not isinstance(value, (int, Structure)) and text_length(value) <= STEP_WORK
        encoded = encoded_texts([key, string_bytes(value)], self.is_compressed) if is_short else None
        if encoded is None:
            write_text(key, self.is_compressed, self._out)
            value_type.write(value, self.is_compressed, self._out)
        else:
            self._out.append(encoded)

    def _needs_steps(self, value: Value, type_byte: int) -> bool:
        if not isinstance(value, Structure):
            return False
        if type_byte == TYPE_MODULE or (self.is_export and isinstance(value, Stream)):
            return self.is_export
        # The size of a hash table depends on value-compression, and the compressor must not.
        return type_byte in (TYPE_HASH, TYPE_HASH_TIMES) or value.size_bytes() >= STEPPED_BYTES_MIN

    def entry_in_steps(self, entry: Entry, view: SnapshotView) -> Iterator[None]:
        """Write a key from a snapshot view. The caller may take the output between steps."""
        value_type = type_of(view.value)
        self._meet(value_type.view_type_byte(view))
        steps = Steps(self.is_compressed, self._out)
        steps.packed_bytes_max = self.packed_bytes_max
        steps.is_for_file = True
        type_byte = value_type.adapt(view, self.rdb_format, steps)
        self._head(entry.key, type_byte, entry.expires_ms, entry.idle_s, entry.frequency)
        work = _key_and_value(entry.key, view, steps)
        return self._exported(entry.key, view, work, steps) if self.is_export else work

    def _exported(self, key: bytes, view: SnapshotView, work: Iterator[None], steps: Steps) -> Iterator[None]:
        yield from work
        if steps.wrote_long_back_length:
            self.long_back_length_key = key
            if self.rdb_format.leaves_back_lengths_open():
                self._warn(key, LONG_BACK_LENGTH)
        for problem in type_of(view.value).export_problems(view):
            if problem:
                self._warn(key, problem)
            else:
                yield

    def _warn(self, key: bytes, problem: str) -> None:
        self._warning_count += 1
        if self._warning_count <= WARNINGS_MAX:
            warn_of_exported_key(key, problem)

    def _meet(self, type_byte: int) -> int:
        """Record and return the version that a type byte needs."""
        version = TYPE_VERSIONS.get(type_byte, VERSION_WRITTEN)
        self.version_met = max(self.version_met, version)
        self.has_met_arrays = self.has_met_arrays or type_byte == TYPE_ARRAY
        return version

    def work_of(self, value: Value) -> int:
        """Estimate the work of writing a value, as `redoubt.persist.codec.steps` counts it."""
        if isinstance(value, bytes):
            is_copied = len(value) >= ASKED_BYTES_MIN and looks_random(value)
            return len(value) // COPIED_PER_WORK if is_copied else self._work_of_text(len(value))
        if isinstance(value, int):
            return 0
        if isinstance(value, Structure):
            return value.size_bytes() + ELEMENT_WORK * self.unpacked_count(value)
        if isinstance(value, CompressedText):
            return value.length + self._work_of_text(value.length)
        return self._work_of_text(text_length(value))

    def unpacked_count(self, value: Structure) -> int:
        """Count the strings of a value that are written one by one."""
        return type_of(value).unpacked_count(value)

    def _work_of_text(self, length: int) -> int:
        return length if self.is_compressed else length // COPIED_PER_WORK

    def _head(self, key: bytes, type_byte: int, expires_ms: int, idle_s: int, frequency: int) -> None:
        if type_byte == TYPE_MODULE:
            self.module_key = key
        out = self._out
        if expires_ms:
            out.append(bytes([OP_EXPIRE_MS]) + expires_ms.to_bytes(8, "little", signed=True))
        if idle_s >= 0:
            out.append(bytes([OP_IDLE]))
            write_length(idle_s, out)
        if frequency >= 0:
            out.append(bytes([OP_FREQUENCY, frequency]))
        out.append(bytes([type_byte]))

    def end(self) -> None:
        """Finish the stream with its checksum, which is 0 if checksums are disabled."""
        self._out.extend(self._aux_after_keys)
        self._out.append(bytes([OP_END]))
        rest = self.take()
        self.taken_bytes -= len(rest)
        self._out.append(rest + self._crc.to_bytes(8, "little"))
        self.is_checksummed = False

    def checksum(self) -> int:
        """Return the checksum of the output that has been taken, or 0 if checksums are disabled."""
        return self._crc

    def take(self) -> bytes:
        """Remove and return the output since the last call."""
        data = self.take_aside()
        self.taken_bytes += len(data)
        if self.is_checksummed:
            self._crc = crc64(data, self._crc)
        return data

    def take_aside(self) -> bytes:
        """Remove and return output that belongs later in the stream. `put_back` inserts it there."""
        data = b"".join(self._out)
        self._out.clear()
        return data

    def put_back(self, data: bytes) -> None:
        """Append output from `take_aside`."""
        self._out.append(data)


def _key_and_value(key: bytes, view: SnapshotView, steps: Steps) -> Iterator[None]:
    if steps.text(key):
        yield from steps.pause()
    yield from type_of(view.value).write_in_steps(view, steps)
