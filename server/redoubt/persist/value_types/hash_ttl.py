"""The RDB formats of hashes with field TTLs.

Both formats of Redis 7.4 start with the earliest expiry time (8 bytes, milliseconds):

- Listpack: triples of field, value and expiry time, ordered by expiry time. Fields without a TTL have the
  time 0 and come last.
- Table: the field count, then triples of expiry time, field and value. The time is 0 for no TTL, and
  otherwise the offset from the earliest time plus 1.

Prereleases of 7.4 omitted the earliest time and used absolute times in tables. Valkey 9 reuses the type byte
of that old table for triples of field, value and expiry time, with -1 for no TTL.

Expired fields are loaded too. They stay hidden until the master removes them.

Source: Redis `src/rdb.c` (RDB_TYPE_HASH_METADATA, RDB_TYPE_HASH_LISTPACK_EX) and Valkey `src/rdb.c` (HASH_2).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from redoubt.data.encodings import listpack
from redoubt.data.encodings.integers import INTEGER_MAX, parse_integer
from redoubt.data.native.listpacks import listpack_ops
from redoubt.data.types.hash import Hash
from redoubt.data.types.string import string_bytes
from redoubt.data.types.value import Value
from redoubt.persist.codec.constants import VALKEY_VERSION_MIN
from redoubt.persist.codec.encoding import write_length, write_text
from redoubt.persist.codec.source import RdbSource
from redoubt.persist.codec.steps import ELEMENT_WORK, Steps
from redoubt.persist.value_types.interface import ValueReader

_TIME_BYTES: Final = 8
_TRIPLE: Final = 3
# Looking up a field's expiry time costs as much as writing this many elements.
DUE_ELEMENTS: Final = 4
# Sorts fields without a TTL last.
_NEVER_MS: Final = 1 << 63
# Valkey accepts any 64-bit time. The expiry index stores doubles, and would round a later time up to 2 ** 63.
_LOADED_MS_MAX: Final = (1 << 63) - 1024


def write_earliest(earliest_ms: int, out: list[bytes]) -> None:
    """Append the earliest expiry time, with which both formats start."""
    out.append(earliest_ms.to_bytes(_TIME_BYTES, "little"))


def write_due(due_ms: int, earliest_ms: int, steps: Steps) -> None:
    """Append a field's expiry time in the table format. 0 means no TTL."""
    write_length(due_ms - earliest_ms + 1 if due_ms else 0, steps.out)
    steps.add_work(DUE_ELEMENTS * ELEMENT_WORK)


def write_for_valkey(fields: list[tuple[bytes, Value, int]], steps: Steps) -> Iterator[None]:
    """Append fields, each with its stored value and its expiry time or 0, in Valkey's format."""
    for field, stored, due_ms in fields:
        if steps.text(field):
            yield from steps.pause()
        if steps.text(string_bytes(stored)):
            yield from steps.pause()
        steps.out.append((due_ms or -1).to_bytes(_TIME_BYTES, "little", signed=True))
        steps.add_work(DUE_ELEMENTS * ELEMENT_WORK)


def write_pack_with_times(value: Hash, is_compressed: bool, out: list[bytes]) -> None:
    """Append a hash in the listpack format. At least one field must have a TTL."""
    write_earliest(value.next_due_ms(), out)
    triples = [(value.due_ms(field), field, text) for field, text in value.pairs()]
    triples.sort(key=_sort_key)
    words: list[bytes] = []
    for due_ms, field, text in triples:
        words += [field, text, b"%d" % due_ms]
    write_text(listpack.build(words), is_compressed, out)


def _sort_key(triple: tuple[int, bytes, bytes]) -> int:
    return triple[0] or _NEVER_MS


def read_packed(source: RdbSource) -> Value:
    """Read a listpack of fields, values and expiry times."""
    packed = source.listpack()
    words = listpack_ops.texts(packed) if listpack.is_valid(packed) else []
    if not words or len(words) % _TRIPLE or len(frozenset(words[::_TRIPLE])) * _TRIPLE != len(words):
        raise source.corrupt("the listpack of a hash with TTLs", f"{len(packed)} invalid bytes")
    value = Hash()
    for position in range(0, len(words), _TRIPLE):
        due_ms = parse_integer(words[position + 2])
        if due_ms is None or due_ms < 0:
            raise source.corrupt("an expiry time", repr(words[position + 2]))
        value.put(words[position], words[position + 1], source.limits.hash_fields, source.limits.compression)
        if due_ms:
            value.set_due(words[position], min(due_ms, _LOADED_MS_MAX))
    return value


class PackedTimedHashReader(ValueReader):
    """Reads the listpack format."""

    def read(self, source: RdbSource) -> Value:
        source.take(_TIME_BYTES)  # Skip the earliest time, which its field repeats.
        return read_packed(source)


class OldPackedTimedHashReader(ValueReader):
    """Reads the listpack format of the Redis 7.4 prereleases."""

    def read(self, source: RdbSource) -> Value:
        return read_packed(source)


class TimedHashReader(ValueReader):
    """Reads the table format, and commits after each field."""

    def __init__(self) -> None:
        self._hash = Hash()
        self._left = -1
        # The base of the expiry times, or 0 if not read yet. A base of 1 makes the times absolute.
        self.earliest_ms = 0

    def begin(self) -> ValueReader:
        return TimedHashReader()

    def unfinished(self) -> Value | None:
        return self._hash

    def read(self, source: RdbSource) -> Value:
        if self._left < 0:
            earliest_ms = self.earliest_ms or source.little(_TIME_BYTES)
            self._left = source.element_count()
            self.earliest_ms = earliest_ms
            source.commit()
        while self._left:
            if self._hash.table is not None:
                self._hash.table.expect(self._left)
            time = source.length()
            field = source.text()
            text = source.text()
            put_loaded(source, self._hash, field, text)
            if time:
                due_ms = self.earliest_ms + time - 1
                if due_ms > INTEGER_MAX:
                    raise source.corrupt("an expiry time", str(due_ms))
                self._hash.set_due(field, min(due_ms, _LOADED_MS_MAX))
            self._left -= 1
            source.commit()
        return self._hash


class OldTimedHashReader(ValueReader):
    """Reads the table format of the Redis 7.4 prereleases, or Valkey's format in a Valkey file."""

    def __init__(self) -> None:
        self._table = TimedHashReader()
        self._table.earliest_ms = 1
        self._hash = Hash()
        self._left = -1

    def begin(self) -> ValueReader:
        return OldTimedHashReader()

    def unfinished(self) -> Value | None:
        return self._hash if self._left >= 0 else self._table.unfinished()

    def read(self, source: RdbSource) -> Value:
        if source.version < VALKEY_VERSION_MIN:
            return self._table.read(source)
        if self._left < 0:
            self._left = source.element_count()
            source.commit()
        while self._left:
            field = source.text()
            text = source.text()
            due_ms = source.time_ms()
            put_loaded(source, self._hash, field, text)
            if due_ms > 0:
                self._hash.set_due(field, min(due_ms, _LOADED_MS_MAX))
            self._left -= 1
            source.commit()
        return self._hash


def put_loaded(source: RdbSource, value: Hash, field: bytes, text: bytes) -> None:
    """Add a loaded field, and convert the hash to a table if the current limits require that."""
    limits = source.limits
    if value.table is None:
        is_new = value.put_all([field, text], limits) == 1
    else:
        is_new = value.put(field, text, limits.hash_fields, limits.compression)
    if not is_new:
        raise source.corrupt("each field once", f"{field!r} twice")
