"""Rewrite JSON text for the options of JSON.GET (INDENT, NEWLINE, SPACE) and of JSON.SET (FPHA).

Both functions work on the tokens of the text, and build no tree.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterator
from typing import Final

from redoubt.data.encodings.json_text import STRING_PATTERN, JsonError, decoded, encoded
from redoubt.data.json.nodes import decoding_bytes

# For each FPHA type: its name in errors, its significand bits, and the power of two at which it overflows.
FLOAT_TYPES: Final = {
    b"FP16": ("F16", 11, 16),
    b"BF16": ("BF16", 8, 128),
    b"FP32": ("F32", 24, 128),
    b"FP64": ("F64", 53, 1024),
}
_DOUBLE_BITS: Final = 53
_SINGLE_BITS: Final = 24
_SINGLE_DIGITS_MAX: Final = 9
_TOKEN: Final = STRING_PATTERN + rb"|\[]|{}|[-.\w]+|."
_STRING_OR_NUMBERS: Final = STRING_PATTERN + rb"|(\[[-+.,\deE\s]++])"


def indented(text: bytes, indent: bytes, newline: bytes, space: bytes) -> Iterator[bytes]:
    """Yield a canonical text in parts, with one member on each line."""
    level = 0
    for found in re.finditer(_TOKEN, text):
        token = found[0]
        if token in (b"]", b"}"):
            level -= 1
            yield from (newline, *[indent] * level, token)
        elif token in (b"[", b"{", b","):
            level += token != b","
            yield from (token, newline, *[indent] * level)
        else:
            yield token + space if token == b":" else token


def with_float_arrays(text: bytes, float_type: bytes, require: Callable[[int], None]) -> bytes:
    """Round each array of numbers in a valid text to a floating-point type, or raise JsonError.

    `require` can refuse the memory for each array.
    """
    name, bits, exponent_max = FLOAT_TYPES[float_type]

    def convert(found: re.Match[bytes]) -> bytes:
        try:
            if found[1]:
                require(decoding_bytes(found[1]))
                return encoded([_shortest(float(one), bits, exponent_max) for one in decoded(found[1])])
        except OverflowError:
            raise JsonError(f"value out of range for {name}", found.end() - 1) from None
        return found[0]

    return re.sub(_STRING_OR_NUMBERS, convert, text)


def _shortest(number: float, bits: int, exponent_max: int) -> float:
    """Return the number with the fewest digits that rounds to the same value of the type.

    For a 16-bit type, Redis prints all digits of a whole number, and rounds a decimal tie away from zero.
    Source: the serializer of ijson, the library that RedisJSON stores documents with.
    """
    if bits == _DOUBLE_BITS:
        return number
    stored = _rounded(number, bits, exponent_max)
    if math.frexp(stored)[1] > exponent_max:
        raise OverflowError
    if bits < _SINGLE_BITS and stored.is_integer():
        return stored
    printed = math.nextafter(stored, 2 * stored) if bits < _SINGLE_BITS else stored
    candidates = (float(f"{printed:.{decimals}e}") for decimals in range(_SINGLE_DIGITS_MAX))
    return next(one for one in candidates if _rounded(one, bits, exponent_max) == stored)


def _rounded(number: float, bits: int, exponent_max: int) -> float:
    """Round to the nearest value, with ties to even. Subnormal values share the lowest exponent."""
    unit = max(math.frexp(number)[1], 3 - exponent_max) - bits
    return math.copysign(math.ldexp(round(math.ldexp(number, -unit)), unit), number)
