# Part of `entries.pyx`: KEYS and SCAN. Only a key that is returned becomes an object.

cdef enum:
    # Nearly every bucket fits the arrays on the stack.
    STACK_ENTRIES = 256
    # A rank is a SCAN position followed by an index position of this many bits.
    INDEX_BITS = 16


cdef inline bint _is_match(const uint8_t *entry, Matcher matcher) noexcept:
    cdef const uint8_t *key = entry + key_offset(entry)
    if matcher is None:
        return True
    if entry[0] & LONG_KEY:
        long_key = <object>read_pointer(key)
        return matcher.accepts(<const uint8_t *>PyBytes_AS_STRING(long_key), PyBytes_GET_SIZE(long_key))
    return matcher.accepts(key, entry[1])


cdef inline uint32_t _scan_position(const uint8_t *entry) noexcept:
    cdef const uint8_t *key = entry + key_offset(entry)
    cdef uint32_t bits
    if entry[0] & LONG_KEY:
        bits = <uint32_t>PyObject_Hash(<object>read_pointer(key))
    else:
        bits = <uint32_t>hash_bytes(key, entry[1])
    return reversed_bits(bits)


cdef Py_ssize_t _sort_lowest(uint64_t *ranks, Py_ssize_t total, Py_ssize_t count) noexcept nogil:
    # Sort the lowest `count` ranks to the front, followed by any ranks with the same SCAN position as the
    # last of them. Return the number of these ranks.
    cdef Py_ssize_t source, target
    cdef uint64_t rank
    count = min(count, total)
    for source in range(1, total):
        rank = ranks[source]
        target = source
        if source >= count:
            target = count - 1
            if rank > ranks[target]:
                continue
            ranks[source] = ranks[target]
        while target > 0 and ranks[target - 1] > rank:
            ranks[target] = ranks[target - 1]
            target -= 1
        ranks[target] = rank
    for source in range(count, total):
        if ranks[source] >> INDEX_BITS == ranks[count - 1] >> INDEX_BITS:
            ranks[source], ranks[count] = ranks[count], ranks[source]
            count += 1
    return count


cdef tuple _scan(
    Entries values, uint32_t first, Py_ssize_t count, Matcher matcher, list keys, uint64_t *ranks
):
    # If the step covers the whole bucket, only the matching keys need a hash.
    cdef bint is_whole = first == 0 and count >= values.count
    cdef Py_ssize_t position, taken, total = 0
    cdef uint8_t *entry
    for position in range(values.count):
        entry = values.entry_at(position)
        if is_whole and not _is_match(entry, matcher):
            continue
        ranks[total] = <uint64_t>_scan_position(entry) << INDEX_BITS | position
        total += ranks[total] >> INDEX_BITS >= first
    taken = _sort_lowest(ranks, total, count)
    for position in range(taken):
        entry = values.entry_at(<uint16_t>ranks[position])
        if is_whole or _is_match(entry, matcher):
            keys.append(decode_key(entry))
    if is_whole:
        return 0, values.count
    return 0 if taken == total else (ranks[taken - 1] >> INDEX_BITS) + 1, taken


def scan_entries(
    Entries values not None, uint32_t first, Py_ssize_t count, Matcher matcher, list keys not None
):
    cdef uint64_t on_stack[STACK_ENTRIES]
    cdef bytearray on_heap
    cdef uint64_t *ranks = on_stack
    if values.count > STACK_ENTRIES:
        on_heap = bytearray(values.count * sizeof(uint64_t))
        ranks = <uint64_t *><char *>on_heap
    return _scan(values, first, max(count, 1), matcher, keys, ranks)


def append_keys(Entries values not None, Matcher matcher, list keys not None):
    cdef uint32_t position
    for position in range(values.count):
        if _is_match(values.entry_at(position), matcher):
            keys.append(decode_key(values.entry_at(position)))
