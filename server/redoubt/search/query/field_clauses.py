"""The clauses for TAG, NUMERIC and GEO fields.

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
from redoubt.search.index.postings import as_bitmap
from redoubt.search.index.tag_index import TagIndex
from redoubt.search.languages import shown
from redoubt.search.query.clauses import Clause, Cost
from redoubt.search.query.patterns import Pattern
from redoubt.search.query.syntax import Bound, Circle, Operand, Parameter, Parameters, Range, value_of

_METERS: Final = {b"m": 1.0, b"km": 1000.0, b"mi": 1609.34, b"ft": 0.3048}
# A circle of this radius covers the globe.
_RADIUS_M_MAX: Final = 21_000_000


class Tag(Clause):
    """One tag, or the tags that match a pattern. `document_count` ignores the candidates."""

    def __init__(self, field: TagIndex, tag: bytes | Pattern) -> None:
        self._field = field
        self._tag = tag
        self.cost = Cost.LOOKUP if isinstance(tag, bytes) else Cost.SCAN
        self.document_count = 0

    def select(self, within: BitMap) -> Work[BitMap]:
        if isinstance(self._tag, bytes):
            found = as_bitmap(self._field.tags.get(self._tag))
        else:
            found = BitMap()
            for block in self._tag.scan(self._field.tags):
                for postings in block:
                    found |= as_bitmap(postings)
                yield
        self.document_count = len(found)
        return found & within

    def label(self) -> bytes:
        return self._tag or b'""' if isinstance(self._tag, bytes) else self._tag.label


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
