# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False, auto_pickle=False
"""The compiled version of `key_batch.py`, which documents the interface.

A file from a cluster lists the keys of a slot together, so a bucket usually grows once for all of them.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from cpython.list cimport PyList_CheckExact
from cpython.object cimport PyObject
from libc.stdint cimport int64_t, uint8_t, uint16_t, uint32_t, uint64_t
from libc.string cimport memcpy, memmove

from redoubt.data.native.buckets.entries cimport add_new, bucket_for, make_room
from redoubt.data.native.buckets.entry_format cimport (
    EMBEDDED_MAX, ENTRY_HEADER_BYTES, INDEX_BYTES, INLINE_BYTES_MAX, INTEGER, KIND_MASK, POINTER_BYTES,
    REFERENCE, TEXT, EncodedValue, embed_inline, refer_to_inline,
)
from redoubt.data.native.buckets.slot_crc cimport checksum_of
from redoubt.data.native.listpacks.listpack_codec cimport (
    ENTRY_OVERHEAD_MAX, PACK_HEADER_BYTES, encode, find_entry, is_integer, read_integer,
)
from redoubt.data.native.memory.allocation cimport string_bytes
from redoubt.data.native.strings.string_loader cimport Input, read_length, read_string

from redoubt.data.keyspace.access_hints import apply_access_hints
from redoubt.data.native.buckets.prefetch import prefetch_keys
from redoubt.data.native.listpacks.field_times import times_of

cdef enum:
    KEYS_MAX = 32


cdef struct Parsed:
    EncodedValue value
    # The type byte of an inline value, or 0 for a string.
    uint8_t kind
    size_t value_bytes
    # The expiry times of the key and of its first field, or 0.
    int64_t due_ms
    int64_t field_due_ms
    # The access hints, or -1.
    int64_t idle_s
    int frequency
    uint32_t slot
    # The input of the batch up to the end of this key.
    size_t input_bytes


include "rdb_codes.pxi"
include "small_values.pxi"


@cython.final
cdef class KeyBatch:
    """Up to 32 keys between parsing and storing."""

    cdef object keyspace
    cdef object limits
    cdef int64_t drops_before_ms
    cdef bint has_ttls
    cdef Parsed parsed[KEYS_MAX]
    cdef list keys
    # The objects that the encoded values point to.
    cdef list contents

    def __init__(self, keyspace, limits, int64_t drops_before_ms, bint has_ttls):
        self.keyspace = keyspace
        self.limits = limits
        self.drops_before_ms = max(drops_before_ms, 1)
        self.has_ttls = has_ttls
        self.keys = []
        self.contents = []

    def read(self, bytes data not None, Py_ssize_t at, Py_ssize_t past):
        cdef Parsed *parsed
        cdef Rules rules
        cdef int type_byte
        if not 0 <= at <= len(data):
            raise IndexError
        cdef Input source = Input(<const uint8_t *>PyBytes_AS_STRING(data) + at, len(data) - at)
        self.clear()
        while len(self.keys) < KEYS_MAX and len(data) - <Py_ssize_t>source.left < past:
            parsed = &self.parsed[len(self.keys)]
            type_byte = _read_head(&source, parsed, self.drops_before_ms)
            if not _may_be_small(type_byte) or (type_byte == TYPE_HASH_TIMES and not self.has_ttls):
                break
            if not self.keys:
                _read_rules(&rules, self.limits, self.keyspace.compression.bytes_min)
            key = _string_within(&source, EMBEDDED_MAX)
            content = None if key is None else _read_value(&source, type_byte, &rules, parsed)
            if content is None:
                break
            parsed.input_bytes = len(data) - source.left - at
            self.contents.append(content)
            self.keys.append(key)
        return len(self.keys) > 0

    def store(self):
        cdef list tables = self.keyspace.tables
        cdef Py_ssize_t at, first = 0, past = 0, runs = 0, count = len(self.keys)
        for at in range(count):
            self.parsed[at].slot = checksum_of(self.keys[at]) & len(tables) - 1 if len(tables) > 1 else 0
            runs += at == 0 or self.parsed[at].slot != self.parsed[at - 1].slot
        if len(tables) == 1 or runs == count > 1:
            prefetch_keys(tables, self.keys, 0, 1)
        while first == past < count:
            while past < count and self.parsed[past].slot == self.parsed[first].slot:
                past += 1
            first = self.store_in_table(first, past)
        self.clear()
        return self.parsed[first - 1].input_bytes if first else 0

    cdef int clear(self) except -1:
        del self.keys[:]
        del self.contents[:]
        return 0

    cdef Py_ssize_t store_in_table(self, Py_ssize_t first, Py_ssize_t past) except -1:
        # Store keys of one slot, and return the position after the last stored key.
        cdef Py_ssize_t place, at = first
        cdef size_t key_bytes = 0, value_bytes = 0, expiring = 0
        cdef Parsed *parsed
        cdef bytes key
        keyspace = self.keyspace
        table = keyspace.table_to_load(self.keys[first])
        directory, access, clock_ms = table.directory, keyspace.accesses.write, keyspace.clock_ms
        if not PyList_CheckExact(directory):
            values = directory.values
            directory.touched_ms = clock_ms
            if past - first > 1:
                make_room(values, past - first, self.entry_bytes(first, past), access)
        try:
            while at < past:
                parsed, key = &self.parsed[at], self.keys[at]
                if PyList_CheckExact(directory):
                    bucket = bucket_for(directory, key)
                    bucket.touched_ms = clock_ms
                    values = bucket.values
                if not add_new(values, key, &parsed.value, parsed.due_ms, access):
                    break
                key_bytes += ENTRY_HEADER_BYTES + INDEX_BYTES + len(key)
                value_bytes += parsed.value_bytes
                expiring += parsed.due_ms != 0
                at += 1
        finally:
            keyspace.record_loaded(table, at - first, key_bytes, value_bytes, expiring)
        for place in range(first, at):
            parsed = &self.parsed[place]
            if parsed.idle_s > 0 or parsed.frequency >= 0:
                apply_access_hints(keyspace, self.keys[place], parsed.idle_s, parsed.frequency)
            if parsed.field_due_ms:
                keyspace.field_deadlines.set(self.keys[place], parsed.field_due_ms)
        return at

    cdef size_t entry_bytes(self, Py_ssize_t first, Py_ssize_t past):
        cdef size_t size = 0
        cdef Py_ssize_t at
        for at in range(first, past):
            size += ENTRY_HEADER_BYTES + len(<bytes>self.keys[at]) + self.parsed[at].value.length
            size += sizeof(int64_t) if self.parsed[at].due_ms else 0
        return size


cdef int _read_head(Input *source, Parsed *parsed, int64_t due_ms_min) noexcept:
    # Read the expiry time and the access hint of a key. Return the next byte, or -1.
    cdef uint64_t idle_s
    cdef int code = _byte(source)
    parsed.kind = parsed.due_ms = parsed.field_due_ms = 0
    parsed.idle_s = parsed.frequency = -1
    if code == OP_EXPIRE_MS:
        if not _time(source, &parsed.due_ms) or parsed.due_ms < due_ms_min:
            return -1
        code = _byte(source)
    if code == OP_IDLE:
        if not read_length(source, &idle_s) or idle_s >> 32:
            return -1
        parsed.idle_s = idle_s
        return _byte(source)
    if code == OP_FREQUENCY:
        parsed.frequency = _byte(source)
        return _byte(source)
    return code
