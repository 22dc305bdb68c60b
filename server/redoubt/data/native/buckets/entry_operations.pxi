# Part of `entries.pyx`: the operations of a keyspace. Each finds its key once.

cdef object _EXPIRED = object()
EXPIRED = _EXPIRED
MEASURED_MAX = _MEASURED_MAX

cdef enum:
    _MEASURED_MAX = 1 << 20
    EXPIRY_FIELD_BYTES = 8
    FINGERPRINT_BYTES = 5


cdef inline int64_t _due_ms(const uint8_t *entry) noexcept nogil:
    cdef int64_t due_ms = 0
    if entry[0] & HAS_EXPIRY:
        memcpy(&due_ms, entry + ENTRY_HEADER_BYTES, sizeof(due_ms))
    return due_ms


cdef inline object _access(Entries values, bytes key, object now_ms, Access access, bint wants_value):
    cdef Py_hash_t hashed = PyObject_Hash(key)
    cdef Py_ssize_t position = values.find_tagged(key, tag_in(hashed))
    cdef int64_t due_ms = 0 if position < 0 else _due_ms(values.entry_at(position))
    if position < 0 or (due_ms and <int64_t>now_ms > due_ms):
        if access is not None:
            access.missed(key, hashed)
        return None if position < 0 else _EXPIRED
    if access is not None:
        access.found(values, position, hashed)
    return _decode_value(values.entry_at(position)) if wants_value else True


cdef inline size_t _string_bytes(object string) noexcept:
    return string_bytes(PyBytes_GET_SIZE(string))


cdef inline object _describe(const uint8_t *entry):
    # Return the description of a value that is about to be replaced or removed.
    cdef size_t size = entry[2]
    cdef size_t has_expiry = (entry[0] & HAS_EXPIRY) != 0
    if (entry[0] & KIND_MASK) == REFERENCE:
        value = <object>read_pointer(entry + key_offset(entry) + entry[1])
        if not PyBytes_CheckExact(value) or PyBytes_GET_SIZE(value) > _MEASURED_MAX:
            return value, has_expiry
        size = _string_bytes(value)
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
    return _bucket_in(buckets, PyObject_Hash(key))


cdef inline object _bucket_in(list buckets, size_t hashed):
    cdef size_t count = len(buckets)
    cdef size_t mask, index
    if count == 0:
        raise IndexError("the table has no buckets")
    mask = 0 if count == 1 else <size_t>-1 >> __builtin_clzl(count - 1)
    index = hashed & mask
    return buckets[index if index < count else index & mask >> 1]


def fetch(Entries values not None, bytes key not None, now_ms, Access access):
    return _access(values, key, now_ms, access, True)


def probe(Entries values not None, bytes key not None, now_ms, Access access):
    return _access(values, key, now_ms, access, False)


cdef inline int _add_key(
    Entries values, bytes key, Py_hash_t hashed, EncodedValue *encoded, int64_t due, Access access
) except -1:
    cdef int64_t stamp = -1
    if access is not None and access.has_stamps():
        stamp = make_stamp(access.policy, 0, COUNTER_INITIAL)
    values.add(key, encoded, due, stamp)
    if access is not None and access.samples(hashed):
        access.written(values.entry_at(values.count - 1), hashed, False)
        access.miniatures.replaced(access.identity(hashed))
    return 0


def put_new(list buckets not None, list words not None, bint has_values, list dues not None):
    cdef EncodedValue encoded
    cdef Py_ssize_t at, count = len(words) >> has_values
    for at in range(count):
        key = words[at << has_values]
        if not PyBytes_CheckExact(key):
            raise TypeError
        owner = _encode_value(words[2 * at + 1] if has_values else b"", &encoded)
        if not add_new(bucket_for(buckets, key).values, key, &encoded, dues[at] if at < len(dues) else 0, None):
            return at
    return count


def put(Entries values not None, bytes key not None, value, due_ms, Access access):
    cdef int64_t due = 0 if due_ms is None else due_ms
    cdef EncodedValue encoded
    cdef uint8_t *entry
    owner = _encode_value(value, &encoded)
    cdef Py_hash_t hashed = PyObject_Hash(key)
    cdef Py_ssize_t position = values.find_tagged(key, tag_in(hashed))
    cdef int64_t stamp = -1
    cdef bint gains_expiry = False
    if position < 0:
        _add_key(values, key, hashed, &encoded, due, access)
        return None
    entry = values.entry_at(position)
    if access is not None and not entry[0] & HAS_STAMP and access.has_stamps() and access.touches():
        # Allocate before the value changes, so that a failure leaves the caller's byte counts right.
        stamp = make_stamp(access.policy, 0, counter_of(access.policy, -1))
        entry = _add_stamp(values, position)
        memcpy(_stamp_address(entry), &stamp, STAMP_BYTES)
    old = _describe(entry)
    if due_ms is not None and (due != 0) != ((entry[0] & HAS_EXPIRY) != 0):
        gains_expiry = due != 0
        if (entry[0] & KIND_MASK) == REFERENCE:
            # Keep the whole pointer, because `set_value` releases it. Shrinking the value cannot fail.
            _toggle_expiry(values, position, max(<int>encoded.length - <int>entry[2], 0))
        else:
            _toggle_expiry(values, position, <int>encoded.length - <int>entry[2])
    values.set_value(position, &encoded)
    if due:
        memcpy(values.entry_at(position) + ENTRY_HEADER_BYTES, &due, sizeof(due))
    if access is not None:
        access.found(values, position, hashed)
        if access.samples(hashed):
            access.miniatures.replaced(access.identity(hashed))
    if gains_expiry:
        values.move_last(position)
    return old


def discard(Entries values not None, bytes key not None, Access access=None):
    cdef Py_hash_t hashed = PyObject_Hash(key)
    cdef Py_ssize_t position = values.find_tagged(key, tag_in(hashed))
    if access is not None and access.samples(hashed):
        access.miniatures.delete(access.identity(hashed))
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
        values.move_last(position)
    return change


cdef inline uint64_t _fingerprint(Py_hash_t hashed) noexcept:
    return <uint64_t>tag_in(hashed) << 32 | <uint32_t>hashed


def fingerprint_of(bytes key not None):
    cdef uint64_t bits = _fingerprint(PyObject_Hash(key))
    return PyBytes_FromStringAndSize(<char *>&bits, FINGERPRINT_BYTES)


def expiring_keys(list buckets not None, bytes fingerprint not None, int64_t due_ms):
    cdef uint64_t bits = 0
    cdef uint32_t position
    cdef uint8_t *entry
    cdef list found = []
    memmove(&bits, PyBytes_AS_STRING(fingerprint), min(len(fingerprint), <Py_ssize_t>FINGERPRINT_BYTES))
    cdef Entries values = <Entries?>_bucket_in(buckets, <uint32_t>bits).values
    for position in range(values.count):
        if values.buffer[position] == bits >> 32:
            entry = values.entry_at(position)
            if _due_ms(entry) == due_ms and _fingerprint(_hash_of(entry)) == bits:
                found.append(decode_key(entry))
    return found
