"""Collects and orders the members and scores that a command computes, such as ZUNIONSTORE or SORT.

A member and its score take about 120 bytes more as objects than in a `ScoreIndex`. A result of up to one
portion therefore stays a list, and a longer result moves into an index. That index becomes the new
sorted set, or shrinks while the command reads the result.
"""

from __future__ import annotations

from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.data.native.sorted_sets.score_index import ScoreIndex
from redoubt.data.storage.limits import Limits
from redoubt.data.types.element_table import ELEMENTS_AT_ONCE
from redoubt.data.types.sorted_set import SortedSet, indexed_set, sorted_pairs, sorted_set_of

_index_add: Final = ScoreIndex.add


@mypyc_attr(acyclic=True)
class ScoredResult:
    """Pairs in the order of a sorted set. Members may repeat, unless the result becomes a sorted set."""

    def __init__(self, is_set: bool = True) -> None:
        """Without `is_set`, the result saves the memory of a lookup, and cannot become a sorted set."""
        self._is_set = is_set
        self.count = 0
        # The pairs of a result without an index.
        self._pairs: list[tuple[bytes, float]] = []
        self._is_sorted = True
        self._index: ScoreIndex | None = None

    def extend(self, pairs: list[tuple[bytes, float]]) -> None:
        """Add up to about one portion, in any order. The result takes ownership of the list."""
        self.count += len(pairs)
        if self._pairs:
            self._pairs.extend(pairs)
        else:
            self._pairs = pairs
        self._is_sorted = False
        if self._index is None:
            if self.count <= ELEMENTS_AT_ONCE:
                return
            self._index = ScoreIndex(self._is_set)
        for member, score in self._pairs:
            _index_add(self._index, score, member)
        self._pairs = []

    def limit(self, count: int, keeps_lowest: bool) -> None:
        """Keep only `count` pairs at one end."""
        while self.count > count:
            self.take(not keeps_lowest, self.count - count)

    def take(self, is_lowest: bool = True, count: int = ELEMENTS_AT_ONCE) -> list[tuple[bytes, float]]:
        """Remove up to `count` pairs from one end, and at most one portion. Return them, outermost first."""
        count = min(count, self.count, ELEMENTS_AT_ONCE)
        first = 0 if is_lowest else self.count - count
        self.count -= count
        if self._index is not None:
            taken = self._index.cut(first, first + count)
        else:
            pairs = self._pairs if self._is_sorted else sorted_pairs(self._pairs)
            self._is_sorted = True
            taken = pairs[first : first + count] if self.count else pairs
            self._pairs = pairs[count:] if is_lowest else pairs[:first]
        if not is_lowest:
            taken.reverse()
        return taken

    def as_sorted_set(self, limits: Limits) -> SortedSet:
        """Return the result as a sorted set. Do not use the result afterwards."""
        index = self._index
        if index is None:
            return sorted_set_of(self._pairs, limits)
        if self.count <= limits.zset_members:
            return sorted_set_of(index.pairs(0, self.count), limits)
        return indexed_set(index)
