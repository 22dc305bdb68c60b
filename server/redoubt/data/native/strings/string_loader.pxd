# cython: language_level=3
"""The C functions that `string_loader.pyx` exports. `rdb_records.pxi` implements them."""

from libc.stdint cimport uint8_t, uint64_t

cdef struct Input:
    const uint8_t *at
    size_t left

cdef bint read_length(Input *source, uint64_t *length) noexcept
cdef bytes read_string(Input *source)
