# cython: language_level=3
"""Plan an edit of a listpack before anything is written.

`listpack_ops.pyx` applies the plan to a new bytes object. `inline_ops.pyx` applies it to an inline value.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from libc.stdint cimport uint8_t, uint16_t, uint32_t
from libc.string cimport memcmp, memcpy, memmove

from redoubt.data.native.listpacks.listpack_codec cimport (
    DIGITS_MAX,
    PACK_HEADER_BYTES,
    decode_integer,
    decode_text,
    entry_end,
    find_entry,
    is_integer,
    last_entry,
    write_integer,
)

cdef enum:
    PARTS_MAX = 4
    # The same values as in `zadd_outcome.py`.
    SAME = 0
    ADDED = 1
    UPDATED = 2
    # The listpack is malformed, which can happen if it was loaded without deep validation.
    CORRUPT = -1


cdef struct Edit:
    # The new listpack is the concatenation of these ranges of old and new entries.
    const uint8_t *parts[PARTS_MAX]
    size_t sizes[PARTS_MAX]
    size_t size
    int count_delta


cdef inline void init_edit(Edit *edit, int count_delta) noexcept nogil:
    cdef int part
    edit.count_delta = count_delta
    edit.size = 0
    for part in range(PARTS_MAX):
        edit.sizes[part] = 0


cdef inline void set_part(Edit *edit, int part, const uint8_t *first, const uint8_t *past) noexcept nogil:
    edit.parts[part] = first
    edit.sizes[part] = past - first
    edit.size += past - first


cdef inline void plan_splice(
    Edit *edit,
    const uint8_t *pack,
    const uint8_t *at,
    const uint8_t *past,
    const uint8_t *end,
    const uint8_t *entries,
    size_t size,
    int count_delta,
) noexcept nogil:
    # Plan to replace the bytes from `at` up to `past` with `entries`. The listpack ends just before `end`.
    init_edit(edit, count_delta)
    set_part(edit, 0, pack, at)
    set_part(edit, 1, entries, entries + size)
    set_part(edit, 2, past, end)


cdef inline void apply_edit(const Edit *edit, uint8_t *target) noexcept nogil:
    # Write the new listpack. The target must have space for `edit.size` bytes.
    cdef uint8_t *at = target
    cdef int part
    for part in range(PARTS_MAX):
        if edit.sizes[part]:
            memmove(at, edit.parts[part], edit.sizes[part])
            at += edit.sizes[part]
    update_header(target, edit.size, edit.count_delta)


cdef inline void update_header(uint8_t *target, uint32_t total, int count_delta) noexcept nogil:
    # Store the new size, and adjust the number of entries.
    cdef uint16_t count
    memcpy(&count, target + 4, sizeof(count))
    if count != 0xFFFF:  # 0xFFFF means "unknown", and stays unknown
        count = min(count + count_delta, 0xFFFF)
    memcpy(target, &total, sizeof(total))
    memcpy(target + 4, &count, sizeof(count))


cdef inline int plan_put_field(
    Edit *edit, const uint8_t *pack, const uint8_t *end, const uint8_t *pair, size_t name_size, size_t size
) noexcept nogil:
    # Plan to set a hash field from the encoded field and value. Return whether the field is new, or CORRUPT.
    cdef const uint8_t *past = end - 1
    cdef const uint8_t *found = find_entry(pack + PACK_HEADER_BYTES, past, pair, name_size, 2)
    if found == NULL:
        plan_splice(edit, pack, past, past, end, pair, size, 2)
        return 1
    past = entry_end(found + name_size, past)
    if past == NULL:
        return CORRUPT
    plan_splice(edit, pack, found + name_size, past, end, pair + name_size, size - name_size, 0)
    return 0


cdef inline const uint8_t *plan_pop(
    Edit *edit, const uint8_t *pack, const uint8_t *end, bint is_first
) noexcept nogil:
    # Plan to remove the first or the last entry, and return it. Return NULL for an empty or corrupt listpack.
    cdef const uint8_t *first = pack + PACK_HEADER_BYTES
    cdef const uint8_t *entry = first if is_first else last_entry(first, end - 1)
    cdef const uint8_t *past = NULL if entry == NULL else entry_end(entry, end - 1)
    if past == NULL:
        return NULL
    plan_splice(edit, pack, entry, past, end, entry, 0, -1)
    return entry


cdef inline double decode_score(const uint8_t *entry) except? -1:
    return decode_integer(entry) if is_integer(entry) else float(decode_text(entry))


cdef inline bint _sorts_after(const uint8_t *entry, const char *text, size_t length) noexcept:
    # Return whether the text of an entry sorts after `text`.
    cdef char digits[DIGITS_MAX + 1]
    cdef const char *own = <const char *>entry + 1
    cdef size_t own_length = entry[0] & 0x3F
    cdef uint32_t long_length
    cdef int difference
    if is_integer(entry):
        own = digits
        own_length = write_integer(decode_integer(entry), digits)
    elif entry[0] == 0xF0:
        own += 4
        memcpy(&long_length, entry + 1, sizeof(long_length))
        own_length = long_length
    elif entry[0] >= 0xC0:
        own += 1
        own_length = <size_t>(entry[0] & 0x0F) << 8 | entry[1]
    difference = memcmp(own, text, own_length if own_length < length else length)
    return difference > 0 if difference else own_length > length


cdef inline int plan_put_score(
    Edit *edit,
    const uint8_t *pack,
    const uint8_t *end,
    bytes member,
    double new_score,
    const uint8_t *pair,
    size_t member_size,
    size_t size,
) except -2:
    # Plan to set a score from the encoded member and score. Return SAME, ADDED, UPDATED or CORRUPT.
    cdef const uint8_t *entry = pack + PACK_HEADER_BYTES
    cdef const uint8_t *score
    cdef const uint8_t *following
    cdef const uint8_t *found = NULL
    cdef const uint8_t *found_end = NULL
    cdef const uint8_t *at = NULL
    cdef double other
    while entry < end - 1:
        score = entry_end(entry, end - 1)
        following = NULL if score == NULL else entry_end(score, end - 1)
        if following == NULL:
            return CORRUPT
        other = decode_score(score)
        if (
            found == NULL
            and entry + member_size <= end
            and entry[member_size - 2] == pair[member_size - 2]
            and memcmp(entry, pair, member_size) == 0
        ):
            if other == new_score:
                return SAME
            found = entry
            found_end = following
        elif at == NULL and (
            other > new_score
            or (
                other == new_score
                and _sorts_after(entry, PyBytes_AS_STRING(member), PyBytes_GET_SIZE(member))
            )
        ):
            at = entry
        entry = following
    if at == NULL:
        at = end - 1
    if found == NULL:
        plan_splice(edit, pack, at, at, end, pair, size, 2)
        return ADDED
    # Remove the old pair, and insert the new pair at its sorted position.
    init_edit(edit, 0)
    if at > found:
        set_part(edit, 0, pack, found)
        set_part(edit, 1, found_end, at)
        set_part(edit, 2, pair, pair + size)
        set_part(edit, 3, at, end)
    else:
        set_part(edit, 0, pack, at)
        set_part(edit, 1, pair, pair + size)
        set_part(edit, 2, at, found)
        set_part(edit, 3, found_end, end)
    return UPDATED
