"""Holds output by reference until a socket accepts it, and frees each piece as soon as it is sent.

A piece can be a stored value, or a message for thousands of subscribers, so the queue copies only tiny
pieces. `redoubt.runtime.net.transport` queues bytes for the wire, and `tls_stream` queues plaintext.
"""

from __future__ import annotations

from collections import deque
from itertools import islice
from typing import Final

from redoubt.runtime.net.sending import PIECES_MAX

# Pieces below this average size are joined, because their objects would take more memory than their bytes.
TINY_PIECE_BYTES: Final = 64


class OutputQueue:
    """A sequence of bytes, in pieces."""

    def __init__(self) -> None:
        self.pieces: deque[bytes | memoryview] = deque()
        self.size_bytes = 0

    def extend(self, pieces: list[bytes]) -> None:
        for start in range(0, len(pieces), PIECES_MAX):
            group = pieces[start : start + PIECES_MAX]
            size = total_bytes(group)
            self.size_bytes += size
            if size < TINY_PIECE_BYTES * len(group):
                self.pieces.append(b"".join(group))
            else:
                self.pieces.extend(group)

    def first_pieces(self) -> list[bytes | memoryview]:
        """Return as many pieces as one system call accepts."""
        return list(islice(self.pieces, PIECES_MAX))

    def first_piece_bytes(self) -> int:
        return len(self.pieces[0]) if self.pieces else 0

    def take(self, size_bytes_max: int) -> bytes:
        """Remove the first bytes, and return them in one piece."""
        parts: list[bytes | memoryview] = []
        room = size_bytes_max
        for piece in self.pieces:
            if len(piece) > room:
                parts.append(memoryview(piece)[:room])
                break
            parts.append(piece)
            room -= len(piece)
        data = b"".join(parts)
        self.discard(len(data))
        return data

    def discard(self, size_bytes: int) -> None:
        """Remove the first bytes."""
        pieces = self.pieces
        self.size_bytes -= size_bytes
        while pieces and len(pieces[0]) <= size_bytes:
            size_bytes -= len(pieces.popleft())
        if size_bytes:
            pieces[0] = memoryview(pieces[0])[size_bytes:]


def total_bytes(pieces: list[bytes]) -> int:
    """Return the size of all pieces together."""
    size = 0
    for piece in pieces:
        size += len(piece)
    return size
