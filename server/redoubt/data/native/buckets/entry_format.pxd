# cython: language_level=3
"""The byte layout of one bucket entry, and inline functions that read it.

    header   flags, key length and value length, 1 byte each
    expiry   8 bytes, only with HAS_EXPIRY
    stamp    4 bytes, only with HAS_STAMP (see `policy.py`)
    key      the key, or a pointer to a bytes object with LONG_KEY
    value    a string, an integer, a double, an inline collection or a pointer to an object
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.object cimport PyObject, PyObject_Hash
from libc.stdint cimport int64_t, uint8_t, uint32_t
from libc.string cimport memcpy

cdef extern from *:
    """
    #if PY_BIG_ENDIAN
    #error "packed entries are written for little-endian processors; build without REDOUBT_MYPYC=1"
    #endif
    """
    Py_hash_t hash_bytes "Py_HashBuffer"(const void *text, Py_ssize_t length)
    uint32_t __builtin_bswap32(uint32_t value) nogil

cdef enum:
    # The kind of the value, in the two low bits of the flags.
    TEXT = 0
    INTEGER = 1
    DOUBLE = 2
    REFERENCE = 3
    KIND_MASK = 3
    # The other flags. `key_offset` relies on their values: HAS_EXPIRY is the size of its field, and
    # HAS_STAMP is four times the size of its field.
    LONG_KEY = 4
    HAS_EXPIRY = 8
    HAS_STAMP = 16
    # The value is in its inline form (`redoubt.data.types.inline`). With TEXT, that is a type byte and the
    # content. With REFERENCE, it is a pointer to the content as a bytes object, and then the type byte.
    INLINE = 32
    ENTRY_HEADER_BYTES = 3
    POINTER_BYTES = 8
    STAMP_BYTES = 4
    EMBEDDED_MAX = 255
    # The longest inline content. This is the smallest size limit of a list chunk.
    INLINE_BYTES_MAX = 4096
    # The index has a tag and an offset per entry. Three bytes address 30,000 entries of the largest size.
    OFFSET_BYTES = 3
    INDEX_BYTES = 1 + OFFSET_BYTES
    OFFSET_MAX = 0xFFFFFF


cdef struct EncodedValue:
    # A value that is ready to be written. `content` may point to `number` or `buffer`.
    uint8_t kind
    uint8_t length
    const void *content
    int64_t number
    uint8_t buffer[EMBEDDED_MAX]


cdef inline uint8_t tag_in(Py_hash_t hashed) noexcept:
    return (hashed >> 40) & 255


cdef inline uint8_t tag_of(bytes key) noexcept:
    return tag_in(PyObject_Hash(key))


cdef inline uint32_t reversed_bits(uint32_t bits) noexcept nogil:
    # Convert a hash to a SCAN position, and back.
    bits = (bits >> 1 & 0x55555555U) | (bits & 0x55555555U) << 1
    bits = (bits >> 2 & 0x33333333U) | (bits & 0x33333333U) << 2
    bits = (bits >> 4 & 0x0F0F0F0FU) | (bits & 0x0F0F0F0FU) << 4
    return __builtin_bswap32(bits)


cdef inline uint32_t key_offset(const uint8_t *entry) noexcept nogil:
    # Return the offset of the key within an entry.
    return ENTRY_HEADER_BYTES + (entry[0] & HAS_EXPIRY) + ((entry[0] & HAS_STAMP) >> 2)


cdef inline uint32_t entry_length(const uint8_t *entry) noexcept nogil:
    return key_offset(entry) + entry[1] + entry[2]


cdef inline uint32_t read_offset(const uint8_t *at) noexcept nogil:
    # Reading a fourth byte is safe, because the entries follow the last offset.
    cdef uint32_t offset
    memcpy(&offset, at, sizeof(offset))
    return offset & OFFSET_MAX


cdef inline void write_offset(uint8_t *at, uint32_t offset) noexcept nogil:
    memcpy(at, &offset, OFFSET_BYTES)


cdef inline PyObject *read_pointer(const uint8_t *at) noexcept nogil:
    cdef PyObject *found
    memcpy(&found, at, POINTER_BYTES)
    return found


cdef inline uint32_t reference_count(const uint8_t *entry) noexcept nogil:
    return ((entry[0] & KIND_MASK) == REFERENCE) + ((entry[0] & LONG_KEY) != 0)


cdef inline bytes decode_key(const uint8_t *entry):
    cdef const uint8_t *key = entry + key_offset(entry)
    if entry[0] & LONG_KEY:
        return <bytes>read_pointer(key)
    return PyBytes_FromStringAndSize(<const char *>key, entry[1])


cdef inline const uint8_t *value_in(const uint8_t *entry) noexcept nogil:
    return entry + key_offset(entry) + entry[1]


cdef inline uint8_t inline_kind(const uint8_t *entry) noexcept nogil:
    # Return the type byte of an inline value, or 0.
    if not entry[0] & INLINE:
        return 0
    return value_in(entry)[POINTER_BYTES if (entry[0] & KIND_MASK) == REFERENCE else 0]


cdef inline const uint8_t *content_in(const uint8_t *entry, size_t *length) noexcept:
    # Return the bytes of a string or of an inline value, and store their length.
    cdef size_t skipped = (entry[0] & INLINE) != 0
    if (entry[0] & KIND_MASK) == REFERENCE:
        length[0] = PyBytes_GET_SIZE(<object>read_pointer(value_in(entry)))
        return <const uint8_t *>PyBytes_AS_STRING(<object>read_pointer(value_in(entry)))
    length[0] = entry[2] - skipped
    return value_in(entry) + skipped


cdef inline uint8_t *embed_inline(EncodedValue *encoded, uint8_t kind, size_t length) noexcept:
    # Prepare an inline value of under EMBEDDED_MAX bytes, and return the space for its content.
    encoded.kind = TEXT | INLINE
    encoded.length = 1 + length
    encoded.content = encoded.buffer
    encoded.buffer[0] = kind
    return &encoded.buffer[1]


cdef inline void refer_to_inline(EncodedValue *encoded, uint8_t kind, bytes content) noexcept:
    encoded.kind = REFERENCE | INLINE
    encoded.length = POINTER_BYTES + 1
    encoded.content = encoded.buffer
    encoded.number = <int64_t><PyObject *>content
    memcpy(encoded.buffer, &encoded.number, POINTER_BYTES)
    encoded.buffer[POINTER_BYTES] = kind
