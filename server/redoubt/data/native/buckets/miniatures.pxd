# cython: language_level=3
"""The C interface of `miniatures.pyx`, which the buckets call for each sampled key."""

cimport cython
from libc.stdint cimport int64_t, uint8_t, uint16_t, uint32_t, uint64_t

from redoubt.data.native.buckets.policy cimport Policy

cdef enum:
    CACHES = 8
    # With the tables below, the object takes 904 KiB.
    CAPACITY = 11264
    WORDS = 176  # CAPACITY / 64
    CHAINS = 16384
    FINGERPRINTS = 32768
    POOL_SIZE = 16
    SAMPLE_RANGE = 0x1000000


cdef struct Record:
    # One cache line.
    uint64_t identity
    uint32_t ttl
    # The next slot of the hash chain or the free list, plus 1.
    uint16_t next
    uint8_t held
    uint8_t spared
    uint32_t size
    uint8_t counters[CACHES]
    uint32_t due
    uint32_t dues[CACHES]


cdef struct Candidate:
    int64_t score
    int slot


cdef struct Cache:
    double limit
    int64_t size
    int keys
    int hand
    int pooled
    # The best victim comes first.
    Candidate pool[POOL_SIZE]
    uint64_t is_evictable[WORDS]


@cython.final
cdef class Miniatures:
    cdef uint32_t threshold
    cdef readonly int count
    cdef public int64_t large_bytes
    cdef readonly int last_cause
    cdef public list missed_keys
    cdef Policy policy
    cdef int64_t origin_ms
    cdef int records_max
    cdef int free
    cdef int swept
    cdef double overhead
    cdef double misses[CACHES + 3]
    cdef Cache caches[CACHES]
    cdef uint16_t chains[CHAINS]
    cdef uint16_t fingerprints[FINGERPRINTS]
    # Apart from the records, so that the search for an LRU victim stays in the CPU's cache.
    cdef uint32_t accessed[CAPACITY]
    cdef Record records[CAPACITY]
    cdef uint32_t read_sizes[CAPACITY]

    cpdef bint access(self, uint64_t identity, bint is_hit, bint reads, bint touches) noexcept
    cpdef void write(self, uint64_t identity, int64_t size, int64_t due_ms, bint touches) noexcept
    cpdef void adopt(
        self, uint64_t identity, int64_t size, int64_t due_ms, int64_t accessed_ms, int counter
    ) noexcept
    cpdef name_miss(self, bytes key)
    cpdef void replaced(self, uint64_t identity) noexcept
    cpdef void delete(self, uint64_t identity) noexcept


cdef inline bint is_sampled(Miniatures miniatures, uint64_t identity) noexcept:
    return identity >> 16 & SAMPLE_RANGE - 1 < miniatures.threshold
