# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `intset_ops.py`, which documents the interface."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport int16_t, int32_t, int64_t, uint8_t, uint32_t
from libc.string cimport memcpy, memmove

from redoubt.data.native.listpacks.listpack_codec cimport DIGITS_MAX, read_integer, write_integer
from redoubt.data.native.memory.scratch cimport Scratch, reserve

cdef enum:
    HEADER_BYTES = 8


cdef struct Intset:
    uint8_t *numbers
    size_t width
    size_t count


cdef inline int _open(Intset *intset, bytes pack) except -1:
    # The count comes from the size of the object, so a wrong header cannot cause a read outside the object.
    cdef uint8_t *start = <uint8_t *>PyBytes_AS_STRING(pack)
    if len(pack) < HEADER_BYTES or start[0] not in (2, 4, 8):
        raise IndexError("the header of an intset is invalid")
    intset.numbers = start + HEADER_BYTES
    intset.width = start[0]
    intset.count = <size_t>(len(pack) - HEADER_BYTES) // intset.width
    return 0


cdef inline int64_t _number_at(const Intset *intset, size_t index) noexcept nogil:
    cdef int16_t narrow
    cdef int32_t medium
    cdef int64_t wide
    if intset.width == 2:
        memcpy(&narrow, intset.numbers + 2 * index, 2)
        return narrow
    if intset.width == 4:
        memcpy(&medium, intset.numbers + 4 * index, 4)
        return medium
    memcpy(&wide, intset.numbers + 8 * index, 8)
    return wide


cdef inline bint _find(const Intset *intset, int64_t number, size_t *index) noexcept nogil:
    # Return whether the number exists. Store the index of the first number that is at least as large.
    cdef size_t low = 0
    cdef size_t past = intset.count
    cdef size_t middle
    while low < past:
        middle = (low + past) >> 1
        if _number_at(intset, middle) < number:
            low = middle + 1
        else:
            past = middle
    index[0] = low
    return low < intset.count and _number_at(intset, low) == number


cdef inline bint _parse(bytes member, int64_t *number) noexcept:
    return read_integer(PyBytes_AS_STRING(member), PyBytes_GET_SIZE(member), number)


cdef inline bint _has(const Intset *intset, bytes member, size_t *index) noexcept:
    cdef int64_t number
    return _parse(member, &number) and _find(intset, number, index)


cdef object _copy(Intset *draft, Scratch *scratch, const Intset *source, size_t width, size_t added_max):
    # Copy the numbers at a width that is at least their own. Keep the result alive until `_finish`.
    cdef size_t index
    cdef int64_t number
    owner = reserve(scratch, HEADER_BYTES + width * (source.count + added_max))
    draft.numbers = scratch.start + HEADER_BYTES
    draft.width = width
    draft.count = source.count
    if width == source.width:
        memmove(draft.numbers, source.numbers, width * source.count)
    else:
        for index in range(source.count):
            number = _number_at(source, index)
            memmove(draft.numbers + width * index, &number, width)
    return owner


cdef bytes _finish(const Intset *draft):
    cdef uint32_t header[2]
    cdef uint8_t *start = draft.numbers - HEADER_BYTES
    header[0] = draft.width
    header[1] = draft.count
    memcpy(start, header, HEADER_BYTES)
    return PyBytes_FromStringAndSize(<const char *>start, HEADER_BYTES + draft.width * draft.count)


def contains(bytes pack not None, bytes member not None):
    cdef Intset intset
    cdef size_t index
    _open(&intset, pack)
    return _has(&intset, member, &index)


def select(bytes pack not None, list members not None, bint is_present):
    cdef Intset intset
    cdef size_t index
    cdef list found = []
    _open(&intset, pack)
    for member in members:
        if _has(&intset, <bytes?>member, &index) == is_present:
            found.append(member)
    return found


def texts_at(bytes pack not None, size_t index, size_t count):
    cdef Intset intset
    cdef char digits[DIGITS_MAX + 1]
    cdef size_t place
    cdef list found = []
    _open(&intset, pack)
    if index > intset.count or count > intset.count - index:
        raise IndexError(index)
    for place in range(index, index + count):
        found.append(PyBytes_FromStringAndSize(digits, write_integer(_number_at(&intset, place), digits)))
    return found


def add_members(bytes pack not None, list members not None, size_t members_max):
    cdef Intset intset, draft
    cdef Scratch scratch
    cdef int64_t number
    cdef size_t index
    cdef uint8_t *at
    _open(&intset, pack)
    cdef size_t width = intset.width
    for member in members:
        if not _parse(<bytes?>member, &number):
            return None
        if number != <int32_t>number:
            width = 8
        elif number != <int16_t>number and width == 2:
            width = 4
    owner = _copy(&draft, &scratch, &intset, width, len(members))
    for member in members:
        _parse(<bytes>member, &number)
        if not _find(&draft, number, &index):
            if draft.count >= members_max:
                return None
            at = draft.numbers + width * index
            memmove(at + width, at, width * (draft.count - index))
            memmove(at, &number, width)
            draft.count += 1
    return _finish(&draft)


def without(bytes pack not None, list members not None):
    cdef Intset intset, draft
    cdef Scratch scratch
    cdef size_t index
    cdef uint8_t *at
    _open(&intset, pack)
    owner = _copy(&draft, &scratch, &intset, intset.width, 0)
    for member in members:
        if _has(&draft, <bytes?>member, &index):
            draft.count -= 1
            at = draft.numbers + draft.width * index
            memmove(at, at + draft.width, draft.width * (draft.count - index))
    return _finish(&draft)
