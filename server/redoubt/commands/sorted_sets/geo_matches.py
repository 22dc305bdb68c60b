"""Collects and orders the matches of a geospatial search for `geo_search.py`.

A match is a distance and a rank, which take 120 bytes as objects. Each full portion is therefore sorted and
packed into arrays, at 16 bytes per match. Reading the result merges the portions. Matches with equal
distances keep the order in which the search found them.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterable
from heapq import merge
from itertools import chain, islice
from operator import itemgetter
from typing import Final

from mypy_extensions import mypyc_attr

UNSORTED: Final = 0
NEAREST_FIRST: Final = 1
FURTHEST_FIRST: Final = 2

_DISTANCE: Final = itemgetter(0)


@mypyc_attr(acyclic=True)
class Matches:
    """The search appends to `portion`. A `limit` of 0 means unlimited."""

    def __init__(self, order: int, limit: int) -> None:
        self.portion: list[tuple[float, int]] = []
        self.packed_count = 0
        self._order = order
        self._limit = limit
        self._packed: list[Iterable[tuple[float, int]]] = []

    def end_portion(self) -> None:
        found = self._ordered_portion()
        distances = array("d", [distance_m for distance_m, _ in found])
        self._packed.append(zip(distances, array("q", [rank for _, rank in found]), strict=True))
        self.packed_count += len(found)
        self.portion = []

    def ordered(self) -> Iterable[tuple[float, int]]:
        """Return the matches, sorted and limited. Call this once."""
        if not self._packed:
            return self._ordered_portion()
        self.end_portion()
        if self._order == UNSORTED:
            return chain(*self._packed)
        merged = merge(*self._packed, key=_DISTANCE, reverse=self._order == FURTHEST_FIRST)
        return islice(merged, self._limit or self.packed_count)

    def _ordered_portion(self) -> list[tuple[float, int]]:
        found = self.portion
        if self._order != UNSORTED:
            found.sort(key=_DISTANCE, reverse=self._order == FURTHEST_FIRST)
        return found[: self._limit] if 0 < self._limit < len(found) else found
