# cython: language_level=3
"""MurmurHash64A, for the HyperLogLog and Bloom filter kernels."""

from libc.stdint cimport uint8_t, uint64_t
from libc.string cimport memcpy


cdef inline uint64_t murmur_hash(const char *element, size_t length, uint64_t seed) noexcept:
    cdef uint64_t multiplier = 0xC6A4A7935BD1E995ULL
    cdef uint64_t state = seed ^ (length * multiplier)
    cdef uint64_t word
    while length >= 8:
        memcpy(&word, element, 8)
        word *= multiplier
        state = (state ^ ((word ^ (word >> 47)) * multiplier)) * multiplier
        element += 8
        length -= 8
    if length:
        word = 0
        while length:
            length -= 1
            word = word << 8 | <uint8_t>element[length]
        state = (state ^ word) * multiplier
    state = (state ^ (state >> 47)) * multiplier
    return state ^ (state >> 47)
