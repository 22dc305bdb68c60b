"""The index that orders a large sorted set by score, and then by member.

The index is a list of non-empty rows with up to ROW_MAX entries each, as in Grant Jenks's Sorted Containers.
A lookup is two binary searches: one over the rows and one within a row. An insert or a removal moves a few
KiB at most. A rank is a sum of row lengths, which a Fenwick tree provides in O(log N). Adding or removing a
row discards the tree, and the next rank outside the first and the last row rebuilds it.

An index with a lookup also finds an entry by its member, in O(1), and is then a whole sorted set. The
functions at the end of this module need such an index.

In this twin, a row is a list of scores and a list of members, and the lookup is a list of small dicts. A skip
list or a tree of Python objects would take three to five times as much memory. `score_index.pyx` packs each
row into one buffer.
"""

from __future__ import annotations

import struct
from typing import Any, Final

from redoubt.data.native.memory.gc_tracking import untracked
from redoubt.data.native.memory.object_sizes import size_of_length
from redoubt.data.native.sorted_sets.packed_scores import reply_of_pairs

# A longer row is split.
ROW_MAX: Final = 1024
# The length of the rows of an index that is built in bulk.
ROW_BUILT: Final = ROW_MAX // 2
# A shorter row is merged with the next row, if the result fills at most half a row.
ROW_MIN: Final = 64
# The measured size of an entry: a float object and two list slots at the typical fill factor.
ENTRY_BYTES: Final = 62
# The measured size of a member's slot in the lookup.
SLOT_BYTES: Final = 48
# The average bucket of the lookup is split above the first size, and merged below the second size.
BUCKET_MAX: Final = 64
BUCKET_MIN: Final = 16
SCAN_BITS: Final = 32
# Freeing members of this total size counts as freeing a row.
FREED_BYTES_PER_ROW: Final = 256 << 10


class _Lookup:
    """The score of each member, in buckets that grow by linear hashing."""

    def __init__(self) -> None:
        self.buckets: list[dict[bytes, float]] = untracked([{}])

    def depth_of(self, hashed: int) -> int:
        """Return the number of bits that select the bucket of a hash."""
        depth = (len(self.buckets) - 1).bit_length()
        return depth - (hashed % (1 << depth) | 1 << depth >> 1 >= len(self.buckets))

    def bucket_of(self, hashed: int) -> dict[bytes, float]:
        return self.buckets[hashed % (1 << self.depth_of(hashed))]

    def resize(self, count: int) -> None:
        buckets = self.buckets
        if count > BUCKET_MAX * len(buckets):
            bit = 1 << len(buckets).bit_length() - 1
            pairs = buckets[-bit].items()
            buckets[-bit] = {member: score for member, score in pairs if not hash(member) & bit}
            buckets.append({member: score for member, score in pairs if hash(member) & bit})
        elif count < BUCKET_MIN * (len(buckets) - 1):
            last = buckets.pop()
            origin = -(1 << len(buckets).bit_length() - 1)
            buckets[origin] = dict([*buckets[origin].items(), *last.items()])


class ScoreIndex:
    """A sorted sequence of (score, member) entries with access by rank."""

    def __init__(self, has_lookup: bool = False) -> None:
        self.scores: list[list[float]] = []
        self.members: list[list[bytes]] = []
        self.count = 0
        self.lookup = _Lookup() if has_lookup else None
        self._member_bytes = 0
        # The Fenwick tree over the row lengths, or empty if the rows have changed.
        self._subtotals: list[int] = []

    def __len__(self) -> int:
        return self.count

    def record_added(self, score: float, member: bytes) -> None:
        self._member_bytes += size_of_length(len(member))
        if self.lookup is not None:
            self.lookup.bucket_of(hash(member))[member] = score
            self.lookup.resize(self.count)

    def _record_removed(self, member: bytes) -> None:
        self._member_bytes -= size_of_length(len(member))
        if self.lookup is not None:
            self.lookup.bucket_of(hash(member)).pop(member, None)
            self.lookup.resize(self.count)

    def add(self, score: float, member: bytes) -> None:
        """Insert an entry. Equal entries become neighbors."""
        self.record_added(score, member)
        if not self.scores:
            self.count = 1
            self.scores.append([score])
            self.members.append([member])
            return
        row = min(self._row_of(score, member), len(self.scores) - 1)
        scores = self.scores[row]
        position = self._position_in(row, score, member)
        self._count_entries(row, 1)
        scores.insert(position, score)
        self.members[row].insert(position, member)
        if len(scores) > ROW_MAX:
            self._split_row(row)

    def remove(self, score: float, member: bytes) -> None:
        """Remove an existing entry."""
        row = self._row_of(score, member)
        position = self._position_in(row, score, member)
        assert self.members[row][position] == member
        del self.scores[row][position]
        del self.members[row][position]
        self._count_entries(row, -1)
        self._merge_if_short(row)
        self._record_removed(member)

    def move(self, old: float, score: float, member: bytes) -> None:
        """Change the score of an existing entry."""
        self.remove(old, member)
        self.add(score, member)

    def cut(self, first: int, past: int) -> list[tuple[bytes, float]]:
        """Remove and return the entries from rank `first` up to `past`. The range must be within the
        index.
        """
        pairs = self.pairs(first, past)
        left = past - first
        while left > 0:
            row, position = self._locate(first)
            taken = min(left, len(self.scores[row]) - position)
            del self.scores[row][position : position + taken]
            del self.members[row][position : position + taken]
            self._count_entries(row, -taken)
            left -= taken
            self._merge_if_short(row)
        for member, _ in pairs:
            self._record_removed(member)
        return pairs

    def pop(self, is_lowest: bool) -> tuple[bytes, float]:
        """Remove and return the first or the last entry. The index must not be empty."""
        rank = 0 if is_lowest else self.count - 1
        return self.cut(rank, rank + 1)[0]

    def move_rows(self, first: int, count: int) -> bool:
        """Move the blocks of `count` rows out of closed slabs. Return whether more rows follow."""
        return False

    def free_rows(self, rows: int) -> bool:
        """Free some rows of a discarded index, and return whether any rows remain."""
        left_bytes = rows * FREED_BYTES_PER_ROW
        for _ in range(min(rows, len(self.scores))):
            while self.members[-1]:
                if left_bytes < 0:
                    return True
                member = self.members[-1].pop()
                left_bytes -= len(member)
                self._record_removed(member)
            del self.scores[-1], self.members[-1]
        return len(self.scores) > 0

    def row_lengths(self) -> list[int]:
        """Return the number of entries in each row."""
        return [len(scores) for scores in self.scores]

    def rank_of(self, score: float, member: bytes) -> int:
        """Return the number of entries that sort before this entry, which need not exist."""
        row = self._row_of(score, member)
        if row == len(self.scores):
            return self.count
        return self._rank_of_row(row) + self._position_in(row, score, member)

    def ranks_by_score(self, low: float, has_low: bool, high: float, has_high: bool) -> tuple[int, int]:
        """Return the range of ranks between two scores. `has_low` and `has_high` include a bound."""
        return self._rank_of_score(low, not has_low), self._rank_of_score(high, has_high)

    def _rank_of_score(self, score: float, is_behind: bool) -> int:
        """Return the number of entries with a lower score. With `is_behind`, also count equal scores."""
        low, past = 0, len(self.scores)
        while low < past:
            middle = (low + past) >> 1
            row = self.scores[middle]
            last = row[len(row) - 1]
            if last < score or (is_behind and last == score):
                low = middle + 1
            else:
                past = middle
        if low == len(self.scores):
            return self.count
        number = low
        scores = self.scores[number]
        low, past = 0, len(scores)
        while low < past:
            middle = (low + past) >> 1
            other = scores[middle]
            if other < score or (is_behind and other == score):
                low = middle + 1
            else:
                past = middle
        return self._rank_of_row(number) + low

    def at(self, rank: int) -> tuple[bytes, float]:
        """Return the member and the score at an existing rank."""
        row, position = self._locate(rank)
        return self.members[row][position], self.scores[row][position]

    def pairs(self, first: int, past: int) -> list[tuple[bytes, float]]:
        """Return the entries from rank `first` up to `past`. The range must be within the index."""
        found: list[tuple[bytes, float]] = []
        if first >= past:
            return found
        row, position = self._locate(first)
        wanted = past - first
        while wanted > 0:
            scores = self.scores[row]
            members = self.members[row]
            end = min(len(scores), position + wanted)
            wanted -= end - position
            while position < end:
                found.append((members[position], scores[position]))
                position += 1
            position = 0
            row += 1
        return found

    def score_array(self, first: int, past: int) -> bytes:
        """Return the scores of a range of ranks as an array of C doubles."""
        return struct.pack(f"{past - first}d", *[score for _, score in self.pairs(first, past)])

    def reply(self, first: int, past: int, is_reversed: bool, scores_resp: int) -> bytes:
        """Encode a range of ranks in RESP. `scores_resp` is the protocol version, or 0 to omit the scores."""
        return reply_of_pairs(self.pairs(first, past), is_reversed, scores_resp)

    def size_bytes(self) -> int:
        """Return the memory of the index and its members."""
        return (ENTRY_BYTES + (0 if self.lookup is None else SLOT_BYTES)) * self.count + self._member_bytes

    def _row_of(self, score: float, member: bytes) -> int:
        """Return the first row whose last entry does not sort before this entry, or the number of rows."""
        low, past = 0, len(self.scores)
        while low < past:
            middle = (low + past) >> 1
            row = self.scores[middle]
            last = row[len(row) - 1]
            if last < score or (last == score and self.members[middle][-1] < member):
                low = middle + 1
            else:
                past = middle
        return low

    def _position_in(self, row: int, score: float, member: bytes) -> int:
        """Return the number of entries in a row that sort before this entry."""
        scores = self.scores[row]
        low, past = 0, len(scores)
        while low < past:
            middle = (low + past) >> 1
            other = scores[middle]
            if other < score or (other == score and self.members[row][middle] < member):
                low = middle + 1
            else:
                past = middle
        return low

    def _summed_rows(self) -> list[int]:
        """Return the Fenwick tree. Node n covers the n & -n rows that end with row n, counted from 1."""
        if not self._subtotals:
            self._subtotals = subtotals = [0, *map(len, self.scores)]
            for node in range(1, len(subtotals)):
                if node + (node & -node) < len(subtotals):
                    subtotals[node + (node & -node)] += subtotals[node]
        return self._subtotals

    def _count_entries(self, row: int, added: int) -> None:
        """Record that a row has gained or lost entries."""
        self.count += added
        node = row + 1
        while node < len(self._subtotals):
            self._subtotals[node] += added
            node += node & -node

    def _rank_of_row(self, row: int) -> int:
        """Return the number of entries in all earlier rows."""
        if row == len(self.scores) - 1:
            return self.count - len(self.scores[row])
        rank = 0
        while row:
            rank += self._summed_rows()[row]
            row &= row - 1
        return rank

    def _locate(self, rank: int) -> tuple[int, int]:
        """Return the row and the position within that row for an existing rank."""
        if rank < len(self.scores[0]):
            return 0, rank
        before_last = self.count - len(self.scores[-1])
        if rank >= before_last:
            return len(self.scores) - 1, rank - before_last
        subtotals = self._summed_rows()
        row, step = 0, 1 << len(subtotals).bit_length()
        while step:
            if row + step < len(subtotals) and subtotals[row + step] <= rank:
                row += step
                rank -= subtotals[row]
            step >>= 1
        return row, rank

    def _split_row(self, row: int) -> None:
        """Split a row. The last row splits near its end, so that appends leave nearly full rows."""
        size = len(self.scores[row])
        self._subtotals = []
        half = size - ROW_MIN if row == len(self.scores) - 1 else size // 2
        self.scores.insert(row + 1, self.scores[row][half:])
        self.members.insert(row + 1, self.members[row][half:])
        # Slicing makes copies without the spare capacity of the original lists.
        self.scores[row] = self.scores[row][:half]
        self.members[row] = self.members[row][:half]

    def _merge_if_short(self, row: int) -> None:
        """Delete an empty row, or merge a short row with the next row."""
        size = len(self.scores[row])
        if size == 0:
            self._subtotals = []
            del self.scores[row]
            del self.members[row]
        elif (
            size < ROW_MIN and row + 1 < len(self.scores) and size + len(self.scores[row + 1]) <= ROW_MAX // 2
        ):
            self._subtotals = []
            self.scores[row].extend(self.scores[row + 1])
            self.members[row].extend(self.members[row + 1])
            del self.scores[row + 1]
            del self.members[row + 1]


class ScoreIndexBuilder:
    """Builds an index with a lookup from entries in descending order, as RDB files store them.

    Each entry is appended, which avoids the search and the move of `ScoreIndex.add`. Entries in any other
    order are accepted too.
    """

    def __init__(self) -> None:
        # A member that was given twice, and added once. The kernel notices a repetition up to one row later.
        self.duplicate: bytes | None = None
        # While the entries descend, the rows of the index are in reverse order.
        self._index = ScoreIndex(True)
        self._is_descending = True

    def extend(self, pairs: list[tuple[bytes, float]]) -> None:
        """Add the next entries."""
        index = self._index
        for member, score in pairs:
            if index.count and (score, member) > (index.scores[-1][0], index.members[-1][0]):
                self.finish()
            if score_of(index, member) is not None:
                self.duplicate = member
            elif self._is_descending:
                self._prepend(score, member)
            else:
                index.add(score, member)

    def extend_flat(self, items: list[Any]) -> None:
        """Add alternating members and scores."""
        self.extend(list(zip(items[::2], items[1::2], strict=True)))

    def finish(self) -> ScoreIndex:
        """Return the finished index."""
        if self._is_descending:
            self._is_descending = False
            self._index.scores.reverse()
            self._index.members.reverse()
        return self._index

    def _prepend(self, score: float, member: bytes) -> None:
        index = self._index
        if index.count % ROW_BUILT == 0:
            index.scores.append([])
            index.members.append([])
        index.scores[-1].insert(0, score)
        index.members[-1].insert(0, member)
        index.count += 1
        index.record_added(score, member)


def score_of(index: ScoreIndex, member: bytes) -> float | None:
    """Return the score of a member, or None."""
    assert index.lookup is not None, "the index has no lookup"
    return index.lookup.bucket_of(hash(member)).get(member)


def rank_of_member(index: ScoreIndex, member: bytes) -> int:
    """Return the rank of a member, or -1."""
    score = score_of(index, member)
    return -1 if score is None else index.rank_of(score, member)


def put_member(index: ScoreIndex, member: bytes, score: float) -> float | None:
    """Set the score of a member. Return its previous score, or None."""
    old = score_of(index, member)
    if old is None:
        index.add(score, member)
    elif old != score:
        index.move(old, score, member)
    return old


def discard_member(index: ScoreIndex, member: bytes) -> float | None:
    """Remove a member. Return its score, or None."""
    old = score_of(index, member)
    if old is not None:
        index.remove(old, member)
    return old


def prefetch_members(index: ScoreIndex, commands: list[list[bytes]]) -> None:
    """Prefetch the entry for the last argument of each command. This twin does nothing."""


def scan_members(index: ScoreIndex, cursor: int, count: int) -> tuple[int, list[tuple[bytes, float]]]:
    """Return the next cursor (0 at the end) and about `count` entries.

    The cursor is a position in the order of the bit-reversed hashes, as in `redoubt.data.storage.hash_table`.
    """
    assert index.lookup is not None, "the index has no lookup"
    found: list[tuple[bytes, float]] = []
    while cursor < 1 << SCAN_BITS:
        hashed, previous = _reversed_bits(cursor), -1
        bucket = index.lookup.bucket_of(hashed)
        for position, member in sorted((_reversed_bits(hash(member)), member) for member in bucket):
            if position >= cursor:
                if len(found) >= max(count, 1) and position != previous:
                    return position, found
                found.append((member, bucket[member]))
                previous = position
        cursor = (cursor | (1 << SCAN_BITS - index.lookup.depth_of(hashed)) - 1) + 1
    return 0, found


def _reversed_bits(hashed: int) -> int:
    return int(f"{hashed % (1 << SCAN_BITS):032b}"[::-1], 2)
