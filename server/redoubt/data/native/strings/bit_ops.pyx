# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `bit_ops.py`, which documents the interface."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from cpython.long cimport PyLong_AsUnsignedLongLongMask
from libc.stdint cimport int64_t, uint8_t, uint64_t
from libc.string cimport memcmp, memcpy, memset

from redoubt.data.native.memory.buffers cimport content_of, widest_vector_bits

cdef extern from *:
    """
    #define INLINED static inline __attribute__((always_inline))

    INLINED size_t count_portable(const uint8_t *at, size_t size) {
        size_t total = 0;
        for (uint64_t word; size >= 8; at += 8, size -= 8) {
            memcpy(&word, at, 8);
            total += __builtin_popcountll(word);
        }
        while (size--) total += __builtin_popcount(*at++);
        return total;
    }

    enum { JOIN_AND, JOIN_OR, JOIN_XOR, JOIN_AND_NOT };
    typedef uint8_t Bytes32 __attribute__((vector_size(32), aligned(1), may_alias));
    #define JOIN_WITH(OPERATOR) \\
        for (; at + 32 <= size; at += 32) \\
            *(Bytes32 *)(out + at) = *(Bytes32 *)(one + at) OPERATOR *(Bytes32 *)(other + at); \\
        for (; at < size; at++) out[at] = one[at] OPERATOR other[at];

    INLINED void join_portable(int how, uint8_t *out, const uint8_t *one, const uint8_t *other, size_t size) {
        size_t at = 0;
        if (how == JOIN_AND) { JOIN_WITH(&) }
        else if (how == JOIN_OR) { JOIN_WITH(|) }
        else if (how == JOIN_XOR) { JOIN_WITH(^) }
        else { JOIN_WITH(& ~) }
    }

    #if HAS_X86_VECTORS
    __attribute__((target("avx2")))
    static void join_256(int how, uint8_t *out, const uint8_t *one, const uint8_t *other, size_t size) {
        join_portable(how, out, one, other, size);
    }

    /* Look up the count of each half byte in a table (W. Mula, N. Kurz and D. Lemire, arXiv:1611.07612). */
    __attribute__((target("avx2,popcnt")))
    static size_t count_256(const uint8_t *at, size_t size) {
        const __m256i table = _mm256_broadcastsi128_si256(
            _mm_setr_epi8(0, 1, 1, 2, 1, 2, 2, 3, 1, 2, 2, 3, 2, 3, 3, 4));
        const __m256i low = _mm256_set1_epi8(15), zero = _mm256_setzero_si256();
        __m256i totals = zero;
        for (; size >= 256; size -= 256) {
            __m256i sums = zero;
            for (int step = 0; step < 8; step++, at += 32) {
                __m256i bits = _mm256_loadu_si256((const __m256i *)at);
                sums = _mm256_add_epi8(sums, _mm256_shuffle_epi8(table, bits & low));
                sums = _mm256_add_epi8(sums, _mm256_shuffle_epi8(table, _mm256_srli_epi16(bits, 4) & low));
            }
            totals += _mm256_sad_epu8(sums, zero);
        }
        return totals[0] + totals[1] + totals[2] + totals[3] + count_portable(at, size);
    }

    __attribute__((target("avx512f,avx512vpopcntdq,popcnt")))
    static size_t count_512(const uint8_t *at, size_t size) {
        /* Start at a cache line, because a load that spans two lines takes twice as long. */
        size_t head = size < 256 ? 0 : -(uintptr_t)at & 63, total = count_portable(at, head);
        __m512i even = _mm512_setzero_si512(), odd = even;
        for (at += head, size -= head; size >= 128; at += 128, size -= 128) {
            even += _mm512_popcnt_epi64(_mm512_loadu_si512(at));
            odd += _mm512_popcnt_epi64(_mm512_loadu_si512(at + 64));
        }
        return total + _mm512_reduce_add_epi64(even + odd) + count_portable(at, size);
    }
    #else
    #define join_256 join_portable
    #define count_256 count_portable
    #define count_512 count_portable
    #endif
    """
    ctypedef unsigned long long uint128 "unsigned __int128"
    enum: JOIN_AND, JOIN_OR, JOIN_XOR, JOIN_AND_NOT
    size_t count_portable(const uint8_t *at, size_t size)
    size_t count_256(const uint8_t *at, size_t size)
    size_t count_512(const uint8_t *at, size_t size)
    void join_portable(int how, uint8_t *out, const uint8_t *one, const uint8_t *other, size_t size)
    void join_256(int how, uint8_t *out, const uint8_t *one, const uint8_t *other, size_t size)
    int __builtin_popcount(unsigned number)
    int __builtin_clz(unsigned number)

cdef enum:
    # `combine` passes over each piece of the result once per string, so a piece must fit the L1 cache.
    _PIECE_BYTES = 4096
    # `find` skips this many equal bytes with one comparison.
    SKIPPED_BYTES = 256

PIECE_BYTES = _PIECE_BYTES
cdef int vector_bits = widest_vector_bits()
cdef uint8_t ZEROS[_PIECE_BYTES]
cdef uint8_t ONES[_PIECE_BYTES]
memset(ONES, 0xFF, _PIECE_BYTES)


def limit_vectors(int width_bits):
    global vector_bits
    vector_bits = min(width_bits, widest_vector_bits())


cdef const uint8_t *_content_with(object buffer, Py_ssize_t first, Py_ssize_t last) except NULL:
    cdef Py_ssize_t length
    cdef const uint8_t *content = content_of(buffer, &length)
    if not (0 <= first <= last and last >> 3 < length):
        raise IndexError("the bit range is not within the string")
    return content


def count(buffer, Py_ssize_t first, Py_ssize_t last):
    cdef const uint8_t *at = _content_with(buffer, first, last) + (first >> 3)
    cdef size_t size = (last >> 3) - (first >> 3) + 1
    cdef size_t outside = __builtin_popcount(at[0] >> (8 - (first & 7)))
    outside += __builtin_popcount(at[size - 1] & (0x7F >> (last & 7)))
    if vector_bits >= 512:
        return count_512(at, size) - outside
    return (count_256(at, size) if vector_bits >= 256 else count_portable(at, size)) - outside


def find(buffer, bint bit, Py_ssize_t first, Py_ssize_t last):
    cdef const uint8_t *content = _content_with(buffer, first, last)
    cdef const uint8_t *skipped = &ZEROS[0] if bit else &ONES[0]
    cdef Py_ssize_t at = first >> 3
    cdef Py_ssize_t past = (last >> 3) + 1
    cdef unsigned different = (content[at] ^ skipped[0]) & (0xFF >> (first & 7))
    if not different:
        at += 1
        while at + _PIECE_BYTES <= past and memcmp(content + at, skipped, _PIECE_BYTES) == 0:
            at += _PIECE_BYTES
        while at + SKIPPED_BYTES <= past and memcmp(content + at, skipped, SKIPPED_BYTES) == 0:
            at += SKIPPED_BYTES
        while at + 8 <= past and memcmp(content + at, skipped, 8) == 0:
            at += 8
        while at < past and content[at] == skipped[0]:
            at += 1
        if at == past:
            return -1
        different = content[at] ^ skipped[0]
    at = at * 8 + __builtin_clz(different << 24)
    return at if at <= last else -1


cdef inline void _join(int how, uint8_t *out, const uint8_t *one, const uint8_t *other, size_t size) noexcept:
    if vector_bits >= 256:
        join_256(how, out, one, other, size)
    else:
        join_portable(how, out, one, other, size)


cdef const uint8_t *_piece_of(object buffer, Py_ssize_t at, Py_ssize_t size, uint8_t *padded) except NULL:
    # Return `size` bytes of a string from `at`. If the string ends among them, copy them to `padded`.
    cdef Py_ssize_t length
    cdef const uint8_t *content = content_of(buffer, &length)
    if at + size <= length:
        return content + at
    if length <= at:
        return ZEROS
    memcpy(padded, content + at, length - at)
    memset(padded + length - at, 0, at + size - length)
    return padded


cdef int _fold(int how, uint8_t *out, list buffers, Py_ssize_t first, Py_ssize_t at, size_t size) except -1:
    # Join one piece of each string from index `first`.
    cdef uint8_t padded[_PIECE_BYTES]
    cdef const uint8_t *joined = _piece_of(buffers[first], at, size, out) if first < len(buffers) else ZEROS
    cdef Py_ssize_t index
    for index in range(first + 1, len(buffers)):
        _join(how, out, joined, _piece_of(buffers[index], at, size, padded), size)
        joined = out
    if joined != out:
        memcpy(out, joined, size)
    return 0


cdef int _in_one(uint8_t *out, list buffers, Py_ssize_t at, size_t size) except -1:
    # Write the bits that are set in exactly one string: in an odd number, but not in two.
    cdef uint8_t padded[_PIECE_BYTES]
    cdef uint8_t in_two[_PIECE_BYTES]
    cdef uint8_t in_both[_PIECE_BYTES]
    cdef const uint8_t *piece
    memset(out, 0, size)
    memset(in_two, 0, size)
    for buffer in buffers:
        piece = _piece_of(buffer, at, size, padded)
        _join(JOIN_AND, in_both, out, piece, size)
        _join(JOIN_OR, in_two, in_two, in_both, size)
        _join(JOIN_XOR, out, out, piece, size)
    _join(JOIN_AND_NOT, out, out, in_two, size)
    return 0


cdef int _combine_piece(bytes operator, uint8_t *out, list buffers, Py_ssize_t at, size_t size) except -1:
    cdef uint8_t padded[_PIECE_BYTES]
    if operator == b"AND":
        _fold(JOIN_AND, out, buffers, 0, at, size)
    elif operator == b"OR":
        _fold(JOIN_OR, out, buffers, 0, at, size)
    elif operator == b"XOR":
        _fold(JOIN_XOR, out, buffers, 0, at, size)
    elif operator == b"NOT":
        _join(JOIN_XOR, out, _piece_of(buffers[0], at, size, padded), ONES, size)
    elif operator == b"DIFF":
        _fold(JOIN_AND_NOT, out, buffers, 0, at, size)
    elif operator == b"ONE":
        _in_one(out, buffers, at, size)
    else:
        assert operator == b"ANDOR" or operator == b"DIFF1", operator
        _fold(JOIN_OR, out, buffers, 1, at, size)
        _join(
            JOIN_AND if operator == b"ANDOR" else JOIN_AND_NOT,
            out, out, _piece_of(buffers[0], at, size, padded), size,
        )
    return 0


def combine(bytes operator not None, list buffers not None):
    cdef Py_ssize_t length = 0
    cdef Py_ssize_t at = 0
    cdef Py_ssize_t size
    for buffer in buffers:
        content_of(buffer, &size)
        length = max(length, size)
    cdef bytes result = PyBytes_FromStringAndSize(NULL, length)
    while at < length:
        size = min(<Py_ssize_t>_PIECE_BYTES, length - at)
        _combine_piece(operator, <uint8_t *>PyBytes_AS_STRING(result) + at, buffers, at, size)
        at += size
    return result


cdef inline int _span_bytes(Py_ssize_t offset, int width) except -1:
    if offset < 0 or not 1 <= width <= 64:
        raise IndexError("a field has an offset from 0 and a width of 1 to 64 bits")
    return ((offset & 7) + width + 7) >> 3


def field(buffer, Py_ssize_t offset, int width, bint is_signed):
    cdef Py_ssize_t length, at
    cdef const uint8_t *content = content_of(buffer, &length)
    cdef int span = _span_bytes(offset, width)
    cdef uint128 window = 0
    for at in range(offset >> 3, (offset >> 3) + span):
        window = window << 8 | (content[at] if at < length else 0)
    cdef uint64_t at_top = <uint64_t>(window >> (8 * span - (offset & 7) - width)) << (64 - width)
    if is_signed:
        return <int64_t>at_top >> (64 - width)
    return at_top >> (64 - width)


def set_field(bytearray buffer not None, Py_ssize_t offset, int width, number):
    cdef int span = _span_bytes(offset, width)
    cdef uint8_t *content = <uint8_t *>_content_with(buffer, offset, offset + width - 1) + (offset >> 3)
    cdef int shift = 8 * span - (offset & 7) - width
    cdef uint128 mask = ((<uint128>1 << width) - 1) << shift
    cdef uint128 bits = (<uint128>PyLong_AsUnsignedLongLongMask(number) << shift) & mask
    while span:
        span -= 1
        content[span] = (content[span] & ~<uint8_t>mask) | <uint8_t>bits
        mask >>= 8
        bits >>= 8
