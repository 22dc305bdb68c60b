# cython: language_level=3
"""A temporary buffer that is on the stack if it is small.

A kernel edits a value in the buffer and then copies the result into a bytes object of the exact size.
Shrinking a bytes object instead would keep up to a quarter of its memory allocated.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport int64_t, uint8_t

cdef enum:
    SCRATCH_STACK_WORDS = 1024


cdef struct Scratch:
    uint8_t *start
    # The element type aligns the buffer for pointers.
    int64_t stack[SCRATCH_STACK_WORDS]


cdef inline object reserve(Scratch *scratch, size_t size):
    # Point `start` at `size` bytes. Keep the result alive while the buffer is in use.
    if size <= sizeof(scratch.stack):
        scratch.start = <uint8_t *>&scratch.stack[0]
        return None
    owner = PyBytes_FromStringAndSize(NULL, size)
    scratch.start = <uint8_t *>PyBytes_AS_STRING(owner)
    return owner
