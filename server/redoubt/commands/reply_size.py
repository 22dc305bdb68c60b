"""Limit the size of replies that can repeat data.

Most replies are no larger than the data. A few commands multiply it: random sampling with repetition, MGET
with a repeated key, or SORT with many GET patterns. These commands fail when the reply exceeds
client-output-buffer-limit or, without that limit, the larger of the dataset size and proto-max-bulk-len.
Redis would continue until it runs out of memory.

Replies below `REPLY_BYTES_UNCHECKED` skip the check, so a typical call costs one addition per element:

    size, size_max = 0, REPLY_BYTES_UNCHECKED
    for ...:
        size += len(text) + ELEMENT_BYTES
        if size > size_max:
            size_max = check_reply_size(ctx, size)

EXEC always runs all queued commands, and replaces each reply that exceeds the limit with the error. If
the reply of a write exceeds the hard memory limit, EXEC closes the connection instead.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from redoubt.data.keyspace.memory import used_memory
from redoubt.hooks.memory import UNCHECKED_BYTES
from redoubt.resp.long_reply import LongReply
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
    from redoubt.data.types.value import Structure
    from redoubt.state.server import Session

# The approximate RESP overhead per element: a header and two line endings.
ELEMENT_BYTES: Final = 8
# A returned element exists as an object, in the encoded reply and in the socket's buffer or the stream.
ELEMENT_COPIES: Final = 3
OBJECT_BYTES: Final = 64
# Sampling without repetition also keeps a set of the chosen positions.
SAMPLE_BYTES: Final = 160
# A script converts the elements to Lua, and may return them. It cannot undo the write if that fails.
SCRIPT_COPIES: Final = 2
# A stream entry is several objects. Delivering it to a group adds a pending entry and an XCLAIM.
STREAM_ENTRY_BYTES: Final = 1024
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
            _checked_limit(ctx, self.encoded_bytes)
        if self.encoded_bytes - self._checked_bytes > UNCHECKED_BYTES and ctx.is_refusable():
            self._checked_bytes = self.encoded_bytes
            ctx.state.memory.require_for_command(2 * UNCHECKED_BYTES, "the reply")


def check_reply_size(ctx: Session, size_bytes: int) -> int:
    """Return the size at which to check again, or raise CommandError if `size_bytes` is too large."""
    limit = _checked_limit(ctx, size_bytes)
    if not ctx.state.memory.limit_bytes or not ctx.is_refusable():
        return limit
    ctx.state.memory.require_for_command(size_bytes, "the reply")
    return min(limit, size_bytes + size_bytes // RECHECK_SHARE)


def _checked_limit(ctx: Session, size_bytes: int) -> int:
    state = ctx.state
    limit = state.config.client_output_buffer_limit["normal"].hard_bytes
    if limit:
        if size_bytes > limit:
            raise CommandError(b"ERR the reply would exceed client-output-buffer-limit (%d bytes)" % limit)
        return limit
    dataset = used_memory(state.keyspaces) + state.limits.compression.stats.saved_bytes()
    limit = max(dataset, state.config.proto_max_bulk_len)
    if size_bytes > limit:
        raise CommandError(
            b"ERR the reply would exceed %d bytes, which is more than the whole dataset" % limit
        )
    return limit


def require_elements(ctx: Session, value: Structure, count: int, object_bytes: int = OBJECT_BYTES) -> None:
    """Refuse a write that returns up to `count` elements of a value, if they would cross the hard limit."""
    if count > 1 and ctx.state.memory.limit_bytes:
        total = max(value.count(), 1)
        size = min(count, total) * (ELEMENT_COPIES * value.size_bytes() // total + object_bytes)
        ctx.require_growth(SCRIPT_COPIES * size if ctx.is_atomic else size)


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
