# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `listpack_batch.py`, which documents the interface."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport uint8_t
from libc.string cimport memmove

from redoubt.data.native.listpacks.listpack_codec cimport ENTRY_OVERHEAD_MAX, PACK_HEADER_BYTES, decode_text
from redoubt.data.native.listpacks.listpack_walk cimport (
    Needle,
    count_of,
    entry_size_of,
    first_of,
    init_needle,
    next_entry,
    past_of,
    raise_corrupt,
    search,
    write_entry,
    write_frame,
)
from redoubt.data.native.memory.scratch cimport Scratch, reserve


cdef struct Draft:
    # A copy of a listpack that is being edited. `past` is the position of the end marker.
    Scratch scratch
    uint8_t *first
    uint8_t *past
    size_t count


cdef inline object _begin(Draft *draft, bytes pack, size_t growth_max):
    # Copy a listpack into the draft. Keep the result alive until `_finish`.
    draft.count = count_of(pack)
    owner = reserve(&draft.scratch, len(pack) + growth_max)
    memmove(draft.scratch.start, PyBytes_AS_STRING(pack), len(pack))
    draft.first = draft.scratch.start + PACK_HEADER_BYTES
    draft.past = draft.scratch.start + len(pack) - 1
    return owner


cdef inline bytes _finish(Draft *draft):
    cdef size_t size = draft.past + 1 - draft.scratch.start
    write_frame(draft.scratch.start, size, draft.count)
    return PyBytes_FromStringAndSize(<const char *>draft.scratch.start, size)


cdef inline void _append(Draft *draft, bytes text) noexcept:
    draft.past += write_entry(text, draft.past)
    draft.past[0] = 0xFF
    draft.count += 1


cdef inline void _move_rest(Draft *draft, uint8_t *source, uint8_t *target) noexcept:
    # Move the entries from `source` on, and the end marker, to `target`.
    if source != target:
        memmove(target, source, draft.past + 1 - source)
        draft.past += target - source


cdef Py_ssize_t _growth_max(list words, size_t length_max) except -2:
    # Return an upper bound for the size of the entries, or -1 if a word is longer than `length_max`.
    cdef size_t size = 0
    cdef size_t length
    for word in words:
        length = PyBytes_GET_SIZE(<bytes?>word)
        if length > length_max:
            return -1
        size += length + ENTRY_OVERHEAD_MAX
    return size


def build(list texts not None):
    cdef size_t size = PACK_HEADER_BYTES + 1
    for text in texts:
        size += entry_size_of(<bytes?>text)
    cdef bytes pack = PyBytes_FromStringAndSize(NULL, size)
    cdef uint8_t *target = first_of(pack)
    write_frame(target - PACK_HEADER_BYTES, size, len(texts))
    for text in texts:
        target += write_entry(<bytes>text, target)
    return pack


def column(bytes pack not None, bint is_values):
    cdef const uint8_t *field = first_of(pack)
    cdef const uint8_t *past = past_of(pack)
    cdef const uint8_t *value
    cdef const uint8_t *following
    cdef list found = []
    while field < past:
        value = next_entry(field, past)
        following = next_entry(value, past)
        found.append(decode_text(value if is_values else field))
        field = following
    return found


def pick(bytes pack not None, list indexes not None, size_t width):
    cdef Scratch scratch
    cdef size_t count = count_of(pack)
    cdef size_t walked = 0
    cdef size_t index, place
    cdef const uint8_t *entry = first_of(pack)
    cdef list found = []
    owner = reserve(&scratch, count * sizeof(entry))
    cdef const uint8_t **entries = <const uint8_t **>scratch.start
    for index in indexes:
        for place in range(index * width, (index + 1) * width):
            if place >= count:
                raise_corrupt()
            while walked <= place:
                entries[walked] = entry
                entry = next_entry(entry, past_of(pack))
                walked += 1
            found.append(decode_text(entries[place]))
    return found


def values_of(bytes pack not None, list fields not None, Py_ssize_t bytes_max):
    cdef const uint8_t *first = first_of(pack)
    cdef const uint8_t *entry
    cdef Needle needle
    cdef bytes value
    cdef list values = []
    for field in fields:
        init_needle(&needle, <bytes?>field)
        entry = search(&needle, first, past_of(pack), True)
        if entry == NULL:
            values.append(None)
            continue
        next_entry(entry + needle.size, past_of(pack))
        value = decode_text(entry + needle.size)
        bytes_max -= len(value)
        if bytes_max < 0:
            return None
        values.append(value)
    return values


def put_fields(bytes pack not None, list pairs not None, size_t length_max, size_t fields_max):
    cdef Draft draft
    cdef Needle needle
    cdef uint8_t *entry
    cdef Py_ssize_t place
    cdef Py_ssize_t growth_max = _growth_max(pairs, length_max)
    if growth_max < 0:
        return None
    owner = _begin(&draft, pack, growth_max)
    for place in range(0, len(pairs) - 1, 2):
        field, value = pairs[place], pairs[place + 1]
        init_needle(&needle, <bytes>field)
        entry = search(&needle, draft.first, draft.past, True)
        if entry != NULL:
            entry += needle.size
            _move_rest(&draft, next_entry(entry, draft.past), entry + entry_size_of(<bytes>value))
            write_entry(<bytes>value, entry)
        elif draft.count // 2 >= fields_max:
            return None
        else:
            _append(&draft, <bytes>field)
            _append(&draft, <bytes>value)
    return _finish(&draft)


def add_members(bytes pack not None, list members not None, size_t length_max, size_t members_max):
    cdef Draft draft
    cdef Needle needle
    cdef Py_ssize_t growth_max = _growth_max(members, length_max)
    if growth_max < 0:
        return None
    owner = _begin(&draft, pack, growth_max)
    for member in members:
        init_needle(&needle, <bytes>member)
        if search(&needle, draft.first, draft.past, False) == NULL:
            if draft.count >= members_max:
                return None
            _append(&draft, <bytes>member)
    return _finish(&draft)


def without(bytes pack not None, list names not None, size_t width):
    cdef Draft draft
    cdef Needle needle
    cdef uint8_t *entry
    cdef uint8_t *rest
    owner = _begin(&draft, pack, 0)
    for name in names:
        init_needle(&needle, <bytes?>name)
        entry = search(&needle, draft.first, draft.past, width == 2)
        if entry != NULL:
            rest = entry + needle.size
            _move_rest(&draft, next_entry(rest, draft.past) if width == 2 else rest, entry)
            draft.count -= width
    return _finish(&draft)


def select(bytes pack not None, list members not None, bint is_present):
    cdef const uint8_t *first = first_of(pack)
    cdef Needle needle
    cdef list found = []
    for member in members:
        init_needle(&needle, <bytes?>member)
        if (search(&needle, first, past_of(pack), False) != NULL) == is_present:
            found.append(member)
    return found


def contains(bytes pack not None, bytes name not None, size_t width):
    cdef Needle needle
    init_needle(&needle, name)
    return search(&needle, first_of(pack), past_of(pack), width == 2) != NULL
