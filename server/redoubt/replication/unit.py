"""Encodes writes for the replication stream, and collects those of a transaction or a script.

A unit reaches the stream only when it ends, and can have millions of writes. Each write is encoded at once,
and the bytes are joined into chunks. The backlog, the replicas and the AOF share these chunks, so a unit is
in memory only once. A large argument is a chunk of its own, which the dataset can share too.
"""

from __future__ import annotations

from typing import Final

from redoubt.command_table.renaming import NEW_NAMES, with_configured_name
from redoubt.resp.large_arguments import LARGE_ARGUMENT_BYTES, command_pieces, is_large_command
from redoubt.resp.replies import encode_command

# The stream travels in chunks of about this size, unless one argument is longer.
CHUNK_BYTES: Final = 256 * 1024
_encode_command: Final = encode_command  # Bound once, to avoid a global lookup per write.


def encoded(argv: list[bytes]) -> bytes:
    """Encode a command under the name that `rename-command` gives it."""
    return _encode_command(with_configured_name(argv) if NEW_NAMES else argv)


def encoded_pieces(argv: list[bytes]) -> list[bytes]:
    """Like `encoded`, for a large command."""
    return command_pieces(with_configured_name(argv) if NEW_NAMES else argv)


def select(database: int) -> bytes:
    """Encode a SELECT."""
    return _encode_command([b"SELECT", b"%d" % database])


class Unit:
    """The encoded writes of one unit, without MULTI, EXEC and the first SELECT."""

    def __init__(self, database: int) -> None:
        self.first_database = database
        self.database = database
        self.count = 0
        # Whole chunks, followed by single commands from index `_loose_at` on.
        self.pieces: list[bytes] = []
        self._loose_at = 0
        self._loose_bytes = 0

    def add(self, database: int, argv: list[bytes]) -> None:
        if database != self.database:
            self.database = database
            self._append(select(database))
        if is_large_command(argv):
            for piece in encoded_pieces(argv):
                self._append(piece)
        else:
            self._append(encoded(argv))
        self.count += 1

    def _append(self, data: bytes) -> None:
        is_chunk = len(data) >= LARGE_ARGUMENT_BYTES
        if self._loose_bytes and (is_chunk or self._loose_bytes + len(data) > CHUNK_BYTES):
            chunk = b"".join(self.pieces[self._loose_at :])
            del self.pieces[self._loose_at :]
            self.pieces.append(chunk)
            self._loose_at += 1
            self._loose_bytes = 0
        self.pieces.append(data)
        if is_chunk:
            self._loose_at += 1
        else:
            self._loose_bytes += len(data)
