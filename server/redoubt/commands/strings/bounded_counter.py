"""INCREX: increment a number within bounds, and set its TTL in the same command.

The command propagates as a SET of its result, or as DEL if the expiry time has passed.

Reference: INCREX in Redis 8.8. The checks follow the order of Redis's replies.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.keyspace_events import EVENT_GENERIC, EVENT_STRING
from redoubt.command_table.declare import ACCESS, DENYOOM, FAST, RW, STRING, UPDATE, WRITE, command
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import NOT_A_FLOAT, NOT_AN_INTEGER, SYNTAX_ERROR, integer
from redoubt.commands.lookup import writable_text
from redoubt.commands.strings.string_options import (
    BYFLOAT,
    BYINT,
    ENX,
    LBOUND,
    PERSIST,
    SATURATE,
    TIMES,
    TIMES_USAGE,
    UBOUND,
    due_time,
    option_of,
)
from redoubt.data.algorithms import long_double
from redoubt.data.algorithms.long_double import EXPONENT_MAX, MANTISSA_BITS, LongDouble
from redoubt.data.encodings.integers import INTEGER_MAX, INTEGER_MIN
from redoubt.data.types.string import text_integer, text_slice
from redoubt.data.types.value import text_bytes
from redoubt.resp.replies import CommandError, Encoded, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

REVERSED_BOUNDS: Final = b"ERR LBOUND can't be greater than UBOUND"
# Compiled code compares numbers below this size directly, but needs objects for the 64-bit limits.
_SMALL: Final = 1 << 60
_ALLOWED: Final = BYINT | BYFLOAT | LBOUND | UBOUND | SATURATE | TIMES | PERSIST | ENX
_ZERO: Final = LongDouble(0, 0)
_LARGEST: Final = LongDouble((1 << MANTISSA_BITS) - 1, EXPONENT_MAX - MANTISSA_BITS)
# Stands for an infinity in comparisons, because an infinite `LongDouble` has no sign.
_BEYOND: Final = LongDouble(1, EXPONENT_MAX)


class IncrementOptions:
    """The options of INCREX. The bounds stay unparsed, because their type depends on BYFLOAT."""

    def __init__(self, argv: list[bytes]) -> None:
        self.given = 0
        self.increment = 1
        self.float_increment = _ZERO
        self.lower_word = self.upper_word = self.time_word = b""
        at = 2
        while at < len(argv):
            option = option_of(argv[at]) & _ALLOWED
            at += 1 if option & (SATURATE | PERSIST | ENX) else 2
            if not option or self.given & _excluded_by(option) or at > len(argv):
                raise CommandError(SYNTAX_ERROR)
            self.given |= option
            self._take(option, argv[at - 1])

    def _take(self, option: int, word: bytes) -> None:
        if option == BYINT:
            self.increment = integer(word, b"ERR Increment is not an integer or out of range")
        elif option == BYFLOAT:
            self.float_increment = _finite_float(
                word, b"ERR Increment is not a valid float", b"ERR BYFLOAT increment cannot be Infinity"
            )
        elif option == LBOUND:
            self.lower_word = word
        elif option == UBOUND:
            self.upper_word = word
        elif option & TIMES:
            self.time_word = word

    def due_ms(self, now_ms: int) -> int:
        """Return the absolute expiry time, or 0 if no option gives a time."""
        if self.given & TIMES:
            return due_time(self.time_word, self.given, now_ms, b"increx")
        if self.given & ENX:
            raise CommandError(b"ERR ENX flag requires an expiration")
        return 0


def _excluded_by(option: int) -> int:
    """Return the options that must not precede this option."""
    if option & (BYINT | BYFLOAT):
        return BYINT | BYFLOAT
    if option & TIMES:
        return TIMES | PERSIST
    if option == PERSIST:
        return TIMES | PERSIST | ENX
    return ENX | PERSIST if option == ENX else option


@command(
    "INCREX",
    "key [BYFLOAT float:double | BYINT integer:integer] [SATURATE] [LBOUND lowerbound] [UBOUND upperbound]"
    f" [{TIMES_USAGE} | PERSIST] [ENX]",
    group=STRING,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | ACCESS | UPDATE,
    memory=Memory.STORES,
    since="8.8.0",
    complexity="O(1)",
    summary="Increment a number within optional bounds and set its TTL. Return the value and the increment.",
)
def increx(ctx: Session, argv: list[bytes]) -> Reply:
    options = IncrementOptions(argv)
    if options.given & BYFLOAT:
        return _increment_float(ctx, argv[1], options)
    return _increment_integer(ctx, argv[1], options)


def _increment_integer(ctx: Session, key: bytes, options: IncrementOptions) -> Reply:
    given = options.given
    lower = (
        integer(options.lower_word, b"ERR LBOUND is not an integer or out of range") if given & LBOUND else 0
    )
    upper = (
        integer(options.upper_word, b"ERR UBOUND is not an integer or out of range") if given & UBOUND else 0
    )
    if given & LBOUND and given & UBOUND and lower > upper:
        raise CommandError(REVERSED_BOUNDS)
    due_ms = options.due_ms(ctx.origin_ms())
    value = writable_text(ctx, key)
    current = 0 if value is None else text_integer(value)
    if current is None:
        raise CommandError(NOT_AN_INTEGER)
    wanted = current + options.increment
    total = _within_64_bits(wanted)
    if given & LBOUND:
        total = max(total, lower)
    if given & UBOUND:
        total = min(total, upper)
    if total != wanted and not given & SATURATE:
        return [current, 0]
    applied = total - current
    if _within_64_bits(applied) != applied:
        raise CommandError(b"ERR applied increment would overflow")
    _store(ctx, key, total, given, due_ms)
    return [total, applied]


def _within_64_bits(number: int) -> int:
    return number if -_SMALL < number < _SMALL else max(INTEGER_MIN, min(number, INTEGER_MAX))


def _increment_float(ctx: Session, key: bytes, options: IncrementOptions) -> Reply:
    given = options.given
    lower = _float_bound(options.lower_word, b"LBOUND") if given & LBOUND else _LARGEST.negated()
    upper = _float_bound(options.upper_word, b"UBOUND") if given & UBOUND else _LARGEST
    if lower.exceeds(upper):
        raise CommandError(REVERSED_BOUNDS)
    due_ms = options.due_ms(ctx.origin_ms())
    value = writable_text(ctx, key)
    current = _ZERO
    if value is not None:
        word = text_slice(value, 0, long_double.WORD_LENGTH_MAX + 1)
        current = _finite_float(word, NOT_A_FLOAT, b"ERR value cannot be Infinity")
    wanted = current.plus(options.float_increment)
    if wanted.is_infinite:
        total = upper if current.mantissa > 0 else lower
    else:
        total = upper if wanted.exceeds(upper) else lower if lower.exceeds(wanted) else wanted
    if total is not wanted and not given & SATURATE:
        return _float_reply(ctx, current.text(), b"0")
    applied = total.plus(current.negated())
    if total.exponent == _BEYOND.exponent or applied.is_infinite:
        raise CommandError(b"ERR applied increment would be Infinity")
    text = total.text()
    _store(ctx, key, text, given, due_ms)
    return _float_reply(ctx, text, applied.text())


def _finite_float(word: bytes, invalid: bytes, infinite: bytes) -> LongDouble:
    number = long_double.parse(word)
    if number is None or number.is_infinite:
        raise CommandError(invalid if number is None else infinite)
    return number


def _float_bound(word: bytes, name: bytes) -> LongDouble:
    number = long_double.parse(word)
    if number is None:
        raise CommandError(b"ERR %s is not a valid float" % name)
    if number.is_infinite:
        return _BEYOND.negated() if word.startswith(b"-") else _BEYOND
    return number


def _float_reply(ctx: Session, total: bytes, applied: bytes) -> Reply:
    """In RESP3, the numbers are doubles with more digits than a Python float holds."""
    return [total, applied] if ctx.resp == 2 else Encoded(b"*2\r\n,%s\r\n,%s\r\n" % (total, applied))


def _store(ctx: Session, key: bytes, total: bytes | int, given: int, due_ms: int) -> None:
    """Store the result, apply the expiration options, and propagate the change."""
    db = ctx.db
    if given & ENX and db.expire_at(key):
        due_ms = 0
    if due_ms and due_ms <= ctx.now_ms:
        if db.delete(key):
            ctx.notify(EVENT_GENERIC, b"del", key)
            ctx.state.statistics.expired_keys += 1
            ctx.rewrite([b"DEL", key])
        return
    db.store(key, total)
    ctx.notify(EVENT_STRING, b"incrbyfloat" if given & BYFLOAT else b"incrby", key)
    if due_ms:
        db.set_expire(key, due_ms)
        ctx.notify(EVENT_GENERIC, b"expire", key)
    elif given & PERSIST and db.persist(key):
        ctx.notify(EVENT_GENERIC, b"persist", key)
    if ctx.state.replication.is_feeding:
        ttl = [b"PXAT", b"%d" % due_ms] if due_ms else [] if given & PERSIST else [b"KEEPTTL"]
        ctx.rewrite([b"SET", key, text_bytes(total), *ttl])
