"""BITFIELD and BITFIELD_RO: integers of 1 to 64 bits at any bit offset of a string.

The handler first parses the whole call, then grows the string to the highest written bit, and then runs the
operations in order. On overflow, the latest OVERFLOW option decides whether an operation wraps, saturates or
fails. A failed operation writes nothing and returns null.

Reference: BITFIELD in Redis 7.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from mypy_extensions import mypyc_attr

from redoubt.clients.keyspace_events import EVENT_STRING
from redoubt.command_table.declare import (
    ACCESS,
    BITMAP,
    DENYOOM,
    FAST,
    READONLY,
    RO,
    RW,
    UPDATE,
    VARIABLE_FLAGS,
    WRITE,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import Arguments
from redoubt.commands.lookup import editable_text, read_text
from redoubt.commands.strings.bitmap import bit_offset, read_field, write_field
from redoubt.commands.strings.string_range import overwrite
from redoubt.data.encodings.integers import short_natural
from redoubt.data.types.string import buffer_of, text_length
from redoubt.resp.replies import CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

GET: Final = 0
SET: Final = 1
INCREMENT: Final = 2

WRAP: Final = 0
SATURATE: Final = 1
FAIL: Final = 2

_BAD_TYPE: Final = (
    b"ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is."
)
_WIDTH_MAX: Final = 64
_SIGNED: Final = 0x69  # i
_UNSIGNED: Final = 0x75  # u


@mypyc_attr(acyclic=True)
class Operation:
    """One GET, SET or INCRBY operation."""

    def __init__(self, kind: int, overflow: int) -> None:
        self.kind = kind
        self.overflow = overflow
        self.width = 0
        self.is_signed = False
        self.offset = 0
        # The value for SET or the increment for INCRBY.
        self.number = 0

    def result(self, old: int) -> int | None:
        """Return the value that SET or INCRBY stores, or None on overflow with OVERFLOW FAIL."""
        number = self.number
        if self.kind == INCREMENT:
            number += old
        elif not self.is_signed and number < 0:
            number += 1 << _WIDTH_MAX  # as C converts a negative number to unsigned
        minimum = -1 << (self.width - 1) if self.is_signed else 0
        maximum = minimum + (1 << self.width) - 1
        if minimum <= number <= maximum:
            return number
        if self.overflow == FAIL:
            return None
        if self.overflow == SATURATE:
            return maximum if number > maximum else minimum
        return minimum + (number - minimum) % (1 << self.width)


def _parse(ctx: Session, argv: list[bytes]) -> list[Operation]:
    operations: list[Operation] = []
    overflow = WRAP
    arguments = Arguments(argv, 2)
    while arguments.has_more():
        word = arguments.keyword()
        if word == b"OVERFLOW" and arguments.has_more():
            overflow = _overflow(arguments.keyword())
            continue
        if word == b"GET" and arguments.left() >= 2:
            operation = Operation(GET, overflow)
        elif word == b"SET" and arguments.left() >= 3:
            operation = Operation(SET, overflow)
        elif word == b"INCRBY" and arguments.left() >= 3:
            operation = Operation(INCREMENT, overflow)
        else:
            raise arguments.syntax_error()
        _parse_type(operation, arguments.word())
        operation.offset = bit_offset(ctx, arguments.word(), operation.width)
        if operation.kind != GET:
            operation.number = arguments.integer()
        operations.append(operation)
    return operations


def _overflow(word: bytes) -> int:
    if word == b"WRAP":
        return WRAP
    if word == b"SAT":
        return SATURATE
    if word == b"FAIL":
        return FAIL
    raise CommandError(b"ERR Invalid OVERFLOW type specified")


def _parse_type(operation: Operation, word: bytes) -> None:
    """Parse i1 to i64 or u1 to u63. A RESP integer cannot hold a u64."""
    if len(word) < 2 or word[0] not in (_SIGNED, _UNSIGNED):
        raise CommandError(_BAD_TYPE)
    operation.is_signed = word[0] == _SIGNED
    operation.width = int(short_natural(word, 1))
    if not 1 <= operation.width <= (_WIDTH_MAX if operation.is_signed else _WIDTH_MAX - 1):
        raise CommandError(_BAD_TYPE)


@command(
    "BITFIELD",
    "key [GET encoding offset | [OVERFLOW <WRAP | SAT | FAIL>]"
    " <SET encoding offset value:integer | INCRBY encoding offset increment>]...",
    group=BITMAP,
    flags=WRITE | DENYOOM,
    key_flags=RW | ACCESS | UPDATE | VARIABLE_FLAGS,
    memory=Memory.STORES,
    since="3.2.0",
    complexity="O(1) for each operation",
    summary="Read, set and increment integers of any width in a string value.",
)
def bitfield(ctx: Session, argv: list[bytes]) -> Reply:
    operations = _parse(ctx, argv)
    length = 0
    for operation in operations:
        if operation.kind != GET:
            length = max(length, (operation.offset + operation.width + 7) >> 3)
    if length == 0:
        return _read(ctx, argv[1], operations)
    key = argv[1]
    value = editable_text(ctx, key)
    is_grown = value is None or text_length(value) < length
    if value is None or is_grown:
        value = overwrite(ctx, key, b"" if value is None else value, length - 1, b"\0")
    reply: list[Reply] = []
    changed = 0
    for operation in operations:
        old = read_field(buffer_of(value), operation.offset, operation.width, operation.is_signed)
        if operation.kind == GET:
            reply.append(old)
            continue
        new = operation.result(old)
        if new is not None and new != old:
            value = write_field(ctx, key, value, operation.offset, operation.width, new)
        # If every operation fails, the string may still have grown. Redis sends no event for that.
        changed += new is not None and (is_grown or new != old)
        reply.append(old if operation.kind == SET and new is not None else new)
    if changed:
        ctx.elements = changed
        ctx.notify(EVENT_STRING, b"setbit", key)
    return reply


@command(
    "BITFIELD_RO",
    "key [GET encoding offset [GET encoding offset ...]]",
    group=BITMAP,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="6.0.0",
    complexity="O(1) for each operation",
    summary="Read integers of any width in a string value.",
)
def bitfield_ro(ctx: Session, argv: list[bytes]) -> Reply:
    operations = _parse(ctx, argv)
    for operation in operations:
        if operation.kind != GET:
            raise CommandError(b"ERR BITFIELD_RO only supports the GET subcommand")
    return _read(ctx, argv[1], operations)


def _read(ctx: Session, key: bytes, operations: list[Operation]) -> Reply:
    buffer = buffer_of(read_text(ctx, key))
    return [read_field(buffer, each.offset, each.width, each.is_signed) for each in operations]
