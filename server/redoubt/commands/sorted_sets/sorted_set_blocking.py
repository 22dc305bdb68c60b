"""Blocking sorted set commands: BZPOPMIN, BZPOPMAX and BZMPOP.

The commands block like those in `list_blocking`, and propagate as ZPOPMIN or ZPOPMAX.

Reference: the "sorted-set" commands in the Redis documentation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.clients import key_waits
from redoubt.clients.key_waits import SORTED_SET_QUEUE, KeyWaiter
from redoubt.command_table.declare import (
    ACCESS,
    BLOCKING,
    CONSUMES,
    DELETE,
    FAST,
    RW,
    SORTED_SET,
    WRITE,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import Arguments
from redoubt.commands.sorted_sets.sorted_set import writable_sorted_set
from redoubt.commands.sorted_sets.sorted_set_pop import mpop_from, pop_member
from redoubt.commands.timeouts import deadline_of
from redoubt.data.types.sorted_set import SortedSet
from redoubt.resp.replies import NO_REPLY, NULL_ARRAY, Double, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session


class MemberWaiter(KeyWaiter):
    """A blocked BZMPOP, or a blocked BZPOPMIN or BZPOPMAX if `count` is 0."""

    def __init__(self, deadline_ms: int, is_lowest: bool, count: int) -> None:
        super().__init__(deadline_ms)
        self.is_lowest = is_lowest
        self.count = count

    def serve(self, ctx: Session, key: bytes) -> Reply:
        found = ctx.db.lookup(key, ctx.now_ms)
        if not isinstance(found, SortedSet):
            return NO_REPLY
        if self.count:
            return mpop_from(ctx, key, found, self.count, self.is_lowest)
        return pop_one(ctx, key, found, self.is_lowest)


@command(
    "BZPOPMIN",
    "key [key ...] timeout:double",
    group=SORTED_SET,
    flags=WRITE | BLOCKING | FAST | CONSUMES,
    key_flags=RW | ACCESS | DELETE,
    memory=Memory.BOUNDED,
    since="5.0.0",
    complexity="O(log N)",
    summary="Pop the lowest-scored member of the first non-empty sorted set, or block.",
)
def bzpopmin(ctx: Session, argv: list[bytes]) -> Reply:
    return _blocking_pop(ctx, argv, True)


@command(
    "BZPOPMAX",
    "key [key ...] timeout:double",
    group=SORTED_SET,
    flags=WRITE | BLOCKING | FAST | CONSUMES,
    key_flags=RW | ACCESS | DELETE,
    memory=Memory.BOUNDED,
    since="5.0.0",
    complexity="O(log N)",
    summary="Pop the highest-scored member of the first non-empty sorted set, or block.",
)
def bzpopmax(ctx: Session, argv: list[bytes]) -> Reply:
    return _blocking_pop(ctx, argv, False)


def _blocking_pop(ctx: Session, argv: list[bytes], is_lowest: bool) -> Reply:
    deadline_ms = deadline_of(ctx, argv[-1])
    keys = argv[1:-1]
    for key in keys:
        found = writable_sorted_set(ctx, key)
        if found is not None:
            return pop_one(ctx, key, found, is_lowest)
    return _wait(ctx, argv, keys, MemberWaiter(deadline_ms, is_lowest, 0))


def pop_one(ctx: Session, key: bytes, found: SortedSet, is_lowest: bool) -> Reply:
    """Pop one member for BZPOPMIN or BZPOPMAX, and return the key, member and score."""
    member, score = pop_member(ctx, key, found, is_lowest)
    ctx.rewrite([b"ZPOPMIN" if is_lowest else b"ZPOPMAX", key])
    return [key, member, Double(score)]


@command(
    "BZMPOP",
    "timeout:double numkeys key [key ...] <MIN | MAX> [COUNT count]",
    group=SORTED_SET,
    flags=WRITE | BLOCKING | CONSUMES,
    key_flags=RW | ACCESS | DELETE,
    memory=Memory.BOUNDED,
    since="7.0.0",
    complexity="O(K+M*log N) for K keys and M members returned",
    summary="Pop members from the first non-empty sorted set. Block while all are empty.",
)
def bzmpop(ctx: Session, argv: list[bytes]) -> Reply:
    keys, is_lowest, count = Arguments(argv, 2).mpop_arguments(b"MIN", b"MAX")
    deadline_ms = deadline_of(ctx, argv[1])
    for key in keys:
        found = writable_sorted_set(ctx, key)
        if found is not None:
            return mpop_from(ctx, key, found, count, is_lowest)
    return _wait(ctx, argv, keys, MemberWaiter(deadline_ms, is_lowest, count))


def _wait(ctx: Session, argv: list[bytes], keys: list[bytes], waiter: MemberWaiter) -> Reply:
    if ctx.is_atomic:
        return NULL_ARRAY
    key_waits.wait_for_keys(ctx, argv, keys, waiter, SORTED_SET_QUEUE)
    return NO_REPLY
