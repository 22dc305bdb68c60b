"""Convert the binary JSON of Redis 8.8 to JSON text, in steps.

The encoding is CBOR (RFC 8949) with definite lengths. An array of numbers of one type is a tagged byte string
of little-endian numbers (RFC 8746). Redis chooses the narrowest type that holds all numbers exactly, so the
text has the exact value of each number. Redis itself prints fewer digits for a narrow type.

Source: the two RFCs, and the output of the library that RedisJSON 8.8.0 stores documents with.
"""

from __future__ import annotations

import math
import struct
from typing import Final

from redoubt.data.encodings.json_text import DEPTH_MAX, TOO_DEEP, JsonError, encoded

# A step converts at most this many values, which takes about as long as a step of the text parser.
VALUES_PER_STEP: Final = 256

# The major types.
_UNSIGNED: Final = 0
_NEGATIVE: Final = 1
_BYTES: Final = 2
_TEXT: Final = 3
_ARRAY: Final = 4
_MAP: Final = 5
_TAG: Final = 6
_CONSTANTS: Final = {0xF4: b"false", 0xF5: b"true", 0xF6: b"null"}
# The format character of `struct` for each initial byte of a float, and for each tag of a typed array.
_FLOATS: Final = {0xF9: ">e", 0xFA: ">f", 0xFB: ">d"}
_BFLOAT_TAG: Final = 0x10000  # A private tag. The number is the upper half of a 32-bit float.
_ELEMENTS: Final = {
    64: "B", 69: "H", 70: "I", 71: "Q", 72: "b", 77: "h", 78: "i", 79: "q", 84: "e", 85: "f", 86: "d",
    _BFLOAT_TAG: "H",
}  # fmt: skip
_INTEGER_MAX: Final = 0x7FFFFFFFFFFFFFFF


class _Container:
    """An unfinished array or object. In an object, names and values both count as items."""

    def __init__(self, closing: bytes, count: int, tag: int) -> None:
        self.closing = closing
        self.count = count
        self.done = 0
        # The tag of a typed array, or 0.
        self.tag = tag


class CborConverter:
    """Call `step` until `is_done`, and concatenate the results. Each step may raise JsonError."""

    def __init__(self, data: bytes) -> None:
        self.is_done = False
        self._data = data
        self._at = 0
        self._containers: list[_Container] = []

    def step(self) -> bytes:
        """Return the next part of the text."""
        out: list[bytes] = []
        containers = self._containers
        left = VALUES_PER_STEP
        while left > 0 and not self.is_done:
            left -= self._convert_item(containers[-1], out) if containers else self._convert_value(out)
            while containers and containers[-1].done == containers[-1].count:
                out.append(containers.pop().closing)
            self.is_done = not containers
        if self.is_done and self._at != len(self._data):
            raise JsonError("trailing bytes")
        return b"".join(out)

    def _convert_item(self, container: _Container, out: list[bytes]) -> int:
        """Convert the next item or items of a container, and return their number."""
        is_name = container.closing == b"}" and container.done % 2 == 0
        if container.done:
            out.append(b":" if container.closing == b"}" and not is_name else b",")
        if container.tag:
            count = min(container.count - container.done, VALUES_PER_STEP)
            container.done += count
            out.append(encoded(self._numbers(container.tag, count))[1:-1])
            return count
        if is_name and self._at < len(self._data) and self._data[self._at] >> 5 != _TEXT:
            raise JsonError("key must be a string")
        container.done += 1
        return self._convert_value(out)

    def _convert_value(self, out: list[bytes]) -> int:
        """Convert a scalar, or enter a container. Return 1."""
        initial = self._take(1)[0]
        kind = initial >> 5
        if initial in _CONSTANTS:
            out.append(_CONSTANTS[initial])
        elif initial in _FLOATS:
            out.append(encoded(_finite(self._unpacked(_FLOATS[initial]))[0]))
        elif kind in (_UNSIGNED, _NEGATIVE):
            number = self._argument(initial)
            if kind == _NEGATIVE and number > _INTEGER_MAX:
                raise JsonError("number out of range")
            out.append(b"%d" % (number if kind == _UNSIGNED else -1 - number))
        elif kind == _TEXT:
            try:
                out.append(encoded(self._take(self._argument(initial)).decode()))
            except UnicodeDecodeError:
                raise JsonError("invalid UTF-8") from None
        elif kind in (_ARRAY, _MAP, _TAG):
            if len(self._containers) == DEPTH_MAX:
                raise JsonError(TOO_DEEP)
            out.append(b"{" if kind == _MAP else b"[")
            self._containers.append(self._container(kind, self._argument(initial)))
        else:
            raise JsonError(f"the unsupported CBOR item {initial:#04x}")
        return 1

    def _container(self, kind: int, argument: int) -> _Container:
        if kind != _TAG:
            return _Container(b"}", 2 * argument, 0) if kind == _MAP else _Container(b"]", argument, 0)
        if argument not in _ELEMENTS:
            raise JsonError(f"the unsupported CBOR tag {argument}")
        initial = self._take(1)[0]
        count, rest = divmod(self._argument(initial), struct.calcsize("<" + _ELEMENTS[argument]))
        if initial >> 5 != _BYTES or rest:
            raise JsonError("a malformed typed array")
        return _Container(b"]", count, argument)

    def _numbers(self, tag: int, count: int) -> list[int | float]:
        numbers = self._unpacked(f"<{count}{_ELEMENTS[tag]}")
        if tag == _BFLOAT_TAG:
            widened = struct.pack(f"<{count}I", *[int(bits) << 16 for bits in numbers])
            numbers = list(struct.unpack(f"<{count}f", widened))
        return _finite(numbers)

    def _unpacked(self, layout: str) -> list[int | float]:
        return list(struct.unpack(layout, self._take(struct.calcsize(layout))))

    def _argument(self, initial: int) -> int:
        """Read the number, length or tag that belongs to an initial byte."""
        short = initial & 0x1F
        if short > 27:
            raise JsonError(f"the unsupported CBOR item {initial:#04x}")
        return short if short < 24 else int.from_bytes(self._take(1 << short - 24), "big")

    def _take(self, size: int) -> bytes:
        if size > len(self._data) - self._at:
            raise JsonError("EOF while parsing a value")
        self._at += size
        return self._data[self._at - size : self._at]


def _finite(numbers: list[int | float]) -> list[int | float]:
    if not all(map(math.isfinite, numbers)):
        raise JsonError("number out of range")
    return numbers
