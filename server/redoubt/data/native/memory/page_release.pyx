# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `page_release.py`, which documents the interface."""

from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_FromStringAndSize
from cpython.bytes cimport PyBytes_AS_STRING
from cpython.list cimport PyList_GetItem
from cpython.object cimport PyObject
from libc.string cimport memcpy
from posix.mman cimport MADV_DONTNEED, madvise

cdef extern from "Python.h":
    Py_ssize_t Py_REFCNT(PyObject *borrowed)

cdef extern from "<unistd.h>":
    int getpagesize()

cdef enum:
    # A multiple of the size of a huge page.
    MOVED_BYTES = 2 << 20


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
    cdef size_t length = len(<bytes?>strings[last])
    cdef const char *content = PyBytes_AS_STRING(strings[last])
    cdef size_t first = 0
    try:
        buffer = PyByteArray_FromStringAndSize(NULL, length)
    except MemoryError:
        return None
    while first < length:
        memcpy(PyByteArray_AS_STRING(buffer) + first, content + first, min(<size_t>MOVED_BYTES, length - first))
        if first:  # The released range is aligned upward, so it stays one step behind.
            drop_pages(strings, first - MOVED_BYTES, MOVED_BYTES)
        first += MOVED_BYTES
    del strings[last]
    return buffer
