# Part of `string_loader.pyx`: reads the elements of a value in batches. A function returns None or False for
# input that the general reader must handle or report.

cdef extern from "Python.h":
    object _PyLong_FromByteArray(const uint8_t *digits, size_t size, int is_little_endian, int is_signed)

cdef enum:
    RECORD_BYTES_MAX = 16384
    ID_BYTES = 16


def read_records(bytes data not None, size_t at, bytes layout not None, Py_ssize_t count_max, list items not None):
    cdef Py_ssize_t place, text_bytes = 0
    if at > <size_t>len(data):
        raise IndexError
    cdef Input source = Input(<const uint8_t *>PyBytes_AS_STRING(data) + at, len(data) - at)
    cdef const char *letters = PyBytes_AS_STRING(layout)
    while count_max > 0 and text_bytes < RECORD_BYTES_MAX:
        for place in range(len(layout)):
            item = read_string(&source) if letters[place] == c"s" else _number(&source, letters[place])
            if item is None:
                del items[len(items) - place :]
                return at
            text_bytes += len(<bytes>item) if letters[place] == c"s" else 0
            items.append(item)
        at = len(data) - source.left
        count_max -= 1
    return at


cdef inline bint _skip(Input *source, size_t size) noexcept:
    if size > source.left or size >= RECORD_BYTES_MAX:
        return False
    source.at += size
    source.left -= size
    return True


cdef bint read_length(Input *source, uint64_t *length) noexcept:
    cdef const uint8_t *head = source.at
    cdef size_t place, size
    if not source.left or head[0] > 0x81:
        return False
    size = 1 + (head[0] >> 6) if head[0] < 0x80 else 1 + (4 << (head[0] & 1))
    if not _skip(source, size):
        return False
    length[0] = head[0] & 0x3F if head[0] < 0x80 else 0
    for place in range(1, size):
        length[0] = length[0] << 8 | head[place]
    return True


cdef inline object _number(Input *source, char letter):
    cdef const uint8_t *first = source.at
    cdef uint64_t word
    cdef double real
    if letter == c"l":
        return word if read_length(source, &word) else None
    if not _skip(source, ID_BYTES if letter == c"i" else WORD_BYTES):
        return None
    if letter == c"i":
        return _PyLong_FromByteArray(first, ID_BYTES, False, False)
    if letter == c"t":
        memcpy(&word, first, WORD_BYTES)
        return <int64_t>word
    memcpy(&real, first, WORD_BYTES)
    return real if real == real else None


cdef bytes read_string(Input *source):
    cdef char digits[DIGITS_MAX + 1]
    cdef uint64_t stored, length
    cdef int64_t number = 0
    cdef uint8_t first = source.at[0] if source.left else 0
    if first < 0xC0:
        if not read_length(source, &length) or not _skip(source, length):
            return None
        return PyBytes_FromStringAndSize(<const char *>source.at - length, length)
    _skip(source, 1)
    if first < 0xC3:
        stored = 1 << (first & 3)
        if not _skip(source, stored):
            return None
        memmove(<uint8_t *>&number + WORD_BYTES - stored, source.at - stored, stored)
        return PyBytes_FromStringAndSize(digits, write_integer(number >> 8 * (WORD_BYTES - stored), digits))
    if first > 0xC3 or not read_length(source, &stored) or not read_length(source, &length):
        return None
    if not 0 < length < RECORD_BYTES_MAX or not _skip(source, stored):
        return None
    text = PyBytes_FromStringAndSize(NULL, length)
    cdef Output output = Output(<uint8_t *>PyBytes_AS_STRING(text), length, 0, False)
    return text if _decompress(&output, source.at - stored, stored) == stored and output.used == length else None
