"""The memory that CPython allocates for bytes objects, integers and floats.

The sizes follow `Objects/bytesobject.c`, `longobject.c` and `obmalloc.c` of CPython 3.11.
"""

from __future__ import annotations

from typing import Final

# A bytes object takes 33 bytes plus its content, rounded up to a multiple of 16. Objects over 512 bytes come
# from malloc, which adds an 8-byte header before rounding.
BYTES_HEADER_BYTES: Final = 33
SMALL_BYTES_MAX: Final = 512
MALLOC_HEADER_BYTES: Final = 8
INTEGER_BYTES: Final = 32
FLOAT_BYTES: Final = 24


def size_of_length(length: int) -> int:
    """Return the memory used by a bytes object of this length."""
    size = BYTES_HEADER_BYTES + length
    if size > SMALL_BYTES_MAX:
        size += MALLOC_HEADER_BYTES
    return (size + 15) & -16
