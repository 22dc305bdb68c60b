"""Add floating-point numbers without rounding.

A rounded sum depends on the order of its terms, so resharding would change the result of SUM, AVG and STDDEV.
Every finite double is an integer divided by a power of two, and so is a sum of doubles.
"""

from __future__ import annotations

import math
from fractions import Fraction


class ExactSum:
    """The sum of one power of some numbers."""

    __slots__ = ("_nonfinite", "_numerator", "_power", "_shift")

    def __init__(self, power: int) -> None:
        self._power = power
        self._numerator = 0
        self._shift = 0  # The denominator is 2 ** shift.
        self._nonfinite = 0.0  # The sum of the infinities and NaNs.

    def add(self, number: float) -> None:
        """Add the power of a number."""
        if math.isfinite(number):
            numerator, denominator = number.as_integer_ratio()
            self._add(numerator**self._power, (denominator.bit_length() - 1) * self._power)
        else:
            self._nonfinite += number**self._power

    def add_scaled(self, integer: int, exponent: int) -> None:
        """Add integer * 2 ** exponent."""
        self._add(integer << max(exponent, 0), max(-exponent, 0))

    def export(self) -> list[bytes | float]:
        """Return the arguments for `absorb`."""
        return [b"%x" % self._numerator, self._shift, self._nonfinite]

    def absorb(self, numerator: bytes, shift: int, nonfinite: float) -> None:
        """Add an exported sum."""
        self._add(int(numerator, 16), shift)
        self._nonfinite += nonfinite

    def value(self) -> Fraction | float:
        """Return the sum, which is a float only if it is not finite."""
        return self._nonfinite or Fraction(self._numerator, 1 << self._shift)

    def _add(self, numerator: int, shift: int) -> None:
        """Add numerator / 2 ** shift, over the larger of the two denominators."""
        if shift > self._shift:
            self._numerator <<= shift - self._shift
            self._shift = shift
        self._numerator += numerator << self._shift - shift


def rounded(number: Fraction | float) -> float:
    """Return the nearest double."""
    try:
        return float(number)
    except OverflowError:
        return math.inf if number > 0 else -math.inf
