"""Commands that change an array: ARSET, ARINSERT, ARRING, ARDEL and their variants.

Deleting the last element deletes the key and its cursor. All commands propagate unchanged.

Reference: the "array" commands of Redis 8.8.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from redoubt.clients.keyspace_events import EVENT_ARRAY, EVENT_GENERIC
from redoubt.command_table.declare import (
    DELETE,
    DENYOOM,
    FAST,
    RW,
    UPDATE,
    WRITE,
    WRONG_ARITY,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.type_catalog import ARRAY_INFO
from redoubt.commands.arguments import (
    integer,
)
from redoubt.commands.lookup import WRONG_TYPE
from redoubt.data.encodings.integers import short_natural
from redoubt.data.native.arrays.sparse_slots import Slots
from redoubt.data.types.array import INDEX_MAX, SparseArray
from redoubt.data.types.value import Value
from redoubt.resp.replies import BigNumber, CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

ARRAY: Final = ARRAY_INFO.command_group
# Redis parses an index with strtoull, which accepts more than canonical integers.
_LOOSE_INDEX: Final = rb"\s*(?:\+?0*(\d{1,20})|-0+)"
_INDEX_BYTES_MAX: Final = 1024


def parse_index(word: bytes, is_cursor: bool = False) -> int:
    """Parse an index, or raise CommandError. A cursor may point behind the last index."""
    natural = short_natural(word, 0)
    if natural >= 0:
        return int(natural)
    match = re.fullmatch(_LOOSE_INDEX, word) if len(word) <= _INDEX_BYTES_MAX else None
    if match is None or int(match[1] or 0) > INDEX_MAX + is_cursor:
        raise CommandError(b"ERR invalid array index")
    return int(match[1] or 0)


def index_reply(index: int) -> Reply:
    """Return an index as a reply. A RESP integer is signed, so the highest indexes are big numbers."""
    return BigNumber(index) if index >> 32 >= 1 << 31 else index


def as_array(value: Value | None) -> SparseArray | None:
    """Return the result of a lookup, or raise CommandError for another type."""
    if value is None or isinstance(value, SparseArray):
        return value
    raise CommandError(WRONG_TYPE)


@command(
    "ARSET",
    "key index value [value ...]",
    group=ARRAY,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.STORES,
    since="8.8.0",
    complexity="O(N) for N values",
    summary="Set consecutive elements of an array. Return how many were empty.",
)
def arset(ctx: Session, argv: list[bytes]) -> Reply:
    index, count = parse_index(argv[2]), len(argv) - 3
    if count > 1 and index + count - 1 > INDEX_MAX:
        raise CommandError(b"ERR array index overflow")
    array = _found_or_created(ctx, argv[1])
    size_before = ctx.db.begin_change(argv[1], array)
    added = array.put_run(index, argv, 3)
    _end_change(ctx, argv[1], array, size_before, b"arset", count)
    return added


@command(
    "ARMSET",
    "key index value [index value ...]",
    group=ARRAY,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.STORES,
    since="8.8.0",
    complexity="O(N) for N values",
    summary="Set elements of an array at any indexes. Return how many were empty.",
)
def armset(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) % 2:
        raise CommandError(WRONG_ARITY % b"armset")
    for at in range(2, len(argv), 2):
        parse_index(argv[at])
    array = _found_or_created(ctx, argv[1])
    size_before = ctx.db.begin_change(argv[1], array)
    added = 0
    for at in range(2, len(argv), 2):
        added += array.put(parse_index(argv[at]), argv[at + 1])
    _end_change(ctx, argv[1], array, size_before, b"armset", len(argv) // 2 - 1)
    return added


@command(
    "ARINSERT",
    "key value [value ...]",
    group=ARRAY,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.STORES,
    since="8.8.0",
    complexity="O(N) for N values",
    summary="Write values at the cursor of an array. Return the last index written.",
)
def arinsert(ctx: Session, argv: list[bytes]) -> Reply:
    array, count = _found_or_created(ctx, argv[1]), len(argv) - 2
    last = array.cursor + count - 1
    if last > INDEX_MAX:
        raise CommandError(b"ERR insert index overflow")
    size_before = ctx.db.begin_change(argv[1], array)
    array.put_run(array.cursor, argv, 2)
    array.cursor = last + 1
    _end_change(ctx, argv[1], array, size_before, b"arinsert", count)
    return index_reply(last)


@command(
    "ARRING",
    "key size:integer value [value ...]",
    group=ARRAY,
    flags=WRITE | DENYOOM,
    key_flags=RW | UPDATE,
    memory=Memory.STORES,
    since="8.8.0",
    complexity="O(N) for N values, plus the size of the ring if the size changes",
    summary="Write values to an array as a ring buffer. Return the last index written.",
)
def arring(ctx: Session, argv: list[bytes]) -> Reply:
    size = integer(argv[2], b"ERR invalid size")
    if size <= 0:
        raise CommandError(b"ERR size must be positive")
    array = _found_or_created(ctx, argv[1])
    size_before = ctx.db.begin_change(argv[1], array)
    array.fit_ring(size)
    for at in range(3, len(argv)):
        index = array.cursor % size
        array.put(index, argv[at])
        array.cursor = index + 1
    _end_change(ctx, argv[1], array, size_before, b"arring", len(argv) - 3)
    return array.cursor - 1


@command(
    "ARSEEK",
    "key index",
    group=ARRAY,
    flags=WRITE | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.BOUNDED,
    since="8.8.0",
    complexity="O(1)",
    summary="Move the cursor of ARINSERT and ARRING.",
)
def arseek(ctx: Session, argv: list[bytes]) -> Reply:
    cursor = parse_index(argv[2], True)
    array = _writable(ctx, argv[1])
    if array is None:
        return 0
    size_before = ctx.db.begin_change(argv[1], array)
    array.cursor = cursor
    _end_change(ctx, argv[1], array, size_before, b"arseek", 1)
    return 1


@command(
    "ARDEL",
    "key index [index ...]",
    group=ARRAY,
    flags=WRITE | FAST,
    key_flags=RW | DELETE,
    memory=Memory.BOUNDED,
    since="8.8.0",
    complexity="O(N) for N indexes",
    summary="Delete elements of an array. Other elements keep their indexes.",
)
def ardel(ctx: Session, argv: list[bytes]) -> Reply:
    return _delete(ctx, argv, 1, b"ardel")


@command(
    "ARDELRANGE",
    "key start end [start end ...]",
    group=ARRAY,
    flags=WRITE,
    key_flags=RW | DELETE,
    memory=Memory.BOUNDED,
    since="8.8.0",
    complexity="O(N) for N deleted elements",
    summary="Delete the elements in ranges of an array.",
)
def ardelrange(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) % 2:
        raise CommandError(WRONG_ARITY % b"ardelrange")
    return _delete(ctx, argv, 2, b"ardelrange")


def _delete(ctx: Session, argv: list[bytes], width: int, event: bytes) -> int:
    """Delete ranges that are given as `width` arguments each."""
    for at in range(2, len(argv)):
        parse_index(argv[at])
    key = argv[1]
    array = _writable(ctx, key)
    if array is None:
        return 0
    size_before = ctx.db.begin_change(key, array)
    deleted, at = 0, 2
    while at < len(argv):
        start, end = parse_index(argv[at]), parse_index(argv[at + width - 1])
        deleted += array.delete(min(start, end), max(start, end))
        at += width
    if not deleted:
        ctx.db.end_quietly(array, size_before, False)
        return 0
    _end_change(ctx, key, array, size_before, event, deleted)
    if not array.count():
        ctx.db.delete(key)
        ctx.notify(EVENT_GENERIC, b"del", key)
    return deleted


def _writable(ctx: Session, key: bytes) -> SparseArray | None:
    return as_array(ctx.db.lookup(key, ctx.now_ms))


def _found_or_created(ctx: Session, key: bytes) -> SparseArray:
    """Return the array of a key. The caller must add an element to a new array."""
    array = _writable(ctx, key)
    if array is None:
        array = SparseArray(Slots())
        ctx.state.limits.has_new_arrays = True
        ctx.db.set(key, array)
    return array


def _end_change(
    ctx: Session, key: bytes, array: SparseArray, size_before: int, event: bytes, count: int
) -> None:
    ctx.db.end_change(array, size_before)
    ctx.elements = count
    ctx.notify(EVENT_ARRAY, event, key)
