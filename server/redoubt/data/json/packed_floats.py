"""The binary form of a leaf whose elements are all floats, such as an embedding. `tree.py` is the caller.

The form is a type code of the `struct` module, followed by the numbers. The canonical text of a float is a
function of its value, so the text can be restored exactly. The form exists only in memory.
"""

from __future__ import annotations

import struct
from array import array
from typing import Final

from redoubt.data.encodings.json_text import encoded

SINGLE: Final = 0x66
DOUBLE: Final = 0x64


def is_packed(content: bytes) -> bool:
    """Return whether the content of a leaf is packed. Text starts with a bracket."""
    return content[0] == SINGLE or content[0] == DOUBLE


def packed(values: list[float]) -> bytes:
    """Return the numbers in the narrowest type that holds all of them exactly."""
    singles = array("f", values)
    return b"f" + singles.tobytes() if singles.tolist() == values else b"d" + array("d", values).tobytes()


def unpacked(content: bytes) -> bytes:
    """Return the canonical text of the array."""
    count = (len(content) - 1) // _width(content)
    return encoded(struct.unpack_from(f"={count}{chr(content[0])}", content, 1))


def element_at(content: bytes, position: int) -> bytes:
    """Return the canonical text of one element."""
    return encoded(struct.unpack_from("=" + chr(content[0]), content, 1 + position * _width(content))[0])


def _width(content: bytes) -> int:
    return 4 if content[0] == SINGLE else 8
