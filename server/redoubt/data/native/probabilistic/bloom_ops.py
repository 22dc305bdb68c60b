"""The bit operations of Bloom filters. The compiled server uses `bloom_ops.pyx`.

As in RedisBloom, an item is hashed twice with MurmurHash64A, and the first hash seeds the second. Bit number
`i` of the item is `first + i * second` in 64-bit arithmetic, modulo the number of bits.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.native.probabilistic.murmur import MASK, MULTIPLIER, murmur_hash

_SEED: Final = MULTIPLIER


def contains(bit_arrays: list[tuple[bytearray, int, int]], item: bytes) -> bool:
    """Return whether any bit array has all bits of the item.

    A bit array is a buffer, the number of its bits that are in use, and the number of bits for each item.
    """
    return any(
        all(bit_array[0][bit >> 3] >> (bit & 7) & 1 for bit in bits_of(bit_array, item))
        for bit_array in reversed(bit_arrays)
    )


def insert(bit_arrays: list[tuple[bytearray, int, int]], item: bytes) -> None:
    """Set the bits of the item in the last bit array."""
    for bit in bits_of(bit_arrays[-1], item):
        bit_arrays[-1][0][bit >> 3] |= 1 << (bit & 7)


def bits_of(bit_array: tuple[bytearray, int, int], item: bytes) -> list[int]:
    """Return the positions of the item's bits."""
    _, bit_count, hash_count = bit_array
    first = murmur_hash(item, _SEED)
    second = murmur_hash(item, first)
    return [(first + number * second & MASK) % bit_count for number in range(hash_count)]


def zeroed(size: int) -> bytearray:
    """Return a buffer of zeros. The compiled version touches no page of a large buffer."""
    return bytearray(size)


def clear(buffer: bytearray, first: int, past: int) -> None:
    """Zero the range [first, past). The compiled version returns the pages to the operating system."""
    buffer[first:past] = bytes(len(buffer[first:past]))
