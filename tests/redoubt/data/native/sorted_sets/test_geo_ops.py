"""The arithmetic of geospatial points, compared with its definitions and with the Python twin."""

from __future__ import annotations

import struct
from math import inf
from random import Random

from hypothesis import example, given
from hypothesis import strategies as st

from redoubt.data.algorithms.geohash import LATITUDE_MAX, LONGITUDE_MAX
from redoubt.data.native.sorted_sets import geo_ops
from tests.redoubt.twins import needs_kernels, twin_of

POINTS = st.tuples(st.floats(-LONGITUDE_MAX, LONGITUDE_MAX), st.floats(-LATITUDE_MAX, LATITUDE_MAX))
SIZES_M = st.sampled_from([0.0, 1.0, 3e4, 1e5, 2e5, 1e7, inf])


@given(POINTS)
def test_a_score_stands_for_a_point_within_half_a_metre(point: tuple[float, float]) -> None:
    found = geo_ops.point_of(float(geo_ops.score_of(point)))
    assert geo_ops.distance(point, found) < 0.6
    assert len(geo_ops.standard_text(found)) == 11


@given(st.integers(0, 2**26 - 1), st.integers(0, 2**26 - 1))
def test_the_bits_of_two_numbers_alternate(low: int, high: int) -> None:
    joined = f"{geo_ops.interleave(low, high):052b}"
    assert (joined[1::2], joined[0::2]) == (f"{low:026b}", f"{high:026b}")


@given(st.floats(-200, 200) | st.floats(allow_nan=False), st.sampled_from([1, 4, 17]))
@example(0.25, 1)
@example(0.75, 1)
@example(9.99996, 4)
@example(-1e-300, 17)
def test_decimals_are_rounded_exactly(value: float, decimals: int) -> None:
    assert geo_ops.decimal_text(value, decimals) == b"%.*f" % (decimals, value)


def test_a_concave_polygon_excludes_its_notch() -> None:
    area = geo_ops.Area((2.0, 2.0), -1.0, 0.0, 0.0, [(0, 0), (4, 0), (4, 4), (2, 1), (0, 4)])
    points = [(1.0, 1.0), (2.0, 3.0), (3.5, 2.0), (5.0, 1.0)]
    found: list[tuple[float, int]] = []
    area.collect(struct.pack("4d", *map(geo_ops.score_of, points)), 10, 0, found)
    assert [rank for _, rank in found] == [10, 12]


@needs_kernels
@given(POINTS, POINTS, st.floats(allow_nan=False), SIZES_M, SIZES_M, st.integers(0, 1 << 32))
def test_the_kernel_and_its_twin_agree_to_the_last_bit(
    center: tuple[float, float],
    other: tuple[float, float],
    score: float,
    one_m: float,
    other_m: float,
    seed: int,
) -> None:
    twin, random = twin_of(geo_ops), Random(seed)
    assert geo_ops.score_of(center) == twin.score_of(center)
    assert geo_ops.point_of(score) == twin.point_of(score)
    assert geo_ops.standard_text(center) == twin.standard_text(center)
    assert geo_ops.distance(center, other) == twin.distance(center, other)
    near = [
        (0.99 * center[0] + random.uniform(-1, 1), 0.98 * center[1] + random.uniform(-1, 1))
        for _ in range(30)
    ]
    scores = struct.pack("32d", score, *map(twin.score_of, [center, *near]))
    limit = random.choice([0, 0, 3])
    for shape in ((one_m, 0.0, 0.0, []), (-1.0, one_m, other_m, []), (-1.0, 0.0, 0.0, near[:6])):
        found, expected = list[tuple[float, int]](), list[tuple[float, int]]()
        geo_ops.Area(center, *shape).collect(scores, 5, limit, found)
        twin.Area(center, *shape).collect(scores, 5, limit, expected)
        assert found == expected
