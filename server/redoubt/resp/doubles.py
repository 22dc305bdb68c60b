"""Format integers and doubles as Redis 7.2 does, with the shortest text that round-trips.

    3   0.1   1.5e-7   1e+20   123456789012345680000   inf   -inf   -0

Redis prints integers up to 2^62 without an exponent. For other values, its fpconv library prints plain digits
if they are short, and otherwise an unpadded exponent. For a few values in a thousand, fpconv prints other
digits for the same double. Only `stored_text` reproduces those, because that is much slower.

Source: Redis `src/util.c` (d2string) and `deps/fpconv`.
"""

from __future__ import annotations

from math import isfinite
from typing import Final

from redoubt.resp.bulks import decimal, shortest
from redoubt.resp.grisu import grisu_text

_THOUSAND: Final = 1000
_TEXTS: Final = [b"%d" % number for number in range(_THOUSAND)]
_decimal: Final = decimal  # Bound once, to avoid a global lookup per call.
_shortest: Final = shortest


def integer_text(number: int) -> bytes:
    """Return the decimal digits of an integer."""
    return _TEXTS[number] if 0 <= number < _THOUSAND else _decimal(number)


def double_text(value: float) -> bytes:
    """Return the shortest text of a double, in the notation of Redis."""
    return _shortest(value)


def stored_text(value: float) -> bytes:
    """Return the string that Redis has stored as this double, byte for byte."""
    is_plain_integer = value.is_integer() and abs(value) <= 2.0**62
    return grisu_text(value) if isfinite(value) and not is_plain_integer else _shortest(value)
