# cython: language_level=3, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `bloom_ops.py`, which documents the interface."""

from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_FromStringAndSize
from libc.stdint cimport uint8_t, uint64_t
from libc.string cimport memset
from posix.mman cimport MADV_DONTNEED, madvise

from redoubt.data.native.probabilistic.murmur cimport murmur_hash

cdef enum:
    # A multiple of every page size.
    ALIGNMENT = 65536

cdef struct Hashes:
    uint64_t first
    uint64_t second

cdef struct Bits:
    uint8_t *data
    uint64_t bit_count
    uint64_t hash_count


def contains(list bit_arrays not None, bytes item not None):
    cdef Hashes hashes = _hashes(item)
    cdef Bits bits
    cdef uint64_t number, bit
    for bit_array in reversed(bit_arrays):
        bits = _bits(bit_array)
        for number in range(bits.hash_count):
            bit = _bit(bits, hashes, number)
            if not bits.data[bit >> 3] >> (bit & 7) & 1:
                break
        else:
            return True
    return False


def insert(list bit_arrays not None, bytes item not None):
    cdef Hashes hashes = _hashes(item)
    cdef Bits bits = _bits(bit_arrays[-1])
    cdef uint64_t number, bit
    for number in range(bits.hash_count):
        bit = _bit(bits, hashes, number)
        bits.data[bit >> 3] |= 1 << (bit & 7)


def bits_of(tuple bit_array, bytes item not None):
    cdef Hashes hashes = _hashes(item)
    cdef Bits bits = _bits(bit_array)
    cdef uint64_t number
    return [_bit(bits, hashes, number) for number in range(bits.hash_count)]


def zeroed(Py_ssize_t size):
    buffer = PyByteArray_FromStringAndSize(NULL, size)
    _zero(PyByteArray_AS_STRING(buffer), size)
    return buffer


def clear(bytearray buffer not None, size_t first, size_t past):
    past = min(past, <size_t>len(buffer))
    if first < past:
        _zero(PyByteArray_AS_STRING(buffer) + first, past - first)


cdef void _zero(char *data, size_t size) noexcept:
    # On Linux, a dropped page of private memory reads as zeros.
    cdef size_t head = min(size, (0 - <size_t>data) % ALIGNMENT)
    cdef size_t dropped = (size - head) // ALIGNMENT * ALIGNMENT
    if dropped and madvise(data + head, dropped, MADV_DONTNEED) != 0:
        dropped = 0
    memset(data, 0, head)
    memset(data + head + dropped, 0, size - head - dropped)


cdef inline Hashes _hashes(bytes item):
    cdef uint64_t first = murmur_hash(item, len(item), 0xC6A4A7935BD1E995ULL)
    return Hashes(first, murmur_hash(item, len(item), first))


cdef inline Bits _bits(tuple bit_array):
    cdef bytearray buffer = bit_array[0]
    cdef uint64_t bit_count = bit_array[1]
    if not 0 < bit_count <= 8 * <uint64_t>len(buffer):
        raise IndexError(bit_count)
    return Bits(<uint8_t *>PyByteArray_AS_STRING(buffer), bit_count, bit_array[2])


cdef inline uint64_t _bit(Bits bits, Hashes hashes, uint64_t number) noexcept:
    return (hashes.first + number * hashes.second) % bits.bit_count
