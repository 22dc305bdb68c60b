"""The memory of all databases: used_memory and its parts, MEMORY USAGE, and time slices of lazy freeing.

With maxmemory set, every write needs used_memory, so nothing here walks the data. Each keyspace keeps sums
that every change updates. A server's memory has four parts: keys with their tables, expiry times, values, and
the rest of the process (interpreter, buffers and fragmentation). maxmemory limits the first three. The
operator leaves room for the fourth when it chooses maxmemory. Search indexes count as values.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from redoubt.data.keyspace.database import Keyspace
from redoubt.data.storage.sizes import EXPIRY_BYTES, size_of_key
from redoubt.data.time_slice import TimeSlice
from redoubt.data.types.value import Value, size_of

# One time slice frees at most RELEASES batches of BUCKETS_RELEASED buckets, within RELEASE_US_MAX.
BUCKETS_RELEASED: Final = 16
RELEASES: Final = 32
RELEASE_US_MAX: Final = 250


class MemoryParts:
    """Bytes of the three parts of a dataset that maxmemory limits."""

    def __init__(self, keys: int, expiries: int, values: int) -> None:
        self.keys = keys
        self.expiries = expiries
        self.values = values

    def total(self) -> int:
        return self.keys + self.expiries + self.values


def parts_of(keyspaces: list[Keyspace]) -> MemoryParts:
    """Sum the parts over all databases."""
    parts = MemoryParts(0, 0, 0)
    for keyspace in keyspaces:
        parts.keys += keyspace.key_bytes + keyspace.table_bytes()
        parts.expiries += keyspace.expiring_count * EXPIRY_BYTES
        if keyspace.field_deadlines.next_ms:
            parts.expiries += keyspace.field_deadlines.size_bytes()
        parts.values += keyspace.value_bytes + keyspace.search_bytes
        if keyspace.arriving:
            hidden = parts_of(keyspace.arriving)
            parts.keys += hidden.keys
            parts.expiries += hidden.expiries
            parts.values += hidden.values
    return parts


def used_memory(keyspaces: list[Keyspace]) -> int:
    """Return the dataset size that maxmemory limits. This runs before every write if maxmemory is set."""
    used = keyspaces[0].search_bytes if keyspaces else 0
    for keyspace in keyspaces:
        if keyspace.key_count:
            used += keyspace.key_bytes + keyspace.value_bytes + keyspace.table_bytes()
            used += keyspace.expiring_count * EXPIRY_BYTES
            if keyspace.field_deadlines.next_ms:
                used += keyspace.field_deadlines.size_bytes()
        if keyspace.arriving:
            used += used_memory(keyspace.arriving)
    return used


def usage_of(keyspace: Keyspace, key: bytes, value: Value) -> int:
    """Return the MEMORY USAGE of a key and its value, including a share of the table overhead."""
    usage = size_of_key(key) + size_of(value)
    if keyspace.expire_at(key):
        usage += EXPIRY_BYTES
    return usage + keyspace.table_bytes() // max(1, keyspace.key_count)


def release_slice(keyspaces: list[Keyspace], clock_us: Callable[[], int]) -> bool:
    """Free discarded data for one time slice. Return whether more remains."""
    time_slice = TimeSlice(clock_us, RELEASE_US_MAX)
    releases = 0
    for keyspace in keyspaces:
        while not keyspace.discarded.is_empty():
            if releases == RELEASES or (releases and time_slice.is_over()):
                return True
            keyspace.release(BUCKETS_RELEASED)
            releases += 1
    return False
