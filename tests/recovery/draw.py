"""The random input of one operation of the workload.

`data_types` has the operations.
"""

from __future__ import annotations

from dataclasses import dataclass
from random import Random
from typing import Any

# More elements than any compact encoding holds.
LARGE_COUNT = 600


@dataclass(frozen=True, slots=True)
class Draw:
    """The input of an operation."""

    random: Random
    key: bytes
    value: Any
    is_large: bool

    def text(self) -> bytes:
        """Return an integer, an empty, a binary or a compressible string."""
        random = self.random
        number = b"%d" % random.randint(-(1 << 40), 1 << 40)
        return random.choice(
            [number, number[:3], b"", random.randbytes(9), b"\r\n" * 40, random.randbytes(70)]
        )

    def members(self) -> list[bytes]:
        """Return distinct names from a small set, so that later operations hit them again."""
        prefix = self.random.choice([b"", b"", b"m"])
        numbers = range(LARGE_COUNT) if self.is_large else self.random.sample(range(6), 2)
        return [prefix + b"%d" % number for number in numbers]
