"""The sorted set type: a listpack while small, and a hash table with a score index once large.

Within zset-max-listpack-entries and zset-max-listpack-value, one listpack holds alternating members and
scores, ordered by score and then by member. In a larger set, an `ElementTable` maps members to scores, and
`redoubt.data.native.sorted_sets.score_index` orders the members. A large set never converts back.

Source: Redis `src/t_zset.c`.
"""

from __future__ import annotations

from random import Random
from typing import Final

from mypy_extensions import mypyc_attr

from redoubt.data.encodings import listpack
from redoubt.data.encodings.listpack import EMPTY
from redoubt.data.native.buckets.prefetch import PREFETCH_MIN_TABLE_KEYS, prefetch_keys
from redoubt.data.native.listpacks import listpack_ops
from redoubt.data.native.sorted_sets import packed_scores
from redoubt.data.native.sorted_sets.score_index import ScoreIndex, ScoreIndexBuilder
from redoubt.data.native.sorted_sets.zadd_outcome import ADDED, SAME, UPDATED
from redoubt.data.storage.hash_table import RESERVED_AT_ONCE, Table
from redoubt.data.storage.limits import Limits
from redoubt.data.storage.sizes import size_of_bytes
from redoubt.data.types.digest import DIGESTED_AT_ONCE, OBJECT_SORTED_SET, Digest
from redoubt.data.types.element_table import ELEMENTS_AT_ONCE, ElementTable
from redoubt.data.types.rank_view import RankView
from redoubt.data.types.value import INLINE_MAX, INLINE_SORTED_SET, STRUCTURE_BYTES, SnapshotView, Structure

PAIR: Final = 2
# Pops usually come in series, so prefetch the table entries of this many members at once.
POPS_FETCHED: Final = 16

# A member follows its score, so it is usually the last argument.
LAST_ARGUMENT: Final = -1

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
_index_add: Final = ScoreIndex.add
_index_at: Final = ScoreIndex.at
_index_bytes: Final = ScoreIndex.size_bytes
_index_move: Final = ScoreIndex.move
_index_pop: Final = ScoreIndex.pop
_index_rank: Final = ScoreIndex.rank_of
_index_ranks: Final = ScoreIndex.ranks_by_score
_index_remove: Final = ScoreIndex.remove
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
        # Used only while `table` is None.
        self.packed = packed
        self.table: ElementTable | None = None
        self.score_index: ScoreIndex | None = None
        self.pops = 0
        # Live snapshot views, which are notified of every added and removed entry.
        self.views: list[RankView] | None = None

    def type_name(self) -> bytes:
        return b"zset"

    def encoding_name(self) -> bytes:
        return b"listpack" if self.table is None else b"skiplist"

    def size_bytes(self) -> int:
        if self.table is None:
            length = len(self.packed)
            return 1 + length if length <= INLINE_MAX else STRUCTURE_BYTES + size_of_bytes(self.packed)
        assert self.score_index is not None
        return STRUCTURE_BYTES + self.table.size_bytes() + _index_bytes(self.score_index)

    def inlined(self) -> bytes:
        if self.table is None and len(self.packed) <= INLINE_MAX:
            return INLINE_SORTED_SET + self.packed
        return b""

    def copy(self) -> SortedSet:
        clone = SortedSet(self.packed)
        if self.table is not None and self.score_index is not None:
            count = self.score_index.count
            clone.table = self.table.copy()
            clone.score_index = ScoreIndex()
            for first in range(0, count, ELEMENTS_AT_ONCE):
                for member, score in self.slice(first, min(first + ELEMENTS_AT_ONCE, count)):
                    _index_add(clone.score_index, score, member)
        return clone

    def count(self) -> int:
        """Return the number of members."""
        return listpack.length(self.packed) // PAIR if self.table is None else self.table.key_count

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

    def element_table(self) -> Table | None:
        return self.table

    def element_argument(self) -> int:
        return LAST_ARGUMENT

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
        if self.table is not None:
            return self.table.score(member)
        return _packed_score(self.packed, member)

    def put(self, member: bytes, score: float, limits: Limits) -> int:
        """Set the score of a member. Return SAME, ADDED or UPDATED."""
        if self.table is None:
            done = _packed_put(self.packed, member, score, limits.zset_members, limits.zset_bytes)
            if done is not None:
                outcome, self.packed = done
                return outcome
            self.unpack()
        assert self.table is not None
        return self._put_in_table(member, score, self.table.score(member))

    def replace(self, member: bytes, score: float, old: float | None, limits: Limits) -> int:
        """Like `put`, for a caller that has the result of `find_score`."""
        if self.table is None:
            return self.put(member, score, limits)
        return self._put_in_table(member, score, old)

    def _put_in_table(self, member: bytes, score: float, old: float | None) -> int:
        table, score_index = self.table, self.score_index
        assert table is not None and score_index is not None
        if old is None:
            _index_add(score_index, score, member)
        elif old == score:
            return SAME
        else:
            _index_move(score_index, old, score, member)
            self._notify_removed(member, old)
        table.put(member, score)
        if self.views is not None:
            for view in self.views:
                view.added(member, score)
        return ADDED if old is None else UPDATED

    def remove(self, member: bytes) -> bool:
        """Remove a member and return whether it existed."""
        if self.table is None:
            before = self.packed
            self.packed = _packed_remove(before, member)
            return self.packed is not before
        old = self.table.score(member)
        if old is None:
            return False
        assert self.score_index is not None
        _index_remove(self.score_index, old, member)
        self._notify_removed(member, old)
        return self.table.remove(member)

    def _notify_removed(self, member: bytes, score: float) -> None:
        if self.views is not None:
            for view in self.views:
                view.removed(member, score)

    def remove_ranks(self, first: int, past: int) -> None:
        """Remove the ranks [first, past), which must be within the set and not empty."""
        if self.score_index is None or self.table is None:
            self.packed = _packed_cut(self.packed, first, past)
            return
        while past > first:
            start = max(first, past - ELEMENTS_AT_ONCE)
            for member, score in self.score_index.cut(start, past):
                self.table.remove(member)
                self._notify_removed(member, score)
            past = start

    def pop(self, is_lowest: bool) -> tuple[bytes, float]:
        """Remove and return the member with the lowest or highest score. The set must not be empty."""
        table, score_index = self.table, self.score_index
        if table is None or score_index is None:
            rank = 0 if is_lowest else self.count() - 1
            pair = self.at(rank)
            self.remove_ranks(rank, rank + 1)
            return pair
        self.pops += 1
        if self.pops % POPS_FETCHED == 0 and table.key_count >= PREFETCH_MIN_TABLE_KEYS:
            prefetch_keys([table], score_index.peek_members(POPS_FETCHED, is_lowest), 0, 1)
        pair = _index_pop(score_index, is_lowest)
        table.remove(pair[0])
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
        if self.table is None:
            return 0, self.slice(0, self.count())
        cursor, members = self.table.scan_some(cursor, count)
        return cursor, [(member, self.score_of(member)) for member in members]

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
        score = self.find_score(member)
        return -1 if score is None else _index_rank(self.score_index, score, member)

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
        """Convert the set to a table with a score index. Idempotent."""
        if self.table is not None:
            return
        self.fill_table(self.slice(0, self.count()))

    def fill_table(self, ordered: list[tuple[bytes, float]]) -> None:
        """Replace the listpack with a table and a score index of sorted pairs."""
        table = ElementTable(is_indexed=True)
        table.fill_scores(ordered)
        score_index = ScoreIndex()
        score_index.build(ordered)
        self.table = table
        self.score_index = score_index
        self.packed = EMPTY


class SortedSetBuilder:
    """Builds a large sorted set while loading. It is fastest for descending scores, as Redis writes them."""

    def __init__(self, count: int) -> None:
        self._table = ElementTable(is_indexed=True)
        self._count = count
        self._entries = ScoreIndexBuilder()

    def add(self, member: bytes, score: float) -> bool:
        """Add a member and return whether it is new."""
        self._table.expect(self._count - self._table.key_count)
        self._entries.add(score, member)
        return self._table.put(member, score)

    def batch_count(self) -> int:
        """Return how many members may follow before the table must reserve buckets again."""
        added = self._table.key_count
        return min(self._count - added, RESERVED_AT_ONCE - added % RESERVED_AT_ONCE)

    def add_short(self, pairs: list[tuple[bytes, float]]) -> int:
        """Add a batch of members of under 64 bytes. Return their number up to the first duplicate."""
        self._table.expect(self._count - self._table.key_count)
        self._entries.extend(pairs)
        return self._table.add_short_scores(pairs)

    def finish(self) -> SortedSet:
        """Return the finished sorted set. Do not call `add` afterwards."""
        made = SortedSet()
        made.table = self._table
        made.score_index = self._entries.finish()
        return made


def sorted_set_of(pairs: list[tuple[bytes, float]], limits: Limits) -> SortedSet:
    """Build a sorted set from distinct members, directly in its final encoding.

    Starting with a listpack would lose the sign of a negative zero score.
    """
    ordered = sorted_pairs(pairs)
    packed = _packed_build(ordered, limits.zset_bytes) if len(ordered) <= limits.zset_members else None
    if packed is not None:
        return SortedSet(packed)
    made = SortedSet()
    made.fill_table(ordered)
    return made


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
