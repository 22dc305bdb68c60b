"""XRANGE and XREVRANGE: return the stream entries between two IDs.

Reference: the "stream" commands of Redis 7.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.command_table.declare import ACCESS, READONLY, RO, STREAM, command
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import Arguments
from redoubt.commands.streams.stream_arguments import range_end, range_start, read_stream
from redoubt.commands.streams.stream_reply import (
    entries_reply,
)
from redoubt.resp.replies import NULL_ARRAY, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session


@command(
    "XRANGE",
    "key start:string end:string [COUNT count]",
    group=STREAM,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="5.0.0",
    complexity="O(N) for N entries returned",
    summary="Return the stream entries between two IDs.",
)
def xrange(ctx: Session, argv: list[bytes]) -> Reply:
    return _range(ctx, argv, argv[2], argv[3], False)


@command(
    "XREVRANGE",
    "key end:string start:string [COUNT count]",
    group=STREAM,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="5.0.0",
    complexity="O(N) for N entries returned",
    summary="Return the stream entries between two IDs, newest first.",
)
def xrevrange(ctx: Session, argv: list[bytes]) -> Reply:
    return _range(ctx, argv, argv[3], argv[2], True)


def _range(ctx: Session, argv: list[bytes], first: bytes, last: bytes, is_reversed: bool) -> Reply:
    start = range_start(first)
    end = range_end(last)
    count = -1
    arguments = Arguments(argv, 4)
    while arguments.has_more():
        if not arguments.skip_with_value(b"COUNT"):
            raise arguments.syntax_error()
        count = max(arguments.integer(), 0)
    stream = read_stream(ctx, argv[1])
    if stream is None:
        return []
    if count == 0:
        return NULL_ARRAY
    return entries_reply(ctx, stream, start, end, max(count, 0), is_reversed)
