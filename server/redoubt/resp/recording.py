"""The input that a request parser has consumed, for a caller that relays it or parses it again.

A replica relays its master's stream, and a long transaction is parsed a second time at its EXEC. Each large
argument takes the place of the reads that carried it, so the recording shares its memory with the dataset.
"""

from __future__ import annotations


class Recording:
    """The input from position `start` to position `end`. A position is a number of bytes of the input."""

    def __init__(self) -> None:
        self.pieces: list[bytes] = []
        self.start = 0
        self.end = 0

    def add(self, piece: bytes) -> None:
        self.pieces.append(piece)
        self.end += len(piece)

    def take(self, position: int) -> list[bytes]:
        """Remove and return the input before a position."""
        if position == self.start:
            return []
        taken, rest_bytes = self.pieces, self.end - position
        rest: list[bytes] = []
        while rest_bytes:
            piece = taken.pop()
            if len(piece) > rest_bytes:
                taken.append(piece[:-rest_bytes])
                piece = piece[-rest_bytes:]
            rest.append(piece)
            rest_bytes -= len(piece)
        rest.reverse()
        self.pieces, self.start = rest, position
        return taken
