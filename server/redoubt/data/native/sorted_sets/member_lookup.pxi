# Part of `score_index.pyx`: the hash table that leads from the hash of a member to its row.
#
# The table has one slot for each entry, and holds no members. Slots with the same hash and the same row are
# interchangeable. The table grows by linear hashing, like `redoubt.data.storage.hash_table`.

cdef extern from *:
    """
    typedef uint32_t Lanes __attribute__((vector_size(16), aligned(4), may_alias));
    /* Return whether any of 16 words has the same bits as `wanted` above `mask`. */
    static inline int has_high_bits(const uint32_t *words, uint32_t wanted, uint32_t mask) {
        const Lanes *at = (const Lanes *)words;
        wanted |= mask;
        Lanes hits = (Lanes)(((at[0] | mask) == wanted) | ((at[1] | mask) == wanted)
            | ((at[2] | mask) == wanted) | ((at[3] | mask) == wanted));
        uint64_t halves[2];
        memcpy(halves, &hits, sizeof(halves));
        return (halves[0] | halves[1]) != 0;
    }
    """
    bint has_high_bits(const uint32_t *words, uint32_t wanted, uint32_t mask) nogil

cdef enum:
    SLOTS_PER_BUCKET = 32
    SLOTS_PER_BUCKET_MIN = 8
    # A bucket grows by this many slots, which is the smallest block of the heap.
    SLOTS_ADDED = 4
    HINT_BITS = 6
    HINT_MASK = (1 << HINT_BITS) - 1
    # A search compares blocks of this many entries, whose offsets fill a cache line.
    BLOCK_ENTRIES = 16
    ROW_IDS = 1 << (32 - HINT_BITS)
    # The CPU can wait for about this many buckets at once.
    FETCHED_MAX = 32


cdef struct Slot:
    uint32_t hashed
    # The ID of the row, and a hint of where the entry was last seen in that row.
    uint32_t place


cdef struct SlotBucket:
    Slot *slots
    uint32_t count
    uint32_t capacity


cdef struct Lookup:
    SlotBucket *buckets
    uint32_t bucket_count
    uint32_t bucket_capacity
    uint32_t mask
    size_t slot_capacity


cdef inline uint32_t _place_of(const Row *row, uint32_t position, uint32_t count) noexcept nogil:
    # The hint is a fraction of the row's `count` entries. Unlike a position, scattered inserts barely change it.
    return row.id << HINT_BITS | (position << HINT_BITS) // count


cdef inline uint32_t _hinted_block(const Row *row, const Slot *slot) noexcept nogil:
    return ((2 * (slot.place & HINT_MASK) + 1) * row.count >> HINT_BITS + 1) // BLOCK_ENTRIES


cdef inline SlotBucket *_bucket_of(const Lookup *lookup, uint32_t hashed) noexcept nogil:
    cdef uint32_t index = hashed & lookup.mask
    return lookup.buckets + (index if index < lookup.bucket_count else index & lookup.mask >> 1)


cdef void _prefetch_buckets(const Lookup *lookup, const uint32_t *hashes, uint32_t count) noexcept nogil:
    cdef SlotBucket *bucket
    cdef uint32_t at
    for at in range(count):
        prefetch_range(_bucket_of(lookup, hashes[at]), 1)
    for at in range(count):
        bucket = _bucket_of(lookup, hashes[at])
        prefetch_range(bucket.slots, bucket.capacity * sizeof(Slot))


cdef uint32_t _hash_entries(
    const Lookup *lookup, const Row *row, uint32_t first, uint32_t past, uint32_t *hashes
) noexcept:
    # Hash up to FETCHED_MAX entries from the start of a range, prefetch their buckets, and return their number.
    cdef uint32_t at, count = min(past - first, <uint32_t>FETCHED_MAX)
    for at in range(count):
        hashes[at] = _hash_of(_member_at(row, first + at))
    _prefetch_buckets(lookup, hashes, count)
    return count


cdef bint _resize_bucket(Lookup *lookup, SlotBucket *bucket, uint32_t capacity) noexcept:
    # Return False, and change nothing, if there is no memory.
    capacity = (capacity + SLOTS_ADDED - 1) & ~(SLOTS_ADDED - 1)
    cdef Slot *slots = <Slot *>allocate_buffer(capacity * sizeof(Slot))
    if slots == NULL:
        return False
    if bucket.count:
        memmove(slots, bucket.slots, bucket.count * sizeof(Slot))
    free_buffer(bucket.slots)
    lookup.slot_capacity += <Py_ssize_t>capacity - <Py_ssize_t>bucket.capacity
    bucket.slots = slots
    bucket.capacity = capacity
    return True


cdef int _add_bucket(Lookup *lookup) except -1:
    # Split the next bucket, or create the first one.
    cdef uint32_t at, kept = 0, moved = 0, index = lookup.bucket_count
    cdef uint32_t mask = 2 * lookup.mask + 1 if index > lookup.mask else lookup.mask
    if index == lookup.bucket_capacity:
        lookup.buckets = <SlotBucket *>_grown_array(lookup.buckets, _grown_capacity(index) * sizeof(SlotBucket))
        lookup.bucket_capacity = _grown_capacity(index)
    cdef SlotBucket *half = lookup.buckets + index
    cdef SlotBucket *source = lookup.buckets + (index & mask >> 1)
    half[0] = SlotBucket(NULL, 0, 0)
    for at in range(source.count):
        moved += source.slots[at].hashed & mask == index
    if not _resize_bucket(lookup, half, moved + 1):
        raise MemoryError
    for at in range(source.count):
        # Writing each slot to both halves avoids a branch that no CPU can predict.
        moved = source.slots[at].hashed & mask == index
        half.slots[half.count] = source.slots[at]
        source.slots[kept] = source.slots[at]
        half.count += moved
        kept += 1 - moved
    source.count = kept
    _resize_bucket(lookup, source, kept + 1)
    lookup.mask = mask
    lookup.bucket_count += 1
    return 0


cdef void _drop_last_bucket(Lookup *lookup) noexcept:
    lookup.bucket_count -= 1
    lookup.slot_capacity -= lookup.buckets[lookup.bucket_count].capacity
    free_buffer(lookup.buckets[lookup.bucket_count].slots)
    if lookup.bucket_count <= (lookup.mask >> 1) + 1:
        lookup.mask >>= 1


cdef void _merge_buckets(Lookup *lookup, size_t slot_count) noexcept:
    cdef SlotBucket *last
    cdef SlotBucket *target
    while slot_count < SLOTS_PER_BUCKET_MIN * <size_t>(lookup.bucket_count - 1):
        last = lookup.buckets + lookup.bucket_count - 1
        target = lookup.buckets + ((lookup.bucket_count - 1) & lookup.mask >> 1)
        if not _resize_bucket(lookup, target, target.count + last.count + 1):
            return
        memmove(target.slots + target.count, last.slots, last.count * sizeof(Slot))
        target.count += last.count
        _drop_last_bucket(lookup)


cdef inline SlotBucket *_bucket_with_room(Lookup *lookup, uint32_t hashed, size_t slot_count) except NULL:
    if slot_count > SLOTS_PER_BUCKET * <size_t>lookup.bucket_count:
        _add_bucket(lookup)
    cdef SlotBucket *bucket = _bucket_of(lookup, hashed)
    if bucket.count == bucket.capacity and not _resize_bucket(lookup, bucket, bucket.count + 1):
        raise MemoryError
    return bucket


cdef inline Slot *_slot_in(const SlotBucket *bucket, uint32_t hashed, uint32_t row_id) except NULL:
    cdef uint32_t at
    for at in range(bucket.count):
        if bucket.slots[at].hashed == hashed and bucket.slots[at].place >> HINT_BITS == row_id:
            return bucket.slots + at
    raise AssertionError("an entry of a sorted set has no slot")


cdef int _remove_slots(Lookup *lookup, const Row *row, uint32_t first, uint32_t past) except -1:
    cdef uint32_t hashes[FETCHED_MAX]
    cdef uint32_t at
    cdef SlotBucket *bucket
    cdef Slot *slot
    while first < past:
        for at in range(_hash_entries(lookup, row, first, past, hashes)):
            bucket = _bucket_of(lookup, hashes[at])
            slot = _slot_in(bucket, hashes[at], row.id)
            bucket.count -= 1
            slot[0] = bucket.slots[bucket.count]
            if bucket.capacity > bucket.count + 3 * SLOTS_ADDED:
                _resize_bucket(lookup, bucket, bucket.count + 1)
            first += 1
    return 0


cdef int _redirect_slots(Lookup *lookup, const Row *row, uint32_t first, uint32_t old_id) except -1:
    # Follow the entries of a row from `first` on, which were in the row `old_id`, and renew their hints.
    cdef uint32_t hashes[FETCHED_MAX]
    cdef uint32_t at
    while lookup.bucket_count and first < row.count:
        for at in range(_hash_entries(lookup, row, first, row.count, hashes)):
            _slot_in(_bucket_of(lookup, hashes[at]), hashes[at], old_id).place = _place_of(row, first, row.count)
            first += 1
    return 0


cdef inline Py_ssize_t _search_block(
    const Row *row, uint32_t block, uint32_t hashed, bytes member, bint is_guess
) noexcept:
    cdef const uint32_t *offsets = _offsets(row)
    cdef uint32_t position, first = block * BLOCK_ENTRIES
    if first + BLOCK_ENTRIES <= row.count and not has_high_bits(offsets + first, hashed, OFFSET_MASK):
        return -1
    for position in range(first, min(first + BLOCK_ENTRIES, row.count)):
        if offsets[position] ^ hashed > OFFSET_MASK:
            continue
        prefetch_range(_scores(row) + position, 1)
        if is_guess:
            return position
        if member is None:
            if _hash_of(_member_at(row, position)) == hashed:
                return position
        elif _compare(_member_at(row, position), PyBytes_AS_STRING(member), PyBytes_GET_SIZE(member)) == 0:
            return position
    return -1


cdef Py_ssize_t _search_row(const Row *row, Slot *slot, bytes member, bint is_guess) noexcept:
    # Return the position of a member, or -1. None matches any member with the slot's hash. Other entries shift
    # a position, so the search widens from the hint, and then corrects the hint. A guess reads no member.
    cdef uint32_t distance = 0, last = (row.count - 1) // BLOCK_ENTRIES
    cdef uint32_t hint = _hinted_block(row, slot)
    cdef Py_ssize_t found = _search_block(row, hint, slot.hashed, member, is_guess)
    while found < 0 and distance < max(hint, last - hint):
        distance += 1
        found = _search_block(row, hint + distance, slot.hashed, member, is_guess)
        if found < 0 and distance <= hint:
            found = _search_block(row, hint - distance, slot.hashed, member, is_guess)
    if distance and found >= 0:
        slot.place = _place_of(row, found, row.count)
    return found
