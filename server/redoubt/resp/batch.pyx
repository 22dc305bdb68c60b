# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `batch.py`, which documents the interface."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.list cimport PyList_New, PyList_SET_ITEM
from cpython.ref cimport Py_INCREF
from libc.string cimport memcmp

cdef enum:
    # The prefetched data of this many keys fits into the L1 cache (`redoubt.data.native.buckets.prefetch`).
    COMMANDS_MAX = 32
    WORDS_MAX = 512
    # A batch starts no command after BYTES_MAX bytes, and accepts lengths of up to DIGITS_MAX digits.
    # Such a length is below the smallest proto-max-bulk-len.
    BYTES_MAX = 16384
    DIGITS_MAX = 6
    NAME_CACHE_SLOTS = 64
    NAME_LENGTH_MAX = 24
    KEY_WORD = 1


cdef struct Word:
    const char *text
    Py_ssize_t length


cdef list _name_cache = [b""] * NAME_CACHE_SLOTS


cdef inline const char *_read_length(
    const char *at, const char *end, char prefix, Py_ssize_t *number
) noexcept nogil:
    # Parse a prefix byte, a number and a line ending. Return the next position, or NULL.
    cdef const char *first = at + 1
    if end - at < 4 or at[0] != prefix:
        return NULL
    number[0] = 0
    at = first
    while end - at > 2 and at - first < DIGITS_MAX and c"0" <= at[0] <= c"9":
        number[0] = number[0] * 10 + (at[0] - c"0")
        at += 1
    if at == first or at[0] != c"\r" or (first[0] == c"0" and at - first > 1):
        return NULL
    return at + 2


cdef inline const char *_read_words(
    const char *at, const char *end, Word *words, Py_ssize_t count
) noexcept nogil:
    # Locate `count` bulk strings. Return the next position, or NULL.
    cdef Py_ssize_t place
    for place in range(count):
        at = _read_length(at, end, c"$", &words[place].length)
        if at == NULL or end - at < words[place].length + 2:
            return NULL
        words[place].text = at
        at += words[place].length + 2
    return at


cdef inline object _cached_name(const char *text, Py_ssize_t length):
    cdef size_t place
    if not 2 <= length <= NAME_LENGTH_MAX:
        return PyBytes_FromStringAndSize(text, length)
    place = <size_t>(text[0] + 5 * text[1] + 11 * text[length - 1] + length) % NAME_CACHE_SLOTS
    name = _name_cache[place]
    if PyBytes_GET_SIZE(name) != length or memcmp(PyBytes_AS_STRING(name), text, length) != 0:
        name = _name_cache[place] = PyBytes_FromStringAndSize(text, length)
    return name


cdef inline bint _equals(const Word *word, object text) noexcept:
    # The keys of an application often share a prefix, so compare the last byte first.
    cdef const char *other = PyBytes_AS_STRING(text)
    if word.length == 0 or word.length != PyBytes_GET_SIZE(text):
        return False
    return word.text[word.length - 1] == other[word.length - 1] and memcmp(word.text, other, word.length) == 0


cdef inline list _build_argv(const Word *words, Py_ssize_t count, list previous):
    # Reuse the key object of the previous command if possible, because its hash and its slot are cached.
    cdef list argv = PyList_New(count)
    cdef bint has_previous_key = previous is not None and len(previous) > KEY_WORD
    cdef Py_ssize_t place
    for place in range(count):
        if place == KEY_WORD and has_previous_key and _equals(&words[place], previous[place]):
            word = previous[place]
        elif place:
            word = PyBytes_FromStringAndSize(words[place].text, words[place].length)
        else:
            word = _cached_name(words[0].text, words[0].length)
        Py_INCREF(word)
        PyList_SET_ITEM(argv, place, word)
    return argv


def read_batch(bytes buffer not None, Py_ssize_t position, list commands not None, list sizes not None):
    cdef const char *first = PyBytes_AS_STRING(buffer) + position
    cdef const char *end = PyBytes_AS_STRING(buffer) + PyBytes_GET_SIZE(buffer)
    cdef const char *start = first
    cdef const char *at
    cdef Py_ssize_t count = 0
    cdef Py_ssize_t found = 0
    cdef Word words[WORDS_MAX]
    cdef list argv = None
    while found < COMMANDS_MAX and start - first < BYTES_MAX:
        at = _read_length(start, end, c"*", &count)
        at = _read_words(at, end, words, count) if at != NULL and 0 < count <= WORDS_MAX else NULL
        if at == NULL:
            break
        argv = _build_argv(words, count, argv)
        if found < len(commands) and found < len(sizes):
            commands[found] = argv
            sizes[found] = at - start
        else:
            commands.append(argv)
            sizes.append(at - start)
        found += 1
        start = at
    return found
