"""The hash type: a listpack while small, and a hash table once large.

Within hash-max-listpack-entries and hash-max-listpack-value, a hash is one listpack of alternating fields and
values in insertion order. Five short fields take 180 bytes, against 900 in a dict. A larger hash is an
unordered `ElementTable` and, as in Redis, never converts back. Long values in a table may be stored
compressed.

One long value, such as a URL or a vector, makes a table of a hash with few fields. The objects of a table
take over 200 bytes, so such a hash stays in its listpack as a packed table. OBJECT ENCODING and RDB files
show a packed table as a table. A packed table has no compressed values.

Field TTLs repeat no names. A listpack has a string of times beside it (`field_times`). A table has the times
in its entries, and an index by time (`field_order`). An expired field is hidden from callers that pass
`now_ms` until the field is removed. Snapshots and commands from the master pass 0, which hides nothing.

Source: Redis `src/t_hash.c`.
"""

from __future__ import annotations

from random import Random
from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.data.encodings import listpack
from redoubt.data.encodings.listpack import EMPTY, FIRST
from redoubt.data.native.listpacks import field_times, listpack_batch, listpack_ops
from redoubt.data.native.sorted_sets.score_index import ScoreIndex
from redoubt.data.storage.compression import Compression
from redoubt.data.storage.hash_table import Table
from redoubt.data.storage.limits import Limits
from redoubt.data.storage.sizes import size_of_bytes
from redoubt.data.types.digest import OBJECT_HASH, Digest
from redoubt.data.types.element_table import SHARE_DRAWN_MAX, ElementTable
from redoubt.data.types.field_order import copy_of_order, count_due, due_at, exact_ms, reorder, timed_fields
from redoubt.data.types.sampling import distinct_indexes
from redoubt.data.types.snapshot_views import TableView
from redoubt.data.types.string import string_bytes, text_length
from redoubt.data.types.value import (
    INLINE_HASH,
    INLINE_MAX,
    INLINE_PACKED_TABLE,
    INLINE_TIMED_HASH,
    INLINE_TIMED_TABLE,
    NOT_INLINE,
    STRUCTURE_BYTES,
    SnapshotView,
    Structure,
    size_of_packed,
)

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
_NO_TIMES: Final = field_times.NO_TIMES
_due_of: Final = field_times.due_of
_due_times: Final = field_times.due_times
_earliest_of: Final = field_times.earliest_of
_with_due: Final = field_times.with_due
_without_timed: Final = field_times.without_fields
_order_bytes: Final = ScoreIndex.size_bytes


@mypyc_attr(acyclic=True)
class Hash(Structure):
    """A map from fields to string values, with optional field TTLs."""

    def __init__(self, packed: bytes = EMPTY) -> None:
        # Used only while `table` is None.
        self.packed = packed
        self.table: ElementTable | None = None
        # The times of a listpack, or the order of a table. The first field TTL creates them. They are never
        # removed, because Redis never reverts the encoding either.
        self.deadlines: bytes | ScoreIndex | None = None
        self._next_ms = 0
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
        deadlines = self.deadlines
        if self.table is not None:
            order_bytes = 0 if deadlines is None else _order_bytes(self._order())
            return STRUCTURE_BYTES + self.table.size_bytes() + order_bytes
        if not isinstance(deadlines, bytes):
            return size_of_packed(len(self.packed))
        if self.inline_kind():
            return size_of_packed(len(self.packed) + len(deadlines))
        return STRUCTURE_BYTES + size_of_bytes(self.packed) + size_of_bytes(deadlines)

    def inline_kind(self) -> int:
        if self.table is not None or len(self.packed) > INLINE_MAX:
            return NOT_INLINE
        if self.deadlines is None:
            return INLINE_PACKED_TABLE if self.is_packed_table else INLINE_HASH
        if len(self.packed) + len(self.times()) > INLINE_MAX:
            return NOT_INLINE
        return INLINE_TIMED_TABLE if self.is_packed_table else INLINE_TIMED_HASH

    def inline_content(self) -> bytes:
        return self.packed if self.deadlines is None else self.packed + self.times()

    def copy(self) -> Structure:
        clone = Hash(self.packed)
        clone.is_packed_table = self.is_packed_table
        if self.table is not None:
            clone.table = self.table.copy()
        clone.deadlines = copy_of_order(self._order()) if self._has_order() else self.deadlines
        clone._next_ms = self._next_ms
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
        return self._has_order() and self._order().free_rows(pieces)

    def open_views(self) -> list[SnapshotView]:
        return [] if self.table is None else list(self.table.views or [])

    def close_view(self, view: SnapshotView) -> None:
        assert self.table is not None
        self.table.close_view(view)

    def element_table(self) -> Table | None:
        return self.table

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
        if max(self.count(), len(pairs) // PAIR) > fields_max:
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
        if self.table is not None:
            self.persist_all(fields)
            for field in fields:
                self.table.remove(field)
        elif self._next_ms:
            self.packed, times = _without_timed(self.packed, self.times(), fields)
            self.set_times(times)
        else:
            self.packed = _without(self.packed, fields, PAIR)
        return count - self.count()

    def unpack(self) -> None:
        """Convert the hash to a table. Idempotent."""
        if self.table is not None:
            return
        table = ElementTable()
        words = _texts(self.packed)
        for position in range(0, len(words), PAIR):
            table.put(words[position], words[position + 1])
        if self.deadlines is not None:
            order = ScoreIndex()
            for due_ms, field in self.timed_fields(0, self.count()):
                reorder(order, field, table.exchange_due(field, exact_ms(due_ms)), exact_ms(due_ms))
            self.deadlines = order
            self._next_ms = due_at(order, 0)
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
        is_packed, dues = self.table is None, _due_times(self.times())
        for index in range(len(found) // PAIR):
            due_ms = (
                dues[index] if index < len(dues) else 0 if is_packed else self.due_ms(found[PAIR * index])
            )
            if not 0 < due_ms < now_ms:
                visible += found[PAIR * index : PAIR * (index + 1)]
        return visible

    def pairs(self, now_ms: int = 0) -> list[tuple[bytes, bytes]]:
        """Return the unexpired fields with their values."""
        words = self.words(now_ms)
        return [(words[position], words[position + 1]) for position in range(0, len(words), PAIR)]

    def fields(self, now_ms: int = 0) -> list[bytes]:
        """Return the unexpired fields."""
        if self.table is None:
            return self.words(now_ms)[::PAIR] if self.has_hidden(now_ms) else _column(self.packed, False)
        found = self.table.names()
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
        if not self.has_hidden(now_ms):
            return 0
        if self.table is not None:
            return count_due(self._order(), now_ms)
        return len([due_ms for due_ms in _due_times(self.times()) if 0 < due_ms < now_ms])

    def visible_count(self, now_ms: int) -> int:
        """Return the number of unexpired fields."""
        return self.count() - self.hidden_count(now_ms)

    def due_ms(self, field: bytes) -> int:
        """Return when a field expires, in absolute milliseconds, or 0."""
        if not self._next_ms:
            return 0
        return _due_of(self.packed, self.times(), field) if self.table is None else self.table.due_ms(field)

    def next_due_ms(self) -> int:
        """Return when the first field expires, or 0 if none does."""
        return self._next_ms

    def timed_fields(self, first: int, past: int) -> list[tuple[int, bytes]]:
        """Return the times and names of the fields with a TTL, from rank `first` to `past` by expiry time."""
        if not self._next_ms:
            return []
        if self.table is not None:
            return timed_fields(self._order(), self.table, first, past)
        dues = _due_times(self.times())
        ordered = sorted([due_ms for due_ms in dues if due_ms])[:past]
        if not ordered:
            return []
        # Usually few fields are due, so only their names become objects.
        indexes = [index for index in range(len(dues)) if 0 < dues[index] <= ordered[-1]]
        words = _pick(self.packed, indexes, PAIR)
        return sorted([(dues[indexes[at]], words[PAIR * at]) for at in range(len(indexes))])[first:past]

    def expired_fields(self, now_ms: int, limit: int) -> list[bytes]:
        """Return up to `limit` expired fields, earliest first."""
        count = min(limit, self.hidden_count(now_ms))
        return [field for _, field in self.timed_fields(0, count)] if count else []

    def set_due(self, field: bytes, due_ms: int) -> None:
        """Set the absolute expiry time of an existing field."""
        self.set_all_due([field], due_ms)

    def set_all_due(self, fields: list[bytes], due_ms: int) -> None:
        """Set the absolute expiry time of existing fields. 0 removes the TTLs, and skips missing fields."""
        table, due_ms = self.table, exact_ms(due_ms)
        if table is None:
            self.set_times(_with_due(self.packed, self.times(), fields, due_ms))
            return
        if self.deadlines is None:
            self.deadlines = ScoreIndex()
        order = self._order()
        for field in fields:
            old_ms = table.exchange_due(field, due_ms)
            reorder(order, field, old_ms, due_ms)
            if old_ms == self._next_ms or 0 < due_ms < self._next_ms:
                self._next_ms = due_at(order, 0)

    def order_loaded(self, field: bytes, due_ms: int) -> None:
        """Record the expiry time with which `ElementTable.load` has added a field."""
        if self.deadlines is None:
            self.deadlines = ScoreIndex()
        reorder(self._order(), field, 0, due_ms)
        if not 0 < self._next_ms < due_ms:
            self._next_ms = due_ms

    def times(self) -> bytes:
        """Return the expiry times of a listpack, in the format of `field_times`."""
        deadlines = self.deadlines
        return deadlines if isinstance(deadlines, bytes) else _NO_TIMES

    def set_times(self, times: bytes) -> None:
        self.deadlines = times
        self._next_ms = _earliest_of(times)

    def _has_order(self) -> bool:
        return self.table is not None and self.deadlines is not None

    def _order(self) -> ScoreIndex:
        order = self.deadlines
        assert order is not None and not isinstance(order, bytes)
        return order

    def persist(self, field: bytes) -> None:
        """Remove the TTL of a field."""
        self.persist_all([field])

    def persist_all(self, fields: list[bytes]) -> None:
        """Remove the TTLs of fields."""
        if self._next_ms:
            self.set_all_due(fields, 0)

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
    """A live view of a large hash. Ignore the expiries of its buckets if `earliest_ms` is 0."""

    def __init__(self, value: Hash, table: ElementTable) -> None:
        super().__init__(value, table, table.size_bytes())
        # When the first field expires, or 0 if no field has a TTL.
        self.earliest_ms = value.next_due_ms()


def inline_hash(kind: int, content: bytes) -> Hash:
    """Recreate a packed table, or a hash with field TTLs, from its inline form."""
    made = Hash(content)
    made.is_packed_table = kind != INLINE_TIMED_HASH
    if kind != INLINE_PACKED_TABLE:
        size = content[0] | content[1] << 8  # A listpack starts with its size.
        made.packed = content[:size]
        made.set_times(content[size:])
    return made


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
