"""Empties a connection's list of output pieces, and keeps its capacity for the next reply."""

from cpython.list cimport PyList_GET_ITEM
from cpython.object cimport PyObject
from cpython.ref cimport Py_XDECREF

cdef extern from "Python.h":
    void Py_SET_SIZE(PyListObject *items, Py_ssize_t size)
    ctypedef struct PyListObject

cdef enum:
    # A list of this many pieces retains 1 KiB.
    KEPT_PIECES_MAX = 128


cdef inline int clear_pieces(list pieces) except -1:
    cdef Py_ssize_t count = len(pieces)
    cdef PyObject *piece
    if count > KEPT_PIECES_MAX:
        pieces.clear()
        return 0
    while count:
        count -= 1
        piece = PyList_GET_ITEM(pieces, count)
        Py_SET_SIZE(<PyListObject *>pieces, count)
        Py_XDECREF(piece)
    return 0
