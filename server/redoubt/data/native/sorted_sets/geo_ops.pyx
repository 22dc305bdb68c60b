# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False, auto_pickle=False
"""The compiled version of `geo_ops.py`, which documents the interface."""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.math cimport M_PI, asin, cos, fabs, frexp, ldexp, signbit, sin, sqrt
from libc.stdint cimport INT64_MIN, int64_t, uint64_t
from libc.string cimport memcpy

from redoubt.resp.wire cimport write_decimal

cdef extern from *:
    """
    /* A fused multiply-add would round differently from the twin. */
    #if defined(__clang__)
    #pragma STDC FP_CONTRACT OFF
    #elif defined(__FP_FAST_FMA)
    #pragma GCC optimize("fp-contract=off")
    #endif
    #define LONGITUDE_MAX 180.0
    #define LATITUDE_MAX 85.05112878
    #define EARTH_RADIUS_M 6372797.560856
    #define RADIANS (M_PI / 180.0)
    #define CELLS_PER_AXIS 67108864.0
    """
    const double LONGITUDE_MAX, LATITUDE_MAX, EARTH_RADIUS_M, RADIANS, CELLS_PER_AXIS
    ctypedef unsigned long long uint128 "unsigned __int128"

ctypedef (double, double) Point

cdef enum:
    DECIMALS_MAX = 17

cdef const char *ALPHABET = b"0123456789bcdefghjkmnpqrstuvwxyz"


cdef inline uint64_t _spread(uint64_t number) noexcept:
    number = (number | number << 16) & 0x0000FFFF0000FFFFULL
    number = (number | number << 8) & 0x00FF00FF00FF00FFULL
    number = (number | number << 4) & 0x0F0F0F0F0F0F0F0FULL
    number = (number | number << 2) & 0x3333333333333333ULL
    return (number | number << 1) & 0x5555555555555555ULL


cdef inline uint64_t _even_bits(uint64_t number) noexcept:
    number &= 0x5555555555555555ULL
    number = (number | number >> 1) & 0x3333333333333333ULL
    number = (number | number >> 2) & 0x0F0F0F0F0F0F0F0FULL
    number = (number | number >> 4) & 0x00FF00FF00FF00FFULL
    number = (number | number >> 8) & 0x0000FFFF0000FFFFULL
    return (number | number >> 16) & 0x00000000FFFFFFFFULL


def interleave(uint64_t low, uint64_t high):
    return _spread(low) | _spread(high) << 1


cdef inline uint64_t _encode(Point point, double latitude_max) noexcept:
    cdef int64_t row = <int64_t>((point[1] + latitude_max) / (2 * latitude_max) * CELLS_PER_AXIS)
    cdef int64_t column = <int64_t>((point[0] + LONGITUDE_MAX) / (2 * LONGITUDE_MAX) * CELLS_PER_AXIS)
    return _spread(row) | _spread(column) << 1


def score_of(Point point):
    return _encode(point, LATITUDE_MAX)


cdef inline uint64_t _bits_of(double score) noexcept:
    return <int64_t>score if <double>INT64_MIN <= score < -<double>INT64_MIN else INT64_MIN


cdef inline double _coordinate(uint64_t bits, double most) noexcept:
    cdef double index = <int64_t>_even_bits(bits)
    cdef double low = -most + index / CELLS_PER_AXIS * (2 * most)
    cdef double high = -most + (index + 1) / CELLS_PER_AXIS * (2 * most)
    return min(max((low + high) / 2, -most), most)


def point_of(double score):
    return _coordinate(_bits_of(score) >> 1, LONGITUDE_MAX), _coordinate(_bits_of(score), LATITUDE_MAX)


def standard_text(Point point):
    cdef uint64_t bits = _encode(point, 90.0)
    cdef char text[11]
    cdef int at
    for at in range(10):
        text[at] = ALPHABET[bits >> (47 - 5 * at) & 31]
    text[10] = c"0"
    return PyBytes_FromStringAndSize(text, 11)


cdef inline double _latitude_distance(double one, double other) noexcept:
    return EARTH_RADIUS_M * fabs(other * RADIANS - one * RADIANS)


cdef inline double _distance(Point one, double one_cosine, Point other, double other_cosine) noexcept:
    # The cosines are those of the latitudes.
    cdef double half = sin((other[0] * RADIANS - one[0] * RADIANS) / 2)
    if half == 0.0:
        return _latitude_distance(one[1], other[1])
    cdef double across = 0.0 if one[1] == other[1] else sin((other[1] * RADIANS - one[1] * RADIANS) / 2)
    cdef double chord = across * across + one_cosine * other_cosine * half * half
    return 2.0 * EARTH_RADIUS_M * asin(min(sqrt(chord), 1.0))


def distance(Point one, Point other):
    return _distance(one, cos(one[1] * RADIANS), other, cos(other[1] * RADIANS))


def decimal_text(double value, int decimals):
    cdef char text[48]
    cdef uint64_t scale = 1, digits = 0
    cdef int exponent, shift
    cdef uint128 scaled, half, rest
    if not (fabs(value) < 1e15 and 1 <= decimals <= DECIMALS_MAX):
        return ("%.*f" % (decimals, value)).encode()
    for _ in range(decimals):
        scale *= 10
    # The fraction is an integer of 53 bits times 2^-shift. Scale it exactly, and round half to even.
    cdef int64_t whole = <int64_t>fabs(value)
    cdef double mantissa = frexp(fabs(value) - whole, &exponent)
    shift = 53 - exponent
    if shift < 128:
        scaled = <uint128><uint64_t>ldexp(mantissa, 53) * scale
        half = <uint128>1 << (shift - 1)
        digits = scaled >> shift
        rest = scaled & (2 * half - 1)
        digits += rest > half or (rest == half and digits & 1 == 1)
    text[0] = c"-"
    cdef char *point = write_decimal(text + (signbit(value) != 0), whole + (digits == scale))
    # The leading 1 preserves the zeros that follow it, and then becomes the decimal point.
    cdef char *end = write_decimal(point, scale + digits % scale)
    point[0] = c"."
    return PyBytes_FromStringAndSize(text, end - text)


@cython.final
cdef class Area:
    """A circle, a box or a polygon, which selects the scores whose points are inside."""

    cdef Point center
    cdef double cosine, radius_m, half_width_m, half_height_m
    # The longitude and the latitude of each vertex, as C doubles.
    cdef bytes vertices
    cdef Py_ssize_t vertex_count

    def __init__(self, Point center, double radius_m, double width_m, double height_m, list vertices):
        cdef Point vertex
        cdef Py_ssize_t index
        self.center = center
        self.cosine = cos(center[1] * RADIANS)
        self.radius_m = radius_m
        self.half_width_m = width_m / 2
        # Latitude alone excludes most points cheaply. The margin exceeds any rounding of a distance.
        self.half_height_m = radius_m * 1.000001 + 1 if radius_m >= 0 else height_m / 2
        self.vertices = PyBytes_FromStringAndSize(NULL, len(vertices) * sizeof(Point))
        self.vertex_count = len(vertices)
        for index in range(self.vertex_count):
            vertex = vertices[index]
            (<Point *>PyBytes_AS_STRING(self.vertices))[index] = vertex

    cdef bint is_in_polygon(self, Point point) noexcept:
        cdef Point *vertices = <Point *>PyBytes_AS_STRING(self.vertices)
        cdef Point one, other = vertices[self.vertex_count - 1]
        cdef bint is_inside = False
        cdef double crossing
        cdef Py_ssize_t index
        for index in range(self.vertex_count):
            one = vertices[index]
            if (one[1] > point[1]) != (other[1] > point[1]):
                crossing = (other[0] - one[0]) * (point[1] - one[1]) / (other[1] - one[1]) + one[0]
                is_inside ^= point[0] < crossing
            other = one
        return is_inside

    cdef inline double distance_within(self, uint64_t bits) noexcept:
        cdef double latitude = _coordinate(bits, LATITUDE_MAX)
        if not self.vertex_count and _latitude_distance(latitude, self.center[1]) > self.half_height_m:
            return -1
        cdef Point point = (_coordinate(bits >> 1, LONGITUDE_MAX), latitude)
        if self.vertex_count and not self.is_in_polygon(point):
            return -1
        cdef double cosine = cos(latitude * RADIANS)
        if not self.vertex_count and self.radius_m < 0:
            if _distance(point, cosine, (self.center[0], latitude), cosine) > self.half_width_m:
                return -1
        cdef double found = _distance(self.center, self.cosine, point, cosine)
        return -1 if 0 <= self.radius_m < found else found

    def collect(self, bytes scores not None, Py_ssize_t first_rank, Py_ssize_t limit, list found not None):
        cdef Py_ssize_t index
        cdef double score, distance_m
        for index in range(len(scores) // <Py_ssize_t>sizeof(double)):
            memcpy(&score, PyBytes_AS_STRING(scores) + index * sizeof(double), sizeof(double))
            distance_m = self.distance_within(_bits_of(score))
            if distance_m >= 0:
                found.append((distance_m, first_rank + index))
                if len(found) == limit:
                    return
