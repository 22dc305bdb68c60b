"""The arithmetic and comparison operators of expressions.

Arithmetic converts strings to numbers and follows IEEE 754, so a domain error gives NaN. A comparison is
numeric if either operand is a number.
"""

from __future__ import annotations

import math
import operator
from collections.abc import Callable
from typing import Any, Final

from redoubt.resp.replies import CommandError
from redoubt.search.pipeline.ordering import sort_key
from redoubt.search.pipeline.values import Value, number_of, text_of

type Operator = Callable[[Value, Value], Value]


def operand(value: Value) -> float:
    """Convert a value to a number, or fail the query."""
    number = number_of(value)
    if number is None:
        raise CommandError(b"Error converting string '%b' to number" % text_of(value)[:128])
    return number


def _divide(dividend: float, divisor: float) -> float:
    return dividend / divisor if divisor else math.nan


def _remainder(dividend: float, divisor: float) -> float:
    return math.fmod(dividend, divisor) if divisor and not math.isinf(dividend) else math.nan


def _power(base: float, exponent: float) -> float:
    try:
        return math.pow(base, exponent)
    except ValueError, OverflowError:
        if base < 0 and not exponent.is_integer():
            return math.nan
        return math.copysign(math.inf, base) if exponent % 2 == 1 else math.inf


def _arithmetic(compute: Callable[[float, float], float]) -> Operator:
    return lambda left, right: compute(operand(left), operand(right))


def _is_equal(left: Value, right: Value) -> bool:
    if isinstance(left, float) or isinstance(right, float):
        return number_of(left) == number_of(right)
    return left == right


def _comparison(holds: Callable[[Any, Any], bool]) -> Operator:
    def compare(left: Value, right: Value) -> float:
        if left is None or right is None:  # Null is less than every other value.
            return float(holds(left is not None, right is not None))
        if isinstance(left, float) or isinstance(right, float):
            return float(holds(operand(left), operand(right)))
        return float(holds(sort_key(left), sort_key(right)))

    return compare


OPERATORS: Final[dict[bytes, Operator]] = {
    b"+": _arithmetic(operator.add),
    b"-": _arithmetic(operator.sub),
    b"*": _arithmetic(operator.mul),
    b"/": _arithmetic(_divide),
    b"%": _arithmetic(_remainder),
    b"^": _arithmetic(_power),
    b"==": lambda left, right: float(_is_equal(left, right)),
    b"!=": lambda left, right: float(not _is_equal(left, right)),
    b"<": _comparison(operator.lt),
    b"<=": _comparison(operator.le),
    b">": _comparison(operator.gt),
    b">=": _comparison(operator.ge),
}
