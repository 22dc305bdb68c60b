# cython: language_level=3
"""The C interface of `glob_match.pyx`, for kernels that match strings without creating objects."""

cimport cython
from libc.stdint cimport uint8_t


@cython.final
cdef class Matcher:
    cdef bytes pattern
    cdef bint ignores_case
    cdef bint accepts(self, const uint8_t *text, Py_ssize_t length) noexcept
