"""The properties that the first VADD fixes for a set, and the portable form of one element.

Both have the content of Redis's RDB format. This module imports no heavy library.
"""

from __future__ import annotations

from typing import Final, NamedTuple

# The quantizations, with their numbers in an RDB file and their names in VINFO.
NOQUANT: Final = 0
Q8: Final = 1
BIN: Final = 2
QUANTIZATION_NAMES: Final = (b"f32", b"int8", b"bin")

# The limits and defaults of Redis.
DIMENSIONS_MAX: Final = 65536
M_MIN: Final = 4
M_MAX: Final = 4096
M_DEFAULT: Final = 16
# Every snapshot contains the projection matrix. This many entries take 64 MiB.
PROJECTION_ENTRIES_MAX: Final = 1 << 24


class Shape(NamedTuple):
    """The properties of a set. `input_dimensions` is 0 unless the set was created with REDUCE."""

    dimensions: int
    quantization: int
    m: int
    input_dimensions: int

    def is_valid(self) -> bool:
        return (
            0 < self.dimensions <= DIMENSIONS_MAX
            and self.quantization in (NOQUANT, Q8, BIN)
            and M_MIN <= self.m <= M_MAX
            and 0 <= self.input_dimensions <= min(DIMENSIONS_MAX, PROJECTION_ENTRIES_MAX // self.dimensions)
        )

    def blob_bytes(self) -> int:
        """Return the length of a quantized vector."""
        return (4 * self.dimensions, self.dimensions, (self.dimensions + 63) // 64 * 8)[self.quantization]


class Element(NamedTuple):
    """A member of a set."""

    name: bytes
    attributes: bytes  # JSON text, or empty
    blob: bytes  # the unit vector, quantized
    scales: bytes  # two float32 numbers: the original length, and the value of 127 in Q8
