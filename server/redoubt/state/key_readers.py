"""The invalidation table of client tracking, which maps each key to the clients that have read it.

The table can hold a million keys, so it is bucketed like a database: it grows without a pause and is freed in
time slices. Each value is one string of client IDs, such as `,7,12,`. Further readers of a popular key go
into a dictionary, so that a read costs the same for any number of readers. Departed clients leave such a
dictionary when they make up half of it, so a key that never changes does not collect them.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from redoubt.data.keyspace.lazy_free import LazyFreeQueue
from redoubt.data.types.element_table import ElementTable

_COMMA: Final = b","
# A string of IDs stops growing at this length.
IDS_BYTES_MAX: Final = 256
# The memory of a dictionary of further readers without its key, and of each reader in it.
FURTHER_KEY_BYTES: Final = 300
FURTHER_READER_BYTES: Final = 80


class KeyReaders:
    """Maps keys to client IDs."""

    def __init__(self, clients: Collection[int]) -> None:
        """`clients` always has the IDs of the clients that use tracking."""
        self._clients = clients
        self._table = ElementTable()
        self._further: dict[bytes, dict[int, None]] = {}
        self._further_bytes = 0
        # The sum over all keys.
        self.reader_count = 0
        # The bucket that `old_key` used last.
        self._bucket_index = 0

    def __len__(self) -> int:
        return self._table.key_count

    def size_bytes(self) -> int:
        """Return the memory of the table."""
        return self._table.size_bytes() + self._further_bytes

    def add(self, key: bytes, reader: int) -> None:
        known = self._table.get(key) or _COMMA
        assert isinstance(known, bytes)
        word = b",%d," % reader
        if word in known:
            return
        if len(known) < IDS_BYTES_MAX:
            self._table.put(key, known + word[1:])
            self.reader_count += 1
            return
        further = self._further.get(key)
        if further is None or len(further) > 2 * len(self._clients):
            further = {one: None for one in self._take_further(key) if one in self._clients}
            self._further[key] = further
            self._further_bytes += FURTHER_KEY_BYTES + len(key)
            self._count_further(len(further))
        if reader not in further:
            further[reader] = None
            self._count_further(1)

    def take(self, key: bytes) -> list[int]:
        """Remove a key and return the IDs of its readers."""
        known = self._table.get(key)
        if not isinstance(known, bytes):
            return []
        self._table.remove(key)
        readers = [int(word) for word in known[1:-1].split(_COMMA)]
        self.reader_count -= len(readers)
        if len(known) >= IDS_BYTES_MAX:
            readers.extend(self._take_further(key))
        return readers

    def old_key(self) -> bytes:
        """Return the oldest key of the next bucket in round-robin order. The table must not be empty."""
        buckets = self._table.buckets
        while True:
            self._bucket_index = (self._bucket_index + 1) % len(buckets)
            values = buckets[self._bucket_index].values
            if len(values):
                return values.key_at(0)

    def clear(self, discarded: LazyFreeQueue) -> None:
        """Empty the table and free the old buckets lazily."""
        if len(self._table.buckets) > 1:
            discarded.add_buckets([], self._table.buckets, 0)
        self._table = ElementTable()
        self._further = {}
        self.reader_count = 0
        self._further_bytes = 0

    def _take_further(self, key: bytes) -> list[int]:
        further = self._further.pop(key, None)
        if further is None:
            return []
        self._further_bytes -= FURTHER_KEY_BYTES + len(key)
        self._count_further(-len(further))
        return list(further)

    def _count_further(self, count: int) -> None:
        self.reader_count += count
        self._further_bytes += count * FURTHER_READER_BYTES
