# Part of `score_index.pyx`: the operations that find entries by member, and the builder.

cdef enum:
    # A longer argument is probably not a member, and is slow to hash.
    PREFETCHED_LENGTH_MAX = 255
    # The hinted block and its neighbors.
    PREFETCHED_BLOCKS = 3


cdef inline Row *_row_of_slot(ScoreIndex index, const Slot *slot) noexcept:
    return index.rows + index.numbers[slot.place >> HINT_BITS]


cdef Row *_find_member(ScoreIndex index, bytes member, uint32_t *position) except? NULL:
    # Return the row of a member or NULL, and store the position within that row in `position`.
    assert index.has_lookup, "the index has no lookup"
    cdef uint32_t at, hashed = <uint32_t>PyObject_Hash(member)
    cdef SlotBucket *bucket = _bucket_of(&index.lookup, hashed)
    cdef Slot *slots = bucket.slots
    cdef Py_ssize_t found
    for at in range(bucket.count):
        if slots[at].hashed == hashed:
            found = _search_row(_row_of_slot(index, slots + at), slots + at, member, False)
            if found >= 0:
                position[0] = found
                return _row_of_slot(index, slots + at)
    return NULL


def score_of(ScoreIndex index not None, bytes member not None):
    cdef uint32_t position
    cdef Row *row = _find_member(index, member, &position)
    return None if row == NULL else _scores(row)[position]


def rank_of_member(ScoreIndex index not None, bytes member not None):
    cdef uint32_t position
    cdef Row *row = _find_member(index, member, &position)
    return -1 if row == NULL else index.rank_of_row(row - index.rows) + position


def put_member(ScoreIndex index not None, bytes member not None, double score):
    cdef uint32_t position
    cdef Row *row = _find_member(index, member, &position)
    if row == NULL:
        index.add_entry(score, member)
        return None
    cdef double old = _scores(row)[position]
    if old != score:
        index.move_entry(row - index.rows, position, score, member)
    return old


def discard_member(ScoreIndex index not None, bytes member not None):
    cdef uint32_t position
    cdef Row *row = _find_member(index, member, &position)
    if row == NULL:
        return None
    cdef double old = _scores(row)[position]
    index.remove_range(row - index.rows, position, position + 1)
    return old


def prefetch_members(ScoreIndex index not None, list commands not None):
    cdef uint32_t hashes[FETCHED_MAX]
    cdef Slot *found[FETCHED_MAX]
    cdef Py_ssize_t guess
    cdef uint32_t at, position, first, count = 0, found_count = 0
    cdef SlotBucket *bucket
    cdef Row *row
    cdef list argv
    for argv in commands:
        member = argv[len(argv) - 1] if argv and index.has_lookup and count < FETCHED_MAX else None
        if isinstance(member, bytes) and PyBytes_GET_SIZE(member) <= PREFETCHED_LENGTH_MAX:
            hashes[count] = <uint32_t>PyObject_Hash(member)
            count += 1
    _prefetch_buckets(&index.lookup, hashes, count)
    for at in range(count):
        bucket = _bucket_of(&index.lookup, hashes[at])
        for position in range(bucket.count):
            if bucket.slots[position].hashed == hashes[at]:
                found[found_count] = bucket.slots + position
                row = _row_of_slot(index, found[found_count])
                first = (max(_hinted_block(row, found[found_count]), 1U) - 1) * BLOCK_ENTRIES
                prefetch_range(_offsets(row) + first, PREFETCHED_BLOCKS * BLOCK_ENTRIES * sizeof(uint32_t))
                found_count += 1
                break
    for at in range(found_count):
        row = _row_of_slot(index, found[at])
        guess = _search_row(row, found[at], None, True)
        if guess >= 0:
            prefetch_range(_member_at(row, guess), row.used // row.count)


def scan_members(ScoreIndex index not None, uint32_t cursor, Py_ssize_t count):
    assert index.has_lookup, "the index has no lookup"
    cdef list found = []
    cdef Lookup *lookup = &index.lookup
    cdef Scratch scratch
    cdef SlotBucket *bucket
    cdef uint64_t *order
    cdef uint32_t at, total, mask
    while True:
        bucket = _bucket_of(lookup, reversed_bits(cursor))
        owner = reserve(&scratch, bucket.count * sizeof(uint64_t))
        order = <uint64_t *>scratch.start
        total = _order_slots(bucket, cursor, order)
        for at in range(total):
            if len(found) >= max(count, 1) and (at == 0 or order[at] >> 32 != order[at - 1] >> 32):
                return order[at] >> 32, found
            _append_scanned(index, order, at, total, found)
        # A bucket that this round has not split yet covers twice as many positions.
        mask = lookup.mask
        if <uint32_t>(bucket - lookup.buckets) | (mask ^ mask >> 1) >= lookup.bucket_count:
            mask >>= 1
        cursor = (cursor | ~reversed_bits(mask)) + 1
        if cursor == 0:
            return 0, found


cdef uint32_t _order_slots(const SlotBucket *bucket, uint32_t cursor, uint64_t *order) noexcept:
    # Sort the slots from a SCAN position on, each as its position above its place. Return their number.
    cdef uint32_t at, target, total = 0
    cdef uint64_t rank
    for at in range(bucket.count):
        rank = <uint64_t>reversed_bits(bucket.slots[at].hashed) << 32 | bucket.slots[at].place
        if rank >> 32 >= cursor:
            target = total
            while target and order[target - 1] > rank:
                order[target] = order[target - 1]
                target -= 1
            order[target] = rank
            total += 1
    return total


cdef int _append_scanned(ScoreIndex index, const uint64_t *order, uint32_t at, uint32_t total, list found) except -1:
    # The first of several interchangeable slots returns the entries of all of them.
    cdef Slot slot = Slot(reversed_bits(order[at] >> 32), <uint32_t>order[at])
    cdef Row *row = _row_of_slot(index, &slot)
    cdef Py_ssize_t position
    if at and order[at - 1] >> HINT_BITS == order[at] >> HINT_BITS:
        return 0
    if at + 1 < total and order[at + 1] >> HINT_BITS == order[at] >> HINT_BITS:
        for position in range(row.count):
            if _hash_of(_member_at(row, position)) == slot.hashed:
                found.append(_pair_at(row, position))
        return 0
    position = _search_row(row, &slot, None, False)
    assert position >= 0, "a slot of a sorted set has no entry"
    found.append(_pair_at(row, position))
    return 0


@cython.final
cdef class ScoreIndexBuilder:
    """Builds an index with a lookup from entries in descending order."""

    # While the entries descend, the rows of the index are in reverse order.
    cdef ScoreIndex index
    cdef bint is_descending
    # The entries of the next row, and the size of their members.
    cdef list members
    cdef double scores[ROW_BUILT]
    cdef size_t member_bytes
    cdef double last_score
    cdef bytes last_member
    cdef readonly bytes duplicate

    def __cinit__(self):
        self.index = ScoreIndex(True)
        self.members = []
        self.is_descending = True

    def extend(self, list pairs not None):
        for pair in pairs:
            member, score = <tuple?>pair
            self.append(<bytes?>member, score)

    def extend_flat(self, list items not None):
        cdef Py_ssize_t at
        for at in range(0, len(items) - 1, 2):
            self.append(<bytes?>items[at], items[at + 1])

    def finish(self):
        if self.is_descending:
            self.end_descent()
        return self.index

    cdef int append(self, bytes member, double score) except -1:
        if self.is_descending and self.last_member is not None:
            if score > self.last_score or (score == self.last_score and member > self.last_member):
                self.end_descent()
        if not self.is_descending:
            return self.index.add_entry(score, member) if self.is_new(member) else 0
        if len(self.members) == ROW_BUILT or self.member_bytes >= BUILT_BYTES:
            self.end_row()
        self.last_score = self.scores[len(self.members)] = score
        self.last_member = member
        self.members.append(member)
        self.member_bytes += _stored_bytes(member)
        return 0

    cdef bint is_new(self, bytes member) except -1:
        cdef uint32_t position
        if _find_member(self.index, member, &position) == NULL:
            return True
        self.duplicate = member
        return False

    cdef int end_row(self) except -1:
        cdef uint32_t hashes[FETCHED_MAX]
        cdef ScoreIndex index = self.index
        cdef uint32_t at, count, left = len(self.members)
        cdef Row *row = index.insert_row(index.row_count, left, self.member_bytes)
        while left:
            count = min(left, <uint32_t>FETCHED_MAX)
            for at in range(count):
                hashes[at] = <uint32_t>PyObject_Hash(self.members[left - 1 - at])
            _prefetch_buckets(&index.lookup, hashes, count)
            for at in range(count):
                left -= 1
                if self.is_new(self.members[left]):
                    index.insert(row, row.count, self.scores[left], self.members[left], len(self.members))
        if not row.count:
            index.delete_row(index.row_count - 1)
        self.members = []
        self.member_bytes = 0
        return 0

    cdef int end_descent(self) except -1:
        cdef Py_ssize_t number
        cdef ScoreIndex index = self.index
        if self.members:
            self.end_row()
        cdef Row *rows = index.rows
        cdef Py_ssize_t last = index.row_count - 1
        for number in range(index.row_count // 2):
            rows[number], rows[last - number] = rows[last - number], rows[number]
        index.renumber(0)
        self.is_descending = False
        return 0
