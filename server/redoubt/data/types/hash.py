"""The hash type: a listpack while small, and a hash table once large.

Within hash-max-listpack-entries and hash-max-listpack-value, a hash is one listpack of alternating fields and
values in insertion order. Five short fields take 180 bytes, against 900 in a dict. A larger hash is an
unordered `ElementTable` and, as in Redis, never converts back. Long values in a table may be stored
compressed.

One long value, such as a URL or a vector, makes a table of a hash with few fields. The objects of a table
take over 200 bytes, so such a hash stays in its listpack as a packed table. OBJECT ENCODING and RDB files
show a packed table as a table. A packed table has no field TTLs and no compressed values.

Field TTLs live in a separate `ExpiryIndex`, so a hash without them pays nothing. An expired field is hidden
from callers that pass `now_ms` until the field is removed. Snapshots and commands from the master pass 0,
which hides nothing.

Source: Redis `src/t_hash.c`.
"""

from __future__ import annotations

from random import Random
from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.data.encodings import listpack
from redoubt.data.encodings.listpack import EMPTY, FIRST
from redoubt.data.native.listpacks import listpack_batch, listpack_ops
from redoubt.data.storage.compression import Compression
from redoubt.data.storage.hash_table import Bucket, Table
from redoubt.data.storage.limits import Limits
from redoubt.data.storage.sizes import size_of_bytes
from redoubt.data.types.digest import OBJECT_HASH, Digest
from redoubt.data.types.element_table import SHARE_DRAWN_MAX, ElementTable
from redoubt.data.types.expiry_index import ExpiryIndex
from redoubt.data.types.sampling import distinct_indexes
from redoubt.data.types.snapshot_views import TableView
from redoubt.data.types.string import string_bytes, text_length
from redoubt.data.types.value import INLINE_HASH, INLINE_MAX, STRUCTURE_BYTES, SnapshotView, Structure

PAIR: Final = 2
# Each write copies a packed table, and each read searches its fields in order. Above this size, the objects
# of a table add only 5%.
PACKED_TABLE_BYTES_MAX: Final = 4096
PACKED_TABLE_FIELDS_MAX: Final = 16
# Tries to draw an unexpired field before falling back to a list of all unexpired fields.
RANDOM_TRIES_MAX: Final = 100
# Bound once, because compiled code would otherwise look up a Cython module's attribute on every call.
_field: Final = listpack_ops.field
_put_field: Final = listpack_ops.put_field
_texts: Final = listpack_ops.texts
_column: Final = listpack_batch.column
_contains: Final = listpack_batch.contains
_pick: Final = listpack_batch.pick
_put_fields: Final = listpack_batch.put_fields
_values_of: Final = listpack_batch.values_of
_without: Final = listpack_batch.without


@mypyc_attr(acyclic=True)
class Hash(Structure):
    """A map from fields to string values, with optional field TTLs."""

    def __init__(self, packed: bytes = EMPTY) -> None:
        # Used only while `table` is None.
        self.packed = packed
        self.table: ElementTable | None = None
        # Created by the first field TTL and never removed, because Redis never reverts the encoding either.
        self.deadlines: ExpiryIndex | None = None
        self.is_packed_table = False

    def type_name(self) -> bytes:
        return b"hash"

    def encoding_name(self) -> bytes:
        if not self.is_listpack():
            return b"hashtable"
        return b"listpack" if self.deadlines is None else b"listpackex"

    def is_listpack(self) -> bool:
        """Return whether Redis would also store this hash as a listpack."""
        return self.table is None and not self.is_packed_table

    def size_bytes(self) -> int:
        if self._is_inline():
            return 1 + len(self.packed)
        size = STRUCTURE_BYTES if self.deadlines is None else STRUCTURE_BYTES + self.deadlines.size_bytes()
        return size + (size_of_bytes(self.packed) if self.table is None else self.table.size_bytes())

    def _is_inline(self) -> bool:
        return len(self.packed) <= INLINE_MAX and self.is_listpack() and self.deadlines is None

    def inlined(self) -> bytes:
        return INLINE_HASH + self.packed if self._is_inline() else b""

    def copy(self) -> Structure:
        clone = Hash(self.packed)
        clone.is_packed_table = self.is_packed_table
        if self.table is not None:
            clone.table = self.table.copy()
        if self.deadlines is not None:
            clone.deadlines = self.deadlines.copy()
        return clone

    def count(self) -> int:
        """Return the number of fields, including expired fields."""
        return listpack.length(self.packed) // PAIR if self.table is None else self.table.key_count

    def add_to_digest(self, digest: Digest) -> None:
        digest.mix_type(OBJECT_HASH)
        if self.table is None:
            for field, text in self.pairs():
                digest.add(self._field_digest(field, text))
            return
        for bucket in self.table.buckets:
            for field, value in bucket.values.items():
                digest.add(self._field_digest(field, string_bytes(value)))

    def _field_digest(self, field: bytes, text: bytes) -> bytes:
        pair = Digest()
        pair.mix(field)
        pair.mix(text)
        if self.due_ms(field):
            pair.add(b"!!hexpire!!")
        return pair.content()

    def snapshot_view(self) -> SnapshotView:
        if self.table is None:
            return SnapshotView(self.copy())
        view = HashView(self, self.table)
        self.table.open_view(view)
        return view

    def free_some(self, pieces: int) -> bool:
        return False

    def open_views(self) -> list[SnapshotView]:
        return [] if self.table is None else list(self.table.views or [])

    def close_view(self, view: SnapshotView) -> None:
        assert self.table is not None
        self.table.close_view(view)

    def element_table(self) -> Table | None:
        return self.table

    def side_index(self) -> Structure | None:
        return None if self.deadlines is None else self.deadlines.names

    def may_hold_compressed(self) -> bool:
        return self.table is not None

    def get(self, field: bytes, now_ms: int = 0) -> bytes | None:
        """Return the value of a field, or None."""
        if self.deadlines is not None and self.is_hidden(field, now_ms):
            return None
        if self.table is not None:
            value = self.table.get(field)
            return None if value is None else string_bytes(value)
        return _field(self.packed, field)

    def has(self, field: bytes, now_ms: int = 0) -> bool:
        """Return whether a field exists, without reading its value."""
        if self.deadlines is not None and self.is_hidden(field, now_ms):
            return False
        return (
            _contains(self.packed, field, PAIR) if self.table is None else self.table.get(field) is not None
        )

    def length_of(self, field: bytes, now_ms: int) -> int:
        """Return the length of a field's value, or 0, without decompressing the value."""
        if self.is_hidden(field, now_ms):
            return 0
        value = _field(self.packed, field) if self.table is None else self.table.get(field)
        return 0 if value is None or isinstance(value, Structure) else text_length(value)

    def packed_values(self, fields: list[bytes], now_ms: int, bytes_max: int) -> list[bytes | None] | None:
        """Return the value or None for each field, in one step.

        Return None for a table, if a field has expired, or if the values exceed `bytes_max` in total.
        """
        if self.table is not None or self.has_hidden(now_ms):
            return None
        return _values_of(self.packed, fields, bytes_max)

    def put(
        self, field: bytes, value: bytes, fields_max: int, compression: Compression | None = None
    ) -> bool:
        """Set a field, keep its TTL, and return whether it is new. Convert to a table above `fields_max`.

        Use `put_all` for a packed table, or if the field or the value may be too long for a listpack.
        """
        if self.table is not None:
            if compression is not None and len(value) >= compression.bytes_min:
                return self.table.put(field, compression.stored(value))
            return self.table.put(field, value)
        is_new, self.packed = _put_field(self.packed, field, value)
        if is_new and self.count() > fields_max:
            self.unpack()
        return is_new

    def put_all(self, pairs: list[bytes], limits: Limits) -> int:
        """Set alternating fields and values, keep their TTLs, and return the number of new fields."""
        count = self.count()
        if self.is_listpack():
            packed = _put_fields(self.packed, pairs, limits.hash_bytes, limits.hash_fields)
            if packed is not None:
                self.packed = packed
                return self.count() - count
        if self.table is None:
            if self._put_in_packed_table(pairs, limits):
                return self.count() - count
            self.unpack()
        for index in range(0, len(pairs), PAIR):
            self.put(pairs[index], pairs[index + 1], limits.hash_fields, limits.compression)
        return self.count() - count

    def _put_in_packed_table(self, pairs: list[bytes], limits: Limits) -> bool:
        """Set fields if the result can be a packed table. Otherwise return False without any change."""
        fields_max = min(limits.hash_fields, PACKED_TABLE_FIELDS_MAX)
        if self.deadlines is not None or max(self.count(), len(pairs) // PAIR) > fields_max:
            return False
        length_max = min(max(limits.compression.bytes_min - 1, 0), PACKED_TABLE_BYTES_MAX)
        packed = _put_fields(self.packed, pairs, length_max, fields_max)
        if packed is None or len(packed) > PACKED_TABLE_BYTES_MAX:
            return False
        self.packed = packed
        self.is_packed_table = True
        return True

    def remove(self, field: bytes) -> bool:
        """Remove a field and return whether it existed."""
        return self.remove_all([field]) == 1

    def remove_all(self, fields: list[bytes]) -> int:
        """Remove fields and return the number that existed."""
        count = self.count()
        self.persist_all(fields)
        if self.table is None:
            self.packed = _without(self.packed, fields, PAIR)
        else:
            for field in fields:
                self.table.remove(field)
        return count - self.count()

    def unpack(self) -> None:
        """Convert the hash to a table. Idempotent."""
        if self.table is not None:
            return
        table = ElementTable()
        words = _texts(self.packed)
        for position in range(0, len(words), PAIR):
            table.put(words[position], words[position + 1])
        self.table = table
        self.packed = EMPTY
        self.is_packed_table = False

    def words(self, now_ms: int = 0) -> list[bytes]:
        """Return the unexpired fields, each followed by its value."""
        if self.table is None:
            found = _texts(self.packed)
        else:
            found = []
            for bucket in self.table.buckets:
                for field, value in bucket.values.items():
                    found.append(field)
                    found.append(string_bytes(value))
        if not self.has_hidden(now_ms):
            return found
        visible: list[bytes] = []
        for position in range(0, len(found), PAIR):
            if not self.is_hidden(found[position], now_ms):
                visible += found[position : position + PAIR]
        return visible

    def pairs(self, now_ms: int = 0) -> list[tuple[bytes, bytes]]:
        """Return the unexpired fields with their values."""
        words = self.words(now_ms)
        return [(words[position], words[position + 1]) for position in range(0, len(words), PAIR)]

    def fields(self, now_ms: int = 0) -> list[bytes]:
        """Return the unexpired fields."""
        found = _column(self.packed, False) if self.table is None else self.table.names()
        if self.has_hidden(now_ms):
            return [field for field in found if not self.is_hidden(field, now_ms)]
        return found

    def values(self, now_ms: int) -> list[bytes]:
        """Return the values of the unexpired fields."""
        if self.table is None and not self.has_hidden(now_ms):
            return _column(self.packed, True)
        return self.words(now_ms)[1::PAIR]

    def random_words(self, random: Random, count: int, now_ms: int) -> list[bytes]:
        """Return `count` distinct random fields, each followed by its value. More must be unexpired."""
        if self.table is None and not self.has_hidden(now_ms):
            return _pick(self.packed, distinct_indexes(random, self.count(), count), PAIR)
        drawn: list[bytes] = []
        if self.table is None or count * SHARE_DRAWN_MAX > self.visible_count(now_ms):
            words = self.words(now_ms)
            for index in distinct_indexes(random, len(words) // PAIR, count):
                drawn += words[PAIR * index : PAIR * (index + 1)]
            return drawn
        seen: set[bytes] = set()
        while len(seen) < count:
            field, value = self.random_pair(random, now_ms)
            if field not in seen:
                seen.add(field)
                drawn.append(field)
                drawn.append(value)
        return drawn

    def random_pair(self, random: Random, now_ms: int = 0) -> tuple[bytes, bytes]:
        """Return a uniformly random unexpired field and its value. Such a field must exist."""
        for _ in range(RANDOM_TRIES_MAX):
            field, value = self._any_pair(random)
            if not self.is_hidden(field, now_ms):
                return field, value
        return random.choice(self.pairs(now_ms))

    def _any_pair(self, random: Random) -> tuple[bytes, bytes]:
        if self.table is not None:
            field = self.table.random_name(random)
            value = self.table.get(field)
            assert value is not None
            return field, string_bytes(value)
        words = _pick(self.packed, [int(random.random() * self.count())], PAIR)
        return words[0], words[1]

    # Field TTLs.

    def has_hidden(self, now_ms: int) -> bool:
        """Return whether any field has expired."""
        return 0 < self.next_due_ms() < now_ms

    def is_hidden(self, field: bytes, now_ms: int) -> bool:
        """Return whether a field has expired."""
        return self.has_hidden(now_ms) and 0 < self.due_ms(field) < now_ms

    def hidden_count(self, now_ms: int) -> int:
        """Count the expired fields. O(1) if there are none."""
        return 0 if self.deadlines is None else self.deadlines.count_due(now_ms)

    def visible_count(self, now_ms: int) -> int:
        """Return the number of unexpired fields."""
        return self.count() - self.hidden_count(now_ms)

    def due_ms(self, field: bytes) -> int:
        """Return when a field expires, in absolute milliseconds, or 0."""
        return 0 if self.deadlines is None else self.deadlines.get(field)

    def next_due_ms(self) -> int:
        """Return when the first field expires, or 0 if none does."""
        return 0 if self.deadlines is None else self.deadlines.next_ms

    def set_due(self, field: bytes, due_ms: int) -> None:
        """Set the absolute expiry time of an existing field."""
        if self.table is not None:
            self.table.before_change(field)
        self._writable_deadlines().set(field, due_ms)

    def set_all_due(self, fields: list[bytes], due_ms: int) -> None:
        """Set the absolute expiry time of one or more existing fields."""
        self._before_ttl_changes(fields)
        self._writable_deadlines().set_all(fields, due_ms)

    def _writable_deadlines(self) -> ExpiryIndex:
        if self.is_packed_table:
            self.unpack()
        if self.deadlines is None:
            self.deadlines = ExpiryIndex()
        return self.deadlines

    def persist(self, field: bytes) -> None:
        """Remove the TTL of a field."""
        self.persist_all([field])

    def persist_all(self, fields: list[bytes]) -> None:
        """Remove the TTLs of fields."""
        if self.deadlines is not None:
            self._before_ttl_changes(fields)
            self.deadlines.remove_all(fields)

    def _before_ttl_changes(self, fields: list[bytes]) -> None:
        if self.table is not None:
            for field in fields:
                self.table.before_change(field)

    def scan(self, cursor: int, count: int) -> tuple[int, list[bytes]]:
        """Return the next cursor (0 at the end), and fields with their values. A listpack comes whole."""
        if self.table is None:
            return 0, self.words()
        cursor, fields = self.table.scan_some(cursor, count)
        found: list[bytes] = []
        for field in fields:
            value = self.table.get(field)
            if value is not None:
                found.append(field)
                found.append(string_bytes(value))
        return cursor, found


class HashView(TableView):
    """A live view of a large hash. The expiry times of the fields appear as the expiries of each bucket."""

    def __init__(self, value: Hash, table: ElementTable) -> None:
        super().__init__(value, table, table.size_bytes())
        self._hash = value
        # When the first field expires, or 0 if no field has a TTL.
        self.earliest_ms = value.next_due_ms()

    def copy_bucket(self, bucket: Bucket) -> Bucket:
        clone = bucket.shallow_copy()
        if self.earliest_ms:
            for field in bucket.values:
                if due_ms := self._hash.due_ms(field):
                    clone.writable_expiries()[field] = due_ms
        return clone

    def readable(self, bucket: Bucket) -> Bucket:
        return self.copy_bucket(bucket) if self.earliest_ms else bucket


def is_valid_hash(packed: bytes, is_deep: bool = True) -> bool:
    """Return whether an untrusted listpack is a valid hash: complete pairs and no duplicate fields.

    Without `is_deep`, check only the header and the number of entries.
    """
    if not is_deep and listpack.is_framed(packed):
        count = listpack.length(packed)
        return count > 0 and count % PAIR == 0
    if not listpack.is_valid(packed):
        return False
    fields = listpack_ops.texts(packed)[::PAIR]
    count = listpack.count_entries(packed, FIRST, len(packed) - 1)
    return count % PAIR == 0 and count > 0 and len(frozenset(fields)) == len(fields)
