"""Word positions, for phrases, SLOP and INORDER.

The slop of a match is the number of other words between its first and its last term. A child without
positions, such as a tag or an optional term that is absent, does not take part.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from heapq import heapify, heapreplace
from itertools import pairwise
from math import inf, isqrt
from sys import byteorder
from typing import Final

from pyroaring import BitMap

from redoubt.data.work import Work
from redoubt.search.index.text_index import VALUE_BOUNDARY, Corpus
from redoubt.search.query.clauses import Clause, Cost, Intersection
from redoubt.search.query.text_clauses import Words

# The distance between two strings of a JSON array. This is Redis's default for MULTI_TEXT_SLOP.
VALUE_DISTANCE: Final = 100
# Beyond this many entries, one pass over a document is faster than a search for each entry.
_SEARCHES_MAX: Final = 16
_POSITIONS_PER_STEP: Final = 400


class Proximity(Intersection):
    """An intersection whose terms must be close together, or in order."""

    cost = Cost.PER_DOCUMENT

    def __init__(
        self, children: Sequence[Clause], label: bytes, corpus: Corpus, slop: int, is_ordered: bool
    ) -> None:
        super().__init__(children, label)
        self._corpus = corpus
        self._slop = slop
        self._is_ordered = is_ordered

    def select(self, within: BitMap) -> Work[BitMap]:
        found = (yield from super().select(within)).copy()
        locator = Locator(self._corpus, self.children)
        is_close = _is_close_in_order if self._is_ordered else _is_close
        slop = inf if self._slop < 0 else self._slop
        for document_id in found.copy():
            positions = yield from locator.positions(document_id)
            if len(positions) > 1 and not is_close(positions, slop + len(positions) - 1):
                found.remove(document_id)
        return found

    def attributes(self) -> list[bytes]:
        slop = [b"$slop: %d;" % self._slop] if self._slop >= 0 else []
        return [*super().attributes(), *slop, b"$inorder: %b;" % (b"true" if self._is_ordered else b"false")]


class Phrase(Proximity):
    """A quoted phrase, whose slop and order are fixed."""

    def attributes(self) -> list[bytes]:
        return Clause.attributes(self)


class Locator:
    """Finds the words of clauses that have run."""

    def __init__(self, corpus: Corpus, clauses: Sequence[Clause]) -> None:
        self._corpus = corpus
        self._numbers = [numbers for clause in clauses if (numbers := _numbers_of(clause))]
        self._work = 0

    def positions(self, document_id: int) -> Work[list[list[int]]]:
        """Return the ascending positions for each clause that occurs in a document."""
        sequence = self._corpus.sequence_of(document_id)
        boundaries = _occurrences(sequence, VALUE_BOUNDARY)
        found = []
        for numbers in self._numbers or [set()]:
            if len(numbers) <= _SEARCHES_MAX:
                places = sorted([at for number in numbers for at in _occurrences(sequence, number)])
            else:
                places = [at for at, number in enumerate(memoryview(sequence).cast("I")) if number in numbers]
            if boundaries:
                places = [at + (VALUE_DISTANCE - 2) * bisect_left(boundaries, at) for at in places]
            if places:
                found.append(places)
            self._work += 8 + len(places) + len(sequence) // 64
            if self._work > _POSITIONS_PER_STEP:
                self._work = 0
                yield
        return found


def spread_of(positions: list[list[int]]) -> int:
    """Return the Euclidean norm of the smallest distances between consecutive terms, rounded down."""
    return isqrt(sum(_distance(left, right) ** 2 for left, right in pairwise(positions)))


def _numbers_of(clause: Clause) -> set[int]:
    return {number for leaf in clause.leaves() if isinstance(leaf, Words) for number in leaf.numbers}


def _occurrences(sequence: bytes, number: int) -> list[int]:
    packed = number.to_bytes(4, byteorder)
    found = []
    at = -1
    while (at := sequence.find(packed, at + 1)) >= 0:
        if not at % 4:
            found.append(at // 4)
    return found


def _is_close_in_order(positions: list[list[int]], width_max: float) -> bool:
    for first in positions[0]:
        last = first
        for places in positions[1:]:
            if (at := bisect_right(places, last)) == len(places):
                return False
            last = places[at]
        if last - first <= width_max:
            return True
    return False


def _is_close(positions: list[list[int]], width_max: float) -> bool:
    """Slide a window that holds one position of each term."""
    window = [(places[0], term, 1) for term, places in enumerate(positions)]
    heapify(window)
    last = max(window)[0]
    while last - window[0][0] > width_max:
        _, term, following = window[0]
        if following == len(positions[term]):
            return False
        place = positions[term][following]
        last = max(last, place)
        heapreplace(window, (place, term, following + 1))
    return True


def _distance(left: list[int], right: list[int]) -> int:
    neighbors = ((place, bisect_left(right, place)) for place in left)
    return min(abs(place - other) for place, at in neighbors for other in right[max(at - 1, 0) : at + 1])
