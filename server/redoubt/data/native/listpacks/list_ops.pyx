# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `list_ops.py`, which documents the interface."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.list cimport PyList_GET_ITEM, PyList_New, PyList_SET_ITEM
from cpython.ref cimport Py_INCREF
from libc.stdint cimport uint8_t
from libc.string cimport memmove

from redoubt.data.native.listpacks.listpack_codec cimport PACK_HEADER_BYTES, decode_text
from redoubt.data.native.listpacks.listpack_walk cimport (
    Needle,
    count_of,
    entry_size_of,
    first_of,
    init_needle,
    is_match,
    next_entry,
    past_of,
    previous_entry,
    raise_corrupt,
    seek,
    write_entry,
    write_frame,
)

cdef extern from *:
    """
    /* Resize a bytes object that only its list refers to. _PyBytes_Resize would free it on failure. */
    static int resize_unshared(PyObject *packs, Py_ssize_t position, Py_ssize_t size) {
        PyObject *item = PyList_GET_ITEM(packs, position);
        if (Py_REFCNT(item) != 1 || ((PyBytesObject *)item)->ob_shash != -1) return 0;
        int stays = size <= Py_SIZE(item) && size / 64 == Py_SIZE(item) / 64;  /* too little to free */
        PyObject *moved = stays ? item : PyObject_Realloc(item, offsetof(PyBytesObject, ob_sval) + size + 1);
        if (moved == NULL && size > Py_SIZE(item)) return 0;
        if (moved != NULL) item = moved;
        Py_SET_SIZE(item, size);
        PyBytes_AS_STRING(item)[size] = 0;
        PyList_SET_ITEM(packs, position, item);
        return 1;
    }
    """
    bint resize_unshared(list packs, Py_ssize_t position, Py_ssize_t size)


cdef inline bytes _chunk_at(list chunks, size_t position):
    # Release the result before a change in place, because a second reference forces a copy.
    if position >= <size_t>len(chunks):
        raise IndexError(position)
    return <bytes?>chunks[position]


cdef uint8_t *_resized(list chunks, size_t position, Py_ssize_t size) except NULL:
    # Resize a chunk and return a writable pointer. A shared chunk is copied first.
    cdef bytes pack, result
    if not resize_unshared(chunks, position, size):
        pack = chunks[position]
        result = PyBytes_FromStringAndSize(NULL, size)
        memmove(PyBytes_AS_STRING(result), PyBytes_AS_STRING(pack), min(size, PyBytes_GET_SIZE(pack)))
        chunks[position] = result
    return <uint8_t *>PyBytes_AS_STRING(<bytes>PyList_GET_ITEM(chunks, position))


cdef uint8_t *_open_gap(list chunks, size_t position, size_t gap, size_t added, bint is_first) except NULL:
    # Make room for `added` entries of `gap` bytes at one end, and return the start of the gap.
    cdef size_t count = count_of(_chunk_at(chunks, position))
    cdef size_t size = len(_chunk_at(chunks, position))
    cdef uint8_t *pack = _resized(chunks, position, size + gap)
    if is_first:
        memmove(pack + PACK_HEADER_BYTES + gap, pack + PACK_HEADER_BYTES, size - PACK_HEADER_BYTES)
    write_frame(pack, size + gap, count + added)
    return pack + PACK_HEADER_BYTES if is_first else pack + size - 1


def push(list chunks not None, size_t position, bytes text not None, bint is_first, size_t bytes_max):
    cdef size_t gap = entry_size_of(text)
    if len(_chunk_at(chunks, position)) + gap > bytes_max:
        return False
    write_entry(text, _open_gap(chunks, position, gap, 1, is_first))
    return True


def push_many(
    list chunks not None,
    size_t position,
    list texts not None,
    size_t at,
    bint is_first,
    size_t bytes_max,
    size_t limit,
):
    cdef size_t size = len(_chunk_at(chunks, position))
    cdef size_t gap = 0
    cdef size_t added = 0
    cdef size_t entry_size, place
    cdef uint8_t *target
    while added < limit and at + added < <size_t>len(texts):
        entry_size = entry_size_of(<bytes?>texts[at + added])
        if size + gap + entry_size > bytes_max:
            break
        gap += entry_size
        added += 1
    if added:
        target = _open_gap(chunks, position, gap, added, is_first)
        for place in range(added):
            target += write_entry(<bytes>texts[at + (added - 1 - place if is_first else place)], target)
    return added


cdef int _close_gap(list chunks, size_t position, size_t gap, size_t kept, bint is_first) except -1:
    # Remove `gap` bytes of entries at one end, so that `kept` entries remain.
    cdef size_t size = len(_chunk_at(chunks, position))
    cdef uint8_t *pack
    if is_first:
        pack = _resized(chunks, position, size) + PACK_HEADER_BYTES
        memmove(pack, pack + gap, size - gap - PACK_HEADER_BYTES)
    write_frame(_resized(chunks, position, size - gap), size - gap, kept)
    return 0


def pop(list chunks not None, size_t position, bint is_first):
    cdef bytes pack = _chunk_at(chunks, position)
    cdef size_t count = count_of(pack)
    cdef const uint8_t *entry = first_of(pack) if is_first else previous_entry(first_of(pack), past_of(pack))
    cdef size_t gap = next_entry(entry, past_of(pack)) - entry
    text = decode_text(entry)
    pack = None
    _close_gap(chunks, position, gap, count - 1, is_first)
    return text


def cut(list chunks not None, size_t position, size_t count, bint is_first):
    cdef bytes pack = _chunk_at(chunks, position)
    cdef size_t kept = count_of(pack) - count
    cdef size_t gap = seek(pack, count) - first_of(pack) if is_first else past_of(pack) - seek(pack, kept)
    pack = None
    _close_gap(chunks, position, gap, kept, is_first)


def text_at(bytes pack not None, size_t index):
    cdef const uint8_t *entry = seek(pack, index)
    next_entry(entry, past_of(pack))
    return decode_text(entry)


def texts_at(bytes pack not None, size_t index, size_t count):
    cdef const uint8_t *entry = seek(pack, index)
    cdef const uint8_t *past = past_of(pack)
    cdef const uint8_t *following
    cdef size_t place
    if count > <size_t>(past - entry):
        raise_corrupt()
    cdef list found = PyList_New(count)
    for place in range(count):
        following = next_entry(entry, past)
        text = decode_text(entry)
        Py_INCREF(text)
        PyList_SET_ITEM(found, place, text)
        entry = following
    return found


def matches(bytes pack not None, bytes text not None, bint is_forward, size_t looked_max, size_t found_max):
    cdef const uint8_t *first = first_of(pack)
    cdef const uint8_t *past = past_of(pack)
    cdef const uint8_t *entry = first if is_forward else past
    cdef size_t count = count_of(pack)
    cdef size_t looked
    cdef Needle needle
    cdef list found = []
    init_needle(&needle, text)
    for looked in range(min(looked_max, count) if found_max else 0):
        if not is_forward:
            entry = previous_entry(first, entry)
        if is_match(&needle, entry, past):
            found.append(looked if is_forward else count - 1 - looked)
            if <size_t>len(found) == found_max:
                break
        if is_forward:
            entry = next_entry(entry, past)
    return found


def with_text(bytes pack not None, size_t index, bytes text not None, bint replaces):
    cdef const uint8_t *at = seek(pack, index)
    cdef const uint8_t *rest = next_entry(at, past_of(pack)) if replaces else at
    cdef size_t before = at - <const uint8_t *>PyBytes_AS_STRING(pack)
    cdef size_t after = past_of(pack) - rest
    cdef size_t size = before + entry_size_of(text) + after + 1
    cdef bytes result = PyBytes_FromStringAndSize(NULL, size)
    cdef uint8_t *target = <uint8_t *>PyBytes_AS_STRING(result)
    memmove(target, PyBytes_AS_STRING(pack), before)
    memmove(target + before + write_entry(text, target + before), rest, after)
    write_frame(target, size, count_of(pack) + (not replaces))
    return result


cdef size_t _copy_without(bytes pack, list indexes, uint8_t *target) except 0:
    # Copy the other entries to `target` unless that is NULL, and return the size of the resulting listpack.
    cdef const uint8_t *kept_from = first_of(pack)
    cdef const uint8_t *past = past_of(pack)
    cdef const uint8_t *entry
    cdef size_t size = PACK_HEADER_BYTES
    cdef size_t index = 0
    cdef size_t removed
    for removed in indexes:
        entry = kept_from if index else seek(pack, removed)
        for _ in range(removed - index if index else 0):
            entry = next_entry(entry, past)
        if target != NULL:
            memmove(target + size, kept_from, entry - kept_from)
        size += entry - kept_from
        kept_from = next_entry(entry, past)
        index = removed + 1
    if target != NULL:
        memmove(target + size, kept_from, past - kept_from)
    return size + (past - kept_from) + 1


def without_indexes(bytes pack not None, list indexes not None):
    cdef size_t size = _copy_without(pack, indexes, NULL)
    cdef bytes result = PyBytes_FromStringAndSize(NULL, size)
    cdef uint8_t *target = <uint8_t *>PyBytes_AS_STRING(result)
    _copy_without(pack, indexes, target)
    write_frame(target, size, count_of(pack) - len(indexes))
    return result
