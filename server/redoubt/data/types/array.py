"""The array type of Redis 8.8: strings at sparse 64-bit indexes, and the cursor of ARINSERT and ARRING.

Commands read `SparseArray.slots` directly. They write through the methods, which notify the snapshot views.
"""

from __future__ import annotations

from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.data.native.arrays.sparse_slots import Slots
from redoubt.data.types.digest import DIGESTED_AT_ONCE, Digest
from redoubt.data.types.value import STRUCTURE_BYTES, SnapshotView, Structure

INDEX_MAX: Final = 0xFFFF_FFFF_FFFF_FFFE
# The number of elements in one step of a snapshot or a bulk change.
BATCH_ELEMENTS: Final = 64
# An array of up to this size is copied for a snapshot.
COPIED_BYTES_MAX: Final = 8192
_SLOTS_BYTES: Final = 64


@mypyc_attr(acyclic=True)
class SparseArray(Structure):
    """An array. A key never holds an array without elements."""

    def __init__(self, slots: Slots, cursor: int = 0) -> None:
        self.slots = slots
        # The index of the next ARINSERT. It exceeds INDEX_MAX when no index is left.
        self.cursor = cursor
        self.views: list[ArrayView] | None = None

    def put(self, index: int, value: bytes) -> int:
        """Store a value. Return 1 if the index was empty, and otherwise 0."""
        if self.views is not None:
            for view in self.views:
                view.before_change(index)
        return self.slots.put(index, value)

    def put_run(self, index: int, values: list[bytes], skipped: int) -> int:
        """Store `values[skipped:]` at consecutive indexes. Return how many indexes were empty."""
        if self.views is None:
            return self.slots.put_run(index, values, skipped)
        return sum([self.put(index + at - skipped, values[at]) for at in range(skipped, len(values))])

    def delete(self, first: int, last: int) -> int:
        """Delete an ascending, inclusive range. Return the number of deleted elements."""
        if self.views is not None:
            start = first
            while start <= last and (batch := self.slots.scan(start, last, BATCH_ELEMENTS)):
                for index, _ in batch:
                    for view in self.views:
                        view.before_change(index)
                start = batch[-1][0] + 1
        return self.slots.delete(first, last)

    def latest(self, newest: int, count: int) -> list[bytes | None]:
        """Return the values at `count` indexes from `newest` downward. The highest used index follows 0."""
        values: list[bytes | None] = []
        for high, low in self.latest_ranges(newest, count):
            values += self.slots.values(high, low)
        return values

    def latest_ranges(self, newest: int, count: int) -> list[tuple[int, int]]:
        """Return the indexes of `latest` as one or two inclusive, descending ranges."""
        if count <= newest + 1:
            return [(newest, newest - count + 1)]
        length = self.slots.length()
        return [(newest, 0), (length - 1, length - count + newest + 1)]

    def fit_ring(self, size: int) -> None:
        """Prepare the array for use as a ring buffer of `size` elements.

        If the ring shrinks, or grows after it has wrapped, the latest values move to the front, oldest first.
        As in Redis, all values before an empty index are dropped.
        """
        length = self.slots.length()
        if size == length or (size > length and not 0 < self.cursor < length):
            return
        kept = self._latest_run(min(size, self.count()))
        self.delete(0, INDEX_MAX)
        self.cursor = 0
        while kept.count:
            values = [value for _, value in kept.scan(kept.count - 1, 0, BATCH_ELEMENTS)]
            kept.drop_last(len(values))
            self.cursor += self.put_run(self.cursor, values, 0)

    def _latest_run(self, count: int) -> Slots:
        """Return up to `count` values before the cursor, newest first, as far as no index is empty."""
        run = Slots()
        while run.count < count:
            newest = (self.cursor - 1 - run.count) % self.slots.length()
            for value in self.latest(newest, min(count - run.count, BATCH_ELEMENTS)):
                if value is None:
                    return run
                run.put(run.count, value)
        return run

    def type_name(self) -> bytes:
        return b"array"

    def encoding_name(self) -> bytes:
        return b"sliced-array"

    def size_bytes(self) -> int:
        return STRUCTURE_BYTES + _SLOTS_BYTES + self.slots.size_bytes

    def count(self) -> int:
        return self.slots.count

    def copy(self) -> SparseArray:
        return SparseArray(self.slots.copy(), self.cursor)

    def add_to_digest(self, digest: Digest) -> None:
        """Unlike the digest of Redis, this digest includes the cursor."""
        digest.mix(b"array %d" % self.cursor)
        first = 0
        while first <= INDEX_MAX and (elements := self.slots.scan(first, INDEX_MAX, DIGESTED_AT_ONCE)):
            for index, value in elements:
                digest.add(b"%d %b" % (index, value))
            first = elements[-1][0] + 1

    def snapshot_view(self) -> SnapshotView:
        if self.size_bytes() <= COPIED_BYTES_MAX:
            return ArrayView(self.copy(), False)
        self.views = [*(self.views or []), ArrayView(self, True)]
        return self.views[-1]

    def open_views(self) -> list[SnapshotView]:
        return [*(self.views or [])]

    def close_view(self, view: SnapshotView) -> None:
        self.views = [other for other in self.views or [] if other is not view] or None

    def free_some(self, pieces: int) -> bool:
        # A piece is about COPIED_BYTES_MAX, whatever the size of the elements.
        self.slots.drop_last(pieces * COPIED_BYTES_MAX * self.count() // self.size_bytes() + 1)
        return self.count() > 0


class ArrayView(SnapshotView):
    """Reads an array in index order, and records the first change of each index that is still unread."""

    def __init__(self, array: SparseArray, is_live: bool) -> None:
        super().__init__(array)
        self.is_live = is_live
        self.count = array.count()
        self.cursor = array.cursor
        self._slots = array.slots
        # The unread range.
        self._first = 0
        self._last = array.slots.length() - 1
        # The original values of changed indexes, and the changed indexes that were empty.
        self._originals = Slots()
        self._were_empty = Slots()

    def before_change(self, index: int) -> None:
        """Save the state of an index that is about to change."""
        if not self._first <= index <= self._last or self._has_changed(index):
            return
        size_before = self._saved_bytes()
        value = self._slots.get(index)
        (self._were_empty if value is None else self._originals).put(index, value or b"")
        self.hold(self._saved_bytes() - size_before)

    def next_batch(self) -> list[tuple[int, bytes]] | None:
        """Return the next elements, or None at the end. A batch can be empty."""
        first, last = self._first, self._last
        if first > last:
            return None
        for slots in (self._originals, self._were_empty, self._slots):
            batch = slots.scan(first, last, BATCH_ELEMENTS)
            if len(batch) == BATCH_ELEMENTS:
                last = batch[-1][0]
        self._first = last + 1
        if size_before := self._saved_bytes():
            unchanged = [element for element in batch if not self._has_changed(element[0])]
            batch = sorted(unchanged + self._originals.scan(first, last, BATCH_ELEMENTS))
            self._originals.delete(first, last)
            self._were_empty.delete(first, last)
            self.hold(self._saved_bytes() - size_before)
        return batch

    def _has_changed(self, index: int) -> bool:
        return self._originals.get(index) is not None or self._were_empty.get(index) is not None

    def _saved_bytes(self) -> int:
        return self._originals.size_bytes + self._were_empty.size_bytes
