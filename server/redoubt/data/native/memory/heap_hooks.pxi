# Part of `heap.pyx`: the functions that replace Python's allocator, and the guard that can refuse a request.
#
# Python calls these functions only with the GIL. Blocks that the heap does not hold belong to the previous
# allocator: large blocks, and blocks from before the heap was enabled.

cdef enum:
    _UNGUARDED, _GUARDED, _GROWING, _REFUSED

cdef enum:
    # The usual size of a small object, relative to its slot in a list.
    LIST_GROWTH = 8

cdef PyMemAllocatorEx previous_allocators[2]
# The largest block that comes from the heap, or 0 while the heap is disabled.
cdef size_t served_bytes_max = 0
cdef object guard_owner = None
cdef object guard_name = None
cdef int guard_descriptor = -1
cdef size_t guard_ceiling = 0
cdef unsigned long guard_thread = 0


cdef void *heap_malloc(void *context, size_t size) noexcept nogil:
    cdef PyMemAllocatorEx *previous = <PyMemAllocatorEx *>context
    if unlikely(size > unguarded_bytes_max) and may_fail(previous, size) and is_refused(size):
        return NULL
    if size - 1 < served_bytes_max:
        return take_block(size)
    return previous.malloc(previous.ctx, size)


cdef void *heap_calloc(void *context, size_t count, size_t element_bytes) noexcept nogil:
    # Python has checked that the product does not overflow.
    cdef PyMemAllocatorEx *previous = <PyMemAllocatorEx *>context
    cdef size_t size = count * element_bytes
    cdef void *block
    # Python clears the array of a new list whose items are about to be created.
    cdef size_t expected_bytes = size * LIST_GROWTH if previous == &previous_allocators[0] else size
    if unlikely(size > unguarded_bytes_max) and may_fail(previous, size) and is_refused(expected_bytes):
        return NULL
    if size - 1 >= served_bytes_max:
        return previous.calloc(previous.ctx, count, element_bytes)
    block = take_block(size)
    return block if block == NULL else memset(block, 0, size)


cdef void *heap_realloc(void *context, void *block, size_t size) noexcept nogil:
    cdef PyMemAllocatorEx *previous = <PyMemAllocatorEx *>context
    cdef Slab *slab = slab_of(block)
    cdef Region *region = region_of(block)
    cdef size_t old_bytes
    cdef void *resized
    if block == NULL:
        return heap_malloc(context, size)
    if slab == NULL and region == NULL:
        return realloc_outside(previous, block, size)
    old_bytes = content_bytes(block) if slab == NULL else slab.block_bytes
    if slab != NULL and size <= old_bytes and class_of(size) == slab.size_class:
        return block
    # The guard does not refuse to shrink a block.
    if size > max(old_bytes, unguarded_bytes_max) and may_fail(previous, size) and is_refused(size):
        return NULL
    if region != NULL and SMALL_BYTES_MAX < size <= BLOCK_BYTES_MAX and resize_in_region(region, block, size):
        return block
    resized = take_block(size) if size - 1 < served_bytes_max else previous.malloc(previous.ctx, size)
    if resized != NULL:
        memmove(resized, block, min(size, old_bytes))
        return_block(block)
    return resized


cdef void *realloc_outside(PyMemAllocatorEx *previous, void *block, size_t size) noexcept nogil:
    # A block that becomes small enough joins the heap, where it can move. Its old size is unknown, so the
    # previous allocator resizes the block first.
    cdef void *joined
    if size > BLOCK_BYTES_MAX and is_refused(size):
        return NULL
    block = previous.realloc(previous.ctx, block, size)
    joined = take_block(size) if block != NULL and size - 1 < served_bytes_max else NULL
    if joined == NULL:
        return block
    memmove(joined, block, size)
    previous.free(previous.ctx, block)
    return joined


cdef void heap_free(void *context, void *block) noexcept nogil:
    if not return_block(block):
        (<PyMemAllocatorEx *>context).free((<PyMemAllocatorEx *>context).ctx, block)


cdef inline void *take_block(size_t size) noexcept nogil:
    return take_from_slab(class_of(size)) if size <= SMALL_BYTES_MAX else take_from_region(size)


cdef inline bint return_block(void *block) noexcept nogil:
    # Return False if the block does not belong to the heap.
    cdef Slab *slab = slab_of(block)
    if slab != NULL:
        return_to_slab(slab, block)
    elif region_of(block) != NULL:
        return_to_region(region_of(block), block)
    else:
        return False
    return True


cdef void install_hooks() noexcept:
    cdef PyMemAllocatorEx hooks
    cdef PyMemAllocatorDomain domain
    for number in range(2):
        domain = PYMEM_DOMAIN_OBJ if number else PYMEM_DOMAIN_MEM
        PyMem_GetAllocator(domain, &previous_allocators[number])
        hooks = PyMemAllocatorEx(&previous_allocators[number], heap_malloc, heap_calloc, heap_realloc, heap_free)
        PyMem_SetAllocator(domain, &hooks)


cdef inline bint may_fail(PyMemAllocatorEx *previous, size_t size) noexcept nogil:
    # Compiled code aborts if it cannot box an integer, a float or a small tuple, so those must be served. Their
    # sizes are multiples of four. Most strings have other sizes, and the arrays of lists are not objects.
    return size > SMALL_BYTES_MAX or size & 3 or previous == &previous_allocators[0]


cdef inline bint is_refused(size_t size) noexcept nogil:
    global unchecked_bytes
    unchecked_bytes += size
    return unlikely(unchecked_bytes > GUARD_STEP_BYTES) and check_guard(size)


cdef bint check_guard(size_t size) noexcept nogil:
    # This runs inside the allocator. Reading and writing a plain attribute runs no Python code, and the small
    # integers need no allocation.
    global unchecked_bytes, unguarded_bytes_max
    # Until the next check, the work will allocate about as much as it has since the last check.
    cdef size_t expected_bytes = unchecked_bytes
    cdef long state
    unchecked_bytes = 0
    unguarded_bytes_max = SMALL_BYTES_MAX
    if not guard_ceiling or PyThread_get_thread_ident() != guard_thread:
        return False
    state = read_state(<PyObject *>guard_owner, <PyObject *>guard_name)
    if state == _UNGUARDED:
        return False
    if state == _GUARDED:
        # Earlier work may have allocated the bytes that led to this check.
        write_state(<PyObject *>guard_owner, <PyObject *>guard_name, _GROWING)
        if size <= GUARD_STEP_BYTES:
            return False
        expected_bytes = size
    if anonymous_bytes() + expected_bytes <= guard_ceiling:
        return False
    write_state(<PyObject *>guard_owner, <PyObject *>guard_name, _REFUSED)
    return True


cdef size_t anonymous_bytes() noexcept nogil:
    cdef char text[128]
    cdef size_t resident = 0, file_backed = 0
    cdef ssize_t length = pread(guard_descriptor, text, sizeof(text) - 1, 0)
    text[max(length, 0)] = 0
    sscanf(text, "%*u %zu %zu", &resident, &file_backed)
    return (resident - file_backed) * getpagesize()
