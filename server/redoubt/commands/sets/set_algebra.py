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
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import ANY_ORDER
from redoubt.commands.arguments import NEGATIVE_LIMIT, NO_KEYS, Arguments
from redoubt.commands.lookup import require_loadable
from redoubt.commands.sets.set import readable_set
from redoubt.commands.sets.set_results import RepliedResult, SetResult, StoredResult
from redoubt.data.types.element_table import ELEMENTS_AT_ONCE, PRESENT
from redoubt.data.types.set import MemberSet
from redoubt.resp.replies import CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

UNION: Final = 0
INTERSECTION: Final = 1
DIFFERENCE: Final = 2

_TOO_MANY_KEYS: Final = b"ERR Number of keys can't be greater than number of args"


def _combine(ctx: Session, keys: list[bytes], kind: int, result: SetResult, limit: int = 0) -> None:
    """Compute a result. An intersection stops at `limit` members or a few more, unless `limit` is 0."""
    sets = [readable_set(ctx, key) for key in keys]
    present = [one for one in sets if one is not None]
    if kind == UNION:
        _union(present, result)
    elif kind == DIFFERENCE:
        if sets[0] is not None:
            _difference(present[0], present[1:], result)
    elif len(present) == len(sets):
        if len(present) > 2:
            present.sort(key=_size)
        elif present[0].count() > present[-1].count():
            present.reverse()
        _select(present[0], present[1:], True, result, limit)


def _select(
    first: MemberSet, others: list[MemberSet], is_present: bool, result: SetResult, limit: int = 0
) -> None:
    """Add the members of `first` that all other sets contain, or that all other sets lack."""
    cursor = 0
    while True:
        cursor, members = first.portion(cursor, min(limit or ELEMENTS_AT_ONCE, ELEMENTS_AT_ONCE))
        for other in others:
            if not members:
                break
            members = other.select(members, is_present)
        result.extend(members)
        if cursor == 0 or 0 < limit <= result.count:
            return


def _union(sets: list[MemberSet], result: SetResult) -> None:
    if _total_size(sets) <= ELEMENTS_AT_ONCE:
        found: dict[bytes, bool] = {}
        for one in sets:
            for member in one.members():
                found[member] = True
        result.extend(list(found))
        return
    # Searching the two largest sets takes no memory. Only the members of further sets need to be remembered.
    sets.sort(key=_size, reverse=True)
    for index in range(min(len(sets), 2)):
        _select(sets[index], sets[:index], False, result)
    for one in sets[2:]:
        cursor = 0
        while True:
            cursor, members = one.portion(cursor)
            result.merge(sets[1].select(sets[0].select(members, False), False))
            if cursor == 0:
                break


def _difference(first: MemberSet, others: list[MemberSet], result: SetResult) -> None:
    if first in others:
        return
    if first.count() * len(others) > 2 * (first.count() + _total_size(others)):
        # Reading many small sets once is less work than searching each of them for every member.
        others = [_shared_members(first, others)]
    _select(first, others, False, result)


def _shared_members(first: MemberSet, others: list[MemberSet]) -> MemberSet:
    """Return the members of `first` that are in any other set."""
    shared = MemberSet()
    table = shared.unpack()
    for one in others:
        cursor = 0
        while True:
            cursor, members = one.portion(cursor)
            for member in first.select(members, True):
                table.put(member, PRESENT)
            if cursor == 0:
                break
    return shared


def _size(one: MemberSet) -> int:
    return one.count()


def _total_size(sets: list[MemberSet]) -> int:
    return sum(one.count() for one in sets)


def _reply(ctx: Session, argv: list[bytes], kind: int) -> Reply:
    result = RepliedResult(ctx)
    _combine(ctx, argv[1:], kind, result)
    return result.as_reply()


def _store(ctx: Session, argv: list[bytes], kind: int, event: bytes) -> int:
    """Replace the destination with the result, and return the size of the result."""
    key, result = argv[1], StoredResult()
    _combine(ctx, argv[2:], kind, result)
    if not result.count:
        ctx.begin_writing()
        if ctx.db.delete(key):
            ctx.notify(EVENT_GENERIC, b"del", key)
        return 0
    created = result.as_set(ctx.state.limits)
    require_loadable(ctx, key, created)
    ctx.begin_writing()
    ctx.overwrite(key, created)
    ctx.notify(EVENT_SET, event, key)
    return result.count


@command(
    "SINTER",
    "key [key ...]",
    group=SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="1.0.0",
    complexity="O(N*M) for N members of the smallest of M sets",
    summary="Return the intersection of sets.",
    tips=ANY_ORDER,
)
def sinter(ctx: Session, argv: list[bytes]) -> Reply:
    return _reply(ctx, argv, INTERSECTION)


@command(
    "SUNION",
    "key [key ...]",
    group=SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="1.0.0",
    complexity="O(N) for N members of all sets",
    summary="Return the union of sets.",
    tips=ANY_ORDER,
)
def sunion(ctx: Session, argv: list[bytes]) -> Reply:
    return _reply(ctx, argv, UNION)


@command(
    "SDIFF",
    "key [key ...]",
    group=SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="1.0.0",
    complexity="O(N*M) for N members of the first of M sets",
    summary="Return the members of the first set that are in none of the other sets.",
    tips=ANY_ORDER,
)
def sdiff(ctx: Session, argv: list[bytes]) -> Reply:
    return _reply(ctx, argv, DIFFERENCE)


@command(
    "SINTERSTORE",
    "destination:key key [key ...]",
    group=SET,
    flags=WRITE | DENYOOM,
    key_flags=(OW | UPDATE, RO | ACCESS),
    memory=Memory.BUILDS,
    since="1.0.0",
    complexity="O(N*M) for N members of the smallest of M sets",
    summary="Store the intersection of sets at a destination key.",
)
def sinterstore(ctx: Session, argv: list[bytes]) -> Reply:
    return _store(ctx, argv, INTERSECTION, b"sinterstore")


@command(
    "SUNIONSTORE",
    "destination:key key [key ...]",
    group=SET,
    flags=WRITE | DENYOOM,
    key_flags=(OW | UPDATE, RO | ACCESS),
    memory=Memory.BUILDS,
    since="1.0.0",
    complexity="O(N) for N members of all sets",
    summary="Store the union of sets at a destination key.",
)
def sunionstore(ctx: Session, argv: list[bytes]) -> Reply:
    return _store(ctx, argv, UNION, b"sunionstore")


@command(
    "SDIFFSTORE",
    "destination:key key [key ...]",
    group=SET,
    flags=WRITE | DENYOOM,
    key_flags=(OW | UPDATE, RO | ACCESS),
    memory=Memory.BUILDS,
    since="1.0.0",
    complexity="O(N*M) for N members of the first of M sets",
    summary="Store the result of SDIFF at a destination key.",
)
def sdiffstore(ctx: Session, argv: list[bytes]) -> Reply:
    return _store(ctx, argv, DIFFERENCE, b"sdiffstore")


@command(
    "SINTERCARD",
    "numkeys key [key ...] [LIMIT limit:integer]",
    group=SET,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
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
    result = SetResult()
    _combine(ctx, keys, INTERSECTION, result, limit)
    return min(result.count, limit) if limit else result.count
