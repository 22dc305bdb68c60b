"""MurmurHash64A, the hash function of HyperLogLog and Bloom filters.

The Python twins of both kernels call this module. The compiled kernels use `murmur.pxd`.
"""

from __future__ import annotations

from struct import unpack_from
from typing import Final

MULTIPLIER: Final = 0xC6A4A7935BD1E995
MASK: Final = (1 << 64) - 1


def murmur_hash(element: bytes, seed: int) -> int:
    """Return the 64-bit little-endian MurmurHash64A."""
    length = len(element)
    state = seed ^ (length * MULTIPLIER & MASK)
    words = length >> 3
    for word in unpack_from(f"<{words}Q", element):
        mixed = word * MULTIPLIER & MASK
        mixed = (mixed ^ mixed >> 47) * MULTIPLIER & MASK
        state = (state ^ mixed) * MULTIPLIER & MASK
    if length & 7:
        state = (state ^ int.from_bytes(element[words * 8 :], "little")) * MULTIPLIER & MASK
    state = (state ^ state >> 47) * MULTIPLIER & MASK
    return state ^ state >> 47
