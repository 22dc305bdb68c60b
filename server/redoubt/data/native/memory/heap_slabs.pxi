# Part of `heap.pyx`: the slabs, which hold the blocks of up to 512 bytes.
#
# All blocks of a slab have one size. A bitmap in the descriptor marks the free blocks. A free block therefore
# holds nothing, and its pages can be returned.

cdef enum:
    SMALL_BYTES_MAX = 512
    BLOCK_BYTES_MIN = 32
    # A slab grows to the page size, because only whole pages can be returned.
    SLAB_SHIFT_MIN = 15
    # The size classes are 16 bytes apart.
    CLASS_SHIFT = 4
    CLASS_COUNT = (SMALL_BYTES_MAX >> CLASS_SHIFT) + 1
    # Multiplying by 2 ** 36 / size divides exactly for all offsets within a slab.
    RECIPROCAL_SHIFT = 36
    GUARD_STEP_BYTES = 256 << 10
    # One portion of a result adds less than this to the buffers of its table or index.
    BUFFER_GROWTH_BYTES_MAX = 2 << 20

cdef enum SlabState:
    EMPTY  # in `empty_slabs`, without a size class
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


cdef int slab_shift = max(<int>SLAB_SHIFT_MIN, __builtin_ctzl(page_bytes))
cdef size_t descriptor_bytes = sizeof(Slab) + (<size_t>1 << slab_shift) // BLOCK_BYTES_MIN // 8
cdef char *slabs = NULL
cdef size_t slab_count = 0
cdef Slab *empty_slabs = NULL
# The open slabs of each size class. Blocks come from the first slab.
cdef Slab *open_slabs[CLASS_COUNT]
# What the heap has handed out since the guard last looked. Small blocks count by the slab.
cdef size_t unchecked_bytes = 0
# Requests up to this size skip the guard. The value is 0 while a look is due.
cdef size_t unguarded_bytes_max = SMALL_BYTES_MAX


cdef inline Slab *slab_at(size_t index) noexcept nogil:
    return <Slab *>(slabs + index * descriptor_bytes)


cdef inline Slab *slab_of(const void *address) noexcept nogil:
    # Return NULL for an address outside the slabs.
    cdef size_t offset = <size_t>address - <size_t>slab_space
    return slab_at(offset >> slab_shift) if offset < space_bytes else NULL


cdef inline size_t index_in(const Slab *slab, const void *address) noexcept nogil:
    return (<uint64_t>(<const char *>address - slab.start) * slab.reciprocal) >> RECIPROCAL_SHIFT


cdef inline unsigned int class_of(size_t size) noexcept nogil:
    return (max(size, <size_t>BLOCK_BYTES_MIN) + (1 << CLASS_SHIFT) - 1) >> CLASS_SHIFT


cdef inline size_t capacity_of(unsigned int size_class) noexcept nogil:
    return (<size_t>1 << slab_shift) // (size_class << CLASS_SHIFT)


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
    global empty_slabs, slab_count, unchecked_bytes, unguarded_bytes_max
    cdef size_t block_bytes = size_class << CLASS_SHIFT
    cdef Slab *slab = empty_slabs
    cdef int word
    if slab != NULL:
        empty_slabs = slab.next
    elif extend(slab_space, slab_count << slab_shift):
        slab = slab_at(slab_count)
        slab.start = slab_space + (slab_count << slab_shift)
        slab_count += 1
    else:
        return NULL
    slab.block_bytes = block_bytes
    slab.reciprocal = ((<uint64_t>1 << RECIPROCAL_SHIFT) + block_bytes - 1) // block_bytes
    slab.capacity = capacity_of(size_class)
    slab.size_class = size_class
    slab.first_word = 0
    for word in range(slab.capacity >> 6):
        slab.free_bits[word] = UINT64_MAX
    if slab.capacity & 63:
        slab.free_bits[slab.capacity >> 6] = (<uint64_t>1 << (slab.capacity & 63)) - 1
    unchecked_bytes += 1 << slab_shift
    if unchecked_bytes > GUARD_STEP_BYTES:
        unguarded_bytes_max = 0
    link_slab(slab)
    return slab


cdef inline void *take_from_slab(unsigned int size_class) noexcept nogil:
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


cdef inline void return_to_slab(Slab *slab, void *block) noexcept nogil:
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
    # Give an empty slab to all size classes.
    global empty_slabs
    if slab.state == CLOSED:
        release_slab(slab)
    elif slab.previous == NULL and slab.next == NULL:
        return  # The only open slab stays, or each temporary object would set up a new slab.
    else:
        unlink_slab(slab, EMPTY)
    slab.state = EMPTY
    slab.next = empty_slabs
    empty_slabs = slab


cdef void release_slab(Slab *slab) noexcept nogil:
    # Return each run of pages that no live block touches.
    cdef size_t slab_bytes = <size_t>1 << slab_shift
    cdef size_t index = 0 if slab.used else slab.capacity
    cdef size_t free_from = 0
    cdef size_t free_until
    cdef bint may_be_huge = True
    if not slab.is_dirty:
        return
    slab.is_dirty = False
    while index <= slab.capacity:
        if index == slab.capacity or not slab.free_bits[index >> 6] >> (index & 63) & 1:
            free_until = (slab_bytes if index == slab.capacity else index * slab.block_bytes) & -page_bytes
            if free_from < free_until:
                drop_pages(slab.start + free_from, free_until - free_from, may_be_huge)
                may_be_huge = False
            free_from = ((index + 1) * slab.block_bytes + page_bytes - 1) & -page_bytes
        index += 1
