"""Pairs of a number and a document id in ascending order, at 12 bytes a pair.

The pairs live in blocks of packed arrays. No operation moves more than one block, and the garbage collector
has nothing to visit. NUMERIC fields, GEO fields and the key table use this structure.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from math import inf
from typing import Final

from redoubt.data.work import Work

BLOCK_PAIRS_MAX: Final = 1024
_PAIR_BYTES: Final = 13
_BLOCK_BYTES: Final = 380


class SortedNumbers:
    """A sorted set of (number, id). A number is never NaN."""

    def __init__(self) -> None:
        self.count = 0
        self._blocks: list[tuple[array[float], array[int]]] = [(array("d"), array("I"))]
        # Entry n is the lower bound of block n + 1.
        self._bounds: list[tuple[float, float]] = []

    def add(self, number: float, document_id: int) -> None:
        """Add a pair that is not in the set."""
        block, at = self._locate(number, document_id)
        numbers, ids = self._blocks[block]
        numbers.insert(at, number)
        ids.insert(at, document_id)
        self.count += 1
        if len(ids) > BLOCK_PAIRS_MAX:
            half = len(ids) // 2
            self._blocks[block : block + 1] = [(numbers[:half], ids[:half]), (numbers[half:], ids[half:])]
            self._bounds.insert(block, (numbers[half], ids[half]))

    def remove(self, number: float, document_id: int) -> None:
        """Remove a pair that is in the set."""
        block, at = self._locate(number, document_id)
        numbers, ids = self._blocks[block]
        assert ids[at] == document_id
        del numbers[at], ids[at]
        self.count -= 1
        if not ids and self._bounds:
            del self._blocks[block], self._bounds[max(block - 1, 0)]

    def between(self, low: float, high: float) -> Iterator[tuple[array[float], array[int]]]:
        """Yield copies of the pairs in a closed range, block by block. The set can change in between."""
        start = (low, -inf)
        while True:
            block, first = self._locate(*start)
            numbers, ids = self._blocks[block]
            is_last = block == len(self._bounds) or self._bounds[block][0] > high
            if not is_last:
                # Resume by value, because blocks can split or disappear during the yield.
                start = self._bounds[block]
            if first < (past := bisect_right(numbers, high, first)):
                yield numbers[first:past], ids[first:past]
            if is_last:
                return

    def first_id(self, number: float) -> int | None:
        """Return the lowest id that has a number."""
        block = bisect_right(self._bounds, (number, -inf))
        # The number's first pair can be the first pair of the next block.
        for numbers, ids in self._blocks[block : block + 2]:
            if (at := bisect_left(numbers, number)) < len(ids):
                return ids[at] if numbers[at] == number else None
        return None

    def blocks_between(self, low: float, high: float) -> int:
        """Return how many block boundaries a range crosses, as an estimate of its size."""
        return bisect_right(self._bounds, (high, inf)) - bisect_right(self._bounds, (low, -inf))

    def size_bytes(self) -> int:
        return self.count * _PAIR_BYTES + len(self._blocks) * _BLOCK_BYTES

    def free(self) -> Work[None]:
        """Release the memory in steps. The set is unusable afterwards."""
        while self._blocks:
            del self._blocks[-64:]
            yield

    def _locate(self, number: float, document_id: float) -> tuple[int, int]:
        """Return the block and offset at which a pair is or belongs. An id of -inf precedes all ids."""
        block = bisect_right(self._bounds, (number, document_id))
        numbers, ids = self._blocks[block]
        first = bisect_left(numbers, number)
        if first == len(ids) or numbers[first] != number:
            return block, first
        return block, bisect_left(ids, document_id, first, bisect_right(numbers, number, first))
