"""Operations on the listpack of a small sorted set, each in one call.

The listpack holds alternating members and scores, ordered by score and then by member. A whole score is an
integer entry, and any other score is text. A range of ranks is half-open and must be within the set. No
function modifies its input.
"""

from __future__ import annotations

import struct
from typing import Final

from redoubt.data.encodings import listpack
from redoubt.data.native.listpacks import listpack_ops
from redoubt.data.native.sorted_sets.zadd_outcome import ADDED, SAME, UPDATED
from redoubt.resp.doubles import double_text
from redoubt.resp.replies import Pairs, encoded

PAIR: Final = 2
# A whole score below this magnitude is printed without an exponent.
_WHOLE_MAX: Final = 1e15


def score_of(pack: bytes, member: bytes) -> float | None:
    """Return the score of a member, or None."""
    at = listpack_ops.find(pack, member, PAIR)
    return None if at < 0 else _score_at(pack, listpack.next_entry(pack, at))


def rank_of(pack: bytes, member: bytes) -> int:
    """Return the rank of a member, or -1."""
    at = listpack_ops.find(pack, member, PAIR)
    return -1 if at < 0 else listpack.count_entries(pack, listpack.FIRST, at) // PAIR


def pairs(pack: bytes, first: int, past: int) -> list[tuple[bytes, float]]:
    """Return the members and scores of a range of ranks."""
    found: list[tuple[bytes, float]] = []
    at = listpack.at_index(pack, PAIR * first) if first < past else 0
    for _ in range(past - first):
        score_at = listpack.next_entry(pack, at)
        found.append((listpack.text_at(pack, at), _score_at(pack, score_at)))
        at = listpack.next_entry(pack, score_at)
    return found


def scores(pack: bytes, first: int, past: int) -> bytes:
    """Return the scores of a range of ranks as an array of C doubles."""
    return struct.pack(f"{past - first}d", *[score for _, score in pairs(pack, first, past)])


def reply(pack: bytes, first: int, past: int, is_reversed: bool, scores_resp: int) -> bytes:
    """Encode a range of ranks in RESP. `scores_resp` is the protocol version, or 0 to omit the scores."""
    return reply_of_pairs(pairs(pack, first, past), is_reversed, scores_resp)


def reply_of_pairs(found: list[tuple[bytes, float]], is_reversed: bool, scores_resp: int) -> bytes:
    """Encode members and scores like `reply`."""
    ordered = found[::-1] if is_reversed else found
    if not scores_resp:
        return encoded([member for member, _ in ordered], 2)
    return encoded(Pairs([item for pair in ordered for item in pair]), scores_resp)


def ranks_by_score(pack: bytes, low: float, has_low: bool, high: float, has_high: bool) -> tuple[int, int]:
    """Return the range of ranks between two scores. `has_low` and `has_high` include a bound."""
    first = past = 0
    at = listpack.FIRST
    while at < len(pack) - 1:
        score_at = listpack.next_entry(pack, at)
        score = _score_at(pack, score_at)
        if score > high or (score == high and not has_high):
            break
        first += score < low or (score == low and not has_low)
        past += 1
        at = listpack.next_entry(pack, score_at)
    return first, past


def ranks_by_member(
    pack: bytes, low: bytes | None, has_low: bool, high: bytes | None, has_high: bool
) -> tuple[int, int]:
    """Return the range of ranks between two members, if all scores are equal. None means unbounded."""
    first = past = 0
    for member in listpack_ops.texts(pack)[::PAIR]:
        if high is not None and (member > high or (member == high and not has_high)):
            break
        if first == past and low is not None and (member < low or (member == low and not has_low)):
            first += 1
        past += 1
    return first, past


def put(
    pack: bytes, member: bytes, score: float, members_max: int, bytes_max: int
) -> tuple[int, bytes] | None:
    """Set a score. Return SAME, ADDED or UPDATED and the listpack, or None if the member does not fit."""
    old = score_of(pack, member)
    if old == score:
        return SAME, pack
    if old is None and (listpack.length(pack) // PAIR >= members_max or len(member) > bytes_max):
        return None
    pack = pack if old is None else remove(pack, member)
    at = listpack.FIRST
    while at < len(pack) - 1:
        score_at = listpack.next_entry(pack, at)
        other = _score_at(pack, score_at)
        if other > score or (other == score and listpack.text_at(pack, at) > member):
            break
        at = listpack.next_entry(pack, score_at)
    added = listpack_ops.splice(pack, at, at, _encoded_pair(member, score), listpack.length(pack) + PAIR)
    return ADDED if old is None else UPDATED, added


def remove(pack: bytes, member: bytes) -> bytes:
    """Return the listpack without a member. Return the same object if the member does not exist."""
    at = listpack_ops.find(pack, member, PAIR)
    return pack if at < 0 else _without(pack, at, 1)


def cut(pack: bytes, first: int, past: int) -> bytes:
    """Return the listpack without a non-empty range of ranks."""
    return _without(pack, listpack.at_index(pack, PAIR * first), past - first)


def sorted_pairs(found: list[tuple[bytes, float]]) -> list[tuple[bytes, float]]:
    """Return distinct members in the order of a sorted set."""
    return sorted(found, key=lambda pair: (pair[1], pair[0]))


def build(ordered: list[tuple[bytes, float]], bytes_max: int) -> bytes | None:
    """Return the listpack of sorted pairs, or None if a member is longer than `bytes_max`."""
    if any(len(member) > bytes_max for member, _ in ordered):
        return None
    return listpack.assemble(b"".join([_encoded_pair(*pair) for pair in ordered]), PAIR * len(ordered))


def _without(pack: bytes, at: int, count: int) -> bytes:
    past = at
    for _ in range(PAIR * count):
        past = listpack.next_entry(pack, past)
    return listpack_ops.splice(pack, at, past, b"", listpack.length(pack) - PAIR * count)


def _encoded_pair(member: bytes, score: float) -> bytes:
    if -_WHOLE_MAX < score < _WHOLE_MAX and int(score) == score:  # Negative zero becomes 0, as in Redis.
        return listpack.encode(member) + listpack.encode_integer(int(score))
    return listpack.encode(member) + listpack.encode(double_text(score))


def _score_at(pack: bytes, at: int) -> float:
    is_integer = listpack.is_integer_at(pack, at)
    return float(listpack.integer_at(pack, at) if is_integer else listpack.text_at(pack, at))
