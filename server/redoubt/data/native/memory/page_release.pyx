# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `page_release.py`, which documents the interface."""

from cpython.list cimport PyList_GetItem
from cpython.object cimport PyObject
from posix.mman cimport MADV_DONTNEED, madvise

cdef extern from "Python.h":
    Py_ssize_t Py_REFCNT(PyObject *borrowed)

cdef extern from "<unistd.h>":
    int getpagesize()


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
