# cython: language_level=3
"""Inline functions that walk and search a listpack, for `list_ops.pyx` and `listpack_batch.pyx`.

A listpack that was loaded without deep validation can be malformed. No function reads outside the listpack.
A search then finds nothing, and the other functions raise IndexError.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from libc.stdint cimport int64_t, uint8_t, uint16_t, uint32_t
from libc.string cimport memcmp, memcpy

from redoubt.data.native.listpacks.listpack_codec cimport (
    ENTRY_OVERHEAD_MAX,
    PACK_HEADER_BYTES,
    backlen_bytes,
    encode,
    encode_integer,
    entry_end,
    last_entry,
    read_integer,
)

cdef enum:
    # The count in the header means that the entries must be counted.
    COUNT_UNKNOWN = 0xFFFF


cdef struct Needle:
    # The entry of a string, without a copy of the string. The head of an integer is its whole entry.
    uint8_t head[ENTRY_OVERHEAD_MAX]
    size_t head_size
    const char *text
    size_t length
    # The size of the whole entry.
    size_t size


cdef inline int raise_corrupt() except -1:
    raise IndexError("an entry ends behind its listpack")


cdef inline uint8_t *first_of(bytes pack) except NULL:
    # Return the position of the first entry.
    if PyBytes_GET_SIZE(pack) <= PACK_HEADER_BYTES:
        raise_corrupt()
    return <uint8_t *>PyBytes_AS_STRING(pack) + PACK_HEADER_BYTES


cdef inline uint8_t *past_of(bytes pack) noexcept:
    # Return the position of the end marker.
    return <uint8_t *>PyBytes_AS_STRING(pack) + PyBytes_GET_SIZE(pack) - 1


cdef inline uint8_t *next_or_null(const uint8_t *entry, const uint8_t *past) noexcept nogil:
    # `entry` may be the end marker. Short strings are the most common entries.
    cdef size_t size = 2 + (entry[0] & 0x3F)
    if (entry[0] & 0xC0) == 0x80 and size <= <size_t>(past - entry):
        return <uint8_t *>entry + size
    return <uint8_t *>entry_end(entry, past)


cdef inline uint8_t *next_entry(const uint8_t *entry, const uint8_t *past) except NULL:
    cdef uint8_t *following = next_or_null(entry, past)
    if following == NULL:
        raise_corrupt()
    return following


cdef inline uint8_t *previous_entry(const uint8_t *first, const uint8_t *entry) except NULL:
    cdef const uint8_t *previous = last_entry(first, entry)
    if previous == NULL:
        raise_corrupt()
    return <uint8_t *>previous


cdef inline Py_ssize_t count_of(bytes pack) except -1:
    cdef const uint8_t *entry = first_of(pack)
    cdef Py_ssize_t count = (entry - 2)[0] | (entry - 1)[0] << 8
    if count == COUNT_UNKNOWN:
        count = 0
        while entry < past_of(pack):
            entry = next_entry(entry, past_of(pack))
            count += 1
    return count


cdef inline uint8_t *seek(bytes pack, size_t index) except NULL:
    # Return the entry with an index, walking from the nearer end. The end marker follows the last index.
    cdef uint8_t *first = first_of(pack)
    cdef uint8_t *past = past_of(pack)
    cdef uint8_t *entry = first
    cdef size_t count = count_of(pack)
    if index > count:
        raise_corrupt()
    if index <= count - index:
        for _ in range(index):
            entry = next_entry(entry, past)
    else:
        entry = past
        for _ in range(count - index):
            entry = previous_entry(first, entry)
    return entry


cdef inline void write_frame(uint8_t *pack, size_t size, size_t count) noexcept nogil:
    # Write the header and the end marker of a listpack of `size` bytes.
    cdef uint32_t stored_size = size
    cdef uint16_t stored_count = count if count < COUNT_UNKNOWN else COUNT_UNKNOWN
    memcpy(pack, &stored_size, sizeof(stored_size))
    memcpy(pack + sizeof(stored_size), &stored_count, sizeof(stored_count))
    pack[size - 1] = 0xFF


cdef inline size_t write_entry(bytes text, uint8_t *target) noexcept:
    return encode(PyBytes_AS_STRING(text), PyBytes_GET_SIZE(text), target)


cdef inline void init_needle(Needle *needle, bytes text) noexcept:
    cdef int64_t number
    cdef size_t length = PyBytes_GET_SIZE(text)
    needle.text = PyBytes_AS_STRING(text)
    needle.length = length
    if length and needle.text[0] <= 57 and read_integer(needle.text, length, &number):
        needle.size = encode_integer(number, needle.head)
        needle.head_size = needle.size
        needle.length = 0
        return
    if length < 64:
        needle.head[0] = 0x80 | length
        needle.head_size = 1
    elif length < 4096:
        needle.head[0] = 0xE0 | length >> 8
        needle.head[1] = length & 0xFF
        needle.head_size = 2
    else:
        needle.head[0] = 0xF0
        memcpy(needle.head + 1, &length, sizeof(uint32_t))
        needle.head_size = 5
    needle.size = needle.head_size + length + backlen_bytes(needle.head_size + length)


cdef inline size_t entry_size_of(bytes text) noexcept:
    # Return the number of bytes that `write_entry` writes.
    cdef Needle needle
    init_needle(&needle, text)
    return needle.size


cdef inline bint is_match(const Needle *needle, const uint8_t *entry, const uint8_t *past) noexcept nogil:
    cdef size_t length = needle.length
    if entry[0] != needle.head[0] or needle.size > <size_t>(past - entry):
        return False
    # Strings often share a prefix but rarely a suffix, so compare the end first.
    if length and entry[needle.head_size + length - 1] != <uint8_t>needle.text[length - 1]:
        return False
    if needle.head_size > 1 and (
        entry[1] != needle.head[1] or memcmp(entry, needle.head, needle.head_size) != 0
    ):
        return False
    return memcmp(entry + needle.head_size, needle.text, length) == 0


cdef inline uint8_t *search(
    const Needle *needle, const uint8_t *entry, const uint8_t *past, bint skips_values
) noexcept nogil:
    # Return the first matching entry, or NULL. With `skips_values`, check only every second entry.
    while entry != NULL and entry < past:
        if is_match(needle, entry, past):
            return <uint8_t *>entry
        entry = next_or_null(entry, past)
        if skips_values and entry != NULL:
            entry = next_or_null(entry, past)
    return NULL
