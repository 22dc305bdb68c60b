"""The 52-bit geohashes that GEO commands store as sorted set scores.

Longitude and latitude are each bisected 26 times. Their bits are interleaved, with the longitude in the
higher bit of each pair. Points that share their first 2n bits lie in the same cell of a 2^n by 2^n grid, so a
search area maps to a few score ranges. `cells_around` selects the cells, and
`redoubt.data.native.sorted_sets.geo_ops` filters their points.

The arithmetic follows Redis operation by operation, so scores and distances match to the last bit.

Source: Redis `src/geohash.c` and `src/geohash_helper.c`, the haversine formula, and EPSG:3785 for the limits.
"""

from __future__ import annotations

from math import atan2, cos, pi, sin, sqrt
from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.data.native.sorted_sets.geo_ops import Area, distance, interleave

LONGITUDE_MAX: Final = 180.0
LATITUDE_MAX: Final = 85.05112878
STEPS_MAX: Final = 26
BITS_MAX: Final = 2 * STEPS_MAX

_EARTH_RADIUS_M: Final = 6372797.560856
_MERCATOR_MAX_M: Final = 20037726.37
# Caps the search distance. The cap covers the whole earth, and the trigonometry cannot handle infinity.
_FARTHEST_M: Final = 1e300
_RADIANS: Final = pi / 180.0
_interleave: Final = interleave

Point = tuple[float, float]  # longitude, latitude


@mypyc_attr(acyclic=True)
class Cell:
    """One cell of the grid of 2^steps by 2^steps."""

    def __init__(self, column: int, row: int, steps: int) -> None:
        self.column = column
        self.row = row
        self.steps = steps

    def neighbor(self, columns: int, rows: int) -> Cell:
        """Return a neighboring cell, wrapping around at the edges.

        A point exactly on the upper edge lies in a cell beyond the last. An axis with offset 0 is not
        wrapped.
        """
        mask = (1 << self.steps) - 1
        column = self.column + columns & mask if columns else self.column
        row = self.row + rows & mask if rows else self.row
        return Cell(column, row, self.steps)

    def scores(self) -> tuple[int, int]:
        """Return the half-open range of the scores in this cell."""
        bits = _interleave(self.row, self.column)
        shift = BITS_MAX - 2 * self.steps
        return bits << shift, bits + 1 << shift

    def west(self) -> float:
        """Return the lowest longitude."""
        return _edge(self.column, self.steps, LONGITUDE_MAX)

    def east(self) -> float:
        """Return the highest longitude."""
        return _edge(self.column + 1, self.steps, LONGITUDE_MAX)

    def south(self) -> float:
        """Return the lowest latitude."""
        return _edge(self.row, self.steps, LATITUDE_MAX)

    def north(self) -> float:
        """Return the highest latitude."""
        return _edge(self.row + 1, self.steps, LATITUDE_MAX)


def _edge(index: int, steps: int, most: float) -> float:
    return -most + (float(index) / float(1 << steps)) * (most - -most)


def _grid_index(coordinate: float, most: float, steps: int) -> int:
    return int((coordinate - -most) / (most - -most) * (1 << steps))


@mypyc_attr(acyclic=True)
class Shape:
    """A search area in units of `unit_m` meters: a circle, a box or a polygon.

    Only a circle has a radius from 0, and only a polygon has vertices.
    """

    def __init__(self) -> None:
        self.center: Point = (0.0, 0.0)
        self.unit_m = 1.0
        self.radius = -1.0
        self.width = 0.0
        self.height = 0.0
        self.vertices: list[Point] = []

    def make_polygon(self, vertices: list[Point]) -> None:
        """Set the vertices. As in Valkey, the center is their mean position on the globe."""
        x = y = z = 0.0
        for longitude, latitude in vertices:
            x += cos(latitude * _RADIANS) * cos(longitude * _RADIANS)
            y += cos(latitude * _RADIANS) * sin(longitude * _RADIANS)
            z += sin(latitude * _RADIANS)
        self.center = (atan2(y, x) / _RADIANS, atan2(z, sqrt(x * x + y * y)) / _RADIANS)
        self.vertices = vertices

    def area(self) -> Area:
        """Return the filter for the scores of the cells."""
        unit_m = self.unit_m
        radius_m = self.radius * unit_m if self.radius >= 0 else -1.0
        return Area(self.center, radius_m, self.width * unit_m, self.height * unit_m, self.vertices)

    def reach_m(self) -> float:
        """Return the distance from the center to the farthest point of the shape or its bounding box."""
        if self.vertices:
            west, south, east, north = self.bounds()
            corners = [(west, south), (west, north), (east, south), (east, north)]
            return max([distance(self.center, corner) for corner in corners])
        if self.radius >= 0:
            return self.radius * self.unit_m
        half_width, half_height = self.width / 2, self.height / 2
        return sqrt(half_width * half_width + half_height * half_height) * self.unit_m

    def bounds(self) -> tuple[float, float, float, float]:
        """Return the west, south, east and north edges of the bounding box."""
        if self.vertices:
            longitudes = [vertex[0] for vertex in self.vertices]
            latitudes = [vertex[1] for vertex in self.vertices]
            return min(longitudes), min(latitudes), max(longitudes), max(latitudes)
        longitude, latitude = self.center
        height = min(self.unit_m * (self.radius if self.radius >= 0 else self.height / 2), _FARTHEST_M)
        width = min(self.unit_m * (self.radius if self.radius >= 0 else self.width / 2), _FARTHEST_M)
        up = height / _EARTH_RADIUS_M / _RADIANS
        # A degree of longitude is shortest at the edge nearer to the pole.
        edge = latitude - up if latitude < 0 else latitude + up
        aside = width / _EARTH_RADIUS_M / cos(edge * _RADIANS) / _RADIANS
        return longitude - aside, latitude - up, longitude + aside, latitude + up


def _steps_for(reach_m: float, latitude: float) -> int:
    """Return the grid precision whose cells match the search radius. Use a coarser grid near the poles."""
    if reach_m == 0:
        return STEPS_MAX
    steps = 1
    while reach_m < _MERCATOR_MAX_M:
        reach_m *= 2
        steps += 1
    steps -= 2
    if latitude > 66 or latitude < -66:
        steps -= 1
        if latitude > 80 or latitude < -80:
            steps -= 1
    return min(max(steps, 1), STEPS_MAX)


def _cell_at(point: Point, steps: int) -> Cell:
    # The center of a polygon can be nearer to a pole than any valid point.
    latitude = min(max(point[1], -LATITUDE_MAX), LATITUDE_MAX)
    column = _grid_index(point[0], LONGITUDE_MAX, steps)
    return Cell(column, _grid_index(latitude, LATITUDE_MAX, steps), steps)


# Offsets to the east and north. Unsorted results expose this search order.
_NEIGHBOURS: Final = [(0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)]


def cells_around(shape: Shape) -> list[Cell]:
    """Return the cells that cover a shape, in Redis's order. Omit cells that the shape cannot reach."""
    west, south, east, north = shape.bounds()
    steps = _steps_for(shape.reach_m(), shape.center[1])
    center = _cell_at(shape.center, steps)
    is_short = (
        center.neighbor(0, 1).north() < north
        or center.neighbor(0, -1).south() > south
        or center.neighbor(1, 0).east() < east
        or center.neighbor(-1, 0).west() > west
    )
    if steps > 1 and is_short:
        steps -= 1
        center = _cell_at(shape.center, steps)
    cells = [center]
    for columns, rows in _NEIGHBOURS:
        if steps >= 2:
            if (rows < 0 and center.south() < south) or (rows > 0 and center.north() > north):
                continue
            if (columns < 0 and center.west() < west) or (columns > 0 and center.east() > east):
                continue
        cell = center.neighbor(columns, rows)
        # With a huge radius, neighbors coincide. Redis skips only the cell that it has just searched.
        before = cells[-1]
        if len(cells) == 1 or cell.column != before.column or cell.row != before.row:
            cells.append(cell)
    return cells
