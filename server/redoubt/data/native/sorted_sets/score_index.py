"""The index that orders a large sorted set by score, and then by member.

The index is a list of non-empty rows with up to ROW_MAX entries each, as in Grant Jenks's Sorted Containers.
A lookup is two binary searches: one over the rows and one within a row. An insert or a removal moves a few
KiB at most. A rank is a sum of row lengths, which a Fenwick tree provides in O(log N). Adding or removing a
row discards the tree, and the next rank outside the first and the last row rebuilds it.

In this twin, a row is a list of scores and a list of members. An entry costs one float and two list slots,
and shares the member with the set's hash table. A skip list or a tree of Python objects would take three to
five times as much memory. `score_index.pyx` packs each row into one buffer.
"""

from __future__ import annotations

import struct
from typing import Any, Final

from redoubt.data.native.sorted_sets.packed_scores import reply_of_pairs

# A longer row is split.
ROW_MAX: Final = 1024
# The length of the rows of an index that is built in bulk.
ROW_BUILT: Final = ROW_MAX // 2
# A shorter row is merged with the next row, if the result fills at most half a row.
ROW_MIN: Final = 64
# The measured size of an entry: a float object and two list slots at the typical fill factor.
ENTRY_BYTES: Final = 62
# The kernel copies members up to this length, and shares longer members with the hash table.
COPIED_MAX: Final = 64


class ScoreIndex:
    """A sorted sequence of (score, member) entries with access by rank."""

    def __init__(self) -> None:
        self.scores: list[list[float]] = []
        self.members: list[list[bytes]] = []
        self.count = 0
        # Whether nothing else keeps the members. The kernel then copies all members below 255 bytes.
        self.is_sole_owner = False
        # The Fenwick tree over the row lengths, or empty if the rows have changed.
        self._subtotals: list[int] = []

    def build(self, pairs: list[tuple[bytes, float]]) -> None:
        """Fill an empty index with members and their scores, which must be in ascending order."""
        assert self.count == 0, "the index is not empty"
        self.count = len(pairs)
        for first in range(0, len(pairs), ROW_BUILT):
            row = pairs[first : first + ROW_BUILT]
            self.scores.append([score for _, score in row])
            self.members.append([member for member, _ in row])

    def add(self, score: float, member: bytes) -> None:
        """Insert an entry. Equal entries become neighbors."""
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

    def remove(self, score: float, member: bytes) -> bytes:
        """Remove an existing entry and return its member. The twin returns the object that it stored."""
        row = self._row_of(score, member)
        position = self._position_in(row, score, member)
        stored = self.members[row][position]
        assert stored == member
        del self.scores[row][position]
        del self.members[row][position]
        self._count_entries(row, -1)
        self._merge_if_short(row)
        return stored

    def move(self, old: float, score: float, member: bytes) -> None:
        """Change the score of an existing entry."""
        self.add(score, self.remove(old, member))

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
        return pairs

    def pop(self, is_lowest: bool) -> tuple[bytes, float]:
        """Remove and return the first or the last entry. The index must not be empty."""
        rank = 0 if is_lowest else self.count - 1
        return self.cut(rank, rank + 1)[0]

    def peek_members(self, count: int, is_lowest: bool) -> list[bytes]:
        """Return up to `count` members from one end. The result never extends beyond the row at that end."""
        members = self.members[0 if is_lowest else -1]
        return members[:count] if is_lowest else members[max(len(members) - count, 0) :]

    def move_rows(self, first: int, count: int, buckets: list[Any]) -> bool:
        """Move the blocks of `count` rows out of closed slabs. Return whether more rows follow.

        `buckets` are those of the hash table, whose references follow the shared members.
        """
        return False

    def free_rows(self, rows: int) -> bool:
        """Free some rows of a discarded index, and return whether any rows remain."""
        kept = max(len(self.scores) - rows, 0)
        self._subtotals = []
        del self.scores[kept:]
        del self.members[kept:]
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
        """Return the memory used by the index, without the members that it shares with the hash table."""
        return ENTRY_BYTES * self.count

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
    """Builds an index from entries in descending order, as RDB files store them.

    Each entry is appended, which avoids the search and the move of `ScoreIndex.add`. Entries in any other
    order are accepted too, and sorted at the end.
    """

    def __init__(self) -> None:
        self._scores: list[list[float]] = [[]]
        self._members: list[list[bytes]] = [[]]
        self._count = 0
        self._is_descending = True
        self._last_score = 0.0
        self._last_member = b""

    def add(self, score: float, member: bytes) -> None:
        """Append the next entry."""
        last = self._last_score
        if score > last or (score == last and member > self._last_member):
            self._is_descending = self._is_descending and self._count == 0
        self._count += 1
        self._last_score = score
        self._last_member = member
        scores = self._scores[-1]
        if len(scores) == ROW_BUILT:
            self._end_row()
            scores = []
            self._scores.append(scores)
            self._members.append([])
        scores.append(score)
        self._members[-1].append(member)

    def extend(self, pairs: list[tuple[bytes, float]]) -> None:
        """Append the next entries."""
        for member, score in pairs:
            self.add(score, member)

    def finish(self) -> ScoreIndex:
        """Return the finished index. Do not call `add` afterwards."""
        result = ScoreIndex()
        if self._is_descending and self._count:
            self._end_row()
            self._scores.reverse()
            self._members.reverse()
            result.scores = self._scores
            result.members = self._members
            result.count = self._count
            return result
        pairs: list[tuple[float, bytes]] = []
        for row, scores in enumerate(self._scores):
            pairs.extend(zip(scores, self._members[row], strict=True))
        pairs.sort()
        result.build([(member, score) for score, member in pairs])
        return result

    def _end_row(self) -> None:
        """Reverse the current row. The copies have no spare capacity."""
        self._scores[-1] = self._scores[-1][::-1]
        self._members[-1] = self._members[-1][::-1]
