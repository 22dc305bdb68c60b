"""The accumulator behind DEBUG DIGEST and DEBUG DIGEST-VALUE.

As in Redis, SHA-1 hashes of unordered elements are combined by XOR, and those of ordered elements are
chained. The result depends on the content of a value and not on its encoding.
Source: Redis `src/debug.c` (xorObjectDigest).
"""

from __future__ import annotations

from hashlib import sha1
from typing import Final

DIGEST_BYTES: Final = 20
# A value is read in portions of this many elements, because a copy of it may not fit in the memory limit.
DIGESTED_AT_ONCE: Final = 128

# Redis's object types, with which the digest of a value begins.
OBJECT_STRING: Final = 0
OBJECT_LIST: Final = 1
OBJECT_SET: Final = 2
OBJECT_SORTED_SET: Final = 3
OBJECT_HASH: Final = 4
OBJECT_STREAM: Final = 6


class Digest:
    """A 20-byte digest that combines ordered and unordered input."""

    def __init__(self) -> None:
        self.number = 0

    def add(self, text: bytes) -> None:
        """Add input whose order does not matter."""
        self.number ^= int.from_bytes(sha1(text, usedforsecurity=False).digest(), "big")

    def mix(self, text: bytes) -> None:
        """Add input whose order matters."""
        self.add(text)
        self.number = int.from_bytes(sha1(self.content(), usedforsecurity=False).digest(), "big")

    def mix_type(self, object_type: int) -> None:
        """Begin a value of one of Redis's object types."""
        self.mix(object_type.to_bytes(4, "big"))

    def content(self) -> bytes:
        """Return the current digest as bytes."""
        return self.number.to_bytes(DIGEST_BYTES, "big")

    def hex(self) -> bytes:
        """Return the current digest in hexadecimal."""
        return b"%040x" % self.number
