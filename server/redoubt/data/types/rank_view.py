"""The live snapshot view of a large sorted set.

The view reads from the highest score down. The set reports each entry that it adds or removes, so the content
at the time of the snapshot is the current content, minus the added entries, plus the removed entries.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.native.sorted_sets.score_index import ScoreIndex
from redoubt.data.types.element_table import PRESENT, ElementTable
from redoubt.data.types.value import SnapshotView, Structure

RANKS_AT_ONCE: Final = 256


class RankView(SnapshotView):
    """Yields the entries that a large sorted set had when the view was opened, from the highest score
    down.
    """

    def __init__(self, value: Structure, score_index: ScoreIndex) -> None:
        super().__init__(value)
        self.is_live = True
        self.count = value.count()
        self._score_index = score_index
        # The lowest entry read so far. Changes at or above this entry are irrelevant.
        self._has_begun = False
        self._score = 0.0
        self._member = b""
        self._added = ElementTable(has_values=False)
        self._removed = ScoreIndex()
        self._entry_bytes = value.size_bytes() // max(1, self.count)

    def added(self, member: bytes, score: float) -> None:
        """Record an added entry."""
        if self._is_ahead(member, score):
            self._added.put(member, PRESENT)
            self.hold(self._entry_bytes)

    def removed(self, member: bytes, score: float) -> None:
        """Record a removed entry."""
        if not self._is_ahead(member, score):
            return
        if self._added.remove(member):
            self.hold(-self._entry_bytes)
        else:
            self._removed.add(score, member)
            self.hold(self._entry_bytes)

    def _is_ahead(self, member: bytes, score: float) -> bool:
        return not self._has_begun or score < self._score or (score == self._score and member < self._member)

    def next(self) -> list[tuple[bytes, float]] | None:
        """Return the next batch in ascending order, which may be empty, or None at the end."""
        score_index, gone = self._score_index, self._removed
        past = score_index.rank_of(self._score, self._member) if self._has_begun else score_index.count
        if not past and not gone.count:
            return None
        # Read the current and the removed entries down to the same point, at most one batch of each.
        first = max(0, past - RANKS_AT_ONCE)
        gone_first = _rank_in(gone, score_index.at(first)) if first else 0
        if gone.count - gone_first > RANKS_AT_ONCE:
            gone_first = gone.count - RANKS_AT_ONCE
            first = _rank_in(score_index, gone.at(gone_first))
        present = score_index.pairs(first, past)
        removed = gone.cut(gone_first, gone.count)
        self._member, self._score = min(present[:1] + removed[:1], key=_score_first)
        self._has_begun = True
        passed = len(present)
        if self._added.key_count:
            present = [pair for pair in present if not self._added.remove(pair[0])]
        self.hold(-self._entry_bytes * (passed - len(present) + len(removed)))
        return sorted(present + removed, key=_score_first) if removed else present


def _rank_in(score_index: ScoreIndex, pair: tuple[bytes, float]) -> int:
    return score_index.rank_of(pair[1], pair[0])


def _score_first(pair: tuple[bytes, float]) -> tuple[float, bytes]:
    return pair[1], pair[0]
