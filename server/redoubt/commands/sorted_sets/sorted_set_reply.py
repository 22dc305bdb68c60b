"""Builds the replies that list members of a sorted set, for the range commands, the pops and sampling.

A kernel encodes a short range at once. A long range is encoded in portions, within the memory budget.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.commands.reply_size import CheckedReply, is_short
from redoubt.data.types.sampling import Selection
from redoubt.data.types.sorted_set import SortedSet
from redoubt.resp.long_reply import PORTION_ITEMS
from redoubt.resp.replies import Encoded, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

# The forms of a reply. The last two equal the protocol versions in which WITHSCORES has that form.
WITHOUT_SCORES: Final = 0
FLAT: Final = 2
NESTED: Final = 3


def range_reply(ctx: Session, found: SortedSet, first: int, past: int, is_reversed: bool, form: int) -> Reply:
    """Return the ranks [first, past). Raise CommandError if they do not fit in the memory limit."""
    if found.score_index is None or is_short(past - first, found.count(), found.size_bytes()):
        return Encoded(found.reply(first, past, is_reversed, form))
    return long_reply(ctx, found, first, past, is_reversed, form, None)


def long_reply(
    ctx: Session,
    found: SortedSet,
    first: int,
    past: int,
    is_reversed: bool,
    form: int,
    selection: Selection | None,
) -> Reply:
    """Return a range, or a selection from it, in portions. Long members are not copied."""
    reply = CheckedReply(ctx)
    for done in range(0, past - first, PORTION_ITEMS):
        count = min(PORTION_ITEMS, past - first - done)
        start = past - done - count if is_reversed else first + done
        pairs = found.slice(start, start + count)
        if is_reversed:
            pairs.reverse()
        for member, score in pairs:
            if selection is None or selection.takes_next():
                add_member(reply, form, member, score)
    return reply.as_array()


def add_member(reply: CheckedReply, form: int, member: bytes, score: float) -> None:
    """Append a member, with its score if the form has scores."""
    if form == NESTED:
        reply.add([member, score], len(member))
        return
    reply.add(member, len(member))
    if form == FLAT:
        reply.add(score)
