"""Pairs of a number and a document id in ascending order, at 12 bytes a pair.

The pairs live in blocks of packed arrays. No operation moves more than one block, and the garbage collector
has nothing to visit. NUMERIC fields, GEO fields and the key table use this structure.

A load brings the pairs in any order. It sorts them in runs, and then merges the runs in steps. A run is an
array of complex numbers, which numpy orders like pairs.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from math import inf
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from redoubt.data.work import Work

BLOCK_PAIRS_MAX: Final = 1024
_PAIR_BYTES: Final = 13
_BLOCK_BYTES: Final = 380
# Sorting or merging this many pairs takes about a millisecond.
RUN_PAIRS: Final = 8192
RUN_PAIR_BYTES: Final = 16
# The merge divides the runs by every nth pair.
_SAMPLE_PAIRS: Final = 256


class SortedNumbers:
    """A sorted set of (number, id). A number is never NaN."""

    def __init__(self) -> None:
        self.count = 0
        self._blocks: list[tuple[array[float], array[int]]] = [(array("d"), array("I"))]
        # Entry n is the lower bound of block n + 1.
        self._bounds: list[tuple[float, float]] = []
        self._runs: list[NDArray[np.complex128]] = []
        self._unsorted: list[NDArray[np.complex128]] = []

    def restore(self, numbers: NDArray[Any], ids: NDArray[Any]) -> None:
        """Collect the pairs of a new set. `merge_restored` must follow before any other use."""
        pairs = np.empty(len(ids), np.complex128)
        pairs.real, pairs.imag = numbers, ids
        self._unsorted.append(pairs)
        self.count += len(pairs)
        if self.count // RUN_PAIRS > len(self._runs):
            self._end_run()

    def merge_restored(self) -> Work[None]:
        self._end_run()
        runs, self._runs = self._runs, []
        if not (runs and self.count):
            return
        samples = np.sort(np.concatenate([run[_SAMPLE_PAIRS // 2 :: _SAMPLE_PAIRS] for run in runs]))
        step = max(RUN_PAIRS // _SAMPLE_PAIRS, 1)
        edges = [np.concatenate(([0], run.searchsorted(samples[step::step]), [len(run)])) for run in runs]
        self._blocks.clear()
        for part in range(len(edges[0]) - 1):
            yield
            slices = [run[at[part] : at[part + 1]] for run, at in zip(runs, edges, strict=True)]
            self._append(np.sort(np.concatenate(slices)))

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
        while self._blocks or self._runs:
            del self._blocks[-64:], self._runs[-8:]
            yield

    def _end_run(self) -> None:
        if self._unsorted:
            self._runs.append(np.sort(np.concatenate(self._unsorted)))
            self._unsorted = []

    def _append(self, pairs: NDArray[np.complex128]) -> None:
        """Add sorted pairs that are above all others, in blocks with room for later pairs."""
        size = BLOCK_PAIRS_MAX * 3 // 4
        for first in range(0, len(pairs), size):
            block = pairs[first : first + size]
            numbers, ids = array("d", block.real.tobytes()), array("I", block.imag.astype("I").tobytes())
            if self._blocks:
                self._bounds.append((numbers[0], ids[0]))
            self._blocks.append((numbers, ids))

    def _locate(self, number: float, document_id: float) -> tuple[int, int]:
        """Return the block and offset at which a pair is or belongs. An id of -inf precedes all ids."""
        block = bisect_right(self._bounds, (number, document_id))
        numbers, ids = self._blocks[block]
        first = bisect_left(numbers, number)
        if first == len(ids) or numbers[first] != number:
            return block, first
        return block, bisect_left(ids, document_id, first, bisect_right(numbers, number, first))
