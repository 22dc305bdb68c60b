"""The hash slot of a key: the CRC16 of the key or its hash tag, modulo 16384.

Keys with the same hash tag share a slot. See "Hash tags" in the Redis cluster specification.
"""

from __future__ import annotations

from typing import Final

from redoubt.data.native.buckets.slot_crc import tag_checksum

SLOTS: Final = 16384
SLOT_BITS: Final = 14
# The glob wildcards and the escape character. Only the prefix before them is examined.
GLOB_SPECIALS: Final = (b"*", b"?", b"[", b"\\")
_checksum: Final = tag_checksum


def key_slot(key: bytes) -> int:
    """Return the slot (0 to 16383) that holds `key`."""
    return _checksum(key) & (SLOTS - 1)


def pattern_slot(pattern: bytes) -> int:
    """Return the slot of all keys that a glob pattern can match, or -1 if they may span several slots.

    The keys share a slot if a complete hash tag precedes the first special character.
    """
    specials = [
        position for position in [pattern.find(special) for special in GLOB_SPECIALS] if position >= 0
    ]
    if not specials:
        return key_slot(pattern)
    plain = pattern[: min(specials)]
    start = plain.find(b"{")
    if start < 0 or plain.find(b"}", start + 1) <= start + 1:
        return -1
    return key_slot(plain)
