# Part of `heap.pyx`: the address space, and the return of pages to the system.
#
# One reservation has a half for the slabs and a half for the regions. The descriptors lie apart from both,
# so a subtraction and a shift lead from any address to its descriptor.

cdef enum:
    # From Linux 5.4. On a part of a huge page, this advice splits that page.
    ADVICE_COLD = 20
    HUGE_PAGE_SHIFT = 21
    # Address space becomes accessible in steps of two huge pages, which is also the size of a region.
    OPENED_SHIFT = 22
    OPENED_BYTES = 1 << OPENED_SHIFT

cdef size_t page_bytes = getpagesize()
cdef char *slab_space = NULL
cdef char *region_space = NULL
cdef size_t space_bytes = 0


cdef bint reserve_address_space() noexcept:
    # Either half must be able to span all memory, even when it is sparse.
    global slab_space, region_space, space_bytes, slabs, regions
    cdef size_t size = <size_t>1 << 32
    cdef size_t slabs_bytes
    cdef char *start
    cdef char *descriptors
    cdef int flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE
    while size < 2 * <size_t>sysconf(_SC_PHYS_PAGES) * page_bytes:
        size *= 2
    slabs_bytes = (size >> slab_shift) * descriptor_bytes
    start = <char *>mmap(NULL, 2 * size + OPENED_BYTES, PROT_NONE, flags, -1, 0)
    if start == MAP_FAILED:
        return False
    descriptors = <char *>mmap(
        NULL, slabs_bytes + (size >> REGION_SHIFT) * sizeof(Region), PROT_READ | PROT_WRITE, flags, -1, 0
    )
    if descriptors == MAP_FAILED:
        munmap(start, 2 * size + OPENED_BYTES)
        return False
    slab_space = start + (-<size_t>start & (OPENED_BYTES - 1))
    region_space = slab_space + size
    space_bytes = size
    slabs = descriptors
    regions = <Region *>(descriptors + slabs_bytes)
    return True


cdef bint extend(char *space, size_t used_bytes) noexcept nogil:
    # Make the address after the used part of a half accessible. Return False if that fails.
    if used_bytes == space_bytes:
        return False
    return used_bytes % OPENED_BYTES or not mprotect(space + used_bytes, OPENED_BYTES, PROT_READ | PROT_WRITE)


cdef void drop_pages(char *first, size_t size, bint may_be_huge) noexcept nogil:
    # Unless it is split, a huge page stays charged in full until the cgroup reaches its limit. The kernel
    # then splits hundreds of them within one page fault, which takes over 50 ms.
    if may_be_huge:
        madvise(first, page_bytes, ADVICE_COLD)
        if <size_t>first >> HUGE_PAGE_SHIFT != (<size_t>first + size - 1) >> HUGE_PAGE_SHIFT:
            madvise(first + size - page_bytes, page_bytes, ADVICE_COLD)
    madvise(first, size, MADV_DONTNEED)
