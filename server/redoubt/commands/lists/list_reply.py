"""Builds the reply for a range of a list, for LRANGE and for the pops with a count.

A long range is encoded chunk by chunk, so that it takes no more memory than its encoding.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.commands.reply_size import CheckedReply, is_short, require_reply
from redoubt.data.native.listpacks.list_ops import texts_at
from redoubt.data.types.list import TextList
from redoubt.resp.replies import Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session


def range_reply(ctx: Session, found: TextList, first: int, past: int, is_reversed: bool) -> Reply:
    """Return the elements [first, past). Raise CommandError if they do not fit in the memory limit."""
    if is_short(past - first, found.total, found.bytes_of_chunks):
        texts = found.slice(first, past)
        if is_reversed:
            texts.reverse()
        return texts
    return _long_reply(ctx, found, first, past, is_reversed)


def popped_reply(ctx: Session, found: TextList, count: int, is_first: bool) -> Reply:
    """Return `count` elements from one end, outermost first.

    No guard stops a pop, and an average can hide a huge element. So a pop that leaves the outermost chunk
    checks each chunk.
    """
    first = 0 if is_first else found.total - count
    if count > found.counts[found.head if is_first else -1]:
        return _long_reply(ctx, found, first, first + count, not is_first)
    require_reply(ctx, found.end_bytes(is_first))
    return range_reply(ctx, found, first, first + count, not is_first)


def _long_reply(ctx: Session, found: TextList, first: int, past: int, is_reversed: bool) -> Reply:
    reply = CheckedReply(ctx)
    for chunk, offset, count in found.spans(first, past, is_reversed):
        require_reply(ctx, len(chunk))
        texts = texts_at(chunk, offset, count)
        if is_reversed:
            texts.reverse()
        reply.extend(texts, len(chunk))
    return reply.as_array()
