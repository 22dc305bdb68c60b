# cython: language_level=3
"""Helpers for the kernels that replace an inline value."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport uint8_t

from redoubt.data.native.buckets.entry_format cimport EMBEDDED_MAX, EncodedValue, embed_inline, refer_to_inline
from redoubt.data.native.memory.allocation cimport string_bytes


cdef inline Py_ssize_t inline_bytes(size_t length) noexcept:
    return 1 + length if length < EMBEDDED_MAX else string_bytes(length)


cdef inline object draft_inline(EncodedValue *encoded, uint8_t kind, size_t length, uint8_t **content):
    # Prepare a value, and store the space for its content. Keep the returned owner until the value is stored.
    if length < EMBEDDED_MAX:
        content[0] = embed_inline(encoded, kind, length)
        return None
    owner = PyBytes_FromStringAndSize(NULL, length)
    content[0] = <uint8_t *>PyBytes_AS_STRING(owner)
    refer_to_inline(encoded, kind, owner)
    return owner
