"""JSON.GET and JSON.MGET, which return JSON text.

A small document is stored as its reply, so JSON.GET of the root parses nothing.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import READONLY, ROWS
from redoubt.commands.json.access import (
    PER_BYTE,
    RESULT_BYTES,
    as_document,
    json_command,
    no_such_path,
    path_argument,
    select,
    wrong_count,
)
from redoubt.commands.json.memory import CommandQuery, ReplyBudget
from redoubt.commands.json.reply_formats import (
    EXPAND,
    expanded,
    format_argument,
    is_format_option,
    require_expansion,
    require_resp3,
)
from redoubt.commands.lookup import read
from redoubt.data.encodings.json_text import encoded
from redoubt.data.json import nodes
from redoubt.data.json.formatting import indented
from redoubt.data.json.query import Path, Query
from redoubt.data.json.tree import TEXT_BYTES_MAX, length_of
from redoubt.data.types.json_document import JsonDocument
from redoubt.resp.replies import Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

LAYOUT_OPTIONS: Final = (b"INDENT", b"NEWLINE", b"SPACE")


@json_command(
    "GET",
    "key [INDENT indent] [NEWLINE newline] [SPACE space] [FORMAT <STRING | EXPAND1 | EXPAND>] "
    "[path [path ...]]",
    READONLY,
    PER_BYTE,
    "Return the values at one or more paths as JSON text.",
)
def json_get(ctx: Session, argv: list[bytes]) -> Reply:
    document = as_document(read(ctx, argv[1]))
    if document is None:
        return None
    root = document.root
    if isinstance(root, bytes) and len(argv) <= 3 and len(root) <= TEXT_BYTES_MAX:
        if len(argv) == 2 or argv[2] == b".":
            return root
        if argv[2] == b"$":
            return b"[%b]" % root
    ctx.db.note_slow_change()
    return _get_with_options(ctx, argv, CommandQuery(ctx, root))


# Reading the clock would add a quarter to the cost of the fast path. The other calls report themselves.
ROWS[b"json.get"].is_timed = False


@json_command(
    "MGET", "key [key ...] path", READONLY, PER_BYTE, "Return the values at a path in several keys."
)
def json_mget(ctx: Session, argv: list[bytes]) -> Reply:
    """Return null for a missing key, a key of another type, or a legacy path without a match."""
    path, budget = path_argument(argv, len(argv) - 1), ReplyBudget(ctx)
    replies: list[Reply] = []
    cost = 0
    for key in argv[1:-1]:
        document = read(ctx, key)
        if isinstance(document, JsonDocument):
            query = CommandQuery(ctx, document.root)
            query.continue_from(cost)
            replies.append(_text_of(budget, query, path, path.is_legacy))
            cost = query.cost
        else:
            replies.append(None)
    return replies


def _text_of(budget: ReplyBudget, query: Query, path: Path, is_legacy: bool) -> bytes | None:
    """Return the text of an array of all matches or, with `is_legacy`, the text of the first match."""
    matches = select(query, path.steps)
    if is_legacy:
        del matches[1:]
    budget.spend(sum([length_of(match.value) + 1 for match in matches]))
    text = b",".join([nodes.text_of(match.value) for match in matches])
    return (text or None) if is_legacy else b"[%b]" % text


def _get_with_options(ctx: Session, argv: list[bytes], query: Query) -> Reply:
    layout = [b"", b"", b""]
    words: list[bytes] = []
    reply_format = b""
    at = 2
    while at < len(argv):
        option = argv[at].upper()
        if option in LAYOUT_OPTIONS:
            at += 1
            if at == len(argv):
                raise wrong_count(argv)
            layout[LAYOUT_OPTIONS.index(option)] = argv[at]
        elif is_format_option(argv, at):
            if not words:
                require_resp3(ctx)
            at += 1
            reply_format = format_argument(argv[at], b"STRING")
        elif option != b"NOESCAPE":  # Clients still send this option of RedisJSON 1, which has no effect.
            words.append(argv[at])
        at += 1
    if reply_format and ctx.resp == 3:  # After a path, Redis ignores the format of a RESP2 client.
        return _expanded_matches(ctx, query, words or [b"."], reply_format, layout)
    return _laid_out(ReplyBudget(ctx), _text_at(ReplyBudget(ctx), query, words or [b"."]), layout)


def _expanded_matches(
    ctx: Session, query: Query, words: list[bytes], reply_format: bytes, layout: list[bytes]
) -> Reply:
    """Return an array of all matches for each path, even for a legacy path."""
    budget, layout_budget = ReplyBudget(ctx), ReplyBudget(ctx)
    replies: list[Reply] = []
    for at in range(len(words)):
        values = [match.value for match in select(query, path_argument(words, at).steps, reads_content=True)]
        budget.spend(sum([length_of(value) + RESULT_BYTES for value in values]))
        items: list[Reply] = []
        if reply_format == EXPAND:
            require_expansion(ctx, values)
        for value in values:
            if reply_format != EXPAND and nodes.is_container(value):
                items.append(_laid_out(layout_budget, nodes.text_of(value), layout))
            else:
                items.append(expanded(value, reply_format))
        replies.append(items)
    return replies


def _laid_out(budget: ReplyBudget, text: bytes, layout: list[bytes]) -> bytes:
    if not any(layout):
        return text
    out = bytearray()
    for part in indented(text, layout[0], layout[1], layout[2]):
        budget.spend(len(part))
        out += part
    return bytes(out)


def _text_at(budget: ReplyBudget, query: Query, words: list[bytes]) -> bytes:
    """Several paths give an object with one member for each. One JSONPath makes all results arrays."""
    paths = {word: path_argument(words, at) for at, word in enumerate(words)}
    is_legacy = all(path.is_legacy for path in paths.values())
    parts: list[bytes] = []
    for word, path in paths.items():
        text = _text_of(budget, query, path, is_legacy)
        if text is None:
            raise no_such_path(path)
        if len(words) == 1:
            return text
        parts += [b"," if parts else b"{", encoded(word.decode()), b":", text]
    return b"".join([*parts, b"}"])
