# Part of `rdb_batches.pyx`: a greedy LZF compressor. `string_loader.pyx` describes the format.
#
# The hash table grows with the input, so a short string touches little memory. A match has at least 4 bytes,
# which one comparison confirms. The search takes longer steps while it finds nothing, so that random data
# costs little.

cdef enum:
    LITERALS_MAX = 32
    MATCH_BYTES_MIN = 4
    MATCH_BYTES_MAX = 264
    DISTANCE_MAX = 8192
    LONG_RUN = 7
    TABLE_BITS_MAX = 13
    TABLE_SIZE_MAX = 8192
    # The step grows by one byte after this many bytes without a match.
    PATIENT_BYTES = 64


cdef size_t _compress(const uint8_t *text, size_t length, uint8_t *packed, size_t room) noexcept:
    # Return the compressed size, or 0 if that exceeds `room`. Up to LITERALS_MAX more bytes are overwritten.
    # `length` is from 16 to 65,535.
    cdef uint16_t table[TABLE_SIZE_MAX]
    cdef int bits = min(65 - __builtin_clzl(length), <int>TABLE_BITS_MAX)
    cdef size_t at = 1, anchor = 0, used = 0, earlier, matched, distance
    cdef uint32_t word, slot
    memset(table, 0, sizeof(uint16_t) << bits)
    while at + MATCH_BYTES_MIN <= length:
        word = _word_at(text + at)
        slot = <uint32_t>(word * 2654435761U) >> (32 - bits)
        earlier = table[slot]
        table[slot] = at
        if _word_at(text + earlier) != word or at - earlier > DISTANCE_MAX:
            at += 1 + (at - anchor) // PATIENT_BYTES
            continue
        if used + _literal_bytes(at - anchor) + 3 > room:
            return 0
        matched = _common_bytes(text + earlier, text + at, min(length - at, <size_t>MATCH_BYTES_MAX))
        used += _put_literals(packed + used, text + anchor, at - anchor, length - anchor)
        distance = at - earlier - 1
        packed[used] = min(matched - 2, <size_t>LONG_RUN) << 5 | distance >> 8
        packed[used + 1] = <uint8_t>(matched - 2 - LONG_RUN)  # A short run overwrites this byte.
        used += 2 + (matched - 2 >= LONG_RUN)
        packed[used - 1] = <uint8_t>distance
        at += matched
        anchor = at
    if used + _literal_bytes(length - anchor) > room:
        return 0
    return used + _put_literals(packed + used, text + anchor, length - anchor, length - anchor)


cdef inline uint32_t _word_at(const uint8_t *at) noexcept:
    cdef uint32_t word
    memcpy(&word, at, sizeof(word))
    return word


cdef inline size_t _common_bytes(const uint8_t *one, const uint8_t *other, size_t most) noexcept:
    cdef uint64_t left, right
    cdef size_t count = MATCH_BYTES_MIN
    while count + sizeof(left) <= most:
        memcpy(&left, one + count, sizeof(left))
        memcpy(&right, other + count, sizeof(right))
        if left != right:
            return count + (__builtin_ctzll(left ^ right) >> 3)
        count += sizeof(left)
    while count < most and one[count] == other[count]:
        count += 1
    return count


cdef inline size_t _literal_bytes(size_t count) noexcept:
    return count + (count + LITERALS_MAX - 1) // LITERALS_MAX


cdef inline size_t _put_literals(uint8_t *to, const uint8_t *text, size_t count, size_t readable) noexcept:
    cdef size_t run, left = count
    if count <= LITERALS_MAX <= readable:  # A copy of a fixed size needs neither a call nor a branch.
        to[0] = <uint8_t>(count - 1)
        memcpy(to + 1, text, LITERALS_MAX)
        return count + (count > 0)
    while left:
        run = min(left, <size_t>LITERALS_MAX)
        to[0] = run - 1
        memmove(to + 1, text, run)
        to += 1 + run
        text += run
        left -= run
    return _literal_bytes(count)
