"""Read and write a range of the buffer of a growable string.

The compiled server uses `text_buffer.pyx`, which needs no slice objects and no intermediate copies.
"""

from __future__ import annotations

# A longer gap is not built as a string of its own.
PADDING_BYTES_MAX = 1 << 20


def write_range(buffer: bytearray, offset: int, patch: bytes) -> None:
    """Write `patch` at `offset`, and pad any gap with zero bytes."""
    if offset < 0:
        raise IndexError(offset)
    if offset > len(buffer) + PADDING_BYTES_MAX:
        _pad_in_steps(buffer, offset)
    elif offset > len(buffer):
        buffer += bytes(offset - len(buffer))
    buffer[offset : offset + len(patch)] = patch


def read_range(buffer: bytearray, first: int, past: int) -> bytes:
    """Return the part of the range [first, past) that lies within the buffer."""
    return bytes(memoryview(buffer)[max(first, 0) : max(past, 0)])  # The memoryview avoids a second copy.


def _pad_in_steps(buffer: bytearray, length: int) -> None:
    length_before, zeros = len(buffer), bytes(PADDING_BYTES_MAX)
    try:
        while len(buffer) < length:
            buffer += zeros[: length - len(buffer)]
    except MemoryError:
        del buffer[length_before:]
        raise
