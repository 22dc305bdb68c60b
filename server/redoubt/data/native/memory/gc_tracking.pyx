# cython: language_level=3, binding=False, always_allow_keywords=False
"""The compiled version of `gc_tracking.py`, which documents the interface."""

cdef extern from "Python.h":
    void PyObject_GC_UnTrack(void *container)


def untracked(list items not None):
    PyObject_GC_UnTrack(<void *>items)
    return items
