# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `hll_ops.py`, which documents the interface.

Sparse opcodes are edited in a copy with spare room, so a corrupt text stays unchanged.
"""

from cpython.bytearray cimport PyByteArray_AS_STRING
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.math cimport INFINITY, pow, sqrt
from libc.stdint cimport INT64_MIN, int64_t, uint8_t, uint64_t
from libc.string cimport memcmp, memcpy, memmove, memset

from redoubt.data.native.buckets.entries cimport find_inline, inline_length, object_at, replace_inline
from redoubt.data.native.buckets.entry_format cimport EncodedValue
from redoubt.data.native.buckets.inline_value cimport draft_inline, inline_bytes
from redoubt.data.native.memory.buffers cimport content_of, widest_vector_bits
from redoubt.data.native.probabilistic.murmur cimport murmur_hash

cdef extern from *:
    """
    /* The dense encoding packs four registers into three bytes. These two start at register `at`. */
    static void merge_portable(uint8_t *restrict registers, const uint8_t *restrict packed, size_t at) {
        for (size_t group = at / 4; group < 4096; group++) {
            const uint8_t *in = packed + 3 * group;
            uint8_t four[4] = {
                in[0] & 63, (in[0] >> 6 | in[1] << 2) & 63, (in[1] >> 4 | in[2] << 4) & 63, in[2] >> 2};
            for (size_t one = 0; one < 4; one++)
                registers[4 * group + one] = Py_MAX(registers[4 * group + one], four[one]);
        }
    }

    static void pack_portable(uint8_t *restrict packed, const uint8_t *restrict registers, size_t at) {
        for (size_t group = at / 4; group < 4096; group++) {
            const uint8_t *in = registers + 4 * group;
            packed[3 * group] = in[0] | in[1] << 6;
            packed[3 * group + 1] = in[1] >> 2 | in[2] << 4;
            packed[3 * group + 2] = in[2] >> 4 | in[3] << 2;
        }
    }

    #if HAS_X86_VECTORS
    /* A step covers 24 packed bytes but touches 28, so the portable loop does the last step. */
    __attribute__((target("avx2")))
    static void merge_256(uint8_t *registers, const uint8_t *packed, size_t at) {
        const __m256i spread = _mm256_broadcastsi128_si256(
            _mm_setr_epi8(0, 1, 2, -1, 3, 4, 5, -1, 6, 7, 8, -1, 9, 10, 11, -1));
        for (; at < 16384 - 32; at += 32) {
            const uint8_t *in = packed + at / 4 * 3;
            __m256i *out = (__m256i *)(registers + at);
            __m256i bits = _mm256_castsi128_si256(_mm_loadu_si128((const __m128i *)in));
            bits = _mm256_inserti128_si256(bits, _mm_loadu_si128((const __m128i *)(in + 12)), 1);
            bits = _mm256_shuffle_epi8(bits, spread);
            bits = (bits & _mm256_set1_epi32(0xFFF))
                | (_mm256_slli_epi32(bits, 4) & _mm256_set1_epi32(0xFFF0000));
            bits = (bits & _mm256_set1_epi16(0x3F))
                | (_mm256_slli_epi16(bits, 2) & _mm256_set1_epi16(0x3F00));
            _mm256_storeu_si256(out, _mm256_max_epu8(bits, _mm256_loadu_si256(out)));
        }
        merge_portable(registers, packed, at);
    }

    __attribute__((target("avx2")))
    static void pack_256(uint8_t *packed, const uint8_t *registers, size_t at) {
        const __m256i gather = _mm256_broadcastsi128_si256(
            _mm_setr_epi8(0, 1, 2, 4, 5, 6, 8, 9, 10, 12, 13, 14, -1, -1, -1, -1));
        for (; at < 16384 - 32; at += 32) {
            uint8_t *out = packed + at / 4 * 3;
            __m256i bits = _mm256_loadu_si256((const __m256i *)(registers + at));
            bits = _mm256_maddubs_epi16(bits, _mm256_set1_epi16(64 << 8 | 1));
            bits = _mm256_madd_epi16(bits, _mm256_set1_epi32(4096 << 16 | 1));
            bits = _mm256_shuffle_epi8(bits, gather);
            _mm_storeu_si128((__m128i *)out, _mm256_castsi256_si128(bits));
            _mm_storeu_si128((__m128i *)(out + 12), _mm256_extracti128_si256(bits, 1));
        }
        pack_portable(packed, registers, at);
    }
    #else
    #define merge_256 merge_portable
    #define pack_256 pack_portable
    #endif

    /* Count how many of 1,024 registers have a value. Every 64-bit CPU has vectors of 16 bytes. */
    typedef int8_t Bytes16 __attribute__((vector_size(16), aligned(1), may_alias));
    static inline int count_in_block(const uint8_t *registers, int8_t value) {
        const Bytes16 *in = (const Bytes16 *)registers;
        Bytes16 sums = {0};
        uint64_t halves[2];
        for (int at = 0; at < 64; at += 4)
            sums -= ((in[at] == value) + (in[at + 1] == value))
                + ((in[at + 2] == value) + (in[at + 3] == value));
        memcpy(halves, &sums, 16);
        uint64_t bytes = halves[0] + halves[1], even = 0x00FF00FF00FF00FF;
        return ((bytes & even) + (bytes >> 8 & even)) * 0x0001000100010001 >> 48;
    }
    """
    void merge_portable(uint8_t *registers, const uint8_t *packed, size_t at)
    void merge_256(uint8_t *registers, const uint8_t *packed, size_t at)
    void pack_portable(uint8_t *packed, const uint8_t *registers, size_t at)
    void pack_256(uint8_t *packed, const uint8_t *registers, size_t at)
    int count_in_block(const uint8_t *registers, uint8_t value)
    int __builtin_ctzll(unsigned long long number)
    int PyByteArray_Resize(object text, Py_ssize_t length) except -1

cdef enum:
    INDEX_BITS = 14
    REGISTERS = 16384
    BLOCK_REGISTERS = 1024
    RUN_MAX = 51
    REGISTER_MAX = 63
    FORM_AT = 4
    CARDINALITY_AT = 8
    OUTDATED_AT = 15
    OUTDATED = 0x80
    HEADER_BYTES = 16
    DENSE_BYTES = 12304
    # INLINE_TEXT_MAX of `value.py`.
    INLINE_TEXT_MAX = 1024
    DENSE = 0
    SPARSE = 1
    LONG_ZEROS = 0x40
    VALUE = 0x80
    ZEROS_MAX = 64
    VALUE_MAX = 32
    VALUE_RUN_MAX = 4
    JOINED_MAX = 5
    # An update splits one opcode into at most three, which adds at most this many bytes.
    GROWTH_BYTES_MAX = 3
    # The result of an update is 0 or 1 for the number of raised registers, or one of these.
    CORRUPT = -1
    NEEDS_DENSE = -2

cdef uint64_t SEED = 0xADC83B19U
cdef int vector_bits = widest_vector_bits()


cdef struct Sketch:
    uint8_t *text
    Py_ssize_t length
    Py_ssize_t sparse_bytes_max
    # The next sparse update searches from this opcode, which starts at this register.
    Py_ssize_t walk_at
    int walk_first
    # The copy of a sparse text, if it fits. A heap block of this size takes longer than a typical update.
    uint8_t stack[DENSE_BYTES]


def limit_vectors(int width_bits):
    global vector_bits
    vector_bits = min(width_bits, widest_vector_bits())


cdef inline int _form(const uint8_t *text, Py_ssize_t length) noexcept:
    if length < HEADER_BYTES or memcmp(text, b"HYLL", FORM_AT) != 0 or text[FORM_AT] > SPARSE:
        return -1
    return text[FORM_AT] if text[FORM_AT] == SPARSE or length == DENSE_BYTES else -1


cdef inline uint8_t *_text_of(object text, Py_ssize_t *length) except NULL:
    cdef uint8_t *content = content_of(text, length)
    if _form(content, length[0]) < 0:
        raise ValueError("the string is not a HyperLogLog")
    return content


cdef inline uint8_t *_registers_in(object registers) except NULL:
    cdef Py_ssize_t length
    cdef uint8_t *content = content_of(registers, &length)
    if length != REGISTERS:
        raise ValueError("a HyperLogLog has 16,384 registers")
    return content


def form_of(text):
    cdef Py_ssize_t length
    cdef const uint8_t *content = content_of(text, &length)
    return _form(content, length)


# Reading.


cdef inline int _read_opcode(const uint8_t *text, Py_ssize_t *at, Py_ssize_t past, int *number) noexcept:
    # Advance past one opcode, store its value in `number`, and return its run. Return 0 if it is cut off.
    cdef int opcode = text[at[0]]
    at[0] += 1
    number[0] = 0
    if opcode & VALUE:
        number[0] = (opcode >> 2 & 31) + 1
        return (opcode & 3) + 1
    if not opcode & LONG_ZEROS:
        return opcode + 1
    if at[0] == past:
        return 0
    at[0] += 1
    return ((opcode & 63) << 8 | text[at[0] - 1]) + 1


cdef bint _merge(uint8_t *registers, const uint8_t *text, Py_ssize_t length) noexcept:
    cdef Py_ssize_t at = HEADER_BYTES
    cdef int first = 0
    cdef int run, number, index
    if text[FORM_AT] == DENSE:
        if vector_bits >= 256:
            merge_256(registers, text + HEADER_BYTES, 0)
        else:
            merge_portable(registers, text + HEADER_BYTES, 0)
        return True
    while at < length:
        run = _read_opcode(text, &at, length, &number)
        if run == 0 or first + run > REGISTERS:
            return False
        if number:
            for index in range(first, first + run):
                registers[index] = max(registers[index], number)
        first += run
    return first == REGISTERS


def merge_into(bytearray registers not None, text):
    cdef Py_ssize_t length
    cdef const uint8_t *content = _text_of(text, &length)
    return _merge(_registers_in(registers), content, length)


# Estimating.


cdef void _count_registers(int *histogram, const uint8_t *registers) noexcept:
    # The registers of a block span only about a dozen values, so one vector pass per value beats a loop
    # over the registers.
    cdef const uint8_t *block
    cdef int first, at, number, found, left
    cdef uint8_t lowest
    for first in range(0, REGISTERS, BLOCK_REGISTERS):
        block = registers + first
        lowest = REGISTER_MAX
        for at in range(BLOCK_REGISTERS):
            lowest = min(lowest, block[at])
        number = lowest
        left = BLOCK_REGISTERS
        while left and number <= REGISTER_MAX:
            found = count_in_block(block, number)
            histogram[number] += found
            left -= found
            number += 1


cdef bint _count_opcodes(int *histogram, const uint8_t *text, Py_ssize_t length) noexcept:
    cdef Py_ssize_t at = HEADER_BYTES
    cdef int left = REGISTERS
    cdef int run, number
    while at < length:
        run = _read_opcode(text, &at, length, &number)
        if run == 0 or run > left:
            return False
        histogram[number] += run
        left -= run
    return left == 0


cdef double _sigma(double x) noexcept:
    cdef double y = 1.0, z = x, before = -1.0
    if x == 1.0:
        return INFINITY
    while before != z:
        x *= x
        before = z
        z += x * y
        y += y
    return z


cdef double _tau(double x) noexcept:
    cdef double y = 1.0, z = 1.0 - x, before = -1.0
    if x == 0.0 or x == 1.0:
        return 0.0
    while before != z:
        x = sqrt(x)
        before = z
        y *= 0.5
        z -= pow(1.0 - x, 2.0) * y
    return z / 3.0


cdef int64_t _estimate(const int *histogram) noexcept:
    cdef double count = REGISTERS
    cdef double total = count * _tau((count - histogram[RUN_MAX]) / count)
    cdef int number
    for number in range(RUN_MAX - 1, 0, -1):
        total = (total + histogram[number]) * 0.5
    total += count * _sigma(histogram[0] / count)
    cdef double found = 0.721347520444481703680 * count * count / total + 0.5
    return <int64_t>found if found < -<double>INT64_MIN else INT64_MIN


def estimate(registers):
    cdef int histogram[REGISTER_MAX + 1]
    memset(histogram, 0, sizeof(histogram))
    _count_registers(histogram, _registers_in(registers))
    return _estimate(histogram)


def cached_cardinality(text):
    cdef Py_ssize_t length
    cdef const uint8_t *content = content_of(text, &length)
    cdef int64_t cardinality
    if _form(content, length) < 0 or content[OUTDATED_AT] & OUTDATED:
        return None
    memcpy(&cardinality, content + CARDINALITY_AT, sizeof(cardinality))
    return cardinality


def refresh_cardinality(bytearray text not None):
    cdef Py_ssize_t length
    cdef uint8_t *content = _text_of(text, &length)
    cdef uint8_t registers[REGISTERS]
    cdef int histogram[REGISTER_MAX + 1]
    memset(histogram, 0, sizeof(histogram))
    if content[FORM_AT] == DENSE:
        memset(registers, 0, REGISTERS)
        _merge(registers, content, length)
        _count_registers(histogram, registers)
    elif not _count_opcodes(histogram, content, length):
        return None
    cdef int64_t cardinality = _estimate(histogram)
    memcpy(content + CARDINALITY_AT, &cardinality, sizeof(cardinality))
    return cardinality


# Changing.


cdef inline void _pack(uint8_t *text, const uint8_t *registers) noexcept:
    text[FORM_AT] = DENSE
    if vector_bits >= 256:
        pack_256(text + HEADER_BYTES, registers, 0)
    else:
        pack_portable(text + HEADER_BYTES, registers, 0)


cdef inline int _raise_dense(uint8_t *text, int index, int number) noexcept:
    cdef uint8_t *at = text + HEADER_BYTES + (index * 6 >> 3)
    cdef int shift = index * 6 & 7
    cdef int pair = at[0] | (at[1] << 8 if shift > 2 else 0)
    if (pair >> shift & REGISTER_MAX) >= number:
        return 0
    pair = (pair & ~(<int>REGISTER_MAX << shift)) | number << shift
    at[0] = pair & 255
    if shift > 2:
        at[1] = pair >> 8
    return 1


cdef inline int _write_run(uint8_t *at, int number, int run) noexcept:
    # Write the opcode for a run of equal registers, and return its size.
    if run == 0:
        return 0
    if number or run <= ZEROS_MAX:
        at[0] = VALUE | (number - 1) << 2 | (run - 1) if number else run - 1
        return 1
    at[0] = LONG_ZEROS | (run - 1) >> 8
    at[1] = (run - 1) & 255
    return 2


cdef void _join_values(Sketch *sketch, Py_ssize_t at) noexcept:
    cdef uint8_t *text = sketch.text
    cdef int run
    for _ in range(JOINED_MAX):
        if at + 1 >= sketch.length:
            return
        run = (text[at] & 3) + (text[at + 1] & 3) + 2
        if not text[at] & VALUE:
            at += 2 if text[at] & LONG_ZEROS else 1
        elif text[at] >> 2 == text[at + 1] >> 2 and run <= VALUE_RUN_MAX:
            text[at + 1] = (text[at] & ~3) | (run - 1)
            sketch.length -= 1
            memmove(text + at, text + at + 1, sketch.length - at)
        else:
            at += 1


cdef int _raise_sparse(Sketch *sketch, int index, int number) noexcept:
    cdef uint8_t *text = sketch.text
    cdef uint8_t made[2 + GROWTH_BYTES_MAX]
    cdef Py_ssize_t length = sketch.length
    cdef Py_ssize_t at = sketch.walk_at
    cdef Py_ssize_t past = at, before = at, earlier = at
    cdef int first = sketch.walk_first
    cdef int before_first = first, earlier_first = first
    cdef int run, old, size
    if number > VALUE_MAX:
        return NEEDS_DENSE
    while True:
        run = _read_opcode(text, &past, length, &old) if at < length else 0
        if run == 0:
            return CORRUPT
        if index < first + run:
            break
        earlier, earlier_first = before, before_first
        before, before_first = at, first
        at = past
        first += run
    sketch.walk_at, sketch.walk_first = earlier, earlier_first
    if old >= number:
        return 0
    size = _write_run(made, old, index - first)
    size += _write_run(made + size, number, 1)
    size += _write_run(made + size, old, first + run - 1 - index)
    if size > past - at and length + size - (past - at) > sketch.sparse_bytes_max:
        return NEEDS_DENSE
    memmove(text + at + size, text + past, length - past)
    memmove(text + at, made, size)
    sketch.length += size - (past - at)
    _join_values(sketch, before)
    return 1


cdef bint _promote(Sketch *sketch) noexcept:
    cdef uint8_t registers[REGISTERS]
    memset(registers, 0, REGISTERS)
    if not _merge(registers, sketch.text, sketch.length):
        return False
    _pack(sketch.text, registers)
    sketch.length = DENSE_BYTES
    return True


cdef inline int _raise(Sketch *sketch, int index, int number) noexcept:
    cdef int outcome
    if sketch.text[FORM_AT] == SPARSE:
        outcome = _raise_sparse(sketch, index, number)
        if outcome != NEEDS_DENSE:
            return outcome
        if not _promote(sketch):
            return CORRUPT
    return _raise_dense(sketch.text, index, number)


cdef object _open(Sketch *sketch, bytearray text, Py_ssize_t updates, Py_ssize_t sparse_bytes_max):
    # Prepare for this many updates. Return the owner of the copy, which the caller keeps until `_commit`.
    sketch.text = _text_of(text, &sketch.length)
    sketch.sparse_bytes_max = sparse_bytes_max
    sketch.walk_at, sketch.walk_first = HEADER_BYTES, 0
    if sketch.text[FORM_AT] == DENSE:
        return None
    cdef Py_ssize_t size = sketch.length + GROWTH_BYTES_MAX * updates
    owner = None if size <= DENSE_BYTES else PyBytes_FromStringAndSize(NULL, size)
    cdef void *copy = <void *>&sketch.stack[0] if owner is None else <void *>PyBytes_AS_STRING(owner)
    sketch.text = <uint8_t *>memmove(copy, sketch.text, sketch.length)
    return owner


cdef int _commit(Sketch *sketch, bytearray text) except -1:
    sketch.text[OUTDATED_AT] |= OUTDATED
    if sketch.text != <uint8_t *>PyByteArray_AS_STRING(text):
        PyByteArray_Resize(text, sketch.length)
        memmove(PyByteArray_AS_STRING(text), sketch.text, sketch.length)
    return 0


cdef Py_ssize_t _add_words(Sketch *sketch, list words, size_t first) except? CORRUPT:
    cdef Py_ssize_t changed = 0
    cdef uint64_t hashed
    cdef int outcome
    cdef size_t at
    for at in range(first, <size_t>len(words)):
        element = <bytes?>words[at]
        hashed = murmur_hash(PyBytes_AS_STRING(element), PyBytes_GET_SIZE(element), SEED)
        sketch.walk_at, sketch.walk_first = HEADER_BYTES, 0
        # A sentinel bit above the hash bounds the run of zeros.
        outcome = __builtin_ctzll(hashed >> INDEX_BITS | <uint64_t>1 << (RUN_MAX - 1)) + 1
        outcome = _raise(sketch, hashed & (REGISTERS - 1), outcome)
        if outcome == CORRUPT:
            return CORRUPT
        changed += outcome
    return changed


def add(bytearray text not None, list words not None, size_t first, Py_ssize_t sparse_bytes_max):
    cdef Sketch sketch
    owner = _open(&sketch, text, len(words), sparse_bytes_max)
    cdef Py_ssize_t changed = _add_words(&sketch, words, first)
    if changed > 0:
        _commit(&sketch, text)
    return changed


def add_inline(values, bytes key not None, list words not None, size_t first, Py_ssize_t sparse_bytes_max):
    cdef Sketch sketch
    cdef EncodedValue encoded
    cdef Py_ssize_t position
    cdef uint8_t *stored
    cdef const uint8_t *text = find_inline(values, key, c"g", &position)
    if text == NULL:
        return object_at(values, position)
    cdef Py_ssize_t length = inline_length(values, position)
    if _form(text, length) != SPARSE or length + GROWTH_BYTES_MAX * len(words) > INLINE_TEXT_MAX:
        return None
    sketch.text = <uint8_t *>memmove(sketch.stack, text, length)
    sketch.length = length
    sketch.sparse_bytes_max = sparse_bytes_max
    cdef Py_ssize_t changed = _add_words(&sketch, words, first)
    if changed == CORRUPT or sketch.text[FORM_AT] == DENSE:
        return None
    if changed:
        sketch.text[OUTDATED_AT] |= OUTDATED
        owner = draft_inline(&encoded, c"g", sketch.length, &stored)
        memmove(stored, sketch.text, sketch.length)
        replace_inline(values, position, &encoded)
    return changed, inline_bytes(sketch.length) - inline_bytes(length)


def raise_registers(bytearray text not None, registers, Py_ssize_t sparse_bytes_max):
    cdef Sketch sketch
    cdef const uint8_t *numbers = _registers_in(registers)
    cdef int index, outcome
    cdef bint has_changed = False
    owner = _open(&sketch, text, REGISTERS, sparse_bytes_max)
    for index in range(REGISTERS):
        if numbers[index]:
            outcome = _raise(&sketch, index, numbers[index])
            assert outcome != CORRUPT, "the text is corrupt"
            has_changed |= outcome
    if has_changed:
        _commit(&sketch, text)


def store_dense(bytearray text not None, registers):
    cdef const uint8_t *numbers = _registers_in(registers)
    PyByteArray_Resize(text, DENSE_BYTES)
    _pack(<uint8_t *>PyByteArray_AS_STRING(text), numbers)
