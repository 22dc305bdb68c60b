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
from redoubt.data.native.listpacks.field_times import NO_TIMES, separated
from redoubt.data.types.hash import Hash, is_valid_hash
from redoubt.data.types.string import string_bytes
from redoubt.data.types.value import Value
from redoubt.persist.codec.encoding import write_length
from redoubt.persist.codec.source import RdbSource
from redoubt.persist.codec.steps import ELEMENT_WORK, Steps
from redoubt.persist.value_types.interface import ValueReader

TIME_BYTES: Final = 8
# Looking up a field's expiry time costs as much as writing this many elements.
DUE_ELEMENTS: Final = 4


def write_earliest(earliest_ms: int, out: list[bytes]) -> None:
    """Append the earliest expiry time, with which both formats start."""
    out.append(earliest_ms.to_bytes(TIME_BYTES, "little"))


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
        steps.out.append((due_ms or -1).to_bytes(TIME_BYTES, "little", signed=True))
        steps.add_work(DUE_ELEMENTS * ELEMENT_WORK)


def read_packed(source: RdbSource) -> Value:
    """Read a listpack of fields, values and expiry times."""
    triples = source.listpack()
    is_deep = source.checks_packs
    parts = (
        separated(triples)
        if (not is_deep and listpack.is_framed(triples)) or listpack.is_valid(triples)
        else None
    )
    if parts is None or not is_valid_hash(parts[0], is_deep):
        raise source.corrupt("the listpack of a hash with TTLs", f"{len(triples)} invalid bytes")
    value = Hash(parts[0])
    if parts[1] != NO_TIMES:
        value.set_times(parts[1])
    if value.count() > source.limits.hash_fields:
        value.unpack()
    return value


class PackedTimedHashReader(ValueReader):
    """Reads the listpack format."""

    def read(self, source: RdbSource) -> Value:
        source.take(TIME_BYTES)  # Skip the earliest time, which its field repeats.
        return read_packed(source)


class OldPackedTimedHashReader(ValueReader):
    """Reads the listpack format of the Redis 7.4 prereleases."""

    def read(self, source: RdbSource) -> Value:
        return read_packed(source)
