# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False, auto_pickle=False
"""The compiled version of `glob_match.py`, which documents the interface and the algorithm.

The kernel reads the pattern directly, so a new pattern costs no compilation. A token is the part of the
pattern that matches one byte, and a piece is the sequence of tokens between two stars.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_AsString, PyBytes_GET_SIZE
from libc.stdint cimport uint8_t


cdef inline uint8_t _other_case(uint8_t byte) noexcept nogil:
    return byte ^ 32 if c"a" <= byte | 32 <= c"z" else byte


cdef const uint8_t *_read_class(
    const uint8_t *at, const uint8_t *end, uint8_t byte, uint8_t other, bint *is_match
) noexcept nogil:
    # Test both cases of a byte against the class after an opening bracket. Return the end of the class.
    cdef bint is_negated = at < end and at[0] == c"^"
    cdef bint is_member = False
    cdef uint8_t low, high
    at += is_negated
    while at < end and at[0] != c"]":
        low = high = at[0]
        if end - at >= 2 and low == c"\\":
            at += 1
            low = high = at[0]
        elif end - at >= 3 and at[1] == c"-":
            low, high = min(at[0], at[2]), max(at[0], at[2])
            at += 2
        is_member |= low <= byte <= high or low <= other <= high
        at += 1
    is_match[0] = is_member != is_negated
    return at + (at < end)


cdef inline const uint8_t *_read_token(
    const uint8_t *at, const uint8_t *end, uint8_t byte, bint ignores_case, bint *is_match
) noexcept nogil:
    # Test a byte against one token. Return the end of the token.
    cdef uint8_t other = _other_case(byte) if ignores_case else byte
    if at[0] == c"?":
        is_match[0] = True
    elif at[0] == c"[":
        return _read_class(at + 1, end, byte, other, is_match)
    else:
        if at[0] == c"\\" and end - at >= 2:
            at += 1
        is_match[0] = at[0] == byte or at[0] == other
    return at + 1


cdef inline const uint8_t *_read_piece(
    const uint8_t *at, const uint8_t *end, const uint8_t **text, const uint8_t *text_end, bint ignores_case
) noexcept nogil:
    # Match one piece at `text` and advance `text`. Return the end of the piece, or NULL for a mismatch.
    cdef const uint8_t *byte = text[0]
    cdef bint is_match = False
    while at < end and at[0] != c"*":
        if byte == text_end:
            return NULL
        at = _read_token(at, end, byte[0], ignores_case, &is_match)
        if not is_match:
            return NULL
        byte += 1
    text[0] = byte
    return at


@cython.final
cdef class Matcher:
    """One pattern."""

    def __cinit__(self, bytes pattern not None, bint ignores_case):
        self.pattern = pattern
        self.ignores_case = ignores_case

    cdef bint accepts(self, const uint8_t *text, Py_ssize_t length) noexcept:
        cdef const uint8_t *at = <const uint8_t *>PyBytes_AS_STRING(self.pattern)
        cdef const uint8_t *end = at + PyBytes_GET_SIZE(self.pattern)
        cdef const uint8_t *text_end = text + length
        cdef const uint8_t *piece_end
        cdef Py_ssize_t tokens
        cdef bint is_match = False
        if length == 0:
            return at == end or (end - at == 1 and at[0] == c"*")
        at = _read_piece(at, end, &text, text_end, self.ignores_case)
        if at == NULL:
            return False
        while at < end:
            at += 1  # the star
            piece_end, tokens = at, 0
            while piece_end < end and piece_end[0] != c"*":
                if tokens == text_end - text:
                    return False
                piece_end = _read_token(piece_end, end, 0, False, &is_match)
                tokens += 1
            if piece_end == end:
                text = text_end - tokens
            while _read_piece(at, end, &text, text_end, self.ignores_case) == NULL:
                if tokens == text_end - text:
                    return False
                text += 1
            at = piece_end
        return text == text_end

    def matches(self, bytes text not None):
        return self.accepts(<const uint8_t *>PyBytes_AS_STRING(text), PyBytes_GET_SIZE(text))

    def select(self, list texts not None):
        cdef list found = []
        for text in texts:
            if self.accepts(<const uint8_t *>PyBytes_AsString(text), PyBytes_GET_SIZE(text)):
                found.append(text)
        return found
