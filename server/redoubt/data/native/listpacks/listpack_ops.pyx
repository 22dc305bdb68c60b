# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `listpack_ops.py`, which documents the interface."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport uint8_t, uint16_t

from redoubt.data.native.listpacks.listpack_codec cimport (
    ENTRY_OVERHEAD_MAX,
    PACK_HEADER_BYTES,
    decode_text,
    encode,
    entry_end,
    find_entry,
)
from redoubt.data.native.listpacks.listpack_edit cimport (
    CORRUPT, Edit, apply_edit, plan_put_field, plan_splice,
)


cdef inline const uint8_t *_start(bytes pack) noexcept:
    return <const uint8_t *>PyBytes_AS_STRING(pack)


cdef inline const uint8_t *_end(bytes pack) noexcept:
    return <const uint8_t *>PyBytes_AS_STRING(pack) + PyBytes_GET_SIZE(pack)


cdef inline bytes _edited_pack(const Edit *edit):
    cdef bytes result = PyBytes_FromStringAndSize(NULL, edit.size)
    apply_edit(edit, <uint8_t *>PyBytes_AS_STRING(result))
    return result


cdef inline bytes _scratch_for(bytes first, bytes second):
    # Return a buffer that is large enough for the entries of two strings.
    cdef Py_ssize_t size = PyBytes_GET_SIZE(first) + PyBytes_GET_SIZE(second) + 2 * ENTRY_OVERHEAD_MAX
    return PyBytes_FromStringAndSize(NULL, size)


cdef object _corrupt_error():
    return IndexError("an entry ends behind its listpack")


def texts(bytes pack not None):
    return texts_from(pack, PACK_HEADER_BYTES, PyBytes_GET_SIZE(pack))


def texts_from(bytes pack not None, Py_ssize_t at, Py_ssize_t count):
    cdef const uint8_t *entry = _start(pack) + at
    cdef const uint8_t *past = _end(pack) - 1
    cdef const uint8_t *following
    cdef list found = []
    while entry < past and count > 0:
        following = entry_end(entry, past)
        if following == NULL:
            raise _corrupt_error()
        found.append(decode_text(entry))
        entry = following
        count -= 1
    return found


def find(bytes pack not None, bytes text not None, int step):
    cdef bytes scratch = _scratch_for(text, b"")
    cdef uint8_t *entry = <uint8_t *>_start(scratch)
    cdef size_t size = encode(PyBytes_AS_STRING(text), PyBytes_GET_SIZE(text), entry)
    cdef const uint8_t *first = _start(pack) + PACK_HEADER_BYTES
    cdef const uint8_t *found = find_entry(first, _end(pack) - 1, entry, size, step)
    return -1 if found == NULL else found - _start(pack)


def splice(bytes pack not None, Py_ssize_t at, Py_ssize_t past, bytes entries not None, int count):
    cdef Edit edit
    cdef bytes result
    cdef uint16_t stored_count = count if count < 0xFFFF else 0xFFFF
    plan_splice(
        &edit, _start(pack), _start(pack) + at, _start(pack) + past, _end(pack), _start(entries),
        PyBytes_GET_SIZE(entries), 0,
    )
    result = _edited_pack(&edit)
    (<uint8_t *>_start(result))[4] = stored_count & 0xFF
    (<uint8_t *>_start(result))[5] = stored_count >> 8
    return result


cdef const uint8_t *_at_index(const uint8_t *pack, const uint8_t *end, Py_ssize_t index) except NULL:
    cdef const uint8_t *entry = pack + PACK_HEADER_BYTES
    while index:
        entry = entry_end(entry, end - 1)
        if entry == NULL:
            raise _corrupt_error()
        index -= 1
    return entry


def pop_at(bytes pack not None, Py_ssize_t index):
    cdef Edit edit
    cdef const uint8_t *entry = _at_index(_start(pack), _end(pack), index)
    cdef const uint8_t *past = entry_end(entry, _end(pack) - 1)
    if past == NULL:
        raise _corrupt_error()
    plan_splice(&edit, _start(pack), entry, past, _end(pack), entry, 0, -1)
    return decode_text(entry), _edited_pack(&edit)


cdef const uint8_t *_entry_after(bytes pack, bytes name) except? NULL:
    # Return the entry that holds the value of a field, or NULL if there is none.
    cdef bytes scratch = _scratch_for(name, b"")
    cdef uint8_t *entry = <uint8_t *>_start(scratch)
    cdef size_t size = encode(PyBytes_AS_STRING(name), PyBytes_GET_SIZE(name), entry)
    cdef const uint8_t *found = find_entry(_start(pack) + PACK_HEADER_BYTES, _end(pack) - 1, entry, size, 2)
    if found == NULL:
        return NULL
    if entry_end(found + size, _end(pack) - 1) == NULL:
        raise _corrupt_error()
    return found + size


def field(bytes pack not None, bytes name not None):
    cdef const uint8_t *value = _entry_after(pack, name)
    return None if value == NULL else decode_text(value)


def put_field(bytes pack not None, bytes name not None, bytes value not None):
    cdef Edit edit
    cdef bytes scratch = _scratch_for(name, value)
    cdef uint8_t *pair = <uint8_t *>_start(scratch)
    cdef size_t name_size = encode(PyBytes_AS_STRING(name), PyBytes_GET_SIZE(name), pair)
    cdef size_t size = name_size + encode(PyBytes_AS_STRING(value), PyBytes_GET_SIZE(value), pair + name_size)
    cdef int is_new = plan_put_field(&edit, _start(pack), _end(pack), pair, name_size, size)
    if is_new == CORRUPT:
        raise _corrupt_error()
    return is_new == 1, _edited_pack(&edit)


def add_member(bytes pack not None, bytes member not None):
    cdef Edit edit
    cdef bytes scratch = _scratch_for(member, b"")
    cdef uint8_t *entry = <uint8_t *>_start(scratch)
    cdef size_t size = encode(PyBytes_AS_STRING(member), PyBytes_GET_SIZE(member), entry)
    cdef const uint8_t *past = _end(pack) - 1
    if find_entry(_start(pack) + PACK_HEADER_BYTES, past, entry, size, 1) != NULL:
        return None
    plan_splice(&edit, _start(pack), past, past, _end(pack), entry, size, 1)
    return _edited_pack(&edit)
