"""The operators of VSIM's FILTER expressions, with the type conversions of Redis 8.8.

Arithmetic and ordering convert both operands to numbers, and follow IEEE 754 instead of raising errors.
"""

from __future__ import annotations

import math
import operator
from collections.abc import Callable
from typing import Any, Final

import numpy as np

type Operand = float | str | list[Any] | None
type Operator = Callable[[Operand, Operand], Operand]

# Redis converts a longer string to 0.
NUMBER_LENGTH_MAX: Final = 255


def is_true(operand: Operand) -> bool:
    """Return False for 0, null and the empty string."""
    return bool(operand) or isinstance(operand, list)


def _number(operand: Operand) -> float:
    if not isinstance(operand, str):
        return float(operand) if isinstance(operand, (int, float)) else 0.0
    if len(operand) > NUMBER_LENGTH_MAX or "_" in operand or operand[-1:].isspace() or not operand.isascii():
        return 0.0
    try:
        return float(operand)
    except ValueError:
        return 0.0


def _equals(left: Operand, right: Operand) -> bool:
    if left is None or right is None or (isinstance(left, str) and isinstance(right, str)):
        return left == right
    return _number(left) == _number(right)


def _is_in(left: Operand, right: Operand) -> bool:
    if isinstance(right, list):
        return any(_equals(left, item) for item in right)
    return isinstance(left, str) and isinstance(right, str) and left in right


def _numeric(function: Callable[[float, float], float]) -> Operator:
    return lambda left, right: function(_number(left), _number(right))


def _total(function: Callable[[float, float], float], ieee_function: np.ufunc) -> Operator:
    """Extend a function to the arguments for which Python raises an error."""

    def compute(left: float, right: float) -> float:
        try:
            return function(left, right)
        except ArithmeticError, ValueError:
            with np.errstate(all="ignore"):
                return float(ieee_function(left, right))

    return _numeric(compute)


# Each operator with its precedence. The parser gives `not` a dummy left operand.
OPERATORS: Final[dict[str, tuple[int, Operator]]] = {
    "or": (0, lambda left, right: is_true(left) or is_true(right)),
    "and": (1, lambda left, right: is_true(left) and is_true(right)),
    "==": (2, _equals),
    "!=": (2, lambda left, right: not _equals(left, right)),
    "<": (2, _numeric(operator.lt)),
    "<=": (2, _numeric(operator.le)),
    ">": (2, _numeric(operator.gt)),
    ">=": (2, _numeric(operator.ge)),
    "in": (2, _is_in),
    "+": (3, _numeric(operator.add)),
    "-": (3, _numeric(operator.sub)),
    "*": (4, _numeric(operator.mul)),
    "/": (4, _total(operator.truediv, np.divide)),
    "%": (4, _total(math.fmod, np.fmod)),
    "**": (5, _total(math.pow, np.power)),
    "not": (6, lambda _, right: not is_true(right)),
}
