# Part of `score_index.pyx`: the layout of one row, and the functions that read and copy rows.

cdef enum:
    # The length byte of a member that is a separate object.
    LONG_MEMBER = 255
    POINTER_BYTES = 8
    # The size of a score and an offset.
    INDEX_BYTES = 12
    # The bits above an offset hold the same bits of the member's hash.
    OFFSET_MASK = (1 << 18) - 1


cdef struct Row:
    uint8_t *buffer
    uint32_t count
    uint32_t capacity
    # The members area: the bytes written, the bytes of removed members, and the bytes allocated.
    uint32_t used
    uint32_t gap_bytes
    uint32_t size
    # Unlike its number, the ID of a row never changes.
    uint32_t id
    # The score of the last entry, cached so that the search for a row does not read the buffers.
    double last
    # A node of the Fenwick tree over the row lengths.
    Py_ssize_t subtotal


cdef inline double *_scores(const Row *row) noexcept nogil:
    return <double *>row.buffer


cdef inline uint32_t *_offsets(const Row *row) noexcept nogil:
    return <uint32_t *>(row.buffer + sizeof(double) * <size_t>row.capacity)


cdef inline uint8_t *_member_at(const Row *row, uint32_t position) noexcept nogil:
    return row.buffer + INDEX_BYTES * <size_t>row.capacity + (_offsets(row)[position] & OFFSET_MASK)


cdef inline uint32_t _length_of(const uint8_t *member) noexcept nogil:
    return 1 + (POINTER_BYTES if member[0] == LONG_MEMBER else member[0])


cdef inline PyObject *_read_pointer(const uint8_t *member) noexcept nogil:
    cdef PyObject *found
    memcpy(&found, member + 1, POINTER_BYTES)
    return found


cdef inline bytes _text_of(const uint8_t *member):
    if member[0] == LONG_MEMBER:
        return <bytes>_read_pointer(member)
    return PyBytes_FromStringAndSize(<const char *>member + 1, member[0])


cdef inline tuple _pair_at(const Row *row, uint32_t position):
    return _text_of(_member_at(row, position)), _scores(row)[position]


cdef inline uint32_t _hash_of(const uint8_t *member) noexcept:
    if member[0] == LONG_MEMBER:
        return <uint32_t>PyObject_Hash(<object>_read_pointer(member))
    return <uint32_t>hash_bytes(member + 1, member[0])


cdef inline uint32_t _stored_bytes(bytes member) noexcept:
    return 1 + (PyBytes_GET_SIZE(member) if PyBytes_GET_SIZE(member) < LONG_MEMBER else POINTER_BYTES)


cdef inline uint32_t _live_bytes(const Row *row) noexcept nogil:
    return row.used - row.gap_bytes


cdef inline const char *_content_of(const uint8_t *member, Py_ssize_t *length) noexcept:
    if member[0] == LONG_MEMBER:
        length[0] = PyBytes_GET_SIZE(<object>_read_pointer(member))
        return PyBytes_AS_STRING(<object>_read_pointer(member))
    length[0] = member[0]
    return <const char *>member + 1


cdef inline int _compare(const uint8_t *member, const char *text, Py_ssize_t length) noexcept:
    cdef Py_ssize_t own_length
    cdef const char *own = _content_of(member, &own_length)
    return compare_texts(own, own_length, text, length)


cdef inline bint _is_before(const Row *row, uint32_t position, double score, bytes member) noexcept:
    cdef double own = _scores(row)[position]
    if own != score:
        return own < score
    return _compare(_member_at(row, position), PyBytes_AS_STRING(member), PyBytes_GET_SIZE(member)) < 0


cdef int _append_entries(Row *target, const Row *source, uint32_t first, uint32_t past) noexcept nogil:
    # Append entries of another row and steal their references. The target must have enough space.
    cdef uint32_t position
    cdef uint32_t length
    cdef uint8_t *member
    cdef uint8_t *members = target.buffer + INDEX_BYTES * <size_t>target.capacity
    memmove(_scores(target) + target.count, _scores(source) + first, (past - first) * sizeof(double))
    for position in range(first, past):
        member = _member_at(source, position)
        length = _length_of(member)
        memmove(members + target.used, member, length)
        _offsets(target)[target.count] = _offsets(source)[position] & ~OFFSET_MASK | target.used
        target.used += length
        target.count += 1
    if first < past:
        target.last = _scores(source)[past - 1]
    return 0


cdef void _copy_without_gaps(Row *target, const Row *source) noexcept nogil:
    # Copy a row that has no gaps into an empty row, and steal its references.
    memmove(_scores(target), _scores(source), source.count * sizeof(double))
    memmove(_offsets(target), _offsets(source), source.count * sizeof(uint32_t))
    memmove(_offsets(target) + target.capacity, _offsets(source) + source.capacity, source.used)
    target.count = source.count
    target.used = source.used
    target.last = source.last


cdef inline void _shift(Row *row, uint32_t target, uint32_t source, uint32_t count) noexcept nogil:
    # Move the scores and the offsets of some entries.
    memmove(_scores(row) + target, _scores(row) + source, count * sizeof(double))
    memmove(_offsets(row) + target, _offsets(row) + source, count * sizeof(uint32_t))


cdef inline size_t _grown_capacity(size_t capacity) noexcept nogil:
    return capacity + (capacity >> 1) + 1


cdef void *_grown_array(void *items, size_t size) except NULL:
    items = PyMem_Realloc(items, size)
    if items == NULL:
        raise MemoryError
    return move_to_mapping(items, size, PyMem_Realloc)
