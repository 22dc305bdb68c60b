"""A set of keys that grows without pauses, for the keys that a snapshot must skip.

A Python set would block the server while it is resized, and would need three times the memory for short keys.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.key_slot import SLOTS
from redoubt.data.keyspace.lazy_free import LazyFreeQueue
from redoubt.data.native.buckets import entries
from redoubt.data.storage.hash_table import Table
from redoubt.data.storage.sizes import BUCKET_BYTES, size_of_key

# The spare capacity of a bucket per key, which is larger without packing.
SLACK_BYTES: Final = 8 if entries.IS_PACKED else 56
# A snapshot visits the slots in order. The table of a few slots stays in the CPU's cache meanwhile.
SLOTS_PER_TABLE: Final = 128
_put: Final = entries.put
_discard: Final = entries.discard


class KeySet:
    """Keys in the packed buckets of hash tables. Outside cluster mode, the slot of a key is 0."""

    def __init__(self) -> None:
        # The memory that the keys have added to the empty set.
        self.size_bytes = 0
        self._tables: list[Table | None] = [None] * (SLOTS // SLOTS_PER_TABLE)

    def has_any(self, slot: int) -> bool:
        """Return False if the set certainly has no key of this slot."""
        return self._tables[slot // SLOTS_PER_TABLE] is not None

    def add(self, slot: int, key: bytes) -> bool:
        """Add a key, and return whether it is new."""
        table = self._tables[slot // SLOTS_PER_TABLE]
        if table is None:
            table = self._tables[slot // SLOTS_PER_TABLE] = Table(is_compact=True)
        if _put(table.bucket_of(key).values, key, b"", None, None) is not None:
            return False
        table.key_count += 1
        self.size_bytes += size_of_key(key) + SLACK_BYTES
        if table.wants_split():
            table.split()
            self.size_bytes += BUCKET_BYTES
        return True

    def remove(self, slot: int, key: bytes) -> bool:
        """Remove a key, and return whether it was present."""
        table = self._tables[slot // SLOTS_PER_TABLE]
        if table is None or _discard(table.bucket_of(key).values, key) is None:
            return False
        table.key_count -= 1
        self.size_bytes -= size_of_key(key) + SLACK_BYTES
        if table.wants_merge():
            table.merge()
            self.size_bytes -= BUCKET_BYTES
        return True

    def clear(self, discarded: LazyFreeQueue) -> None:
        """Remove all keys. A large set is freed incrementally."""
        self.size_bytes = 0
        for index, table in enumerate(self._tables):
            self._tables[index] = None
            if table is not None and table.bucket_count() > 1:
                discarded.add_buckets([], table.buckets, 0)
