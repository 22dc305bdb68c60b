"""The JSON.ARR* commands. A negative index counts from the end of the array.

ARRINSERT refuses an index that is out of range. The other commands use the nearest element.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import POPS, READONLY, WRITE
from redoubt.commands.arguments import integer
from redoubt.commands.json.access import (
    GROWS,
    PER_BYTE,
    PER_MATCH,
    describe,
    json_command,
    limit_arguments,
    no_such_path,
    path_argument,
    read_values,
    rejection,
    value_argument,
)
from redoubt.commands.json.edit import Outcome, update, update_reply
from redoubt.commands.json.memory import ReplyBudget, require_temporary
from redoubt.commands.json.reply_formats import (
    EXPAND,
    expanded,
    format_argument,
    is_format_option,
    require_expansion,
    require_resp3,
)
from redoubt.data.json import nodes
from redoubt.data.json.tree import ARRAY, Member, Node, length_of
from redoubt.resp.replies import Reply, SimpleString

if TYPE_CHECKING:
    from redoubt.state.server import Session

NOT_AN_ARRAY: Final = b"not an array"
# The result for an empty array is not null, because a legacy path fails only for another type.
NO_ELEMENT: Final = SimpleString(b"empty")
# The objects of one new element, without its text.
ELEMENT_BYTES: Final = 128


@json_command("ARRAPPEND", "key path value [value ...]", GROWS, PER_BYTE, "Append values to JSON arrays.")
def json_arrappend(ctx: Session, argv: list[bytes]) -> Reply:
    return _insert_all(ctx, argv, None, argv[3:])


@json_command(
    "ARRINSERT", "key path index value [value ...]", GROWS, PER_BYTE, "Insert values into JSON arrays."
)
def json_arrinsert(ctx: Session, argv: list[bytes]) -> Reply:
    return _insert_all(ctx, argv, integer(argv[3]), argv[4:])


@json_command(
    "ARRPOP",
    "key [FORMAT <STRINGS | EXPAND1 | EXPAND>] [path [index]]",
    WRITE | POPS,
    PER_BYTE,
    "Remove and return an element of JSON arrays.",
)
def json_arrpop(ctx: Session, argv: list[bytes]) -> Reply:
    reply_format = b""
    if is_format_option(argv, 2):
        reply_format = format_argument(argv[3], b"STRINGS")
        require_resp3(ctx)
        argv = argv[:2] + argv[4:]  # This form propagates, because older replicas lack the option.
    limit_arguments(argv, 4)
    path = path_argument(argv, 2)
    if path.is_legacy and reply_format:
        raise rejection("Legacy paths are supported only with FORMAT STRINGS")
    index = integer(argv[3]) if len(argv) > 3 else -1
    results = update(ctx, argv, path, partial(_pop, ctx, ReplyBudget(ctx), reply_format, index))
    if path.is_legacy:
        results = [update_reply(results, path, NOT_AN_ARRAY)]
    results = [None if result is NO_ELEMENT else result for result in results]
    return results[0] if path.is_legacy else results


@json_command("ARRTRIM", "key path start stop", WRITE, PER_BYTE, "Keep an inclusive range of JSON arrays.")
def json_arrtrim(ctx: Session, argv: list[bytes]) -> Reply:
    path, trim = path_argument(argv, 2), partial(_trim, integer(argv[3]), integer(argv[4]))
    return update_reply(update(ctx, argv, path, trim), path, NOT_AN_ARRAY)


@json_command("ARRLEN", "key [path]", READONLY, PER_MATCH, "Return the lengths of JSON arrays.")
def json_arrlen(ctx: Session, argv: list[bytes]) -> Reply:
    limit_arguments(argv, 3)
    path = path_argument(argv, 2)
    return describe(read_values(ctx, argv[1], path), path, b"array", nodes.member_count)


@json_command("ARRINDEX", "key path value [start [stop]]", READONLY, PER_BYTE, "Find a value in JSON arrays.")
def json_arrindex(ctx: Session, argv: list[bytes]) -> Reply:
    limit_arguments(argv, 6)
    path, wanted = path_argument(argv, 2), value_argument(ctx, argv[3])
    start, stop = [*map(integer, argv[4:]), 0, 0][:2]
    values = read_values(ctx, argv[1], path, reads_content=True)
    if values is None:
        raise no_such_path(path)
    if nodes.is_container(wanted):
        require_temporary(ctx, nodes.decoding_bytes(wanted))
    return describe(values, path, b"array", partial(_find, wanted, start, stop))


def _insert_all(ctx: Session, argv: list[bytes], index: int | None, texts: list[bytes]) -> Reply:
    path = path_argument(argv, 2)
    # The values exist as elements, as leaves and as one text.
    ctx.require_growth(3 * sum([len(text) for text in texts]) + ELEMENT_BYTES * len(texts))
    elements: list[Member] = [(b"", value_argument(ctx, text)) for text in texts]
    results = update(ctx, argv, path, partial(_insert, index, elements), b"[%b]" % b",".join(texts))
    return update_reply(results, path, NOT_AN_ARRAY)


def _insert(index: int | None, elements: list[Member], array: Node) -> Outcome:
    if nodes.first_byte(array) != ARRAY:
        return None, None
    count = nodes.member_count(array)
    position = count if index is None else index + count if index < 0 else index
    if not 0 <= position <= count:
        raise rejection("index out of bounds")
    return nodes.spliced(array, position, position, elements), count + len(elements)


def _pop(ctx: Session, budget: ReplyBudget, reply_format: bytes, index: int, array: Node) -> Outcome:
    if nodes.first_byte(array) != ARRAY:
        return None, None
    if array == b"[]":
        return None, NO_ELEMENT
    position = _nearest(index, nodes.member_count(array))
    element = nodes.member_at(array, position)[1]
    budget.spend(length_of(element))
    if reply_format == EXPAND:
        require_expansion(ctx, [element])
    result = expanded(element, reply_format) if reply_format else nodes.text_of(element)
    return nodes.without(array, position), result


def _trim(start: int, stop: int, array: Node) -> Outcome:
    if nodes.first_byte(array) != ARRAY:
        return None, None
    count = nodes.member_count(array)
    first, past = _nearest(start, count), min(_nearest(stop, count) + 1, count)
    if start >= count or first >= past:
        return b"[]", 0
    return nodes.spliced(nodes.spliced(array, past, count, []), 0, first, []), past - first


def _find(wanted: Node, start: int, stop: int, array: Node) -> Reply:
    """`stop` is exclusive, and 0 means the end."""
    count = nodes.member_count(array)
    return nodes.find_element(
        array, wanted, _nearest(start, count), min(stop, count) if stop > 0 else count + stop
    )


def _nearest(index: int, count: int) -> int:
    return max(index + count if index < 0 else min(index, count - 1), 0)
