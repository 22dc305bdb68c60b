"""The storage of an array: strings at unsigned 64-bit indexes. The compiled server uses `sparse_slots.pyx`.

The elements are sorted by index and divided into slices of at most SLICE_ELEMENTS. Empty indexes take no
memory and no time. A range from `start` to `end` includes both, and runs backward if `start` is greater.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

from redoubt.data.native.memory.object_sizes import INTEGER_BYTES, size_of_length

# An insertion moves at most this many elements.
SLICE_ELEMENTS: Final = 256
# The kinds of predicates. The operand is a string, or for CALLS a function of the value.
EQUALS: Final = 0
CONTAINS: Final = 1
CALLS: Final = 2

_ELEMENT_BYTES: Final = INTEGER_BYTES + 16


class Slots:
    """A sorted map from index to value."""

    def __init__(self) -> None:
        self.count = 0
        self.size_bytes = 0
        self._indexes: list[list[int]] = []
        self._values: list[list[bytes]] = []

    def length(self) -> int:
        """Return the highest used index plus one."""
        return self._indexes[-1][-1] + 1 if self.count else 0

    def move_slices(self, first: int, count: int) -> bool:
        """Move the blocks of `count` slices out of closed slabs. Return whether more slices follow."""
        return False

    def slice_count(self) -> int:
        return len(self._indexes)

    def get(self, index: int) -> bytes | None:
        number, at, is_found = self._locate(index)
        return self._values[number][at] if is_found else None

    def put(self, index: int, value: bytes) -> int:
        """Store a value. Return 1 if the index was empty, and otherwise 0."""
        number, at, is_found = self._locate(index)
        self.size_bytes += size_of_length(len(value))
        if is_found:
            self.size_bytes -= size_of_length(len(self._values[number][at]))
            self._values[number][at] = value
            return 0
        if not self.count:
            self._indexes, self._values = [[]], [[]]
        elif len(self._indexes[number]) == SLICE_ELEMENTS:
            # Appending leaves full slices behind.
            kept = SLICE_ELEMENTS if index >= self.length() else SLICE_ELEMENTS // 2
            self._indexes.insert(number + 1, self._indexes[number][kept:])
            self._values.insert(number + 1, self._values[number][kept:])
            del self._indexes[number][kept:], self._values[number][kept:]
            if at >= kept:
                number, at = number + 1, at - kept
        self._indexes[number].insert(at, index)
        self._values[number].insert(at, value)
        self.count += 1
        self.size_bytes += _ELEMENT_BYTES
        return 1

    def put_run(self, index: int, values: list[bytes], skipped: int) -> int:
        """Store `values[skipped:]` at consecutive indexes. Return how many indexes were empty."""
        return sum(self.put(at, value) for at, value in enumerate(values[skipped:], index))

    def delete(self, first: int, last: int) -> int:
        """Delete an ascending range. Return the number of deleted elements."""
        count_before = self.count
        for number, low, high in list(self._spans(last, first)):
            self._cut(number, low, high)
        return count_before - self.count

    def drop_last(self, count: int) -> None:
        """Delete the `count` elements with the highest indexes."""
        for _ in range(min(count, self.count)):
            self._cut(-1, len(self._values[-1]) - 1, len(self._values[-1]))

    def copy(self) -> Slots:
        clone = Slots()
        for index, value in self._elements(0, self.length()):
            clone.put(index, value)
        return clone

    def values(self, start: int, end: int) -> list[bytes | None]:
        """Return the value at each index of a range, with None for an empty index."""
        found: list[bytes | None] = [None] * (abs(end - start) + 1)
        for index, value in self._elements(start, end):
            found[abs(index - start)] = value
        return found

    def scan(self, start: int, end: int, limit: int) -> list[tuple[int, bytes]]:
        """Return the index and the value of the first `limit` elements of a range."""
        return list(islice(self._elements(start, end), limit))

    def search(
        self,
        start: int,
        end: int,
        limit: int,
        predicates: list[tuple[int, Any]],
        needs_all: bool,
        folds: bool,
    ) -> list[int]:
        """Return the first `limit` indexes whose value satisfies any predicate, or all predicates.

        With `folds`, the strings in the predicates are in lower case and also match upper case.
        """
        combined = all if needs_all else any
        indexes = (
            index
            for index, value in self._elements(start, end)
            if combined(_satisfies(value, kind, operand, folds) for kind, operand in predicates)
        )
        return list(islice(indexes, limit))

    def count_equal(self, start: int, end: int, wanted: bytes | None) -> int:
        """Count the elements of a range that have this value, or all elements for None."""
        return sum(wanted in (None, value) for _, value in self._elements(start, end))

    def aggregate(self, start: int, end: int, operation: int) -> bytes | int | None:
        """Apply an operation of `aggregation` to the numbers in a range."""
        from redoubt.data.native.arrays.aggregation import aggregate  # Imports the large module decimal.

        return aggregate([value for _, value in self._elements(start, end)], operation)

    def _slice_of(self, index: int) -> int:
        return max(bisect_right(self._indexes, index, key=lambda indexes: indexes[0]) - 1, 0)

    def _locate(self, index: int) -> tuple[int, int, bool]:
        """Return the slice and the position where an index belongs, and whether the index is there."""
        if not self.count:
            return 0, 0, False
        number = self._slice_of(index)
        at = bisect_left(self._indexes[number], index)
        return number, at, self._indexes[number][at : at + 1] == [index]

    def _spans(self, start: int, end: int) -> Iterator[tuple[int, int, int]]:
        """Yield each slice that a range touches, with the positions [low, high) that are in the range."""
        first, last = sorted((start, end))
        numbers = range(self._slice_of(first), self._slice_of(last) + 1 if self.count else 0)
        for number in numbers if start <= end else reversed(numbers):
            yield number, bisect_left(self._indexes[number], first), bisect_right(self._indexes[number], last)

    def _elements(self, start: int, end: int) -> Iterator[tuple[int, bytes]]:
        for number, low, high in self._spans(start, end):
            for at in range(low, high) if start <= end else reversed(range(low, high)):
                yield self._indexes[number][at], self._values[number][at]

    def _cut(self, number: int, low: int, high: int) -> None:
        values = self._values[number]
        self.count -= high - low
        self.size_bytes -= sum(_ELEMENT_BYTES + size_of_length(len(value)) for value in values[low:high])
        del self._indexes[number][low:high], values[low:high]
        if not values:
            del self._indexes[number], self._values[number]


def _satisfies(value: bytes, kind: int, operand: Any, folds: bool) -> bool:
    if kind == CALLS:
        return bool(operand(value))
    text = value.lower() if folds else value
    return bool(text == operand if kind == EQUALS else operand in text)
