"""Counter commands: INCR, DECR, INCRBY, DECRBY and INCRBYFLOAT.

After the first increment, a counter is stored as an integer. INCRBYFLOAT propagates as a SET of its result,
because another build might round differently.

Reference: the "string" commands of Redis 7.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, cast

from redoubt.clients.keyspace_events import EVENT_STRING
from redoubt.command_table.declare import ACCESS, DENYOOM, FAST, RW, STRING, UPDATE, WRITE, command
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import NOT_A_FLOAT, NOT_AN_INTEGER, integer
from redoubt.commands.lookup import writable_text
from redoubt.data.algorithms import long_double
from redoubt.data.algorithms.decimal_sum import plain_sum
from redoubt.data.encodings.integers import INTEGER_MAX, INTEGER_MIN
from redoubt.data.keyspace import fast_paths
from redoubt.data.types.string import text_integer, text_slice
from redoubt.resp.replies import CommandError, ErrorReply, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

WOULD_OVERFLOW: Final = ErrorReply(b"ERR increment or decrement would overflow")
NOT_FINITE: Final = b"ERR increment would produce NaN or Infinity"
_plain_sum: Final = plain_sum  # Bound once, to avoid a global lookup per call.


@command(
    "INCR",
    "key",
    group=STRING,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | ACCESS | UPDATE,
    memory=Memory.STORES,
    since="1.0.0",
    complexity="O(1)",
    summary="Increment an integer value by 1. A missing key counts as 0.",
)
def incr(ctx: Session, argv: list[bytes]) -> Reply:
    return _increment(ctx, argv[1], 1)


@command(
    "DECR",
    "key",
    group=STRING,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | ACCESS | UPDATE,
    memory=Memory.STORES,
    since="1.0.0",
    complexity="O(1)",
    summary="Decrement an integer value by 1. A missing key counts as 0.",
)
def decr(ctx: Session, argv: list[bytes]) -> Reply:
    return _increment(ctx, argv[1], -1)


@command(
    "INCRBY",
    "key increment",
    group=STRING,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | ACCESS | UPDATE,
    memory=Memory.STORES,
    since="1.0.0",
    complexity="O(1)",
    summary="Increment an integer value by the given amount.",
)
def incrby(ctx: Session, argv: list[bytes]) -> Reply:
    return _increment(ctx, argv[1], integer(argv[2]))


@command(
    "DECRBY",
    "key decrement",
    group=STRING,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | ACCESS | UPDATE,
    memory=Memory.STORES,
    since="1.0.0",
    complexity="O(1)",
    summary="Decrement an integer value by the given amount.",
)
def decrby(ctx: Session, argv: list[bytes]) -> Reply:
    decrement = integer(argv[2])
    if decrement == INTEGER_MIN:
        return ErrorReply(b"ERR decrement would overflow")
    return _increment(ctx, argv[1], -decrement)


def _increment(ctx: Session, key: bytes, increment: int) -> Reply:
    counted = fast_paths.increase(ctx.db, key, increment, ctx.now_ms)
    if counted is not None:
        ctx.notify(EVENT_STRING, b"incrby", key)
        return cast(Reply, counted)
    value = writable_text(ctx, key)
    number = 0 if value is None else text_integer(value)
    if number is None:
        raise CommandError(NOT_AN_INTEGER)
    total = number + increment
    if not INTEGER_MIN <= total <= INTEGER_MAX:
        return WOULD_OVERFLOW
    ctx.db.store(key, total)
    ctx.notify(EVENT_STRING, b"incrby", key)
    return total


@command(
    "INCRBYFLOAT",
    "key increment:double",
    group=STRING,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | ACCESS | UPDATE,
    memory=Memory.STORES,
    since="2.6.0",
    complexity="O(1)",
    summary="Increment a floating-point value by the given amount. A missing key counts as 0.",
)
def incrbyfloat(ctx: Session, argv: list[bytes]) -> Reply:
    key = argv[1]
    value = writable_text(ctx, key)
    current = b"0" if value is None else text_slice(value, 0, long_double.WORD_LENGTH_MAX + 1)
    text = _plain_sum(current, argv[2])
    if text is None:
        text = _general_sum(current, argv[2])
    ctx.db.store(key, text)
    ctx.notify(EVENT_STRING, b"incrbyfloat", key)
    ctx.rewrite([b"SET", key, text, b"KEEPTTL"])
    return text


def _general_sum(current: bytes, word: bytes) -> bytes:
    number = long_double.parse(current)
    increment = long_double.parse(word)
    if number is None or increment is None:
        raise CommandError(NOT_A_FLOAT)
    total = number.plus(increment)
    if total.is_infinite:
        raise CommandError(NOT_FINITE)
    return total.text()
