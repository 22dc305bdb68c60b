"""Hashes in RDB: the stored listpack, or a field count followed by alternating fields and values.

Older files use ziplists (Redis 2.6 to 6.2) or zipmaps instead of listpacks. The readers validate the
structure and reject duplicate fields. As in Redis, the current limits determine the encoding of a loaded
hash. `hash_ttl.py` has the formats with field TTLs.

Source: Redis `src/rdb.c` (RDB_TYPE_HASH, RDB_TYPE_HASH_LISTPACK, _ZIPLIST, _ZIPMAP).
"""

from __future__ import annotations

from collections.abc import Iterator

from redoubt.command_table.type_catalog import HASH_INFO
from redoubt.data.encodings import listpack
from redoubt.data.encodings.back_lengths import has_disputed_entry
from redoubt.data.keyspace.snapshot_cursor import Item, bucket_items
from redoubt.data.native.listpacks.field_times import joined
from redoubt.data.types.hash import PAIR, Hash, HashView, is_valid_hash
from redoubt.data.types.string import string_bytes
from redoubt.data.types.value import SnapshotView, Value
from redoubt.persist.codec.constants import (
    TYPE_HASH,
    TYPE_HASH_LISTPACK,
    TYPE_HASH_LISTPACK_TIMES,
    TYPE_HASH_LISTPACK_TIMES_OLD,
    TYPE_HASH_TIMES,
    TYPE_HASH_TIMES_OLD,
    TYPE_HASH_VALKEY,
    TYPE_HASH_ZIPLIST,
    TYPE_HASH_ZIPMAP,
    VERSION_FIELD_TIMES,
    VERSION_WRITTEN,
)
from redoubt.persist.codec.encoding import write_length, write_text
from redoubt.persist.codec.rdb_batches import encoded_elements
from redoubt.persist.codec.source import RdbSource
from redoubt.persist.codec.steps import Steps
from redoubt.persist.codec.ziplist import read_ziplist, zipmap_texts
from redoubt.persist.value_types.hash_table_reader import HashTableReader
from redoubt.persist.value_types.hash_ttl import (
    OldPackedTimedHashReader,
    PackedTimedHashReader,
    write_due,
    write_earliest,
    write_for_valkey,
)
from redoubt.persist.value_types.interface import ValueReader, ValueType, batched_commands


class HashType(ValueType):
    """The hash type."""

    def __init__(self) -> None:
        super().__init__(HASH_INFO, [Hash])

    def readers(self) -> dict[int, ValueReader]:
        return {
            TYPE_HASH: HashTableReader(TYPE_HASH),
            TYPE_HASH_LISTPACK: PackedHashReader(),
            TYPE_HASH_TIMES: HashTableReader(TYPE_HASH_TIMES),
            TYPE_HASH_TIMES_OLD: HashTableReader(TYPE_HASH_TIMES_OLD),
            TYPE_HASH_LISTPACK_TIMES: PackedTimedHashReader(),
            TYPE_HASH_LISTPACK_TIMES_OLD: OldPackedTimedHashReader(),
            TYPE_HASH_ZIPLIST: ZiplistHashReader(),
            TYPE_HASH_ZIPMAP: ZipmapReader(),
        }

    def type_byte(self, value: Value) -> int:
        assert isinstance(value, Hash)
        is_packed = value.is_listpack() and not has_disputed_entry(value.packed)
        if value.next_due_ms():
            return TYPE_HASH_LISTPACK_TIMES if is_packed else TYPE_HASH_TIMES
        return TYPE_HASH_LISTPACK if is_packed else TYPE_HASH

    def unpacked_count(self, value: Value) -> int:
        """Count the fields and values, unless a listpack is written unchanged. TTLs add extra work."""
        assert isinstance(value, Hash)
        timed = value.count() if value.next_due_ms() else 0
        return timed + (0 if value.is_listpack() else PAIR * value.count())

    def write(self, value: Value, is_compressed: bool, out: list[bytes]) -> None:
        assert isinstance(value, Hash)
        if value.next_due_ms() or has_disputed_entry(value.packed):
            super().write(value, is_compressed, out)
            return
        if value.is_listpack():
            write_text(value.packed, is_compressed, out)
            return
        write_length(value.count(), out)
        if value.table is None:
            for word in value.words():
                write_text(word, is_compressed, out)
            return
        # Avoid `pairs`, so that only one compressed value is decompressed at a time.
        for bucket in value.table.buckets:
            for field, stored in bucket.values.items():
                write_text(field, is_compressed, out)
                write_text(string_bytes(stored), is_compressed, out)

    def view_type_byte(self, view: SnapshotView) -> int:
        if isinstance(view, HashView):
            return TYPE_HASH_TIMES if view.earliest_ms else TYPE_HASH
        return self.type_byte(view.value)

    def valkey_type_byte(self, view: SnapshotView) -> int:
        type_byte = self.view_type_byte(view)
        return TYPE_HASH_VALKEY if type_byte in (TYPE_HASH_TIMES, TYPE_HASH_LISTPACK_TIMES) else type_byte

    def write_in_steps(self, view: SnapshotView, steps: Steps) -> Iterator[None]:
        if steps.is_valkey and self.valkey_type_byte(view) == TYPE_HASH_VALKEY:
            yield from _write_for_valkey(view, steps)
            return
        if not isinstance(view, HashView):
            assert isinstance(view.value, Hash)
            yield from _write_listpack(view.value, steps)
            return
        earliest_ms = view.earliest_ms
        if earliest_ms:
            write_earliest(earliest_ms, steps.out)
        write_length(view.count, steps.out)
        while (bucket := view.next()) is not None:
            batch = (
                encoded_elements(bucket.values, True, earliest_ms, steps.is_compressed)
                if steps.is_for_file
                else None
            )
            if batch is not None:
                if steps.batch(batch, PAIR * len(bucket.values)):
                    yield from steps.pause()
                continue
            yield from _write_fields(bucket_items(bucket), earliest_ms, steps)

    def rdb_version(self, value: Value) -> int:
        assert isinstance(value, Hash)
        return VERSION_FIELD_TIMES if value.next_due_ms() else VERSION_WRITTEN

    def rewrite_commands(self, key: bytes, view: SnapshotView) -> Iterator[list[bytes]]:
        if isinstance(view, HashView):
            while (bucket := view.next()) is not None:
                yield from _commands(key, bucket_items(bucket))
            return
        value = view.value
        assert isinstance(value, Hash)
        yield from _commands(key, _items_of(value))

    def comparable_parts(self, value: Value, now_ms: int) -> dict[str, object]:
        assert isinstance(value, Hash)
        live = [pair for pair in value.pairs() if not 0 < value.due_ms(pair[0]) <= now_ms]
        if not live:
            return {}
        return {"value": dict(live), "hash field TTLs": {field: value.due_ms(field) for field, _ in live}}

    def fingerprint(self, value: Value) -> int:
        """Leave out the fields with a TTL, because they may expire in the target of a restore."""
        assert isinstance(value, Hash)
        pairs = value.pairs()
        if value.next_due_ms():
            pairs = [pair for pair in pairs if not value.due_ms(pair[0])]
        return hash((self.info.name, frozenset(pairs)))


def _write_listpack(value: Hash, steps: Steps) -> Iterator[None]:
    """Write a listpack. A packed table, or a listpack that some servers misread, is written as a table."""
    earliest_ms = value.next_due_ms()
    if earliest_ms:
        write_earliest(earliest_ms, steps.out)
    if value.is_listpack() and not has_disputed_entry(value.packed):
        if steps.text(joined(value.packed, value.times()) if earliest_ms else value.packed):
            yield from steps.pause()
        return
    write_length(value.count(), steps.out)
    yield from _write_fields(_items_of(value), earliest_ms, steps)


def _write_fields(items: list[Item], earliest_ms: int, steps: Steps) -> Iterator[None]:
    for field, stored, due_ms in items:
        if earliest_ms:
            write_due(due_ms, earliest_ms, steps)
        if steps.text(field):
            yield from steps.pause()
        if steps.text(string_bytes(stored)):
            yield from steps.pause()


def _items_of(value: Hash) -> list[Item]:
    return [(field, text, value.due_ms(field)) for field, text in value.pairs()]


def _write_for_valkey(view: SnapshotView, steps: Steps) -> Iterator[None]:
    if isinstance(view, HashView):
        write_length(view.count, steps.out)
        while (bucket := view.next()) is not None:
            yield from write_for_valkey(bucket_items(bucket), steps)
        return
    value = view.value
    assert isinstance(value, Hash)
    write_length(value.count(), steps.out)
    yield from write_for_valkey(_items_of(value), steps)


class PackedHashReader(ValueReader):
    """Reads the listpack format."""

    def read(self, source: RdbSource) -> Value:
        packed = source.listpack()
        if not is_valid_hash(packed, source.checks_packs):
            raise source.corrupt("the listpack of a hash", f"{len(packed)} invalid bytes")
        value = Hash(packed)
        if value.count() > source.limits.hash_fields:
            value.unpack()
        return value


class ZiplistHashReader(ValueReader):
    """Reads the ziplist format, used before Redis 7.0."""

    def read(self, source: RdbSource) -> Value:
        return _hash_of(source, read_ziplist(source, "a hash"), "the ziplist of a hash")


class ZipmapReader(ValueReader):
    """Reads the zipmap format, used before Redis 2.6."""

    def read(self, source: RdbSource) -> Value:
        return _hash_of(source, zipmap_texts(source.text()), "a zipmap")


def _hash_of(source: RdbSource, words: list[bytes] | None, expected: str) -> Value:
    """Build a hash from alternating fields and values, as a listpack if the limits allow that."""
    if not words or len(words) % PAIR or len(frozenset(words[::PAIR])) * PAIR != len(words):
        raise source.corrupt(expected, "invalid bytes")
    value = Hash(listpack.build(words))
    limits = source.limits
    if len(words) > limits.hash_fields * PAIR or max([len(word) for word in words]) > limits.hash_bytes:
        value.unpack()
    return value


def _commands(key: bytes, fields: list[tuple[bytes, Value, int]]) -> Iterator[list[bytes]]:
    words = [word for field, stored, _ in fields for word in (field, string_bytes(stored))]
    yield from batched_commands([b"HSET", key], words, 2)
    for field, _, due_ms in fields:
        if due_ms:
            yield [b"HPEXPIREAT", key, b"%d" % due_ms, b"FIELDS", b"1", field]
