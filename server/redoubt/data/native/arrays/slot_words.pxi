# The value of an array element in one 64-bit word, for `sparse_slots.pyx`. The two lowest bits are a tag:
#
#   OBJECT    a reference to a bytes object
#   INTEGER   a canonical integer of up to 18 digits, in the upper 62 bits
#   SHORT     up to 7 bytes in the upper 56 bits, and their length in the bits between
#
# A value has only one form, so values that are not objects are equal if their words are equal.

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.object cimport PyObject
from libc cimport errno
from libc.math cimport isinf, isnan
from libc.stdint cimport INT64_MAX, INT64_MIN, int64_t, uint8_t, uint64_t
from libc.stdio cimport snprintf
from libc.stdlib cimport strtold
from libc.string cimport memcmp, memcpy

cdef enum:
    OBJECT = 0
    INTEGER = 1
    SHORT = 2
    TAG_MASK = 3
    SHORT_BYTES_MAX = 7
    DIGITS_MAX = 18
    # Redis: MAX_LONG_DOUBLE_CHARS.
    NUMBER_BYTES_MAX = 5 * 1024 - 1
    SCRATCH_BYTES = 32

# The bytes of a value, which are followed by a zero byte.
cdef struct Text:
    const char *data
    Py_ssize_t length
    char scratch[SCRATCH_BYTES]


cdef inline bint _is_object(uint64_t word) noexcept:
    return word & TAG_MASK == OBJECT


cdef uint64_t _word_of(bytes value) noexcept:
    # The word of an object only borrows the reference.
    cdef const char *data = PyBytes_AS_STRING(value)
    cdef Py_ssize_t length = PyBytes_GET_SIZE(value)
    cdef Py_ssize_t at = data[0] == c"-"
    cdef uint64_t word = 0
    if 0 < length - at <= DIGITS_MAX and (data[at] != c"0" or length == 1):
        while c"0" <= data[at] <= c"9":
            word = word * 10 + (data[at] - c"0")
            at += 1
        if at == length:
            return (0 - word if data[0] == c"-" else word) << 2 | INTEGER
    if length > SHORT_BYTES_MAX:
        return <uint64_t><PyObject *>value
    word = length << 2 | SHORT
    for at in range(length):
        word |= <uint64_t><uint8_t>data[at] << 8 * (at + 1)
    return word


cdef inline void _read(uint64_t word, Text *text) noexcept:
    cdef int64_t number = <int64_t>word >> 2
    cdef uint64_t rest = -number if number < 0 else number
    cdef char *at = &text.scratch[SCRATCH_BYTES - 1]
    if _is_object(word):
        text.data = PyBytes_AS_STRING(<object><PyObject *>word)
        text.length = PyBytes_GET_SIZE(<object><PyObject *>word)
    elif word & SHORT:
        text.data = text.scratch
        text.length = word >> 2 & SHORT_BYTES_MAX
        word >>= 8
        memcpy(text.scratch, &word, 8)
    else:
        at[0] = 0
        while rest or not at[0]:
            at -= 1
            at[0] = c"0" + rest % 10
            rest //= 10
        if number < 0:
            at -= 1
            at[0] = c"-"
        text.data = at
        text.length = &text.scratch[SCRATCH_BYTES - 1] - at


cdef object _value_of(uint64_t word):
    cdef Text text
    if _is_object(word):
        return <object><PyObject *>word
    _read(word, &text)
    return PyBytes_FromStringAndSize(text.data, text.length)


cdef inline Py_ssize_t _object_bytes(uint64_t word) noexcept:
    # See `object_sizes.py`.
    return (PyBytes_GET_SIZE(<object><PyObject *>word) + 33 + 15) & -16


cdef inline bint _contains(Text *text, object part, bint folds) noexcept:
    cdef const char *wanted = PyBytes_AS_STRING(part)
    cdef Py_ssize_t length = PyBytes_GET_SIZE(part)
    cdef Py_ssize_t start, at
    cdef char letter
    for start in range(text.length - length + 1):
        for at in range(length):
            letter = text.data[start + at]
            if (letter | 0x20 if folds and c"A" <= letter <= c"Z" else letter) != wanted[at]:
                break
        else:
            return True
    return False


cdef inline bint _equals(Text *text, object other, bint folds) noexcept:
    if text.length != PyBytes_GET_SIZE(other):
        return False
    if folds:
        return _contains(text, other, True)
    return memcmp(text.data, PyBytes_AS_STRING(other), text.length) == 0


cdef bint _parse_number(uint64_t word, long double *number) noexcept:
    cdef Text text
    cdef char *end
    _read(word, &text)
    if text.length > NUMBER_BYTES_MAX or text.data[0] <= c" ":
        return False
    errno.errno = 0
    number[0] = strtold(text.data, &end)
    if errno.errno == errno.ERANGE and (number[0] == 0 or isinf(number[0])):
        return False
    return end == text.data + text.length and not isnan(number[0])


cdef object _number_text(long double number):
    cdef char text[SCRATCH_BYTES]
    if isnan(number):
        return b"nan"
    if number != 0 and -1e17 < number < 1e17 and number == <int64_t>number:
        return _value_of(<uint64_t><int64_t>number << 2 | INTEGER)
    return PyBytes_FromStringAndSize(text, snprintf(text, SCRATCH_BYTES, "%.17Lg", number))
