"""The executable form of a query: the interface of a clause, and the boolean operators.

A clause selects from a set of candidates. An intersection runs its cheapest children first and passes the
survivors on, so an expensive child tests few documents. Each clause remembers its matches for scoring.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from enum import IntEnum
from operator import attrgetter
from typing import Final

from pyroaring import BitMap

from redoubt.data.work import Work
from redoubt.resp.replies import CommandError

CLAUSES_PER_STEP: Final = 16
# Thousands of broad terms would otherwise keep gigabytes of bitmaps.
KEPT_BYTES_MAX: Final = 256 << 20
_BITMAP_BYTES: Final = 512


class Cost(IntEnum):
    """The order in which an intersection runs its children."""

    LOOKUP = 0
    RANGE = 1
    SCAN = 2
    PER_DOCUMENT = 3


class Allowance:
    """The memory that the clauses of one query may still keep."""

    def __init__(self) -> None:
        self.left_bytes = KEPT_BYTES_MAX


class Clause(ABC):
    """A condition that is bound to an index, for one run of a query."""

    cost = Cost.LOOKUP
    weight = 1.0
    allowance: Allowance | None = None
    children: Sequence[Clause] = ()
    # Replaced, but never changed in place.
    matched = BitMap()

    def run(self, within: BitMap) -> Work[BitMap]:
        """Return the candidates that match, for reading, and update `matched` for these candidates.

        A rerun covers only the changed documents, so the earlier matches outside `within` must stay.
        """
        found = yield from self.select(within)
        self.matched = (self.matched - within) | found if self.matched else found
        self.account_for(found)
        return found

    def share(self, allowance: Allowance) -> None:
        """Let this clause and its descendants draw on one allowance."""
        self.allowance = allowance
        for child in self.children:
            child.share(allowance)

    def account_for(self, kept: BitMap) -> None:
        """Count a result toward the query's memory, or raise CommandError."""
        if self.allowance is not None:
            # A Roaring bitmap takes 2 bytes for each id if it is sparse, and 1 bit for each possible id if
            # dense.
            self.allowance.left_bytes -= _BITMAP_BYTES + (min(2 * len(kept), kept.max() // 8) if kept else 0)
            if self.allowance.left_bytes < 0:
                raise CommandError(
                    b"The query needs more than %d bytes to match. Use fewer terms" % KEPT_BYTES_MAX
                )

    @abstractmethod
    def select(self, within: BitMap) -> Work[BitMap]:
        """Return the candidates that match."""

    @abstractmethod
    def label(self) -> bytes:
        """Return the text for FT.EXPLAIN, without the children."""

    def lines(self) -> list[bytes]:
        """Return the lines for FT.EXPLAIN."""
        lines = self.label().split(b"\n")
        if self.children:
            lines = enclosed(lines[0], [line for child in self.children for line in child.lines()])
        if attributes := self.attributes():
            lines[-1] += b" => { %b }" % b" ".join(attributes)
        return lines

    def attributes(self) -> list[bytes]:
        """Return the attributes for FT.EXPLAIN."""
        return [] if self.weight == 1 else [b"$weight: %g;" % self.weight]

    def leaves(self) -> Iterator[Clause]:
        """Yield the clauses that have no children and are not negated."""
        if not self.children:
            yield self
        for child in self.children:
            yield from child.leaves()


def enclosed(label: bytes, lines: list[bytes]) -> list[bytes]:
    """Return indented lines in braces."""
    return [label + b"{", *[b"  " + line for line in lines], b"}"]


class Wildcard(Clause):
    """Matches all documents."""

    def select(self, within: BitMap) -> Work[BitMap]:
        yield from ()
        return within

    def label(self) -> bytes:
        return b"<WILDCARD>"


class Among(Clause):
    """Matches a known set of documents."""

    def __init__(self, ids: BitMap, label: bytes) -> None:
        self._ids = ids
        self._label = label

    def select(self, within: BitMap) -> Work[BitMap]:
        yield from ()
        return self._ids & within

    def label(self) -> bytes:
        return self._label


def nothing() -> Clause:
    """Return a clause that matches no document."""
    return Among(BitMap(), b"<empty>")


class Compound(Clause):
    """A clause with at least one child."""

    def __init__(self, children: Sequence[Clause], label: bytes) -> None:
        self.children = children
        self.cost = max(self.cost, *[child.cost for child in children])
        self._label = label

    def label(self) -> bytes:
        return self._label


class Intersection(Compound):
    """Matches if all children match."""

    def select(self, within: BitMap) -> Work[BitMap]:
        for count, child in enumerate(sorted(self.children, key=attrgetter("cost")), 1):
            within = yield from child.run(within)
            if not count % CLAUSES_PER_STEP:
                yield
        return within


class Union(Compound):
    """Matches if any child matches."""

    def select(self, within: BitMap) -> Work[BitMap]:
        found = BitMap()
        for count, child in enumerate(self.children, 1):
            found |= yield from child.run(within)
            if not count % CLAUSES_PER_STEP:
                yield
        return found


class Negation(Compound):
    """Matches if its child does not."""

    cost = Cost.SCAN

    def select(self, within: BitMap) -> Work[BitMap]:
        return within - (yield from self.children[0].run(within))

    def leaves(self) -> Iterator[Clause]:
        return iter(())


class Optional(Compound):
    """Matches all documents. Its child only adds to the score."""

    cost = Cost.PER_DOCUMENT

    def select(self, within: BitMap) -> Work[BitMap]:
        yield from self.children[0].run(within)
        return within
