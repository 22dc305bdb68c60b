"""Substring commands: APPEND, GETRANGE and SETRANGE.

A modified string becomes a `GrowableText`, so the cost of later changes depends on the size of the change and
not of the string. APPEND rebuilds a short string instead, which takes less time and memory.

Reference: the "string" commands of Redis 7.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.keyspace_events import EVENT_STRING
from redoubt.command_table.declare import (
    ACCESS,
    DENYOOM,
    FAST,
    INSERT,
    READONLY,
    RO,
    RW,
    STRING,
    UPDATE,
    WRITE,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import integer
from redoubt.commands.lookup import editable_text, read_text
from redoubt.data.types.string import text_length, text_slice
from redoubt.data.types.value import EMBSTR_LENGTH_MAX, GrowableText, Text, text_bytes
from redoubt.resp.replies import CommandError, ErrorReply, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

# Copying a string of this length takes less time than an in-place change.
REBUILT_BYTES_MAX: Final = 2048


@command(
    "APPEND",
    "key value",
    group=STRING,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | INSERT,
    memory=Memory.STORES,
    since="2.0.0",
    complexity="O(N) for N bytes appended",
    summary="Append bytes to a string. A missing key is created.",
)
def append(ctx: Session, argv: list[bytes]) -> Reply:
    key, tail = argv[1], argv[2]
    value = editable_text(ctx, key)
    if value is None:
        ctx.db.set(key, tail)
        ctx.notify(EVENT_STRING, b"append", key)
        return len(tail)
    length = text_length(value)
    _require_length(ctx, length, len(tail))
    total = length + len(tail)
    # A shorter result must report the encoding "raw", and a longer one must not be compressed each time.
    is_short = EMBSTR_LENGTH_MAX < total <= REBUILT_BYTES_MAX and total < ctx.db.compression.bytes_min
    if is_short and isinstance(value, bytes):
        ctx.db.store(key, value + tail)
    else:
        overwrite(ctx, key, value, length, tail)
    ctx.notify(EVENT_STRING, b"append", key)
    return total


@command(
    "SETRANGE",
    "key offset value",
    group=STRING,
    flags=WRITE | DENYOOM,
    key_flags=RW | UPDATE,
    memory=Memory.STORES,
    since="2.2.0",
    complexity="O(N) for N bytes written, including padding",
    summary="Overwrite a string from an offset, padding any gap with zero bytes.",
)
def setrange(ctx: Session, argv: list[bytes]) -> Reply:
    key, patch = argv[1], argv[3]
    offset = integer(argv[2])
    if offset < 0:
        return ErrorReply(b"ERR offset is out of range")
    value = editable_text(ctx, key)
    if not patch:
        return 0 if value is None else text_length(value)
    _require_length(ctx, offset, len(patch))
    grown = overwrite(ctx, key, b"" if value is None else value, offset, patch)
    ctx.notify(EVENT_STRING, b"setrange", key)
    return text_length(grown)


def _require_length(ctx: Session, offset: int, length: int) -> None:
    if offset + length > ctx.state.config.proto_max_bulk_len and not ctx.is_master_link:
        raise CommandError(b"ERR string exceeds maximum allowed size (proto-max-bulk-len)")


def overwrite(ctx: Session, key: bytes, value: Text, offset: int, patch: bytes) -> GrowableText:
    """Write `patch` at `offset`, converting the value to a `GrowableText` if needed. Return the value."""
    past = offset + len(patch)
    if not isinstance(value, GrowableText):
        ctx.require_growth(max(past, text_length(value)))
    elif past > len(value.buffer):
        ctx.require_growth(past - len(value.buffer))
    if isinstance(value, GrowableText):
        size_before = ctx.db.begin_change(key, value)
        value.overwrite(offset, patch)
        ctx.db.end_change(value, size_before)
        return value
    grown = GrowableText(text_bytes(value))
    grown.overwrite(offset, patch)
    ctx.db.store(key, grown)
    return grown


@command(
    "GETRANGE",
    "key start end",
    group=STRING,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="2.4.0",
    complexity="O(N) for N bytes returned",
    summary="Return a byte range of a string. Negative offsets count from the end.",
)
def getrange(ctx: Session, argv: list[bytes]) -> Reply:
    return _getrange(ctx, argv)


@command(
    "SUBSTR",
    "key start end",
    group=STRING,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="1.0.0",
    complexity="O(N) for N bytes returned",
    summary="Return a byte range of a string. Deprecated: use GETRANGE.",
)
def substr(ctx: Session, argv: list[bytes]) -> Reply:
    return _getrange(ctx, argv)


def _getrange(ctx: Session, argv: list[bytes]) -> Reply:
    start = integer(argv[2])
    end = integer(argv[3])
    value = read_text(ctx, argv[1])
    if value is None or (start < 0 and end < 0 and start > end):
        return b""
    length = text_length(value)
    first = max(0, start + length if start < 0 else start)
    last = min(max(0, end + length if end < 0 else end), length - 1)
    return b"" if first > last else text_slice(value, first, last + 1)
