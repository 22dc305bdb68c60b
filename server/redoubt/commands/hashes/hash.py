"""Commands that change hashes: HSET, HDEL, HINCRBY and their variants.

The commands propagate unchanged, except that HINCRBYFLOAT propagates its result as HSET or HSETEX. Setting a
field clears the field's TTL, but incrementing keeps it. Removing the last field deletes the key. Read
commands are in `hash_reading`.

Reference: the "hash" commands of Redis 7.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.keyspace_events import EVENT_FIELDS, EVENT_GENERIC, EVENT_HASH
from redoubt.command_table.declare import (
    ACCESS,
    DELETE,
    DENYOOM,
    FAST,
    HASH,
    INSERT,
    RW,
    UPDATE,
    WRITE,
    WRONG_ARITY,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import NOT_A_FLOAT, integer
from redoubt.commands.hash_replicas import admit_hsetex
from redoubt.commands.lookup import WRONG_TYPE
from redoubt.commands.portions import portions_of, run_in_portions
from redoubt.commands.strings.counter import NOT_FINITE, WOULD_OVERFLOW
from redoubt.data.algorithms import decimal_sum, long_double
from redoubt.data.algorithms.long_double import LongDouble
from redoubt.data.encodings.integers import INTEGER_MAX, INTEGER_MIN, parse_integer
from redoubt.data.keyspace import fast_paths
from redoubt.data.keyspace.fast_paths import NOT_HANDLED
from redoubt.data.keyspace.field_expiry_index import index_field_expiry, update_field_expiry
from redoubt.data.types.hash import Hash
from redoubt.dispatch.request_memory import MANY_ARGUMENTS, allows_portions
from redoubt.resp.doubles import integer_text
from redoubt.resp.replies import OK, CommandError, ErrorReply, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

_INTEGER_LENGTH_MAX: Final = len("-9223372036854775808")
# Bound once, because compiled code would otherwise look up a Cython module's attribute on every call.
_plain_sum: Final = decimal_sum.plain_sum


def writable_hash(ctx: Session, key: bytes, words: list[bytes], first: int, step: int = 1) -> Hash | None:
    """Look up a hash for writing. Raise CommandError for another type.

    `words[first::step]` are the fields that the command will change. Expired ones are deleted first.
    """
    value = ctx.db.lookup(key, ctx.now_ms)
    if value is None:
        return None
    if not isinstance(value, Hash):
        raise CommandError(WRONG_TYPE)
    if value.has_hidden(ctx.now_ms) and ctx.state.maintenance.expire_fields(
        ctx.db, key, value, ctx.now_ms, words[first::step]
    ):
        return None
    return value


def put_fields(
    ctx: Session, key: bytes, found: Hash | None, pairs: list[bytes], event: bytes, keeps_ttl: bool
) -> Hash:
    """Set alternating fields and values in `found`, or in a new hash if that is None. Return the hash."""
    if found is None:
        found = Hash()
        found.put_all(pairs, ctx.state.limits)
        ctx.db.set(key, found)
    else:
        size_before = ctx.db.begin_change(key, found)
        found.put_all(pairs, ctx.state.limits)
        clears_ttl = not keeps_ttl and found.next_due_ms() != 0
        if clears_ttl:
            found.persist_all(pairs[::2])
        ctx.db.end_change(found, size_before)
        if clears_ttl:
            index_field_expiry(ctx.db, key, found)
    ctx.elements = len(pairs) // 2
    if ctx.state.event_classes:
        notify_fields(ctx, event, key, pairs[::2])
    return found


def notify_fields(ctx: Session, event: bytes, key: bytes, fields: list[bytes]) -> None:
    """Publish a hash event, and then the affected fields if subkey notifications are enabled."""
    ctx.notify(EVENT_HASH, event, key)
    if ctx.state.event_classes & EVENT_FIELDS:
        ctx.state.events.notify_fields(ctx.database, event, key, fields)


def _set(ctx: Session, argv: list[bytes], name: bytes) -> int:
    """Run HSET or HMSET, and return the number of new fields."""
    if len(argv) % 2:
        raise CommandError(WRONG_ARITY % name)
    key = argv[1]
    limits = ctx.state.limits
    if len(argv) == 4 and limits.allows_inline and max(len(argv[2]), len(argv[3])) <= limits.hash_bytes:
        is_new = fast_paths.put_field(ctx.db, key, argv[2], argv[3], ctx.now_ms)
        if is_new != NOT_HANDLED:
            if ctx.state.event_classes:
                notify_fields(ctx, b"hset", key, [argv[2]])
            return is_new
    if len(argv) >= MANY_ARGUMENTS and allows_portions(ctx):
        return run_in_portions(ctx, hset, argv, 2, len(argv))
    found = writable_hash(ctx, key, argv, 2, 2)
    count = 0 if found is None else found.count()
    return put_fields(ctx, key, found, argv[2:], b"hset", keeps_ttl=False).count() - count


@command(
    "HSET",
    "key (field value)...",
    group=HASH,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.STORES,
    since="2.0.0",
    complexity="O(N) for N fields",
    summary="Set fields of a hash. A missing key is created.",
)
def hset(ctx: Session, argv: list[bytes]) -> Reply:
    return _set(ctx, argv, b"hset")


@command(
    "HMSET",
    "key (field value)...",
    group=HASH,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.STORES,
    since="2.0.0",
    complexity="O(N) for N fields",
    summary="Set fields of a hash. Deprecated: use HSET.",
)
def hmset(ctx: Session, argv: list[bytes]) -> Reply:
    _set(ctx, argv, b"hmset")
    return OK


@command(
    "HSETNX",
    "key field value",
    group=HASH,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | INSERT,
    memory=Memory.STORES,
    since="2.0.0",
    complexity="O(1)",
    summary="Set a field of a hash unless the field exists.",
)
def hsetnx(ctx: Session, argv: list[bytes]) -> Reply:
    found = writable_hash(ctx, argv[1], argv, 2, 2)
    if found is not None and found.has(argv[2]):
        return 0
    put_fields(ctx, argv[1], found, argv[2:], b"hset", keeps_ttl=True)
    return 1


@command(
    "HDEL",
    "key field [field ...]",
    group=HASH,
    flags=WRITE | FAST,
    key_flags=RW | DELETE,
    memory=Memory.BOUNDED,
    since="2.0.0",
    complexity="O(N) for N fields",
    summary="Remove fields of a hash.",
)
def hdel(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) >= MANY_ARGUMENTS and allows_portions(ctx):
        return run_in_portions(ctx, hdel, argv, 2, len(argv))
    found = writable_hash(ctx, argv[1], argv, 2)
    return 0 if found is None else remove_fields(ctx, argv[1], found, argv[2:])


def remove_fields(ctx: Session, key: bytes, found: Hash, fields: list[bytes]) -> int:
    """Remove fields, and delete the key if the hash becomes empty. Return the number removed."""
    if ctx.state.event_classes & EVENT_FIELDS:
        fields = [field for field in dict.fromkeys(fields) if found.has(field)]
    next_ms = found.next_due_ms()
    size_before = ctx.db.begin_change(key, found)
    if len(fields) < MANY_ARGUMENTS:
        removed = found.remove_all(fields)
    else:
        removed = sum([found.remove_all(portion) for portion in portions_of(ctx, fields)])
    if not removed:
        ctx.db.end_quietly(found, size_before, False)
        return 0
    ctx.db.end_change(found, size_before)
    ctx.elements = removed
    update_field_expiry(ctx.db, key, found, next_ms)
    notify_fields(ctx, b"hdel", key, fields)
    if found.count() == 0:
        ctx.db.delete(key)
        ctx.notify(EVENT_GENERIC, b"del", key)
    return removed


@command(
    "HINCRBY",
    "key field increment",
    group=HASH,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | ACCESS | UPDATE,
    memory=Memory.STORES,
    since="2.0.0",
    complexity="O(1)",
    summary="Increment the integer value of a hash field. A missing field counts as 0.",
)
def hincrby(ctx: Session, argv: list[bytes]) -> Reply:
    increment = integer(argv[3])
    limits = ctx.state.limits
    if limits.allows_inline and max(len(argv[2]), _INTEGER_LENGTH_MAX) <= limits.hash_bytes:
        result = fast_paths.increase_field(ctx.db, argv[1], argv[2], increment, ctx.now_ms)
        if result is not None:
            if ctx.state.event_classes:
                notify_fields(ctx, b"hincrby", argv[1], [argv[2]])
            return result
    found = writable_hash(ctx, argv[1], argv, 2, 2)
    text = None if found is None else found.get(argv[2])
    number = 0 if text is None else parse_integer(text)
    if number is None:
        return ErrorReply(b"ERR hash value is not an integer")
    total = number + increment
    if not INTEGER_MIN <= total <= INTEGER_MAX:
        return WOULD_OVERFLOW
    put_fields(ctx, argv[1], found, [argv[2], integer_text(total)], b"hincrby", keeps_ttl=True)
    return total


@command(
    "HINCRBYFLOAT",
    "key field increment:double",
    group=HASH,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | ACCESS | UPDATE,
    memory=Memory.STORES,
    since="2.6.0",
    complexity="O(1)",
    summary="Increment the floating-point value of a hash field. A missing field counts as 0.",
)
def hincrbyfloat(ctx: Session, argv: list[bytes]) -> Reply:
    if _plain_sum(b"0", argv[3]) is None:
        _finite_increment(argv[3])  # An invalid increment is reported before a wrong type.
    found = writable_hash(ctx, argv[1], argv, 2, 2)
    text = None if found is None else found.get(argv[2])
    if text is None:
        text = b"0"
    result = _plain_sum(text, argv[3]) or _general_sum(text, argv[3])
    if found is not None and found.due_ms(argv[2]):
        admit_hsetex(ctx, "HINCRBYFLOAT of a field with a TTL")
    put_fields(ctx, argv[1], found, [argv[2], result], b"hincrbyfloat", keeps_ttl=True)
    if found is not None and found.due_ms(argv[2]):
        ctx.rewrite([b"HSETEX", argv[1], b"KEEPTTL", b"FIELDS", b"1", argv[2], result])
    else:
        ctx.rewrite([b"HSET", argv[1], argv[2], result])
    return result


def _finite_increment(word: bytes) -> LongDouble:
    increment = long_double.parse(word)
    if increment is None:
        raise CommandError(NOT_A_FLOAT)
    if increment.is_infinite:
        raise CommandError(b"ERR value is NaN or Infinity")
    return increment


def _general_sum(text: bytes, increment: bytes) -> bytes:
    number = long_double.parse(text)
    if number is None:
        raise CommandError(b"ERR hash value is not a float")
    total = number.plus(_finite_increment(increment))
    if total.is_infinite:
        raise CommandError(NOT_FINITE)
    return total.text()
