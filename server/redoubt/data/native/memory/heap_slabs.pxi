# Part of `heap.pyx`: the layout of the slabs, and the allocation of one block.
#
# One reservation of address space has a half for each of two tiers. All slabs of a tier have the same size, so
# a subtraction and a shift lead from any address to its slab. The descriptors lie apart from the slabs, and a
# bitmap marks the free blocks. A free block therefore holds nothing, and its pages can be returned.

cdef enum:
    SMALL_BYTES_MAX = 512
    BLOCK_BYTES_MAX = 32 << 10
    BLOCK_BYTES_MIN = 32
    # A small slab grows to the page size, because only whole pages can be returned.
    SMALL_SLAB_SHIFT_MIN = 15
    LARGE_SLAB_SHIFT = 18
    # Small sizes are 16 bytes apart. Each doubling above them has as many size classes, so rounding up to a
    # class wastes 1% on average.
    CLASSES_PER_DOUBLING = 32
    CLASS_COUNT = 7 * CLASSES_PER_DOUBLING + 1
    # Multiplying by 2 ** 36 / size divides exactly for all offsets within a slab.
    RECIPROCAL_SHIFT = 36
    # From Linux 5.4. On a part of a huge page, this advice splits that page.
    ADVICE_COLD = 20
    # Address space becomes accessible in steps of two huge pages.
    OPENED_BYTES = 4 << 20
    GUARD_STEP_BYTES = 256 << 10
    # One portion of a result adds less than this to the buffers of its table or index.
    BUFFER_GROWTH_BYTES_MAX = 2 << 20

cdef enum SlabState:
    EMPTY  # in its tier's stack, without a size class
    OPEN  # has free blocks, and is in the list of its size class
    FULL
    CLOSED  # is being emptied by a compaction


cdef struct Slab:
    char *start
    uint32_t block_bytes
    uint32_t reciprocal
    uint16_t used
    uint16_t capacity
    uint8_t first_word  # No earlier word of the bitmap has a free block.
    uint8_t size_class
    uint8_t state
    uint8_t is_dirty  # Free pages may be resident.
    Slab *next
    Slab *previous
    uint64_t free_bits[0]  # `descriptor_bytes` includes the bitmap.


cdef struct Tier:
    char *start
    char *slabs
    size_t slab_count
    int shift
    Slab *empty


cdef char *heap_start = NULL
cdef size_t tier_bytes = 0
cdef Tier tiers[2]
cdef int small_slab_shift = max(<int>SMALL_SLAB_SHIFT_MIN, __builtin_ctzl(getpagesize()))
cdef size_t descriptor_bytes = sizeof(Slab) + (<size_t>1 << small_slab_shift) // BLOCK_BYTES_MIN // 8
# The open slabs of each size class. Blocks come from the first slab.
cdef Slab *open_slabs[CLASS_COUNT]
# What the heap has handed out since the guard last looked. Small blocks count by the slab.
cdef size_t unchecked_bytes = 0
# Requests up to this size skip the guard. The value is 0 while a look is due.
cdef size_t unguarded_bytes_max = SMALL_BYTES_MAX


cdef bint reserve_address_space() noexcept:
    # Either tier must be able to span all memory, even when its slabs are sparse.
    global heap_start, tier_bytes
    cdef size_t size = <size_t>1 << 32
    cdef size_t slab_count
    cdef char *start
    cdef char *slabs
    cdef int flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE
    while size < 2 * <size_t>sysconf(_SC_PHYS_PAGES) * <size_t>getpagesize():
        size *= 2
    slab_count = (size >> small_slab_shift) + (size >> LARGE_SLAB_SHIFT)
    start = <char *>mmap(NULL, 2 * size + OPENED_BYTES, PROT_NONE, flags, -1, 0)
    if start == MAP_FAILED:
        return False
    slabs = <char *>mmap(NULL, slab_count * descriptor_bytes, PROT_READ | PROT_WRITE, flags, -1, 0)
    if slabs == MAP_FAILED:
        munmap(start, 2 * size + OPENED_BYTES)
        return False
    heap_start = start + (-<size_t>start & (OPENED_BYTES - 1))
    tier_bytes = size
    tiers[0] = Tier(heap_start, slabs, 0, small_slab_shift, NULL)
    slabs += (size >> small_slab_shift) * descriptor_bytes
    tiers[1] = Tier(heap_start + size, slabs, 0, LARGE_SLAB_SHIFT, NULL)
    return True


cdef inline Slab *slab_at(const Tier *tier, size_t index) noexcept nogil:
    return <Slab *>(tier.slabs + index * descriptor_bytes)


cdef inline Slab *slab_of(const void *address) noexcept nogil:
    # Return NULL for an address outside the heap.
    cdef size_t offset = <size_t>address - <size_t>heap_start
    if offset < tier_bytes:
        return slab_at(&tiers[0], offset >> small_slab_shift)
    offset -= tier_bytes
    return slab_at(&tiers[1], offset >> LARGE_SLAB_SHIFT) if offset < tier_bytes else NULL


cdef inline Tier *tier_of(const Slab *slab) noexcept nogil:
    return &tiers[<const char *>slab >= tiers[1].slabs]


cdef inline size_t index_in(const Slab *slab, const void *address) noexcept nogil:
    return (<uint64_t>(<const char *>address - slab.start) * slab.reciprocal) >> RECIPROCAL_SHIFT


cdef inline unsigned int class_of(size_t size) noexcept nogil:
    cdef int doublings
    if size <= SMALL_BYTES_MAX:
        return (max(size, <size_t>BLOCK_BYTES_MIN) + 15) >> 4
    doublings = 54 - __builtin_clzl(size - 1)
    return CLASSES_PER_DOUBLING * doublings + ((size - 1) >> (doublings + 4)) + 1


cdef inline size_t bytes_of_class(unsigned int size_class) noexcept nogil:
    cdef int doublings = max(<int>(size_class - 1) // CLASSES_PER_DOUBLING - 1, 0)
    return <size_t>(size_class - CLASSES_PER_DOUBLING * doublings) << (doublings + 4)


cdef inline void link_slab(Slab *slab) noexcept nogil:
    slab.state = OPEN
    slab.previous = NULL
    slab.next = open_slabs[slab.size_class]
    if slab.next != NULL:
        slab.next.previous = slab
    open_slabs[slab.size_class] = slab


cdef inline void unlink_slab(Slab *slab, SlabState state) noexcept nogil:
    slab.state = state
    if slab.next != NULL:
        slab.next.previous = slab.previous
    if slab.previous != NULL:
        slab.previous.next = slab.next
    else:
        open_slabs[slab.size_class] = slab.next


cdef Slab *new_slab(unsigned int size_class) noexcept nogil:
    global unchecked_bytes, unguarded_bytes_max
    cdef size_t block_bytes = bytes_of_class(size_class)
    cdef Tier *tier = &tiers[block_bytes > SMALL_BYTES_MAX]
    cdef size_t offset = tier.slab_count << tier.shift
    cdef Slab *slab = tier.empty
    cdef int word
    if slab != NULL:
        tier.empty = slab.next
    else:
        if offset == tier_bytes:
            return NULL
        if offset % OPENED_BYTES == 0 and mprotect(tier.start + offset, OPENED_BYTES, PROT_READ | PROT_WRITE):
            return NULL
        slab = slab_at(tier, tier.slab_count)
        slab.start = tier.start + offset
        tier.slab_count += 1
    slab.block_bytes = block_bytes
    slab.reciprocal = ((<uint64_t>1 << RECIPROCAL_SHIFT) + block_bytes - 1) // block_bytes
    slab.capacity = (<size_t>1 << tier.shift) // block_bytes
    slab.size_class = size_class
    slab.first_word = 0
    for word in range(slab.capacity >> 6):
        slab.free_bits[word] = UINT64_MAX
    if slab.capacity & 63:
        slab.free_bits[slab.capacity >> 6] = (<uint64_t>1 << (slab.capacity & 63)) - 1
    if block_bytes <= SMALL_BYTES_MAX:
        unchecked_bytes += 1 << small_slab_shift
        if unchecked_bytes > GUARD_STEP_BYTES:
            unguarded_bytes_max = 0
    link_slab(slab)
    return slab


cdef inline void *take_block(unsigned int size_class) noexcept nogil:
    # Take the lowest free block, which keeps the end of a sparse slab untouched.
    cdef Slab *slab = open_slabs[size_class]
    cdef size_t word
    cdef uint64_t bits
    if unlikely(slab == NULL):
        slab = new_slab(size_class)
        if slab == NULL:
            return NULL
    word = slab.first_word
    bits = slab.free_bits[word]
    while unlikely(bits == 0):
        word += 1
        slab.first_word = word
        bits = slab.free_bits[word]
    slab.free_bits[word] = bits & (bits - 1)
    slab.used += 1
    if unlikely(slab.used == slab.capacity):
        unlink_slab(slab, FULL)
    return slab.start + (64 * word + __builtin_ctzl(bits)) * slab.block_bytes


cdef inline void return_block(Slab *slab, void *block) noexcept nogil:
    cdef size_t index = index_in(slab, block)
    slab.free_bits[index >> 6] |= <uint64_t>1 << (index & 63)
    if index >> 6 < slab.first_word:
        slab.first_word = index >> 6
    slab.is_dirty = True
    slab.used -= 1
    if unlikely(slab.state == FULL):
        link_slab(slab)
    elif unlikely(slab.used == 0):
        retire_slab(slab)


cdef void retire_slab(Slab *slab) noexcept nogil:
    # Give an empty slab to all size classes of its tier.
    cdef Tier *tier = tier_of(slab)
    if slab.state == CLOSED:
        drop_free_pages(slab)
    elif slab.previous == NULL and slab.next == NULL:
        return  # The only open slab stays, or each temporary object would set up a new slab.
    else:
        unlink_slab(slab, EMPTY)
    slab.state = EMPTY
    slab.next = tier.empty
    tier.empty = slab


cdef void drop_free_pages(Slab *slab) noexcept nogil:
    # Return each run of pages that no live block touches.
    cdef size_t page = getpagesize()
    cdef size_t slab_bytes = <size_t>1 << tier_of(slab).shift
    cdef size_t index = 0 if slab.used else slab.capacity
    cdef size_t free_from = 0
    cdef size_t free_until
    cdef bint is_split = False
    slab.is_dirty = False
    while index <= slab.capacity:
        if index == slab.capacity or not slab.free_bits[index >> 6] >> (index & 63) & 1:
            free_until = (slab_bytes if index == slab.capacity else index * slab.block_bytes) & ~(page - 1)
            if free_from < free_until:
                # Otherwise a huge page stays charged in full until the cgroup reaches its limit. The kernel
                # then splits hundreds of them within one page fault, which takes over 50 ms.
                if not is_split:
                    madvise(slab.start + free_from, page, ADVICE_COLD)
                    is_split = True
                madvise(slab.start + free_from, free_until - free_from, MADV_DONTNEED)
            free_from = ((index + 1) * slab.block_bytes + page - 1) & ~(page - 1)
        index += 1
