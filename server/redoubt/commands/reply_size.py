"""Keeps replies within the memory budget, and limits the replies that can repeat data.

A handler builds a reply that may be long in a `CheckedReply`. A write completes its reply before its first
change, so that it never removes data that it cannot return.

Most replies are no larger than the data. A few commands multiply it: random sampling with repetition, MGET
with a repeated key, or SORT with many GET patterns. These commands fail when the reply exceeds
client-output-buffer-limit or, without that limit, the larger of the dataset size and proto-max-bulk-len.
Redis would continue until it runs out of memory. EXEC replaces each reply beyond that size with the error.

A handler that needs all its elements as objects calls `check_reply_size` as they accumulate:

    size, size_max = 0, REPLY_BYTES_UNCHECKED
    for ...:
        size += len(text) + ELEMENT_BYTES
        if size > size_max:
            size_max = check_reply_size(ctx, size)
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from redoubt.command_table.declare import DENYOOM
from redoubt.data.keyspace.memory import used_memory
from redoubt.hooks.memory import UNCHECKED_BYTES, UNLIMITED_BYTES
from redoubt.resp.long_reply import PORTION_ITEMS, LongReply
from redoubt.resp.replies import (
    CommandError,
    Encoded,
    FlatMap,
    MapReply,
    Pairs,
    Pieces,
    SetReply,
    SimpleString,
)

if TYPE_CHECKING:
    from redoubt.state.server import Session

# The approximate RESP overhead per element: a header and two line endings.
ELEMENT_BYTES: Final = 8
# What a string takes beyond its content, as a Python object in a list or as a Lua string in a table.
OBJECT_BYTES: Final = 56
# Under a hard limit, a reply is checked each time it has grown by this fraction (1/N). Its small objects take
# several times their encoded size.
RECHECK_SHARE: Final = 8
REPLY_BYTES_UNCHECKED: Final = 64 * 1024
# Limits sampling with repetition from smaller values. Each sample blocks the server for up to 1 us.
RANDOM_COUNT_MAX: Final = 1_000_000


class CheckedReply(LongReply):
    """A reply that raises CommandError if it grows too large. A write completes it before any change."""

    def __init__(self, ctx: Session, may_repeat: bool = False) -> None:
        """`may_repeat` means that the reply can contain the same data many times."""
        super().__init__(ctx.resp)
        self._ctx = ctx
        self._may_repeat = may_repeat
        self._checked_bytes = 0

    def end_portion(self) -> None:
        super().end_portion()
        ctx = self._ctx
        if ctx.is_master_link:  # Nobody reads the reply of a replicated command.
            self.pieces = [b""]
            return
        if self._may_repeat:
            check_repetition(ctx, self.encoded_bytes)
        if self.encoded_bytes - self._checked_bytes > UNCHECKED_BYTES:
            self._checked_bytes = self.encoded_bytes
            require_reply(ctx, 2 * UNCHECKED_BYTES)


def check_reply_size(ctx: Session, size_bytes: int) -> int:
    """Return the size at which to check again, or raise CommandError if `size_bytes` is too large."""
    limit = check_repetition(ctx, size_bytes)
    if not ctx.state.memory.limit_bytes or not ctx.is_refusable():
        return limit
    ctx.state.memory.require_for_command(size_bytes, "the reply")
    return min(limit, size_bytes + size_bytes // RECHECK_SHARE)


def check_repetition(ctx: Session, size_bytes: int) -> int:
    """Return the largest size of a reply that repeats data. Raise CommandError if `size_bytes` exceeds it."""
    state = ctx.state
    limit = state.config.client_output_buffer_limit["normal"].hard_bytes
    if limit:
        if size_bytes > limit:
            raise CommandError(b"ERR the reply would exceed client-output-buffer-limit (%d bytes)" % limit)
        return limit
    if ctx.is_atomic and state.memory.limit_bytes:
        return UNLIMITED_BYTES  # The budget bounds a unit, and its refusal keeps a later DEL from running.
    dataset = used_memory(state.keyspaces) + state.limits.compression.stats.saved_bytes()
    limit = max(dataset, state.config.proto_max_bulk_len)
    if size_bytes > limit:
        raise CommandError(
            b"ERR the reply would exceed %d bytes, which is more than the whole dataset" % limit
        )
    return limit


def is_short(count: int, total: int, total_bytes: int) -> bool:
    """Return whether `count` average elements of a value are so small that one portion can hold them."""
    return count <= PORTION_ITEMS and count * total_bytes <= total * UNCHECKED_BYTES


def require_reply(ctx: Session, size_bytes: int) -> None:
    """Raise CommandError unless a client's command can allocate this much for its reply."""
    if size_bytes <= UNCHECKED_BYTES or not ctx.is_refusable():
        return
    # A script needs room to finish. A write that is refused above the level of writes waits and runs again,
    # which would never end if its own memory were the cause.
    if ctx.is_script_session or (ctx.row is not None and ctx.row.flags & DENYOOM):
        ctx.state.memory.require_for_command(size_bytes, "the reply")
    else:
        ctx.state.memory.require_for_reply(size_bytes)


def require_delivery(ctx: Session, count: int) -> None:
    """Refuse a script's pop if Lua could not receive `count` strings in place of their encoding."""
    if ctx.is_script_session:
        require_reply(ctx, count * OBJECT_BYTES)


def size_of(reply: object) -> int:
    """Estimate the encoded size of a reply."""
    if isinstance(reply, bytes):
        return len(reply) + ELEMENT_BYTES
    if isinstance(reply, (int, SimpleString)):
        return ELEMENT_BYTES
    if isinstance(reply, list):
        return _size_of_items(reply)
    if isinstance(reply, Encoded):
        return len(reply.wire)
    if isinstance(reply, Pieces):
        return reply.size_bytes
    if isinstance(reply, (SetReply, FlatMap, Pairs)):
        return _size_of_items(reply.items)
    if isinstance(reply, MapReply):
        return ELEMENT_BYTES + sum([size_of(key) + size_of(value) for key, value in reply.pairs])
    if isinstance(reply, tuple):
        return _size_of_items(list(reply))
    return ELEMENT_BYTES


def _size_of_items(items: list[Any]) -> int:
    size = ELEMENT_BYTES
    for item in items:
        size += size_of(item)
    return size


def check_random_count(count: int, total: int) -> None:
    """Reject a count that is too large for sampling with repetition from `total` elements."""
    limit = max(RANDOM_COUNT_MAX, total)
    if count > limit:
        raise CommandError(b"ERR value is out of range, the maximum count is %d" % limit)
