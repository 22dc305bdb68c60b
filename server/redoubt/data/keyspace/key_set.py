"""A set of keys that grows without pauses, for the keys that a snapshot must skip.

A Python set would block the server while it is resized, and would need three times the memory for short keys.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.keyspace.lazy_free import LazyFreeQueue
from redoubt.data.native import entries
from redoubt.data.storage.hash_table import Table
from redoubt.data.storage.sizes import BUCKET_BYTES, size_of_key

# The spare capacity of a bucket per key, which is larger without packing.
SLACK_BYTES: Final = 8 if entries.IS_PACKED else 56
_put: Final = entries.put
_discard: Final = entries.discard


class KeySet:
    """Keys in the packed buckets of a hash table."""

    def __init__(self) -> None:
        self._table = Table(is_compact=True)

    @property
    def size_bytes(self) -> int:
        """Return the memory that the keys have added to the empty set."""
        table = self._table
        return table.content_bytes + BUCKET_BYTES * (table.bucket_count() - 1)

    def is_empty(self) -> bool:
        return self._table.key_count == 0

    def add(self, key: bytes) -> bool:
        """Add a key, and return whether it is new."""
        table = self._table
        if _put(table.bucket_of(key).values, key, b"", None, False) is not None:
            return False
        table.key_count += 1
        table.content_bytes += size_of_key(key) + SLACK_BYTES
        if table.wants_split():
            table.split()
        return True

    def remove(self, key: bytes) -> bool:
        """Remove a key, and return whether it was present."""
        table = self._table
        if _discard(table.bucket_of(key).values, key) is None:
            return False
        table.key_count -= 1
        table.content_bytes -= size_of_key(key) + SLACK_BYTES
        if table.wants_merge():
            table.merge()
        return True

    def clear(self, discarded: LazyFreeQueue) -> None:
        """Remove all keys. A large set is freed incrementally."""
        table, self._table = self._table, Table(is_compact=True)
        if table.bucket_count() > 1:
            discarded.add_buckets([], table.buckets, 0)
