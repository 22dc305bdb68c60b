"""Key expiry commands: EXPIRE, TTL, PERSIST and their variants.

Every expiry is stored and propagated as an absolute time in milliseconds (PEXPIREAT). A time in the past
deletes the key and propagates as DEL. A replica does not delete the key in that case, but waits for the
master's DEL.

Reference: the "generic" commands of Redis 7.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.keyspace_events import EVENT_GENERIC
from redoubt.command_table.declare import ACCESS, FAST, GENERIC, READONLY, RO, RW, UPDATE, WRITE, command
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import NONDETERMINISTIC
from redoubt.commands.arguments import integer
from redoubt.commands.keys.generic import count_lookup
from redoubt.commands.strings.string_options import INVALID_TIME, SAFE_TIME_MAX
from redoubt.data.encodings.integers import INTEGER_MAX, INTEGER_MIN
from redoubt.resp.replies import CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

# The special replies of TTL and its variants.
_NO_KEY: Final = -2
_NO_EXPIRY: Final = -1


@command(
    "EXPIRE",
    "key seconds [NX | XX | GT | LT]",
    group=GENERIC,
    flags=WRITE | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.ACCUMULATES,
    since="1.0.0",
    complexity="O(1)",
    summary="Set the TTL of a key in seconds.",
)
def expire(ctx: Session, argv: list[bytes]) -> Reply:
    return _expire(ctx, argv, b"expire", 1000, ctx.origin_ms())


@command(
    "PEXPIRE",
    "key milliseconds [NX | XX | GT | LT]",
    group=GENERIC,
    flags=WRITE | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.ACCUMULATES,
    since="2.6.0",
    complexity="O(1)",
    summary="Set the TTL of a key in milliseconds.",
)
def pexpire(ctx: Session, argv: list[bytes]) -> Reply:
    return _expire(ctx, argv, b"pexpire", 1, ctx.origin_ms())


@command(
    "EXPIREAT",
    "key unix-time-seconds [NX | XX | GT | LT]",
    group=GENERIC,
    flags=WRITE | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.ACCUMULATES,
    since="1.2.0",
    complexity="O(1)",
    summary="Make a key expire at a Unix time in seconds.",
)
def expireat(ctx: Session, argv: list[bytes]) -> Reply:
    return _expire(ctx, argv, b"expireat", 1000, 0)


@command(
    "PEXPIREAT",
    "key unix-time-milliseconds [NX | XX | GT | LT]",
    group=GENERIC,
    flags=WRITE | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.ACCUMULATES,
    since="2.6.0",
    complexity="O(1)",
    summary="Make a key expire at a Unix time in milliseconds.",
)
def pexpireat(ctx: Session, argv: list[bytes]) -> Reply:
    return _expire(ctx, argv, b"pexpireat", 1, 0)


def _expire(ctx: Session, argv: list[bytes], name: bytes, unit_ms: int, origin_ms: int) -> Reply:
    """Expire the key at origin_ms + argv[2] * unit_ms if the conditions in argv[3:] hold."""
    conditions = _parse_conditions(argv) if len(argv) > 3 else None
    due_ms = integer(argv[2]) * unit_ms
    # Negative times are valid. Only a 64-bit overflow is an error.
    if not 0 <= due_ms <= SAFE_TIME_MAX and not INTEGER_MIN <= due_ms <= INTEGER_MAX - origin_ms:
        raise CommandError(INVALID_TIME % name)
    due_ms += origin_ms
    key = argv[1]
    if not ctx.db.touch(key, ctx.now_ms):
        return 0
    if conditions is not None and not _conditions_hold(conditions, ctx.db.expire_at(key), due_ms):
        return 0
    if due_ms <= ctx.now_ms and not ctx.is_master_link:
        ctx.db.delete(key)
        ctx.notify(EVENT_GENERIC, b"del", key)
        ctx.rewrite([b"DEL", key])
        return 1
    # A stored 0 would mean "no expiry". Times of 0 or less reach this point only from a master.
    ctx.db.set_expire(key, max(due_ms, 1))
    ctx.notify(EVENT_GENERIC, b"expire", key)
    if ctx.state.replication.is_feeding:
        ctx.rewrite([b"PEXPIREAT", key, b"%d" % due_ms])
    return 1


def _parse_conditions(argv: list[bytes]) -> list[bytes]:
    """Return the NX, XX, GT and LT options in upper case, and reject conflicting options."""
    conditions: list[bytes] = []
    for word in argv[3:]:
        condition = word.upper()
        if condition not in (b"NX", b"XX", b"GT", b"LT"):
            raise CommandError(b"ERR Unsupported option %s" % word)
        if condition not in conditions:
            conditions.append(condition)
    if b"NX" in conditions and len(conditions) > 1:
        raise CommandError(b"ERR NX and XX, GT or LT options at the same time are not compatible")
    if b"GT" in conditions and b"LT" in conditions:
        raise CommandError(b"ERR GT and LT options at the same time are not compatible")
    return conditions


def _conditions_hold(conditions: list[bytes], current_ms: int, due_ms: int) -> bool:
    """Check the conditions against the current expiry. No expiry (0) counts as an infinite TTL."""
    for condition in conditions:
        if condition == b"NX":
            holds = current_ms == 0
        elif condition == b"XX":
            holds = current_ms != 0
        elif condition == b"GT":
            holds = current_ms != 0 and due_ms > current_ms
        else:
            holds = current_ms == 0 or due_ms < current_ms
        if not holds:
            return False
    return True


@command(
    "PERSIST",
    "key",
    group=GENERIC,
    flags=WRITE | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.BOUNDED,
    since="2.2.0",
    complexity="O(1)",
    summary="Remove the TTL of a key.",
)
def persist(ctx: Session, argv: list[bytes]) -> Reply:
    if not ctx.db.touch(argv[1], ctx.now_ms) or not ctx.db.persist(argv[1]):
        return 0
    ctx.notify(EVENT_GENERIC, b"persist", argv[1])
    return 1


@command(
    "TTL",
    "key",
    group=GENERIC,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(1)",
    summary="Return the remaining TTL of a key in seconds.",
    tips=NONDETERMINISTIC,
)
def ttl(ctx: Session, argv: list[bytes]) -> Reply:
    return _in_seconds(_time_left(ctx, argv[1]))


@command(
    "PTTL",
    "key",
    group=GENERIC,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="2.6.0",
    complexity="O(1)",
    summary="Return the remaining TTL of a key in milliseconds.",
    tips=NONDETERMINISTIC,
)
def pttl(ctx: Session, argv: list[bytes]) -> Reply:
    return _time_left(ctx, argv[1])


@command(
    "EXPIRETIME",
    "key",
    group=GENERIC,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="7.0.0",
    complexity="O(1)",
    summary="Return the Unix time in seconds at which a key expires.",
)
def expiretime(ctx: Session, argv: list[bytes]) -> Reply:
    return _in_seconds(_due_time(ctx, argv[1]))


@command(
    "PEXPIRETIME",
    "key",
    group=GENERIC,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="7.0.0",
    complexity="O(1)",
    summary="Return the Unix time in milliseconds at which a key expires.",
)
def pexpiretime(ctx: Session, argv: list[bytes]) -> Reply:
    return _due_time(ctx, argv[1])


def _due_time(ctx: Session, key: bytes) -> int:
    """Return the key's absolute expiry time in milliseconds, `_NO_KEY` or `_NO_EXPIRY`."""
    if not count_lookup(ctx, key, ctx.db.exists(key, ctx.now_ms, is_read=True)):
        return _NO_KEY
    return ctx.db.expire_at(key) or _NO_EXPIRY


def _time_left(ctx: Session, key: bytes) -> int:
    due_ms = _due_time(ctx, key)
    return due_ms if due_ms < 0 else max(0, due_ms - ctx.origin_ms())


def _in_seconds(time_ms: int) -> int:
    """Round to the nearest second, as Redis does. Keep the negative special replies."""
    return time_ms if time_ms < 0 else (time_ms + 500) // 1000
