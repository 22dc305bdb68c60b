# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `text_ops.py`, which documents the interface."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_CheckExact, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.list cimport PyList_CheckExact, PyList_GET_ITEM, PyList_GET_SIZE
from cpython.mem cimport PyMem_Calloc, PyMem_Free, PyMem_Malloc, PyMem_Realloc
from cpython.ref cimport PyObject
from libc.stdint cimport int64_t, uint8_t, uint16_t, uint32_t
from libc.string cimport memcpy, memset

cdef extern from *:
    void __builtin_prefetch(const void *address)

cdef enum:
    SHIFT = 40
    ROWS_MAX = 65535
    # A block with at least one of this many ids finds its rows in a table, instead of by binary search.
    TABLE_SPAN = 32
    # A table of this many marks rules out most words with one predictable branch.
    MARKS = 4096

ROW_SHIFT = SHIFT


def joined(list columns not None, uint32_t page_rows, const uint32_t[::1] ids not None):
    cdef Py_ssize_t width = len(columns), count = ids.shape[0], row, column, size = 0, at
    if not page_rows or not width:
        raise ValueError("expected columns with pages")
    # The references are borrowed, because a reference count would dirty the cache line of every document.
    cdef PyObject **parts = <PyObject **>_allocated(PyMem_Malloc(width * count * sizeof(PyObject *) + 1))
    cdef int64_t start
    try:
        for column in range(width):
            _find_parts(<dict?>columns[column], page_rows, ids, parts + column, width)
        starts = PyBytes_FromStringAndSize(NULL, 8 * count)
        for at in range(width * count):
            if not at % width:
                start = size // 4
                memcpy(PyBytes_AS_STRING(starts) + 8 * (at // width), &start, 8)
            if parts[at] != NULL:
                if not PyBytes_CheckExact(<object>parts[at]):
                    raise TypeError("expected bytes or None")
                size += PyBytes_GET_SIZE(<object>parts[at])
        words, size = PyBytes_FromStringAndSize(NULL, size), 0
        for at in range(width * count):
            if parts[at] != NULL:
                row = PyBytes_GET_SIZE(<object>parts[at])
                memcpy(PyBytes_AS_STRING(words) + size, PyBytes_AS_STRING(<object>parts[at]), row)
                size += row
        return words, starts
    finally:
        PyMem_Free(parts)


cdef int _find_parts(
    dict pages, uint32_t page_rows, const uint32_t[::1] ids, PyObject **parts, Py_ssize_t width
) except -1:
    cdef Py_ssize_t row
    cdef int64_t number = -1
    cdef PyObject *part
    page = None
    for row in range(ids.shape[0]):
        if ids[row] // page_rows != number:
            number = ids[row] // page_rows
            page = pages.get(number)
            if page is not None and not (PyList_CheckExact(page) and PyList_GET_SIZE(page) == page_rows):
                raise TypeError("expected a full page")
        part = <PyObject *>None if page is None else PyList_GET_ITEM(page, ids[row] % page_rows)
        parts[row * width] = NULL if part == <PyObject *>None else part
        __builtin_prefetch(part)
        __builtin_prefetch(<char *>part + 64)
        __builtin_prefetch(<char *>part + 128)
    return 0


def positions(
    bytes words not None, bytes starts not None, const uint32_t[::1] wanted not None, int64_t boundary_gap
):
    cdef const uint32_t *numbers = <const uint32_t *>PyBytes_AS_STRING(words)
    cdef const int64_t *firsts = <const int64_t *>PyBytes_AS_STRING(starts)
    cdef Py_ssize_t count = len(words) // 4, rows = len(starts) // 8
    cdef Py_ssize_t row = -1, at, found = 0, room = 0
    cdef int64_t gaps = 0
    cdef int64_t *places = NULL
    cdef uint8_t[MARKS] marks
    if not wanted.shape[0]:
        return b""
    memset(marks, 0, MARKS)
    marks[0] = 1
    for at in range(wanted.shape[0]):
        marks[wanted[at] & (MARKS - 1)] = 1
    try:
        for at in range(count):
            if not marks[numbers[at] & (MARKS - 1)]:
                continue
            if _find(&wanted[0], wanted.shape[0], numbers[at]) >= 0:
                if found == room:
                    room = 2 * room + 1024
                    places = <int64_t *>_allocated(PyMem_Realloc(places, 8 * room))
                while row + 1 < rows and firsts[row + 1] <= at:
                    row += 1
                places[found] = at + gaps + row * (<int64_t>1 << SHIFT)
                found += 1
            if not numbers[at]:
                gaps += boundary_gap
        return PyBytes_FromStringAndSize(<char *>places, 8 * found)
    finally:
        PyMem_Free(places)


cdef class Block:
    cdef const uint32_t[::1] ids
    cdef Py_ssize_t count
    cdef uint32_t first
    cdef uint32_t span  # of the table, or 0
    cdef uint16_t *table  # the row plus 1, or 0
    cdef double *further  # all 0 between two calls

    def __cinit__(self, const uint32_t[::1] ids not None):
        cdef Py_ssize_t row
        self.ids, self.count = ids, ids.shape[0]
        if not 0 < self.count <= ROWS_MAX:
            raise ValueError("a block has 1 to 65,535 ids")
        self.first = ids[0]
        self.further = <double *>_allocated(PyMem_Calloc(self.count, sizeof(double)))
        if ids[self.count - 1] - self.first < TABLE_SPAN * self.count:
            self.span = ids[self.count - 1] - self.first + 1
            self.table = <uint16_t *>_allocated(PyMem_Calloc(self.span, sizeof(uint16_t)))
            for row in range(self.count):
                if ids[row] - self.first < self.span:
                    self.table[ids[row] - self.first] = row + 1

    def __dealloc__(self):
        PyMem_Free(self.table)
        PyMem_Free(self.further)

    def add(
        self,
        double[::1] scores not None,
        const uint32_t[::1] holders not None,
        double frequency,
        further,
        double factor,
        const double[::1] norms,
    ):
        cdef Py_ssize_t at, row
        cdef double found
        cdef bint has_norms = norms is not None
        if scores.shape[0] != self.count or (has_norms and norms.shape[0] != self.count):
            raise ValueError("expected a score and a norm for each id")
        try:
            for ids, count in further:
                self._count(ids, count, False)
            for at in range(holders.shape[0]):
                row = self._row(holders[at])
                if row >= 0:
                    found = frequency + self.further[row]
                    scores[row] += factor * (found / (found + norms[row]) if has_norms else found)
        finally:
            for ids, _ in further:
                self._count(ids, 0, True)

    cdef int _count(self, const uint32_t[::1] ids, double count, bint resets) except -1:
        cdef Py_ssize_t at, row
        if ids is None:
            raise TypeError("expected ids")
        for at in range(ids.shape[0]):
            row = self._row(ids[at])
            if row >= 0:
                self.further[row] = 0 if resets else self.further[row] + count
        return 0

    cdef inline Py_ssize_t _row(self, uint32_t document_id) noexcept:
        if not self.span:
            return _find(&self.ids[0], self.count, document_id)
        return self.table[document_id - self.first] - 1 if document_id - self.first < self.span else -1


cdef inline Py_ssize_t _find(const uint32_t *values, Py_ssize_t count, uint32_t value) noexcept:
    """Return the index of a value among at least one ascending value, or -1."""
    cdef Py_ssize_t low = 0
    while count > 1:
        low += count // 2 if values[low + count // 2] <= value else 0
        count -= count // 2
    return low if values[low] == value else -1


cdef inline void *_allocated(void *memory) except NULL:
    if memory == NULL:
        raise MemoryError
    return memory
