# cython: language_level=3
"""Inline functions that compare members and write them in RESP, for both encodings of a sorted set.

`scores_resp` is the protocol version of a reply with scores, or 0 for a reply without scores.
"""

from libc.string cimport memcmp, memcpy

from redoubt.resp.wire cimport put_bulk, put_double, put_header

cdef enum:
    # Everything but the text of a member: a pair's header, the member's frame and the score.
    PAIR_FRAME_BYTES_MAX = 72


cdef inline int compare_texts(
    const char *one, Py_ssize_t one_length, const char *other, Py_ssize_t other_length
) noexcept nogil:
    # Compare as `memcmp` does. A prefix sorts first.
    cdef int difference = memcmp(one, other, one_length if one_length < other_length else other_length)
    return difference if difference else (one_length > other_length) - (one_length < other_length)


cdef inline char *put_range_header(char *at, Py_ssize_t count, int scores_resp) noexcept nogil:
    return put_header(at, c"*", 2 * count if scores_resp == 2 else count)


cdef inline char *put_member(
    char *at, const char *text, Py_ssize_t length, double score, int scores_resp
) except NULL:
    if scores_resp == 3:
        memcpy(at, b"*2\r\n", 4)
        at += 4
    at = put_bulk(at, text, length)
    return put_double(at, score, scores_resp) if scores_resp else at
