"""The clauses for TAG, NUMERIC, GEO and GEOSHAPE fields.

Each constructor validates its operands, so FT.EXPLAIN reports the same errors as a search.
"""

from __future__ import annotations

from math import inf, nextafter
from typing import Final

from pyroaring import BitMap

from redoubt.commands.arguments import loose_number
from redoubt.data.algorithms.geohash import Shape
from redoubt.data.work import Work
from redoubt.resp.replies import CommandError
from redoubt.search.index.numeric_index import GeoIndex, NumericIndex, checked_point
from redoubt.search.index.postings import as_bitmap, contains
from redoubt.search.index.shape_index import ShapeIndex
from redoubt.search.index.tag_index import TagIndex
from redoubt.search.languages import shown
from redoubt.search.query.clauses import CLAUSES_PER_STEP, Clause, Cost, enclosed
from redoubt.search.query.patterns import Pattern
from redoubt.search.query.syntax import Bound, Circle, Operand, Parameter, Parameters, Range, value_of

_METERS: Final = {b"m": 1.0, b"km": 1000.0, b"mi": 1609.34, b"ft": 0.3048}
# A circle of this radius covers the globe.
_RADIUS_M_MAX: Final = 21_000_000


class AnyTag(Clause):
    """The documents that have one of some tags, or a tag that matches one of some patterns."""

    def __init__(self, field: TagIndex, tags: list[bytes], patterns: list[Pattern]) -> None:
        self._field = field
        self._tags = tags
        self._patterns = patterns

    def select(self, within: BitMap) -> Work[BitMap]:
        found = BitMap()
        for count, tag in enumerate(self._tags, 1):
            found |= as_bitmap(self._field.tags.get(tag)) & within
            if not count % CLAUSES_PER_STEP:
                yield
        for pattern in self._patterns:
            for block in pattern.scan(self._field.tags):
                for postings in block:
                    found |= as_bitmap(postings) & within
                yield
        return found

    def tags_of(self, document_id: int) -> list[bytes]:
        """Return the literal tags of the query that a document has."""
        return [tag for tag in self._tags if contains(self._field.tags.get(tag), document_id)]

    def label(self) -> bytes:
        lines = [tag or b'""' for tag in self._tags] + [pattern.label for pattern in self._patterns]
        return b"\n".join(enclosed(b"TAG:@%b " % self._field.field.name, lines))


class NumericRange(Clause):
    """The documents that have a number in a range."""

    def __init__(self, field: NumericIndex, node: Range, parameters: Parameters) -> None:
        self._field = field
        self._low, self._excludes_low = _bound(node.low, parameters)
        self._high, self._excludes_high = _bound(node.high, parameters)
        self.cost = Cost.RANGE if field.order.blocks_between(self._low, self._high) > 1 else Cost.LOOKUP

    def select(self, within: BitMap) -> Work[BitMap]:
        if self._low == self._high and (self._excludes_low or self._excludes_high):
            return BitMap()
        low = nextafter(self._low, inf) if self._excludes_low else self._low
        high = nextafter(self._high, -inf) if self._excludes_high else self._high
        return (yield from self._field.between(low, high, within))

    def label(self) -> bytes:
        low = b"%f %b" % (self._low, b"<" if self._excludes_low else b"<=")
        high = b"%b %f" % (b"<" if self._excludes_high else b"<=", self._high)
        return b"NUMERIC {%b @%b %b}" % (low, self._field.field.name, high)


class GeoRadius(Clause):
    """The documents that have a point in a circle."""

    cost = Cost.RANGE

    def __init__(self, field: GeoIndex, node: Circle, parameters: Parameters) -> None:
        self._field = field
        self._center = checked_point(
            number_of(node.longitude, parameters), number_of(node.latitude, parameters)
        )
        self._radius = number_of(node.radius, parameters)
        self._unit = value_of(node.unit, parameters).lower()
        if self._unit not in _METERS:
            raise CommandError(b"Invalid GeoFilter unit `%b`: expected m, km, mi or ft" % shown(self._unit))
        if self._radius <= 0:
            raise CommandError(b"Invalid GeoFilter radius: expected a positive number")

    def select(self, within: BitMap) -> Work[BitMap]:
        circle = Shape()
        circle.center = self._center
        circle.radius = float(min(self._radius * _METERS[self._unit], _RADIUS_M_MAX))
        return (yield from self._field.inside(circle)) & within

    def label(self) -> bytes:
        return b"GEO %b:{%f,%f --> %f %b}" % (self._field.field.name, *self._center, self._radius, self._unit)


class ShapeRelation(Clause):
    """The documents whose shapes have a relation to a given shape."""

    cost = Cost.PER_DOCUMENT

    def __init__(self, field: ShapeIndex, relation: bytes, text: bytes) -> None:
        self._field = field
        self._relation = relation
        self._text = text
        self._shape = field.shape_of(text)

    def select(self, within: BitMap) -> Work[BitMap]:
        return self._field.related(self._relation, self._shape, within)

    def label(self) -> bytes:
        return b"GEOSHAPE{%b %b}" % (self._relation, self._text)


def number_of(operand: Operand, parameters: Parameters, ignored_prefix: bytes = b"") -> float:
    """Return a literal or a parameter as a number, which can be infinite."""
    if isinstance(operand, bytes):
        return float(operand)
    text = value_of(operand, parameters)
    error = b"Invalid numeric value (%b) for parameter `%b`" % (shown(text), shown(operand.name))
    if not (digits := text.removeprefix(ignored_prefix)):
        raise CommandError(error)
    value = loose_number(digits, error)
    return -value if operand.is_negated else value


def _bound(bound: Bound, parameters: Parameters) -> tuple[float, bool]:
    """Return the number, and whether the query or the parameter's value excludes it."""
    is_marked = isinstance(bound.value, Parameter) and value_of(bound.value, parameters).startswith(b"(")
    return number_of(bound.value, parameters, b"("), bound.is_exclusive or is_marked
