"""The sorted set type: a listpack while small, and a score index once large.

Within zset-max-listpack-entries and zset-max-listpack-value, one listpack holds alternating members and
scores, ordered by score and then by member. A larger set is a `ScoreIndex` with a lookup
(`redoubt.data.native.sorted_sets.score_index`), and never converts back.

Source: Redis `src/t_zset.c`.
"""

from __future__ import annotations

from random import Random
from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.data.encodings import listpack
from redoubt.data.encodings.listpack import EMPTY
from redoubt.data.native.listpacks import listpack_ops
from redoubt.data.native.sorted_sets import packed_scores
from redoubt.data.native.sorted_sets.score_index import (
    ScoreIndex,
    ScoreIndexBuilder,
    discard_member,
    put_member,
    rank_of_member,
    scan_members,
    score_of,
)
from redoubt.data.native.sorted_sets.zadd_outcome import ADDED, SAME, UPDATED
from redoubt.data.storage.hash_table import SCAN_POSITIONS
from redoubt.data.storage.limits import Limits
from redoubt.data.types.digest import DIGESTED_AT_ONCE, OBJECT_SORTED_SET, Digest
from redoubt.data.types.element_table import ELEMENTS_AT_ONCE
from redoubt.data.types.rank_view import RankView
from redoubt.data.types.value import (
    INLINE_MAX,
    INLINE_SORTED_SET,
    NOT_INLINE,
    STRUCTURE_BYTES,
    SnapshotView,
    Structure,
    size_of_packed,
)

PAIR: Final = 2

# Bound once, because compiled code would otherwise look up a kernel's attribute on every call.
sorted_pairs: Final = packed_scores.sorted_pairs
_packed_build: Final = packed_scores.build
_packed_cut: Final = packed_scores.cut
_packed_member_ranks: Final = packed_scores.ranks_by_member
_packed_pairs: Final = packed_scores.pairs
_packed_put: Final = packed_scores.put
_packed_rank: Final = packed_scores.rank_of
_packed_ranks: Final = packed_scores.ranks_by_score
_packed_remove: Final = packed_scores.remove
_packed_reply: Final = packed_scores.reply
_packed_score: Final = packed_scores.score_of
_index_at: Final = ScoreIndex.at
_index_bytes: Final = ScoreIndex.size_bytes
_index_put: Final = put_member
_index_score: Final = score_of
_index_pop: Final = ScoreIndex.pop
_index_rank: Final = rank_of_member
_index_ranks: Final = ScoreIndex.ranks_by_score
_index_remove: Final = discard_member
_index_reply: Final = ScoreIndex.reply


@mypyc_attr(acyclic=True)
class Bound:
    """An inclusive or exclusive end of a score range or a lexicographic range."""

    def __init__(self, score: float, member: bytes, is_included: bool) -> None:
        self.score = score
        self.member = member
        self.is_included = is_included


@mypyc_attr(acyclic=True)
class SortedSet(Structure):
    """A set of members ordered by score."""

    def __init__(self, packed: bytes = EMPTY) -> None:
        # Used only while `score_index` is None.
        self.packed = packed
        self.score_index: ScoreIndex | None = None
        # Live snapshot views, which are notified of every added and removed entry.
        self.views: list[RankView] | None = None

    def type_name(self) -> bytes:
        return b"zset"

    def encoding_name(self) -> bytes:
        return b"listpack" if self.score_index is None else b"skiplist"

    def size_bytes(self) -> int:
        if self.score_index is None:
            return size_of_packed(len(self.packed))
        return STRUCTURE_BYTES + _index_bytes(self.score_index)

    def inline_kind(self) -> int:
        return (
            INLINE_SORTED_SET if self.score_index is None and len(self.packed) <= INLINE_MAX else NOT_INLINE
        )

    def inline_content(self) -> bytes:
        return self.packed

    def copy(self) -> SortedSet:
        if self.score_index is None:
            return SortedSet(self.packed)
        builder = ScoreIndexBuilder()
        for past in range(self.count(), 0, -ELEMENTS_AT_ONCE):
            builder.extend(self.slice(max(past - ELEMENTS_AT_ONCE, 0), past)[::-1])
        return indexed_set(builder.finish())

    def count(self) -> int:
        """Return the number of members."""
        return listpack.length(self.packed) // PAIR if self.score_index is None else len(self.score_index)

    def free_some(self, pieces: int) -> bool:
        return self.score_index is not None and self.score_index.free_rows(pieces)

    def add_to_digest(self, digest: Digest) -> None:
        digest.mix_type(OBJECT_SORTED_SET)
        for first in range(0, self.count(), DIGESTED_AT_ONCE):
            for member, score in self.slice(first, min(first + DIGESTED_AT_ONCE, self.count())):
                pair = Digest()
                pair.mix(member)
                pair.mix(b"%.17g" % score)
                digest.add(pair.content())

    def snapshot_view(self) -> SnapshotView:
        if self.score_index is None:
            return SnapshotView(self.copy())
        view = RankView(self, self.score_index)
        self.views = [*(self.views or []), view]
        return view

    def open_views(self) -> list[SnapshotView]:
        return list(self.views or [])

    def close_view(self, view: SnapshotView) -> None:
        self.views = [other for other in self.views or [] if other is not view] or None

    # Members.

    def has(self, member: bytes) -> bool:
        return self.find_score(member) is not None

    def score_of(self, member: bytes) -> float:
        """Return the score of a member, which must exist."""
        score = self.find_score(member)
        assert score is not None
        return score

    def find_score(self, member: bytes) -> float | None:
        """Return the score of a member, or None."""
        if self.score_index is not None:
            return _index_score(self.score_index, member)
        return _packed_score(self.packed, member)

    def put(self, member: bytes, score: float, limits: Limits) -> int:
        """Set the score of a member. Return SAME, ADDED or UPDATED."""
        if self.score_index is None:
            done = _packed_put(self.packed, member, score, limits.zset_members, limits.zset_bytes)
            if done is not None:
                outcome, self.packed = done
                return outcome
            self.unpack()
        assert self.score_index is not None
        old = _index_put(self.score_index, member, score)
        if old is not None:
            if old == score:
                return SAME
            self._notify_removed(member, old)
        if self.views is not None:
            for view in self.views:
                view.added(member, score)
        return ADDED if old is None else UPDATED

    def remove(self, member: bytes) -> bool:
        """Remove a member and return whether it existed."""
        if self.score_index is None:
            before = self.packed
            self.packed = _packed_remove(before, member)
            return self.packed is not before
        old = _index_remove(self.score_index, member)
        if old is not None:
            self._notify_removed(member, old)
        return old is not None

    def _notify_removed(self, member: bytes, score: float) -> None:
        if self.views is not None:
            for view in self.views:
                view.removed(member, score)

    def remove_ranks(self, first: int, past: int) -> None:
        """Remove the ranks [first, past), which must be within the set and not empty."""
        if self.score_index is None:
            self.packed = _packed_cut(self.packed, first, past)
            return
        while past > first:
            start = max(first, past - ELEMENTS_AT_ONCE)
            for member, score in self.score_index.cut(start, past):
                self._notify_removed(member, score)
            past = start

    def pop(self, is_lowest: bool) -> tuple[bytes, float]:
        """Remove and return the member with the lowest or highest score. The set must not be empty."""
        if self.score_index is None:
            rank = 0 if is_lowest else self.count() - 1
            pair = self.at(rank)
            self.remove_ranks(rank, rank + 1)
            return pair
        pair = _index_pop(self.score_index, is_lowest)
        self._notify_removed(pair[0], pair[1])
        return pair

    def members(self) -> list[bytes]:
        """Return all members in score order."""
        return [member for member, _ in self.slice(0, self.count())]

    def random_pair(self, random: Random) -> tuple[bytes, float]:
        """Return a uniformly random member and its score. The set must not be empty."""
        return self.at(int(random.random() * self.count()))

    def scan(self, cursor: int, count: int) -> tuple[int, list[tuple[bytes, float]]]:
        """Return the next cursor (0 at the end) and a batch of pairs. A listpack is returned whole."""
        if self.score_index is None:
            return 0, self.slice(0, self.count())
        return scan_members(self.score_index, cursor % SCAN_POSITIONS, min(count, SCAN_POSITIONS))

    # Ranks, in ascending score order.

    def at(self, rank: int) -> tuple[bytes, float]:
        """Return member and score at a rank, which must exist."""
        if self.score_index is not None:
            return _index_at(self.score_index, rank)
        return _packed_pairs(self.packed, rank, rank + 1)[0]

    def rank_of(self, member: bytes) -> int:
        """Return the rank of a member, or -1."""
        if self.score_index is None:
            return _packed_rank(self.packed, member)
        return _index_rank(self.score_index, member)

    def slice(self, first: int, past: int) -> list[tuple[bytes, float]]:
        """Return the members and scores of the ranks [first, past), which must be within the set."""
        if self.score_index is not None:
            return self.score_index.pairs(first, past)
        return _packed_pairs(self.packed, first, past)

    def scores(self, first: int, past: int) -> bytes:
        """Return the scores of the ranks [first, past) as an array of C doubles."""
        if self.score_index is not None:
            return self.score_index.score_array(first, past)
        return packed_scores.scores(self.packed, first, past)

    def reply(self, first: int, past: int, is_reversed: bool, scores_resp: int) -> bytes:
        """Encode the ranks [first, past) in RESP. `scores_resp` is the protocol, or 0 to omit scores."""
        if self.score_index is not None:
            return _index_reply(self.score_index, first, past, is_reversed, scores_resp)
        return _packed_reply(self.packed, first, past, is_reversed, scores_resp)

    def ranks_by_score(self, low: Bound, high: Bound) -> tuple[int, int]:
        """Return the half-open range of ranks between two scores."""
        if self.score_index is not None:
            ranks = _index_ranks(self.score_index, low.score, low.is_included, high.score, high.is_included)
        else:
            ranks = _packed_ranks(self.packed, low.score, low.is_included, high.score, high.is_included)
        return ranks if ranks[0] < ranks[1] else (0, 0)

    def ranks_by_member(self, low: Bound | None, high: Bound | None) -> tuple[int, int]:
        """Return the half-open range of ranks between two members. None means unbounded.

        As in Redis, the result is meaningful only if all scores are equal.
        """
        if self.score_index is None:
            first, past = _packed_member_ranks(
                self.packed,
                None if low is None else low.member,
                low is not None and low.is_included,
                None if high is None else high.member,
                high is not None and high.is_included,
            )
        else:
            first = 0 if low is None else self._rank_of_bound(low, not low.is_included)
            past = self.count() if high is None else self._rank_of_bound(high, high.is_included)
        return (first, past) if first < past else (0, 0)

    def _rank_of_bound(self, bound: Bound, is_behind: bool) -> int:
        """Count the members before a bound, by binary search over the ranks."""
        low = 0
        past = self.count()
        while low < past:
            middle = (low + past) >> 1
            member = self.at(middle)[0]
            if member < bound.member or (is_behind and member == bound.member):
                low = middle + 1
            else:
                past = middle
        return low

    # Encodings.

    def unpack(self) -> None:
        """Convert the set to a score index. Idempotent."""
        if self.score_index is None:
            self.score_index = _index_of(self.slice(0, self.count()))
            self.packed = EMPTY


def indexed_set(index: ScoreIndex) -> SortedSet:
    """Return the sorted set of an index that has a lookup."""
    made = SortedSet()
    made.score_index = index
    return made


def _index_of(ordered: list[tuple[bytes, float]]) -> ScoreIndex:
    builder = ScoreIndexBuilder()
    builder.extend(ordered[::-1])
    return builder.finish()


def sorted_set_of(pairs: list[tuple[bytes, float]], limits: Limits) -> SortedSet:
    """Build a sorted set from distinct members, directly in its final encoding.

    Starting with a listpack would lose the sign of a negative zero score.
    """
    ordered = sorted_pairs(pairs)
    packed = _packed_build(ordered, limits.zset_bytes) if len(ordered) <= limits.zset_members else None
    return indexed_set(_index_of(ordered)) if packed is None else SortedSet(packed)


def is_valid_sorted_set(packed: bytes, is_deep: bool = True) -> bool:
    """Return whether an untrusted listpack is a valid sorted set: ordered, without NaN or duplicates.

    Without `is_deep`, check only the header and the number of entries.
    """
    if not is_deep and listpack.is_framed(packed):
        count = listpack.length(packed)
        return count > 0 and count % PAIR == 0
    if not listpack.is_valid(packed):
        return False
    words = listpack_ops.texts(packed)
    if not words or len(words) % PAIR or len(frozenset(words[::PAIR])) * PAIR != len(words):
        return False
    before = (float("-inf"), b"")
    for position in range(0, len(words), PAIR):
        try:
            score = float(words[position + 1])
        except ValueError:
            return False
        if score != score or (score, words[position]) < before:
            return False
        before = (score, words[position])
    return True
