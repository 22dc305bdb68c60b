"""Receives and encodes large commands without copying their large arguments.

The parser receives a large argument into one object. The dataset, the replication stream, the backlog and the
AOF buffer then all refer to that object.
"""

from __future__ import annotations

from io import BytesIO
from typing import Final

from redoubt.resp.replies import CRLF, encode_command

# An argument of this size is a piece of its own. Redis: PROTO_MBULK_BIG_ARG.
LARGE_ARGUMENT_BYTES: Final = 32 * 1024
# The other arguments of a large command are encoded in pieces of about this size.
PIECE_BYTES: Final = 64 * 1024
# The header and the line endings of a short argument.
FRAME_BYTES: Final = 8
# An argument gets its final memory only after this much has arrived, so a header alone allocates nothing.
JOINED_BYTES_MAX: Final = 1024 * 1024


class ArgumentBuffer:
    """A string of known length that arrives in parts."""

    def __init__(self, length: int) -> None:
        self._length = length
        self._parts: list[bytes | memoryview] = []
        self._parts_bytes = 0
        self._whole: BytesIO | None = None

    def add(self, part: bytes | memoryview) -> None:
        self.allocate_if_due()
        if self._whole is None:
            self._parts.append(part)
            self._parts_bytes += len(part)
        else:
            self._whole.write(part)

    def unallocated_bytes(self) -> int:
        """Return the memory that the string has yet to allocate."""
        return self._length if self._whole is None else 0

    def allocate_if_due(self) -> None:
        """Allocate the whole string if too much has arrived to join the parts at the end."""
        if self._whole is None and self._parts_bytes > JOINED_BYTES_MAX:
            # BytesIO writes into a bytes object that has no other reference, and `getvalue` returns it.
            self._whole = BytesIO(bytes(self._length))
            self._whole.writelines(self._parts)
            self._parts = []

    def finish(self) -> bytes:
        """Return the complete string. A string that arrived as one bytes object is that object."""
        return b"".join(self._parts) if self._whole is None else self._whole.getvalue()


def is_large_command(argv: list[bytes]) -> bool:
    """Return whether a command should be encoded with `command_pieces`."""
    size = 0
    for word in argv:
        size += len(word) + FRAME_BYTES
    return size >= LARGE_ARGUMENT_BYTES


def command_pieces(argv: list[bytes]) -> list[bytes]:
    """Encode a command in pieces, which include the large arguments themselves."""
    pieces: list[bytes] = []
    head = b"*%d\r\n" % len(argv)
    first = size = 0
    for index, word in enumerate(argv):
        size += len(word) + FRAME_BYTES
        if len(word) >= LARGE_ARGUMENT_BYTES:
            pieces += [head + _bulks(argv[first:index]) + b"$%d\r\n" % len(word), word]
            head, first, size = CRLF, index + 1, 0
        elif size >= PIECE_BYTES:
            pieces.append(head + _bulks(argv[first : index + 1]))
            head, first, size = b"", index + 1, 0
    if rest := head + _bulks(argv[first:]):
        pieces.append(rest)
    return pieces


def bulk_pieces(content: list[bytes]) -> list[bytes]:
    """Encode a bulk string whose content is in pieces."""
    return [b"$%d\r\n" % sum([len(piece) for piece in content]), *content, CRLF]


def command_around(before: list[bytes], content: list[bytes], after: list[bytes]) -> list[bytes]:
    """Encode a command in which the content of one argument is in pieces."""
    pieces = bulk_pieces(content)
    pieces[0] = b"*%d\r\n" % (len(before) + 1 + len(after)) + _bulks(before) + pieces[0]
    pieces[-1] += _bulks(after)
    return pieces


def _bulks(words: list[bytes]) -> bytes:
    """Encode bulk strings without an array header."""
    return encode_command(words).partition(CRLF)[2]
