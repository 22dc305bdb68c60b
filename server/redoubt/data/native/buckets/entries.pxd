# cython: language_level=3
"""The C functions that `entries.pyx` exports. `entries_c_api.pxi` implements them."""

from cpython.object cimport PyObject
from libc.stdint cimport int64_t, uint8_t

from redoubt.data.native.buckets.entry_format cimport EncodedValue

cdef const uint8_t *find_inline(object values, bytes key, uint8_t kind, Py_ssize_t *position) except? NULL
cdef const uint8_t *inline_at(object values, Py_ssize_t position, uint8_t *kind) noexcept
cdef size_t inline_length(object values, Py_ssize_t position) noexcept
cdef int replace_inline(object values, Py_ssize_t position, EncodedValue *encoded) except -1
cdef int prefetch_index(object values) except -1
cdef int prefetch_entry(object values, bytes key) except -1
cdef PyObject *find_object(object values, bytes key) except? NULL
cdef object object_at(object values, Py_ssize_t position)
cdef int list_entries(object values, const uint8_t **found) except -1
cdef tuple item_of(const uint8_t *entry)
cdef object bucket_for(list buckets, bytes key)
cdef int make_room(object values, size_t count, size_t size, object access) except -1
cdef bint add_new(object values, bytes key, EncodedValue *encoded, int64_t due_ms, object access) except -1
