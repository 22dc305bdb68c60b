"""Read and write a range of the buffer of a growable string.

The compiled server uses `text_buffer.pyx`, which needs no slice objects and no intermediate copies.
"""

from __future__ import annotations


def write_range(buffer: bytearray, offset: int, patch: bytes) -> None:
    """Write `patch` at `offset`, and pad any gap with zero bytes."""
    if offset < 0:
        raise IndexError(offset)
    if offset > len(buffer):
        buffer += bytes(offset - len(buffer))
    buffer[offset : offset + len(patch)] = patch


def read_range(buffer: bytearray, first: int, past: int) -> bytes:
    """Return the part of the range [first, past) that lies within the buffer."""
    return bytes(memoryview(buffer)[max(first, 0) : max(past, 0)])  # The memoryview avoids a second copy.
