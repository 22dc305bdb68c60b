"""One step of MEMORY SAMPLE: a walk over all keys that selects each key in proportion to its size.

A uniform sample misses the few keys that hold much of the memory. Reading a size is cheap, so the walk reads
all sizes, and selects a key whenever their sum passes a fixed distance. Each size is increased by the mean
size, so that small keys are counted well too. A key's weight is the inverse of its probability, which makes
weighted sums unbiased (the Horvitz-Thompson estimator).

The walk has the order and the guarantee of SCAN. It changes no access stamp, expires no key, and does not use
the random numbers that eviction depends on.
"""

from __future__ import annotations

from random import Random
from typing import Final

from redoubt.data.key_slot import SLOT_BITS, SLOTS
from redoubt.data.keyspace.database import Keyspace
from redoubt.data.native.buckets.entries import entry_sizes
from redoubt.data.storage.hash_table import SCAN_POSITION_BITS, SCAN_POSITIONS, Bucket
from redoubt.data.storage.sizes import size_of_name
from redoubt.data.types.value import size_of

# The work of one step, about half a millisecond. An examined key and an empty slot cost 1.
STEP_WORK: Final = 4096
BUCKET_WORK: Final = 8
SELECTION_WORK: Final = 32
# A cursor consists of the database, the slot and the SCAN position.
DATABASE_SHIFT: Final = SLOT_BITS + SCAN_POSITION_BITS


class SampleStep:
    """A step of a walk that selects about `count` keys in total, and every key of `certain_bytes` or more."""

    def __init__(self, keyspaces: list[Keyspace], count: int, certain_bytes: int) -> None:
        self.examined = 0
        self.selected: list[tuple[Keyspace, bytes, float]] = []
        self._keyspaces = keyspaces
        keys = sum([one.key_count for one in keyspaces])
        total = sum([one.key_bytes + one.value_bytes for one in keyspaces])
        self._mean_bytes = total // max(keys, 1)
        self._distance = max(2 * total // count, 1)
        self._certain_bytes = certain_bytes if keys > count else 0
        self._left = 0
        self._work = 0

    def run(self, cursor: int) -> int:
        """Examine the next buckets. Return the next cursor, or 0 at the end."""
        self._left = Random(cursor).randrange(self._distance)
        while cursor >> DATABASE_SHIFT < len(self._keyspaces):
            if self._work >= STEP_WORK:
                return cursor
            self._work += 1
            cursor = self._advance(self._keyspaces[cursor >> DATABASE_SHIFT], cursor)
        return 0

    def _advance(self, keyspace: Keyspace, cursor: int) -> int:
        slot, position = cursor >> SCAN_POSITION_BITS & SLOTS - 1, cursor & SCAN_POSITIONS - 1
        if not keyspace.key_count or slot >= len(keyspace.tables):
            return (cursor >> DATABASE_SHIFT) + 1 << DATABASE_SHIFT
        table, following = keyspace.tables[slot], 0
        if table is not None:
            bucket, following = table.scan_bucket(position)
            self._examine(keyspace, bucket)
        return cursor - position + (following or SCAN_POSITIONS)

    def _examine(self, keyspace: Keyspace, bucket: Bucket) -> None:
        sizes, header_bytes = entry_sizes(bucket.values, size_of), size_of_name(0)
        self.examined += len(sizes)
        self._work += BUCKET_WORK + len(sizes)
        certain_bytes = self._certain_bytes - header_bytes - keyspace.table_bytes() // keyspace.key_count
        for position, size in enumerate(sizes):
            length = header_bytes + size + self._mean_bytes
            if size >= certain_bytes or length > self._distance:
                length = self._distance
            self._left -= length
            if self._left < 0:
                self._left += self._distance
                self._work += SELECTION_WORK
                self.selected.append((keyspace, bucket.values.key_at(position), self._distance / length))
