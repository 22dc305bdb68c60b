# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `page_release.py`, which documents the interface."""

from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_FromStringAndSize
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from cpython.list cimport PyList_GetItem
from cpython.object cimport PyObject
from posix.mman cimport MADV_DONTNEED, madvise

from redoubt.data.native.memory.page_moves cimport getpagesize, is_copied_by_realloc, move_block

cdef extern from "Python.h":
    Py_ssize_t Py_REFCNT(PyObject *borrowed)
    ctypedef struct PyVarObject
    void Py_SET_SIZE(PyVarObject *instance, Py_ssize_t size)

MOVES_PAGES = True


def drop_pages(list strings not None, size_t first, size_t size):
    cdef PyObject *borrowed = PyList_GetItem(strings, len(strings) - 1)
    if Py_REFCNT(borrowed) > 1:
        return False
    string = <object>borrowed
    cdef const char *content = string
    cdef size_t page = getpagesize()
    # Skip the partial pages at both ends, which also hold the object header and allocator metadata.
    cdef size_t begin = (<size_t>content + first + page - 1) // page * page
    cdef size_t end = (<size_t>content + len(string)) // page * page
    if begin >= end:
        return False
    return madvise(<void *>begin, min(size, end - begin), MADV_DONTNEED) == 0


def move_pages(list strings not None):
    cdef Py_ssize_t last = len(strings) - 1
    if Py_REFCNT(PyList_GetItem(strings, last)) > 1:
        return None
    cdef bytes string = strings[last]
    try:
        buffer = PyByteArray_FromStringAndSize(NULL, len(string))
    except MemoryError:
        return None
    move_block(PyByteArray_AS_STRING(buffer), PyBytes_AS_STRING(string), len(string))
    del strings[last]
    return buffer


def take_bytes(bytearray buffer not None):
    string = PyBytes_FromStringAndSize(NULL, len(buffer))
    move_block(PyBytes_AS_STRING(string), PyByteArray_AS_STRING(buffer), len(buffer))
    buffer.clear()
    return string


def with_capacity(bytearray buffer not None, Py_ssize_t length):
    cdef Py_ssize_t capacity = buffer.__alloc__()
    if length < capacity or not is_copied_by_realloc(PyByteArray_AS_STRING(buffer)):
        return buffer
    # The spare capacity is that of a bytearray that grows by itself.
    if length <= capacity + (capacity >> 3):
        length += (length >> 3) + 5
    larger = PyByteArray_FromStringAndSize(NULL, length)
    move_block(PyByteArray_AS_STRING(larger), PyByteArray_AS_STRING(buffer), len(buffer))
    Py_SET_SIZE(<PyVarObject *>larger, len(buffer))
    PyByteArray_AS_STRING(larger)[len(buffer)] = 0
    return larger
