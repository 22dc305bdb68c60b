"""NUMERIC and GEO fields: numbers in sorted order, and by document.

A range query reads the sorted numbers or tests its candidates, whichever is less work. A GEO field stores
the same 52-bit geohashes as GEOADD, and searches the same cells as GEOSEARCH.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable
from math import isnan, nan
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray
from pyroaring import BitMap

from redoubt.commands.arguments import number
from redoubt.data.algorithms.geohash import LATITUDE_MAX, LONGITUDE_MAX, Shape, cells_around
from redoubt.data.native.sorted_sets import geo_ops
from redoubt.data.work import Work
from redoubt.resp.replies import CommandError
from redoubt.search.index.columns import Column
from redoubt.search.index.field_index import VALUES_PER_STEP, FieldIndex
from redoubt.search.index.postings import as_array, blocks, gathered, pad
from redoubt.search.index.sorted_numbers import BLOCK_PAIRS_MAX, SortedNumbers
from redoubt.search.languages import shown
from redoubt.search.schema import Field

_CANDIDATES_PER_STEP: Final = 8192


class NumericIndex(FieldIndex):
    """The index of a NUMERIC field. `first_values` has NaN for a document without a value."""

    def __init__(self, field: Field, is_json: bool) -> None:
        super().__init__(field, is_json)
        self.first_values = array("d")
        self.order = SortedNumbers()
        self._multiple_values: Column[array[float]] = Column()

    def parse(self, values: list[Any]) -> list[float]:
        if self.is_json:
            return list(map(float, self._scalars(values, int, float)))
        try:
            return list(map(number, values))
        except CommandError:
            raise CommandError(b"Invalid numeric value: '%b'" % shown(values[0])) from None

    def store(self, document_id: int, values: list[float]) -> Work[None]:
        if document_id == len(self.first_values):
            self.first_values.append(nan)
        first = self.first_values[document_id]
        old = [] if isnan(first) else list(self._multiple_values.get(document_id) or [first])
        new = list(dict.fromkeys(values))
        self.first_values[document_id] = new[0] if new else nan
        if new == old or not self.field.is_indexed:
            return
        if len(new) == 1 and not old:
            self.order.add(new[0], document_id)
            return
        self._multiple_values.put(document_id, array("d", new) if len(new) > 1 else None)
        yield from _for_each(old, self.order.remove, document_id)
        yield from _for_each(new, self.order.add, document_id)

    def reserve(self, id_count: int) -> None:
        pad(self.first_values, id_count, nan)

    def stored_values(self, rows: NDArray[np.uint32], omitted: BitMap) -> list[Any]:
        if self._multiple_values:
            omitted.update(rows[[one is not None for one in self._multiple_values.many(rows)]].tolist())
        return [gathered(self.first_values, rows).tobytes(), *super().stored_values(rows, omitted)]

    def restore_values(self, ids: list[int], values: list[Any]) -> None:
        super().restore_values(ids, values[1:])
        rows, numbers = np.array(ids), np.frombuffer(values[0])
        np.frombuffer(self.first_values)[rows] = numbers
        if self.field.is_indexed:
            is_set = ~np.isnan(numbers)
            self.order.restore(numbers[is_set], rows[is_set])

    def merge_restored(self) -> Work[None]:
        return self.order.merge_restored()

    def between(self, low: float, high: float, within: BitMap) -> Work[BitMap]:
        """Return the candidates that have a value in a closed range."""
        found = BitMap()
        # Testing the candidates sees only first values, so it is wrong once a document has several.
        if len(within) < self.order.blocks_between(low, high) * BLOCK_PAIRS_MAX and not self._multiple_values:
            for block in blocks(within, _CANDIDATES_PER_STEP):
                values = gathered(self.first_values, block)
                found |= BitMap(array("I", as_array(block)[(low <= values) & (values <= high)].tobytes()))
                yield
            return found
        for count, (_, ids) in enumerate(self.order.between(low, high), 1):
            found.update(ids)
            if not count % 2:
                yield
        return found & within

    def sort_value(self, document_id: int) -> float | None:
        value = self.first_values[document_id]
        return None if isnan(value) else value

    def record_count(self) -> int:
        return self.order.count

    def size_bytes(self) -> int:
        return self.first_values.__sizeof__() + self.order.size_bytes() + self._multiple_values.size_bytes

    def free(self) -> Work[None]:
        yield from self.order.free()
        yield from self._multiple_values.free()


class GeoIndex(NumericIndex):
    """The index of a GEO field."""

    def parse(self, values: list[Any]) -> list[float]:
        return [_geohash(text) for text in self._scalars(values, bytes)]

    def inside(self, circle: Shape) -> Work[BitMap]:
        """Return the documents that have a point in a circle."""
        found = BitMap()
        area = circle.area()
        for first, past in dict.fromkeys(cell.scores() for cell in cells_around(circle)):
            for geohashes, ids in self.order.between(first, past - 1):
                hits: list[tuple[float, int]] = []
                area.collect(geohashes.tobytes(), 0, 0, hits)
                found.update([ids[rank] for _, rank in hits])
                yield
        return found


def checked_point(longitude: float, latitude: float) -> tuple[float, float]:
    """Return a point that has a geohash, or raise CommandError."""
    if abs(longitude) > LONGITUDE_MAX or abs(latitude) > LATITUDE_MAX:
        raise CommandError(b"Invalid geo coordinates: %g, %g" % (longitude, latitude))
    # The upper edges belong to the last cells of the grid.
    return min(longitude, LONGITUDE_MAX - 1e-9), min(latitude, LATITUDE_MAX - 1e-9)


def _geohash(text: bytes) -> float:
    error = b"Invalid geo string '%b': expected longitude,latitude" % shown(text)
    parts = text.replace(b",", b" ", 1).split(maxsplit=2)
    if len(parts) != 2:
        raise CommandError(error)
    return float(geo_ops.score_of(checked_point(number(parts[0], error), number(parts[1], error))))


def _for_each(values: list[float], change: Callable[[float, int], None], document_id: int) -> Work[None]:
    for count, value in enumerate(values, 1):
        change(value, document_id)
        if not count % VALUES_PER_STEP:
            yield
