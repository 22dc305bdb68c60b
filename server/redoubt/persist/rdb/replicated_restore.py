"""The form in which RESTORE is propagated, so that a replica of any server family can apply it.

All replicas receive the same stream, and Redis and Valkey skip a payload that they cannot read. The first
payload therefore always has RDB version 10:

- Redis and Valkey encode field TTLs in different ways, but both know HPEXPIREAT.
- A stream with newer state is restored twice. An older replica keeps the first form, which lacks that state.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from redoubt.data.types.hash import Hash
from redoubt.data.types.value import Value
from redoubt.persist.codec.constants import VERSION_WRITTEN
from redoubt.persist.codec.formats import OLDEST
from redoubt.persist.rdb.payload import dump
from redoubt.persist.value_types.registry import type_of

FIELDS_PER_COMMAND: Final = 1024


def restore_commands(key: bytes, value: Value, due_ms: int, options: list[bytes]) -> list[list[bytes]]:
    """Return the commands that recreate a restored value. `options` are the options of RESTORE."""
    head = [b"RESTORE", key, b"%d" % due_ms]
    if type_of(value).rdb_version(value) == VERSION_WRITTEN:
        return [[*head, dump(value), *options]]
    if isinstance(value, Hash):
        return [[*head, dump(without_field_ttls(value)), *options], *field_ttl_commands(key, value)]
    replace = [] if b"REPLACE" in options else [b"REPLACE"]
    return [[*head, dump(value, True, OLDEST), *options], [*head, dump(value), *replace, *options]]


def without_field_ttls(value: Value) -> Value:
    """Return the value to serialize for the first payload. The result shares its elements with `value`."""
    if not isinstance(value, Hash) or value.deadlines is None:
        return value
    plain = Hash(value.packed)
    plain.table = value.table
    plain.is_packed_table = value.is_packed_table
    return plain


def field_ttl_commands(key: bytes, value: Value) -> Iterator[list[bytes]]:
    """Yield the commands that set the field TTLs of a hash. As one list, they would outgrow the hash."""
    if not isinstance(value, Hash) or value.deadlines is None:
        return
    for first in range(0, value.count(), FIELDS_PER_COMMAND):
        fields_by_time: dict[int, list[bytes]] = {}
        for due_ms, field in value.timed_fields(first, first + FIELDS_PER_COMMAND):
            fields_by_time.setdefault(due_ms, []).append(field)
        for due_ms, fields in fields_by_time.items():
            yield [b"HPEXPIREAT", key, b"%d" % due_ms, b"FIELDS", b"%d" % len(fields), *fields]
