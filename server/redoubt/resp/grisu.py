"""Format a double with exactly the digits that Redis prints, which come from the Grisu2 algorithm.

Grisu2 rounds to 64 bits, so its digits sometimes differ from the shortest ones that `repr` finds. Both texts
mean the same double. The difference matters where Redis stores a user's string as a double, as in arrays.

Source: Florian Loitsch, "Printing Floating-Point Numbers Quickly and Accurately with Integers", 2010.
"""

from __future__ import annotations

import sys
from functools import cache
from math import frexp, ldexp, ulp
from typing import Final

BITS: Final = 64
# Redis scales by the first of these powers of ten that leaves at most 60 bits after the binary point.
POWERS: Final = range(-348, 341, 8)
FRACTION_BITS_MAX: Final = 60
# The scaled value has at most this many digits before and after the decimal point.
INTEGER_DIGITS: Final = 10
PLACES: Final = 20


def grisu_text(value: float) -> bytes:
    """Return the text of a finite double other than zero."""
    return (("-" if value < 0 else "") + format_digits(*_digits(abs(value)))).encode()


def format_digits(digits: str, power: int) -> str:
    """Write digits * 10 ** power in plain or in scientific notation, as Redis chooses."""
    count = len(digits)
    exponent = power + count - 1
    if power >= 0 and abs(exponent) < count + 7:
        return digits + "0" * power
    if power < 0 and (power > -7 or abs(exponent) < 4):
        point = count + power
        if point <= 0:
            return "0." + "0" * -point + digits
        return digits[:point] + "." + digits[point:]
    fraction = "." + digits[1:] if count > 1 else ""
    return f"{digits[0]}{fraction}e{'-' if exponent < 0 else '+'}{abs(exponent)}"


def _digits(value: float) -> tuple[str, int]:
    """Return the digits of a positive, finite double, and the power of ten of the last digit."""
    fraction, exponent = frexp(value)
    significand = int(ldexp(fraction, BITS))
    above = int(ldexp(ulp(value), BITS - exponent - 1))
    below = above // 2 if fraction == 0.5 and value >= sys.float_info.min else above
    power, factor, fraction_bits = _scale(exponent)
    low, exact, high = (
        ((((significand + offset) * factor + (1 << BITS - 1)) >> BITS) + margin) * 10**PLACES
        for offset, margin in ((-below, 1), (0, 0), (above, -1))
    )
    # Find the largest power of ten with a multiple between the bounds. Only an integer may equal `low`.
    place, step = INTEGER_DIGITS, 10 ** (INTEGER_DIGITS + PLACES) << fraction_bits
    while high % step >= high - low + (place >= 0):
        place, step = place - 1, step // 10
    nearest = (2 * exact + step) // (2 * step)
    return str(min(max(nearest, -(-low // step)), high // step)), place - power


@cache
def _scale(exponent: int) -> tuple[int, int, int]:
    """Return the power of ten for a binary exponent, its top 64 bits, and the product's fraction bits."""
    precision = 4 * (BITS - POWERS[0])
    for power in POWERS:
        exact = (10 ** max(power, 0) << precision) // 10 ** max(-power, 0)
        excess = exact.bit_length() - BITS
        fraction_bits = precision - excess - exponent
        if fraction_bits <= FRACTION_BITS_MAX:
            return power, ((exact >> excess - 1) + 1) >> 1, fraction_bits
    raise AssertionError(exponent)
