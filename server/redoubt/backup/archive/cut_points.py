"""Decides where to cut each shard's log for a point in time, and which times can be restored.

The guarantee: a restore to time T contains every write that the source acknowledged before T and kept, and
no write that was sent more than TOLERANCE_MS after T.

A mark is a command boundary in a log with two proven times. No write before the mark is newer than
`last_write_ms`, and every write acknowledged up to `until_ms` lies before the mark. So a cut at the mark
meets the guarantee for every T from `last_write_ms - TOLERANCE_MS` to `until_ms`. A mark also lists the slots
whose current data the shard has there. T is recoverable if marks that are valid for T cover all slots.

For example, with one shard and times in seconds:

    mark   last write   until   valid for T
    A      10.0         14.0    9.0 to 14.0     The shard was idle, and samples of its master extended A.
    B      14.2         14.3    13.2 to 14.3
    C      20.0         20.1    19.0 to 20.1    The writes between B and C have no proven times.

A restore to 13.5 cuts at A, the earliest valid mark, which includes the fewest later writes. The times
between 14.3 and 19.0 are a gap: B may lack an acknowledged write, and C may have a write that is too new.

`scanner.py` produces the marks.
The archiver and the restore use the same pure code, so every time that is listed can be restored.
"""

from __future__ import annotations

from bisect import bisect_left
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Final

from redoubt.backup.archive.ranges import Range, merged
from redoubt.data.key_slot import SLOTS

TOLERANCE_MS: Final = 1000
ALL_SLOTS: Final = (1 << SLOTS) - 1


@dataclass(frozen=True, slots=True)
class Mark:
    """A command boundary at which a log can be cut."""

    offset: int
    last_write_ms: int
    until_ms: int
    slots: int
    """A bit mask. A standalone server has all slots."""

    @property
    def from_ms(self) -> int:
        """The earliest time for which a cut here includes no write that is too new."""
        return self.last_write_ms - TOLERANCE_MS


@dataclass(frozen=True, slots=True)
class Cut:
    """A restore replays a shard's log up to `offset` and takes the keys of `slots` from the result."""

    offset: int
    slots: int


class Ledger:
    """The marks of one timeline, by shard index."""

    def __init__(self) -> None:
        self._marks: dict[int, list[Mark]] = {}

    def add(self, shard: int, mark: Mark) -> None:
        """Append a mark. Offsets must not decrease.

        Both times stay sorted, as the searches require. Lowering `until_ms` and raising `last_write_ms` are
        always safe, because each only narrows the times for which a mark is valid.
        """
        marks = self._marks.setdefault(shard, [])
        # A deposed master can report a time at which the promoted replica already accepted writes.
        for at in range(len(marks) - 1, -1, -1):
            if marks[at].until_ms <= mark.until_ms:
                break
            marks[at] = replace(marks[at], until_ms=mark.until_ms)
        # Two marks at one offset have the same writes before them, so the tighter bound holds for both.
        if marks and marks[-1].offset == mark.offset:
            mark = replace(mark, last_write_ms=min(mark.last_write_ms, marks.pop().last_write_ms))
        if marks and marks[-1].last_write_ms > mark.last_write_ms:
            mark = replace(mark, last_write_ms=marks[-1].last_write_ms)
        marks.append(mark)

    def forget_before(self, time_ms: int) -> None:
        """Drop the marks that are valid only for earlier times."""
        for shard, marks in list(self._marks.items()):
            del marks[: _first_reaching(marks, time_ms)]
            if not marks:
                del self._marks[shard]

    def cuts(self, time_ms: int) -> dict[int, Cut] | None:
        """Return each shard's cut for a restore to this time, or None if the time is not recoverable.

        Each shard is cut at its earliest valid mark. During a slot migration, the source's mark can follow
        the ownership transfer while the target's mark precedes it. The target's cut then advances to a mark
        that has the slots.
        """
        chosen: dict[int, int] = {}
        for shard, marks in self._marks.items():
            at = _first_reaching(marks, time_ms)
            if at < len(marks) and marks[at].from_ms <= time_ms:
                chosen[shard] = at
        while missing := ALL_SLOTS & ~self._covered(chosen):
            if not self._advance(chosen, missing, time_ms):
                return None
        return self._assign(chosen)

    def ranges(self, start_ms: int) -> list[Range]:
        """Return the recoverable ranges from a time on."""
        points = {start_ms}
        for marks in self._marks.values():
            points.update((marks[0].from_ms, marks[-1].until_ms + 1))
            for before, after in pairwise(marks):
                if after.from_ms > before.until_ms + 1 or after.slots != before.slots:
                    points.update((before.until_ms + 1, after.from_ms))
        # Between two of these points, all times are recoverable or none is.
        steps = pairwise(sorted(point for point in points if point >= start_ms))
        return merged((first, after - 1) for first, after in steps if self.cuts(first) is not None)

    def _covered(self, chosen: dict[int, int]) -> int:
        """Return the slots of the chosen marks. `chosen` has an index into each shard's marks."""
        covered = 0
        for shard, at in chosen.items():
            covered |= self._marks[shard][at].slots
        return covered

    def _advance(self, chosen: dict[int, int], missing: int, time_ms: int) -> bool:
        """Move one cut to a later valid mark that has a missing slot. Return False if there is none."""
        for shard, at in chosen.items():
            marks = self._marks[shard]
            for later in range(at + 1, len(marks)):
                if marks[later].from_ms > time_ms:
                    break
                if marks[later].slots & missing:
                    chosen[shard] = later
                    return True
        return False

    def _assign(self, chosen: dict[int, int]) -> dict[int, Cut]:
        """Assign each slot to a shard. If two cuts have a slot, the most recent recipient wins."""
        claims: list[tuple[int, int, int]] = []
        for shard, at in chosen.items():
            marks = self._marks[shard]
            held = marks[at].slots
            # Walk back to the mark at which each slot arrived. A slot that was always here has the time 0.
            for before, after in reversed(list(pairwise(marks[: at + 1]))):
                if received := held & ~before.slots:
                    claims.append((after.last_write_ms, shard, received))
                    held &= ~received
            claims.append((0, shard, held))
        slots, free = dict.fromkeys(chosen, 0), ALL_SLOTS
        for _, shard, claimed in sorted(claims, reverse=True):
            slots[shard] |= claimed & free
            free &= ~claimed
        offsets = {shard: self._marks[shard][at].offset for shard, at in chosen.items()}
        return {shard: Cut(offsets[shard], slots[shard]) for shard in sorted(chosen) if slots[shard]}


def _first_reaching(marks: list[Mark], time_ms: int) -> int:
    """Return the index of the first mark that has every write acknowledged up to this time."""
    return bisect_left(marks, time_ms, key=lambda mark: mark.until_ms)
