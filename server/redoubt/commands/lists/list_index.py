"""List access by index or value: LRANGE, LLEN, LINDEX, LPOS, LSET, LINSERT, LREM and LTRIM.

Indexes start at 0, and negative indexes count from the end. Reference: the "list" commands of Redis 7.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.keyspace_events import EVENT_GENERIC, EVENT_LIST
from redoubt.command_table.declare import (
    ACCESS,
    CONSUMES,
    DELETE,
    DENYOOM,
    FAST,
    INSERT,
    LIST,
    READONLY,
    RO,
    RW,
    UPDATE,
    WRITE,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import SYNTAX_ERROR, Arguments, integer, is_keyword
from redoubt.commands.lists.list import writable_list
from redoubt.commands.lists.list_reply import range_reply
from redoubt.commands.lookup import NO_SUCH_KEY, WRONG_TYPE, count_hit, read
from redoubt.data.encodings.integers import INTEGER_MAX
from redoubt.data.keyspace import fast_paths
from redoubt.data.keyspace.fast_paths import NOT_HANDLED
from redoubt.data.types.list import TextList
from redoubt.resp.replies import OK, CommandError, ErrorReply, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

_NO_RANK: Final = (
    b"ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to"
    b" start from the end of the list"
)


def readable_list(ctx: Session, key: bytes) -> TextList | None:
    """Look up a list for reading. Raise CommandError for another type."""
    value = read(ctx, key)
    if value is None or isinstance(value, TextList):
        return value
    raise CommandError(WRONG_TYPE)


def bounds(start: int, stop: int, total: int) -> tuple[int, int]:
    """Convert an inclusive range with negative indexes to a half-open range within 0..total."""
    if start < 0:
        start = max(0, start + total)
    if stop < 0:
        stop += total
    past = min(stop, total - 1) + 1
    return (start, past) if start < past else (0, 0)


@command(
    "LRANGE",
    "key start stop",
    group=LIST,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="1.0.0",
    complexity="O(S+N) for N elements returned at a distance of S from the nearest end",
    summary="Return the list elements between two indexes.",
)
def lrange(ctx: Session, argv: list[bytes]) -> Reply:
    start, stop = integer(argv[2]), integer(argv[3])
    found = readable_list(ctx, argv[1])
    if found is None:
        return []
    first, past = bounds(start, stop, found.total)
    return range_reply(ctx, found, first, past, False)


@command(
    "LLEN",
    "key",
    group=LIST,
    flags=READONLY | FAST,
    key_flags=RO,
    memory=Memory.READS,
    since="1.0.0",
    complexity="O(1)",
    summary="Count the elements of a list.",
)
def llen(ctx: Session, argv: list[bytes]) -> Reply:
    length = fast_paths.list_length(ctx.db, argv[1], ctx.now_ms, True)
    if length != NOT_HANDLED:
        count_hit(ctx, argv[1])
        return length
    found = readable_list(ctx, argv[1])
    return 0 if found is None else found.total


@command(
    "LINDEX",
    "key index",
    group=LIST,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="1.0.0",
    complexity="O(N) for a distance of N from the nearest end",
    summary="Return the list element at an index.",
)
def lindex(ctx: Session, argv: list[bytes]) -> Reply:
    found = readable_list(ctx, argv[1])
    if found is None:
        return None
    return found.at(integer(argv[2]))


@command(
    "LPOS",
    "key element [RANK rank:integer] [COUNT num-matches:integer] [MAXLEN len]",
    group=LIST,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="6.0.6",
    complexity="O(N) for N elements",
    summary="Find the indexes at which an element occurs in a list.",
)
def lpos(ctx: Session, argv: list[bytes]) -> Reply:
    rank, count, scanned_max = 1, -1, 0
    arguments = Arguments(argv, 3)
    while arguments.has_more():
        if arguments.skip_with_value(b"RANK"):
            rank = arguments.integer_between(-INTEGER_MAX, INTEGER_MAX)
            if rank == 0:
                raise CommandError(_NO_RANK)
        elif arguments.skip_with_value(b"COUNT"):
            count = arguments.natural(b"ERR COUNT can't be negative")
        elif arguments.skip_with_value(b"MAXLEN"):
            scanned_max = arguments.natural(b"ERR MAXLEN can't be negative")
        else:
            raise arguments.syntax_error()
    found = readable_list(ctx, argv[1])
    if found is None:
        return None if count < 0 else []
    positions = found.positions(argv[2], rank, abs(count), scanned_max)
    if count >= 0:
        return positions
    return positions[0] if positions else None


@command(
    "LSET",
    "key index element",
    group=LIST,
    flags=WRITE | DENYOOM,
    key_flags=RW | UPDATE,
    memory=Memory.STORES,
    since="1.0.0",
    complexity="O(N) for a distance of N from the nearest end",
    summary="Replace the list element at an index.",
)
def lset(ctx: Session, argv: list[bytes]) -> Reply:
    key = argv[1]
    found = writable_list(ctx, key)
    if found is None:
        raise CommandError(NO_SUCH_KEY)
    index = integer(argv[2])
    if index < 0:
        index += found.total
    if not 0 <= index < found.total:
        return ErrorReply(b"ERR index out of range")
    size_before = ctx.db.begin_change(key, found)
    found.put(index, argv[3], ctx.state.limits)
    ctx.db.end_change(found, size_before)
    ctx.notify(EVENT_LIST, b"lset", key)
    return OK


@command(
    "LINSERT",
    "key <BEFORE | AFTER> pivot element",
    group=LIST,
    flags=WRITE | DENYOOM,
    key_flags=RW | INSERT,
    memory=Memory.STORES,
    since="2.2.0",
    complexity="O(N) for N elements before the pivot",
    summary="Insert an element into a list before or after a pivot element.",
)
def linsert(ctx: Session, argv: list[bytes]) -> Reply:
    is_before = is_keyword(argv[2], b"BEFORE")
    if not is_before and not is_keyword(argv[2], b"AFTER"):
        raise CommandError(SYNTAX_ERROR)
    key = argv[1]
    found = writable_list(ctx, key)
    if found is None:
        return 0
    size_before = ctx.db.begin_change(key, found)
    if not found.insert_beside(argv[3], argv[4], is_before, ctx.state.limits):
        ctx.db.end_quietly(found, size_before, False)
        return -1
    ctx.db.end_change(found, size_before)
    ctx.notify(EVENT_LIST, b"linsert", key)
    return found.total


@command(
    "LREM",
    "key count element",
    group=LIST,
    flags=WRITE | CONSUMES,
    key_flags=RW | DELETE,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(N) for N elements",
    summary="Remove occurrences of an element from a list.",
)
def lrem(ctx: Session, argv: list[bytes]) -> Reply:
    key = argv[1]
    count = integer(argv[2])
    found = writable_list(ctx, key)
    if found is None:
        return 0
    size_before = ctx.db.begin_change(key, found)
    removed = found.remove_equal(argv[3], count)
    if not removed:
        ctx.db.end_quietly(found, size_before, False)
        return 0
    ctx.elements = removed
    ctx.db.end_change(found, size_before)
    ctx.notify(EVENT_LIST, b"lrem", key)
    if found.total == 0:
        ctx.db.delete(key)
        ctx.notify(EVENT_GENERIC, b"del", key)
    return removed


@command(
    "LTRIM",
    "key start stop",
    group=LIST,
    flags=WRITE,
    key_flags=RW | DELETE,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(N) for N elements removed",
    summary="Trim a list to the elements between two indexes.",
)
def ltrim(ctx: Session, argv: list[bytes]) -> Reply:
    start, stop = integer(argv[2]), integer(argv[3])
    key = argv[1]
    found = writable_list(ctx, key)
    if found is None:
        return OK
    first, past = bounds(start, stop, found.total)
    ctx.elements = found.total - (past - first)
    if first >= past:
        ctx.db.delete(key)
        ctx.notify(EVENT_LIST, b"ltrim", key)
        ctx.notify(EVENT_GENERIC, b"del", key)
        return OK
    size_before = ctx.db.begin_change(key, found)
    found.trim(first, past)
    ctx.db.end_change(found, size_before)
    ctx.notify(EVENT_LIST, b"ltrim", key)
    return OK
