"""A standby's position in the primary site's replication stream.

A standby master has a stream of its own, into which it copies runs of the primary's stream unchanged. A
marker precedes each run:

    PING redoubt-upstream:<replid>:<offset after the run>:<database after the run>:<time>:<size>:<own offset>

The stream and the offset of the last write follow, except in the markers of older releases.

The last marker and the own offset give the position. A replica that has received half of a run, and a
truncated AOF, therefore know their exact position without any work for each command.
"""

from __future__ import annotations

from redoubt.persist.replay.markers import UPSTREAM_FIELD, field_ping
from redoubt.replication.history import Point


class Position:
    """A point in another shard's stream. The data has every write from before `complete_ms`."""

    def __init__(self, replid: str, offset: int, database: int, complete_ms: int) -> None:
        self.replid = replid
        self.offset = offset
        self.database = database
        self.complete_ms = complete_ms
        # At or after the end of the last write.
        self.written = Point(replid, offset)

    def marker(self, run_bytes: int, own_offset: int) -> bytes:
        """Return the marker for a run that ends at this position. The marker begins at `own_offset`."""
        numbers = (self.offset, self.database, self.complete_ms, run_bytes, own_offset)
        written = b":%b:%d" % (self.written.stream.encode(), self.written.offset)
        return self.replid.encode() + b":%d:%d:%d:%d:%d" % numbers + written


def position_at(marker: bytes, own_offset: int, own_database: int) -> Position | None:
    """Return the position of a dataset with this last marker. An empty marker means that there is none."""
    if not marker:
        return None
    words = marker.split(b":")
    missing = missing_bytes(marker, own_offset)
    database = own_database if missing else int(words[2])
    position = Position(words[0].decode(), int(words[1]) - missing, database, int(words[3]))
    if len(words) > 7:
        position.written = Point(words[6].decode(), min(int(words[7]), position.offset))
    return position


def missing_bytes(marker: bytes, own_offset: int) -> int:
    """Return how much of a marker's run lies beyond `own_offset`."""
    if not marker:
        return 0
    words = marker.split(b":")
    run_end = int(words[5]) + len(field_ping(UPSTREAM_FIELD, marker)) + int(words[4])
    return max(0, run_end - own_offset)
