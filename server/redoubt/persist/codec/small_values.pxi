# Part of `key_batch.pyx`: reads a value into the form that its bucket stores.
#
# Each function accepts a subset of the input of its reader in `redoubt.persist.value_types`, and produces the
# same encoding. For any other input, it returns None or False.

cdef enum:
    # The search for a duplicate takes quadratic time.
    MEMBERS_MAX = 32
    PACKED_TABLE_FIELDS_MAX = 16  # As in `redoubt.data.types.hash`.
    # The sum of two such times needs no rounding. See `exact_ms`.
    TIME_BITS_MAX = 51
    INTSET_HEADER_BYTES = 8
    PACKED_CHUNK = 2
    PACK_END = 255
    COUNT_UNKNOWN = 65535


cdef struct Rules:
    # A copy of `Limits`.
    uint64_t hash_fields, hash_bytes, set_integers, set_members, set_bytes, zset_members
    # A string of this length may be stored compressed.
    uint64_t compressed_bytes_min
    bint checks_packs


cdef struct Draft:
    # A listpack under construction.
    uint8_t pack[INLINE_BYTES_MAX + ENTRY_OVERHEAD_MAX]
    uint32_t size
    uint16_t count
    size_t longest


cdef int _read_rules(Rules *rules, limits, compressed_bytes_min) except -1:
    rules.hash_fields = limits.hash_fields
    rules.hash_bytes = limits.hash_bytes
    rules.set_integers = limits.set_integers
    rules.set_members = limits.set_members
    rules.set_bytes = limits.set_bytes
    rules.zset_members = limits.zset_members
    rules.compressed_bytes_min = compressed_bytes_min
    rules.checks_packs = limits.checks_files
    return 0


cdef inline bint _may_be_small(int type_byte) noexcept:
    return type_byte in (
        TYPE_TEXT, TYPE_SET, TYPE_HASH, TYPE_SET_INTSET, TYPE_HASH_LISTPACK, TYPE_SORTED_SET_LISTPACK,
        TYPE_LIST_QUICKLIST_2, TYPE_SET_LISTPACK, TYPE_HASH_TIMES,
    )


cdef bytes _read_value(Input *source, int type_byte, const Rules *rules, Parsed *parsed):
    # Fill in `parsed.value`, and return the object that owns its content.
    cdef EncodedValue *value = &parsed.value
    cdef bytes content
    if type_byte == TYPE_TEXT:
        content = _read_text(source, rules, value)
    elif type_byte == TYPE_SET:
        content = _read_members(source, rules, parsed)
    elif type_byte == TYPE_HASH or type_byte == TYPE_HASH_TIMES:
        content = _read_fields(source, type_byte == TYPE_HASH_TIMES, rules, parsed)
    else:
        content = None if rules.checks_packs else _read_pack(source, type_byte, rules, parsed)
    if content is None:
        return None
    if parsed.kind and len(content) < EMBEDDED_MAX:
        memmove(embed_inline(value, parsed.kind, len(content)), PyBytes_AS_STRING(content), len(content))
    elif parsed.kind:
        refer_to_inline(value, parsed.kind, content)
    parsed.value_bytes = string_bytes(len(content)) if (value.kind & KIND_MASK) == REFERENCE else value.length
    return content


cdef bytes _read_text(Input *source, const Rules *rules, EncodedValue *value):
    cdef bint is_number = source.left and 0xC0 <= source.at[0] < 0xC3
    text = _string_within(source, max(rules.compressed_bytes_min, 1) - 1)
    if text is None:
        return None
    value.length = POINTER_BYTES
    value.content = &value.number
    if is_number:
        value.kind = INTEGER
        read_integer(PyBytes_AS_STRING(text), len(text), &value.number)
    elif len(text) > EMBEDDED_MAX:
        value.kind = REFERENCE
        value.number = <int64_t><PyObject *>text
    else:
        value.kind = TEXT
        value.length = len(text)
        value.content = PyBytes_AS_STRING(text)
    return text


cdef bytes _read_pack(Input *source, int type_byte, const Rules *rules, Parsed *parsed):
    # Read a listpack or an intset, and check its frame.
    cdef uint32_t header[2]
    cdef uint64_t count
    if type_byte == TYPE_LIST_QUICKLIST_2 and (_byte(source) != 1 or _byte(source) != PACKED_CHUNK):
        return None
    pack = _string_within(source, INLINE_BYTES_MAX)
    if pack is None or <size_t>len(pack) <= sizeof(header):
        return None
    cdef size_t size = len(pack)
    memcpy(header, PyBytes_AS_STRING(pack), sizeof(header))
    if type_byte == TYPE_SET_INTSET:
        parsed.kind, count = c"i", header[1]
        if header[0] not in (2, 4, 8) or size != INTSET_HEADER_BYTES + header[0] * count:
            return None
        return pack if count <= rules.set_integers else None
    count = <uint16_t>header[1]
    if header[0] != size or <uint8_t>pack[size - 1] != PACK_END or not 0 < count < COUNT_UNKNOWN:
        return None
    if type_byte == TYPE_LIST_QUICKLIST_2:
        parsed.kind = c"l"
        return pack
    if type_byte == TYPE_SET_LISTPACK:
        parsed.kind = c"s"
        return pack if count <= rules.set_members else None
    parsed.kind = c"h" if type_byte == TYPE_HASH_LISTPACK else c"z"
    if count & 1 or count >> 1 > (rules.hash_fields if parsed.kind == c"h" else rules.zset_members):
        return None
    return pack


cdef bytes _read_members(Input *source, const Rules *rules, Parsed *parsed):
    cdef Draft draft
    cdef uint64_t count
    if not read_length(source, &count) or not 0 < count <= min(rules.set_members, <uint64_t>MEMBERS_MAX):
        return None
    _begin(&draft)
    while draft.count < count:
        # A set that starts with an integer begins as an intset, which changes the order of its members.
        if not _append(&draft, source, 1) or is_integer(&draft.pack[PACK_HEADER_BYTES]):
            return None
    parsed.kind = c"s"
    return _finished(&draft) if draft.longest <= rules.set_bytes else None


cdef bytes _read_fields(Input *source, bint has_times, const Rules *rules, Parsed *parsed):
    # Read a hash that becomes a packed table.
    cdef Draft draft
    cdef uint64_t count, delay_ms = 0
    cdef int64_t due_ms, earliest_ms = 1
    cdef list dues = []
    if has_times and (not _time(source, &earliest_ms) or earliest_ms <= 0 or earliest_ms >> TIME_BITS_MAX):
        return None
    if not read_length(source, &count) or count > min(rules.hash_fields, <uint64_t>PACKED_TABLE_FIELDS_MAX):
        return None
    _begin(&draft)
    while draft.count < 2 * count:
        if has_times and (not read_length(source, &delay_ms) or delay_ms >> TIME_BITS_MAX):
            return None
        if not _append(&draft, source, 2) or not _append(&draft, source, 0):
            return None
        due_ms = earliest_ms + <int64_t>delay_ms - 1 if delay_ms else 0
        dues.append(due_ms)
        if due_ms and not 0 < parsed.field_due_ms < due_ms:
            parsed.field_due_ms = due_ms
    if not rules.hash_bytes < draft.longest < rules.compressed_bytes_min:
        return None
    parsed.kind = c"T" if parsed.field_due_ms else c"t"
    cdef bytes content = _finished(&draft) + times_of(dues) if parsed.field_due_ms else _finished(&draft)
    return content if len(content) <= INLINE_BYTES_MAX else None


cdef inline void _begin(Draft *draft) noexcept:
    draft.size = PACK_HEADER_BYTES
    draft.count = draft.longest = 0


cdef bint _append(Draft *draft, Input *source, int step) except -1:
    # Add the next string. Unless `step` is 0, the string must differ from every `step`-th entry.
    cdef uint8_t *entry = &draft.pack[draft.size]
    cdef size_t room = INLINE_BYTES_MAX - draft.size
    cdef size_t length = source.at[0] if source.left else 0
    cdef const char *start = <const char *>source.at + 1
    if length < 0x40 and length < source.left and length <= room:  # A short, plain string needs no object.
        source.at += 1 + length
        source.left -= 1 + length
    else:
        text = _string_within(source, room)
        if text is None:
            return False
        start, length = PyBytes_AS_STRING(text), len(text)
    cdef size_t size = encode(start, length, entry)
    if step and find_entry(&draft.pack[PACK_HEADER_BYTES], entry, entry, size, step) != NULL:
        return False
    draft.size += size
    draft.count += 1
    draft.longest = max(draft.longest, length)
    return draft.size < INLINE_BYTES_MAX


cdef bytes _finished(Draft *draft):
    cdef uint32_t size = draft.size + 1
    draft.pack[draft.size] = PACK_END
    memcpy(draft.pack, &size, sizeof(size))
    memcpy(&draft.pack[sizeof(size)], &draft.count, sizeof(draft.count))
    return PyBytes_FromStringAndSize(<char *>draft.pack, size)


cdef inline bytes _string_within(Input *source, uint64_t length_max):
    # Look at the length first, so that a longer string is not decoded twice.
    cdef Input head = source[0]
    cdef uint64_t length
    if head.left and head.at[0] == 0xC3:
        _byte(&head)
        read_length(&head, &length)
    if head.left and head.at[0] >= 0x40 and read_length(&head, &length) and length > length_max:
        return None
    text = read_string(source)
    return None if text is None or <uint64_t>len(text) > length_max else text


cdef inline int _byte(Input *source) noexcept:
    if not source.left:
        return -1
    source.at += 1
    source.left -= 1
    return (source.at - 1)[0]


cdef inline bint _time(Input *source, int64_t *time_ms) noexcept:
    if source.left < sizeof(int64_t):
        return False
    memcpy(time_ms, source.at, sizeof(int64_t))
    source.at += sizeof(int64_t)
    source.left -= sizeof(int64_t)
    return True
