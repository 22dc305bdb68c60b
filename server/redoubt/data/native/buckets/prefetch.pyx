# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `prefetch.py`, which documents the interface.

The steps pass on borrowed references, because an increment would stall on the cache miss. No code that could
free an object runs between the steps.
"""

from cpython.bytes cimport PyBytes_CheckExact, PyBytes_GET_SIZE
from cpython.list cimport PyList_CheckExact, PyList_GET_ITEM
from cpython.object cimport PyObject, PyObject_Hash

from redoubt.data.native.buckets.entries cimport find_object, prefetch_entry, prefetch_index
from redoubt.data.native.memory.allocation cimport first_attribute, prefetch_range
from redoubt.data.native.buckets.slot_crc cimport checksum_of

cdef extern from "Python.h":
    PyObject **PySequence_Fast_ITEMS(object items)

PREFETCH_MIN_TABLE_KEYS = 4096
KEYS_MAX = _KEYS_MAX
cdef enum:
    _KEYS_MAX = 32
    # A longer argument is probably a script or a message, and is slow to hash.
    KEY_LENGTH_MAX = 255
    # The bytes to prefetch of a separate object, and of its listpack.
    OBJECT_BYTES = 64
    PACK_BYTES = 512
    # CPython reads the header of the pool when it frees a small object.
    POOL_BYTES = 16384


cdef struct Lookups:
    Py_ssize_t count
    PyObject *keys[_KEYS_MAX]
    # The object that each lookup has reached: table, bucket, entries or value. NULL ends the lookup.
    PyObject *targets[_KEYS_MAX]


cdef inline void _add(Lookups *lookups, object key) noexcept:
    if lookups.count < _KEYS_MAX and PyBytes_CheckExact(key) and PyBytes_GET_SIZE(key) <= KEY_LENGTH_MAX:
        lookups.keys[lookups.count] = <PyObject *>key
        lookups.count += 1


cdef inline size_t _mask_of(list buckets) noexcept:
    cdef size_t mask = 0
    while mask + 1 < <size_t>len(buckets):
        mask = mask * 2 + 1
    return mask


cdef inline PyObject **_bucket_pointer(list buckets, size_t mask, PyObject *key) noexcept:
    # Return the address of the directory element for a key. This must match `Table.bucket_of`.
    cdef size_t index = PyObject_Hash(<object>key) & mask
    if index >= <size_t>len(buckets):
        index &= mask >> 1
    return PySequence_Fast_ITEMS(buckets) + index


cdef int _find_buckets(list tables, Lookups *lookups) except -1:
    cdef PyObject **pointers[_KEYS_MAX]
    cdef Py_ssize_t at
    cdef list buckets
    cdef size_t mask
    if len(tables) == 1:
        buckets = tables[0].buckets
        mask = _mask_of(buckets)
        for at in range(lookups.count):
            pointers[at] = _bucket_pointer(buckets, mask, lookups.keys[at]) if buckets else NULL
            prefetch_range(pointers[at], 1)
    else:
        for at in range(lookups.count):
            lookups.targets[at] = PyList_GET_ITEM(
                tables, checksum_of(<bytes>lookups.keys[at]) & len(tables) - 1
            )
            prefetch_range(lookups.targets[at], 32)
        for at in range(lookups.count):
            prefetch_range(first_attribute(lookups.targets[at]), 48)
        for at in range(lookups.count):
            table = <object>lookups.targets[at]
            directory = None if table is None else table.directory
            if not PyList_CheckExact(directory):
                lookups.targets[at] = NULL if directory is None else <PyObject *>directory
                pointers[at] = &lookups.targets[at]
                continue
            buckets = directory
            pointers[at] = _bucket_pointer(buckets, _mask_of(buckets), lookups.keys[at]) if buckets else NULL
            prefetch_range(pointers[at], 1)
    for at in range(lookups.count):
        lookups.targets[at] = NULL if pointers[at] == NULL else pointers[at][0]
        prefetch_range(lookups.targets[at], 48)
    return 0


cdef int _prefetch_lookups(list tables, Lookups *lookups) except -1:
    cdef Py_ssize_t at
    _find_buckets(tables, lookups)
    for at in range(lookups.count):
        if lookups.targets[at] != NULL:
            prefetch_range(first_attribute(lookups.targets[at]), 48)
    for at in range(lookups.count):
        if lookups.targets[at] != NULL:
            values = (<object>lookups.targets[at]).values
            lookups.targets[at] = <PyObject *>values
    for at in range(lookups.count):
        if lookups.targets[at] != NULL:
            prefetch_index(<object>lookups.targets[at])
    for at in range(lookups.count):
        if lookups.targets[at] != NULL:
            prefetch_entry(<object>lookups.targets[at], <bytes>lookups.keys[at])
    return _prefetch_objects(lookups)


cdef int _prefetch_objects(Lookups *lookups) except -1:
    cdef Py_ssize_t at
    cdef PyObject *value
    for at in range(lookups.count):
        if lookups.targets[at] != NULL:
            lookups.targets[at] = find_object(<object>lookups.targets[at], <bytes>lookups.keys[at])
            prefetch_range(lookups.targets[at], OBJECT_BYTES)
    for at in range(lookups.count):
        value = lookups.targets[at]
        if value == NULL:
            continue
        if PyBytes_CheckExact(<object>value):
            prefetch_range(value, PACK_BYTES)
        else:
            prefetch_range(first_attribute(value), PACK_BYTES)
            prefetch_range(<void *>(<size_t>first_attribute(value) & ~<size_t>(POOL_BYTES - 1)), 1)
    return 0


def prefetch_commands(list tables not None, list commands not None, Py_ssize_t word):
    cdef Lookups lookups
    cdef list argv
    lookups.count = 0
    for argv in commands:
        if len(argv) > max(word, 0):
            _add(&lookups, argv[len(argv) - 1 if word < 0 else word])
    _prefetch_lookups(tables, &lookups)


def prefetch_keys(list tables not None, list words not None, size_t first, size_t step):
    cdef Lookups lookups
    cdef size_t past = min(<size_t>len(words), first + step * _KEYS_MAX)
    lookups.count = 0
    while first < past:
        _add(&lookups, words[first])
        first += step
    _prefetch_lookups(tables, &lookups)
