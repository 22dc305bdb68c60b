"""The JSON commands that describe values: their types, lengths, names, RESP form and memory.

For a missing key or path, each command returns null or an error as Redis does.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import READONLY, container
from redoubt.commands.json.access import (
    PER_BYTE,
    PER_MATCH,
    RESULT_BYTES,
    describe,
    json_command,
    limit_arguments,
    no_such_path,
    number_reply,
    path_argument,
    read_values,
)
from redoubt.commands.json.memory import ReplyBudget, require_temporary
from redoubt.commands.json.reply_formats import REPLY_EXPANSION
from redoubt.data.json import nodes
from redoubt.data.json.query import Path
from redoubt.data.json.tree import OBJECT, STRING, TEXT_BYTES_MAX, Node, length_of
from redoubt.data.types.json_document import JsonDocument
from redoubt.resp.replies import Encoded, Reply, SimpleString, encoded

if TYPE_CHECKING:
    from redoubt.state.server import Session

OBJECT_MARK: Final = SimpleString(b"{")
ARRAY_MARK: Final = SimpleString(b"[")

container("JSON.DEBUG", group="json", since="8.0.0", summary="Inspect how JSON documents are stored.")


@json_command("TYPE", "key [path]", READONLY, PER_MATCH, "Return the types of JSON values.")
def json_type(ctx: Session, argv: list[bytes]) -> Reply:
    path, values = _arguments(ctx, argv, 1)
    reply: Reply = None
    if values is not None:
        names = [nodes.json_type(value) for value in values]
        reply = next(iter(names), None) if path.is_legacy else names
    return [reply] if ctx.resp == 3 else reply


@json_command("STRLEN", "key [path]", READONLY, PER_BYTE, "Return the lengths of JSON strings in bytes.")
def json_strlen(ctx: Session, argv: list[bytes]) -> Reply:
    path, values = _arguments(ctx, argv, 1, reads_content=True)
    return describe(values, path, b"string", lambda value: len(nodes.content_of(value)))


@json_command("OBJLEN", "key [path]", READONLY, PER_MATCH, "Count the members of JSON objects.")
def json_objlen(ctx: Session, argv: list[bytes]) -> Reply:
    path, values = _arguments(ctx, argv, 1)
    return None if path.is_legacy and not values else describe(values, path, b"object", nodes.member_count)


@json_command("OBJKEYS", "key [path]", READONLY, PER_BYTE, "List the member names of JSON objects.")
def json_objkeys(ctx: Session, argv: list[bytes]) -> Reply:
    path, values = _arguments(ctx, argv, 1, reads_content=True)
    names_of = partial(_names, ReplyBudget(ctx))
    return None if path.is_legacy and not values else describe(values, path, b"object", names_of)


@json_command("RESP", "key [path]", READONLY, PER_BYTE, "Return JSON values as nested RESP arrays.")
def json_resp(ctx: Session, argv: list[bytes]) -> Reply:
    path, values = _arguments(ctx, argv, 1, reads_content=True)
    if values is None:
        return None
    length = sum([length_of(value) for value in values])
    if length <= TEXT_BYTES_MAX or ctx.is_script_session:  # a script would only decode the reply again
        require_temporary(ctx, REPLY_EXPANSION * length, "the reply")
        return _one_or_all([_resp_form(value) for value in values], path)
    require_temporary(ctx, 2 * length, "the reply")  # saves the work for most replies that cannot fit
    budget, out = ReplyBudget(ctx), bytearray(b"" if path.is_legacy else b"*%d\r\n" % len(values))
    for value in values:
        _encode(value, ctx.resp, budget, out)
    return Encoded(bytes(out))


@json_command("DEBUG MEMORY", "key [path]", READONLY, PER_MATCH, "Return the sizes of JSON values in bytes.")
def json_debug_memory(ctx: Session, argv: list[bytes]) -> Reply:
    path, values = _arguments(ctx, argv, 2)
    if values is None:
        return 0 if path.is_legacy else []
    return _one_or_all([JsonDocument(value).size_bytes() for value in values], path)


def _arguments(
    ctx: Session, argv: list[bytes], key_at: int, reads_content: bool = False
) -> tuple[Path, list[Node] | None]:
    limit_arguments(argv, key_at + 2)
    path = path_argument(argv, key_at + 1)
    return path, read_values(ctx, argv[key_at], path, reads_content)


def _one_or_all(results: list[Reply], path: Path) -> Reply:
    if path.is_legacy and not results:
        raise no_such_path(path)
    return results[0] if path.is_legacy else results


def _names(budget: ReplyBudget, value: Node) -> Reply:
    names: list[Reply] = []
    count = nodes.member_count(value)
    while len(names) < count:
        for name, _ in nodes.members_from(value, len(names)):
            budget.spend(len(name) + RESULT_BYTES)
            names.append(nodes.content_of(name))
    return names


def _encode(value: Node, resp: int, budget: ReplyBudget, out: bytearray) -> None:
    """Append the RESP form of a value. Only one leaf at a time exists as objects."""
    if isinstance(value, bytes):
        budget.spend(len(value))
        wire = encoded(_resp_form(value), resp)
        budget.spend(max(len(wire) - len(value), 0))
        out.extend(wire)
        return
    done, count = 0, nodes.member_count(value)
    is_object = nodes.first_byte(value) == OBJECT
    out.extend(b"*%d\r\n" % (1 + (2 * count if is_object else count)))
    out.extend(OBJECT_MARK.wire if is_object else ARRAY_MARK.wire)
    while done < count:
        for name, member in nodes.members_from(value, done):
            done += 1
            if name:
                _encode(name, resp, budget, out)
            _encode(member, resp, budget, out)


def _resp_form(value: Node) -> Reply:
    if nodes.is_container(value):
        items: list[Reply] = [OBJECT_MARK if nodes.first_byte(value) == OBJECT else ARRAY_MARK]
        for name, member in nodes.members_of(value):
            items += [nodes.content_of(name), _resp_form(member)] if name else [_resp_form(member)]
        return items
    if nodes.first_byte(value) == STRING:
        return nodes.content_of(value)
    if nodes.is_number(value):
        return number_reply(value)
    return None if value == b"null" else SimpleString(nodes.text_of(value))
