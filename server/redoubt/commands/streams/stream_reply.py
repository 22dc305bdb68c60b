"""Builds long replies of stream entries, and estimates the memory of a delivery to a consumer.

A delivery or a claim changes the group with each entry, so it cannot be refused halfway. Those commands call
`require_entries` first, and then build a plain `LongReply`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

from redoubt.commands.reply_size import CheckedReply, size_of
from redoubt.commands.streams.stream_arguments import strict_id
from redoubt.data.encodings.stream_id import ID_MAX
from redoubt.data.types.pending_entries import IdMap, Pending
from redoubt.data.types.stream import Stream
from redoubt.resp.long_reply import PORTION_BYTES, PORTION_ITEMS
from redoubt.resp.replies import Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

# An entry's ID as an argument of XCLAIM, and in the replication stream.
CLAIM_BYTES: Final = 96


def entries_reply(
    ctx: Session, stream: Stream, first: int, last: int, count: int, is_reversed: bool
) -> Reply:
    """Return up to `count` (0 for all) entries. Raise CommandError if they do not fit in the memory limit."""
    if (count or stream.length) <= portion_count(stream):
        return stream.replies(first, last, count, is_reversed)
    reply = CheckedReply(ctx)
    left = count or stream.length
    while left:
        wanted = min(left, portion_count(stream))
        entries: list[Any] = stream.replies(first, last, wanted, is_reversed)
        reply.extend(entries)
        left = left - wanted if len(entries) == wanted else 0
        if left:
            reached = strict_id(entries[-1][0])
            first, last = (first, reached - 1) if is_reversed else (reached + 1, last)
            reply.end_portion()
    return reply.as_array()


def pending_portions(
    pending: IdMap, first: int, last: int, count: int, now_ms: int = 0, idle_ms_min: int = 0
) -> Iterator[list[tuple[int, Pending]]]:
    """Yield the result of `IdMap.slice` in portions."""
    left = count or pending.total
    while left:
        portion = pending.slice(first, last, min(left, PORTION_ITEMS), now_ms, idle_ms_min)
        yield portion
        if len(portion) < PORTION_ITEMS or portion[-1][0] == last:
            return
        first, left = portion[-1][0] + 1, left - PORTION_ITEMS


def portion_count(stream: Stream) -> int:
    """Return how many average entries make a portion."""
    return min(PORTION_BYTES // entry_bytes(stream) + 1, PORTION_ITEMS)


def entry_bytes(stream: Stream) -> int:
    """Return the average stored size of an entry."""
    return stream.bytes_of_packs // max(stream.length, 1) + 1


def require_entries(ctx: Session, stream: Stream, count: int, extra_bytes: int) -> None:
    """Refuse to deliver `count` entries, each with `extra_bytes`, unless they fit."""
    if not count or not ctx.state.memory.limit_bytes:
        return
    size_bytes = entry_bytes(stream)
    if count > PORTION_ITEMS:  # A node stores the field names only once, and the reply repeats them.
        size_bytes = max(size_bytes, size_of(stream.replies(0, ID_MAX, 1, True)))
    ctx.require_growth(count * (size_bytes + extra_bytes))
