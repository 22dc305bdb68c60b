# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False, auto_pickle=False
"""The compiled version of `sparse_slots.py`, which documents the interface.

An element takes 16 bytes, which include an integer or a short string. No slice is ever empty.
"""

cimport cython
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from cpython.ref cimport Py_XDECREF, Py_XINCREF
from libc.stdint cimport UINT64_MAX
from libc.string cimport memmove

from redoubt.data.native.memory.heap cimport moved_buffer, moved_object

include "slot_words.pxi"

cdef extern from "Python.h":
    void PyObject_GC_UnTrack(void *instance)

cdef enum:
    CAPACITY_MAX = 256
    # A longer value is searched by CPython, whose algorithm takes linear time.
    NAIVE_SEARCH_BYTES_MAX = 128

cdef enum:
    IS_EQUAL, IS_CONTAINED, IS_CALLED

cdef enum:
    SUM, MIN, MAX, AND, OR, XOR

SLICE_ELEMENTS = CAPACITY_MAX
EQUALS = IS_EQUAL
CONTAINS = IS_CONTAINED
CALLS = IS_CALLED

cdef struct Element:
    uint64_t index
    uint64_t word

cdef struct Slice:
    uint64_t first  # the index of the first element
    Element *elements
    int count
    int capacity

# Walks over a range in either direction.
cdef struct Walk:
    Slice *part
    Slice *last_part
    uint64_t low
    uint64_t span
    int at
    int step


cdef void *_resized(void *memory, size_t size) except NULL:
    memory = PyMem_Realloc(memory, size)
    if memory == NULL:
        raise MemoryError
    return memory


cdef inline int _position(Slice *part, uint64_t index) noexcept:
    # Return the position of the first element that is not below `index`. A slice without gaps needs no search.
    cdef int low = 0, high = part.count, middle
    if index - part.first < <uint64_t>high and part.elements[index - part.first].index == index:
        return index - part.first
    if index > part.elements[high - 1].index:
        return high
    while low < high:
        middle = (low + high) >> 1
        if part.elements[middle].index < index:
            low = middle + 1
        else:
            high = middle
    return low


cdef inline int _position_after(Slice *part, uint64_t index) noexcept:
    return part.count if index == UINT64_MAX else _position(part, index + 1)


cdef inline Element *_next(Walk *walk) noexcept:
    cdef Element *element
    if walk.part == NULL:
        return NULL
    if not 0 <= walk.at < walk.part.count:
        if walk.part == walk.last_part:
            return NULL
        walk.part += walk.step
        walk.at = 0 if walk.step > 0 else walk.part.count - 1
    element = walk.part.elements + walk.at
    walk.at += walk.step
    return element if element.index - walk.low <= walk.span else NULL


cdef inline bint _satisfies(uint64_t word, int kind, object operand, bint folds) except -1:
    cdef Text text
    if kind == IS_CALLED:
        return bool(operand(_value_of(word)))
    _read(word, &text)
    if kind == IS_EQUAL:
        return _equals(&text, <bytes?>operand, folds)
    if text.length <= NAIVE_SEARCH_BYTES_MAX:
        return _contains(&text, <bytes?>operand, folds)
    return operand in (_value_of(word).lower() if folds else _value_of(word))


@cython.final
cdef class Slots:
    cdef Slice *slices
    cdef Py_ssize_t used, allocated
    cdef readonly Py_ssize_t count, size_bytes

    def __dealloc__(self):
        cdef Py_ssize_t number
        for number in range(self.used):
            self._cut(self.slices + number, 0, self.slices[number].count)
        PyMem_Free(self.slices)

    def length(self):
        if not self.used:
            return 0
        cdef Slice *part = self.slices + self.used - 1
        return part.elements[part.count - 1].index + 1

    def move_slices(self, Py_ssize_t first, Py_ssize_t count):
        cdef Slice *part
        cdef Py_ssize_t number
        cdef int at
        self.slices = <Slice *>moved_buffer(self.slices)
        for number in range(max(first, 0), min(first + count, self.used)):
            part = self.slices + number
            part.elements = <Element *>moved_buffer(part.elements)
            for at in range(part.count):
                if _is_object(part.elements[at].word):
                    part.elements[at].word = <uint64_t>moved_object(<PyObject *>part.elements[at].word)
        return first + count < self.used

    def slice_count(self):
        return self.used

    def get(self, uint64_t index):
        cdef Walk walk = self._walk(index, index)
        cdef Element *element = _next(&walk)
        return None if element == NULL else _value_of(element.word)

    def put(self, uint64_t index, bytes value not None):
        return self._put(index, _word_of(value))

    def put_run(self, uint64_t index, list values not None, size_t skipped):
        cdef size_t at, added = 0
        for at in range(skipped, <size_t>len(values)):
            added += self._put(index + at - skipped, _word_of(<bytes?>values[at]))
        return added

    def delete(self, uint64_t first, uint64_t last):
        if not self.used or first > last:
            return 0
        cdef Py_ssize_t count_before = self.count
        cdef Slice *part = self._slice_of(first)
        cdef Slice *kept = part
        cdef Slice *end = self.slices + self.used
        while part < end and part.first <= last:
            self._cut(part, _position(part, first), _position_after(part, last))
            if part.count:
                kept[0] = part[0]
                kept += 1
            part += 1
        if kept != part:
            memmove(kept, part, (end - part) * sizeof(Slice))
            self.used -= part - kept
            if self.used < self.allocated // 4:
                self._allocate_slices(2 * self.used)
        return count_before - self.count

    def drop_last(self, Py_ssize_t count):
        cdef Slice *part
        cdef int dropped
        while count > 0 and self.used:
            part = self.slices + self.used - 1
            dropped = min(count, part.count)
            self._cut(part, part.count - dropped, part.count)
            self.used -= part.count == 0
            count -= dropped

    def copy(self):
        cdef Slots clone = Slots()
        cdef Walk walk = self._walk(0, UINT64_MAX)
        cdef Element *element
        while (element := _next(&walk)) != NULL:
            clone._put(element.index, element.word)
        return clone

    def values(self, uint64_t start, uint64_t end):
        cdef Walk walk = self._walk(start, end)
        cdef Element *element
        if walk.span >= <uint64_t>INT64_MAX:
            raise OverflowError
        cdef list found = [None] * <Py_ssize_t>(walk.span + 1)
        while (element := _next(&walk)) != NULL:
            found[<Py_ssize_t>(element.index - start) * walk.step] = _value_of(element.word)
        return found

    def scan(self, uint64_t start, uint64_t end, Py_ssize_t limit):
        cdef Walk walk = self._walk(start, end)
        cdef Element *element
        cdef list found = []
        while len(found) < limit and (element := _next(&walk)) != NULL:
            pair = (element.index, _value_of(element.word))
            PyObject_GC_UnTrack(<void *>pair)
            found.append(pair)
        return found

    def search(
        self, uint64_t start, uint64_t end, Py_ssize_t limit, list predicates, bint needs_all, bint folds
    ):
        cdef Walk walk = self._walk(start, end)
        cdef Element *element
        cdef list found = []
        cdef bint is_match = needs_all
        while len(found) < limit and (element := _next(&walk)) != NULL:
            for kind, operand in predicates:
                is_match = _satisfies(element.word, kind, operand, folds)
                if is_match != needs_all:
                    break
            if is_match:
                found.append(element.index)
        return found

    def count_equal(self, uint64_t start, uint64_t end, bytes wanted):
        cdef Walk walk = self._walk(start, end)
        cdef Element *element
        cdef uint64_t word = 0 if wanted is None else _word_of(wanted)
        cdef Py_ssize_t count = 0
        while (element := _next(&walk)) != NULL:
            if wanted is None or element.word == word:
                count += 1
            elif _is_object(word | element.word):
                count += _satisfies(element.word, IS_EQUAL, wanted, False)
        return count

    def aggregate(self, uint64_t start, uint64_t end, int operation):
        cdef Walk walk = self._walk(start, end)
        return _arithmetic(walk, operation) if operation < AND else _bitwise(walk, operation)

    cdef Slice *_slice_of(self, uint64_t index) noexcept:
        # Return the last slice that starts at or below `index`, or else the first slice.
        cdef Slice *part = self.slices
        cdef Py_ssize_t count = self.used, half
        while count > 1:
            half = count >> 1
            part += half if part[half].first <= index else 0
            count -= half
        return part

    cdef Walk _walk(self, uint64_t start, uint64_t end) noexcept:
        cdef Walk walk = Walk(NULL, NULL, min(start, end), 0, 0, 1 if start <= end else -1)
        walk.span = max(start, end) - walk.low
        if self.used:
            walk.part = self._slice_of(start)
            walk.last_part = self.slices + (self.used - 1 if start <= end else 0)
            walk.at = _position(walk.part, start) if start <= end else _position_after(walk.part, start) - 1
        return walk

    cdef int _put(self, uint64_t index, uint64_t word) except -1:
        cdef Slice *part = self._slice_of(index) if self.used else self._add_slice(0, 1)
        cdef int at = _position(part, index) if part.count else 0
        cdef bint is_new = at == part.count or part.elements[at].index != index
        if is_new:
            part = self._open_gap(part, &at)
        if _is_object(word):
            Py_XINCREF(<PyObject *>word)
            self.size_bytes += _object_bytes(word)
        if not is_new:
            self._release(part.elements[at].word)
        part.elements[at] = Element(index, word)
        if at == 0:
            part.first = index
        return is_new

    cdef Slice *_open_gap(self, Slice *part, int *at) except NULL:
        # Make room for an element. A split can move the position to the next slice.
        cdef Py_ssize_t number = part - self.slices
        cdef int kept
        if part.count == CAPACITY_MAX:
            kept = CAPACITY_MAX if at[0] == CAPACITY_MAX and number == self.used - 1 else CAPACITY_MAX // 2
            part = self._add_slice(number + 1, CAPACITY_MAX // 2) - 1
            part.count, part[1].count = kept, CAPACITY_MAX - kept
            if kept < CAPACITY_MAX:
                memcpy(part[1].elements, part.elements + kept, part[1].count * sizeof(Element))
                part[1].first = part[1].elements[0].index
            if at[0] >= kept:
                at[0] -= kept
                part += 1
        if part.count == part.capacity:
            self._allocate_elements(part, min(2 * part.count, <int>CAPACITY_MAX))
        memmove(part.elements + at[0] + 1, part.elements + at[0], (part.count - at[0]) * sizeof(Element))
        part.count += 1
        self.count += 1
        return part

    cdef Slice *_add_slice(self, Py_ssize_t number, int capacity) except NULL:
        cdef Slice part = Slice(0, NULL, 0, 0)
        if self.used == self.allocated:
            self._allocate_slices(self.used + self.used // 2 + 1)
        self._allocate_elements(&part, capacity)
        memmove(self.slices + number + 1, self.slices + number, (self.used - number) * sizeof(Slice))
        self.slices[number] = part
        self.used += 1
        return self.slices + number

    cdef void _cut(self, Slice *part, int low, int high) noexcept:
        # Delete the positions [low, high). The caller removes a slice that becomes empty.
        cdef int at
        for at in range(low, high):
            self._release(part.elements[at].word)
        memmove(part.elements + low, part.elements + high, (part.count - high) * sizeof(Element))
        part.count -= high - low
        self.count -= high - low
        if not part.count:
            PyMem_Free(part.elements)
            self.size_bytes -= part.capacity * sizeof(Element)
            return
        part.first = part.elements[0].index
        if part.count <= part.capacity // 4:
            self._allocate_elements(part, 2 * part.count)

    cdef inline void _release(self, uint64_t word) noexcept:
        if _is_object(word):
            self.size_bytes -= _object_bytes(word)
            Py_XDECREF(<PyObject *>word)

    cdef int _allocate_elements(self, Slice *part, int capacity) except -1:
        part.elements = <Element *>_resized(part.elements, capacity * sizeof(Element))
        self.size_bytes += (capacity - part.capacity) * <Py_ssize_t>sizeof(Element)
        part.capacity = capacity
        return 0

    cdef int _allocate_slices(self, Py_ssize_t allocated) except -1:
        self.slices = <Slice *>_resized(self.slices, allocated * sizeof(Slice))
        self.size_bytes += (allocated - self.allocated) * <Py_ssize_t>sizeof(Slice)
        self.allocated = allocated
        return 0


cdef object _arithmetic(Walk walk, int operation):
    cdef Element *element
    cdef long double parsed = 0, number, result = 0
    cdef bint is_first = True
    while (element := _next(&walk)) != NULL:
        if element.word & INTEGER:
            number = <int64_t>element.word >> 2
        elif _parse_number(element.word, &parsed):
            number = parsed
        else:
            continue
        if operation == SUM and not is_first:
            result += number
        elif is_first or (number < result if operation == MIN else number > result):
            result = number
        is_first = False
    return None if is_first else _number_text(result)


cdef object _bitwise(Walk walk, int operation):
    cdef Element *element
    cdef long double parsed = 0
    cdef int64_t bits, result = -1 if operation == AND else 0
    cdef bint is_first = True
    while (element := _next(&walk)) != NULL:
        if element.word & INTEGER:
            bits = <int64_t>element.word >> 2
        elif _parse_number(element.word, &parsed) and INT64_MIN <= parsed <= INT64_MAX:
            bits = <int64_t>parsed
        else:
            continue
        result = result & bits if operation == AND else result | bits if operation == OR else result ^ bits
        is_first = False
    return None if is_first else result
