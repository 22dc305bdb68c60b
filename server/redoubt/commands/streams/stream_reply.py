"""Builds long replies of stream entries, and finds the memory of a delivery to a consumer.

A delivery or a claim changes the group with each entry, so it cannot be refused halfway. Those commands ask
for their memory first, and then build a plain `LongReply`. An estimate may admit them, but only a measurement
refuses them, because the sizes of entries can differ by orders of magnitude.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

from redoubt.commands.reply_size import CheckedReply, size_of
from redoubt.commands.streams.stream_arguments import strict_id
from redoubt.data.encodings.stream_id import ID_MAX
from redoubt.data.types.pending_entries import IdMap, Pending
from redoubt.data.types.stream import Stream
from redoubt.hooks.memory import UNCHECKED_BYTES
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


def admit_by_estimate(ctx: Session, stream: Stream, count: int, extra_bytes: int) -> bool:
    """Admit `count` typical entries, each with `extra_bytes`. Return False if the caller must measure."""
    if not count or not ctx.state.memory.limit_bytes:
        return True
    size_bytes = entry_bytes(stream)
    if count > PORTION_ITEMS:  # A node stores the field names only once, and the reply repeats them.
        size_bytes = max(size_bytes, size_of(stream.replies(0, ID_MAX, 1, True)))
    size_bytes = count * (size_bytes + extra_bytes)
    if size_bytes > UNCHECKED_BYTES and size_bytes > ctx.state.memory.growth_room():
        return False
    ctx.require_growth(size_bytes)
    return True


def measure_entry(stream: Stream, entry_id: int) -> int:
    """Return the size of one entry in a reply."""
    return size_of(stream.replies(entry_id, entry_id, 1))


def measure_range(stream: Stream, first: int, count: int, extra_bytes: int) -> int:
    """Return the size of up to `count` entries from `first` on, each with `extra_bytes`."""
    size_bytes = 0
    while count and first <= stream.last_id:
        entries: list[Any] = stream.replies(first, ID_MAX, min(count, portion_count(stream)))
        if not entries:
            break
        size_bytes += size_of(entries) + len(entries) * extra_bytes
        first, count = strict_id(entries[-1][0]) + 1, count - len(entries)
    return size_bytes


def measure_pending(stream: Stream, portions: Iterator[list[tuple[int, Pending]]], extra_bytes: int) -> int:
    """Return the size of these pending entries, each with `extra_bytes`. Their keys may be time keys."""
    size_bytes = 0
    for portion in portions:
        for position, _ in portion:
            size_bytes += measure_entry(stream, position & ID_MAX) + extra_bytes
    return size_bytes
