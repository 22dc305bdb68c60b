"""The values in the rows of an aggregation: numbers, strings, arrays and null.

Expressions, reducers and replies convert values by the rules in this module, which are those of Redis.
"""

from __future__ import annotations

import math
import re
from collections.abc import Hashable
from typing import Any, Final, NamedTuple

type Value = float | bytes | list[Any] | None
type Fields = dict[bytes, Value]

# The approximate memory of a Python object and of its place in a container.
OBJECT_BYTES: Final = 64
_INTEGER_LIMIT: Final = 2.0**63
_NUMBER: Final = re.compile(rb"(?i)\s*+[-+]?(?:(?:\d++\.?\d*+|\.\d++)(?:e[-+]?\d++)?|inf|infinity|nan)")


class Row(NamedTuple):
    """A document or a group. `position` and `key` order the rows that no SORTBY tells apart."""

    position: int
    key: bytes
    fields: Fields

    def size_bytes(self) -> int:
        """Estimate the memory of the row."""
        return 5 * OBJECT_BYTES + len(self.key) + sum(map(size_of, self.fields.values()))

    def export(self) -> list[Any]:
        """Return the row in a form that can travel between nodes."""
        return [self.position, self.key, list(self.fields), list(self.fields.values())]


def import_row(exported: list[Any]) -> Row:
    """Undo `Row.export`."""
    position, key, names, values = exported
    return Row(position, key, dict(zip(names, values, strict=True)))


def number_of(value: Value) -> float | None:
    """Convert a value to a number, or return None. An empty string is 0."""
    if isinstance(value, float):
        return value
    if not isinstance(value, bytes):
        return None
    if not value:
        return 0.0
    return float(value) if _NUMBER.fullmatch(value) else None


def text_of(value: Value) -> bytes:
    """Convert a value to a string. Null and arrays give an empty string."""
    if isinstance(value, float):
        return format_number(value)
    return value if isinstance(value, bytes) else b""


def format_number(number: float) -> bytes:
    """Print a 64-bit integer in full, and any other number with 12 significant digits."""
    if number.is_integer() and abs(number) < _INTEGER_LIMIT:
        return b"%d" % number
    return b"%.12g" % number


def printed(value: Value) -> bytes | list[Any] | None:
    """Return a value as it appears in a reply, where numbers are strings."""
    if isinstance(value, float):
        return format_number(value)
    return [printed(item) for item in value] if isinstance(value, list) else value


def identity_of(value: Value) -> Hashable:
    """Return a dictionary key that equal values share. All NaNs are the same value."""
    if isinstance(value, list):
        return tuple([identity_of(item) for item in value])
    return math.nan if isinstance(value, float) and math.isnan(value) else value


def size_of(value: Value) -> int:
    """Estimate the memory of a value in bytes."""
    if isinstance(value, bytes):
        return OBJECT_BYTES + len(value)
    return OBJECT_BYTES + sum(map(size_of, value)) if isinstance(value, list) else OBJECT_BYTES
