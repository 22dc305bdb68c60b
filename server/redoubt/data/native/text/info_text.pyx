# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `info_text.py`, which documents the interface."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from cpython.long cimport PyLong_AsLongLongAndOverflow, PyLong_CheckExact
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from cpython.unicode cimport PyUnicode_CheckExact, PyUnicode_DATA, PyUnicode_DecodeASCII, PyUnicode_GET_LENGTH
from libc.math cimport fabs, signbit
from libc.stdint cimport int64_t
from libc.string cimport memmove

from redoubt.resp.wire cimport HEADER_BYTES_MAX, put_line_end, write_decimal

cdef extern from "Python.h":
    bint PyUnicode_IS_COMPACT_ASCII(object text)

cdef enum:
    # Enough for the default sections.
    GROWTH_BYTES = 8192
    PLACES_MAX = 6

# Below this limit, a product is off by less than 0.01. That matters only close to a tie.
cdef double SCALED_MAX = 1e14
cdef double ROUNDING_MAX = 0.49


cdef struct Text:
    char *data
    size_t used
    size_t size


def joined_fields(list parts not None):
    cdef Text text = Text(NULL, 0, 0)
    try:
        for part in parts:
            if isinstance(part, str):
                _append(&text, part)
                continue
            for name, value in part:
                _append(&text, name)
                _room(&text, 1)[0] = c":"
                text.used += 1
                _append(&text, value)
                put_line_end(_room(&text, 2))
                text.used += 2
        return PyBytes_FromStringAndSize(text.data, text.used)
    finally:
        PyMem_Free(text.data)


def fixed_point(double number, int places):
    cdef char digits[HEADER_BYTES_MAX]
    cdef char *point
    cdef char *end
    cdef int64_t rounded, scale = 1
    for _ in range(min(places, <int>PLACES_MAX)):
        scale *= 10
    if 0 < places <= PLACES_MAX and not signbit(number) and number * scale < SCALED_MAX:
        rounded = <int64_t>(number * scale + 0.5)
        if fabs(number * scale - rounded) < ROUNDING_MAX:
            point = write_decimal(digits, rounded // scale)
            # Adding the scale keeps the leading zeros. The point then replaces the scale's 1.
            end = write_decimal(point, scale + rounded % scale)
            point[0] = c"."
            return PyUnicode_DecodeASCII(digits, end - digits, NULL)
    return format(number, f".{places}f")


cdef inline int _append(Text *text, object value) except -1:
    cdef int overflow = 0
    cdef int64_t number
    cdef char *at
    if PyUnicode_CheckExact(value) and PyUnicode_IS_COMPACT_ASCII(value):
        return _copy(text, PyUnicode_DATA(value), PyUnicode_GET_LENGTH(value))
    if PyLong_CheckExact(value):
        number = PyLong_AsLongLongAndOverflow(value, &overflow)
        if not overflow:
            at = _room(text, HEADER_BYTES_MAX)
            text.used += write_decimal(at, number) - at
            return 0
    encoded = format(value).encode("utf-8", "surrogateescape")
    return _copy(text, PyBytes_AS_STRING(encoded), len(encoded))


cdef inline int _copy(Text *text, const void *source, size_t length) except -1:
    memmove(_room(text, length), source, length)
    text.used += length
    return 0


cdef inline char *_room(Text *text, size_t length) except NULL:
    # Return the end of the text, with space for `length` more bytes.
    cdef size_t size
    cdef char *data
    if text.used + length >= text.size:
        size = 2 * text.size + length + GROWTH_BYTES
        data = <char *>PyMem_Realloc(text.data, size)
        if data == NULL:
            raise MemoryError
        text.data, text.size = data, size
    return text.data + text.used
