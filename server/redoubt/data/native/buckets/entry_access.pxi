# Part of `entries.pyx`: access stamps, and the sampling of keys for the miniature caches.

@cython.final
@cython.no_gc
cdef class Access:
    cdef Policy policy
    cdef Miniatures miniatures
    cdef uint64_t database
    cdef int effects
    cdef object size_of

    def __cinit__(self, Policy policy not None, Miniatures miniatures, int database, int effects, size_of):
        self.policy = policy
        self.miniatures = miniatures
        self.database = database & 0xFFFF
        self.effects = effects
        self.size_of = size_of

    cdef inline uint64_t identity(self, Py_hash_t hashed) noexcept:
        return <uint64_t>hashed >> 16 << 16 | self.database

    cdef inline bint samples(self, Py_hash_t hashed) noexcept:
        return self.miniatures is not None and is_sampled(self.miniatures, hashed)

    cdef inline bint has_stamps(self) noexcept:
        return self.policy.rank == RANK_RECENCY or self.policy.rank == RANK_FREQUENCY

    cdef inline bint touches(self) noexcept:
        return self.effects & TOUCHES and not self.policy.is_untouched

    cdef inline int found(self, Entries values, uint32_t position, Py_hash_t hashed) except -1:
        cdef uint8_t *entry = values.entry_at(position)
        cdef bint touches = self.touches()
        cdef uint32_t stamp
        if touches and self.has_stamps():
            stamp = touched_stamp(self.policy, _stamp(entry))
            if not entry[0] & HAS_STAMP:
                entry = _add_stamp(values, position)
            memcpy(_stamp_address(entry), &stamp, sizeof(stamp))
        if not self.samples(hashed):
            return 0
        if self.effects & WRITES:
            self.written(entry, hashed, touches)
        elif not self.miniatures.access(self.identity(hashed), True, self.effects & READS, touches):
            self.written(entry, hashed, False)
        return 0

    cdef inline int missed(self, bytes key, Py_hash_t hashed) except -1:
        if self.effects & READS and self.samples(hashed):
            self.miniatures.access(self.identity(hashed), False, True, self.touches())
            self.miniatures.name_miss(key)
        return 0

    cdef int written(self, const uint8_t *entry, Py_hash_t hashed, bint touches) except -1:
        self.miniatures.write(self.identity(hashed), self.size(entry), _due_ms(entry), touches)
        return 0

    cdef int64_t size(self, const uint8_t *entry) except -1:
        cdef int64_t size = _entry_bytes(entry, self.size_of)
        return size if size < self.miniatures.large_bytes else 0


cdef inline int64_t _entry_bytes(const uint8_t *entry, object size_of) except -1:
    cdef int64_t size = len(decode_key(entry)) if entry[0] & LONG_KEY else entry[1]
    if (entry[0] & KIND_MASK) != REFERENCE:
        return size + entry[2]
    value = <object>read_pointer(value_in(entry))
    if PyBytes_CheckExact(value):
        return size + _string_bytes(value)
    return size + <int64_t>size_of(value)


cdef inline uint8_t *_stamp_address(const uint8_t *entry) noexcept nogil:
    return <uint8_t *>entry + ENTRY_HEADER_BYTES + (entry[0] & HAS_EXPIRY)


cdef inline int64_t _stamp(const uint8_t *entry) noexcept nogil:
    cdef uint32_t stamp
    if not entry[0] & HAS_STAMP:
        return -1
    memcpy(&stamp, _stamp_address(entry), sizeof(stamp))
    return stamp


cdef uint8_t *_add_stamp(Entries values, uint32_t position) except NULL:
    # Make space for the stamp of a key that was stored under another policy, and return the entry.
    cdef uint8_t *entry = values.entry_at(position)
    values.resize_entry(position, _stamp_address(entry) - entry, STAMP_BYTES)
    entry = values.entry_at(position)
    entry[0] |= HAS_STAMP
    values.number_counts[1] += 1
    return entry


def stamp_of(Entries values not None, bytes key not None):
    cdef Py_ssize_t position = values.find(key)
    return -1 if position < 0 else _stamp(values.entry_at(position))


def adopt_keys(Entries values not None, Access access not None):
    cdef uint32_t position
    cdef uint8_t *entry
    cdef Py_hash_t hashed
    cdef int sampled = 0
    for position in range(values.count):
        entry = values.entry_at(position)
        hashed = _hash_of(entry)
        if access.samples(hashed):
            sampled += 1
            access.miniatures.adopt(
                access.identity(hashed),
                access.size(entry),
                _due_ms(entry),
                accessed_ms_of(access.policy, _stamp(entry)),
                stored_counter_of(_stamp(entry)),
            )
    return sampled


def entry_sizes(Entries values not None, size_of):
    cdef uint32_t position
    cdef list sizes = []
    for position in range(values.count):
        sizes.append(_entry_bytes(values.entry_at(position), size_of))
    return sizes


def used_since(Entries values not None, Policy policy not None, int64_t since_ms):
    cdef uint32_t position
    cdef uint8_t *entry
    cdef int64_t stamp, accessed_ms
    cdef list found = []
    for position in range(values.count):
        entry = values.entry_at(position)
        stamp = _stamp(entry)
        accessed_ms = accessed_ms_of(policy, stamp)
        if stamp >= 0 and accessed_ms >= since_ms:
            found.append((decode_key(entry), policy.now_ms - accessed_ms, stored_counter_of(stamp)))
    return found
