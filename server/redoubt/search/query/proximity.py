"""The clauses for phrases, SLOP and INORDER.

The slop of a match is the number of other words between its first and its last term. A child without
positions, such as a tag or an optional term that is absent, does not take part.
"""

from __future__ import annotations

from collections.abc import Sequence

from pyroaring import BitMap

from redoubt.data.work import Work
from redoubt.search.index.text_index import Corpus
from redoubt.search.query.clauses import Clause, Cost, Intersection
from redoubt.search.query.positions import Locator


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
        found = yield from super().select(within)
        return (
            yield from Locator(self._corpus, self.children).close_ids(found, self._slop, self._is_ordered)
        )

    def attributes(self) -> list[bytes]:
        slop = [b"$slop: %d;" % self._slop] if self._slop >= 0 else []
        return [*super().attributes(), *slop, b"$inorder: %b;" % (b"true" if self._is_ordered else b"false")]


class Phrase(Proximity):
    """A quoted phrase, whose slop and order are fixed."""

    def attributes(self) -> list[bytes]:
        return Clause.attributes(self)
