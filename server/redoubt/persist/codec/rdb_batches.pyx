# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `rdb_batches.py`, which documents the interface.

Each function first reserves an upper bound of its output. A `_put` function returns the end of its output.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_CheckExact, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.long cimport PyLong_AsUnsignedLongLongMask
from cpython.object cimport PyObject
from libc.stdint cimport int8_t, int16_t, int32_t, int64_t, uint8_t, uint16_t, uint32_t, uint64_t
from libc.string cimport memcpy, memmove, memset

from redoubt.data.native.buckets.entries cimport item_of, list_entries
from redoubt.data.native.buckets.entry_format cimport (
    ENTRY_HEADER_BYTES, HAS_EXPIRY, HAS_STAMP, INLINE, INTEGER, KIND_MASK, LONG_KEY, REFERENCE, TEXT,
    content_in, inline_kind, key_offset, read_pointer, value_in,
)
from redoubt.data.native.buckets.policy cimport RANK_FREQUENCY, RANK_RECENCY, Policy, accessed_ms_of, counter_of
from redoubt.data.native.listpacks.listpack_codec cimport (
    PACK_HEADER_BYTES, content_bytes, decode_integer, entry_end, is_integer, read_integer, write_integer,
)
from redoubt.data.native.memory.allocation cimport prefetch_range
from redoubt.data.native.memory.scratch cimport Scratch, reserve

from redoubt.data.native.listpacks.field_times import due_times, joined

cdef extern from *:
    int __builtin_clzl(unsigned long value) nogil
    int __builtin_ctzll(unsigned long long value) nogil
    uint32_t __builtin_bswap32(uint32_t value) nogil
    uint64_t __builtin_bswap64(uint64_t value) nogil

include "lzf_compression.pxi"
include "rdb_codes.pxi"

cdef enum:
    # These two mirror `encoding.py`.
    COMPRESSED_BYTES_MIN = 21
    INTEGER_DIGITS_MAX = 11
    BATCH_BYTES = 32 * 1024
    # The most that an encoding adds to a string, and to a key with its value.
    HEAD_BYTES_MAX = 11
    ENTRY_HEAD_BYTES_MAX = 64
    # An integer of 8 bytes can have 20 digits.
    EXPANSION_MAX = 3
    # The smallest field with its value has 4 bytes, and an expiry time adds up to 10.
    TIMED_EXPANSION_MAX = 6
    UNSUPPORTED = -1

BATCH_BYTES_MAX = BATCH_BYTES


def encoded_texts(list texts not None, bint is_compressed):
    cdef Scratch scratch
    cdef size_t size = 0
    for text in texts:
        size += len(<bytes?>text)
    if size > BATCH_BYTES:
        return None
    owner = reserve(&scratch, size + len(texts) * HEAD_BYTES_MAX + LITERALS_MAX)
    cdef uint8_t *at = scratch.start
    for text in texts:
        at = _put_bytes(at, <bytes>text, is_compressed)
    return PyBytes_FromStringAndSize(<char *>scratch.start, at - scratch.start)


def encoded_scores(list pairs not None, bint is_compressed):
    cdef Scratch scratch
    cdef size_t size = 0
    cdef bytes member
    cdef double score
    for member, score in pairs:
        size += len(member)
    if size > BATCH_BYTES:
        return None
    owner = reserve(&scratch, size + len(pairs) * (HEAD_BYTES_MAX + sizeof(score)) + LITERALS_MAX)
    cdef uint8_t *at = scratch.start
    for member, score in reversed(pairs):
        at = _put_bytes(at, member, is_compressed)
        memcpy(at, &score, sizeof(score))
        at += sizeof(score)
    return PyBytes_FromStringAndSize(<char *>scratch.start, at - scratch.start)


def encoded_elements(values not None, bint has_values, uint64_t earliest_ms, bint is_compressed):
    cdef Scratch index, scratch
    cdef size_t position, length, size = 0, count = len(values)
    cdef uint64_t due_ms
    cdef const uint8_t *entry
    cdef const uint8_t *text
    index_owner = reserve(&index, count * sizeof(entry))
    cdef const uint8_t **entries = <const uint8_t **>index.start
    list_entries(values, entries)
    for position in range(count):
        entry = entries[position]
        if (entry[0] & KIND_MASK) == INTEGER or _type_byte(entry) != TYPE_TEXT:
            return None
        _key_in(entry, &length)
        size += length + (_object_bytes(entry) or entry[2])
    if size > BATCH_BYTES:
        return None
    owner = reserve(&scratch, size + count * ENTRY_HEAD_BYTES_MAX + LITERALS_MAX)
    cdef uint8_t *at = scratch.start
    for position in range(count):
        entry = entries[position]
        if earliest_ms:
            due_ms = earliest_ms - 1
            if entry[0] & HAS_EXPIRY:
                memcpy(&due_ms, entry + ENTRY_HEADER_BYTES, sizeof(due_ms))
            at = _put_long_length(at, due_ms + 1 - earliest_ms)
        text = _key_in(entry, &length)
        at = _put_text(at, text, length, is_compressed)
        if has_values:
            text = content_in(entry, &length)
            at = _put_text(at, text, length, is_compressed)
    return PyBytes_FromStringAndSize(<char *>scratch.start, at - scratch.start)


def encoded_ids(list ids not None, list pending):
    cdef Scratch scratch
    cdef Py_ssize_t position
    cdef uint64_t words[3]
    if pending is not None and len(pending) != len(ids):
        raise IndexError
    owner = reserve(&scratch, len(ids) * (sizeof(words) + HEAD_BYTES_MAX))
    cdef uint8_t *at = scratch.start
    for position in range(len(ids)):
        words[0] = __builtin_bswap64(PyLong_AsUnsignedLongLongMask(ids[position] >> 64))
        words[1] = __builtin_bswap64(PyLong_AsUnsignedLongLongMask(ids[position]))
        words[2] = 0 if pending is None else max(<int64_t>pending[position].delivered_ms, 0)
        memcpy(at, words, sizeof(words))
        if pending is None:
            at += 2 * sizeof(uint64_t)
        else:
            at = _put_long_length(at + sizeof(words), pending[position].deliveries)
    return PyBytes_FromStringAndSize(<char *>scratch.start, at - scratch.start)


def write_small_keys(
    values not None, Policy policy not None, bint is_compressed, bint has_ttls, list out not None
):
    cdef Scratch index, scratch
    cdef Py_ssize_t position, count = len(values), chosen = 0, strings = 0, embedded = 0
    cdef list others = []
    cdef const uint8_t *entry
    index_owner = reserve(&index, count * sizeof(entry))
    cdef const uint8_t **entries = <const uint8_t **>index.start
    list_entries(values, entries)
    for position in range(count):
        prefetch_range(_object_of(entries[position]), 256)
    for position in range(count):
        entry = entries[position]
        if not _is_supported(entry, policy, has_ttls) or strings + _object_bytes(entry) > BATCH_BYTES:
            others.append(item_of(entry))
            continue
        strings += _object_bytes(entry)
        embedded += ENTRY_HEAD_BYTES_MAX + entry[1] + EXPANSION_MAX * entry[2]
        if inline_kind(entry) in (c"s", c"t"):
            embedded += (EXPANSION_MAX - 1) * _object_bytes(entry)
        elif inline_kind(entry) in (c"H", c"T"):
            embedded += TIMED_EXPANSION_MAX * (entry[2] + _object_bytes(entry))
        entries[chosen] = entry
        chosen += 1
    owner = reserve(&scratch, strings + embedded + LITERALS_MAX)
    cdef uint8_t *at = scratch.start
    for position in range(chosen):
        at = _put_entry(_put_metadata(at, entries[position], policy), entries[position], is_compressed)
    if chosen:
        out.append(PyBytes_FromStringAndSize(<char *>scratch.start, at - scratch.start))
    return others


cdef inline const uint8_t *_key_in(const uint8_t *entry, size_t *length) noexcept:
    cdef const uint8_t *key = entry + key_offset(entry)
    if entry[0] & LONG_KEY:
        length[0] = PyBytes_GET_SIZE(<object>read_pointer(key))
        return <const uint8_t *>PyBytes_AS_STRING(<object>read_pointer(key))
    length[0] = entry[1]
    return key


cdef inline PyObject *_object_of(const uint8_t *entry) noexcept:
    return read_pointer(value_in(entry)) if (entry[0] & KIND_MASK) == REFERENCE else NULL


cdef inline Py_ssize_t _object_bytes(const uint8_t *entry) noexcept:
    return 0 if _object_of(entry) == NULL else PyBytes_GET_SIZE(<object>_object_of(entry))


cdef inline bint _is_supported(const uint8_t *entry, Policy policy, bint has_ttls) noexcept:
    # Without a stamp, the idle time of a key depends on its bucket.
    cdef bint needs_stamp = policy.rank == RANK_RECENCY or policy.rank == RANK_FREQUENCY
    if entry[0] & LONG_KEY or (needs_stamp and not entry[0] & HAS_STAMP):
        return False
    cdef int type_byte = _type_byte(entry)
    return type_byte != UNSUPPORTED and (has_ttls or type_byte < TYPE_HASH_TIMES)


cdef inline int _type_byte(const uint8_t *entry) noexcept:
    cdef int kind = entry[0] & KIND_MASK
    if kind == REFERENCE and not entry[0] & INLINE:
        return TYPE_TEXT if PyBytes_CheckExact(<object>_object_of(entry)) else UNSUPPORTED
    if not entry[0] & INLINE:
        return TYPE_TEXT if kind == TEXT or kind == INTEGER else UNSUPPORTED
    kind = inline_kind(entry)  # See `redoubt.data.types.value`.
    if kind == c"h":
        return TYPE_HASH_LISTPACK
    if kind == c"z":
        return TYPE_SORTED_SET_LISTPACK
    if kind == c"l":
        return TYPE_LIST_QUICKLIST_2
    if kind == c"i":
        return TYPE_SET_INTSET
    if kind == c"g":
        return TYPE_TEXT
    if kind == c"t":
        return TYPE_HASH if _entry_count(entry) else UNSUPPORTED
    if kind == c"H":
        return TYPE_HASH_LISTPACK_TIMES if _earliest_in(entry) else UNSUPPORTED
    if kind == c"T":
        return TYPE_HASH_TIMES if _earliest_in(entry) and _entry_count(entry) else UNSUPPORTED
    return TYPE_SET if kind == c"s" and _entry_count(entry) else UNSUPPORTED


cdef inline uint64_t _earliest_in(const uint8_t *entry) noexcept:
    # The times of a hash follow its listpack, which starts with its size.
    cdef size_t length
    cdef uint64_t earliest_ms
    cdef const uint8_t *pack = content_in(entry, &length)
    memcpy(&earliest_ms, pack + _word_at(pack), sizeof(earliest_ms))
    return earliest_ms


cdef int _entry_count(const uint8_t *entry) noexcept:
    # Return the number of entries in an inline listpack, or 0 if the listpack is corrupt.
    cdef size_t length
    cdef const uint8_t *pack = content_in(entry, &length)
    cdef const uint8_t *at = pack + PACK_HEADER_BYTES
    cdef const uint8_t *past = pack + min(length, _word_at(pack)) - 1
    cdef int count = 0
    while at != NULL and at < past:
        at = entry_end(at, past)
        count += 1
    return count if at == past and not (count & 1 and inline_kind(entry) != c"s") else 0


cdef inline uint8_t *_put_metadata(uint8_t *at, const uint8_t *entry, Policy policy) noexcept:
    cdef const uint8_t *field = entry + ENTRY_HEADER_BYTES
    if entry[0] & HAS_EXPIRY:
        at[0] = OP_EXPIRE_MS
        memcpy(at + 1, field, sizeof(int64_t))
        at += 1 + sizeof(int64_t)
        field += sizeof(int64_t)
    if policy.rank == RANK_RECENCY:
        at[0] = OP_IDLE
        return _put_length(at + 1, (policy.now_ms - accessed_ms_of(policy, _word_at(field))) // 1000)
    if policy.rank == RANK_FREQUENCY:
        at[0] = OP_FREQUENCY
        at[1] = counter_of(policy, _word_at(field))
        return at + 2
    return at


cdef uint8_t *_put_entry(uint8_t *at, const uint8_t *entry, bint is_compressed) except NULL:
    cdef int type_byte = _type_byte(entry)
    cdef int64_t number
    cdef size_t length
    cdef const uint8_t *value = content_in(entry, &length)
    cdef const uint8_t *past = value + length
    at[0] = type_byte
    at = _put_text(at + 1, entry + key_offset(entry), entry[1], is_compressed)
    if (entry[0] & KIND_MASK) == INTEGER:
        memcpy(&number, value, sizeof(number))
        return _put_integer(at, number)
    if type_byte >= TYPE_HASH_TIMES:
        return _put_timed_hash(at, entry, is_compressed)
    if type_byte == TYPE_LIST_QUICKLIST_2:
        at = _put_length(_put_length(at, 1), 2)  # One chunk, which is a listpack.
    if type_byte != TYPE_SET and type_byte != TYPE_HASH:
        return _put_text(at, value, length, is_compressed)
    at = _put_length(at, _entry_count(entry) >> (type_byte == TYPE_HASH))
    value += PACK_HEADER_BYTES
    while value < past - 1:
        at = _put_packed(at, value, is_compressed)
        value = entry_end(value, past - 1)
    return at


cdef uint8_t *_put_timed_hash(uint8_t *at, const uint8_t *entry, bint is_compressed) except NULL:
    cdef size_t length
    cdef const uint8_t *pack = content_in(entry, &length)
    cdef size_t size = _word_at(pack)
    cdef uint64_t due_ms, earliest_ms = _earliest_in(entry)
    cdef bytes times = pack[size:length]
    memcpy(at, &earliest_ms, sizeof(earliest_ms))
    at += sizeof(earliest_ms)
    if inline_kind(entry) == c"H":
        return _put_bytes(at, joined(pack[:size], times), is_compressed)
    cdef list dues = due_times(times)
    cdef const uint8_t *packed = pack + PACK_HEADER_BYTES
    cdef Py_ssize_t place, count = _entry_count(entry)
    at = _put_length(at, count // 2)
    for place in range(count):
        if place % 2 == 0:
            due_ms = dues[place // 2] if place // 2 < len(dues) else 0
            at = _put_long_length(at, due_ms + 1 - earliest_ms if due_ms else 0)
        at = _put_packed(at, packed, is_compressed)
        packed = entry_end(packed, pack + size - 1)
    return at


cdef inline uint8_t *_put_packed(uint8_t *at, const uint8_t *packed, bint is_compressed) noexcept:
    # Write one valid entry of a listpack.
    cdef size_t head = 1 if packed[0] < 0xC0 else 2 if packed[0] < 0xF0 else 5
    if is_integer(packed):
        return _put_integer(at, decode_integer(packed))
    return _put_text(at, packed + head, content_bytes(packed) - head, is_compressed)


cdef inline uint8_t *_put_bytes(uint8_t *at, bytes text, bint is_compressed) noexcept:
    return _put_text(at, <const uint8_t *>PyBytes_AS_STRING(text), PyBytes_GET_SIZE(text), is_compressed)


cdef uint8_t *_put_text(uint8_t *at, const uint8_t *text, size_t length, bint is_compressed) noexcept:
    cdef int64_t number
    cdef size_t packed_bytes = 0
    if length <= INTEGER_DIGITS_MAX and read_integer(<const char *>text, length, &number):
        return _put_integer(at, number)
    if is_compressed and length >= COMPRESSED_BYTES_MIN:
        packed_bytes = _compress(text, length, at + HEAD_BYTES_MAX, length - 4)
    if packed_bytes:
        text = at + HEAD_BYTES_MAX
        at[0] = 0xC3
        at = _put_length(at + 1, packed_bytes)
    at = _put_length(at, length)
    memmove(at, text, packed_bytes or length)
    return at + (packed_bytes or length)


cdef inline uint8_t *_put_integer(uint8_t *at, int64_t number) noexcept:
    cdef int encoding = <int>(number != <int8_t>number) + <int>(number != <int16_t>number)
    if number != <int32_t>number:
        at[0] = write_integer(number, <char *>at + 1)
        return at + 1 + at[0]
    at[0] = 0xC0 | encoding
    memcpy(at + 1, &number, sizeof(int32_t))
    return at + 1 + (1 << encoding)


cdef inline uint8_t *_put_length(uint8_t *at, uint32_t length) noexcept:
    if length < 64:
        at[0] = length
        return at + 1
    if length < 16384:
        at[0] = 0x40 | length >> 8
        at[1] = <uint8_t>length
        return at + 2
    at[0] = 0x80
    length = __builtin_bswap32(length)
    memcpy(at + 1, &length, sizeof(length))
    return at + 1 + sizeof(length)


cdef inline uint8_t *_put_long_length(uint8_t *at, uint64_t length) noexcept:
    if length >> 32 == 0:
        return _put_length(at, length)
    at[0] = 0x81
    length = __builtin_bswap64(length)
    memcpy(at + 1, &length, sizeof(length))
    return at + 1 + sizeof(length)
