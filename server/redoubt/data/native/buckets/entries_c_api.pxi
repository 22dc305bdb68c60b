# Part of `entries.pyx`: the C functions that `entries.pxd` declares for the other kernels.

cdef const uint8_t *find_inline(object values, bytes key, uint8_t kind, Py_ssize_t *position) except? NULL:
    # Return the listpack or intset of an inline collection with this type byte, or NULL. Store the index
    # position of the key in `position`, or -1 if the key does not exist.
    cdef Entries entries = values
    cdef uint8_t *entry
    cdef size_t length
    position[0] = entries.find(key)
    if position[0] < 0:
        return NULL
    entry = entries.entry_at(position[0])
    return content_in(entry, &length) if inline_kind(entry) == kind else NULL


cdef const uint8_t *inline_at(object values, Py_ssize_t position, uint8_t *kind) noexcept:
    # Return the content of any inline value at a position from `find_inline`, or NULL. Store its type byte, or 0.
    cdef size_t length
    kind[0] = 0 if position < 0 else inline_kind((<Entries>values).entry_at(position))
    return content_in((<Entries>values).entry_at(position), &length) if kind[0] else NULL


cdef size_t inline_length(object values, Py_ssize_t position) noexcept:
    cdef size_t length
    content_in((<Entries>values).entry_at(position), &length)
    return length


cdef int replace_inline(object values, Py_ssize_t position, EncodedValue *encoded) except -1:
    return (<Entries>values).set_value(position, encoded)


cdef inline PyObject *_object_at(Entries entries, Py_ssize_t position) noexcept:
    cdef uint8_t *entry = NULL if position < 0 else entries.entry_at(position)
    if entry == NULL or (entry[0] & KIND_MASK) != REFERENCE:
        return NULL
    return read_pointer(entry + key_offset(entry) + entry[1])


cdef object object_at(object values, Py_ssize_t position):
    # Return the value at a position from `find_inline` if the value is a separate object, or else None.
    cdef PyObject *found = _object_at(values, position)
    return None if found == NULL or (<Entries>values).entry_at(position)[0] & INLINE else <object>found


cdef PyObject *find_object(object values, bytes key) except? NULL:
    # Return a borrowed pointer to a value that is a separate object, or else NULL. Do not read the object.
    cdef Entries entries = values
    return _object_at(entries, entries.find(key)) if entries.references else NULL


cdef int prefetch_index(object values) except -1:
    # Prefetch the tags and the offsets.
    cdef Entries entries = values
    prefetch_range(entries.buffer, entries.capacity + OFFSET_BYTES * entries.count)
    return 0


cdef int prefetch_entry(object values, bytes key) except -1:
    # Prefetch each entry with the key's tag, assuming the average entry size. Also prefetch the end of the
    # buffer if the key is new or the buffer has gaps.
    cdef Entries entries = values
    cdef uint8_t tag = tag_of(key)
    cdef uint8_t *hit = <uint8_t *>memchr(entries.buffer, tag, entries.count) if entries.count else NULL
    if hit == NULL or entries.gap_bytes:
        prefetch_range(entries.entries() + entries.used, PyBytes_GET_SIZE(key))
    while hit != NULL:
        prefetch_range(entries.entry_at(hit - entries.buffer), entries.used // entries.count)
        hit = <uint8_t *>memchr(hit + 1, tag, entries.buffer + entries.count - hit - 1)
    return 0


cdef int list_entries(object values, const uint8_t **found) except -1:
    # Store the address of each entry. The addresses are valid until the bucket changes.
    cdef Entries entries = values
    cdef uint32_t position
    for position in range(entries.count):
        found[position] = entries.entry_at(position)
        __builtin_prefetch(found[position])
    return 0


cdef tuple item_of(const uint8_t *entry):
    # Return the key, the value, and the expiry time or 0.
    return decode_key(entry), _decode_value(entry), _due_ms(entry)


cdef object bucket_for(list buckets, bytes key):
    return _bucket_in(buckets, PyObject_Hash(key))


cdef int make_room(object values, size_t count, size_t size, object access) except -1:
    # Grow once for `count` new entries, which have `size` bytes without their stamps.
    cdef Entries entries = values
    if access is not None and (<Access?>access).has_stamps():
        size += count * STAMP_BYTES
    if entries.count + count > entries.capacity or entries.used + size > entries.size:
        entries.reallocate(entries.count + count, entries.live_bytes() + size)
    return 0


cdef bint add_new(object values, bytes key, EncodedValue *encoded, int64_t due_ms, object access) except -1:
    # Like `put`, but return False and change nothing if the key exists.
    cdef Entries entries = values
    cdef Py_hash_t hashed = PyObject_Hash(key)
    if entries.find_tagged(key, tag_in(hashed)) >= 0:
        return False
    _add_key(entries, key, hashed, encoded, due_ms, access)
    return True
