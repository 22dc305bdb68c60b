# cython: language_level=3, boundscheck=False, wraparound=False, initializedcheck=False, cdivision=True
# cython: binding=False, always_allow_keywords=False
"""The compiled version of `packed_scores.py`, which documents the interface.

A listpack that was loaded without deep validation can be malformed. No function reads outside the listpack.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.object cimport PyObject
from libc.math cimport INFINITY, ldexp
from libc.stdint cimport int64_t, uint8_t, uint64_t
from libc.string cimport memmove

from redoubt.data.native.listpacks.listpack_codec cimport (
    DIGITS_MAX,
    PACK_HEADER_BYTES,
    content_bytes,
    decode_integer,
    decode_text,
    encode,
    encode_integer,
    is_integer,
    write_integer,
)
from redoubt.data.native.listpacks.listpack_edit cimport (
    ADDED, SAME, UPDATED, Edit, apply_edit, init_edit, set_part,
)
from redoubt.data.native.listpacks.listpack_walk cimport (
    Needle,
    count_of,
    first_of,
    init_needle,
    is_match,
    next_entry,
    past_of,
    previous_entry,
    raise_corrupt,
    search,
    seek,
    write_entry,
    write_frame,
)
from redoubt.data.native.sorted_sets.score_reply cimport (
    PAIR_FRAME_BYTES_MAX,
    compare_texts,
    put_member,
    put_range_header,
)
from redoubt.data.native.memory.scratch cimport Scratch, reserve
from redoubt.resp.wire cimport DOUBLE_BYTES_MAX, HEADER_BYTES_MAX, write_double

cdef extern from *:
    ctypedef unsigned long long uint128 "unsigned __int128"
    int __builtin_clzll(unsigned long long number)

cdef enum:
    # The entries of a member and a score are at most this much longer than the member.
    PAIR_OVERHEAD_MAX = 64

cdef double WHOLE_MAX = 1e15


cdef struct Text:
    const char *start
    Py_ssize_t length
    # The text of an integer entry.
    char digits[DIGITS_MAX + 1]


cdef struct Sortable:
    double score
    PyObject *member
    PyObject *pair


cdef inline void _read_text(Text *text, const uint8_t *entry) noexcept:
    cdef int head
    if is_integer(entry):
        text.start = text.digits
        text.length = write_integer(decode_integer(entry), text.digits)
    else:
        head = 1 if entry[0] < 0xC0 else 2 if entry[0] < 0xF0 else 5
        text.start = <const char *>entry + head
        text.length = content_bytes(entry) - head


cdef inline int _compare(const uint8_t *entry, bytes member) noexcept:
    cdef Text text
    _read_text(&text, entry)
    return compare_texts(text.start, text.length, PyBytes_AS_STRING(member), PyBytes_GET_SIZE(member))


cdef double _parse_score(const uint8_t *entry) except? -1:
    # Parse a plain decimal number with one correctly rounded division. Leave any other text to Python.
    cdef Text text
    cdef uint64_t mantissa = 0, scale = 1
    cdef bint is_negative, has_point = False
    cdef Py_ssize_t at
    cdef int shift
    cdef uint128 wide
    cdef double score
    _read_text(&text, entry)
    is_negative = text.length > 0 and text.start[0] == c"-"
    if not 2 < text.length - is_negative <= DIGITS_MAX + 1:
        return float(decode_text(entry))
    for at in range(is_negative, text.length):
        if c"0" <= text.start[at] <= c"9":
            mantissa = mantissa * 10 + (text.start[at] - c"0")
            scale *= 10 if has_point else 1
        elif text.start[at] == c"." and not has_point:
            has_point = True
        else:
            return float(decode_text(entry))
    if not has_point:
        return float(decode_text(entry))
    if mantissa <= <uint64_t>1 << 53:
        score = <double>mantissa / <double>scale
    else:
        # The quotient has more than 60 bits. Its last bit records a remainder, so it rounds correctly.
        shift = 64 + __builtin_clzll(mantissa)
        wide = <uint128>mantissa << shift
        score = ldexp(<double>((wide // scale) | (wide % scale != 0)), -shift)
    return -score if is_negative else score


cdef inline double _score_at(const uint8_t *entry) except? -1:
    # The caller has checked that the entry ends within the listpack.
    if entry[0] < 0x80:
        return entry[0]
    return <double>decode_integer(entry) if is_integer(entry) else _parse_score(entry)


cdef inline size_t _write_pair(uint8_t *target, bytes member, double score) except 0:
    cdef char text[DOUBLE_BYTES_MAX]
    cdef size_t size = write_entry(member, target)
    if -WHOLE_MAX < score < WHOLE_MAX and <double><int64_t>score == score:
        return size + encode_integer(<int64_t>score, target + size)
    return size + encode(text, write_double(text, score) - text, target + size)


cdef inline const uint8_t *_find(bytes pack, bytes member) except? NULL:
    cdef Needle needle
    init_needle(&needle, member)
    return search(&needle, first_of(pack), past_of(pack), True)


cdef inline const uint8_t *_skip_pair(const uint8_t *entry, const uint8_t *end) except NULL:
    return next_entry(next_entry(entry, end), end)


cdef inline const uint8_t *_seek_range(bytes pack, Py_ssize_t first, Py_ssize_t past) except NULL:
    # A listpack has fewer pairs than bytes. That bounds the buffers that callers size by the range.
    if not 0 <= first <= past <= PyBytes_GET_SIZE(pack):
        raise_corrupt()
    return seek(pack, 2 * first)


def score_of(bytes pack not None, bytes member not None):
    cdef const uint8_t *entry = _find(pack, member)
    if entry == NULL:
        return None
    entry = next_entry(entry, past_of(pack))
    next_entry(entry, past_of(pack))
    return _score_at(entry)


def rank_of(bytes pack not None, bytes member not None):
    cdef Needle needle
    cdef const uint8_t *entry = first_of(pack)
    cdef const uint8_t *end = past_of(pack)
    cdef Py_ssize_t rank = 0
    init_needle(&needle, member)
    while entry < end:
        if is_match(&needle, entry, end):
            return rank
        entry = _skip_pair(entry, end)
        rank += 1
    return -1


def pairs(bytes pack not None, Py_ssize_t first, Py_ssize_t past):
    cdef const uint8_t *entry = _seek_range(pack, first, past)
    cdef const uint8_t *score
    cdef const uint8_t *following
    cdef list found = []
    for _ in range(past - first):
        score = next_entry(entry, past_of(pack))
        following = next_entry(score, past_of(pack))
        found.append((decode_text(entry), _score_at(score)))
        entry = following
    return found


def scores(bytes pack not None, Py_ssize_t first, Py_ssize_t past):
    cdef const uint8_t *entry = _seek_range(pack, first, past)
    cdef const uint8_t *score
    cdef bytes result = PyBytes_FromStringAndSize(NULL, (past - first) * sizeof(double))
    cdef Py_ssize_t index
    for index in range(past - first):
        score = next_entry(entry, past_of(pack))
        entry = next_entry(score, past_of(pack))
        (<double *>PyBytes_AS_STRING(result))[index] = _score_at(score)
    return result


def reply(bytes pack not None, Py_ssize_t first, Py_ssize_t past, bint is_reversed, int scores_resp):
    cdef const uint8_t *entry = _seek_range(pack, first, past)
    cdef const uint8_t *start = entry
    cdef const uint8_t *end = entry
    cdef const uint8_t *member
    cdef const uint8_t *score
    cdef Scratch scratch
    cdef Text text
    for _ in range(past - first):
        end = _skip_pair(end, past_of(pack))
    cdef size_t size = HEADER_BYTES_MAX + (end - start) + (past - first) * sizeof(text.digits)
    owner = reserve(&scratch, size + (past - first) * PAIR_FRAME_BYTES_MAX)
    cdef char *at = put_range_header(<char *>scratch.start, past - first, scores_resp)
    for _ in range(past - first):
        if is_reversed:
            score = previous_entry(start, end)
            member = previous_entry(start, score)
            end = member
        else:
            member = entry
            score = next_entry(member, end)
            entry = next_entry(score, end)
        _read_text(&text, member)
        at = put_member(at, text.start, text.length, _score_at(score) if scores_resp else 0, scores_resp)
    return PyBytes_FromStringAndSize(<char *>scratch.start, at - <char *>scratch.start)


def reply_of_pairs(list found not None, bint is_reversed, int scores_resp):
    cdef Scratch scratch
    cdef size_t size = HEADER_BYTES_MAX
    cdef bytes member
    cdef double score
    cdef Py_ssize_t index, count = len(found)
    for member, score in found:
        size += len(member) + PAIR_FRAME_BYTES_MAX
    owner = reserve(&scratch, size)
    cdef char *at = put_range_header(<char *>scratch.start, count, scores_resp)
    for index in range(count):
        member, score = found[count - 1 - index if is_reversed else index]
        at = put_member(at, PyBytes_AS_STRING(member), len(member), score, scores_resp)
    return PyBytes_FromStringAndSize(<char *>scratch.start, at - <char *>scratch.start)


def ranks_by_score(bytes pack not None, double low, bint has_low, double high, bint has_high):
    cdef const uint8_t *entry = first_of(pack)
    cdef const uint8_t *end = past_of(pack)
    cdef const uint8_t *score_entry
    cdef Py_ssize_t first = 0, past = 0
    cdef double score
    while entry < end:
        score_entry = next_entry(entry, end)
        entry = next_entry(score_entry, end)
        score = _score_at(score_entry)
        if score > high or (score == high and not has_high):
            break
        if score < low or (score == low and not has_low):
            first += 1
        elif high == INFINITY and has_high:
            return first, count_of(pack) // 2
        past += 1
    return first, past


def ranks_by_member(bytes pack not None, bytes low, bint has_low, bytes high, bint has_high):
    cdef const uint8_t *entry = first_of(pack)
    cdef const uint8_t *end = past_of(pack)
    cdef const uint8_t *following
    cdef Py_ssize_t first = 0, past = 0
    while entry < end:
        following = _skip_pair(entry, end)
        if high is not None and _compare(entry, high) >= (1 if has_high else 0):
            break
        if first == past and low is not None and _compare(entry, low) < (0 if has_low else 1):
            first += 1
        past += 1
        entry = following
    return first, past


cdef inline int _sorts_after(const uint8_t *entry, const uint8_t *score, bytes member, double new) except -1:
    cdef double own = _score_at(score)
    return own > new or (own == new and _compare(entry, member) > 0)


cdef const uint8_t *_position_of(bytes pack, const uint8_t *entry, bytes member, double new) except NULL:
    # Return the first pair from `entry` that sorts after a new pair. Most new pairs belong at the end.
    cdef const uint8_t *end = past_of(pack)
    cdef const uint8_t *score
    cdef const uint8_t *following
    if entry == end:
        return end
    score = previous_entry(entry, end)
    if not _sorts_after(previous_entry(entry, score), score, member, new):
        return end
    while entry < end:
        score = next_entry(entry, end)
        following = next_entry(score, end)
        if _sorts_after(entry, score, member, new):
            break
        entry = following
    return entry


cdef inline bytes _edited(const Edit *edit):
    cdef bytes result = PyBytes_FromStringAndSize(NULL, edit.size)
    apply_edit(edit, <uint8_t *>PyBytes_AS_STRING(result))
    return result


def put(
    bytes pack not None, bytes member not None, double score, Py_ssize_t members_max, Py_ssize_t bytes_max
):
    cdef const uint8_t *start = <const uint8_t *>PyBytes_AS_STRING(pack)
    cdef const uint8_t *end = past_of(pack)
    cdef const uint8_t *old = _find(pack, member)
    cdef const uint8_t *old_end = end
    cdef const uint8_t *at = first_of(pack)
    cdef bint is_new = old == NULL
    cdef double old_score
    cdef Scratch pair
    cdef Edit edit
    if is_new:
        if count_of(pack) // 2 >= members_max or len(member) > bytes_max:
            return None
        old = end
    else:
        old_end = _skip_pair(old, end)
        old_score = _score_at(next_entry(old, end))
        if old_score == score:
            return <int>SAME, pack
        if old_score < score:
            at = old_end
    at = _position_of(pack, at, member, score)
    owner = reserve(&pair, len(member) + PAIR_OVERHEAD_MAX)
    cdef const uint8_t *pair_end = pair.start + _write_pair(pair.start, member, score)
    init_edit(&edit, 2 if is_new else 0)
    if at <= old:
        set_part(&edit, 0, start, at)
        set_part(&edit, 1, pair.start, pair_end)
        set_part(&edit, 2, at, old)
        set_part(&edit, 3, old_end, end + 1)
    else:
        set_part(&edit, 0, start, old)
        set_part(&edit, 1, old_end, at)
        set_part(&edit, 2, pair.start, pair_end)
        set_part(&edit, 3, at, end + 1)
    return <int>ADDED if is_new else <int>UPDATED, _edited(&edit)


cdef bytes _without(bytes pack, const uint8_t *entry, Py_ssize_t count):
    cdef const uint8_t *past = entry
    cdef Edit edit
    for _ in range(count):
        past = _skip_pair(past, past_of(pack))
    init_edit(&edit, -2 * count)
    set_part(&edit, 0, <const uint8_t *>PyBytes_AS_STRING(pack), entry)
    set_part(&edit, 1, past, past_of(pack) + 1)
    return _edited(&edit)


def remove(bytes pack not None, bytes member not None):
    cdef const uint8_t *entry = _find(pack, member)
    return pack if entry == NULL else _without(pack, entry, 1)


def cut(bytes pack not None, Py_ssize_t first, Py_ssize_t past):
    return _without(pack, _seek_range(pack, first, past), past - first)


cdef inline bint _is_before(const Sortable *one, const Sortable *other) noexcept:
    if one.score != other.score:
        return one.score < other.score
    return compare_texts(
        PyBytes_AS_STRING(<object>one.member), PyBytes_GET_SIZE(<object>one.member),
        PyBytes_AS_STRING(<object>other.member), PyBytes_GET_SIZE(<object>other.member),
    ) < 0


cdef void _merge_sort(Sortable *items, Py_ssize_t count, Sortable *spare) noexcept:
    # Most input consists of a few sorted runs, for which this takes linear time.
    cdef Py_ssize_t half = count // 2
    cdef Py_ssize_t left = 0, right = half
    if count < 2:
        return
    _merge_sort(items, half, spare)
    _merge_sort(items + half, count - half, spare)
    if _is_before(items + half - 1, items + half):
        return
    memmove(spare, items, half * sizeof(Sortable))
    while left < half:
        if right < count and _is_before(items + right, spare + left):
            items[left + right - half] = items[right]
            right += 1
        else:
            items[left + right - half] = spare[left]
            left += 1


def sorted_pairs(list found not None):
    cdef Py_ssize_t index, count = len(found)
    cdef Scratch scratch
    cdef tuple pair
    cdef bytes member
    owner = reserve(&scratch, (count + count // 2) * sizeof(Sortable))
    cdef Sortable *items = <Sortable *>scratch.start
    for index in range(count):
        pair = found[index]
        member, items[index].score = pair
        items[index].member = <PyObject *>member
        items[index].pair = <PyObject *>pair
    _merge_sort(items, count, items + count)
    return [<object>items[index].pair for index in range(count)]


def build(list ordered not None, Py_ssize_t bytes_max):
    cdef Scratch scratch
    cdef size_t size = PACK_HEADER_BYTES + 1
    cdef bytes member
    cdef double score
    for member, score in ordered:
        if len(member) > bytes_max:
            return None
        size += len(member) + PAIR_OVERHEAD_MAX
    owner = reserve(&scratch, size)
    size = PACK_HEADER_BYTES
    for member, score in ordered:
        size += _write_pair(scratch.start + size, member, score)
    write_frame(scratch.start, size + 1, 2 * len(ordered))
    return PyBytes_FromStringAndSize(<char *>scratch.start, size + 1)
