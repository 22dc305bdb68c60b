"""What all JSON commands share: their declaration, their arguments, and the lookup of keys and paths.

These functions turn each JsonError of `redoubt.data.json` into a CommandError.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import (
    ACCESS,
    DENYOOM,
    RO,
    RW,
    UPDATE,
    WRITE,
    WRONG_ARITY,
    Handler,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.json.memory import CommandQuery
from redoubt.commands.lookup import WRONG_TYPE, read
from redoubt.data.encodings.json_text import JsonError
from redoubt.data.json.builder import parse
from redoubt.data.json.nodes import decoding_bytes, is_container, json_type, number_of
from redoubt.data.json.path_parser import parse_path
from redoubt.data.json.query import Match, Path, Query, Step
from redoubt.data.json.tree import TEXT_BYTES_MAX, Node, length_of
from redoubt.data.types.json_document import JsonDocument
from redoubt.data.types.value import Value
from redoubt.resp.replies import CommandError, Double, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

GROWS: Final = WRITE | DENYOOM
PER_MATCH: Final = "O(M) for M visited values"
PER_BYTE: Final = "O(M+N) for M visited values and N bytes"
# What a command makes of one match: a result in a list, and its encoding.
RESULT_BYTES: Final = 64
NO_KEY: Final = b"ERR could not perform this operation on a key that doesn't exist"


def json_command(
    name: str, line: str, flags: int, complexity: str, summary: str, arity: int = 0
) -> Callable[[Handler], Handler]:
    """Declare the command JSON.NAME."""
    key_flags = RW | ACCESS | UPDATE if flags & WRITE else RO | ACCESS
    memory = Memory.STORES if flags & DENYOOM else Memory.BOUNDED  # `json/memory.py` has the checks.
    return command(
        f"JSON.{name}", line, group="json", flags=flags, key_flags=key_flags, since="8.0.0",
        memory=memory, complexity=complexity, summary=summary, arity=arity,
    )  # fmt: skip


def value_argument(ctx: Session, word: bytes) -> Node:
    """Parse a JSON argument, or raise CommandError with the position of the error."""
    try:
        return parse(word) if len(word) <= TEXT_BYTES_MAX else parse(word, ctx.require_growth)
    except JsonError as error:
        raise rejection(error.located(word)) from None


def path_argument(argv: list[bytes], at: int) -> Path:
    """Parse the path at this position. The default is the root as a legacy path."""
    try:
        return parse_path(argv[at] if at < len(argv) else b".")
    except JsonError as error:
        raise rejection(error.reason) from None


def limit_arguments(argv: list[bytes], count_max: int) -> None:
    """Raise CommandError for extra arguments, which a variable arity does not catch."""
    if len(argv) > count_max:
        raise wrong_count(argv)


def as_document(value: Value | None) -> JsonDocument | None:
    """Return a key's value, or raise CommandError if the key has another type."""
    if value is None or isinstance(value, JsonDocument):
        return value
    raise CommandError(WRONG_TYPE)


def select(query: Query, steps: list[Step], reads_content: bool = False) -> list[Match]:
    """Evaluate a path from the root, or raise CommandError."""
    try:
        matches = query.select(steps, query.root)
        if reads_content:
            for match in matches[1:]:
                query.charge(length_of(match.value))
            for match in matches:
                if not is_container(match.value):
                    query.expect(decoding_bytes(match.value))
        query.expect(RESULT_BYTES * len(matches))
        return matches
    except JsonError as error:
        raise rejection(error.reason) from None


def read_values(ctx: Session, key: bytes, path: Path, reads_content: bool = False) -> list[Node] | None:
    """Return the values at a path, or None for a missing key. A legacy path selects only the first value.

    With `reads_content`, the text of the matches counts toward the budget, because a path can repeat a value.
    """
    document = as_document(read(ctx, key))
    if document is None:
        return None
    matches = select(CommandQuery(ctx, document.root), path.steps, reads_content)
    return [match.value for match in (matches[:1] if path.is_legacy else matches)]


def describe(values: list[Node] | None, path: Path, wanted: bytes, result: Callable[[Node], Reply]) -> Reply:
    """Build the reply of a command that reads values of the type `wanted`."""
    if values is None:
        if path.is_legacy:
            return None
        raise CommandError(NO_KEY)
    if not path.is_legacy:
        return [result(value) if json_type(value) == wanted else None for value in values]
    if not values:
        raise no_such_path(path)
    if json_type(values[0]) != wanted:
        raise wrong_value_type(wanted, values[0])
    return result(values[0])


def number_reply(value: Node) -> Reply:
    """Return a JSON number as a RESP integer or double."""
    number = number_of(value)
    return number if isinstance(number, int) else Double(number)


def wrong_value_type(wanted: bytes, value: Node) -> CommandError:
    """Build the error for a value that does not have the wanted JSON type."""
    text = b"WRONGTYPE wrong type of path value - expected %b but found %b"
    return CommandError(text % (wanted, json_type(value)))


def no_such_path(path: Path, alternative: bytes = b"") -> CommandError:
    """Build the error for a legacy path without a match. `alternative` names another possible cause."""
    return CommandError(b"ERR Path '%b' does not exist%b" % (path.text, alternative))


def wrong_count(argv: list[bytes]) -> CommandError:
    """Build the error for a wrong number of arguments."""
    return CommandError(WRONG_ARITY % argv[0].lower())


def rejection(reason: str) -> CommandError:
    """Build an error with the generic code ERR."""
    return CommandError(b"ERR " + reason.encode())
