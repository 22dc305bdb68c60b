# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False, auto_pickle=False
"""The compiled version of `string_loader.py`, which documents the interface.

An LZF stream is a sequence of runs. Each run starts with a control byte:

- A control byte N below 32 is followed by N + 1 literal bytes.
- Any other control byte starts a back-reference. Its three high bits are the length. If they are 7, the next
  byte is added to the length. Its five low bits and the last byte of the run are the distance. The run copies
  length + 2 bytes, starting distance + 1 bytes before the end of the output.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport int64_t, uint8_t, uint64_t
from libc.string cimport memcpy, memmove, memset

from redoubt.data.native.listpacks.listpack_codec cimport DIGITS_MAX, write_integer

cdef enum:
    LITERALS_MAX = 32
    LONG_RUN = 7
    # Most runs are short. Copying whole words and overshooting is faster than copying the exact length.
    WORD_BYTES = 8


cdef struct Output:
    uint8_t *text
    size_t length
    size_t used
    bint is_corrupt


def decompressed(bytes data not None, size_t start, size_t past, Py_ssize_t length):
    if not start <= past <= <size_t>len(data):
        raise IndexError
    text = PyBytes_FromStringAndSize(NULL, length)
    cdef Output output = Output(<uint8_t *>PyBytes_AS_STRING(text), length, 0, False)
    start += _decompress(&output, <const uint8_t *>PyBytes_AS_STRING(data) + start, past - start)
    return text if start == past and output.used == output.length else None


def integer_at(bytes data not None, Py_ssize_t at):
    return <int64_t>_word_at(data, at)


def double_at(bytes data not None, Py_ssize_t at):
    cdef uint64_t word = _word_at(data, at)
    cdef double number
    memcpy(&number, &word, sizeof(number))
    return number


@cython.final
cdef class StringLoader:
    """A partly loaded string whose final length is known."""

    # Writing into this bytes object is safe, because no other code reads it before it is complete.
    cdef bytes text
    cdef Output output
    cdef bint is_compressed
    # The start of an LZF run that continues in the next chunk.
    cdef bytes partial_run

    def __init__(self, Py_ssize_t length, bint is_compressed):
        self.text = PyBytes_FromStringAndSize(NULL, length)
        self.output = Output(<uint8_t *>PyBytes_AS_STRING(self.text), length, 0, False)
        self.is_compressed = is_compressed
        self.partial_run = b""

    def add(self, bytes portion not None):
        cdef size_t size = len(portion)
        if self.output.is_corrupt:
            return
        if self.is_compressed:
            portion = self.partial_run + portion
            size = _decompress(&self.output, <const uint8_t *>PyBytes_AS_STRING(portion), len(portion))
            self.partial_run = portion[size:]
        elif size > self.output.length - self.output.used:
            self.output.is_corrupt = True
        else:
            memcpy(self.output.text + self.output.used, PyBytes_AS_STRING(portion), size)
            self.output.used += size

    def finish(self):
        if self.output.is_corrupt or self.partial_run or self.output.used != self.output.length:
            return None
        return self.text

    def bytes_to_finish(self):
        return 0

    def unfinished(self):
        return self.text


cdef inline uint64_t _word_at(bytes data, Py_ssize_t at) except? 1:
    cdef const uint8_t *first = <const uint8_t *>PyBytes_AS_STRING(data)
    cdef uint64_t word = 0
    cdef int position
    if not 0 <= at <= len(data) - WORD_BYTES:
        raise IndexError
    for position in range(WORD_BYTES):
        word |= <uint64_t>first[at + position] << 8 * position
    return word


cdef size_t _decompress(Output *output, const uint8_t *packed, size_t size) noexcept:
    # Decode all complete and valid runs, and return the number of input bytes consumed.
    cdef uint8_t *text = output.text
    cdef size_t at = 0, used = output.used, total = output.length
    cdef size_t first, run_bytes, length, distance
    while at < size:
        first = packed[at]
        run_bytes = first + 2 if first < LITERALS_MAX else 2 + (first >> 5 == LONG_RUN)
        if run_bytes > size - at:
            break
        if first < LITERALS_MAX:
            length = first + 1
            distance = 0
        else:
            length = (first >> 5) + 2 + packed[at + 1] * (run_bytes - 2)
            distance = ((first & 31) << 8 | packed[at + run_bytes - 1]) + 1
        if length > total - used or distance > used:
            output.is_corrupt = True
            break
        if distance:
            _repeat(text + used, distance, length, total - used)
        elif size - at > LITERALS_MAX and total - used >= LITERALS_MAX:
            memcpy(text + used, packed + at + 1, LITERALS_MAX)
        else:
            memmove(text + used, packed + at + 1, length)
        used += length
        at += run_bytes
    output.used = used
    return at


cdef inline void _repeat(uint8_t *to, size_t distance, size_t length, size_t room) noexcept:
    # Copy a back-reference, which may overlap its own output. All `room` bytes may be overwritten.
    cdef const uint8_t *source = to - distance
    cdef size_t at = 0
    if distance == 1:
        memset(to, source[0], length)
        return
    if distance < WORD_BYTES or room < length + 2 * WORD_BYTES:
        for at in range(length):
            to[at] = source[at]
        return
    while at < length:
        memcpy(to + at, source + at, WORD_BYTES)
        memcpy(to + at + WORD_BYTES, source + at + WORD_BYTES, WORD_BYTES)
        at += 2 * WORD_BYTES


include "rdb_records.pxi"
