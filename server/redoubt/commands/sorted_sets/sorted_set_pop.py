"""Commands that pop the lowest or highest members of a sorted set: ZPOPMIN, ZPOPMAX and ZMPOP.

ZMPOP propagates as ZPOPMIN or ZPOPMAX on the chosen key. The blocking forms are in `sorted_set_blocking`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.clients.keyspace_events import EVENT_SORTED_SET
from redoubt.command_table.declare import (
    ACCESS,
    CONSUMES,
    DELETE,
    FAST,
    POPS,
    RW,
    SORTED_SET,
    WRITE,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import Arguments
from redoubt.commands.reply_size import (
    require_delivery,
)
from redoubt.commands.sorted_sets.sorted_set import remove_ranks, writable_sorted_set
from redoubt.commands.sorted_sets.sorted_set_reply import (
    NESTED,
    long_reply,
    range_reply,
)
from redoubt.data.keyspace import fast_paths
from redoubt.data.types.sorted_set import SortedSet
from redoubt.resp.doubles import integer_text
from redoubt.resp.replies import NULL_ARRAY, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session


@command(
    "ZPOPMIN",
    "key [count]",
    group=SORTED_SET,
    flags=WRITE | FAST | POPS | CONSUMES,
    key_flags=RW | ACCESS | DELETE,
    memory=Memory.BOUNDED,
    since="5.0.0",
    complexity="O(M*log N) for M members returned",
    summary="Pop the members with the lowest scores.",
)
def zpopmin(ctx: Session, argv: list[bytes]) -> Reply:
    return _pop(ctx, argv, True)


@command(
    "ZPOPMAX",
    "key [count]",
    group=SORTED_SET,
    flags=WRITE | FAST | POPS | CONSUMES,
    key_flags=RW | ACCESS | DELETE,
    memory=Memory.BOUNDED,
    since="5.0.0",
    complexity="O(M*log N) for M members returned",
    summary="Pop the members with the highest scores.",
)
def zpopmax(ctx: Session, argv: list[bytes]) -> Reply:
    return _pop(ctx, argv, False)


def _pop(ctx: Session, argv: list[bytes], is_lowest: bool) -> Reply:
    if len(argv) == 2:
        pair = fast_paths.pop_member(ctx.db, argv[1], is_lowest, ctx.now_ms)
        if pair is not None:
            ctx.notify(EVENT_SORTED_SET, b"zpopmin" if is_lowest else b"zpopmax", argv[1])
            return [pair[0], pair[1]]
    count = 1
    if len(argv) > 2:
        arguments = Arguments(argv, 2)
        if len(argv) > 3:
            raise arguments.syntax_error()
        count = arguments.natural()
    found = writable_sorted_set(ctx, argv[1])
    if found is None:
        return []
    if len(argv) == 2:
        member, score = pop_member(ctx, argv[1], found, is_lowest)
        return [member, score]
    return _pop_many(ctx, argv[1], found, count, is_lowest, ctx.resp)


def pop_member(ctx: Session, key: bytes, found: SortedSet, is_lowest: bool) -> tuple[bytes, float]:
    """Pop the member at one end."""
    first, past = _outermost(found, 1, is_lowest)
    pair = found.at(first)
    remove_ranks(ctx, key, found, first, past, b"zpopmin" if is_lowest else b"zpopmax")
    return pair


def _pop_many(ctx: Session, key: bytes, found: SortedSet, count: int, is_lowest: bool, form: int) -> Reply:
    """Pop up to `count` members from one end, and return them outermost first."""
    first, past = _outermost(found, count, is_lowest)
    if found.score_index is None and form == ctx.resp:
        reply = range_reply(ctx, found, first, past, not is_lowest, form)
    else:  # No guard stops a pop, and the average size that `range_reply` uses can hide a huge member.
        reply = long_reply(ctx, found, first, past, not is_lowest, form, None)
    require_delivery(ctx, 2 * (past - first))
    remove_ranks(ctx, key, found, first, past, b"zpopmin" if is_lowest else b"zpopmax")
    return reply


def _outermost(found: SortedSet, count: int, is_lowest: bool) -> tuple[int, int]:
    """Return the range of up to `count` ranks at one end."""
    total = found.count()
    return (0, min(count, total)) if is_lowest else (max(total - count, 0), total)


@command(
    "ZMPOP",
    "numkeys key [key ...] <MIN | MAX> [COUNT count]",
    group=SORTED_SET,
    flags=WRITE | POPS | CONSUMES,
    key_flags=RW | ACCESS | DELETE,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(K+M*log N) for K keys and M members returned",
    summary="Pop members from the first non-empty sorted set.",
)
def zmpop(ctx: Session, argv: list[bytes]) -> Reply:
    keys, is_lowest, count = Arguments(argv, 1).mpop_arguments(b"MIN", b"MAX")
    for key in keys:
        found = writable_sorted_set(ctx, key)
        if found is not None:
            return mpop_from(ctx, key, found, count, is_lowest)
    return NULL_ARRAY


def mpop_from(ctx: Session, key: bytes, found: SortedSet, count: int, is_lowest: bool) -> Reply:
    """Pop members for ZMPOP or BZMPOP, and return the key and the pairs."""
    count = min(count, found.count())
    pairs = _pop_many(ctx, key, found, count, is_lowest, NESTED)
    ctx.rewrite([b"ZPOPMIN" if is_lowest else b"ZPOPMAX", key, integer_text(count)])
    return [key, pairs]
