"""The expressions of a JSONPath filter, as functions that `path_parser.py` composes.

An operand that matches no value or several values is undefined. Only `!=` holds for an undefined operand or
for operands of different types.

`=~` uses RE2, which is imported at first use. Python's `re` backtracks, so one pattern could block the server
for hours.
"""

from __future__ import annotations

import operator
from collections.abc import Callable
from functools import lru_cache
from importlib import import_module
from typing import Any, Final

from redoubt.data.encodings.json_text import JsonError, decoded
from redoubt.data.json.nodes import (
    are_equal,
    decoding_bytes,
    first_byte,
    is_container,
    is_number,
    json_type,
    text_of,
)
from redoubt.data.json.query import Filter, Query, Step
from redoubt.data.json.tree import STRING, Node, length_of

# Together, these limits bound the memory of the compiled patterns. RE2 also caches 128 patterns.
PATTERN_BYTES_MAX: Final = 4096
PATTERN_MEMORY_BYTES_MAX: Final = 256 * 1024
PATTERNS_CACHED: Final = 16
# At worst, RE2 runs each instruction of a pattern on each byte. Most searches are far faster.
INSTRUCTIONS_PER_COST: Final = 16

Operand = Callable[[Query, Node], list[Node]]
_ORDERS: Final[dict[str, Callable[[Any, Any], bool]]] = {
    "==": operator.eq, "!=": operator.ne,
    "<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge,
}  # fmt: skip


def literal(text: bytes) -> Operand:
    """Return an operand with a constant value."""
    return lambda query, current: [text]


def selection(steps: list[Step], is_relative: bool) -> Operand:
    """Return an operand that evaluates a path from `@` or from `$`."""

    def values(query: Query, current: Node) -> list[Node]:
        return [match.value for match in query.select(steps, current if is_relative else query.root)]

    return values


def exists(operand: Operand) -> Filter:
    """Return a filter that holds if the operand has any value."""

    def holds(query: Query, current: Node) -> bool:
        query.charge(0)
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

    def holds(query: Query, current: Node) -> bool:
        lefts, rights = left(query, current), right(query, current)
        if len(lefts) != 1 or len(rights) != 1:
            query.charge(0)
            return sign == "!="
        query.charge(length_of(lefts[0]) + length_of(rights[0]))
        if not is_container(lefts[0]) or length_of(lefts[0]) == length_of(rights[0]):
            query.expect(2 * decoding_bytes(lefts[0]))
        return _is_found(query, lefts[0], rights[0]) if sign == "=~" else _compare(lefts[0], sign, rights[0])

    return holds


def _compare(left: Node, sign: str, right: Node) -> bool:
    if not (is_number(left) and is_number(right)) and json_type(left) != json_type(right):
        return sign == "!="
    if is_container(left):
        return sign == ("==" if are_equal(left, right) else "!=")
    if left == right:
        return sign in ("==", "<=", ">=")
    return _ORDERS[sign](decoded(text_of(left)), decoded(text_of(right)))


def _is_found(query: Query, subject: Node, pattern: Node) -> bool:
    if first_byte(subject) != STRING or first_byte(pattern) != STRING:
        return False
    compiled = _compiled(text_of(pattern))
    if pattern not in query.patterns:
        query.patterns = [pattern, *query.patterns[: PATTERNS_CACHED - 1]]
        query.charge(0, compiled.programsize)
    query.charge(length_of(subject) * compiled.programsize // INSTRUCTIONS_PER_COST)
    return compiled.search(decoded(text_of(subject)).encode()) is not None


@lru_cache(PATTERNS_CACHED)
def _compiled(pattern: bytes) -> Any:
    if len(pattern) > PATTERN_BYTES_MAX:
        raise JsonError(f"a regular expression can have at most {PATTERN_BYTES_MAX} bytes")
    re2 = import_module("re2")
    options = re2.Options()
    options.max_mem, options.log_errors, options.never_capture = PATTERN_MEMORY_BYTES_MAX, False, True
    try:
        return re2.compile(decoded(pattern).encode(), options)
    except re2.error as error:
        raise JsonError(f"invalid regular expression: {error.args[0].decode(errors='replace')}") from None
