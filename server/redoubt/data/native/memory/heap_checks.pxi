# Part of `heap.pyx`: compares the headers, the counters and the lists of the regions, for tests.

def is_consistent():
    cdef size_t index, length, unlisted_count = 0
    cdef Header *hole
    cdef Header *previous
    for index in range(region_count):
        if not is_region_consistent(&regions[index], &unlisted_count):
            return False
    for index in range(LIST_COUNT):
        previous, hole, length = NULL, hole_lists[index], 0
        if has_spare_hole(index) != spare_lists[index >> 6] >> (index & 63) & 1:
            return False
        while hole != NULL:
            if not is_hole(hole) or hole.previous != previous or list_of(hole.size) != index:
                return False
            if region_of(hole).is_closed:
                return False
            previous, hole, length = hole, hole.next, length + 1
        if length != list_lengths[index]:
            return False
        unlisted_count -= length
    return unlisted_count == 0


cdef bint is_region_consistent(Region *region, size_t *listable_count) noexcept:
    cdef Region counted = Region(0, 0, 0, 0, region.is_closed, region.is_dirty)
    cdef Header *header = first_header(region)
    cdef size_t hole_bytes = 0
    while header != NULL:
        if not header.size or header.size % ALIGNMENT or region_of(<char *>header + header.size) != region:
            return False
        if is_hole(header):
            if hole_bytes or (header.tag == HOLE and page_bytes_in(header) and not region.is_dirty):
                return False
            hole_bytes = header.size
            counted.hole_count += 1
            counted.free_page_bytes += page_bytes_in(header)
            listable_count[0] += header.size > SMALL_BYTES_MAX and not region.is_closed
        else:
            if header.tag != hole_bytes:
                return False
            hole_bytes = 0
            counted.block_count += 1
            counted.block_bytes += header.size
        header = following(header)
    return memcmp(&counted, region, sizeof(Region)) == 0
