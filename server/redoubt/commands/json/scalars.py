"""The JSON commands that change numbers, strings and booleans.

Two integers give an integer or an overflow error. Any other pair of numbers gives a float.
"""

from __future__ import annotations

import math
import operator
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from redoubt.command_table.declare import WRITE
from redoubt.commands.json.access import (
    GROWS,
    PER_BYTE,
    PER_MATCH,
    json_command,
    limit_arguments,
    number_reply,
    path_argument,
    rejection,
    value_argument,
    wrong_value_type,
)
from redoubt.commands.json.edit import Edit, Outcome, update, update_reply
from redoubt.data.encodings.integers import INTEGER_MAX, INTEGER_MIN
from redoubt.data.encodings.json_text import encoded
from redoubt.data.json import nodes
from redoubt.data.json.tree import STRING, Node
from redoubt.resp.replies import Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

# Redis takes the exponent of an integer power as an unsigned 32-bit integer.
EXPONENT_MAX: Final = 0xFFFFFFFF
INTEGER_BITS: Final = 64
OVERFLOW: Final = "numeric overflow"

Operation = Callable[[Any, Any], Any]


@json_command("NUMINCRBY", "key path value", WRITE, PER_MATCH, "Add to JSON numbers.")
def json_numincrby(ctx: Session, argv: list[bytes]) -> Reply:
    return _calculate_all(ctx, argv, operator.add)


@json_command("NUMMULTBY", "key path value", WRITE, PER_MATCH, "Multiply JSON numbers.")
def json_nummultby(ctx: Session, argv: list[bytes]) -> Reply:
    return _calculate_all(ctx, argv, operator.mul)


@json_command("NUMPOWBY", "key path value", WRITE, PER_MATCH, "Raise JSON numbers to a power.")
def json_numpowby(ctx: Session, argv: list[bytes]) -> Reply:
    return _calculate_all(ctx, argv, _power)


@json_command("STRAPPEND", "key [path] value", GROWS, PER_BYTE, "Append a JSON string to JSON strings.")
def json_strappend(ctx: Session, argv: list[bytes]) -> Reply:
    limit_arguments(argv, 4)
    path, tail = path_argument(argv[:-1], 2), value_argument(ctx, argv[-1])
    edit = Edit(ctx, argv[1])
    lengths = edit.apply(
        edit.locations(path.steps, reads_content=True), partial(_append, edit, tail), argv[-1]
    )
    edit.commit(b"json.strappend", argv)
    return update_reply(lengths, path, b"not a string")


@json_command("TOGGLE", "key [path]", WRITE, PER_MATCH, "Invert JSON booleans.")
def json_toggle(ctx: Session, argv: list[bytes]) -> Reply:
    limit_arguments(argv, 3)
    path = path_argument(argv, 2)
    reply = update_reply(update(ctx, argv, path, _toggle), path, b"not a bool")
    return (b"true" if reply else b"false") if path.is_legacy else reply


def _calculate_all(ctx: Session, argv: list[bytes], operation: Operation) -> Reply:
    """RESP2 clients receive JSON text. RESP3 clients receive an array of numbers, even for a legacy path."""
    path = path_argument(argv, 2)
    texts: list[Any] = update(ctx, argv, path, partial(_calculate, operation, value_argument(ctx, argv[3])))
    if ctx.resp == 3:
        return [None if text is None else number_reply(text) for text in texts]
    if path.is_legacy:
        return update_reply(texts, path, b"does not contains a number")
    return b"[%b]" % b",".join([text or b"null" for text in texts])


def _calculate(operation: Operation, operand: Node, value: Node) -> Outcome:
    if not nodes.is_number(value):
        return None, None
    if not nodes.is_number(operand):
        raise rejection("bad input number")
    result = operation(nodes.number_of(value), nodes.number_of(operand))
    if isinstance(result, int) and not INTEGER_MIN <= result <= INTEGER_MAX:
        raise rejection(OVERFLOW)
    if not math.isfinite(result):
        raise rejection("result is not a number")
    text = encoded(result)
    return text, text


def _power(base: Any, exponent: Any) -> Any:
    if isinstance(base, int) and isinstance(exponent, int):
        if not 0 <= exponent <= (INTEGER_BITS if abs(base) > 1 else EXPONENT_MAX):
            raise rejection(OVERFLOW)
        return base**exponent
    try:
        return math.pow(base, exponent)
    except ValueError, OverflowError:
        return math.nan


def _append(edit: Edit, tail: Node, value: Node) -> Outcome:
    if nodes.first_byte(value) != STRING:
        return None, None
    if nodes.first_byte(tail) != STRING:
        raise wrong_value_type(b"string", tail)
    edit.expect(nodes.decoding_bytes(value) + nodes.decoding_bytes(tail))
    text = nodes.text_of(value)[:-1] + nodes.text_of(tail)[1:]
    return text, len(nodes.content_of(text))


def _toggle(value: Node) -> Outcome:
    if value == b"true":
        return b"false", 0
    return (b"true", 1) if value == b"false" else (None, None)
