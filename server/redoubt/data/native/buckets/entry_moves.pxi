# Part of `entries.pyx`: moves a bucket's blocks during a compaction (`redoubt.data.native.memory.heap`).

def move_entries(Entries values not None):
    cdef list with_parts = []
    cdef uint32_t position
    cdef uint8_t *entry
    cdef uint8_t *key
    values.buffer = <uint8_t *>moved_buffer(values.buffer)
    for position in range(values.count if values.references else 0):
        entry = values.entry_at(position)
        key = entry + key_offset(entry)
        if entry[0] & LONG_KEY:
            _move_reference(key)
        if (entry[0] & KIND_MASK) == REFERENCE:
            value = <object>_move_reference(key + entry[1])
            if not PyBytes_CheckExact(value):
                with_parts.append(value)
    return with_parts


cdef PyObject *moved_shared_key(list buckets, PyObject *key) except NULL:
    # Like `moved_object`, for a key to which the caller and an entry of these buckets both refer.
    cdef Entries values = bucket_in(buckets, <bytes>key).values
    cdef Py_ssize_t position = values.find(<bytes>key)
    if position < 0:
        return key
    cdef uint8_t *entry = values.entry_at(position)
    if not entry[0] & LONG_KEY or read_pointer(entry + key_offset(entry)) != key:
        return key
    Py_DECREF(<object>key)
    key = _move_reference(entry + key_offset(entry))
    Py_INCREF(<object>key)
    return key


cdef inline PyObject *_move_reference(uint8_t *at) noexcept:
    cdef PyObject *moved = moved_object(read_pointer(at))
    memcpy(at, &moved, POINTER_BYTES)
    return moved
