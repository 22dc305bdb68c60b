# cython: language_level=3
"""Inline functions that encode and decode listpack entries. `listpack.py` describes the format."""

from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport INT64_MAX, int64_t, uint8_t, uint32_t, uint64_t
from libc.string cimport memcmp, memcpy, memmove

cdef enum:
    PACK_HEADER_BYTES = 6
    # The most digits of a 64-bit integer, without the sign.
    DIGITS_MAX = 19
    # The most bytes that the encoding header and the backlen field add to a string.
    ENTRY_OVERHEAD_MAX = 10


cdef inline bint is_integer(const uint8_t *entry) noexcept nogil:
    return entry[0] < 0x80 or 0xC0 <= entry[0] < 0xE0 or entry[0] > 0xF0


cdef inline size_t content_bytes(const uint8_t *entry) noexcept nogil:
    # Return the size of an entry without its backlen field.
    cdef uint32_t length
    if entry[0] < 0x80:
        return 1
    if entry[0] < 0xC0:
        return 1 + (entry[0] & 0x3F)
    if entry[0] < 0xE0:
        return 2
    if entry[0] < 0xF0:
        return 2 + (<uint32_t>(entry[0] & 0x0F) << 8 | entry[1])
    if entry[0] == 0xF0:
        memcpy(&length, entry + 1, sizeof(length))
        return 5 + <size_t>length
    return 9 if entry[0] == 0xF4 else entry[0] - 0xF1 + 3


cdef inline int backlen_bytes(size_t size) noexcept nogil:
    # Return the size of the backlen field for an entry whose content has this size.
    if size < 128:
        return 1
    if size < 16383:
        return 2
    if size < 2097151:
        return 3
    return 4 if size < 268435455 else 5


cdef inline size_t entry_bytes(const uint8_t *entry) noexcept nogil:
    cdef size_t size = content_bytes(entry)
    return size + backlen_bytes(size)


cdef inline const uint8_t *entry_end(const uint8_t *entry, const uint8_t *past) noexcept nogil:
    # Return the start of the next entry, or NULL if this entry overruns the listpack or has an undefined
    # encoding. Both can happen if the listpack was loaded without deep validation.
    if entry >= past:
        return NULL
    if entry[0] >= 0xE0 and (entry[0] > 0xF4 or entry + (5 if entry[0] == 0xF0 else 2) > past):
        return NULL
    return entry + entry_bytes(entry) if entry_bytes(entry) <= <size_t>(past - entry) else NULL


cdef inline const uint8_t *last_entry(const uint8_t *first, const uint8_t *past) noexcept nogil:
    # Return the entry that ends at `past`, or NULL if no valid entry ends there.
    cdef const uint8_t *at = past
    cdef size_t size = 0
    cdef int shift = 0
    while at > first and shift < 35:
        at -= 1
        size |= <size_t>(at[0] & 0x7F) << shift
        if at[0] < 0x80:
            return at - size if size <= <size_t>(at - first) and entry_end(at - size, past) == past else NULL
        shift += 7
    return NULL


cdef inline int64_t decode_integer(const uint8_t *entry) noexcept nogil:
    # Return the value of an entry for which `is_integer` is true.
    cdef int64_t number = 0
    cdef uint32_t size
    if entry[0] < 0x80:
        return entry[0]
    if entry[0] < 0xE0:
        number = <int64_t>(entry[0] & 0x1F) << 8 | entry[1]
        return number if number < 4096 else number - 8192
    size = content_bytes(entry) - 1
    # The arithmetic shift extends the sign.
    memmove(<uint8_t *>&number + 8 - size, entry + 1, size)
    return number >> 8 * (8 - size)


cdef inline uint32_t write_integer(int64_t number, char *text) noexcept nogil:
    # Write an integer in decimal, and return the number of characters, which is at most 20.
    cdef char digits[DIGITS_MAX + 1]
    cdef uint64_t rest = <uint64_t>number if number >= 0 else 0 - <uint64_t>number
    cdef uint32_t at = sizeof(digits)
    cdef uint32_t sign = number < 0
    while True:
        at -= 1
        digits[at] = 48 + rest % 10
        rest //= 10
        if not rest:
            break
    text[0] = 45
    memmove(text + sign, digits + at, sizeof(digits) - at)
    return sign + sizeof(digits) - at


cdef inline bytes decode_text(const uint8_t *entry):
    cdef char digits[DIGITS_MAX + 1]
    if is_integer(entry):
        return PyBytes_FromStringAndSize(digits, write_integer(decode_integer(entry), digits))
    if entry[0] < 0xC0:
        return PyBytes_FromStringAndSize(<const char *>entry + 1, entry[0] & 0x3F)
    if entry[0] < 0xF0:
        return PyBytes_FromStringAndSize(<const char *>entry + 2, content_bytes(entry) - 2)
    return PyBytes_FromStringAndSize(<const char *>entry + 5, content_bytes(entry) - 5)


cdef inline bint read_integer(const char *text, Py_ssize_t length, int64_t *number) noexcept nogil:
    # Parse a 64-bit integer in canonical decimal form, and return whether the text is such an integer.
    cdef bint is_negative = length > 0 and text[0] == 45
    cdef Py_ssize_t at = is_negative
    cdef uint64_t magnitude = 0
    if length - at == 0 or length - at > DIGITS_MAX or (text[at] == 48 and length > 1):
        return False
    while at < length:
        if not 48 <= text[at] <= 57:
            return False
        magnitude = magnitude * 10 + <uint64_t>(text[at] - 48)
        at += 1
    if magnitude > <uint64_t>INT64_MAX + is_negative:
        return False
    number[0] = <int64_t>(0 - magnitude if is_negative else magnitude)
    return True


cdef inline uint32_t encode_integer(int64_t number, uint8_t *entry) noexcept nogil:
    cdef uint32_t size
    if 0 <= number < 128:
        entry[0] = number
        entry[1] = 1
        return 2
    if -4096 <= number < 4096:
        entry[0] = 0xC0 | (number >> 8 & 0x1F)
        entry[1] = number & 0xFF
        entry[2] = 2
        return 3
    if -(1 << 15) <= number < 1 << 15:
        size = 2
    elif -(1 << 23) <= number < 1 << 23:
        size = 3
    elif -(<int64_t>1 << 31) <= number < <int64_t>1 << 31:
        size = 4
    else:
        size = 8
    entry[0] = 0xF4 if size == 8 else 0xF1 + size - 2
    memmove(entry + 1, &number, size)
    entry[1 + size] = 1 + size
    return 2 + size


cdef inline size_t encode(const char *text, size_t length, uint8_t *entry) noexcept nogil:
    # Write the entry for a string and return its size, which is at most `length` + ENTRY_OVERHEAD_MAX.
    cdef int64_t number
    cdef size_t size
    cdef int backlen_size, index
    if length and text[0] <= 57 and read_integer(text, length, &number):
        return encode_integer(number, entry)
    if length < 64:
        entry[0] = 0x80 | length
        size = 1
    elif length < 4096:
        entry[0] = 0xE0 | length >> 8
        entry[1] = length & 0xFF
        size = 2
    else:
        entry[0] = 0xF0
        memcpy(entry + 1, &length, sizeof(uint32_t))
        size = 5
    memmove(entry + size, text, length)
    size += length
    if size < 128:
        entry[size] = size
        return size + 1
    # The backlen has seven bits per byte, most significant first. All bytes but the first set the high bit.
    backlen_size = backlen_bytes(size)
    for index in range(backlen_size):
        entry[size + index] = (size >> 7 * (backlen_size - 1 - index) & 0x7F) | (0x80 if index else 0)
    return size + backlen_size


cdef inline const uint8_t *find_entry(
    const uint8_t *entry, const uint8_t *past, const uint8_t *wanted, size_t size, int step
) noexcept nogil:
    # Return the first entry that equals `wanted`, or NULL. Check every `step`-th entry, starting at `entry`.
    cdef int skipped
    while entry != NULL and entry + size <= past:
        # Strings often share a prefix but rarely a suffix, so compare the end first.
        if entry[0] == wanted[0] and entry[size - 2] == wanted[size - 2] and memcmp(entry, wanted, size) == 0:
            return entry
        for skipped in range(step):
            if entry != NULL:
                entry = entry_end(entry, past)
    return NULL
