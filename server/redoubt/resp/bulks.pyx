# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `bulks.py`, which documents the interface."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_CheckExact, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.long cimport PyLong_AsLongLongAndOverflow
from libc.string cimport memcpy

from redoubt.resp.pieces cimport clear_pieces
from redoubt.resp.wire cimport DOUBLE_BYTES_MAX, HEADER_BYTES_MAX, put_integer, write_decimal, write_double


def decimal(number):
    cdef char text[HEADER_BYTES_MAX]
    cdef int overflow = 0
    cdef char *end = write_decimal(text, PyLong_AsLongLongAndOverflow(number, &overflow))
    return b"%d" % number if overflow else PyBytes_FromStringAndSize(text, end - text)


def integer_line(number):
    cdef char line[HEADER_BYTES_MAX]
    cdef int overflow = 0
    cdef char *end = put_integer(line, PyLong_AsLongLongAndOverflow(number, &overflow))
    return b":%d\r\n" % number if overflow else PyBytes_FromStringAndSize(line, end - line)


def shortest(double value):
    cdef char text[DOUBLE_BYTES_MAX]
    return PyBytes_FromStringAndSize(text, write_double(text, value) - text)


cdef bytes _joined(list pieces):
    cdef Py_ssize_t size = 0
    cdef char *at
    for piece in pieces:
        if not PyBytes_CheckExact(piece):
            return b"".join(pieces)
        size += PyBytes_GET_SIZE(piece)
    if len(pieces) == 1:
        return pieces[0]
    result = PyBytes_FromStringAndSize(NULL, size)
    at = PyBytes_AS_STRING(result)
    for piece in pieces:
        memcpy(at, PyBytes_AS_STRING(piece), PyBytes_GET_SIZE(piece))
        at += PyBytes_GET_SIZE(piece)
    return result


def take_joined(list pieces not None):
    cdef bytes joined = _joined(pieces)
    clear_pieces(pieces)
    return joined
