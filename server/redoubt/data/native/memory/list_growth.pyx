# cython: language_level=3, binding=False, always_allow_keywords=False
"""The compiled version of `list_growth.py`, which documents the interface."""

from cpython.mem cimport PyMem_Realloc

from redoubt.data.native.memory.allocation cimport move_to_mapping

cdef extern from "Python.h":
    ctypedef struct PyListObject:
        void *ob_item
        Py_ssize_t allocated


def grown(list items not None):
    cdef PyListObject *header = <PyListObject *>items
    cdef size_t count = len(items)
    if count & (count - 1) == 0:  # only at powers of two, because an attempt can fail
        header.ob_item = move_to_mapping(header.ob_item, header.allocated * sizeof(void *), PyMem_Realloc)
