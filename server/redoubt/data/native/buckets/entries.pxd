# cython: language_level=3
"""The C functions that `entries.pyx` exports. `entries_c_api.pxi` implements them."""

from cpython.object cimport PyObject
from libc.stdint cimport uint8_t

cdef const uint8_t *find_inline(object values, bytes key, uint8_t kind, Py_ssize_t *position) except? NULL
cdef int replace_inline(object values, Py_ssize_t position, const uint8_t *content, uint8_t length) except -1
cdef int prefetch_index(object values) except -1
cdef int prefetch_entry(object values, bytes key) except -1
cdef PyObject *find_object(object values, bytes key) except? NULL
cdef object object_at(object values, Py_ssize_t position)
cdef PyObject *moved_shared_key(list buckets, PyObject *key) except NULL
cdef int list_entries(object values, const uint8_t **found) except -1
cdef tuple item_of(const uint8_t *entry)
