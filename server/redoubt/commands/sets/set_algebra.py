"""Commands that combine sets: SINTER, SUNION, SDIFF, their STORE variants and SINTERCARD.

A missing key is an empty set. The types of all keys are checked before any computation. A stored result
replaces the destination, and an empty result deletes it. The order of a result is unspecified but
deterministic.

Reference: the "set" commands of Redis 7.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.keyspace_events import EVENT_GENERIC, EVENT_SET
from redoubt.command_table.declare import (
    ACCESS,
    DENYOOM,
    OW,
    READONLY,
    RO,
    SET,
    UPDATE,
    WRITE,
    command,
)
from redoubt.command_table.tips import ANY_ORDER
from redoubt.commands.arguments import NEGATIVE_LIMIT, NO_KEYS, Arguments
from redoubt.commands.sets.set import readable_set
from redoubt.data.types.set import MemberSet
from redoubt.resp.replies import CommandError, Reply, SetReply

if TYPE_CHECKING:
    from redoubt.state.server import Session

_TOO_MANY_KEYS: Final = b"ERR Number of keys can't be greater than number of args"


def _sets(ctx: Session, keys: list[bytes]) -> list[MemberSet | None]:
    return [readable_set(ctx, key) for key in keys]


def intersection(sets: list[MemberSet | None], limit: int = 0) -> list[bytes]:
    """Return the members common to all sets, up to `limit` if that is not 0."""
    present = [one for one in sets if one is not None]
    if len(present) < len(sets):
        return []
    if len(present) > 2:
        present.sort(key=_size)
    elif present[0].count() > present[-1].count():
        present.reverse()
    table = present[0].table
    if table is None or not limit:
        common = _in_all_others(present[0].members(), present)
    else:
        common = []
        for bucket in table.buckets:
            common += _in_all_others(list(bucket.values), present)
            if len(common) >= limit:
                break
    return common[:limit] if 0 < limit < len(common) else common


def _in_all_others(members: list[bytes], sets: list[MemberSet]) -> list[bytes]:
    """Return those members of the first set that all other sets contain."""
    for index in range(1, len(sets)):
        if not members:
            break
        members = sets[index].select(members, True)
    return members


def union(sets: list[MemberSet | None]) -> list[bytes]:
    """Return the members of any of the sets."""
    found: dict[bytes, bool] = {}
    for one in sets:
        if one is not None:
            for member in one.members():
                found[member] = True
    return list(found)


def difference(sets: list[MemberSet | None]) -> list[bytes]:
    """Return the members of the first set that are in no other set."""
    first = sets[0]
    if first is None:
        return []
    others = [one for one in sets[1:] if one is not None]
    if first in others:
        return []
    members = first.members()
    others_count = 0
    for one in others:
        others_count += one.count()
    if len(members) * len(others) > 2 * (len(members) + others_count):
        # Reading many small sets once is less work than searching each of them for every member.
        excluded = set(union(sets[1:]))
        return [member for member in members if member not in excluded]
    for one in others:
        members = one.select(members, False)
    return members


def _size(one: MemberSet) -> int:
    return one.count()


def _store(ctx: Session, key: bytes, members: list[bytes], event: bytes) -> int:
    """Replace `key` with the result, and return the size of the result."""
    if not members:
        ctx.begin_writing()
        if ctx.db.delete(key):
            ctx.notify(EVENT_GENERIC, b"del", key)
        return 0
    created = MemberSet()
    created.fill_distinct(members, ctx.state.limits)
    ctx.begin_writing()
    ctx.overwrite(key, created)
    ctx.notify(EVENT_SET, event, key)
    return len(members)


@command(
    "SINTER",
    "key [key ...]",
    group=SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    since="1.0.0",
    complexity="O(N*M) for N members of the smallest of M sets",
    summary="Return the intersection of sets.",
    tips=ANY_ORDER,
)
def sinter(ctx: Session, argv: list[bytes]) -> Reply:
    return SetReply(intersection(_sets(ctx, argv[1:])))


@command(
    "SUNION",
    "key [key ...]",
    group=SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    since="1.0.0",
    complexity="O(N) for N members of all sets",
    summary="Return the union of sets.",
    tips=ANY_ORDER,
)
def sunion(ctx: Session, argv: list[bytes]) -> Reply:
    return SetReply(union(_sets(ctx, argv[1:])))


@command(
    "SDIFF",
    "key [key ...]",
    group=SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    since="1.0.0",
    complexity="O(N*M) for N members of the first of M sets",
    summary="Return the members of the first set that are in none of the other sets.",
    tips=ANY_ORDER,
)
def sdiff(ctx: Session, argv: list[bytes]) -> Reply:
    return SetReply(difference(_sets(ctx, argv[1:])))


@command(
    "SINTERSTORE",
    "destination:key key [key ...]",
    group=SET,
    flags=WRITE | DENYOOM,
    key_flags=(OW | UPDATE, RO | ACCESS),
    since="1.0.0",
    complexity="O(N*M) for N members of the smallest of M sets",
    summary="Store the intersection of sets at a destination key.",
)
def sinterstore(ctx: Session, argv: list[bytes]) -> Reply:
    return _store(ctx, argv[1], intersection(_sets(ctx, argv[2:])), b"sinterstore")


@command(
    "SUNIONSTORE",
    "destination:key key [key ...]",
    group=SET,
    flags=WRITE | DENYOOM,
    key_flags=(OW | UPDATE, RO | ACCESS),
    since="1.0.0",
    complexity="O(N) for N members of all sets",
    summary="Store the union of sets at a destination key.",
)
def sunionstore(ctx: Session, argv: list[bytes]) -> Reply:
    return _store(ctx, argv[1], union(_sets(ctx, argv[2:])), b"sunionstore")


@command(
    "SDIFFSTORE",
    "destination:key key [key ...]",
    group=SET,
    flags=WRITE | DENYOOM,
    key_flags=(OW | UPDATE, RO | ACCESS),
    since="1.0.0",
    complexity="O(N*M) for N members of the first of M sets",
    summary="Store the result of SDIFF at a destination key.",
)
def sdiffstore(ctx: Session, argv: list[bytes]) -> Reply:
    return _store(ctx, argv[1], difference(_sets(ctx, argv[2:])), b"sdiffstore")


@command(
    "SINTERCARD",
    "numkeys key [key ...] [LIMIT limit:integer]",
    group=SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    since="7.0.0",
    complexity="O(N*M) for N members of the smallest of M sets",
    summary="Count the members in the intersection of sets, up to an optional limit.",
)
def sintercard(ctx: Session, argv: list[bytes]) -> Reply:
    arguments = Arguments(argv, 1)
    numkeys = arguments.integer(NO_KEYS)
    if numkeys < 1:
        raise CommandError(NO_KEYS)
    if numkeys > arguments.left():
        raise CommandError(_TOO_MANY_KEYS)
    keys = [arguments.word() for _ in range(numkeys)]
    limit = 0
    while arguments.has_more():
        if not arguments.skip_with_value(b"LIMIT"):
            raise arguments.syntax_error()
        limit = arguments.natural(NEGATIVE_LIMIT)
    return len(intersection(_sets(ctx, keys), limit))
