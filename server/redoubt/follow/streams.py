"""Parse the replication stream of one source master into units: single commands and whole transactions.

A transaction is returned only when complete, so a position never points inside a transaction. `applier.py`
sends the units to the target.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from redoubt.follow import calls
from redoubt.follow.reader import Reader
from redoubt.resp.requests import RequestParser
from redoubt.toolkit.transfer.replication_link import ReplicationLink, StreamPosition
from redoubt.toolkit.transfer.source import SourceShard

CHUNK_BYTES: Final = 256 * 1024


class Unit(NamedTuple):
    """One command or one transaction, and its end offset in the replication stream."""

    end: int
    calls: list[tuple[int, calls.Call]]
    """Each call with its database."""


class Stream:
    """The replication stream of a source shard, and the current read position."""

    def __init__(self, source_shard: SourceShard, link: ReplicationLink, position: StreamPosition) -> None:
        self.source_shard = source_shard
        self.name = source_shard.name
        self.link = link
        self.position = position
        self.reader = Reader(source_shard.find)
        self._base = self._read = position.offset
        self._database = position.database
        self._parser = RequestParser()
        self._transaction: list[tuple[int, calls.Call]] | None = None

    def take(self) -> list[Unit]:
        """Return the complete units that have arrived, and advance `position`."""
        data = self.link.writes.read(self._read, CHUNK_BYTES)
        self._read += len(data)
        self._parser.feed(data)
        units: list[Unit] = []
        while (call := self._parser.next()) is not None:
            end = self._base + self._parser.consumed_bytes()
            name = call[0].upper()
            if name == b"SELECT":
                self._database = int(call[1])
            elif name == b"MULTI":
                self._transaction = []
            elif name == b"EXEC":
                units.append(Unit(end, self._transaction or []))
                self._transaction = None
            elif name in calls.NOTHING:
                pass
            elif self._transaction is not None:
                self._transaction.append((self._database, call))
            else:
                units.append(Unit(end, [(self._database, call)]))
            if self._transaction is None:
                self.position = StreamPosition(self.link.replid, end, self._database)
        return units
