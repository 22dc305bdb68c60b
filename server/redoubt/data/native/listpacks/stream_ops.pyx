# cython: language_level=3, binding=False, always_allow_keywords=False, boundscheck=False, wraparound=False
"""The compiled version of `stream_ops.py`, which documents the interface."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.list cimport PyList_New, PyList_SET_ITEM
from cpython.ref cimport Py_INCREF
from libc.stdint cimport UINT32_MAX, int64_t, uint8_t, uint16_t, uint32_t, uint64_t
from libc.string cimport memcmp, memcpy, memmove

from redoubt.data.native.listpacks.listpack_codec cimport (
    DIGITS_MAX, PACK_HEADER_BYTES, backlen_bytes, content_bytes, decode_integer, decode_text, encode,
    encode_integer, entry_end, is_integer, last_entry, read_integer,
)

from redoubt.data.encodings.stream_id import parse_id

cdef extern from *:
    """
    #define id_to_bytes(number, out) _PyLong_AsByteArray((PyLongObject *)(number), out, 16, 1, 0, 1)
    #define id_from_bytes(data) _PyLong_FromByteArray(data, 16, 1, 0)
    """
    int id_to_bytes(object number, unsigned char *out) except -1
    object id_from_bytes(const unsigned char *data)

cdef enum:
    FLAG_DELETED = 1
    FLAG_SAME_FIELDS = 2
    ELEMENTS_BEFORE_FIELDS = 3
    COUNT_UNKNOWN = 0xFFFF
    INTEGER_BYTES_MAX = 10
    ID_TEXT_BYTES_MAX = 41

# The layout of a little-endian 128-bit integer.
cdef struct Id:
    uint64_t sequence
    uint64_t ms

cdef struct Node:
    Id id
    int64_t live
    int64_t deleted
    int64_t field_count
    const uint8_t *start
    const uint8_t *counts_end
    const uint8_t *fields
    const uint8_t *entries
    const uint8_t *past

cdef struct Entry:
    Id id
    int64_t flags
    int64_t pair_count
    const uint8_t *start
    const uint8_t *content


# IDs.

cdef inline int _unpack_id(object number, Id *id) except -1:
    if not isinstance(number, int):
        raise TypeError("a stream ID must be an integer")
    return id_to_bytes(number, <unsigned char *>id)


cdef inline bint _is_below(const Id *one, const Id *other) noexcept:
    return one.ms < other.ms or (one.ms == other.ms and one.sequence < other.sequence)


cdef inline char *_write_backwards(uint64_t number, char *end) noexcept:
    while True:
        end -= 1
        end[0] = 48 + number % 10
        number //= 10
        if not number:
            return end


cdef bytes _id_text(const Id *id):
    cdef char text[ID_TEXT_BYTES_MAX]
    cdef char *end = &text[0] + ID_TEXT_BYTES_MAX
    cdef char *at = _write_backwards(id.sequence, end) - 1
    at[0] = c'-'
    at = _write_backwards(id.ms, at)
    return PyBytes_FromStringAndSize(at, end - at)


cdef inline const char *_read_digits(const char *at, const char *past, uint64_t *number) noexcept:
    # Read the digits that cannot overflow. Return the position after them, or NULL if there is no digit.
    cdef const char *first = at
    number[0] = 0
    while at < past and at - first < DIGITS_MAX and c'0' <= at[0] <= c'9':
        number[0] = number[0] * 10 + <uint64_t>(at[0] - c'0')
        at += 1
    return at if at > first else NULL


def format_id(entry_id):
    cdef Id id
    _unpack_id(entry_id, &id)
    return _id_text(&id)


def read_id(bytes text not None, uint64_t missing_sequence):
    cdef const char *at = PyBytes_AS_STRING(text)
    cdef const char *past = at + PyBytes_GET_SIZE(text)
    cdef Id id
    if <uint8_t>at[0] > c'9':
        return None
    id.sequence = missing_sequence
    at = _read_digits(at, past, &id.ms)
    if at != NULL and at < past and at[0] == c'-':
        at = _read_digits(at + 1, past, &id.sequence)
    if at == past:
        return id_from_bytes(<unsigned char *>&id)
    return parse_id(text, missing_sequence)


# Reading. Each step checks the bounds of the node.

cdef int _raise_corrupt() except -1:
    raise IndexError("a stream node is corrupt")


cdef inline const uint8_t *_skip(const uint8_t *at, const uint8_t *past) except NULL:
    cdef const uint8_t *following = entry_end(at, past)
    if following == NULL or at[0] > 0xF4:
        _raise_corrupt()
    return following


cdef inline const uint8_t *_take(const uint8_t *at, const uint8_t *past, int64_t *number) except NULL:
    cdef const uint8_t *following = _skip(at, past)
    if not is_integer(at):
        _raise_corrupt()
    number[0] = decode_integer(at)
    return following


cdef inline const uint8_t *_take_count(const uint8_t *at, const uint8_t *past, int64_t *count) except NULL:
    # Read a number of items, each of which takes space in the rest of the node.
    at = _take(at, past, count)
    if not 0 <= count[0] <= past - at:
        _raise_corrupt()
    return at


cdef int _open(bytes pack, object node_id, Node *node) except -1:
    cdef const uint8_t *at
    if PyBytes_GET_SIZE(pack) <= PACK_HEADER_BYTES:
        _raise_corrupt()
    _unpack_id(node_id, &node.id)
    node.start = <const uint8_t *>PyBytes_AS_STRING(pack)
    node.past = node.start + PyBytes_GET_SIZE(pack) - 1
    at = _take_count(node.start + PACK_HEADER_BYTES, node.past, &node.live)
    node.counts_end = _take_count(at, node.past, &node.deleted)
    at = node.fields = _take_count(node.counts_end, node.past, &node.field_count)
    for _ in range(node.field_count + 1):
        at = _skip(at, node.past)
    node.entries = at
    return 0


cdef inline int _read_head(const Node *node, const uint8_t *at, Entry *entry) except -1:
    cdef int64_t ms, sequence
    entry.start = at
    at = _take(at, node.past, &entry.flags)
    at = _take(at, node.past, &ms)
    at = _take(at, node.past, &sequence)
    entry.id.ms = node.id.ms + <uint64_t>ms
    entry.id.sequence = node.id.sequence + <uint64_t>sequence
    entry.pair_count = node.field_count
    entry.content = at if entry.flags & FLAG_SAME_FIELDS else _take_count(at, node.past, &entry.pair_count)
    return 0


cdef inline const uint8_t *_end_of(const Node *node, const Entry *entry) except NULL:
    cdef const uint8_t *at = entry.content
    cdef int64_t count = entry.pair_count if entry.flags & FLAG_SAME_FIELDS else 2 * entry.pair_count
    for _ in range(count + 1):
        at = _skip(at, node.past)
    return at


cdef const uint8_t *_start_before(const Node *node, const uint8_t *end) except NULL:
    # Return the start of the entry that ends at `end`.
    cdef const uint8_t *at = last_entry(node.entries, end)
    cdef int64_t count = 0
    if at != NULL:
        _take(at, end, &count)
    while at != NULL and count > 0:
        at = last_entry(node.entries, at)
        count -= 1
    if at == NULL:
        _raise_corrupt()
    return at


cdef inline void _put(list target, Py_ssize_t index, object item) noexcept:
    Py_INCREF(item)
    PyList_SET_ITEM(target, index, item)


cdef list _items(const Node *node, const Entry *entry, list same):
    # Decode the fields and values. `same` is None, or the items of an entry with the header's fields.
    cdef list items = PyList_New(2 * entry.pair_count)
    cdef const uint8_t *at = entry.content
    cdef const uint8_t *field = node.fields
    cdef const uint8_t *following
    cdef Py_ssize_t index
    for index in range(2 * entry.pair_count):
        if index & 1 or not entry.flags & FLAG_SAME_FIELDS:
            following = _skip(at, node.past)
            _put(items, index, decode_text(at))
            at = following
        elif same is not None:
            _put(items, index, same[index])
        else:
            following = _skip(field, node.past)
            _put(items, index, decode_text(field))
            field = following
    return items


def read_entries(
    bytes pack not None, node_id, first, last, Py_ssize_t count, bint is_reversed, list ids, list replies
):
    cdef Node node
    cdef Entry entry
    cdef Id low, high
    cdef list items, same = None
    cdef const uint8_t *at
    _open(pack, node_id, &node)
    _unpack_id(first, &low)
    _unpack_id(last, &high)
    at = node.past if is_reversed else node.entries
    while at > node.entries if is_reversed else at < node.past:
        if is_reversed:
            at = _start_before(&node, at)
        _read_head(&node, at, &entry)
        if not is_reversed:
            at = _end_of(&node, &entry)
        if entry.flags & FLAG_DELETED:
            continue
        if _is_below(&entry.id, &low):
            if is_reversed:
                return False
            continue
        if _is_below(&high, &entry.id):
            if not is_reversed:
                return False
            continue
        if ids is not None:
            ids.append(id_from_bytes(<unsigned char *>&entry.id))
        if replies is not None:
            items = _items(&node, &entry, same)
            if entry.flags & FLAG_SAME_FIELDS:
                same = items
            replies.append([_id_text(&entry.id), items])
        if (ids is not None and len(ids) == count) or (replies is not None and len(replies) == count):
            return False
    return True


def last_node_id(bytes pack not None, node_id):
    cdef Node node
    cdef Entry entry
    _open(pack, node_id, &node)
    _read_head(&node, _start_before(&node, node.past), &entry)
    return id_from_bytes(<unsigned char *>&entry.id)


# Writing. Each function computes the exact size first, and allocates once.

cdef inline size_t _integer_bytes(int64_t number) noexcept:
    cdef uint8_t scratch[INTEGER_BYTES_MAX]
    return encode_integer(number, scratch)


cdef size_t _texts_bytes(list items, Py_ssize_t first, Py_ssize_t step) noexcept:
    # Return the encoded size of every `step`-th item.
    cdef size_t total = 0
    cdef size_t size
    cdef int64_t number
    while first < len(items):
        size = PyBytes_GET_SIZE(items[first])
        if read_integer(PyBytes_AS_STRING(items[first]), size, &number):
            total += _integer_bytes(number)
        else:
            size += 1 if size < 64 else 2 if size < 4096 else 5
            total += size + backlen_bytes(size)
        first += step
    return total


cdef uint8_t *_write_texts(list items, Py_ssize_t first, Py_ssize_t step, uint8_t *at) noexcept:
    while first < len(items):
        at += encode(PyBytes_AS_STRING(items[first]), PyBytes_GET_SIZE(items[first]), at)
        first += step
    return at


cdef Py_ssize_t _checked_length(list items) except -1:
    # Return the total length of the fields and values, after checking their types.
    cdef Py_ssize_t total = 0
    if len(items) & 1:
        raise ValueError("a stream entry needs a value for each field")
    for item in items:
        if not isinstance(item, bytes):
            raise TypeError("the fields and values of a stream entry must be bytes")
        total += PyBytes_GET_SIZE(item)
    return total


cdef bytes _allocate(size_t size, size_t element_count):
    # Return a listpack with only its header and its end marker.
    cdef uint32_t size_field = size
    cdef uint16_t count_field = min(element_count, <size_t>COUNT_UNKNOWN)
    if size > UINT32_MAX:
        raise OverflowError("a stream node cannot exceed 4 GiB")
    cdef bytes pack = PyBytes_FromStringAndSize(NULL, size)
    cdef uint8_t *start = <uint8_t *>PyBytes_AS_STRING(pack)
    memcpy(start, &size_field, sizeof(size_field))
    memcpy(start + sizeof(size_field), &count_field, sizeof(count_field))
    start[size - 1] = 0xFF
    return pack


cdef bytes _recounted(const Node *node, int64_t live, int64_t deleted, size_t added_bytes, size_t added):
    # Copy a node with new counts, and leave room for `added` elements before the end marker.
    cdef size_t kept = node.past - node.counts_end
    cdef size_t size = PACK_HEADER_BYTES + _integer_bytes(live) + _integer_bytes(deleted) + kept
    cdef bytes pack = _allocate(size + added_bytes + 1, (node.start[4] | node.start[5] << 8) + added)
    cdef uint8_t *at = <uint8_t *>PyBytes_AS_STRING(pack) + PACK_HEADER_BYTES
    at += encode_integer(live, at)
    at += encode_integer(deleted, at)
    memmove(at, node.counts_end, kept)
    return pack


cdef bint _has_header_fields(const Node *node, list items) except -1:
    cdef const uint8_t *field = node.fields
    cdef const char *text
    cdef size_t length, head
    cdef int64_t number
    cdef Py_ssize_t index
    if len(items) != 2 * node.field_count:
        return False
    for index in range(node.field_count):
        text = PyBytes_AS_STRING(items[2 * index])
        length = PyBytes_GET_SIZE(items[2 * index])
        if is_integer(field):
            if not read_integer(text, length, &number) or number != decode_integer(field):
                return False
        else:
            head = 1 if field[0] < 0xC0 else 2 if field[0] < 0xF0 else 5
            if content_bytes(field) != head + length or memcmp(field + head, text, length) != 0:
                return False
        field = _skip(field, node.past)
    return True


def new_node(list items not None):
    _checked_length(items)
    cdef int64_t pair_count = len(items) // 2
    cdef int64_t element_count = ELEMENTS_BEFORE_FIELDS + pair_count
    # The two counts, the header's terminator, the flags and the two differences are small integers.
    cdef size_t size = PACK_HEADER_BYTES + 6 * _integer_bytes(0) + _texts_bytes(items, 0, 1) + 1
    size += _integer_bytes(pair_count) + _integer_bytes(element_count)
    cdef bytes pack = _allocate(size, 8 + len(items))
    cdef uint8_t *at = <uint8_t *>PyBytes_AS_STRING(pack) + PACK_HEADER_BYTES
    at += encode_integer(1, at)
    at += encode_integer(0, at)
    at += encode_integer(pair_count, at)
    at = _write_texts(items, 0, 2, at)
    at += encode_integer(0, at)
    at += encode_integer(FLAG_SAME_FIELDS, at)
    at += encode_integer(0, at)
    at += encode_integer(0, at)
    encode_integer(element_count, _write_texts(items, 1, 2, at))
    return pack


def with_entry(
    bytes pack not None, node_id, entry_id, list items not None, uint64_t bytes_max, int64_t entries_max
):
    cdef Node node
    cdef Id id
    if <uint64_t>(PyBytes_GET_SIZE(pack) + _checked_length(items)) >= bytes_max:
        return None
    _open(pack, node_id, &node)
    if 0 < entries_max <= node.live + node.deleted:
        return None
    _unpack_id(entry_id, &id)
    cdef int64_t ms = <int64_t>(id.ms - node.id.ms)
    cdef int64_t sequence = <int64_t>(id.sequence - node.id.sequence)
    cdef int64_t pair_count = len(items) // 2
    # An entry with the header's fields stores every second item. Any other entry also stores its size.
    cdef bint is_same = _has_header_fields(&node, items)
    cdef int64_t element_count = ELEMENTS_BEFORE_FIELDS + (pair_count if is_same else 1 + 2 * pair_count)
    cdef size_t size = _integer_bytes(0) + _integer_bytes(ms) + _integer_bytes(sequence)
    size += _texts_bytes(items, 1, 2) if is_same else _integer_bytes(pair_count) + _texts_bytes(items, 0, 1)
    size += _integer_bytes(element_count)
    cdef bytes grown = _recounted(&node, node.live + 1, node.deleted, size, element_count + 1)
    cdef uint8_t *at = <uint8_t *>PyBytes_AS_STRING(grown) + PyBytes_GET_SIZE(grown) - 1 - size
    at += encode_integer(FLAG_SAME_FIELDS if is_same else 0, at)
    at += encode_integer(ms, at)
    at += encode_integer(sequence, at)
    if is_same:
        at = _write_texts(items, 1, 2, at)
    else:
        at = _write_texts(items, 0, 1, at + encode_integer(pair_count, at))
    encode_integer(element_count, at)
    return grown


def without_entries(bytes pack not None, node_id, first, last, int64_t count):
    cdef Node node
    cdef Entry entry
    cdef Id low, high
    cdef const uint8_t *start = NULL
    cdef int64_t found = 0
    _open(pack, node_id, &node)
    _unpack_id(first, &low)
    _unpack_id(last, &high)
    cdef const uint8_t *at = node.entries
    while at < node.past and (count == 0 or found < count):
        _read_head(&node, at, &entry)
        if not entry.flags & FLAG_DELETED and _is_below(&high, &entry.id):
            break
        if not entry.flags & FLAG_DELETED and not _is_below(&entry.id, &low):
            if start == NULL:
                start = at
            found += 1
        at = _end_of(&node, &entry)
    if start == NULL:
        return pack
    cdef bytes changed = _recounted(&node, node.live - found, node.deleted + found, 0, 0)
    cdef uint8_t *past = <uint8_t *>PyBytes_AS_STRING(changed) + PyBytes_GET_SIZE(changed) - 1
    while start < at:
        _read_head(&node, start, &entry)
        if start[0] >= 0x80:  # The flags are a small integer, which is encoded as the byte itself.
            _raise_corrupt()
        (past - (node.past - start))[0] |= FLAG_DELETED
        start = _end_of(&node, &entry)
    return changed
