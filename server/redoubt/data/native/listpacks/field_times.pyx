# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `field_times.py`, which documents the interface.

A change decodes all times into an array and encodes them again, because the earliest time may change.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport UINT64_MAX, int64_t, uint8_t, uint64_t
from libc.stdlib cimport qsort
from libc.string cimport memcpy, memmove

from redoubt.data.native.listpacks.listpack_codec cimport (
    ENTRY_OVERHEAD_MAX, PACK_HEADER_BYTES, decode_integer, encode_integer, is_integer,
)
from redoubt.data.native.listpacks.listpack_walk cimport (
    Needle, count_of, first_of, init_needle, is_match, next_entry, next_or_null, past_of,
    write_frame,
)
from redoubt.data.native.memory.scratch cimport Scratch, reserve

cdef enum:
    WORD_BYTES = 8
    HEAD_BYTES = WORD_BYTES + 1
    # The size of three empty entries.
    TRIPLE_BYTES_MIN = 6

NO_TIMES = bytes(WORD_BYTES) + b"\x01"


cdef struct Times:
    const uint8_t *distances
    uint64_t earliest
    size_t width
    size_t count


cdef struct Cursor:
    const uint8_t *field
    size_t index


cdef struct Pair:
    uint64_t due
    const uint8_t *first
    size_t size


def earliest_of(bytes times not None):
    cdef Times parsed
    _parse(times, &parsed)
    return parsed.earliest


def due_times(bytes times not None):
    cdef Times parsed
    _parse(times, &parsed)
    return [_due_at(&parsed, index) for index in range(parsed.count)]


def times_of(list dues not None):
    cdef Scratch scratch
    cdef Py_ssize_t index
    owner = reserve(&scratch, (len(dues) + 1) * WORD_BYTES)
    for index in range(len(dues)):
        (<uint64_t *>scratch.start)[index] = dues[index]
    return _encoded(<uint64_t *>scratch.start, len(dues))


def due_of(bytes pack not None, bytes times not None, bytes field not None):
    cdef Times parsed
    cdef Cursor cursor = Cursor(first_of(pack), 0)
    _parse(times, &parsed)
    return _due_at(&parsed, cursor.index) if _advance(&cursor, past_of(pack), parsed.count, field) else 0


def with_due(bytes pack not None, bytes times not None, list names not None, uint64_t due_ms):
    cdef Scratch scratch
    cdef size_t start, count = count_of(pack) // 2
    cdef Cursor cursor = Cursor(first_of(pack), 0)
    owner = _decode(times, count, &scratch)
    cdef uint64_t *dues = <uint64_t *>scratch.start
    for name in names:
        # The names usually have the order of the listpack, so each search continues from the last match.
        start = cursor.index
        if not _advance(&cursor, past_of(pack), count, <bytes?>name):
            cursor = Cursor(first_of(pack), 0)
            if not _advance(&cursor, past_of(pack), start, <bytes>name):
                continue
        dues[cursor.index] = due_ms
    return _encoded(dues, count)


def without_fields(bytes pack not None, bytes times not None, list names not None):
    cdef Scratch scratch, draft
    cdef size_t count = count_of(pack) // 2
    cdef Cursor cursor
    cdef uint8_t *rest
    owners = _decode(times, count, &scratch), reserve(&draft, len(pack))
    cdef uint64_t *dues = <uint64_t *>scratch.start
    cdef uint8_t *past = draft.start + len(pack) - 1
    memmove(draft.start, PyBytes_AS_STRING(pack), len(pack))
    for name in names:
        cursor = Cursor(draft.start + PACK_HEADER_BYTES, 0)
        if _advance(&cursor, past, count, <bytes?>name):
            rest = next_entry(next_entry(cursor.field, past), past)
            memmove(<uint8_t *>cursor.field, rest, past + 1 - rest)
            past -= rest - cursor.field
            count -= 1
            memmove(dues + cursor.index, dues + cursor.index + 1, (count - cursor.index) * WORD_BYTES)
    return _finished(draft.start, past, 2 * count), _encoded(dues, count)


def joined(bytes pack not None, bytes times not None):
    cdef Scratch scratch, draft
    cdef Times parsed
    cdef size_t index, count = count_of(pack) // 2
    cdef const uint8_t *field = first_of(pack)
    cdef const uint8_t *following
    cdef bint is_sorted = True
    _parse(times, &parsed)
    owners = reserve(&scratch, count * sizeof(Pair)), reserve(&draft, len(pack) + count * ENTRY_OVERHEAD_MAX)
    cdef Pair *pairs = <Pair *>scratch.start
    cdef uint8_t *at = draft.start + PACK_HEADER_BYTES
    for index in range(count):
        following = next_entry(next_entry(field, past_of(pack)), past_of(pack))
        pairs[index] = Pair(_due_at(&parsed, index), field, following - field)
        field = following
        is_sorted = is_sorted and (index == 0 or _compare(pairs + index - 1, pairs + index) < 0)
    if not is_sorted:
        qsort(pairs, count, sizeof(Pair), _compare)
    for index in range(count):
        memmove(at, pairs[index].first, pairs[index].size)
        at += pairs[index].size
        at += encode_integer(<int64_t>pairs[index].due, at)
    return _finished(draft.start, at, 3 * count)


def separated(bytes triples not None):
    cdef Scratch scratch, draft
    cdef size_t count = 0
    if len(triples) <= PACK_HEADER_BYTES + TRIPLE_BYTES_MIN:
        return None
    owners = reserve(&scratch, (len(triples) // TRIPLE_BYTES_MIN + 1) * WORD_BYTES), reserve(&draft, len(triples))
    cdef uint64_t *dues = <uint64_t *>scratch.start
    cdef uint8_t *at = draft.start + PACK_HEADER_BYTES
    cdef const uint8_t *field = first_of(triples)
    cdef const uint8_t *past = past_of(triples)
    cdef const uint8_t *time
    cdef const uint8_t *following
    while field < past:
        time = next_or_null(field, past)
        time = NULL if time == NULL else next_or_null(time, past)
        following = NULL if time == NULL else next_or_null(time, past)
        if following == NULL or not is_integer(time):
            return None
        dues[count] = <uint64_t>decode_integer(time)
        if <int64_t>dues[count] < 0:
            return None
        memmove(at, field, time - field)
        at += time - field
        count += 1
        field = following
    return _finished(draft.start, at, 2 * count), _encoded(dues, count)


cdef inline int _parse(bytes times, Times *parsed) except -1:
    cdef const uint8_t *head = <const uint8_t *>PyBytes_AS_STRING(times)
    if len(times) < HEAD_BYTES or not 1 <= head[WORD_BYTES] <= WORD_BYTES:
        raise ValueError("the expiry times of a hash have no valid header")
    memcpy(&parsed.earliest, head, WORD_BYTES)
    parsed.width = head[WORD_BYTES]
    parsed.distances = head + HEAD_BYTES
    parsed.count = <size_t>(len(times) - HEAD_BYTES) // parsed.width
    return 0


cdef inline uint64_t _due_at(const Times *times, size_t index) noexcept nogil:
    cdef uint64_t distance
    if index >= times.count:
        return 0
    # Read the word that ends with the distance. The header keeps that word within the string.
    memcpy(&distance, times.distances + (index + 1) * times.width - WORD_BYTES, WORD_BYTES)
    distance >>= 8 * (WORD_BYTES - times.width)
    return times.earliest + distance - 1 if distance else 0


cdef inline object _decode(bytes times, size_t count, Scratch *scratch):
    cdef Times parsed
    cdef size_t index
    _parse(times, &parsed)
    owner = reserve(scratch, (count + 1) * WORD_BYTES)
    for index in range(count):
        (<uint64_t *>scratch.start)[index] = _due_at(&parsed, index)
    return owner


cdef bytes _encoded(uint64_t *dues, size_t count):
    # Encode the times, and destroy the array. Subtracting 1 makes "no TTL" the latest time.
    cdef uint64_t distance, base = UINT64_MAX, latest = 0
    cdef size_t index, width = 1
    while count and not dues[count - 1]:
        count -= 1
    for index in range(count):
        base = min(base, dues[index] - 1)
        latest = max(latest, dues[index])
    while width < WORD_BYTES and (latest - base) >> 8 * width:
        width += 1
    for index in range(count):
        distance = dues[index] - base if dues[index] else 0
        memcpy(<uint8_t *>dues + index * width, &distance, WORD_BYTES)
    cdef bytes times = PyBytes_FromStringAndSize(NULL, HEAD_BYTES + count * width)
    cdef char *head = PyBytes_AS_STRING(times)
    base += 1
    memcpy(head, &base, WORD_BYTES)
    head[WORD_BYTES] = width
    memmove(head + HEAD_BYTES, dues, count * width)
    return times


cdef inline bint _advance(Cursor *cursor, const uint8_t *past, size_t index_past, bytes name) except -1:
    # Move to the next field with a name, but not to `index_past`. Return whether the field was found.
    cdef Needle needle
    init_needle(&needle, name)
    while cursor.index < index_past:
        if is_match(&needle, cursor.field, past):
            return True
        cursor.field = next_entry(next_entry(cursor.field, past), past)
        cursor.index += 1
    return False


cdef inline bytes _finished(uint8_t *pack, const uint8_t *past, size_t count):
    write_frame(pack, past + 1 - pack, count)
    return PyBytes_FromStringAndSize(<char *>pack, past + 1 - pack)


cdef int _compare(const void *left, const void *right) noexcept nogil:
    cdef const Pair *one = <const Pair *>left
    cdef const Pair *other = <const Pair *>right
    if one.due != other.due:
        return -1 if one.due - 1 < other.due - 1 else 1
    return <int>(one.first > other.first) - <int>(one.first < other.first)
