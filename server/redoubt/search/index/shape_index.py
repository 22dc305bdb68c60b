"""GEOSHAPE fields: points and polygons in a plane, written as well-known text (WKT).

A query compares the bounding boxes of all candidates with numpy. Only where the boxes overlap does shapely
compare the shapes.
"""

from __future__ import annotations

import re
from array import array
from math import nan
from typing import Any, Final

import numpy as np
from pyroaring import BitMap

from redoubt.data.work import Work
from redoubt.resp.replies import CommandError
from redoubt.search.index.columns import Column
from redoubt.search.index.field_index import FieldIndex
from redoubt.search.index.optional_libraries import library
from redoubt.search.index.postings import as_array, blocks, gathered, pad
from redoubt.search.languages import shown
from redoubt.search.schema import Field

# Validating or comparing one shape cannot pause.
SHAPE_BYTES_MAX: Final = 1 << 18
# Products of coordinates must not overflow.
COORDINATE_MAX: Final = 1e100
_BOXES_PER_STEP: Final = 4096
_WKT: Final = re.compile(rb"\s*(?:POINT|POLYGON)\s*\([-+\deE.,()\s]+", re.IGNORECASE)


class ShapeIndex(FieldIndex):
    """The index of a GEOSHAPE field."""

    def __init__(self, field: Field, is_json: bool) -> None:
        super().__init__(field, is_json)
        self._shapely = library("shapely")
        self._ids = BitMap()
        self._shapes: Column[bytes] = Column()
        # The left, bottom, right and top edges of the bounding boxes.
        self._edges = [array("d") for _ in range(4)]

    def shape_of(self, text: bytes) -> Any:
        """Parse a valid point or polygon, or raise CommandError."""
        if len(text) > SHAPE_BYTES_MAX:
            raise CommandError(b"A shape is longer than %d bytes" % SHAPE_BYTES_MAX)
        with np.errstate(all="ignore"):
            shape = self._shapely.from_wkt(text.decode(), "ignore") if _WKT.fullmatch(text) else None
            if (
                shape is None
                or shape.has_z
                or max(map(abs, shape.bounds)) > COORDINATE_MAX
                or not shape.is_valid
            ):
                raise CommandError(b"Invalid geometry '%b': expected a valid POINT or POLYGON" % shown(text))
        return shape

    def parse(self, values: list[Any]) -> list[Any]:
        if len(texts := self._scalars(values, bytes)) > 1:
            raise CommandError(b"GEOSHAPE field `%b` has more than one value" % shown(self.field.name))
        return list(map(self.shape_of, texts))

    def store(self, document_id: int, values: list[Any]) -> Work[None]:
        yield from ()
        (self._ids.add if values else self._ids.discard)(document_id)
        self._shapes.put(document_id, values[0].wkb if values else None)
        for column, edge in zip(self._edges, values[0].bounds if values else [nan] * 4, strict=True):
            column[document_id : document_id + 1] = array("d", [edge])

    def reserve(self, id_count: int) -> None:
        for column in self._edges:
            pad(column, id_count, nan)

    def related(self, relation: bytes, other: Any, within: BitMap) -> Work[BitMap]:
        """Return the candidates whose shapes have a relation, such as WITHIN, to another shape."""
        if relation == b"DISJOINT":
            return (within & self._ids) - (yield from self.related(b"INTERSECTS", other, within))
        holds = getattr(self._shapely, relation.decode().lower())
        x_min, y_min, x_max, y_max = other.bounds
        found = BitMap()
        for block in blocks(within & self._ids, _BOXES_PER_STEP):
            left, bottom, right, top = (gathered(column, block) for column in self._edges)
            overlaps = (left <= x_max) & (right >= x_min) & (bottom <= y_max) & (top >= y_min)
            for document_id in as_array(block)[overlaps].tolist():
                if holds(self._shapely.from_wkb(self._shapes.get(document_id)), other):
                    found.add(document_id)
                yield
            yield
        return found

    def record_count(self) -> int:
        return len(self._ids)

    def size_bytes(self) -> int:
        return self._shapes.size_bytes + sum(column.__sizeof__() for column in self._edges)

    def columns(self) -> list[Column[Any]]:
        return [*super().columns(), self._shapes]

    def free(self) -> Work[None]:
        return self._shapes.free()
