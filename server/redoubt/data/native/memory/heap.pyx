# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `heap.py`, which documents the interface.

`heap_slabs.pxi` and `heap_regions.pxi` allocate the blocks, and `heap_hooks.pxi` connects the heap to Python.
This file compacts.
"""

from cpython.mem cimport PyMem_RawFree, PyMem_RawMalloc
from cpython.object cimport PyObject
from cpython.ref cimport Py_DECREF
from libc.stdint cimport UINT64_MAX, uint8_t, uint16_t, uint32_t, uint64_t
from libc.stdio cimport sscanf
from libc.string cimport memcmp, memmove, memset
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

    /* The garbage collector keeps its own header before the objects of such a type. */
    static int starts_its_block(PyObject *instance) {
        return !PyType_IS_GC(Py_TYPE(instance));
    }

    static int is_leaf(PyObject *instance) {
        return instance == Py_None || PyBytes_CheckExact(instance) || PyLong_CheckExact(instance)
            || PyFloat_CheckExact(instance);
    }
    """
    long read_state(PyObject *owner, PyObject *name)
    void write_state(PyObject *owner, PyObject *name, long state)
    bint has_movable_type(PyObject *instance)
    bint starts_its_block(PyObject *instance)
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
    void Py_FatalError(const char *message) nogil
    void PyMem_GetAllocator(PyMemAllocatorDomain domain, PyMemAllocatorEx *allocator)
    void PyMem_SetAllocator(PyMemAllocatorDomain domain, PyMemAllocatorEx *allocator)
    Py_ssize_t Py_REFCNT(PyObject *instance)
    void Py_SET_REFCNT(PyObject *instance, Py_ssize_t count)
    bint PyObject_GC_IsTracked(PyObject *instance)
    void PyObject_GC_Track(void *instance)
    void PyObject_GC_UnTrack(void *instance)
    PyObject *PyObject_GetAttr(object owner, object name) except NULL
    int PyObject_SetAttr(object owner, object name, PyObject *value)

include "heap_space.pxi"
include "heap_slabs.pxi"
include "heap_regions.pxi"
include "heap_hooks.pxi"
include "heap_checks.pxi"

UNGUARDED = _UNGUARDED
GUARDED = _GUARDED
GROWING = _GROWING
REFUSED = _REFUSED

cdef enum:
    FILL_LEVELS = 16
    # Up to half of this share (1/N) of a region is always in small holes, if values of mixed sizes turn over.
    # New values reuse these holes, and a compaction would only be undone.
    SPARSE_SHARE = 12
    # Copying a larger block would take too long, and it holds on to only two partly used pages.
    MOVED_BYTES_MAX = 32 << 10
    # Reading the headers of a region counts as a visit to this many slabs.
    REGION_VISITS = 1024

# The open slabs of one size class, or the sparse regions.
cdef struct Census:
    size_t free_count  # the free blocks of the slabs, or the usable free bytes of the regions
    size_t counts[FILL_LEVELS]

cdef Census census[CLASS_COUNT]
cdef Census region_census
cdef size_t region_gap_bytes = 0
cdef size_t total_moved_bytes = 0

ctypedef void (*VisitSlab)(Slab *slab) noexcept
# Returns whether it has read the headers.
ctypedef bint (*VisitRegion)(Region *region) noexcept


def enable(bint is_enabled):
    global served_bytes_max
    if is_enabled and not space_bytes and reserve_address_space():
        install_hooks()
    served_bytes_max = BLOCK_BYTES_MAX if is_enabled and space_bytes else 0
    return served_bytes_max > 0


def guard(owner, str name not None, int descriptor, size_t ceiling_bytes):
    global guard_owner, guard_name, guard_descriptor, guard_ceiling, guard_thread
    guard_ceiling = 0
    int(getattr(owner, name))  # The allocator could not report an error.
    guard_owner, guard_name, guard_descriptor = owner, name, descriptor
    guard_thread = PyThread_get_thread_ident()
    guard_ceiling = ceiling_bytes


def release_pages(size_t position, size_t count):
    return visit(position, count, release_slab, release_dirty_region)


def count_slabs(size_t position, size_t count):
    global region_gap_bytes
    if position == 0:
        memset(census, 0, sizeof(census))
        memset(&region_census, 0, sizeof(Census))
        region_gap_bytes = 0
    return visit(position, count, count_slab, count_region)


def choose_sparse(size_t room_bytes, size_t position, size_t count):
    cdef unsigned int size_class
    if position == 0:
        for size_class in range(class_of(1), CLASS_COUNT):
            keep_sparsest(&census[size_class], superfluous_slabs(size_class))
        keep_sparsest(&region_census, (region_census.free_count + room_bytes) // REGION_BYTES)
    return visit(position, count, close_slab, close_region)


def reopen_slabs(size_t position, size_t count):
    return visit(position, count, reopen_slab, reopen_region)


def sparse_bytes():
    cdef unsigned int size_class
    cdef size_t total = region_gap_bytes
    for size_class in range(class_of(1), CLASS_COUNT):
        total += superfluous_slabs(size_class) << slab_shift
    return total


def moved_bytes():
    return total_moved_bytes


def is_in_closed_slab(instance):
    return is_closed(<PyObject *>instance)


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
        return_block(old)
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
    return take_block(size) if size - 1 < served_bytes_max else PyMem_RawMalloc(size)


cdef void free_buffer(void *block) noexcept:
    if not return_block(block):
        PyMem_RawFree(block)


cdef void *moved_buffer(void *block) noexcept:
    cdef void *copy = copy_block(block) if is_closed(block) else block
    if copy != block:
        return_block(block)
    return copy


cdef PyObject *moved_object(PyObject *instance) noexcept:
    cdef PyObject *copy
    # The descriptor comes first, because reading the object would miss the CPU cache.
    if not is_closed(instance) or Py_REFCNT(instance) != 1:
        return instance
    copy = copy_object(instance)
    if copy != instance:
        return_block(instance)
    return copy


cdef inline bint is_closed(const void *address) noexcept:
    cdef Slab *slab = slab_of(address)
    if slab != NULL:
        return slab.state == CLOSED
    return region_of(address) != NULL and region_of(address).is_closed


cdef PyObject *copy_object(PyObject *instance) noexcept:
    # Return a bitwise copy that takes the object's place in the garbage collector, or else the object itself.
    cdef PyObject *copy
    cdef bint is_tracked
    if not is_closed(instance) or not has_movable_type(instance):
        return instance
    if slab_of(instance) == NULL and not starts_its_block(instance):
        return instance
    is_tracked = PyObject_GC_IsTracked(instance)
    if is_tracked:
        PyObject_GC_UnTrack(instance)
    copy = <PyObject *>copy_block(instance)
    if is_tracked:
        PyObject_GC_Track(copy)
    return copy


cdef void *copy_block(void *address) noexcept:
    # Copy the block at an address, which only in a slab may lie inside the block. Return the same place in
    # the copy, or else the address itself.
    global total_moved_bytes
    cdef Slab *slab = slab_of(address)
    cdef size_t index = 0 if slab == NULL else index_in(slab, address)
    cdef char *block = <char *>address if slab == NULL else slab.start + index * slab.block_bytes
    cdef size_t size = content_bytes(block) if slab == NULL else slab.block_bytes
    cdef char *copy = <char *>take_block(size) if size <= MOVED_BYTES_MAX else NULL
    if copy == NULL:
        return address
    memmove(copy, block, size)
    total_moved_bytes += size
    return copy + (<char *>address - block)


cdef size_t visit(size_t position, size_t count, VisitSlab visit_slab, VisitRegion visit_region) noexcept:
    # A position stands for the slab and the region with that index, so both may grow meanwhile.
    cdef size_t end = max(slab_count, region_count)
    cdef size_t visits = 0
    while position < end and visits < count:
        if position < slab_count:
            visit_slab(slab_at(position))
        visits += REGION_VISITS if position < region_count and visit_region(&regions[position]) else 1
        position += 1
    return position if position < end else 0


cdef void count_slab(Slab *slab) noexcept:
    if slab.state == OPEN and slab.used:
        census[slab.size_class].free_count += slab.capacity - slab.used
        census[slab.size_class].counts[FILL_LEVELS * slab.used // slab.capacity] += 1


cdef void close_slab(Slab *slab) noexcept:
    if slab.state == OPEN and slab.used and is_chosen(&census[slab.size_class], slab.used, slab.capacity):
        unlink_slab(slab, CLOSED)


cdef void reopen_slab(Slab *slab) noexcept:
    if slab.state == CLOSED:
        link_slab(slab)


cdef size_t superfluous_slabs(unsigned int size_class) noexcept:
    # The blocks of any slabs up to this number fit into the gaps of the others.
    return census[size_class].free_count // capacity_of(size_class)


cdef bint release_dirty_region(Region *region) noexcept:
    if not region.is_dirty:
        return False
    release_region(region)
    return True


cdef bint count_region(Region *region) noexcept:
    global region_gap_bytes
    cdef size_t free_bytes = USABLE_BYTES - region.block_bytes
    if is_sparse(region):
        region_gap_bytes += gap_bytes_of(region)
        region_census.counts[FILL_LEVELS * region.block_bytes // REGION_BYTES] += 1
        # Holes that are smaller than the blocks cannot take in the blocks of other regions.
        if free_bytes * region.block_count >= <size_t>region.block_bytes * region.hole_count:
            region_census.free_count += free_bytes
    return False


cdef bint close_region(Region *region) noexcept:
    if not is_sparse(region) or not is_chosen(&region_census, region.block_bytes, REGION_BYTES):
        return False
    set_closed(region, True)
    return True


cdef bint reopen_region(Region *region) noexcept:
    if not region.is_closed:
        return False
    set_closed(region, False)
    return True


cdef inline bint is_sparse(const Region *region) noexcept:
    if region.is_closed or not region.block_bytes:
        return False
    return gap_bytes_of(region) > region.block_bytes // SPARSE_SHARE


cdef inline size_t gap_bytes_of(const Region *region) noexcept:
    # Return the free memory that shares its pages with blocks, and that only a compaction can return.
    return REGION_BYTES - region.block_bytes - region.free_page_bytes


cdef void keep_sparsest(Census *found, size_t wanted) noexcept:
    # Reduce the counts to those that are to be closed.
    for level in range(FILL_LEVELS):
        found.counts[level] = min(found.counts[level], wanted)
        wanted -= found.counts[level]


cdef bint is_chosen(Census *found, size_t used, size_t capacity) noexcept:
    # Return whether one more slab or region with this filling is to be closed, and count it.
    cdef size_t level = FILL_LEVELS * used // capacity
    if not found.counts[level]:
        return False
    found.counts[level] -= 1
    return True
