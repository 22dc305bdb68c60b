"""The arithmetic of single geospatial points: geohashes, distances, and tests against a search area.

`redoubt.data.algorithms.geohash` describes the scores and selects the ranges to search. A point is a
longitude and a latitude in degrees. The results match those of Redis to the last bit.
"""

from __future__ import annotations

from math import asin, cos, fabs, pi, sin, sqrt
from typing import Final

_LONGITUDE_MAX: Final = 180.0
_LATITUDE_MAX: Final = 85.05112878
# Standard geohash strings use a grid that extends to the poles.
_STANDARD_LATITUDE_MAX: Final = 90.0
_CELLS_PER_AXIS: Final = 1 << 26
_SCORE_BITS: Final = 52
_EARTH_RADIUS_M: Final = 6372797.560856
_RADIANS: Final = pi / 180.0
_ALPHABET: Final = b"0123456789bcdefghjkmnpqrstuvwxyz"
_WORD: Final = (1 << 64) - 1


def interleave(low: int, high: int) -> int:
    """Interleave the bits of two 32-bit numbers. `high` takes the higher bit of each pair."""
    return _spread(low) | _spread(high) << 1


def _spread(number: int) -> int:
    number = (number | number << 16) & 0x0000FFFF0000FFFF
    number = (number | number << 8) & 0x00FF00FF00FF00FF
    number = (number | number << 4) & 0x0F0F0F0F0F0F0F0F
    number = (number | number << 2) & 0x3333333333333333
    return (number | number << 1) & 0x5555555555555555


def _even_bits(number: int) -> int:
    """Extract the 32 even-numbered bits. This reverses `interleave`."""
    number &= 0x5555555555555555
    number = (number | number >> 1) & 0x3333333333333333
    number = (number | number >> 2) & 0x0F0F0F0F0F0F0F0F
    number = (number | number >> 4) & 0x00FF00FF00FF00FF
    number = (number | number >> 8) & 0x0000FFFF0000FFFF
    return (number | number >> 16) & 0x00000000FFFFFFFF


def score_of(point: tuple[float, float]) -> int:
    """Return the score of a point, which must be within the coordinate limits."""
    return interleave(_index(point[1], _LATITUDE_MAX), _index(point[0], _LONGITUDE_MAX))


def _index(coordinate: float, most: float) -> int:
    return int((coordinate + most) / (2 * most) * _CELLS_PER_AXIS)


def point_of(score: float) -> tuple[float, float]:
    """Return the center of the smallest cell that a score identifies."""
    bits = int(score) & _WORD if -(2.0**63) <= score < 2.0**63 else 1 << 63
    return _coordinate(_even_bits(bits >> 1), _LONGITUDE_MAX), _coordinate(_even_bits(bits), _LATITUDE_MAX)


def _coordinate(index: int, most: float) -> float:
    """Return the midpoint of a cell's two edges, rounded as in Redis."""
    low = -most + index / _CELLS_PER_AXIS * (2 * most)
    high = -most + (index + 1) / _CELLS_PER_AXIS * (2 * most)
    return min(max((low + high) / 2, -most), most)


def standard_text(point: tuple[float, float]) -> bytes:
    """Return the standard 11-character geohash. No bits remain for the last character, which is always 0."""
    bits = interleave(_index(point[1], _STANDARD_LATITUDE_MAX), _index(point[0], _LONGITUDE_MAX))
    return bytes([_ALPHABET[bits >> shift & 31] for shift in range(_SCORE_BITS - 5, 0, -5)]) + b"0"


def decimal_text(value: float, decimals: int) -> bytes:
    """Format a distance or a coordinate with a fixed number of decimals."""
    return b"%.*f" % (decimals, value)


def _latitude_distance(one: float, other: float) -> float:
    return _EARTH_RADIUS_M * fabs(other * _RADIANS - one * _RADIANS)


def distance(one: tuple[float, float], other: tuple[float, float]) -> float:
    """Return the great-circle distance in meters."""
    half = sin((other[0] * _RADIANS - one[0] * _RADIANS) / 2)
    if half == 0.0:
        return _latitude_distance(one[1], other[1])
    one_latitude = one[1] * _RADIANS
    other_latitude = other[1] * _RADIANS
    across = sin((other_latitude - one_latitude) / 2)
    chord = across * across + cos(one_latitude) * cos(other_latitude) * half * half
    return 2.0 * _EARTH_RADIUS_M * asin(min(sqrt(chord), 1.0))


class Area:
    """A circle, a box or a polygon, which selects the scores whose points are inside.

    Only a circle has a radius from 0, and only a polygon has vertices.
    """

    def __init__(
        self,
        center: tuple[float, float],
        radius_m: float,
        width_m: float,
        height_m: float,
        vertices: list[tuple[float, float]],
    ) -> None:
        self._center = center
        self._radius_m = radius_m
        self._width_m = width_m
        self._height_m = height_m
        self._vertices = vertices

    def collect(self, scores: bytes, first_rank: int, limit: int, found: list[tuple[float, int]]) -> None:
        """Append the distance from the center and the rank of each score that is inside.

        `scores` is an array of C doubles. Stop when `found` has `limit` items, unless `limit` is 0.
        """
        for rank, score in enumerate(memoryview(scores).cast("d"), first_rank):
            point = point_of(score)
            if self._contains(point):
                found.append((distance(self._center, point), rank))
                if len(found) == limit:
                    return

    def _contains(self, point: tuple[float, float]) -> bool:
        if self._vertices:
            return self._is_in_polygon(point)
        if self._radius_m >= 0:
            return distance(self._center, point) <= self._radius_m
        if _latitude_distance(point[1], self._center[1]) > self._height_m / 2:
            return False
        return distance(point, (self._center[0], point[1])) <= self._width_m / 2

    def _is_in_polygon(self, point: tuple[float, float]) -> bool:
        """Count the edges that a ray to the east crosses (the even-odd rule), on a flat map."""
        is_inside = False
        other = self._vertices[-1]
        for one in self._vertices:
            if (one[1] > point[1]) != (other[1] > point[1]):
                crossing = (other[0] - one[0]) * (point[1] - one[1]) / (other[1] - one[1]) + one[0]
                is_inside ^= point[0] < crossing
            other = one
        return is_inside
