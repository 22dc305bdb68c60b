"""Holds the commands between MULTI and EXEC of a replication stream or an AOF, until the EXEC arrives.

Parsed commands take several times the memory of their bytes, and a script can write millions. Only the first
commands of a transaction are therefore kept. The rest are parsed again from the input, which the caller has
to keep anyway or keeps instead.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from redoubt.persist.replay.errors import is_unknown
from redoubt.persist.replay.markers import SPECIAL, catalog_records
from redoubt.resp.recording import Recording
from redoubt.resp.requests import RequestParser

# The commands within this much input are kept. Nearly all transactions are shorter.
KEPT_BYTES: Final = 64 * 1024


class OpenTransaction:
    """A transaction whose EXEC has not run yet. A position is a number of bytes of the input."""

    def __init__(self, position: int) -> None:
        # The first command that this server lacks and cannot skip.
        self.unknown: list[bytes] | None = None
        self._start = position
        self._kept: list[list[bytes]] = []
        # The positions after the last kept command and after the last command.
        self._kept_end = position
        self._end = position

    def add(self, argv: list[bytes], position: int) -> None:
        """Add the command that ends at `position`."""
        if self.unknown is None and is_unknown(argv):
            self.unknown = argv
        self._end = position
        if position - self._start <= KEPT_BYTES:
            self._kept.append(argv)
            self._kept_end = position

    def commands(self, recording: Recording, bulk_bytes_max: int) -> Iterator[list[bytes]]:
        """Yield all commands. The recording must contain the transaction."""
        yield from self._kept
        if self._end == self._kept_end:
            return
        parser = RequestParser(bulk_bytes_max)
        position = recording.start
        for chunk in recording.pieces:
            first, past = max(0, self._kept_end - position), self._end - position
            position += len(chunk)
            if first >= len(chunk) or past <= 0:
                continue
            # Compiled code copies even a whole slice, and the chunk can be a large argument.
            parser.feed(chunk if first == 0 and past >= len(chunk) else chunk[first:past])
            while (argv := parser.next()) is not None:
                if _is_queued(argv):
                    yield argv


def _is_queued(argv: list[bytes]) -> bool:
    """Return False for annotations and for the commands that the caller handled when they arrived."""
    if argv[0] in SPECIAL:
        return argv[0].upper() == b"PING" and bool(catalog_records(argv))
    return argv[0][:1] != b"#"
