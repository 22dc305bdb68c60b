"""Formats numbers, and joins the pending output of a connection.

`redoubt.resp.doubles`, the reply encoders and the runtime call these functions. The compiled server uses
`bulks.pyx`.
"""

from __future__ import annotations

from math import isinf, isnan
from typing import Final

from redoubt.resp.grisu import format_digits

# A larger integral double can have an exponent.
PLAIN_INTEGER_MAX: Final = 1 << 62


def decimal(number: int) -> bytes:
    """Format an integer in decimal."""
    return b"%d" % number


def integer_line(number: int) -> bytes:
    """Encode an integer reply."""
    return b":%d\r\n" % number


def take_joined(pieces: list[bytes]) -> bytes:
    """Join the pieces and empty the list. The compiled version keeps the capacity of a short list."""
    joined = b"".join(pieces)
    pieces.clear()
    return joined


def shortest(value: float) -> bytes:
    """Format a double as `redoubt.resp.doubles` describes."""
    if isnan(value):
        return b"nan"
    if isinf(value):
        return b"inf" if value > 0 else b"-inf"
    if -PLAIN_INTEGER_MAX <= value <= PLAIN_INTEGER_MAX and value == int(value):
        number = int(value)
        # A negative zero keeps its sign.
        return decimal(number) if number or repr(value)[0] != "-" else b"-0"
    text = repr(value)
    sign = ""
    if text[0] == "-":
        sign, text = "-", text[1:]
    mantissa, _, exponent = text.partition("e")
    whole, _, fraction = mantissa.partition(".")
    if fraction == "0":
        fraction = ""
    digits = (whole + fraction).lstrip("0")
    # The value is digits * 10 ** power.
    power = (int(exponent) if exponent else 0) - len(fraction)
    stripped = digits.rstrip("0")
    power += len(digits) - len(stripped)
    return (sign + format_digits(stripped, power)).encode()
