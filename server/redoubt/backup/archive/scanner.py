"""Turn one shard's replication stream and the samples of its master into marks.

Redoubt masters write timestamps and slot ownership transfers into the stream as PING records. The scanner
finds them with a byte search, so its cost does not depend on the number of commands.

Each sample checks the result: the master's slots must equal those that the stream announced, apart from
transfers in progress. Otherwise slots have moved without a record, as they do in Redis and in older releases,
and the logs no longer show where the keys are.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Final

from redoubt.backup.archive.cut_points import Mark
from redoubt.backup.archive.probe import Sample
from redoubt.cluster.slots import format_ranges, mask_of_ranges, parse_ranges, ranges_of
from redoubt.persist.replay.markers import SLOTS_MARK, TIME_MARK
from redoubt.toolkit.transfer.errors import Reason, TransferError

CHUNK_BYTES: Final = 1024 * 1024
# Longer than any match of _RECORD.
OVERLAP_BYTES: Final = 80
# A target claims or returns migrated slots within a second.
HANDOVER_MS_MAX: Final = 30_000
_RECORD: Final = re.compile(
    rb"\*2\r\n\$4\r\nPING\r\n\$(\d{1,6})\r\n(%s|%s)(\d{1,19}):" % (TIME_MARK, SLOTS_MARK)
)

Read = Callable[[int, int], bytes]
"""Returns the bytes of the stream from a first offset up to a second."""


class Scanner:
    """The position in one stream, and the slots that the shard has there."""

    def __init__(self, read: Read, offset: int, slots: int, changing: int = 0) -> None:
        self._read = read
        self.offset = offset
        self.slots = slots
        self.changing = changing
        """Slots whose ownership transfer is in the stream, but not yet in a sample."""
        self._unclaimed = (0, 0)
        """Slots that the shard has received but does not own, and since when."""

    def advance(self, sample: Sample) -> list[Mark]:
        """Return the marks up to a sample. Raises TransferError if slots have moved without a record."""
        marks, slots, changing = self._scan(sample.offset)
        different = slots ^ sample.slots
        unclaimed = slots & ~sample.slots
        if unexplained := different & ~changing | self._overdue(unclaimed, sample.until_ms):
            moved = format_ranges(ranges_of(unexplained)[:3])
            text = f"slots have moved without a record in the replication stream ({moved})"
            raise TransferError(Reason.SLOTS_MOVE, text)
        self.offset, self.slots, self.changing = sample.offset, slots, different
        marks.append(Mark(sample.offset, sample.last_write_ms, sample.until_ms, slots))
        # Received slots count only once the master is their owner, because a transfer can still be undone.
        for at in range(len(marks) - 1, -1, -1):
            if not (unclaimed := unclaimed & marks[at].slots):
                break
            marks[at] = replace(marks[at], slots=marks[at].slots & ~unclaimed)
        return marks

    def is_emptied(self, end: int) -> bool:
        """Return whether the shard has given away all slots by an offset."""
        return not self._scan(end)[1]

    def drain(self, end: int) -> list[Mark]:
        """Return the marks up to an offset when no further sample will come, as after a shutdown."""
        marks, _, changing = self._scan(end)
        if not marks:
            return []
        owned = self.slots & ~self.changing
        self.offset, self.slots, self.changing = marks[-1].offset, marks[-1].slots, changing
        return [replace(mark, slots=mark.slots & owned) for mark in marks]

    def _overdue(self, unclaimed: int, now_ms: int) -> int:
        before, since_ms = self._unclaimed
        self._unclaimed = (before & unclaimed, since_ms) if before & unclaimed else (unclaimed, now_ms)
        return self._unclaimed[0] if now_ms - self._unclaimed[1] > HANDOVER_MS_MAX else 0

    def _scan(self, end: int) -> tuple[list[Mark], int, int]:
        marks, slots, changing = [], self.slots, self.changing
        for offset, kind, text in self._records(end):
            first, _, second = text.partition(":")
            if kind == TIME_MARK:
                marks.append(Mark(offset, int(first), int(second) - 1, slots))
            else:
                named = mask_of_ranges(parse_ranges(second))
                after = slots | named if first == "1" else slots & ~named
                slots, changing = after, changing | slots ^ after
        return marks, slots, changing

    def _records(self, end: int) -> Iterator[tuple[int, bytes, str]]:
        """Yield the end offset, the kind and the text of each record."""
        for start in range(self.offset, end, CHUNK_BYTES):
            chunk = self._read(start, min(end, start + CHUNK_BYTES + OVERLAP_BYTES))
            for match in _RECORD.finditer(chunk):
                offset = start + match.start()
                text_end = start + match.start(2) + int(match[1])
                # A record names its own offset. The same bytes inside a value do not.
                if match.start() < CHUNK_BYTES and int(match[3]) == offset and text_end + 2 <= end:
                    yield text_end + 2, match[2], self._read(start + match.end(), text_end).decode("ascii")


def thinned(marks: list[Mark]) -> list[Mark]:
    """Drop each mark that the next mark supersedes, because no write lies in between."""
    return [
        mark
        for mark, after in zip(marks, [*marks[1:], None], strict=False)
        if after is None or (after.last_write_ms, after.slots) != (mark.last_write_ms, mark.slots)
    ]
