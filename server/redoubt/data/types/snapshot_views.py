"""Snapshot views for the two common layouts of large values: a hash table and a sequence of listpacks.

Opening a view copies nothing that would take long. Strings and listpacks are immutable, so a view shares
them. The value notifies its live views before each change, and a view saves only the parts that it has not
read.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import Final

from redoubt.data.native.memory.gc_tracking import untracked
from redoubt.data.native.memory.list_growth import grown
from redoubt.data.storage.hash_table import Bucket, Table
from redoubt.data.storage.sizes import BUCKET_BYTES, size_of_bytes
from redoubt.data.types.value import SnapshotView, Structure

# A list or a stream with at most this many listpacks is copied instead of getting a live view.
PACKS_AT_ONCE: Final = 256


class TableView(SnapshotView):
    """A live view of a hash table of elements, which yields the buckets in any order."""

    def __init__(self, value: Structure, table: Table, table_bytes: int) -> None:
        super().__init__(value)
        self.is_live = True
        self.count = table.key_count
        self._table = table
        # For each bucket, 1 if it was read or saved. That holds for all buckets before `_position`.
        self._is_done = bytearray(len(table.buckets))
        self._position = 0
        self._saved: list[Bucket] = untracked([])
        self._bucket_bytes = BUCKET_BYTES + table_bytes // len(table.buckets)

    def before_change(self, position: int) -> None:
        """Save a bucket that is about to change."""
        if not self._is_done[position]:
            self._is_done[position] = 1
            self._saved.append(self._table.buckets[position].shallow_copy())
            grown(self._saved)
            self.hold(self._bucket_bytes)

    def after_split(self, position: int) -> None:
        """Record that half of this bucket has become the last bucket."""
        self._is_done.append(self._is_done[position])

    def before_merge(self, position: int) -> None:
        """Save this bucket and the last bucket, which are about to merge."""
        self.before_change(position)
        self.before_change(len(self._is_done) - 1)
        self._is_done.pop()
        self._position = min(self._position, len(self._is_done))

    def next(self) -> Bucket | None:
        """Return the next bucket, or None at the end. Read the bucket before the value changes again."""
        if self._saved:
            self.hold(-self._bucket_bytes)
            return self._saved.pop()
        position = self._is_done.find(0, self._position)
        if position < 0:
            return None
        self._is_done[position] = 1
        self._position = position
        return self._table.buckets[position]


class SavedChunks:
    """Adjacent listpacks that a `ChunkView` saved from its value, in reverse order."""

    def __init__(self, packs: list[bytes], node_ids: list[int], held_bytes: int) -> None:
        packs.reverse()
        node_ids.reverse()
        self.packs = untracked(packs)
        self.node_ids = untracked(node_ids)
        self.held_bytes = held_bytes


class ChunkView(SnapshotView):
    """A view of a sequence of listpacks: the chunks of a list or the nodes of a stream.

    The unread listpacks are those saved in front, a span of the value's own that no change has touched, and
    those saved behind. A change within the span cuts off its shorter end.
    """

    def __init__(
        self, value: Structure, packs: list[bytes], node_ids: list[int], is_live: bool, first: int = 0
    ) -> None:
        """`packs` and `node_ids` are the value's own lists, used from `first` on. A list has no node IDs."""
        super().__init__(value)
        self.is_live = is_live
        self.count = len(packs) - first
        self._packs = packs
        self._node_ids = node_ids
        self._first = first
        self._past = len(packs)
        self._in_front: deque[SavedChunks] = deque()
        self._behind: deque[SavedChunks] = deque()

    def before_change(self, position: int, removed: int, added: int) -> None:
        """Prepare for `removed` listpacks at index `position` to be replaced by `added` others."""
        if position >= self._past or self._first == self._past:
            return
        first, past = max(position, self._first), min(position + removed, self._past)
        if past > self._first:
            held_bytes = sum([size_of_bytes(pack) for pack in self._packs[first:past]])
            self.hold(held_bytes)
            if past - self._first >= self._past - first:
                self._behind.appendleft(self._kept(first, self._past, held_bytes))
                self._past = first
                return
            self._in_front.append(self._kept(self._first, past, held_bytes))
            self._first = past
        self._first += added - removed
        self._past += added - removed

    def _kept(self, first: int, past: int, held_bytes: int) -> SavedChunks:
        return SavedChunks(self._packs[first:past], self._node_ids[first:past], held_bytes)

    def packs(self) -> Iterator[tuple[int, bytes]]:
        """Yield (node ID, listpack) pairs. The ID is 0 for a list."""
        for _ in range(self.count):
            if self._in_front:
                yield self._next_of(self._in_front)
            elif self._first < self._past:
                position = self._first
                self._first += 1
                yield self._node_ids[position] if self._node_ids else 0, self._packs[position]
            else:
                yield self._next_of(self._behind)

    def _next_of(self, rows: deque[SavedChunks]) -> tuple[int, bytes]:
        kept = rows[0]
        pack = kept.packs.pop()
        if not kept.packs:
            rows.popleft()
            self.hold(-kept.held_bytes)
        return kept.node_ids.pop() if kept.node_ids else 0, pack
