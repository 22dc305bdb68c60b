# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False, auto_pickle=False
"""The compiled version of `score_index.py`, which documents the interface.

Each row is one buffer:

    scores   8 bytes per entry, sorted
    offsets  4 bytes per entry: the offset of the member in the members area, and 14 bits of its hash
    members  a length byte and the text, in insertion order

An insert or a removal moves only scores and offsets. The members area is compacted when a quarter of it is
unused. A member of 255 bytes or more is a separate object.

The lookup (`member_lookup.pxi`) names the row of each member, and the hash bits find the member in that row.
An entry therefore takes about 23 bytes beside the only copy of its member.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from cpython.object cimport PyObject, PyObject_Hash
from cpython.ref cimport Py_DECREF, Py_INCREF
from libc.stdint cimport uint8_t, uint32_t, uint64_t
from libc.string cimport memcpy, memmove

from redoubt.data.native.buckets.entry_format cimport hash_bytes, reversed_bits
from redoubt.data.native.memory.allocation cimport move_to_mapping, prefetch_range, size_class, string_bytes
from redoubt.data.native.memory.heap cimport allocate_buffer, free_buffer, moved_buffer, moved_object
from redoubt.data.native.sorted_sets.score_reply cimport (
    PAIR_FRAME_BYTES_MAX,
    compare_texts,
    put_member as put_reply_member,
    put_range_header,
)
from redoubt.data.native.memory.scratch cimport Scratch, reserve
from redoubt.resp.wire cimport HEADER_BYTES_MAX

include "score_rows.pxi"
include "member_lookup.pxi"

ROW_MAX = 512
cdef enum:
    _ROW_MAX = 512
    ROW_BUILT = 384
    ROW_MIN = 32
    # The members of a row take at most this many bytes, so that the row fits a movable block of the heap.
    MEMBER_BYTES_MAX = 22 << 10
    BUILT_BYTES = MEMBER_BYTES_MAX * 3 // 4
    # The most buckets that the entries of one row need.
    BUCKETS_PER_ROW = _ROW_MAX // SLOTS_PER_BUCKET_MIN
    FREED_BYTES_PER_ROW = 256 << 10
    # With this many rows, the gaps in the first and the last row are negligible.
    QUEUE_ROWS_MIN = 16
    # A smaller index usually stays in the CPU cache.
    PREFETCHED_ROWS_MIN = 32


@cython.final
cdef class ScoreIndex:
    """A sorted sequence of (score, member) entries with access by rank."""

    cdef Row *rows
    cdef Py_ssize_t row_count
    cdef Py_ssize_t row_capacity
    # The number of the row with each ID. Each unused ID holds the next unused ID instead.
    cdef uint32_t *numbers
    cdef Py_ssize_t buffer_bytes
    cdef readonly Py_ssize_t count
    # The memory of the members that are separate objects.
    cdef Py_ssize_t long_bytes
    cdef Lookup lookup
    cdef uint32_t unused_id
    cdef bint has_lookup
    # Whether the subtotals of the rows are current.
    cdef bint is_summed

    def __cinit__(self, bint has_lookup=False):
        if has_lookup:
            _add_bucket(&self.lookup)
        self.has_lookup = has_lookup

    def __dealloc__(self):
        cdef Py_ssize_t number
        for number in range(self.row_count):
            self.release(&self.rows[number], 0, self.rows[number].count)
            free_buffer(self.rows[number].buffer)
        while self.lookup.bucket_count:
            _drop_last_bucket(&self.lookup)
        PyMem_Free(self.lookup.buckets)
        PyMem_Free(self.rows)
        PyMem_Free(self.numbers)

    cdef void release(self, Row *row, uint32_t first, uint32_t past):
        # Release the references of the long members in a range that is about to be removed.
        cdef uint32_t position
        cdef uint8_t *member
        if not self.long_bytes:
            return
        for position in range(first, past):
            member = _member_at(row, position)
            if member[0] == LONG_MEMBER:
                self.long_bytes -= string_bytes(PyBytes_GET_SIZE(<object>_read_pointer(member)))
                Py_DECREF(<object>_read_pointer(member))

    cdef int reallocate(self, Row *row, uint32_t capacity, size_t size) except -1:
        # Compact a row into a new buffer for at least `capacity` entries and `size` bytes of members.
        cdef Row result
        cdef size_t total
        capacity = (capacity + 7) & ~7
        total = size_class(INDEX_BYTES * <size_t>capacity + size)
        result.buffer = <uint8_t *>allocate_buffer(total) if total <= OFFSET_MASK else NULL
        if result.buffer == NULL:
            raise MemoryError
        result.count = result.used = result.gap_bytes = 0
        result.capacity = capacity
        result.subtotal = row.subtotal
        result.id = row.id
        result.size = total - INDEX_BYTES * <size_t>capacity
        if row.buffer != NULL:
            if row.gap_bytes:
                prefetch_range(row.buffer + INDEX_BYTES * <size_t>row.capacity, row.used)
                _append_entries(&result, row, 0, row.count)
            else:
                _copy_without_gaps(&result, row)
            self.buffer_bytes -= INDEX_BYTES * <size_t>row.capacity + row.size
            free_buffer(row.buffer)
        self.buffer_bytes += total
        row[0] = result
        return 0

    cdef Row *insert_row(self, Py_ssize_t number, uint32_t capacity, size_t size) except NULL:
        # Insert an empty row before row `number`, with the space that `reallocate` provides.
        cdef Row row = Row(NULL, 0, 0, 0, 0, 0, self.unused_id, 0, 0)
        cdef Py_ssize_t row_id, grown = _grown_capacity(self.row_capacity)
        if self.row_count == ROW_IDS:
            raise MemoryError
        if self.row_count == self.row_capacity:
            self.rows = <Row *>_grown_array(self.rows, grown * sizeof(Row))
            self.numbers = <uint32_t *>_grown_array(self.numbers, grown * sizeof(uint32_t))
            for row_id in range(self.row_capacity, grown):
                self.numbers[row_id] = row_id + 1
            self.row_capacity = grown
        self.reallocate(&row, capacity, size)
        self.unused_id = self.numbers[row.id]
        memmove(self.rows + number + 1, self.rows + number, (self.row_count - number) * sizeof(Row))
        self.row_count += 1
        self.rows[number] = row
        self.renumber(number)
        return self.rows + number

    cdef void renumber(self, Py_ssize_t first) noexcept:
        cdef Py_ssize_t number
        for number in range(first, self.row_count if self.has_lookup else 0):
            self.numbers[self.rows[number].id] = number
        self.is_summed = False

    cdef void delete_row(self, Py_ssize_t number) noexcept:
        # Free a row whose references have been released or stolen.
        self.buffer_bytes -= INDEX_BYTES * <size_t>self.rows[number].capacity + self.rows[number].size
        free_buffer(self.rows[number].buffer)
        self.numbers[self.rows[number].id] = self.unused_id
        self.unused_id = self.rows[number].id
        self.row_count -= 1
        memmove(self.rows + number, self.rows + number + 1, (self.row_count - number) * sizeof(Row))
        self.renumber(number)

    cdef Py_ssize_t row_of(self, double score, bytes member) noexcept:
        # Return the first row whose last entry does not sort before this entry, or the number of rows.
        cdef Row *row
        cdef Py_ssize_t low = 0
        cdef Py_ssize_t past = self.row_count
        cdef Py_ssize_t middle
        while low < past:
            middle = (low + past) >> 1
            row = &self.rows[middle]
            if row.last < score or (row.last == score and _is_before(row, row.count - 1, score, member)):
                low = middle + 1
            else:
                past = middle
        return low

    cdef uint32_t position_in(self, const Row *row, double score, bytes member) noexcept:
        # Return the number of entries in a row that sort before this entry.
        cdef uint32_t low = 0
        cdef uint32_t past = row.count
        cdef uint32_t middle
        if self.row_count >= PREFETCHED_ROWS_MIN:  # The caller will move about half of the range.
            prefetch_range(row.buffer, INDEX_BYTES * row.capacity)
        while low < past:
            middle = (low + past) >> 1
            if _is_before(row, middle, score, member):
                low = middle + 1
            else:
                past = middle
        return low

    cdef void sum_rows(self) noexcept nogil:
        # Rebuild the Fenwick tree. Node n, counted from 1, covers the n & -n rows that end with row n.
        cdef Py_ssize_t node
        for node in range(self.row_count):
            self.rows[node].subtotal = self.rows[node].count
        for node in range(1, self.row_count + 1):
            if node + (node & -node) <= self.row_count:
                self.rows[node + (node & -node) - 1].subtotal += self.rows[node - 1].subtotal
        self.is_summed = True

    cdef inline void count_entries(self, Py_ssize_t number, Py_ssize_t added) noexcept nogil:
        # Record that a row has gained or lost entries.
        cdef Py_ssize_t node = number + 1
        self.count += added
        while self.is_summed and node <= self.row_count:
            self.rows[node - 1].subtotal += added
            node += node & -node

    cdef Py_ssize_t rank_of_row(self, Py_ssize_t number) noexcept nogil:
        # Return the number of entries in all earlier rows.
        cdef Py_ssize_t rank = 0
        if number == self.row_count - 1:
            return self.count - self.rows[number].count
        if number and not self.is_summed:
            self.sum_rows()
        while number:
            rank += self.rows[number - 1].subtotal
            number &= number - 1
        return rank

    cdef Py_ssize_t locate(self, Py_ssize_t rank, uint32_t *position) except -1:
        # Return the row of an existing rank, and store the position within that row in `position`.
        cdef Py_ssize_t number = 0
        cdef Py_ssize_t step = 1
        if not 0 <= rank < self.count:
            raise IndexError("the rank is not within the index")
        if rank >= self.count - self.rows[self.row_count - 1].count:
            number = self.row_count - 1
            rank -= self.count - self.rows[number].count
        elif rank >= self.rows[0].count:
            if not self.is_summed:
                self.sum_rows()
            while 2 * step <= self.row_count:
                step *= 2
            while step:
                if number + step <= self.row_count and self.rows[number + step - 1].subtotal <= rank:
                    number += step
                    rank -= self.rows[number - 1].subtotal
                step >>= 1
        position[0] = rank
        return number

    cdef Py_ssize_t locate_range(self, Py_ssize_t first, Py_ssize_t past, uint32_t *position) except -1:
        if not 0 <= first <= past <= self.count:
            raise IndexError("the ranks are not within the index")
        return self.locate(first, position) if first < past else 0

    cdef int insert(self, Row *row, uint32_t position, double score, bytes member, uint32_t count) except -1:
        # `count` is the number of entries that the row will have.
        cdef Py_ssize_t length = PyBytes_GET_SIZE(member)
        cdef uint32_t needed = _stored_bytes(member)
        cdef uint32_t hashed = <uint32_t>PyObject_Hash(member) if self.has_lookup else 0
        cdef SlotBucket *bucket
        cdef uint32_t trailing = row.count - position
        cdef uint32_t live
        cdef uint8_t *entry
        cdef PyObject *reference = <PyObject *>member
        if row.count == row.capacity or row.used + needed > row.size:
            live = _live_bytes(row)
            self.reallocate(row, row.count + 1 + (row.count >> 4), live + needed + (live >> 4))
        if self.has_lookup:
            bucket = _bucket_with_room(&self.lookup, hashed, self.count)
            bucket.slots[bucket.count] = Slot(hashed, _place_of(row, position, count))
            bucket.count += 1
        _shift(row, position + 1, position, trailing)
        _scores(row)[position] = score
        _offsets(row)[position] = hashed & ~OFFSET_MASK | row.used
        entry = _member_at(row, position)
        if length >= LONG_MEMBER:
            self.long_bytes += string_bytes(length)
            Py_INCREF(member)
            entry[0] = LONG_MEMBER
            memcpy(entry + 1, &reference, POINTER_BYTES)
        else:
            entry[0] = length
            memmove(entry + 1, PyBytes_AS_STRING(member), length)
        row.used += needed
        row.count += 1
        self.count_entries(row - self.rows, 1)
        row.last = _scores(row)[row.count - 1]
        return 0

    cdef int remove_range(self, Py_ssize_t number, uint32_t first, uint32_t past) except -1:
        # Remove entries from a row. Then delete, merge or compact the row if necessary.
        cdef Row *row = &self.rows[number]
        cdef uint32_t position
        cdef uint32_t trailing = row.count - past
        for position in range(first, past):
            row.gap_bytes += _length_of(_member_at(row, position))
        if self.has_lookup:
            _remove_slots(&self.lookup, row, first, past)
            _merge_buckets(&self.lookup, self.count - (past - first))
        self.release(row, first, past)
        _shift(row, first, past, trailing)
        row.count -= past - first
        self.count_entries(number, -<Py_ssize_t>(past - first))
        if row.count:
            row.last = _scores(row)[row.count - 1]
        if row.count == 0:
            self.delete_row(number)
        elif self.row_count >= QUEUE_ROWS_MIN and number in (0, self.row_count - 1):
            pass  # further pops will probably empty this row, so compaction is wasted
        elif (
            row.count < ROW_MIN
            and number + 1 < self.row_count
            and row.count + self.rows[number + 1].count <= _ROW_MAX // 2
            and _live_bytes(row) + _live_bytes(row + 1) <= MEMBER_BYTES_MAX // 2
        ):
            self.merge_rows(number)
        elif row.gap_bytes > (row.used >> 2) + 64:
            self.reallocate(row, row.count, _live_bytes(row))
        return 0

    cdef int merge_rows(self, Py_ssize_t number) except -1:
        # Merge a row with the next row.
        cdef Row *row = &self.rows[number]
        cdef Row *following = &self.rows[number + 1]
        cdef uint32_t live = _live_bytes(row) + _live_bytes(following)
        self.reallocate(row, row.count + following.count, live)
        _append_entries(row, following, 0, following.count)
        _redirect_slots(&self.lookup, row, row.count - following.count, following.id)
        self.delete_row(number + 1)
        return 0

    cdef int split_row(self, Py_ssize_t number) except -1:
        # Split a row. The last row splits near its end, so that appends leave nearly full rows.
        cdef uint32_t count = self.rows[number].count
        cdef uint32_t half = count - (count >> 4) if number == self.row_count - 1 else count // 2
        cdef uint32_t position
        cdef uint32_t moved = 0
        for position in range(half, count):
            moved += _length_of(_member_at(&self.rows[number], position))
        cdef Row *result = self.insert_row(number + 1, count - half, moved)
        cdef Row *row = &self.rows[number]
        _append_entries(result, row, half, count)
        _redirect_slots(&self.lookup, result, 0, row.id)
        row.last = _scores(row)[half - 1]
        row.count = half
        row.gap_bytes += moved
        _redirect_slots(&self.lookup, row, 0, row.id)
        self.reallocate(row, half, _live_bytes(row))
        return 0

    cdef int add_entry(self, double score, bytes member) except -1:
        cdef Py_ssize_t number
        cdef Row *row
        if self.row_count == 0:
            self.insert_row(0, 1, _stored_bytes(member))
        number = min(self.row_of(score, member), self.row_count - 1) if self.count else 0
        row = &self.rows[number]
        self.insert(row, self.position_in(row, score, member), score, member, row.count + 1)
        if row.count > _ROW_MAX or _live_bytes(row) > MEMBER_BYTES_MAX:
            self.split_row(number)
        return 0

    cdef Py_ssize_t find(self, double score, bytes member, uint32_t *position) except -1:
        # Return the row of an existing entry, and store the position within that row in `position`.
        cdef Py_ssize_t number = self.row_of(score, member)
        assert number < self.row_count, "there is no such entry"
        position[0] = self.position_in(&self.rows[number], score, member)
        assert _compare(_member_at(&self.rows[number], position[0]), member, len(member)) == 0
        return number

    def add(self, double score, bytes member not None):
        self.add_entry(score, member)

    def remove(self, double score, bytes member not None):
        cdef uint32_t position
        cdef Py_ssize_t number = self.find(score, member, &position)
        self.remove_range(number, position, position + 1)

    def move(self, double old, double score, bytes member not None):
        cdef uint32_t position
        cdef Py_ssize_t number = self.find(old, member, &position)
        self.move_entry(number, position, score, member)

    cdef int move_entry(self, Py_ssize_t number, uint32_t position, double score, bytes member) except -1:
        cdef uint32_t target, offset
        cdef Row *row = &self.rows[number]
        if min(self.row_of(score, member), self.row_count - 1) != number:
            self.remove_range(number, position, position + 1)
            return self.add_entry(score, member)
        # Within a row, the member's text stays where it is.
        target = self.position_in(row, score, member)
        offset = _offsets(row)[position]
        if target > position:
            target -= 1
            _shift(row, position, position + 1, target - position)
        else:
            _shift(row, target + 1, target, position - target)
        _scores(row)[target] = score
        _offsets(row)[target] = offset
        row.last = _scores(row)[row.count - 1]
        return 0

    def cut(self, Py_ssize_t first, Py_ssize_t past):
        cdef Py_ssize_t number
        cdef uint32_t position
        cdef Py_ssize_t taken
        pairs = self.pairs(first, past)
        while first < past:
            number = self.locate(first, &position)
            taken = min(past - first, <Py_ssize_t>self.rows[number].count - position)
            self.remove_range(number, position, position + taken)
            past -= taken
        return pairs

    def pop(self, bint is_lowest):
        assert self.count, "there is no entry"
        cdef Py_ssize_t number = 0 if is_lowest else self.row_count - 1
        cdef Row *row = &self.rows[number]
        cdef uint32_t position = 0 if is_lowest else row.count - 1
        cdef uint32_t hashes[FETCHED_MAX]
        # Pops usually come in series.
        if self.has_lookup and self.row_count >= PREFETCHED_ROWS_MIN and row.count % FETCHED_MAX == 0:
            _hash_entries(&self.lookup, row, 0 if is_lowest else row.count - FETCHED_MAX, row.count, hashes)
        pair = _pair_at(row, position)
        self.remove_range(number, position, position + 1)
        return pair

    def move_rows(self, size_t first, size_t count):
        cdef Row *row
        cdef PyObject *moved
        cdef uint8_t *member
        cdef size_t number, past = first + count
        cdef uint32_t position
        cdef Lookup *lookup = &self.lookup
        self.rows = <Row *>moved_buffer(self.rows)
        self.numbers = <uint32_t *>moved_buffer(self.numbers)
        lookup.buckets = <SlotBucket *>moved_buffer(lookup.buckets)
        for number in range(first * BUCKETS_PER_ROW, min(past * BUCKETS_PER_ROW, lookup.bucket_count)):
            lookup.buckets[number].slots = <Slot *>moved_buffer(lookup.buckets[number].slots)
        for number in range(first, min(past, <size_t>self.row_count)):
            row = &self.rows[number]
            row.buffer = <uint8_t *>moved_buffer(row.buffer)
            for position in range(row.count if self.long_bytes else 0):
                member = _member_at(row, position)
                if member[0] == LONG_MEMBER:
                    moved = moved_object(_read_pointer(member))
                    memcpy(member + 1, &moved, POINTER_BYTES)
        return past < <size_t>self.row_count

    def free_rows(self, Py_ssize_t rows):
        cdef Row *row
        cdef Py_ssize_t kept_bytes = self.long_bytes - rows * FREED_BYTES_PER_ROW
        for _ in range(min(rows, self.row_count)):
            self.has_lookup = False
            row = &self.rows[self.row_count - 1]
            while row.count and self.long_bytes:
                if self.long_bytes < kept_bytes:
                    return True
                self.release(row, row.count - 1, row.count)
                row.count -= 1
                self.count -= 1
            self.count -= row.count
            self.delete_row(self.row_count - 1)
            for _ in range(min(<uint32_t>BUCKETS_PER_ROW, self.lookup.bucket_count)):
                _drop_last_bucket(&self.lookup)
        return self.row_count > 0

    def row_lengths(self):
        return [self.rows[number].count for number in range(self.row_count)]

    def rank_of(self, double score, bytes member not None):
        cdef Py_ssize_t number = self.row_of(score, member)
        if number == self.row_count:
            return self.count
        return self.rank_of_row(number) + self.position_in(&self.rows[number], score, member)

    def ranks_by_score(self, double low, bint has_low, double high, bint has_high):
        return self.rank_of_score(low, not has_low), self.rank_of_score(high, has_high)

    cdef Py_ssize_t rank_of_score(self, double score, bint is_behind) noexcept:
        cdef Py_ssize_t low = 0
        cdef Py_ssize_t past = self.row_count
        cdef Py_ssize_t middle
        cdef Py_ssize_t number
        cdef double other
        while low < past:
            middle = (low + past) >> 1
            other = self.rows[middle].last
            if other < score or (is_behind and other == score):
                low = middle + 1
            else:
                past = middle
        if low == self.row_count:
            return self.count
        number = low
        low = 0
        past = self.rows[number].count
        while low < past:
            middle = (low + past) >> 1
            other = _scores(&self.rows[number])[middle]
            if other < score or (is_behind and other == score):
                low = middle + 1
            else:
                past = middle
        return self.rank_of_row(number) + low

    def at(self, Py_ssize_t rank):
        cdef uint32_t position
        cdef Py_ssize_t number = self.locate(rank, &position)
        return _pair_at(&self.rows[number], position)

    def pairs(self, Py_ssize_t first, Py_ssize_t past):
        cdef uint32_t position
        cdef Py_ssize_t number
        cdef Row *row
        cdef list found = []
        number = self.locate_range(first, past, &position)
        while first < past:
            row = &self.rows[number]
            while position < row.count and first < past:
                found.append(_pair_at(row, position))
                position += 1
                first += 1
            position = 0
            number += 1
        return found

    def score_array(self, Py_ssize_t first, Py_ssize_t past):
        cdef uint32_t position
        cdef Row *row = self.rows + self.locate_range(first, past, &position)
        cdef bytes result = PyBytes_FromStringAndSize(NULL, (past - first) * sizeof(double))
        cdef char *at = PyBytes_AS_STRING(result)
        cdef Py_ssize_t taken
        while first < past:
            taken = min(past - first, <Py_ssize_t>row.count - position)
            memmove(at, _scores(row) + position, taken * sizeof(double))
            at += taken * sizeof(double)
            first += taken
            row += 1
            position = 0
        return result

    def reply(self, Py_ssize_t first, Py_ssize_t past, bint is_reversed, int scores_resp):
        cdef uint32_t start, position
        cdef Row *first_row = self.rows + self.locate_range(first, past, &start)
        cdef Row *row = first_row
        cdef Py_ssize_t length, size = HEADER_BYTES_MAX
        cdef const char *text
        cdef Scratch scratch
        position = start
        for _ in range(past - first):
            if position == row.count:
                row += 1
                position = 0
            _content_of(_member_at(row, position), &length)
            size += length + PAIR_FRAME_BYTES_MAX
            position += 1
        owner = reserve(&scratch, size)
        cdef char *at = put_range_header(<char *>scratch.start, past - first, scores_resp)
        if not is_reversed:
            row, position = first_row, start
        for _ in range(past - first):
            if position == (0 if is_reversed else row.count):
                row += -1 if is_reversed else 1
                position = row.count if is_reversed else 0
            position -= is_reversed
            text = _content_of(_member_at(row, position), &length)
            at = put_reply_member(at, text, length, _scores(row)[position], scores_resp)
            position += not is_reversed
        return PyBytes_FromStringAndSize(<char *>scratch.start, at - <char *>scratch.start)

    def __len__(self):
        return self.count

    def size_bytes(self):
        cdef size_t size = sizeof(ScoreIndex) + self.buffer_bytes + self.long_bytes
        size += self.row_capacity * (sizeof(Row) + sizeof(uint32_t))
        return size + self.lookup.bucket_capacity * sizeof(SlotBucket) + self.lookup.slot_capacity * sizeof(Slot)


include "score_members.pxi"
