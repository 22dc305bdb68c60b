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


cdef inline PyObject *_move_reference(uint8_t *at) noexcept:
    cdef PyObject *moved = moved_object(read_pointer(at))
    memcpy(at, &moved, POINTER_BYTES)
    return moved
