# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `heap.py`, which documents the interface.

`heap_slabs.pxi` allocates the blocks, and `heap_hooks.pxi` connects the heap to Python. This file compacts.
"""

from cpython.mem cimport PyMem_RawFree, PyMem_RawMalloc
from cpython.object cimport PyObject
from cpython.ref cimport Py_DECREF
from libc.stdint cimport UINT64_MAX, uint8_t, uint16_t, uint32_t, uint64_t
from libc.stdio cimport sscanf
from libc.string cimport memmove, memset
from posix.mman cimport (
    MADV_DONTNEED,
    MAP_ANONYMOUS,
    MAP_FAILED,
    MAP_NORESERVE,
    MAP_PRIVATE,
    PROT_NONE,
    PROT_READ,
    PROT_WRITE,
    madvise,
    mmap,
    mprotect,
    munmap,
)

cdef extern from "<unistd.h>" nogil:
    int _SC_PHYS_PAGES
    int getpagesize()
    long sysconf(int name)
    ssize_t pread(int descriptor, void *buffer, size_t size, long offset)

cdef extern from * nogil:
    """
    static long read_state(PyObject *owner, PyObject *name) {
        PyObject *value = PyErr_Occurred() ? NULL : PyObject_GetAttr(owner, name);
        long state = value == NULL ? 0 : PyLong_AsLong(value);
        Py_XDECREF(value);
        return state;
    }

    static void write_state(PyObject *owner, PyObject *name, long state) {
        PyObject *value = PyLong_FromLong(state);
        PyObject_SetAttr(owner, name, value);
        Py_DECREF(value);
    }

    /* An instance dictionary or a weak reference can point back to its object. */
    static int has_movable_type(PyObject *instance) {
        PyTypeObject *type = Py_TYPE(instance);
        return !type->tp_dictoffset && !type->tp_weaklistoffset && !(type->tp_flags & Py_TPFLAGS_MANAGED_DICT);
    }

    static int is_leaf(PyObject *instance) {
        return instance == Py_None || PyBytes_CheckExact(instance) || PyLong_CheckExact(instance)
            || PyFloat_CheckExact(instance);
    }
    """
    long read_state(PyObject *owner, PyObject *name)
    void write_state(PyObject *owner, PyObject *name, long state)
    bint has_movable_type(PyObject *instance)
    bint is_leaf(PyObject *instance)
    unsigned long PyThread_get_thread_ident()
    bint unlikely(bint condition)
    int __builtin_clzl(unsigned long value)
    int __builtin_ctzl(unsigned long value)

cdef extern from "Python.h":
    ctypedef enum PyMemAllocatorDomain:
        PYMEM_DOMAIN_MEM, PYMEM_DOMAIN_OBJ

    ctypedef struct PyMemAllocatorEx:
        void *ctx
        void *(*malloc)(void *context, size_t size) noexcept nogil
        void *(*calloc)(void *context, size_t count, size_t element_bytes) noexcept nogil
        void *(*realloc)(void *context, void *block, size_t size) noexcept nogil
        void (*free)(void *context, void *block) noexcept nogil

    ctypedef struct PyListObject:
        PyObject **ob_item

    ctypedef struct PyByteArrayObject:
        char *ob_bytes
        char *ob_start
        Py_ssize_t ob_exports

    int PY_VERSION_HEX
    void Py_FatalError(const char *message)
    void PyMem_GetAllocator(PyMemAllocatorDomain domain, PyMemAllocatorEx *allocator)
    void PyMem_SetAllocator(PyMemAllocatorDomain domain, PyMemAllocatorEx *allocator)
    Py_ssize_t Py_REFCNT(PyObject *instance)
    void Py_SET_REFCNT(PyObject *instance, Py_ssize_t count)
    bint PyObject_GC_IsTracked(PyObject *instance)
    void PyObject_GC_Track(void *instance)
    void PyObject_GC_UnTrack(void *instance)
    PyObject *PyObject_GetAttr(object owner, object name) except NULL
    int PyObject_SetAttr(object owner, object name, PyObject *value)

include "heap_slabs.pxi"
include "heap_hooks.pxi"

UNGUARDED = _UNGUARDED
GUARDED = _GUARDED
GROWING = _GROWING
REFUSED = _REFUSED

cdef enum:
    FILL_LEVELS = 16

# The open slabs of one size class.
cdef struct Census:
    size_t free_blocks
    size_t slab_counts[FILL_LEVELS]

cdef Census census[CLASS_COUNT]
cdef size_t total_moved_bytes = 0

ctypedef void (*Visit)(Slab *slab) noexcept


def enable(bint is_enabled):
    global served_bytes_max
    if is_enabled and heap_start == NULL and reserve_address_space():
        install_hooks()
    served_bytes_max = BLOCK_BYTES_MAX if is_enabled and heap_start != NULL else 0
    return served_bytes_max > 0


def guard(owner, str name not None, int descriptor, size_t ceiling_bytes):
    global guard_owner, guard_name, guard_descriptor, guard_ceiling, guard_thread
    guard_ceiling = 0
    int(getattr(owner, name))  # The allocator could not report an error.
    guard_owner, guard_name, guard_descriptor = owner, name, descriptor
    guard_thread = PyThread_get_thread_ident()
    guard_ceiling = ceiling_bytes


def release_pages(size_t position, size_t count):
    return visit_slabs(position, count, release_slab)


def count_slabs(size_t position, size_t count):
    if position == 0:
        memset(census, 0, sizeof(census))
    return visit_slabs(position, count, count_slab)


def choose_sparse(size_t position, size_t count):
    cdef unsigned int size_class
    if position == 0:
        for size_class in range(class_of(1), CLASS_COUNT):
            keep_sparsest(&census[size_class], superfluous_slabs(size_class))
    return visit_slabs(position, count, close_slab)


def reopen_slabs(size_t position, size_t count):
    return visit_slabs(position, count, reopen_slab)


def sparse_bytes():
    cdef unsigned int size_class
    cdef size_t total = 0
    for size_class in range(class_of(1), CLASS_COUNT):
        total += superfluous_slabs(size_class) * slab_bytes_of(size_class)
    return total


def moved_bytes():
    return total_moved_bytes


def is_in_closed_slab(instance):
    return closed_slab_of(<PyObject *>instance) != NULL


def has_parts(instance):
    return not is_leaf(<PyObject *>instance)


def move_attribute(owner, str name not None):
    # The attribute is reached only through its descriptor, which releases the old object. This function's own
    # reference keeps that object from being destroyed, because the copy now owns all its parts.
    cdef PyObject *old = PyObject_GetAttr(owner, name)
    cdef PyObject *new = copy_object(old) if Py_REFCNT(old) == 2 else old
    if new != old:
        Py_SET_REFCNT(new, 1)
        if PyObject_SetAttr(owner, name, new) != 0 or Py_REFCNT(old) != 1:
            Py_FatalError("an attribute that the heap has moved cannot be set")
        return_block(slab_of(old), old)
    value = <object>new
    Py_DECREF(value)
    return value


def move_items(list items not None, Py_ssize_t first, Py_ssize_t past):
    cdef PyListObject *header = <PyListObject *>items
    cdef list with_parts = []
    cdef Py_ssize_t position = max(first, 0)
    header.ob_item = <PyObject **>moved_buffer(header.ob_item)
    while position < min(past, len(items)):
        header.ob_item[position] = moved_object(header.ob_item[position])
        if not is_leaf(header.ob_item[position]):
            with_parts.append(items[position])
        position += 1
    return with_parts


def move_buffer(bytearray buffer not None):
    cdef PyByteArrayObject *header = <PyByteArrayObject *>buffer
    cdef Py_ssize_t skipped = header.ob_start - header.ob_bytes
    # From Python 3.15 on, the content belongs to a bytes object.
    if not header.ob_exports and PY_VERSION_HEX < 0x030F0000:
        header.ob_bytes = <char *>moved_buffer(header.ob_bytes)
        header.ob_start = header.ob_bytes + skipped


cdef void *allocate_buffer(size_t size) noexcept:
    # A buffer usually replaces a slightly smaller one, so the sum of all sizes would overstate the growth.
    global unchecked_bytes, unguarded_bytes_max
    if unchecked_bytes < BUFFER_GROWTH_BYTES_MAX:
        unchecked_bytes += size
    else:
        unguarded_bytes_max = 0
    return take_block(class_of(size)) if size - 1 < served_bytes_max else PyMem_RawMalloc(size)


cdef void free_buffer(void *block) noexcept:
    cdef Slab *slab = slab_of(block)
    if slab == NULL:
        PyMem_RawFree(block)
    else:
        return_block(slab, block)


cdef void *moved_buffer(void *block) noexcept:
    cdef Slab *slab = closed_slab_of(block)
    cdef void *copy = block if slab == NULL else copy_block(slab, block)
    if copy != block:
        return_block(slab, block)
    return copy


cdef PyObject *moved_object(PyObject *instance) noexcept:
    cdef PyObject *copy
    # The slab comes first, because reading the object would miss the CPU cache.
    if closed_slab_of(instance) == NULL or Py_REFCNT(instance) != 1:
        return instance
    copy = copy_object(instance)
    if copy != instance:
        return_block(slab_of(instance), instance)
    return copy


cdef inline Slab *closed_slab_of(const void *address) noexcept:
    cdef Slab *slab = slab_of(address)
    return slab if slab != NULL and slab.state == CLOSED else NULL


cdef PyObject *copy_object(PyObject *instance) noexcept:
    # Return a bitwise copy that takes the object's place in the garbage collector, or else the object itself.
    cdef Slab *slab = closed_slab_of(instance)
    cdef PyObject *copy
    cdef bint is_tracked
    if slab == NULL or not has_movable_type(instance):
        return instance
    is_tracked = PyObject_GC_IsTracked(instance)
    if is_tracked:
        PyObject_GC_UnTrack(instance)
    copy = <PyObject *>copy_block(slab, instance)
    if is_tracked:
        PyObject_GC_Track(copy)
    return copy


cdef void *copy_block(Slab *slab, void *address) noexcept:
    # Copy the block that contains an address. Return the same place in the copy, or else the address itself.
    global total_moved_bytes
    cdef char *block = slab.start + index_in(slab, address) * slab.block_bytes
    cdef char *copy = <char *>take_block(slab.size_class)
    if copy == NULL:
        return address
    memmove(copy, block, slab.block_bytes)
    total_moved_bytes += slab.block_bytes
    return copy + (<char *>address - block)


cdef size_t visit_slabs(size_t position, size_t count, Visit visit) noexcept:
    # Even positions are in the first tier and odd positions in the second, so both tiers may grow meanwhile.
    cdef size_t end = 2 * max(tiers[0].slab_count, tiers[1].slab_count)
    cdef size_t past = min(position + count, end)
    cdef Tier *tier
    while position < past:
        tier = &tiers[position & 1]
        if position >> 1 < tier.slab_count:
            visit(slab_at(tier, position >> 1))
        position += 1
    return position if position < end else 0


cdef void release_slab(Slab *slab) noexcept:
    if slab.is_dirty:
        drop_free_pages(slab)


cdef void count_slab(Slab *slab) noexcept:
    if slab.state == OPEN and slab.used:
        census[slab.size_class].free_blocks += slab.capacity - slab.used
        census[slab.size_class].slab_counts[fill_level(slab)] += 1


cdef void close_slab(Slab *slab) noexcept:
    if slab.state == OPEN and slab.used and census[slab.size_class].slab_counts[fill_level(slab)]:
        census[slab.size_class].slab_counts[fill_level(slab)] -= 1
        unlink_slab(slab, CLOSED)


cdef void reopen_slab(Slab *slab) noexcept:
    if slab.state == CLOSED:
        link_slab(slab)


cdef inline size_t fill_level(const Slab *slab) noexcept:
    return FILL_LEVELS * slab.used // slab.capacity


cdef inline size_t slab_bytes_of(unsigned int size_class) noexcept:
    return 1 << (small_slab_shift if bytes_of_class(size_class) <= SMALL_BYTES_MAX else LARGE_SLAB_SHIFT)


cdef size_t superfluous_slabs(unsigned int size_class) noexcept:
    # The blocks of any slabs up to this number fit into the gaps of the others.
    return census[size_class].free_blocks // (slab_bytes_of(size_class) // bytes_of_class(size_class))


cdef void keep_sparsest(Census *counts, size_t wanted) noexcept:
    # Reduce the counts to the slabs that are to be closed.
    for level in range(FILL_LEVELS):
        counts.slab_counts[level] = min(counts.slab_counts[level], wanted)
        wanted -= counts.slab_counts[level]
