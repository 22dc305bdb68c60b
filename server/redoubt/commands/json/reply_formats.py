"""The FORMAT option of JSON.GET and JSON.ARRPOP, which returns JSON values as RESP3 types.

EXPAND converts a whole value. EXPAND1 converts only numbers, booleans and null, and returns other values as
JSON text. Each command has its own name for the default, in which every value is text.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.commands.json.access import number_reply, rejection
from redoubt.commands.json.memory import require_temporary
from redoubt.data.json import nodes
from redoubt.data.json.tree import ARRAY, OBJECT, STRING, Node, length_of
from redoubt.resp.replies import Boolean, MapReply, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

EXPAND: Final = b"EXPAND"
EXPAND1: Final = b"EXPAND1"
_FORMATS: Final = (b"STRING", b"STRINGS", EXPAND1, EXPAND)
# For each byte of text, the objects of a reply and their copies in Lua take up to this much memory.
REPLY_EXPANSION: Final = 80


def is_format_option(argv: list[bytes], at: int) -> bool:
    """Return whether a word is the option, and not the legacy path of a member with the name `format`.

    Clients and stored logs of older releases have such a path before another path or before an index.
    """
    if at + 1 >= len(argv) or argv[at].upper() != b"FORMAT":
        return False
    following = argv[at + 1]
    return following in _FORMATS or (argv[at] == b"FORMAT" and not following.lstrip(b"-").isdigit())


def format_argument(word: bytes, default: bytes) -> bytes:
    """Return EXPAND, EXPAND1, or nothing for the command's default format."""
    if word not in (EXPAND, EXPAND1, default):
        raise rejection("wrong reply format")
    return b"" if word == default else word


def require_resp3(ctx: Session) -> None:
    """Raise CommandError for a RESP2 client. Redis propagates JSON.ARRPOP with its FORMAT."""
    if ctx.resp != 3 and not ctx.is_master_link:
        raise rejection("FORMAT argument is not supported on RESP2")


def require_expansion(ctx: Session, values: list[Node]) -> None:
    """Raise CommandError unless there is memory for the objects of an EXPAND reply."""
    require_temporary(ctx, REPLY_EXPANSION * sum([length_of(value) for value in values]), "the reply")


def expanded(value: Node, reply_format: bytes) -> Reply:
    """Return a value in the format EXPAND or EXPAND1."""
    first = nodes.first_byte(value)
    if nodes.is_number(value):
        return number_reply(value)
    if first not in (OBJECT, ARRAY, STRING):
        return None if value == b"null" else Boolean(value == b"true")
    if reply_format == EXPAND1:
        return nodes.text_of(value)
    if first == STRING:
        return nodes.content_of(value)
    members = nodes.members_of(value)
    if first == ARRAY:
        return [expanded(member, EXPAND) for _, member in members]
    return MapReply([(nodes.content_of(name), expanded(member, EXPAND)) for name, member in members])
