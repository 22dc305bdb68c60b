"""Proves whether one dataset contains another. Every full sync that would replace data asks this module.

A dataset results from a chain of replication streams. Each promotion or restart of a master ends one stream
and begins the next, and offsets continue. A dataset therefore contains another if its chain passes through
the other's last write. Comparing current offsets would not do, because pings advance them too.

`replid2` is the last link of the same chain. Source: the timeline history files of PostgreSQL.
"""

from __future__ import annotations

from enum import Enum
from typing import Final

# The REPLCONF capability of a replica that reads a history after CONTINUE and FULLRESYNC.
HISTORY_CAPABILITY: Final = b"redoubt-history"
# With these limits, a history fits into the 1024 bytes that redis-check-aof allows for an annotation.
STREAMS_MAX: Final = 24
ID_LENGTH: Final = 12


class Verdict(Enum):
    """Whether a dataset has a write."""

    CONTAINS = 1
    LACKS = 2
    UNKNOWN = 3


class Point:
    """An offset in one stream."""

    def __init__(self, replid: str, offset: int) -> None:
        self.stream = replid[:ID_LENGTH]
        self.offset = offset

    def text(self) -> str:
        return f"{self.stream}@{self.offset}"


class History:
    """The end of each stream of a dataset, oldest first."""

    def __init__(self, ends: list[Point]) -> None:
        self.ends = ends[-STREAMS_MAX:]

    def extended(self, replid: str, offset: int) -> History:
        """Return the history of a dataset that has reached an offset. It may lag behind the earlier ends."""
        earlier = [Point(one.stream, min(one.offset, offset)) for one in self.ends]
        return History([*earlier, Point(replid, offset)])

    def ancestors(self) -> History:
        """Return the history without its current stream."""
        return History(self.ends[:-1])

    def locate(self, offset: int) -> Point:
        """Return the stream that has produced the byte at an offset."""
        for end in self.ends:
            if offset <= end.offset:
                return Point(end.stream, offset)
        return Point(self.ends[-1].stream, offset)

    def judge(self, write: Point) -> Verdict:
        """Return whether the dataset has a write, and so everything before that write."""
        ends = [one.offset for one in self.ends if one.stream == write.stream]
        if ends:
            return Verdict.CONTAINS if write.offset <= max(ends) else Verdict.LACKS
        # A stream that this history has forgotten ended before the oldest one that it lists.
        return Verdict.LACKS if self.ends and write.offset > self.ends[0].offset else Verdict.UNKNOWN

    def text(self) -> str:
        return ",".join([one.text() for one in self.ends])


def parse_history(text: str) -> History:
    """Invert `History.text`. Anything else gives an empty history, which proves nothing."""
    ends = []
    for word in text.split(","):
        stream, _, digits = word.partition("@")
        if not (word.isascii() and stream.isalnum() and digits.isdigit() and len(digits) < 20):
            return History([])
        ends.append(Point(stream, int(digits)))
    return History(ends)
