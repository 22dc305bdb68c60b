"""The expressions of a JSONPath filter, as functions that `path_parser.py` composes.

An operand is a list of values. As in Redis 8.8, a comparison holds if it holds for any pair of values, and
`!=` is the negation of `==`. Only `!=` therefore holds for an operand without a value, or for values of
different types.
"""

from __future__ import annotations

import operator
from collections.abc import Callable
from typing import Any, Final

from redoubt.data.encodings.json_text import decoded
from redoubt.data.json.nodes import (
    are_equal,
    decoding_bytes,
    first_byte,
    is_container,
    is_number,
    json_type,
    text_of,
)
from redoubt.data.json.patterns import is_found
from redoubt.data.json.query import Filter, Query, Step
from redoubt.data.json.tree import STRING, TEXT_BYTES_MAX, Node, length_of

# A test takes as long as visiting this many values.
TEST_COST: Final = 3
# Decoding a container and sorting its names takes this many times as long as reading its text.
DECODING_COST: Final = 4

Operand = Callable[[Query, Node], list[Node]]
_ORDERS: Final[dict[str, Callable[[Any, Any], bool]]] = {
    "==": operator.eq, "<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge,
}  # fmt: skip


def literal(text: bytes) -> Operand:
    """Return an operand with a constant value."""
    return lambda query, current: [text]


def selection(steps: list[Step], is_relative: bool) -> Operand:
    """Return an operand that evaluates a path from `@` or from `$`."""

    def values(query: Query, current: Node) -> list[Node]:
        return [match.value for match in query.select(steps, current)]

    def root_values(query: Query, current: Node) -> list[Node]:
        if values not in query.root_operands:
            query.root_operands[values] = values(query, query.root)
        return query.root_operands[values]

    return values if is_relative else root_values


def exists(operand: Operand) -> Filter:
    """Return a filter that holds if the operand has any value."""

    def holds(query: Query, current: Node) -> bool:
        query.charge(0, TEST_COST)
        return bool(operand(query, current))

    return holds


def any_of(filters: list[Filter]) -> Filter:
    """Combine filters with `||`."""
    return filters[0] if len(filters) == 1 else lambda query, node: any(one(query, node) for one in filters)


def all_of(filters: list[Filter]) -> Filter:
    """Combine filters with `&&`."""
    return filters[0] if len(filters) == 1 else lambda query, node: all(one(query, node) for one in filters)


def comparison(left: Operand, sign: str, right: Operand) -> Filter:
    """Return a filter that compares two operands."""
    is_negated = sign == "!="
    tested = "==" if is_negated else sign

    def holds(query: Query, current: Node) -> bool:
        lefts, rights = left(query, current), right(query, current)
        if len(lefts) == 1 == len(rights):
            return _holds(query, lefts[0], tested, rights[0]) != is_negated
        query.charge(0, TEST_COST)
        if not (lefts and rights and query.compares_any_value):
            return is_negated
        query.is_portable = False
        return any(_holds(query, one, tested, other) for one in lefts for other in rights) != is_negated

    return holds


def _holds(query: Query, left: Node, sign: str, right: Node) -> bool:
    if is_container(left):
        return _are_equal(query, left, right, sign == "==")
    query.charge(length_of(left) + (0 if is_container(right) else length_of(right)), TEST_COST)
    query.expect(2 * decoding_bytes(left))
    if sign == "=~":
        if first_byte(left) != STRING or first_byte(right) != STRING:
            return False
        query.is_portable = False
        return is_found(query, text_of(left), text_of(right))
    if not (is_number(left) and is_number(right)) and json_type(left) != json_type(right):
        return False
    if left == right:
        return sign in ("==", "<=", ">=")
    return _ORDERS[sign](decoded(text_of(left)), decoded(text_of(right)))


def _are_equal(query: Query, container: Node, other: Node, is_equality: bool) -> bool:
    """Compare a container, which has no order, with any value."""
    length = length_of(container)
    if not is_equality or length != length_of(other) or container == other:
        query.charge(min(length, TEXT_BYTES_MAX), TEST_COST)
        return is_equality and container == other
    query.charge(2 * length * DECODING_COST, TEST_COST)
    query.expect(2 * decoding_bytes(container))
    return are_equal(container, other)
