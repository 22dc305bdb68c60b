# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `inline_ops.py`, which documents the interface.

Each write builds a new listpack and then replaces the stored value. The INLINE constants in
`redoubt.data.types.value` define the type bytes.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport INT64_MAX, INT64_MIN, int64_t, uint8_t, uint32_t, uint64_t
from libc.string cimport memcpy, memmove

from redoubt.data.native.buckets.entries cimport find_inline, inline_at, inline_length, object_at, replace_inline
from redoubt.data.native.buckets.entry_format cimport (
    EMBEDDED_MAX, INLINE_BYTES_MAX, EncodedValue, embed_inline, refer_to_inline,
)
from redoubt.data.native.buckets.inline_value cimport draft_inline, inline_bytes
from redoubt.data.native.listpacks.listpack_codec cimport (
    ENTRY_OVERHEAD_MAX,
    PACK_HEADER_BYTES,
    decode_integer,
    decode_text,
    encode,
    encode_integer,
    entry_end,
    find_entry,
    is_integer,
    last_entry,
    read_integer,
)
from redoubt.data.native.listpacks.listpack_edit cimport (
    CORRUPT,
    SAME,
    Edit,
    apply_edit,
    decode_score,
    plan_pop,
    plan_put_field,
    plan_put_score,
    plan_splice,
)
from redoubt.data.native.listpacks.listpack_walk cimport COUNT_UNKNOWN

cdef enum:
    # INLINE_ENTRIES_MAX of `limits.py`. A collection with more elements may need another encoding.
    ELEMENTS_MAX = 128
    # The entries of two such strings fit into the scratch buffer.
    TEXT_MAX = 240
    SCRATCH_BYTES = 512
    INTSET_HEADER_BYTES = 8
    # A double represents every decimal number with up to this many digits without loss.
    EXACT_DIGITS = 15
    # With more decimal places, the canonical form of a score can have an exponent.
    DECIMALS_MAX = 6


cdef inline const uint8_t *_end_of(const uint8_t *pack) noexcept nogil:
    cdef uint32_t size
    memcpy(&size, pack, sizeof(size))
    return pack + size


cdef inline uint32_t _count_of(const uint8_t *pack) noexcept nogil:
    return pack[4] | <uint32_t>pack[5] << 8


cdef object _commit(object values, Py_ssize_t position, uint8_t kind, const uint8_t *pack, const Edit *edit, result):
    # Store the edited collection. Return the result and the growth in bytes, or None if the collection is too
    # long to stay inline.
    cdef EncodedValue encoded
    cdef uint8_t *packed
    cdef size_t size_before = _end_of(pack) - pack
    if edit.size > INLINE_BYTES_MAX:
        return None
    owner = draft_inline(&encoded, kind, edit.size, &packed)
    apply_edit(edit, packed)
    replace_inline(values, position, &encoded)
    return result, inline_bytes(edit.size) - inline_bytes(size_before)


def push(values, bytes key not None, bytes text not None, bint is_first, size_t count_max):
    cdef Py_ssize_t position
    cdef Edit edit
    cdef uint8_t entry[INLINE_BYTES_MAX + ENTRY_OVERHEAD_MAX]
    cdef size_t size
    cdef const uint8_t *pack = find_inline(values, key, c"l", &position)
    cdef const uint8_t *at
    if pack == NULL:
        return object_at(values, position)
    if PyBytes_GET_SIZE(text) > INLINE_BYTES_MAX or _count_of(pack) >= (count_max or COUNT_UNKNOWN):
        return None
    size = encode(PyBytes_AS_STRING(text), PyBytes_GET_SIZE(text), entry)
    at = pack + PACK_HEADER_BYTES if is_first else _end_of(pack) - 1
    plan_splice(&edit, pack, at, at, _end_of(pack), entry, size, 1)
    return _commit(values, position, c"l", pack, &edit, _count_of(pack) + 1)


def pop(values, bytes key not None, bint is_first):
    cdef Py_ssize_t position
    cdef Edit edit
    cdef const uint8_t *pack = find_inline(values, key, c"l", &position)
    cdef const uint8_t *entry
    if pack == NULL:
        return object_at(values, position)
    if _count_of(pack) < 2:
        return None
    entry = plan_pop(&edit, pack, _end_of(pack), is_first)
    return None if entry == NULL else _commit(values, position, c"l", pack, &edit, decode_text(entry))


def list_length(values, bytes key not None):
    cdef Py_ssize_t position
    cdef const uint8_t *pack = find_inline(values, key, c"l", &position)
    if pack == NULL:
        return object_at(values, position)
    return (_count_of(pack), 0) if _count_of(pack) < COUNT_UNKNOWN else None


cdef inline const uint8_t *_find_hash(
    object values, bytes key, Py_ssize_t *position, uint8_t *kind
) except? NULL:
    # Return the listpack of an inline hash in any form, or NULL. Field TTLs follow the listpack.
    cdef const uint8_t *pack = find_inline(values, key, c"h", position)
    kind[0] = c"h"
    if pack == NULL:
        pack = inline_at(values, position[0], kind)
    return pack if kind[0] in b"htHT" else NULL


cdef inline bint _has_expired_field(const uint8_t *pack, uint8_t kind, uint64_t now_ms) noexcept nogil:
    cdef uint64_t earliest_ms = 0
    if kind in b"HT":
        memcpy(&earliest_ms, _end_of(pack), sizeof(earliest_ms))
    return 0 < earliest_ms <= now_ms


cdef inline const uint8_t *_value_of(const uint8_t *pack, bytes name) noexcept:
    # Return the complete entry of a field's value, or NULL.
    cdef uint8_t entry[SCRATCH_BYTES]
    if PyBytes_GET_SIZE(name) > TEXT_MAX:
        return NULL
    cdef size_t size = encode(PyBytes_AS_STRING(name), PyBytes_GET_SIZE(name), entry)
    cdef const uint8_t *past = _end_of(pack) - 1
    cdef const uint8_t *found = find_entry(pack + PACK_HEADER_BYTES, past, entry, size, 2)
    return NULL if found == NULL or entry_end(found + size, past) == NULL else found + size


def hash_length(values, bytes key not None, uint64_t now_ms):
    cdef Py_ssize_t position
    cdef uint8_t kind
    cdef const uint8_t *pack = _find_hash(values, key, &position, &kind)
    if pack == NULL:
        return object_at(values, position)
    if _count_of(pack) >= COUNT_UNKNOWN or _has_expired_field(pack, kind, now_ms):
        return None
    return _count_of(pack) // 2, 0


def field(values, bytes key not None, bytes name not None, uint64_t now_ms):
    cdef Py_ssize_t position
    cdef uint8_t kind
    cdef const uint8_t *pack = _find_hash(values, key, &position, &kind)
    if pack == NULL or _has_expired_field(pack, kind, now_ms):
        return None
    cdef const uint8_t *found = _value_of(pack, name)
    return None if found == NULL else decode_text(found)


def increase_field(values, bytes key not None, bytes name not None, int64_t increment):
    cdef Py_ssize_t position
    cdef Edit edit
    cdef uint8_t kind
    cdef uint8_t entry[SCRATCH_BYTES]
    cdef const uint8_t *pack = _find_hash(values, key, &position, &kind)
    cdef const uint8_t *found = _value_of(pack, name) if pack != NULL and kind in b"ht" else NULL
    if found == NULL or not is_integer(found) or _count_of(pack) > 2 * ELEMENTS_MAX:
        return None
    cdef int64_t number = decode_integer(found)
    if number > INT64_MAX - increment if increment > 0 else number < INT64_MIN - increment:
        return None
    cdef size_t size = encode_integer(number + increment, entry)
    plan_splice(&edit, pack, found, entry_end(found, _end_of(pack) - 1), _end_of(pack), entry, size, 0)
    return _commit(values, position, kind, pack, &edit, number + increment)


def put_field(values, bytes key not None, bytes name not None, bytes value not None):
    cdef Py_ssize_t position
    cdef Edit edit
    cdef uint8_t pair[SCRATCH_BYTES]
    cdef size_t name_size, size
    cdef int is_new
    cdef const uint8_t *pack = find_inline(values, key, c"h", &position)
    if pack == NULL or max(len(name), len(value)) > TEXT_MAX or _count_of(pack) >= 2 * ELEMENTS_MAX:
        return None
    name_size = encode(PyBytes_AS_STRING(name), PyBytes_GET_SIZE(name), pair)
    size = name_size + encode(PyBytes_AS_STRING(value), PyBytes_GET_SIZE(value), pair + name_size)
    is_new = plan_put_field(&edit, pack, _end_of(pack), pair, name_size, size)
    return None if is_new == CORRUPT else _commit(values, position, c"h", pack, &edit, is_new)


def add_member(values, bytes key not None, bytes member not None):
    cdef Py_ssize_t position
    cdef Edit edit
    cdef uint8_t entry[SCRATCH_BYTES]
    cdef size_t size
    cdef const uint8_t *pack = find_inline(values, key, c"s", &position)
    cdef const uint8_t *past
    if pack == NULL:
        found = object_at(values, position)
        return _add_integer(values, key, member) if found is None and position >= 0 else found
    if PyBytes_GET_SIZE(member) > TEXT_MAX or _count_of(pack) >= ELEMENTS_MAX:
        return None
    size = encode(PyBytes_AS_STRING(member), PyBytes_GET_SIZE(member), entry)
    past = _end_of(pack) - 1
    if find_entry(pack + PACK_HEADER_BYTES, past, entry, size, 1) != NULL:
        return 0, 0
    plan_splice(&edit, pack, past, past, past + 1, entry, size, 1)
    return _commit(values, position, c"s", pack, &edit, 1)


cdef object _add_integer(object values, bytes key, bytes member):
    # Add a member to an intset: a header with the integer width and the count, followed by sorted integers.
    cdef Py_ssize_t position
    cdef EncodedValue encoded
    cdef int64_t number
    cdef int64_t other = 0
    cdef const uint8_t *pack = find_inline(values, key, c"i", &position)
    cdef uint32_t width, shift, count, at, trailing
    if pack == NULL or not read_integer(PyBytes_AS_STRING(member), PyBytes_GET_SIZE(member), &number):
        return None
    width = pack[0]
    shift = 8 * (8 - width)
    memcpy(&count, pack + 4, sizeof(count))
    trailing = width * count
    if number != number << shift >> shift or 1 + INTSET_HEADER_BYTES + trailing + width > EMBEDDED_MAX:
        return None
    at = INTSET_HEADER_BYTES
    while trailing:
        memmove(<uint8_t *>&other + 8 - width, pack + at, width)
        if other >> shift >= number:
            break
        at += width
        trailing -= width
    if trailing and other >> shift == number:
        return 0, 0
    count += 1
    cdef uint8_t *packed = embed_inline(&encoded, c"i", INTSET_HEADER_BYTES + width * count)
    memmove(packed, pack, at)
    memmove(packed + at, &number, width)
    memmove(packed + at + width, pack + at, trailing)
    memcpy(packed + 4, &count, sizeof(count))
    replace_inline(values, position, &encoded)
    return 1, width


cdef size_t _encode_score(const char *text, Py_ssize_t length, double *score, uint8_t *entry) noexcept nogil:
    # Parse a score that is a whole number or a decimal in canonical form, and write its listpack entry.
    # Return the size of the entry, or 0 for any other spelling.
    cdef bint is_negative = length > 0 and text[0] == c"-"
    cdef int64_t number = 0
    cdef int64_t scale = 1
    cdef Py_ssize_t point = -1
    cdef Py_ssize_t at
    if not is_negative < length <= EXACT_DIGITS + 1:
        return 0
    for at in range(is_negative, length):
        if c"0" <= text[at] <= c"9":
            number = number * 10 + (text[at] - c"0")
            scale *= 10 if point >= 0 else 1
        elif text[at] == c"." and point < 0:
            point = at
        else:
            return 0
    if is_negative:
        number = -number
    if point < 0:
        score[0] = number
        return encode_integer(number, entry) if length - is_negative <= EXACT_DIGITS else 0
    # The canonical form has an integer part without leading zeros, no trailing zero and no exponent.
    if point == is_negative or (text[is_negative] == c"0" and point > is_negative + 1):
        return 0
    if text[length - 1] == c"0" or not 0 < length - 1 - point <= DECIMALS_MAX:
        return 0
    score[0] = <double>number / <double>scale
    return encode(text, length, entry)


def put_score(values, bytes key not None, bytes score not None, bytes member not None):
    cdef Py_ssize_t position
    cdef Edit edit
    cdef uint8_t pair[SCRATCH_BYTES]
    cdef size_t member_size, score_size
    cdef double new_score
    cdef int outcome
    cdef const uint8_t *pack = find_inline(values, key, c"z", &position)
    if pack == NULL or PyBytes_GET_SIZE(member) > TEXT_MAX or _count_of(pack) >= 2 * ELEMENTS_MAX:
        return None
    member_size = encode(PyBytes_AS_STRING(member), PyBytes_GET_SIZE(member), pair)
    score_size = _encode_score(
        PyBytes_AS_STRING(score), PyBytes_GET_SIZE(score), &new_score, pair + member_size
    )
    if not score_size:
        return None
    outcome = plan_put_score(
        &edit, pack, _end_of(pack), member, new_score, pair, member_size, member_size + score_size
    )
    if outcome == CORRUPT:
        return None
    return (SAME, 0) if outcome == SAME else _commit(values, position, c"z", pack, &edit, outcome)


def pop_member(values, bytes key not None, bint is_lowest):
    cdef Py_ssize_t position
    cdef Edit edit
    cdef const uint8_t *pack = find_inline(values, key, c"z", &position)
    cdef const uint8_t *past
    cdef const uint8_t *entry
    cdef const uint8_t *score
    if pack == NULL:
        return object_at(values, position)
    if _count_of(pack) < 4:
        return None
    past = _end_of(pack) - 1
    entry = pack + PACK_HEADER_BYTES
    if not is_lowest:
        score = last_entry(entry, past)
        entry = NULL if score == NULL else last_entry(entry, score)
    score = NULL if entry == NULL else entry_end(entry, past)
    past = NULL if score == NULL else entry_end(score, past)
    if past == NULL:
        return None
    plan_splice(&edit, pack, entry, past, _end_of(pack), entry, 0, -2)
    return _commit(values, position, c"z", pack, &edit, (decode_text(entry), decode_score(score)))


def exchange_bit(values, bytes key not None, uint64_t offset, int bit):
    cdef Py_ssize_t position
    cdef EncodedValue encoded
    cdef uint8_t mask = 0x80 >> (offset & 7)
    cdef uint8_t *text = <uint8_t *>find_inline(values, key, c"g", &position)
    cdef size_t length = 0 if text == NULL else inline_length(values, position)
    if offset >> 3 >= length:
        return None
    cdef int old = text[offset >> 3] & mask != 0
    if bit < 0 or bit == old:
        return old
    if length >= EMBEDDED_MAX:  # A copy of the bucket may share the content.
        copy = PyBytes_FromStringAndSize(<char *>text, length)
        text = <uint8_t *>PyBytes_AS_STRING(copy)
        refer_to_inline(&encoded, c"g", copy)
        replace_inline(values, position, &encoded)
    text[offset >> 3] ^= mask
    return old
