# cython: language_level=3, binding=False, always_allow_keywords=False, cdivision=True
"""The compiled version of `json_scan.py`, which documents the interface.

`canonical` handles the common text that differs from its canonical form only in whitespace and in escaped
non-ASCII characters. It passes all other text to orjson, such as errors, repeated names and exponents.

The `_after` functions return the end of a construct, or NULL to leave the text to orjson. They rely on the
zero byte that follows the content of every bytes object.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.math cimport frexp
from libc.stdint cimport uint8_t, uint16_t, uint64_t
from libc.string cimport memcmp, memcpy, memset, strncmp

from redoubt.data.encodings.json_text import DEPTH_MAX, TOO_DEEP, JsonError, reformatted

cdef extern from *:
    ctypedef long long int128 "__int128"
    int __builtin_ctzll(uint64_t word)

ctypedef const uint8_t *Cursor

cdef enum:
    # Only text up to this length can lose whitespace. Longer text is a single string or number.
    OUTPUT_BYTES = 8192
    # The hash table of member names starts at the smaller size, and has a slot for every 4 bytes of text.
    SLOTS_MIN = 16
    SLOTS_MAX = 2048
    # Up to these numbers of digits, an integer fits 64 bits and a float prints as it was written.
    INTEGER_DIGITS_MAX = 18
    FLOAT_DIGITS_MAX = 15
    # With more digits, the arithmetic of `_is_shortest` would overflow.
    CHECKED_DIGITS_MAX = 21

cdef struct Scan:
    Cursor end
    # The text before `copied` is in `output`, without its whitespace.
    Cursor copied
    size_t output_length
    uint64_t object_count
    size_t slot_mask
    uint16_t name_hashes[SLOTS_MAX]
    uint8_t output[OUTPUT_BYTES + 32]

cdef int _DEPTH_MAX = DEPTH_MAX


def canonical(bytes text not None):
    cdef Scan scan
    cdef Cursor start = _start(text)
    cdef Cursor at
    cdef size_t slots = SLOTS_MIN
    scan.end = start + len(text)
    if len(text) < OUTPUT_BYTES:
        while 4 * slots <= <size_t>len(text):
            slots *= 2
        memset(scan.name_hashes, 0, slots * sizeof(uint16_t))
        scan.slot_mask = slots - 1
        scan.copied = start
        scan.output_length = scan.object_count = 0
        at = _after_value(&scan, _after_space(&scan, start), _DEPTH_MAX)
        if at != NULL and _after_space(&scan, at) == scan.end:
            if scan.copied == start:
                return text
            _copy_until(&scan, scan.end)
            return PyBytes_FromStringAndSize(<const char *>scan.output, scan.output_length)
    elif start[0] == c'"' and _after_string(NULL, start, scan.end) == scan.end:
        return text
    if depth(text) > _DEPTH_MAX:
        raise JsonError(TOO_DEEP)
    return reformatted(text)


def depth(bytes text not None):
    cdef Cursor at = _start(text)
    cdef Cursor end = at + len(text)
    cdef Py_ssize_t level = 0, deepest = 0
    while at < end:
        if at[0] == c'"':
            at = _closing_quote(at, end)
        elif at[0] in b"[{":
            level += 1
            deepest = max(deepest, level)
        elif at[0] in b"]}":
            level -= 1
        at += 1
    return deepest


def item_end(bytes text not None, Py_ssize_t at, Py_ssize_t past):
    if not 0 <= at <= past <= len(text):
        raise IndexError(at)
    return _item_end(_start(text) + at, _start(text) + past) - _start(text)


def item_start(bytes container not None, Py_ssize_t index):
    cdef Cursor at = _start(container) + 1
    cdef Cursor end = _start(container) + len(container)
    while index > 0 and at < end:
        at = _item_end(at, end) + 1
        index -= 1
    return at - _start(container)


def items(bytes container not None):
    cdef Cursor at = _start(container) + 1
    cdef Cursor end = _start(container) + len(container)
    cdef Cursor past
    cdef list found = []
    while at + 1 < end:
        past = _item_end(at, end)
        found.append(PyBytes_FromStringAndSize(<const char *>at, past - at))
        at = past + 1
    return found


def item_count(bytes container not None):
    cdef Cursor at = _start(container) + 1
    cdef Cursor end = _start(container) + len(container)
    cdef Py_ssize_t count = 0
    while at + 1 < end:
        at = _item_end(at, end) + 1
        count += 1
    return count


def find_name(bytes container not None, bytes name not None):
    cdef Cursor at = _start(container) + 1
    cdef Cursor end = _start(container) + len(container)
    cdef Cursor colon
    cdef Py_ssize_t position = 0
    while at + 1 < end:
        colon = _item_end(at, end)
        if colon - at == len(name) and memcmp(at, _start(name), len(name)) == 0:
            return position
        at = _item_end(colon + 1, end) + 1
        position += 1
    return -1


cdef inline Cursor _start(bytes text) noexcept:
    return <Cursor>PyBytes_AS_STRING(text)


cdef Cursor _item_end(Cursor at, Cursor end) noexcept:
    cdef Py_ssize_t level = 0
    while at < end:
        if at[0] == c'"':
            at = _closing_quote(at, end)
        elif at[0] in b"[{":
            level += 1
        elif at[0] in b"]}":
            if level == 0:
                return at
            level -= 1
        elif level == 0 and at[0] in b",:":
            return at
        at += 1
    return end


cdef inline Cursor _closing_quote(Cursor at, Cursor end) noexcept:
    at = _after_plain(at + 1, end)
    while at < end and at[0] != c'"':
        at = _after_plain(at + 1 + (at[0] == c'\\'), end)
    return at


cdef inline Cursor _after_plain(Cursor at, Cursor end) noexcept:
    # Skip printable ASCII other than quotes and backslashes, 8 bytes at a time. The last 7 bytes may remain.
    cdef uint64_t word, marks
    cdef uint64_t ones = 0x0101010101010101ULL
    while end - at >= 8:
        memcpy(&word, at, 8)
        marks = word | (word - ones * 0x20) | ((word ^ ones * 0x22) - ones) | ((word ^ ones * 0x5C) - ones)
        marks &= ones * 0x80
        if marks:
            return at + (__builtin_ctzll(marks) >> 3)
        at += 8
    return at


cdef inline void _copy_until(Scan *scan, Cursor at) noexcept:
    if at - scan.copied <= 32 <= scan.end - scan.copied:  # A copy of a constant size needs no call.
        memcpy(scan.output + scan.output_length, scan.copied, 32)
    else:
        memcpy(scan.output + scan.output_length, scan.copied, at - scan.copied)
    scan.output_length += at - scan.copied


cdef inline Cursor _after_space(Scan *scan, Cursor at) noexcept:
    if at[0] <= c' ' and at[0] in b" \t\r\n":
        _copy_until(scan, at)
        while at[0] in b" \t\r\n":
            at += 1
        scan.copied = at
    return at


cdef inline Cursor _after_value(Scan *scan, Cursor at, int levels) noexcept:
    if at[0] == c'"':
        return _after_string(scan, at, scan.end)
    if at[0] <= c'9':
        return _after_number(at)
    if at[0] in b"[{":
        return _after_container(scan, at, levels - 1) if levels else <Cursor>NULL
    if scan.end - at >= 4 and (memcmp(at, b"true", 4) == 0 or memcmp(at, b"null", 4) == 0):
        return at + 4
    return at + 5 if scan.end - at >= 5 and memcmp(at, b"false", 5) == 0 else <Cursor>NULL


cdef Cursor _after_container(Scan *scan, Cursor at, int levels) noexcept:
    cdef uint8_t closing = c'}' if at[0] == c'{' else c']'
    cdef uint64_t object_number = scan.object_count
    scan.object_count += 1
    at = _after_space(scan, at + 1)
    if at[0] == closing:
        return at + 1
    while True:
        if closing == c'}':
            at = _after_name(scan, at, object_number)
        if at != NULL:
            at = _after_value(scan, at, levels)
        if at == NULL:
            return NULL
        at = _after_space(scan, at)
        if at[0] != c',':
            return at + 1 if at[0] == closing else <Cursor>NULL
        at = _after_space(scan, at + 1)


cdef inline Cursor _after_name(Scan *scan, Cursor name, uint64_t object_number) noexcept:
    cdef Cursor past = _after_string(NULL, name, scan.end) if name[0] == c'"' else <Cursor>NULL
    if past == NULL:
        return NULL
    cdef Cursor colon = _after_space(scan, past)
    if colon[0] != c':' or not _is_new_name(scan, name, past, object_number):
        return NULL
    return _after_space(scan, colon + 1)


cdef inline bint _is_new_name(Scan *scan, Cursor at, Cursor past, uint64_t object_number) noexcept:
    # A collision only costs the slow path. The table never fills, because a member takes at least 4 bytes.
    cdef uint64_t hashed = _mixed(object_number)
    cdef uint64_t word
    while past - at > 8:
        memcpy(&word, at, 8)
        hashed = _mixed(hashed ^ word)
        at += 8
    # The last word may begin before the text, in the header of the bytes object. The shift drops those bytes.
    memcpy(&word, past - 8, 8)
    hashed = _mixed(hashed ^ word >> 8 * (8 - (past - at)))
    cdef uint16_t mark = (hashed >> 48) | 1
    cdef size_t slot = (hashed >> 21) & scan.slot_mask
    while scan.name_hashes[slot]:
        if scan.name_hashes[slot] == mark:
            return False
        slot = (slot + 1) & scan.slot_mask
    scan.name_hashes[slot] = mark
    return True


cdef inline uint64_t _mixed(uint64_t word) noexcept:
    word *= 0x9E3779B97F4A7C15ULL
    return word ^ word >> 32


cdef inline Cursor _after_string(Scan *scan, Cursor at, Cursor end) noexcept:
    # Without `scan`, the string must already be canonical.
    at = _after_plain(at + 1, end)
    while at[0] != c'"':
        if scan != NULL and at[0] == c'\\' and at[1] == c'u':
            at = _after_unicode_escape(scan, at)
        else:
            at = _after_character(at)
        if at == NULL:
            return NULL
        at = _after_plain(at, end)
    return at + 1


cdef Cursor _after_unicode_escape(Scan *scan, Cursor at) noexcept:
    # Write the character as UTF-8, unless the character is ASCII or a surrogate.
    cdef int index, code = 0
    for index in range(2, 6):
        if not (c'0' <= at[index] <= c'9' or c'a' <= at[index] | 0x20 <= c'f'):
            return NULL
        code = code * 16 + (at[index] & 15) + 9 * (at[index] > c'9')
    if code < 0x80 or 0xD800 <= code < 0xE000:
        return NULL
    _copy_until(scan, at)
    cdef uint8_t *out = scan.output + scan.output_length
    if code < 0x800:
        out[0], out[1] = 0xC0 | code >> 6, 0x80 | code & 63
    else:
        out[0], out[1], out[2] = 0xE0 | code >> 12, 0x80 | code >> 6 & 63, 0x80 | code & 63
    scan.output_length += 2 + (code >= 0x800)
    scan.copied = at + 6
    return scan.copied


cdef Cursor _after_character(Cursor at) noexcept:
    # The ranges of UTF-8 are those of RFC 3629, section 4.
    cdef uint8_t lead = at[0]
    if lead == c'\\':
        return at + 2 if at[1] in b'"\\bfnrt' else <Cursor>NULL
    if 0x20 <= lead < 0x80:
        return at + 1
    cdef uint8_t low = 0xA0 if lead == 0xE0 else 0x90 if lead == 0xF0 else 0x80
    cdef uint8_t high = 0x9F if lead == 0xED else 0x8F if lead == 0xF4 else 0xBF
    if not 0xC2 <= lead <= 0xF4 or not low <= at[1] <= high:
        return NULL
    if (lead >= 0xE0 and at[2] >> 6 != 2) or (lead >= 0xF0 and at[3] >> 6 != 2):
        return NULL
    return at + 2 + (lead >= 0xE0) + (lead >= 0xF0)


cdef inline Cursor _after_number(Cursor start) noexcept:
    # An exponent is not consumed, so the caller gives up on it.
    cdef Cursor first = start + (start[0] == c'-')
    cdef Cursor point = first + 1 if first[0] == c'0' else _after_digits(first)
    if not 0 < point - first <= INTEGER_DIGITS_MAX:
        return NULL
    if point[0] != c'.':
        return <Cursor>NULL if first != start and first[0] == c'0' else point
    cdef Cursor past = _after_digits(point + 1)
    if past == point + 1 or (past[-1] == c'0' and past != point + 2):
        return NULL
    if first[0] == c'0' and strncmp(<const char *>point, b".0000", 5) == 0:
        return NULL
    if past - first - 1 <= FLOAT_DIGITS_MAX or _is_shortest(first, point, past):
        return past
    return NULL


cdef bint _is_shortest(Cursor at, Cursor point, Cursor past) noexcept:
    # Return whether a decimal is certainly the shortest and closest form of its nearest double. The integers
    # are scaled so that neighboring doubles are `double_step` apart, and neighboring decimals `decimal_step`.
    cdef int128 digits = 0, double_step = 1
    cdef int exponent, last = past[-1] - c'0'
    if past - at - 1 > CHECKED_DIGITS_MAX or point - at > FLOAT_DIGITS_MAX:
        return False
    while at < past:
        if at != point:
            digits = digits * 10 + (at[0] - c'0')
        if at > point:
            double_step *= 10
        at += 1
    frexp(<double>digits / <double>double_step, &exponent)
    cdef int128 decimal_step = <int128>1 << (53 - exponent)
    cdef int128 significand = (digits * decimal_step + double_step // 2) // double_step
    cdef int128 error = digits * decimal_step - significand * double_step
    return (
        1LL << 52 < significand < 1LL << 53
        and -min(decimal_step, double_step) < 2 * error < min(decimal_step, double_step)
        and 2 * (last * decimal_step - error) > double_step
        and 2 * ((10 - last) * decimal_step + error) > double_step
    )


cdef inline Cursor _after_digits(Cursor at) noexcept:
    while c'0' <= at[0] <= c'9':
        at += 1
    return at
