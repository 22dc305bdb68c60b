"""The numeric operations of AROP for the interpreted server. `sparse_slots.pyx` computes them in C.

Redis computes with `long double` and prints 17 significant digits. Values that are not numbers are skipped.
"""

from __future__ import annotations

import operator
import re
from decimal import Context, Decimal
from fractions import Fraction
from functools import reduce
from math import inf
from typing import Final

# The numbers of the operations. `redoubt.commands.arrays.array_search` and `sparse_slots.pyx` use the same
# order.
SUM, MIN, MAX, AND, OR, XOR = range(6)
DIGITS: Final = 17
MANTISSA_BITS: Final = 64
# The binary exponents of a long double, and the longest number that Redis parses.
EXPONENTS: Final = range(-16445, 16384)
NUMBER_BYTES_MAX: Final = 5 * 1024 - 1
_DECIMAL: Final = rb"(?i)[+-]?(?:(?:\d++\.?\d*|\.\d+)(?:e[+-]?\d{1,4})?|inf|infinity)"
_HEXADECIMAL: Final = rb"(?i)([+-]?0x)(?=\.?[\da-f])([\da-f]*+)\.?([\da-f]*)(?:p([+-]?\d{1,5}))?"
_BITWISE: Final = {AND: operator.and_, OR: operator.or_, XOR: operator.xor}

# A float stands for a zero, an infinity or NaN, which a Fraction cannot represent with a sign.
Number = Fraction | float


def aggregate(values: list[bytes], operation: int) -> bytes | int | None:
    """Return the text of a sum, minimum or maximum, the result of a bitwise operation, or None."""
    numbers = [number for number in map(_parse, values) if number is not None]
    if operation in _BITWISE:
        integers = [int(number) for number in numbers if -(2**63) <= number <= 2**63 - 1]
        return reduce(_BITWISE[operation], integers) if integers else None
    if not numbers:
        return None
    if operation == SUM:
        return _text(reduce(_add, numbers))
    return _text(min(numbers) if operation == MIN else max(numbers))


def _parse(value: bytes) -> Number | None:
    if len(value) > NUMBER_BYTES_MAX:
        return None
    if re.fullmatch(_DECIMAL, value):
        decimal = Decimal(value.decode())
        if decimal.is_infinite():
            return float(decimal)
        exact = Fraction(decimal)
    elif match := re.fullmatch(_HEXADECIMAL, value):
        prefix, whole, fraction, power = match.groups()
        exact = int(prefix + whole + fraction, 16) * Fraction(2) ** (int(power or 0) - 4 * len(fraction))
    else:
        return None
    if not exact:
        return -0.0 if value.startswith(b"-") else 0.0
    number = _rounded(exact)
    return number if isinstance(number, Fraction) else None


def _rounded(exact: Fraction) -> Number:
    """Round to the nearest long double."""
    exponent = exact.numerator.bit_length() - exact.denominator.bit_length()
    exponent -= abs(exact) < Fraction(2) ** exponent
    if exponent >= EXPONENTS.stop:
        return inf if exact > 0 else -inf
    unit = Fraction(2) ** max(exponent + 1 - MANTISSA_BITS, EXPONENTS.start)
    return round(exact / unit) * unit or 0.0


def _add(one: Number, other: Number) -> Number:
    if not isinstance(one, Fraction):
        return (one or other) if isinstance(other, Fraction) else one + other
    if not isinstance(other, Fraction):
        return other or one
    return _rounded(one + other)


def _text(number: Number) -> bytes:
    """Format like C's %.17Lg."""
    if not isinstance(number, Fraction):
        return b"%g" % number
    rounded = Context(prec=DIGITS).divide(Decimal(number.numerator), Decimal(number.denominator)).normalize()
    power = rounded.adjusted()
    return (f"{rounded:f}" if -4 <= power < DIGITS else f"{rounded.scaleb(-power):f}e{power:+03}").encode()
