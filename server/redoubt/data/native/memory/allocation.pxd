# cython: language_level=3
"""Allocation sizes, memory mappings and prefetching for the packed buffers.

Buffers of every size come from `malloc`. A growing buffer passes through all size classes, and would leave
CPython's small-object pools empty behind it: about 0.5 KiB per cluster slot.

The kernels use `memmove` for copies of variable length. gcc compiles a `memcpy` that it knows to be short
into a string instruction, whose startup takes longer than the whole library call.
"""

from cpython.object cimport PyObject

cdef extern from *:
    void __builtin_prefetch(const void *address) nogil

cdef extern from "<unistd.h>":
    void *sbrk(Py_ssize_t increment) nogil

ctypedef void *(*Resize)(void *block, size_t size) noexcept

cdef enum:
    MALLOC_HEADER_BYTES = 8
    BYTES_HEADER_BYTES = 33
    SMALL_OBJECT_BYTES_MAX = 512
    CACHE_LINE_BYTES = 64
    # Copying a smaller block takes less than 0.2 ms.
    COPIED_BYTES_MAX = 256 << 10
    MAPPING_BYTES_MIN = 64 << 20
    MAPPING_ATTEMPTS = 3
    # In a mypyc object, the first attribute follows the reference count, the type and the vtable.
    FIRST_ATTRIBUTE_WORD = 3


cdef inline size_t size_class(size_t size) noexcept nogil:
    # Round up to size classes a sixteenth apart, so that a block freed by one bucket or row fits another.
    cdef size_t step = 16
    while step * 32 <= size:
        step *= 2
    return ((size + MALLOC_HEADER_BYTES + step - 1) & ~(step - 1)) - MALLOC_HEADER_BYTES


cdef inline size_t string_bytes(size_t length) noexcept nogil:
    # Return the memory of a bytes object, like `size_of_length` in `object_sizes.py`.
    cdef size_t size = BYTES_HEADER_BYTES + length
    return (size + (MALLOC_HEADER_BYTES if size > SMALL_OBJECT_BYTES_MAX else 0) + 15) & ~<size_t>15


cdef inline void prefetch_range(const void *first, size_t size) noexcept nogil:
    # Prefetch a range into the CPU cache without waiting. Any address is safe, including NULL.
    cdef size_t line = <size_t>first & ~<size_t>(CACHE_LINE_BYTES - 1)
    while first != NULL and line < <size_t>first + size:
        __builtin_prefetch(<const void *>line)
        line += CACHE_LINE_BYTES


cdef inline void *first_attribute(PyObject *compiled) noexcept:
    # Return the listpack of a collection, the directory of a table, or the entries of a bucket, without
    # reading that object. Use the address only to prefetch, because it is a guess.
    if <size_t>compiled.ob_type.tp_basicsize <= FIRST_ATTRIBUTE_WORD * sizeof(void *):
        return NULL
    return (<void **>compiled)[FIRST_ATTRIBUTE_WORD]


cdef inline void *move_to_mapping(void *block, size_t size, Resize resize) noexcept:
    # Move a large block into its own memory mapping, where it stays at any later size (see `list_growth.py`).
    # Requesting more than the heap has free forces the mapping. The extra pages are never touched.
    cdef size_t extra = MAPPING_BYTES_MIN
    cdef void *moved
    if size < COPIED_BYTES_MAX or <size_t>block > <size_t>sbrk(0):
        return block
    for _ in range(MAPPING_ATTEMPTS):
        moved = resize(block, size + extra)
        if moved == NULL:
            break
        # A gap in the heap may have served the request. The next attempt would then copy the extra pages too,
        # which makes them real memory that no budget has granted.
        block = resize(moved, size)
        if block == NULL:
            return moved
        if <size_t>block > <size_t>sbrk(0):
            break
        extra *= 8
    return block
