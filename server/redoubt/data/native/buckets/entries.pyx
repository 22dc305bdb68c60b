# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False, auto_pickle=False
"""The compiled version of `entries.py`, which documents the interface.

One buffer holds all entries of a bucket, behind an index of tags and offsets:

    tags     1 byte of the key's hash per entry, in insertion order
    offsets  3 bytes per entry, in the same order
    entries  laid out as `entry_format.pxd` describes

A `position` is a position in the index. A lookup finds candidate tags with `memchr` and confirms the key with
`memcmp`. For a random key, that touches three cache lines, where a dict of objects touches five. New and
enlarged entries go to the end of the buffer. Moved and removed entries leave gaps, which are compacted when
the buffer is full.

The space of removed keys counts as free, because new keys reuse it. If it counted as overhead, each eviction
would trigger another eviction. The buffer shrinks when that space exceeds a quarter of the live bytes.

Long keys and values that cannot be embedded are separate objects, to which the entry holds a reference. No
such object refers back to a bucket, so `Entries` needs no support for the cyclic garbage collector.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_CheckExact, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.float cimport PyFloat_AS_DOUBLE, PyFloat_CheckExact, PyFloat_FromDouble
from cpython.list cimport PyList_GET_ITEM
from cpython.long cimport PyLong_AsLongLongAndOverflow, PyLong_CheckExact, PyLong_FromLongLong
from cpython.object cimport PyObject, PyObject_Hash
from cpython.ref cimport Py_DECREF, Py_INCREF
from libc.stdint cimport INT64_MAX, INT64_MIN, UINT16_MAX, int64_t, uint8_t, uint16_t, uint32_t, uint64_t
from libc.string cimport memchr, memcmp, memcpy, memmove

from redoubt.data.native.memory.allocation cimport (
    first_attribute,
    prefetch_range,
    size_class,
    string_bytes,
)
from redoubt.data.native.buckets.entry_format cimport (
    DOUBLE,
    EMBEDDED_MAX,
    ENTRY_HEADER_BYTES,
    HAS_STAMP,
    HAS_EXPIRY,
    INDEX_BYTES,
    INLINE,
    INLINE_BYTES_MAX,
    INTEGER,
    KIND_MASK,
    LONG_KEY,
    OFFSET_BYTES,
    OFFSET_MAX,
    POINTER_BYTES,
    REFERENCE,
    STAMP_BYTES,
    TEXT,
    EncodedValue,
    content_in,
    decode_key,
    embed_inline,
    entry_length,
    hash_bytes,
    inline_kind,
    key_offset,
    read_offset,
    read_pointer,
    refer_to_inline,
    reference_count,
    reversed_bits,
    tag_in,
    tag_of,
    value_in,
    write_offset,
)
from redoubt.data.native.buckets.miniatures cimport Miniatures, is_sampled
from redoubt.data.native.buckets.policy cimport (
    COUNTER_INITIAL, RANK_FREQUENCY, RANK_RANDOM, RANK_RECENCY, RANK_TTL, READS, TOUCHES, WRITES, Policy,
    accessed_ms_of, counter_of, draw_bits, make_stamp, score_frequency, stored_counter_of, touched_stamp,
)
from redoubt.data.native.text.glob_match cimport Matcher
from redoubt.data.native.memory.heap cimport allocate_buffer, free_buffer, moved_buffer, moved_object

cdef extern from *:
    int __builtin_clzl(unsigned long value) nogil
    void __builtin_prefetch(const void *address) nogil

cdef enum:
    # Freeing fewer bytes is not worth a reallocation.
    REMOVED_BYTES_MIN = 128

IS_PACKED = True
SHORT_MAX = EMBEDDED_MAX
INLINE_MAX = INLINE_BYTES_MAX
EXPIRIES = 0
STAMPS = 1


cdef object _encode_inline = None
cdef object _decode_inline = None


def set_inline_codec(encode, decode):
    global _encode_inline, _decode_inline
    _encode_inline = encode
    _decode_inline = decode


cdef inline object _decode_value(const uint8_t *entry):
    cdef const uint8_t *value = entry + key_offset(entry) + entry[1]
    cdef int kind = entry[0] & KIND_MASK
    cdef int64_t number
    cdef double real
    if kind == TEXT:
        if entry[0] & INLINE:
            return _decode_inline(value[0], PyBytes_FromStringAndSize(<const char *>value + 1, entry[2] - 1))
        return PyBytes_FromStringAndSize(<const char *>value, entry[2])
    if kind == REFERENCE:
        if entry[0] & INLINE:
            return _decode_inline(value[POINTER_BYTES], <object>read_pointer(value))
        return <object>read_pointer(value)
    if kind == INTEGER:
        memcpy(&number, value, sizeof(number))
        return PyLong_FromLongLong(number)
    memcpy(&real, value, sizeof(real))
    return PyFloat_FromDouble(real)


cdef inline Py_hash_t _hash_of(const uint8_t *entry) except -1:
    if entry[0] & LONG_KEY:
        return hash(<object>read_pointer(entry + key_offset(entry)))
    return hash_bytes(entry + key_offset(entry), entry[1])


cdef inline object _encode_value(object value, EncodedValue *encoded):
    # Return the object that owns the content. The caller must keep it alive until the content is written.
    cdef int overflow = 0
    cdef bytes packed
    cdef double real
    if PyBytes_CheckExact(value) and PyBytes_GET_SIZE(value) <= EMBEDDED_MAX:
        encoded.kind = TEXT
        encoded.length = PyBytes_GET_SIZE(value)
        encoded.content = PyBytes_AS_STRING(value)
        return value
    encoded.length = sizeof(encoded.number)
    encoded.content = &encoded.number
    if PyLong_CheckExact(value):
        encoded.kind = INTEGER
        encoded.number = PyLong_AsLongLongAndOverflow(value, &overflow)
        if not overflow:
            return value
    elif PyFloat_CheckExact(value):
        encoded.kind = DOUBLE
        real = PyFloat_AS_DOUBLE(value)
        memcpy(&encoded.number, &real, sizeof(real))
        return value
    elif _encode_inline is not None and not PyBytes_CheckExact(value):
        form = _encode_inline(value)
        if form is not None:
            kind, packed = <tuple?>form
            if len(packed) < EMBEDDED_MAX:
                memmove(embed_inline(encoded, kind, len(packed)), PyBytes_AS_STRING(packed), len(packed))
            else:
                refer_to_inline(encoded, kind, packed)
            return packed
    encoded.kind = REFERENCE
    encoded.number = <int64_t><PyObject *>value
    return value


@cython.final
cdef class Entries:
    """A mapping of keys to values."""

    # The attributes fit an object of 64 bytes. Cluster mode has one object for each slot.
    cdef uint8_t *buffer
    cdef uint16_t count
    # The allocated size of the buffer: index positions, and bytes for entries.
    cdef uint16_t capacity
    cdef uint32_t size
    # The end offset of the last entry, and the total size of the gaps before that offset.
    cdef uint32_t used
    cdef uint32_t gap_bytes
    # Entry and index bytes that were freed since the last reallocation and have not been reused.
    cdef uint32_t removed
    cdef uint32_t references
    # The number of entries with an expiry time, and with an access stamp.
    cdef uint16_t number_counts[2]
    # During a load, the buffer doubles up to this capacity.
    cdef uint16_t doubles_until
    # The headroom that enlarged entries have earned. See `resize_entry`.
    cdef uint16_t earned_bytes

    def __dealloc__(self):
        cdef uint32_t position
        cdef uint8_t *entry
        if self.references:
            for position in range(self.count):
                entry = self.entry_at(position)
                if entry[0] & LONG_KEY:
                    Py_DECREF(<object>read_pointer(entry + key_offset(entry)))
                if (entry[0] & KIND_MASK) == REFERENCE:
                    Py_DECREF(<object>read_pointer(entry + key_offset(entry) + entry[1]))
        free_buffer(self.buffer)

    cdef inline uint8_t *offset_at(self, uint32_t position) noexcept nogil:
        return self.buffer + self.capacity + OFFSET_BYTES * <size_t>position

    cdef inline uint8_t *entries(self) noexcept nogil:
        return self.buffer + INDEX_BYTES * <size_t>self.capacity

    cdef inline uint8_t *entry_at(self, uint32_t position) noexcept nogil:
        return self.entries() + read_offset(self.offset_at(position))

    cdef inline Py_ssize_t find(self, bytes key) noexcept:
        return self.find_tagged(key, tag_of(key))

    cdef Py_ssize_t find_tagged(self, bytes key, int tag) noexcept:
        # Return the index position of a key, or -1.
        cdef Py_ssize_t length = PyBytes_GET_SIZE(key)
        cdef const char *text = PyBytes_AS_STRING(key)
        cdef uint8_t *tags = self.buffer
        cdef uint8_t *hit
        cdef uint8_t *entry
        cdef Py_ssize_t position = 0
        while position < self.count:
            hit = <uint8_t *>memchr(tags + position, tag, self.count - position)
            if hit == NULL:
                return -1
            position = hit - tags
            entry = self.entry_at(position)
            if entry[0] & LONG_KEY:
                if <bytes>read_pointer(entry + key_offset(entry)) == key:
                    return position
            elif entry[1] == length and memcmp(entry + key_offset(entry), text, length) == 0:
                return position
            position += 1
        return -1

    cdef inline Py_ssize_t find_existing(self, bytes key) except -1:
        cdef Py_ssize_t position = self.find(key)
        if position < 0:
            raise KeyError(key)
        return position

    cdef inline size_t live_bytes(self) noexcept nogil:
        # Return the total size of the entries, without gaps.
        return self.used - self.gap_bytes

    cdef int reallocate(self, uint32_t capacity, size_t size) except -1:
        # Compact into a new buffer with `capacity` index positions and at least `size` bytes for entries.
        cdef uint8_t *buffer
        cdef uint8_t *entry
        cdef size_t index_size = INDEX_BYTES * <size_t>capacity
        cdef uint32_t position, length, used = 0
        size = size_class(index_size + size) - index_size
        if size > OFFSET_MAX or capacity > UINT16_MAX:
            raise MemoryError
        buffer = <uint8_t *>allocate_buffer(index_size + size)
        if buffer == NULL:
            raise MemoryError
        if self.buffer != NULL:
            memmove(buffer, self.buffer, self.count)
            if self.gap_bytes:
                prefetch_range(self.entries(), self.used)
                for position in range(self.count):
                    entry = self.entry_at(position)
                    length = entry_length(entry)
                    memmove(buffer + index_size + used, entry, length)
                    write_offset(buffer + capacity + OFFSET_BYTES * <size_t>position, used)
                    used += length
                self.used = used
                self.gap_bytes = 0
            else:
                memmove(buffer + capacity, self.offset_at(0), self.count * OFFSET_BYTES)
                memmove(buffer + index_size, self.entries(), self.used)
            free_buffer(self.buffer)
        self.buffer = buffer
        self.capacity = capacity
        self.size = size
        self.removed = 0
        return 0

    cdef int grow(self, uint32_t length) except -1:
        # Make space for one more entry, with some headroom so that only every few inserts reallocate.
        cdef size_t live = self.live_bytes()
        cdef uint32_t capacity = min(2 * (self.count + 1), self.doubles_until)
        if capacity > self.count + 1:
            return self.reallocate(capacity, (live + length) * capacity // (self.count + 1))
        self.doubles_until = 0
        return self.reallocate(self.count + 1 + (self.count >> 4), live + length + (live >> 5))

    cdef int resize_entry(self, uint32_t position, uint32_t at, int delta) except -1:
        # Insert or remove `delta` bytes at offset `at` within an entry.
        cdef uint8_t *entry = self.entry_at(position)
        cdef uint8_t *moved
        cdef uint32_t length = entry_length(entry)
        cdef uint32_t trailing = length - at
        cdef bint is_last = entry + length == self.entries() + self.used
        if delta <= 0:
            memmove(entry + at, entry + at - delta, trailing + delta)
            if is_last:
                self.used += delta
            else:
                self.gap_bytes -= delta
            return 0
        if is_last and position == self.count - 1 and self.used + delta > self.size:
            # This is usually a new key that gets an expiry time. Compaction keeps it last.
            self.grow(delta)
            entry = self.entry_at(position)
        if is_last and self.used + delta <= self.size:
            memmove(entry + at + delta, entry + at, trailing)
            self.used += delta
            return 0
        # Move the entry to the end. Headroom makes compactions rare, but each move earns only a little. A
        # change to one key per bucket would otherwise enlarge the whole dataset by a quarter.
        self.earned_bytes = min(self.earned_bytes + (length >> 3) + 1, self.live_bytes() >> 2, UINT16_MAX)
        if self.used + length + delta > self.size:
            self.reallocate(self.count, self.live_bytes() + length + delta + self.earned_bytes)
            entry = self.entry_at(position)
        moved = self.entries() + self.used
        memmove(moved, entry, at)
        memmove(moved + at + delta, entry + at, trailing)
        write_offset(self.offset_at(position), self.used)
        self.used += length + delta
        self.gap_bytes += length
        return 0

    cdef int add(self, bytes key, EncodedValue *value, int64_t due_ms, int64_t stamp) except -1:
        # Append an entry for a key that is not in the bucket. An expiry time of 0 or a stamp of -1 is none.
        cdef Py_ssize_t key_length = PyBytes_GET_SIZE(key)
        cdef bint is_long = key_length > EMBEDDED_MAX
        cdef uint32_t key_bytes = POINTER_BYTES if is_long else key_length
        cdef uint32_t key_at = ENTRY_HEADER_BYTES + (sizeof(due_ms) if due_ms else 0)
        key_at += STAMP_BYTES if stamp >= 0 else 0
        cdef uint32_t length = key_at + key_bytes + value.length
        cdef uint8_t *entry
        cdef PyObject *reference = <PyObject *>key
        if self.count == self.capacity or self.used + length > self.size:
            self.grow(length)
        self.removed -= min(self.removed, INDEX_BYTES + length)
        entry = self.entries() + self.used
        entry[0] = value.kind | (LONG_KEY if is_long else 0)
        entry[1] = key_bytes
        entry[2] = value.length
        if due_ms:
            entry[0] |= HAS_EXPIRY
            memcpy(entry + ENTRY_HEADER_BYTES, &due_ms, sizeof(due_ms))
            self.number_counts[0] += 1
        if stamp >= 0:
            entry[0] |= HAS_STAMP
            memcpy(entry + key_at - STAMP_BYTES, &stamp, STAMP_BYTES)
            self.number_counts[1] += 1
        if is_long:
            Py_INCREF(key)
            memcpy(entry + key_at, &reference, POINTER_BYTES)
        else:
            memmove(entry + key_at, PyBytes_AS_STRING(key), key_length)
        memmove(entry + key_at + key_bytes, value.content, value.length)
        if (value.kind & KIND_MASK) == REFERENCE:
            Py_INCREF(<object><PyObject *>value.number)
        self.references += reference_count(entry)
        self.buffer[self.count] = tag_of(key)
        write_offset(self.offset_at(self.count), self.used)
        self.used += length
        self.count += 1
        return 0

    cdef int set_value(self, uint32_t position, EncodedValue *value) except -1:
        # Replace the value of an entry.
        cdef uint8_t *entry = self.entry_at(position)
        cdef uint32_t at = key_offset(entry) + entry[1]
        cdef PyObject *old = NULL
        if (entry[0] & KIND_MASK) == REFERENCE:
            old = read_pointer(entry + at)
            self.references -= 1
        if entry[2] != value.length:
            self.resize_entry(position, at, <int>value.length - <int>entry[2])
            entry = self.entry_at(position)
        entry[0] = (entry[0] & ~(KIND_MASK | INLINE)) | value.kind
        entry[2] = value.length
        memmove(entry + at, value.content, value.length)
        if (value.kind & KIND_MASK) == REFERENCE:
            self.references += 1
            Py_INCREF(<object><PyObject *>value.number)
        if old != NULL:
            Py_DECREF(<object>old)
        return 0

    cdef object take(self, uint32_t position):
        # Remove an entry and return its value.
        cdef object value = _decode_value(self.entry_at(position))
        self.drop(position)
        return value

    cdef int drop(self, uint32_t position) except -1:
        # Remove an entry.
        cdef uint8_t *entry = self.entry_at(position)
        cdef PyObject *key = NULL
        cdef PyObject *value = NULL
        cdef uint32_t length = entry_length(entry)
        cdef uint32_t trailing = self.count - position - 1
        self.references -= reference_count(entry)
        self.number_counts[0] -= (entry[0] & HAS_EXPIRY) != 0
        self.number_counts[1] -= (entry[0] & HAS_STAMP) != 0
        if entry[0] & LONG_KEY:
            key = read_pointer(entry + key_offset(entry))
        if (entry[0] & KIND_MASK) == REFERENCE:
            value = read_pointer(entry + key_offset(entry) + entry[1])
        self.resize_entry(position, 0, -<int>length)
        memmove(self.buffer + position, self.buffer + position + 1, trailing)
        memmove(self.offset_at(position), self.offset_at(position + 1), trailing * OFFSET_BYTES)
        self.count -= 1
        self.removed += INDEX_BYTES + length
        cdef size_t live = self.live_bytes()
        if self.count == 0:
            free_buffer(self.buffer)
            self.buffer = NULL
            self.capacity = self.size = 0
            self.reset()
        elif self.removed > (live >> 2) + REMOVED_BYTES_MIN or self.size > 2 * live + 512:
            self.reallocate(self.count, live)
        # Release the references last, because a destructor can run arbitrary code.
        if key != NULL:
            Py_DECREF(<object>key)
        if value != NULL:
            Py_DECREF(<object>value)
        return 0

    cdef void move_last(self, uint32_t position) noexcept nogil:
        cdef uint8_t tag = self.buffer[position]
        cdef uint32_t offset = read_offset(self.offset_at(position))
        cdef uint32_t target = self.count - 1
        memmove(self.buffer + position, self.buffer + position + 1, target - position)
        memmove(self.offset_at(position), self.offset_at(position + 1), (target - position) * OFFSET_BYTES)
        self.buffer[target] = tag
        write_offset(self.offset_at(target), offset)

    cdef void copy_from(self, Entries other, uint32_t position) noexcept nogil:
        # Append an entry of another bucket and steal its references. The buffer must have enough space.
        cdef uint8_t *entry = other.entry_at(position)
        cdef uint32_t length = entry_length(entry)
        memmove(self.entries() + self.used, entry, length)
        self.buffer[self.count] = other.buffer[position]
        write_offset(self.offset_at(self.count), self.used)
        self.used += length
        self.count += 1
        self.references += reference_count(entry)
        self.number_counts[0] += (entry[0] & HAS_EXPIRY) != 0
        self.number_counts[1] += (entry[0] & HAS_STAMP) != 0

    cdef void reset(self) noexcept nogil:
        # Empty the bucket without releasing references, after another bucket has stolen them.
        self.count = self.used = self.gap_bytes = self.removed = self.references = 0
        self.number_counts[0] = self.number_counts[1] = 0

    def __len__(self):
        return self.count

    def __contains__(self, bytes key not None):
        return self.find(key) >= 0

    def __iter__(self):
        return iter([decode_key(self.entry_at(position)) for position in range(self.count)])

    def __getitem__(self, bytes key not None):
        return _decode_value(self.entry_at(self.find_existing(key)))

    def __setitem__(self, bytes key not None, value):
        cdef Py_ssize_t position = self.find(key)
        cdef EncodedValue encoded
        owner = _encode_value(value, &encoded)
        if position < 0:
            self.add(key, &encoded, 0, -1)
        else:
            self.set_value(position, &encoded)

    def __delitem__(self, bytes key not None):
        self.drop(self.find_existing(key))

    def get(self, bytes key not None):
        cdef Py_ssize_t position = self.find(key)
        return None if position < 0 else _decode_value(self.entry_at(position))

    def pop(self, bytes key not None, default=None):
        cdef Py_ssize_t position = self.find(key)
        return default if position < 0 else self.take(position)

    def items(self):
        return [
            (decode_key(self.entry_at(position)), _decode_value(self.entry_at(position)))
            for position in range(self.count)
        ]

    def increase(self, bytes key not None, int64_t number):
        cdef Py_ssize_t position = self.find(key)
        cdef uint8_t *at
        cdef int64_t total
        if position < 0 or (self.entry_at(position)[0] & KIND_MASK) != INTEGER:
            return None
        at = self.entry_at(position) + key_offset(self.entry_at(position)) + self.entry_at(position)[1]
        memcpy(&total, at, sizeof(total))
        if (number > 0 and total > INT64_MAX - number) or (number < 0 and total < INT64_MIN - number):
            return None
        total += number
        memcpy(at, &total, sizeof(total))
        return total

    def key_at(self, Py_ssize_t position):
        if not 0 <= position < self.count:
            raise IndexError(position)
        return decode_key(self.entry_at(position))

    def expect(self, uint16_t count):
        # Almost every bucket gets three quarters of the average, so doubling up to there wastes no memory.
        self.doubles_until = count * 3 // 4

    def shallow_copy(self):
        cdef Entries copy = Entries()
        cdef uint32_t position
        cdef uint8_t *entry
        copy.reallocate(self.count, self.live_bytes())
        for position in range(self.count):
            copy.copy_from(self, position)
            entry = self.entry_at(position)
            if entry[0] & LONG_KEY:
                Py_INCREF(<object>read_pointer(entry + key_offset(entry)))
            if (entry[0] & KIND_MASK) == REFERENCE:
                Py_INCREF(<object>read_pointer(entry + key_offset(entry) + entry[1]))
        return copy

    def objects(self):
        cdef uint32_t position
        cdef list found = []
        if self.references:
            for position in range(self.count):
                if (self.entry_at(position)[0] & KIND_MASK) == REFERENCE:
                    found.append(<object>read_pointer(value_in(self.entry_at(position))))
        return found

    def numbers(self, bint which):
        return Numbers.__new__(Numbers, self, which)

    def number_count(self, bint which):
        return self.number_counts[which]

    def divide(self, Entries half not None, Py_hash_t mask, Py_hash_t own):
        cdef Entries kept = Entries()
        cdef uint32_t position
        if not self.count:
            return
        half.reallocate(half.count + self.count, half.live_bytes() + self.live_bytes())
        kept.reallocate(self.count, self.live_bytes())
        for position in range(self.count):
            if _hash_of(self.entry_at(position)) & mask == own:
                half.copy_from(self, position)
            else:
                kept.copy_from(self, position)
        self.reset()
        self.absorb(kept)
        half.reallocate(half.count, half.live_bytes())

    def absorb(self, Entries other not None):
        cdef uint32_t position
        self.reallocate(self.count + other.count, self.live_bytes() + other.live_bytes())
        for position in range(other.count):
            self.copy_from(other, position)
        other.reset()

    def overhead_bytes(self):
        cdef size_t spare = self.size - self.live_bytes() + INDEX_BYTES * (self.capacity - self.count)
        return object.__sizeof__(self) + spare - min(spare, self.removed)

    def __sizeof__(self):
        return object.__sizeof__(self) + INDEX_BYTES * self.capacity + self.size


include "entries_c_api.pxi"
include "entry_access.pxi"
include "entry_moves.pxi"
include "entry_numbers.pxi"
include "entry_operations.pxi"
include "entry_scan.pxi"
include "entry_victims.pxi"
