"""Commands that create, fill and query a Bloom filter.

`bloom_sizing` has the parameters and limits, and `bloom_inspection` has the remaining commands.

Reference: the "bf" commands of Redis 8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.keyspace_events import EVENT_MODULE
from redoubt.command_table.declare import (
    ACCESS,
    DENYOOM,
    FAST,
    INSERT,
    READONLY,
    RO,
    RW,
    WRITE,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.type_catalog import BLOOM_INFO
from redoubt.commands.arguments import (
    Arguments,
)
from redoubt.commands.lookup import WRONG_TYPE, read
from redoubt.commands.probabilistic.bloom_sizing import Sizing, next_sub_filter, parse_insert, parse_reserve
from redoubt.data.types.bloom import (
    BloomFilter,
)
from redoubt.data.types.value import Value
from redoubt.resp.replies import OK, Boolean, CommandError, ErrorReply, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

BLOOM: Final = BLOOM_INFO.command_group
NOT_FOUND: Final = b"ERR not found"
_DEFAULTS: Final = Sizing()
_TRUE: Final = Boolean(True)
_FALSE: Final = Boolean(False)


def as_filter(value: Value | None) -> BloomFilter | None:
    """Return the result of a lookup, or raise CommandError for another type."""
    if value is None or isinstance(value, BloomFilter):
        return value
    raise CommandError(WRONG_TYPE)


def writable_filter(ctx: Session, key: bytes) -> BloomFilter | None:
    """Look up a filter for writing. Raise CommandError for another type."""
    return as_filter(ctx.db.lookup(key, ctx.now_ms))


@command(
    "BF.RESERVE",
    "key error_rate:double capacity:integer [EXPANSION expansion:integer] [NONSCALING]",
    group=BLOOM,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | INSERT,
    memory=Memory.STORES,
    since="8.0.0",
    complexity="O(1)",
    summary="Create an empty Bloom filter.",
)
def bf_reserve(ctx: Session, argv: list[bytes]) -> Reply:
    sizing = parse_reserve(argv)
    if writable_filter(ctx, argv[1]) is not None:
        raise CommandError(b"ERR item exists")
    ctx.db.set(argv[1], sizing.create(ctx))
    ctx.notify(EVENT_MODULE, b"bf.reserve", argv[1])
    return OK


@command(
    "BF.ADD",
    "key item",
    group=BLOOM,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | INSERT,
    memory=Memory.STORES,
    since="8.0.0",
    complexity="O(K) for K hash functions",
    summary="Add an item to a Bloom filter. A missing key is created.",
)
def bf_add(ctx: Session, argv: list[bytes]) -> Reply:
    is_new = _add(ctx, argv[1], _found_or_created(ctx, argv[1], _DEFAULTS), argv[2])
    if is_new:
        ctx.notify(EVENT_MODULE, b"bf.add", argv[1])
    return _boolean(ctx, is_new)


@command(
    "BF.MADD",
    "key item [item ...]",
    group=BLOOM,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | INSERT,
    memory=Memory.STORES,
    since="8.0.0",
    complexity="O(K * N) for K hash functions and N items",
    summary="Add items to a Bloom filter. A missing key is created.",
)
def bf_madd(ctx: Session, argv: list[bytes]) -> Reply:
    return _add_all(ctx, argv, 2, _DEFAULTS)


@command(
    "BF.INSERT",
    "key [CAPACITY capacity:integer] [ERROR error:double] [EXPANSION expansion:integer] [NOCREATE] "
    "[NONSCALING] ITEMS item [item ...]",
    group=BLOOM,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | INSERT,
    memory=Memory.STORES,
    since="8.0.0",
    complexity="O(K * N) for K hash functions and N items",
    summary="Add items to a Bloom filter. A missing key is created with the given parameters.",
)
def bf_insert(ctx: Session, argv: list[bytes]) -> Reply:
    arguments = Arguments(argv, 2)
    sizing = parse_insert(arguments)
    return _add_all(ctx, argv, arguments.at, sizing)


@command(
    "BF.EXISTS",
    "key item",
    group=BLOOM,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="8.0.0",
    complexity="O(K) for K hash functions",
    summary="Return whether a Bloom filter may contain an item.",
)
def bf_exists(ctx: Session, argv: list[bytes]) -> Reply:
    return _membership(ctx, read(ctx, argv[1]), argv[2])


@command(
    "BF.MEXISTS",
    "key item [item ...]",
    group=BLOOM,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="8.0.0",
    complexity="O(K * N) for K hash functions and N items",
    summary="Return whether a Bloom filter may contain each item.",
)
def bf_mexists(ctx: Session, argv: list[bytes]) -> Reply:
    value = read(ctx, argv[1])
    return [_membership(ctx, value, item) for item in argv[2:]]


@command(
    "BF.CARD",
    "key",
    group=BLOOM,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="8.0.0",
    complexity="O(1)",
    summary="Count the items that were new to a Bloom filter.",
)
def bf_card(ctx: Session, argv: list[bytes]) -> Reply:
    bloom = as_filter(read(ctx, argv[1]))
    return 0 if bloom is None else bloom.count()


def _found_or_created(ctx: Session, key: bytes, sizing: Sizing | None) -> BloomFilter:
    bloom = writable_filter(ctx, key)
    if bloom is None:
        if sizing is None:
            raise CommandError(NOT_FOUND)
        bloom = sizing.create(ctx)
        ctx.db.set(key, bloom)
    return bloom


def _add_all(ctx: Session, argv: list[bytes], first: int, sizing: Sizing | None) -> list[Reply]:
    """Add the items from `first` on. If the filter cannot grow, the reply ends with the error."""
    bloom = _found_or_created(ctx, argv[1], sizing)
    replies: list[Reply] = []
    added = 0
    try:
        for item in argv[first:]:
            is_new = _add(ctx, argv[1], bloom, item)
            added += is_new
            replies.append(_boolean(ctx, is_new))
    except CommandError as error:
        if added:  # A replica ignores maxmemory, and would add the remaining items.
            ctx.rewrite(argv[: first + len(replies)])
        replies.append(ErrorReply(error.text))
    if added:
        ctx.elements = added
        ctx.notify(EVENT_MODULE, b"bf.add", argv[1])
    return replies


def _add(ctx: Session, key: bytes, bloom: BloomFilter, item: bytes) -> bool:
    """Add an item, and return whether the item was new. Raise CommandError if the filter cannot grow."""
    if bloom.contains(item):
        return False
    last = bloom.sub_filters[-1]
    grown = next_sub_filter(ctx, bloom) if last.item_count >= last.capacity else None
    size_before = ctx.db.begin_change(key, bloom)
    if grown is not None:
        bloom.append(grown)
    bloom.insert(item)
    ctx.db.end_change(bloom, size_before)
    return True


def _membership(ctx: Session, value: Value | None, item: bytes) -> Reply:
    """As in RedisBloom, a key of another type contains no item."""
    return _boolean(ctx, isinstance(value, BloomFilter) and value.contains(item))


def _boolean(ctx: Session, truth: bool) -> Reply:
    if ctx.resp == 2:  # Integers have a fast path in the dispatcher.
        return 1 if truth else 0
    return _TRUE if truth else _FALSE
