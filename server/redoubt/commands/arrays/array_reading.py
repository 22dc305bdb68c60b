"""Commands that read an array by index: ARGET, ARGETRANGE, ARSCAN, ARLASTITEMS, ARINFO and their variants.

A missing key reads as an empty array. A range includes both ends, and runs backward if `start` is greater.

Reference: the "array" commands of Redis 8.8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import (
    ACCESS,
    FAST,
    READONLY,
    RO,
    WRONG_ARITY,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import (
    SYNTAX_ERROR,
    Arguments,
    integer,
    is_keyword,
)
from redoubt.commands.arrays.array import ARRAY, as_array, index_reply, parse_index
from redoubt.commands.lookup import NO_SUCH_KEY, read
from redoubt.commands.reply_size import CheckedReply
from redoubt.data.encodings.integers import INTEGER_MAX
from redoubt.data.native.arrays.sparse_slots import SLICE_ELEMENTS, Slots
from redoubt.data.types.array import INDEX_MAX, SparseArray
from redoubt.resp.long_reply import PORTION_ITEMS
from redoubt.resp.replies import CommandError, FlatMap, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

# As in Redis. Without a limit, a wide range of empty indexes would produce an endless reply.
RANGE_LENGTH_MAX: Final = 1_000_000
# More elements than an array can have, but small enough for an unboxed integer.
UNLIMITED: Final = 1 << 60
_EMPTY: Final = SparseArray(Slots())


def readable_array(ctx: Session, key: bytes) -> SparseArray:
    """Look up an array for reading. Raise CommandError for another type."""
    array = as_array(read(ctx, key))
    return _EMPTY if array is None else array


def parse_limit(word: bytes) -> int:
    """Parse the value of a LIMIT option."""
    limit = integer(word)
    if limit <= 0:
        raise CommandError(b"ERR LIMIT must be positive")
    return limit


@command(
    "ARGET",
    "key index",
    group=ARRAY,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="8.8.0",
    complexity="O(log N) for N elements",
    summary="Read an element of an array.",
)
def arget(ctx: Session, argv: list[bytes]) -> Reply:
    return readable_array(ctx, argv[1]).slots.get(parse_index(argv[2]))


@command(
    "ARMGET",
    "key index [index ...]",
    group=ARRAY,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="8.8.0",
    complexity="O(N) for N indexes",
    summary="Read several elements of an array.",
)
def armget(ctx: Session, argv: list[bytes]) -> Reply:
    slots = readable_array(ctx, argv[1]).slots
    reply = CheckedReply(ctx, True)
    for at in range(2, len(argv)):
        reply.add_text(slots.get(parse_index(argv[at])))
    return reply.as_array()


@command(
    "ARGETRANGE",
    "key start end",
    group=ARRAY,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="8.8.0",
    complexity="O(N) for N indexes",
    summary="Read a range of an array, with a null for each empty index.",
)
def argetrange(ctx: Session, argv: list[bytes]) -> Reply:
    start, end = parse_index(argv[2]), parse_index(argv[3])
    array = readable_array(ctx, argv[1])
    if abs(end - start) >= RANGE_LENGTH_MAX:
        raise CommandError(b"ERR range exceeds maximum of %d items" % RANGE_LENGTH_MAX)
    if abs(end - start) < PORTION_ITEMS:
        return array.slots.values(start, end)
    return _long_ranges(ctx, array, [(start, end)])


def _long_ranges(ctx: Session, array: SparseArray, ranges: list[tuple[int, int]]) -> Reply:
    """Return the values of inclusive ranges, each of which may run backward."""
    reply = CheckedReply(ctx)
    for start, end in ranges:
        step, length = 1 if start <= end else -1, abs(end - start) + 1
        for done in range(0, length, PORTION_ITEMS):
            last = min(done + PORTION_ITEMS, length) - 1
            reply.extend(array.slots.values(start + step * done, start + step * last))
    return reply.as_array()


@command(
    "ARSCAN",
    "key start end [LIMIT limit:integer]",
    group=ARRAY,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="8.8.0",
    complexity="O(N) for N returned elements",
    summary="List the indexes and values in a range of an array, without empty indexes.",
)
def arscan(ctx: Session, argv: list[bytes]) -> Reply:
    start, end, limit = parse_index(argv[2]), parse_index(argv[3]), UNLIMITED
    if _has_option(argv, 4, b"LIMIT", 2):
        limit = parse_limit(argv[5])
    slots, reply = readable_array(ctx, argv[1]).slots, CheckedReply(ctx)
    while True:
        elements = slots.scan(start, end, min(limit - reply.count(), PORTION_ITEMS))
        if max(start, end) <= INTEGER_MAX:
            reply.extend(elements)
        else:
            reply.extend([(index_reply(index), value) for index, value in elements])
        if len(elements) < PORTION_ITEMS or reply.count() == limit or elements[-1][0] == end:
            return reply.as_array()
        start = elements[-1][0] + (1 if start < end else -1)


@command(
    "ARLASTITEMS",
    "key count [REV]",
    group=ARRAY,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="8.8.0",
    complexity="O(N) for N returned elements",
    summary="Read the most recently inserted elements of an array.",
)
def arlastitems(ctx: Session, argv: list[bytes]) -> Reply:
    count = integer(argv[2], b"ERR invalid COUNT")
    if count <= 0:
        return []
    is_newest_first = _has_option(argv, 3, b"REV", 1)
    array = readable_array(ctx, argv[1])
    if array is _EMPTY:
        return []
    newest, count = (array.cursor or array.slots.length()) - 1, min(count, array.count())
    if count > PORTION_ITEMS:
        ranges = array.latest_ranges(newest, count)
        return _long_ranges(
            ctx, array, ranges if is_newest_first else [(low, high) for high, low in ranges[::-1]]
        )
    values = array.latest(newest, count)
    if not is_newest_first:
        values.reverse()
    return values


@command(
    "ARLEN",
    "key",
    group=ARRAY,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="8.8.0",
    complexity="O(1)",
    summary="Return the highest used index of an array plus one.",
)
def arlen(ctx: Session, argv: list[bytes]) -> Reply:
    return index_reply(readable_array(ctx, argv[1]).slots.length())


@command(
    "ARCOUNT",
    "key",
    group=ARRAY,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="8.8.0",
    complexity="O(1)",
    summary="Count the elements of an array.",
)
def arcount(ctx: Session, argv: list[bytes]) -> Reply:
    return readable_array(ctx, argv[1]).count()


@command(
    "ARNEXT",
    "key",
    group=ARRAY,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="8.8.0",
    complexity="O(1)",
    summary="Return the index that ARINSERT writes next.",
)
def arnext(ctx: Session, argv: list[bytes]) -> Reply:
    cursor = readable_array(ctx, argv[1]).cursor
    return index_reply(cursor) if cursor <= INDEX_MAX else None


@command(
    "ARINFO",
    "key [FULL]",
    group=ARRAY,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="8.8.0",
    complexity="O(1)",
    summary="Describe the size and the memory layout of an array.",
)
def arinfo(ctx: Session, argv: list[bytes]) -> Reply:
    arguments = Arguments(argv, 2)
    is_full = arguments.skip(b"FULL")
    arguments.end()
    array = readable_array(ctx, argv[1])
    if array is _EMPTY:
        raise CommandError(NO_SUCH_KEY)
    slices = array.slots.slice_count()
    fields: list[object] = [
        b"count", array.count(), b"len", index_reply(array.slots.length()),
        b"next-insert-index", index_reply(array.cursor) if array.cursor <= INDEX_MAX else 0,
        b"slices", slices, b"directory-size", slices, b"super-dir-entries", 0, b"slice-size", SLICE_ELEMENTS,
    ]  # fmt: skip
    if is_full:  # Every slice stores its indexes, which Redis calls sparse.
        fields += [b"dense-slices", 0, b"sparse-slices", slices, b"avg-dense-size", 0.0]
        fields += [b"avg-dense-fill", 0.0, b"avg-sparse-size", array.count() / slices]
    return FlatMap(fields)


def _has_option(argv: list[bytes], at: int, keyword: bytes, width: int) -> bool:
    """Return whether the call ends with an option of `width` arguments. Reject any other ending."""
    if len(argv) == at:
        return False
    if len(argv) != at + width:
        raise CommandError(WRONG_ARITY % argv[0].lower())
    if not is_keyword(argv[at], keyword):
        raise CommandError(SYNTAX_ERROR)
    return True
