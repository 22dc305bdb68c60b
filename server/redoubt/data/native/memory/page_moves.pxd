# cython: language_level=3
"""Copies a large block and releases its pages as they are copied, so that it is never in memory twice."""

cimport cython
from libc.string cimport memcpy
from posix.mman cimport MADV_DONTNEED, madvise

cdef extern from "<unistd.h>" nogil:
    int getpagesize()
    void *sbrk(long increment)

cdef enum:
    # A multiple of the size of a huge page.
    MOVED_BYTES = 2 << 20


cdef inline bint is_copied_by_realloc(const void *block) noexcept nogil:
    # glibc remaps a block that has its own mapping, which lies above the heap.
    return <size_t>block < <size_t>sbrk(0)


@cython.cdivision(True)
cdef inline void move_block(char *target, const char *source, size_t length) noexcept nogil:
    # Each step ends at an aligned address, so that only the pages at both ends of the source stay.
    cdef size_t page = getpagesize()
    cdef size_t at = <size_t>source, end = at + length
    cdef size_t past, first_page
    while at < end:
        past = min(at - at % MOVED_BYTES + MOVED_BYTES, end)
        memcpy(target + (at - <size_t>source), <const char *>at, past - at)
        first_page = (at + page - 1) // page * page
        if first_page + page <= past:
            madvise(<void *>first_page, (past - first_page) // page * page, MADV_DONTNEED)
        at = past
