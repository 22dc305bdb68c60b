# Part of `heap.pyx`: the regions, which hold the blocks above 512 bytes.
#
# A region is a sequence of blocks and holes of any size, each with a header. A freed block merges with the
# holes beside it, so two holes are never neighbors. Lists by size lead to a hole that fits closely. All sizes
# thus share their free memory, whereas slabs would keep a reserve for each size.
#
# Source: Masmano et al., "TLSF: a New Dynamic Memory Allocator for Real-Time Systems" (2004).

cdef enum:
    REGION_SHIFT = OPENED_SHIFT
    REGION_BYTES = 1 << REGION_SHIFT
    BLOCK_BYTES_MAX = REGION_BYTES // 4
    HEADER_BYTES = 8
    ALIGNMENT = 16
    # The first header leaves a gap that aligns the content. The same gap remains at the end.
    USABLE_BYTES = REGION_BYTES - ALIGNMENT
    # The sizes in one list differ by at most 3%. The first list starts at SMALL_BYTES_MAX.
    FIRST_LIST_SHIFT = 9
    LISTS_PER_DOUBLING_SHIFT = 5
    LIST_COUNT = (REGION_SHIFT - FIRST_LIST_SHIFT) << LISTS_PER_DOUBLING_SHIFT
    LIST_WORDS = LIST_COUNT // 64 + 1
    # The list of the requested size also has holes that are too small. This many of its holes are tried.
    TRIED_HOLES_MAX = 8
    # Cutting a hole below 4 KiB often leaves a rest that no block fits. Some holes of each such list therefore
    # wait for a block of their own size.
    WAITING_LISTS = 3 << LISTS_PER_DOUBLING_SHIFT
    WAITING_HOLES_MAX = 4
    # The tags of holes. The pages of a RELEASED_HOLE are not resident.
    HOLE = 1
    RELEASED_HOLE = 3


cdef struct Header:
    uint32_t size  # includes HEADER_BYTES
    uint32_t tag  # For a block, this is the size of the hole before it, or 0.
    # Only a listed hole has links. The content of a block begins here.
    Header *next
    Header *previous


cdef struct Region:
    uint32_t block_bytes
    uint32_t block_count
    uint32_t hole_count
    uint32_t free_page_bytes  # the whole pages in the holes
    bint is_closed  # The region is being emptied by a compaction, so its holes are not listed.
    bint is_dirty  # Free pages may be resident.


cdef Region *regions = NULL
cdef size_t region_count = 0
cdef Header *hole_lists[LIST_COUNT]
cdef size_t list_lengths[LIST_COUNT]
# One bit for each list that has a hole to spare for a smaller block.
cdef uint64_t spare_lists[LIST_WORDS]


cdef inline Region *region_of(const void *address) noexcept nogil:
    # Return NULL for an address outside the regions.
    cdef size_t offset = <size_t>address - <size_t>region_space
    return &regions[offset >> REGION_SHIFT] if offset < space_bytes else NULL


cdef inline Header *header_of(void *content) noexcept nogil:
    return <Header *>(<char *>content - HEADER_BYTES)


cdef inline size_t content_bytes(void *content) noexcept nogil:
    return header_of(content).size - HEADER_BYTES


cdef void *take_from_region(size_t wanted_bytes) noexcept nogil:
    cdef size_t size = with_header(wanted_bytes)
    cdef Header *block = find_hole(size)
    cdef Region *region
    cdef uint32_t tag
    if block == NULL:
        block = new_region()
        if block == NULL:
            return NULL
    region, tag = region_of(block), block.tag
    remove_hole(region, block)
    block.tag = 0
    cut(region, block, size, tag)
    region.block_bytes += size
    region.block_count += 1
    return <char *>block + HEADER_BYTES


cdef void return_to_region(Region *region, void *content) noexcept nogil:
    cdef Header *hole = header_of(content)
    cdef size_t before_bytes = hole.tag
    cdef size_t free_page_bytes = region.free_page_bytes
    cdef size_t size = hole.size
    if unlikely(is_hole(hole)):
        Py_FatalError("a block of the heap was freed twice, or its header was overwritten")
    region.block_bytes -= size
    region.block_count -= 1
    size += remove_hole_after(region, hole)
    if before_bytes:
        hole.tag = HOLE
        hole = <Header *>(<char *>hole - before_bytes)
        remove_hole(region, hole)
    add_hole(region, hole, before_bytes + size, HOLE)
    # The copies of a compaction may need new pages, so the originals give up theirs at once.
    if unlikely(region.is_closed) and region.free_page_bytes > free_page_bytes:
        release_hole(hole)


cdef bint resize_in_region(Region *region, void *content, size_t wanted_bytes) noexcept nogil:
    # Shrink a block, or let it grow into the hole after it. Return False if the block must move.
    cdef Header *block = header_of(content)
    cdef Header *after = following(block)
    cdef size_t size = with_header(wanted_bytes)
    if size > block.size + (after.size if after != NULL and is_hole(after) else 0):
        return False
    if size != block.size:
        region.block_bytes += size - block.size
        block.size += remove_hole_after(region, block)
        cut(region, block, size, HOLE)
    return True


cdef void release_region(Region *region) noexcept nogil:
    cdef Header *header = first_header(region)
    region.is_dirty = False
    while header != NULL:
        if header.tag == HOLE:
            release_hole(header)
        header = following(header)


cdef void set_closed(Region *region, bint is_closed) noexcept nogil:
    cdef Header *header = first_header(region)
    region.is_closed = is_closed
    while header != NULL:
        if is_hole(header) and is_closed:
            unlink_hole(header)
        elif is_hole(header):
            link_hole(header)
        header = following(header)


cdef Header *find_hole(size_t size) noexcept nogil:
    # Return a hole of nearly this size, or else the smallest hole that may be cut.
    cdef size_t index = list_of(size)
    cdef Header *hole = hole_lists[index]
    cdef size_t word = (index + 1) >> 6
    cdef uint64_t bits = spare_lists[word] & (UINT64_MAX << ((index + 1) & 63))
    for _ in range(TRIED_HOLES_MAX):
        if hole == NULL:
            break
        if hole.size >= size:
            return hole
        hole = hole.next
    while not bits:
        word += 1
        if word == LIST_WORDS:
            return NULL
        bits = spare_lists[word]
    return hole_lists[64 * word + __builtin_ctzl(bits)]


cdef Header *new_region() noexcept nogil:
    # Return the region's only hole.
    global region_count
    cdef Region *region = &regions[region_count]
    if not extend(region_space, region_count << REGION_SHIFT):
        return NULL
    region_count += 1
    add_hole(region, first_header(region), USABLE_BYTES, RELEASED_HOLE)
    return first_header(region)


cdef inline void cut(Region *region, Header *block, size_t size, uint32_t rest_tag) noexcept nogil:
    # Reduce a block that has no hole after it to `size`. The rest becomes a hole.
    cdef size_t rest_bytes = block.size - size
    block.size = size
    if rest_bytes:
        add_hole(region, following(block), rest_bytes, rest_tag)
    elif following(block) != NULL:
        following(block).tag = 0


cdef inline void add_hole(Region *region, Header *hole, size_t size, uint32_t tag) noexcept nogil:
    hole.size, hole.tag = size, tag
    cdef size_t free_page_bytes = page_bytes_in(hole)
    if following(hole) != NULL:
        following(hole).tag = size
    region.hole_count += 1
    region.free_page_bytes += free_page_bytes
    if free_page_bytes and tag == HOLE:
        region.is_dirty = True
    if not region.is_closed:
        link_hole(hole)


cdef inline void remove_hole(Region *region, Header *hole) noexcept nogil:
    region.hole_count -= 1
    region.free_page_bytes -= page_bytes_in(hole)
    if not region.is_closed:
        unlink_hole(hole)


cdef inline size_t remove_hole_after(Region *region, Header *block) noexcept nogil:
    # Return the size of that hole, or 0 if there is none.
    cdef Header *after = following(block)
    if after == NULL or not is_hole(after):
        return 0
    remove_hole(region, after)
    return after.size


cdef void release_hole(Header *hole) noexcept nogil:
    if page_bytes_in(hole):
        hole.tag = RELEASED_HOLE
        drop_pages(<char *>first_page_in(hole), page_bytes_in(hole), True)


cdef inline void link_hole(Header *hole) noexcept nogil:
    # The newest hole comes first, because its pages are resident. No block fits a small hole.
    cdef size_t index
    if hole.size > SMALL_BYTES_MAX:
        index = list_of(hole.size)
        hole.previous, hole.next = NULL, hole_lists[index]
        if hole.next != NULL:
            hole.next.previous = hole
        hole_lists[index] = hole
        list_lengths[index] += 1
        spare_lists[index >> 6] |= <uint64_t>has_spare_hole(index) << (index & 63)


cdef inline void unlink_hole(Header *hole) noexcept nogil:
    cdef size_t index
    if hole.size <= SMALL_BYTES_MAX:
        return
    index = list_of(hole.size)
    if hole.next != NULL:
        hole.next.previous = hole.previous
    if hole.previous != NULL:
        hole.previous.next = hole.next
    else:
        hole_lists[index] = hole.next
    list_lengths[index] -= 1
    if not has_spare_hole(index):
        spare_lists[index >> 6] &= ~(<uint64_t>1 << (index & 63))


cdef inline bint has_spare_hole(size_t index) noexcept nogil:
    return list_lengths[index] > (WAITING_HOLES_MAX if index < WAITING_LISTS else 0)


cdef inline size_t list_of(size_t size) noexcept nogil:
    cdef int shift = 63 - __builtin_clzl(size)
    cdef size_t step = (size - (<size_t>1 << shift)) >> (shift - LISTS_PER_DOUBLING_SHIFT)
    return ((shift - FIRST_LIST_SHIFT) << LISTS_PER_DOUBLING_SHIFT) + step


cdef inline size_t with_header(size_t wanted_bytes) noexcept nogil:
    # `redoubt.data.native.memory.object_sizes` counts the same size.
    return (wanted_bytes + HEADER_BYTES + ALIGNMENT - 1) & -<size_t>ALIGNMENT


cdef inline bint is_hole(const Header *header) noexcept nogil:
    return header.tag & HOLE


cdef inline Header *first_header(const Region *region) noexcept nogil:
    return header_of(region_space + (<size_t>(region - regions) << REGION_SHIFT) + ALIGNMENT)


cdef inline Header *following(const Header *header) noexcept nogil:
    # Return NULL at the end of the region.
    cdef char *end = <char *>header + header.size
    return <Header *>end if (<size_t>end + HEADER_BYTES) % REGION_BYTES else NULL


cdef inline size_t first_page_in(const Header *hole) noexcept nogil:
    return (<size_t>hole + sizeof(Header) + page_bytes - 1) & -page_bytes


cdef inline size_t page_bytes_in(const Header *hole) noexcept nogil:
    # Return the size of the whole pages between the hole's links and the next header.
    cdef size_t end = <size_t>hole + hole.size + (HEADER_BYTES if following(hole) == NULL else 0)
    return max(end & -page_bytes, first_page_in(hole)) - first_page_in(hole)
