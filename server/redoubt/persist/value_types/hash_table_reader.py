"""Reads the RDB formats that list the fields of a hash one by one, with or without expiry times.

`hash.py` and `hash_ttl.py` describe the formats. As in Redis, the current limits determine the encoding of
the loaded hash.
"""

from __future__ import annotations

from typing import Any, Final

from redoubt.data.encodings.integers import INTEGER_MAX
from redoubt.data.native.listpacks.field_times import times_of
from redoubt.data.types.field_order import EXACT_MS_MAX, exact_ms
from redoubt.data.types.hash import PAIR, Hash
from redoubt.data.types.value import Value
from redoubt.persist.codec.constants import TYPE_HASH, TYPE_HASH_TIMES, VALKEY_VERSION_MIN
from redoubt.persist.codec.source import RdbSource
from redoubt.persist.value_types.interface import ValueReader

_TRIPLE: Final = 3


class HashTableReader(ValueReader):
    """Reads one RDB type, and commits after each batch of fields."""

    def __init__(self, type_byte: int) -> None:
        self._type_byte = type_byte
        self._hash = Hash()
        self._left = -1
        # The base of the expiry times. A base of 1 makes the times absolute.
        self._earliest_ms = 1

    def begin(self) -> ValueReader:
        return HashTableReader(self._type_byte)

    def unfinished(self) -> Value | None:
        return self._hash

    def read(self, source: RdbSource) -> Value:
        if self._left < 0:
            if self._type_byte == TYPE_HASH_TIMES:
                self._earliest_ms = source.time_ms()
            self._left = source.element_count()
            if self._left > source.limits.hash_fields:
                self._hash.unpack()
            source.commit()
        while self._left:
            dues: list[int] = []
            pairs = self._read_batch(source, dues)
            if self._hash.table is None:
                self._add_to_listpack(source, pairs, dues)
            else:
                self._add_to_table(source, pairs, dues)
            self._left -= len(pairs) // PAIR
            source.commit()
        return self._hash

    def _read_batch(self, source: RdbSource, dues: list[int]) -> list[bytes]:
        """Return alternating fields and values. If the format has expiry times, append each time or 0."""
        if self._type_byte == TYPE_HASH:
            return source.records(b"ss", self._left)
        is_valkey = self._type_byte != TYPE_HASH_TIMES and source.version >= VALKEY_VERSION_MIN
        items = source.records(b"sst" if is_valkey else b"lss", self._left)
        first = PAIR if is_valkey else 0
        for at in range(first, len(items), _TRIPLE):
            time: int = items[at]
            due_ms = self._earliest_ms + time - 1 if time > 0 else 0
            if due_ms < 0 or (due_ms > EXACT_MS_MAX and due_ms > INTEGER_MAX):
                raise source.corrupt("an expiry time", str(due_ms))
            dues.append(exact_ms(due_ms))
        del items[first::_TRIPLE]
        return items

    def _add_to_listpack(self, source: RdbSource, pairs: list[bytes], dues: list[int]) -> None:
        """Add a batch, which can convert the hash to a table."""
        value = self._hash
        if value.put_all(pairs, source.limits) * PAIR != len(pairs):
            raise source.corrupt("each field once", "a field twice")
        if value.table is None and value.count() == len(dues) and any(dues):
            value.set_times(times_of(dues))
            return
        for at in range(len(dues)):
            if dues[at]:
                value.set_due(pairs[PAIR * at], dues[at])

    def _add_to_table(self, source: RdbSource, pairs: list[bytes], dues: list[int]) -> None:
        table, compression = self._hash.table, source.limits.compression
        assert table is not None
        words: list[Any] = pairs.copy()
        for at in range(1, len(pairs), PAIR):
            if len(pairs[at]) >= compression.bytes_min:
                words[at] = compression.stored(pairs[at])
        duplicate = table.load(words, dues, self._left)
        if duplicate is not None:
            raise source.corrupt("each field once", f"{duplicate!r} twice")
        for at in range(len(dues)):
            if dues[at]:
                self._hash.order_loaded(pairs[PAIR * at], dues[at])
