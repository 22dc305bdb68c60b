"""Bit operations on strings: counting, searching, combining, and integer fields of any width.

As in Redis, bit 0 is the most significant bit of the first byte. This twin uses Python integers, and
processes long strings in pieces so that the copies stay in the CPU cache. `bit_ops.pyx` works in place, with
the widest vector instructions that the CPU has.
"""

from __future__ import annotations

from typing import Final

# Large enough to amortize the loop overhead, and small enough for the CPU cache.
PIECE_BYTES: Final = 64 * 1024
_ZEROS: Final = bytes(PIECE_BYTES)
_ONES: Final = b"\xff" * PIECE_BYTES


def limit_vectors(width_bits: int) -> None:
    """Make the kernel use no wider instructions, so that tests reach each variant. The twin has just one."""


def count(buffer: bytes | bytearray, first: int, last: int) -> int:
    """Count the set bits from bit `first` to bit `last` inclusive. Both must be within the string."""
    total = 0
    past_byte = (last >> 3) + 1
    for at in range(first >> 3, past_byte, PIECE_BYTES):
        piece = buffer[at : min(at + PIECE_BYTES, past_byte)]
        if piece != _ZEROS:  # Most pieces of a sparse bitmap are zero.
            total += int.from_bytes(piece, "little").bit_count()
    before = buffer[first >> 3] >> (8 - (first & 7))
    behind = buffer[last >> 3] & ((1 << (7 - (last & 7))) - 1)
    return total - before.bit_count() - behind.bit_count()


def find(buffer: bytes | bytearray, bit: int, first: int, last: int) -> int:
    """Return the offset of the first bit equal to `bit` between `first` and `last` inclusive, or -1."""
    at = first >> 3
    past_byte = (last >> 3) + 1
    # Mask the bits of the first byte that precede the range.
    head = buffer[at] ^ (0 if bit else 0xFF)
    head &= 0xFF >> (first & 7)
    if head:
        found = at * 8 + 8 - head.bit_length()
        return found if found <= last else -1
    at += 1
    while at < past_byte:
        piece = buffer[at : min(at + PIECE_BYTES, past_byte)]
        length = len(piece)
        if piece != (_ZEROS[:length] if bit else _ONES[:length]):
            rest = piece.lstrip(b"\x00" if bit else b"\xff")
            different = rest[0] if bit else rest[0] ^ 0xFF
            found = (at + length - len(rest)) * 8 + 8 - different.bit_length()
            return found if found <= last else -1
        at += length
    return -1


def combine(operator: bytes, buffers: list[bytes | bytearray]) -> bytes:
    """Apply an upper-case operator of BITOP to strings. Shorter strings are padded with zero bytes."""
    length = max([len(buffer) for buffer in buffers])
    pieces: list[bytes] = []
    for at in range(0, length, PIECE_BYTES):
        size = min(PIECE_BYTES, length - at)
        first = int.from_bytes(buffers[0][at : at + size], "little")
        # The bits that are set in all strings, in an odd number, in at least two, and in any but the first.
        in_all, in_odd, in_two, in_others = first, first, 0, 0
        for buffer in buffers[1:]:
            number = int.from_bytes(buffer[at : at + size], "little")
            in_all &= number
            in_two |= in_odd & number
            in_odd ^= number
            in_others |= number
        if operator == b"AND":
            result = in_all
        elif operator in (b"XOR", b"ONE"):
            result = in_odd if operator == b"XOR" else in_odd & ~in_two
        else:
            result = _join(operator, first, in_others, size)
        pieces.append(result.to_bytes(size, "little"))
    return b"".join(pieces)


def _join(operator: bytes, first: int, others: int, size: int) -> int:
    """Combine the first string with the union of the others."""
    if operator == b"OR":
        return first | others
    if operator == b"DIFF":
        return first & ~others
    if operator == b"DIFF1":
        return others & ~first
    if operator == b"ANDOR":
        return first & others
    assert operator == b"NOT", operator
    return first ^ ((1 << 8 * size) - 1)


def field(buffer: bytes | bytearray, offset: int, width: int, is_signed: bool) -> int:
    """Return the integer of 1 to 64 bits at a bit offset. Bits beyond the end are 0."""
    first = offset >> 3
    past = (offset + width + 7) >> 3
    piece = buffer[first:past]
    number = int.from_bytes(piece, "big") << 8 * (past - first - len(piece))
    number = number >> (8 * past - offset - width) & ((1 << width) - 1)
    if is_signed and number >> (width - 1):
        number -= 1 << width
    return number


def set_field(buffer: bytearray, offset: int, width: int, number: int) -> None:
    """Write the low 1 to 64 bits of a number at a bit offset. The field must be within the string."""
    first = offset >> 3
    past = (offset + width + 7) >> 3
    assert past <= len(buffer)
    shift = 8 * past - offset - width
    mask = (1 << width) - 1
    around = int.from_bytes(buffer[first:past], "big")
    around = around & ~(mask << shift) | (number & mask) << shift
    buffer[first:past] = around.to_bytes(past - first, "big")
