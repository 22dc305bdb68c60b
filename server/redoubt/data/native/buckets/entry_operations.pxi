# Part of `entries.pyx`: the operations of a keyspace. Each finds its key once.

cdef object _EXPIRED = object()
EXPIRED = _EXPIRED
MEASURED_MAX = _MEASURED_MAX

cdef enum:
    _MEASURED_MAX = 1 << 20
    # These mirror `object_sizes.py`.
    BYTES_HEADER_BYTES = 33
    SMALL_BYTES_MAX = 512
    EXPIRY_FIELD_BYTES = 8


cdef inline int64_t _due_ms(const uint8_t *entry) noexcept nogil:
    cdef int64_t due_ms = 0
    if entry[0] & HAS_EXPIRY:
        memcpy(&due_ms, entry + ENTRY_HEADER_BYTES, sizeof(due_ms))
    return due_ms


cdef inline object _access(Entries values, bytes key, object now_ms, bint touches, bint wants_value):
    cdef Py_ssize_t position = values.find(key)
    cdef uint8_t *entry
    cdef int64_t due_ms
    if position < 0:
        return None
    entry = values.entry_at(position)
    due_ms = _due_ms(entry)
    if due_ms and <int64_t>now_ms > due_ms:
        return _EXPIRED
    if touches and position != values.count - 1:
        values.move(position, values.count - 1)
    return _decode_value(entry) if wants_value else True


cdef inline object _describe(const uint8_t *entry):
    # Return the description of a value that is about to be replaced or removed.
    cdef size_t size = entry[2]
    cdef size_t has_expiry = (entry[0] & HAS_EXPIRY) != 0
    if (entry[0] & KIND_MASK) == REFERENCE:
        value = <object>read_pointer(entry + key_offset(entry) + entry[1])
        if not PyBytes_CheckExact(value) or PyBytes_GET_SIZE(value) > _MEASURED_MAX:
            return value, has_expiry
        size = BYTES_HEADER_BYTES + PyBytes_GET_SIZE(value)
        size = (size + (MALLOC_HEADER_BYTES if size > SMALL_BYTES_MAX else 0) + 15) & ~<size_t>15
    return size << 1 | has_expiry


cdef int _toggle_expiry(Entries values, uint32_t position, int value_growth) except -1:
    # Add or remove the expiry field, and resize the value in the same step, so that a failed allocation
    # changes nothing. The caller writes the expiry time, and the value if its length changes.
    cdef uint8_t *entry = values.entry_at(position)
    cdef uint32_t old_field = entry[0] & HAS_EXPIRY
    cdef uint32_t new_field = EXPIRY_FIELD_BYTES - old_field
    cdef uint32_t kept = entry_length(entry) - ENTRY_HEADER_BYTES - old_field + min(value_growth, 0)
    cdef uint8_t rest[4 + 2 * EMBEDDED_MAX]
    memmove(rest, entry + ENTRY_HEADER_BYTES + old_field, kept)
    values.resize_entry(position, ENTRY_HEADER_BYTES, <int>new_field - <int>old_field + value_growth)
    entry = values.entry_at(position)
    memmove(entry + ENTRY_HEADER_BYTES + new_field, rest, kept)
    entry[0] ^= HAS_EXPIRY
    entry[2] += value_growth
    if new_field:
        values.number_counts[0] += 1
        values.removed -= min(values.removed, new_field)
    else:
        values.number_counts[0] -= 1
        values.removed += old_field
    return 0


def bucket_in(list buckets not None, bytes key not None):
    cdef size_t count = len(buckets)
    cdef size_t mask, index
    if count == 0:
        raise IndexError("the table has no buckets")
    mask = 0 if count == 1 else <size_t>-1 >> __builtin_clzl(count - 1)
    index = PyObject_Hash(key) & mask
    return buckets[index if index < count else index & mask >> 1]


def fetch(Entries values not None, bytes key not None, now_ms, bint touches):
    return _access(values, key, now_ms, touches, True)


def probe(Entries values not None, bytes key not None, now_ms, bint touches):
    return _access(values, key, now_ms, touches, False)


def put(Entries values not None, bytes key not None, value, due_ms, bint touches):
    cdef int64_t due = 0 if due_ms is None else due_ms
    cdef EncodedValue encoded
    cdef uint8_t *entry
    owner = _encode_value(value, &encoded)
    cdef Py_ssize_t position = values.find(key)
    if position < 0:
        values.add(key, &encoded, due)
        return None
    entry = values.entry_at(position)
    old = _describe(entry)
    if due_ms is not None and (due != 0) != ((entry[0] & HAS_EXPIRY) != 0):
        touches |= due != 0
        if (entry[0] & KIND_MASK) == REFERENCE:
            # Keep the whole pointer, because `set_value` releases it. Shrinking the value cannot fail.
            _toggle_expiry(values, position, max(<int>encoded.length - POINTER_BYTES, 0))
        else:
            _toggle_expiry(values, position, <int>encoded.length - <int>entry[2])
    values.set_value(position, &encoded)
    if due:
        memcpy(values.entry_at(position) + ENTRY_HEADER_BYTES, &due, sizeof(due))
    if touches and position != values.count - 1:
        values.move(position, values.count - 1)
    return old


def add_shared(Entries values not None, bytes key not None, value):
    cdef EncodedValue encoded
    if values.find(key) >= 0:
        return False
    owner = _encode_value(value, &encoded)
    values.add_as(key, True, &encoded, 0)
    return True


def discard(Entries values not None, bytes key not None):
    cdef Py_ssize_t position = values.find(key)
    if position < 0:
        return None
    old = _describe(values.entry_at(position))
    values.drop(position)
    return old


def expiry_of(Entries values not None, bytes key not None):
    cdef Py_ssize_t position = values.find(key) if values.number_counts[0] else -1
    return 0 if position < 0 else _due_ms(values.entry_at(position))


def set_expiry(Entries values not None, bytes key not None, int64_t due_ms):
    cdef Py_ssize_t position = values.find_existing(key)
    cdef int change = <int>(due_ms != 0) - <int>((values.entry_at(position)[0] & HAS_EXPIRY) != 0)
    if change:
        _toggle_expiry(values, position, 0)
    if due_ms:
        memcpy(values.entry_at(position) + ENTRY_HEADER_BYTES, &due_ms, sizeof(due_ms))
    if change > 0:
        values.move(position, values.count - 1)
    return change


def first_expiring(Entries values not None):
    cdef uint32_t position
    for position in range(values.count):
        if values.entry_at(position)[0] & HAS_EXPIRY:
            return decode_key(values.entry_at(position))
    return None
