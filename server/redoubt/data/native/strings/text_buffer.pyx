# cython: language_level=3, binding=False, always_allow_keywords=False
"""The compiled version of `text_buffer.py`, which documents the interface."""

from cpython.bytearray cimport PyByteArray_AS_STRING
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from cpython.pyport cimport PY_SSIZE_T_MAX
from libc.string cimport memmove, memset

cdef extern from "Python.h":
    int PyByteArray_Resize(object buffer, Py_ssize_t length) except -1


def write_range(bytearray buffer not None, Py_ssize_t offset, bytes patch not None):
    cdef Py_ssize_t length = len(buffer)
    if not 0 <= offset <= PY_SSIZE_T_MAX - len(patch):
        raise IndexError(offset)
    if offset + len(patch) > length:
        PyByteArray_Resize(buffer, offset + len(patch))
    if offset > length:
        memset(PyByteArray_AS_STRING(buffer) + length, 0, offset - length)
    memmove(PyByteArray_AS_STRING(buffer) + offset, PyBytes_AS_STRING(patch), len(patch))


def read_range(bytearray buffer not None, Py_ssize_t first, Py_ssize_t past):
    first = max(first, 0)
    past = min(past, len(buffer))
    if first >= past:
        return b""
    return PyBytes_FromStringAndSize(PyByteArray_AS_STRING(buffer) + first, past - first)
