"""Commands on whole strings: GET, SET and their variants.

The handlers accept every representation in `redoubt.data.types.string`. Writes propagate their effects: a
relative expiry becomes SET with PXAT, a conditional SET becomes a plain SET, GETEX becomes PEXPIREAT or
PERSIST, and MSETEX becomes MSET or one SET per key.

Counters are in `counter`, and substrings in `string_range`. Reference: the "string" commands of Redis 8.8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.clients.keyspace_events import EVENT_GENERIC, EVENT_STRING
from redoubt.command_table.declare import (
    ACCESS,
    DELETE,
    DENYOOM,
    FAST,
    INSERT,
    OW,
    POPS,
    READONLY,
    RO,
    RW,
    STRING,
    UPDATE,
    VARIABLE_FLAGS,
    WRITE,
    WRONG_ARITY,
    KeySpec,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import integer_between
from redoubt.commands.lookup import INT_MAX, WRONG_TYPE, read, read_text, writable_text
from redoubt.commands.portions import run_in_portions
from redoubt.commands.reply_size import CheckedReply
from redoubt.commands.strings.string_digest import comparison_holds
from redoubt.commands.strings.string_options import (
    COMPARISONS,
    COMPARISONS_USAGE,
    CONDITIONS,
    EX,
    GET,
    IFDNE,
    IFNE,
    KEEPTTL,
    NX,
    PERSIST,
    PX,
    TIMES,
    TIMES_USAGE,
    StringOptions,
    due_time,
)
from redoubt.data.keyspace.lazy_free import LONG_STRING_BYTES
from redoubt.data.keyspace.long_strings import make_immutable
from redoubt.data.native.buckets.prefetch import KEYS_MAX, PREFETCH_MIN_TABLE_KEYS, prefetch_keys
from redoubt.data.types.string import text_length
from redoubt.data.types.value import GrowableText, StoredText, Structure, text_bytes
from redoubt.dispatch.request_memory import MANY_ARGUMENTS, allows_portions, make_room_for_propagation
from redoubt.hooks.memory import UNGUARDED
from redoubt.resp.replies import OK, CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session


@command(
    "GET",
    "key",
    group=STRING,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(1)",
    summary="Read the string stored at a key.",
)
def get(ctx: Session, argv: list[bytes]) -> Reply:
    value = read_text(ctx, argv[1])
    if isinstance(value, bytes):
        return value
    return None if value is None else _reply_bytes(ctx, argv[1], value)


@command(
    "SET",
    f"key value [NX | XX | {COMPARISONS_USAGE}] [GET] [{TIMES_USAGE} | KEEPTTL]",
    group=STRING,
    flags=WRITE | DENYOOM,
    key_flags=RW | ACCESS | UPDATE | VARIABLE_FLAGS,
    memory=Memory.STORES,
    since="1.0.0",
    complexity="O(1)",
    summary="Store a string at a key, replacing a value of any type.",
)
def set_(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) == 3:
        ctx.overwrite(argv[1], argv[2])
        ctx.notify(EVENT_STRING, b"set", argv[1])
        return OK
    options = StringOptions(argv, 3, CONDITIONS | COMPARISONS | GET | TIMES | KEEPTTL)
    return _set_with_options(ctx, argv[1], argv[2], options)


def _set_with_options(ctx: Session, key: bytes, value: bytes, options: StringOptions) -> Reply:
    """Set `key` if the options allow, and propagate an unconditional SET."""
    given = options.given
    due_ms = options.due_ms(ctx.origin_ms(), b"set")
    old: bytes | None = None
    if given & GET:
        current = read_text(ctx, key)
        old = None if current is None else _reply_bytes(ctx, key, current)
    if given & CONDITIONS and ctx.db.touch(key, ctx.now_ms) == bool(given & NX):
        return old
    if given & COMPARISONS and not _comparison_allows(ctx, key, options):
        return old
    if due_ms:
        _store_until(ctx, key, value, due_ms)
    else:
        store_string(ctx, key, value, bool(given & KEEPTTL))
        ctx.rewrite([b"SET", key, value, b"KEEPTTL"] if given & KEEPTTL else [b"SET", key, value])
    return old if given & GET else OK


def _comparison_allows(ctx: Session, key: bytes, options: StringOptions) -> bool:
    """Evaluate IFEQ, IFNE, IFDEQ or IFDNE. A missing key differs from every value."""
    current = writable_text(ctx, key)
    if current is None:
        return bool(options.given & (IFNE | IFDNE))
    return comparison_holds(current, options.given, options.compared_word)


def store_string(ctx: Session, key: bytes, value: bytes, keeps_ttl: bool) -> None:
    """Replace the value of a key, and publish the notification."""
    if keeps_ttl:
        # Delete an expired key first, so that the new value does not inherit its expiry.
        if ctx.db.exists(key, ctx.now_ms) and ctx.state.event_classes:
            ctx.state.events.notify_replaced(ctx.database, key, ctx.db.get(key), value)
        ctx.db.store(key, value)
    else:
        ctx.overwrite(key, value)
    ctx.notify(EVENT_STRING, b"set", key)


def _store_until(ctx: Session, key: bytes, value: bytes, due_ms: int) -> None:
    """Store a value with an expiry, and propagate the absolute time."""
    ctx.overwrite_until(key, value, due_ms)
    ctx.notify(EVENT_STRING, b"set", key)
    ctx.notify(EVENT_GENERIC, b"expire", key)
    if ctx.state.replication.is_feeding:
        ctx.rewrite([b"SET", key, value, b"PXAT", b"%d" % due_ms])


@command(
    "SETEX",
    "key seconds value",
    group=STRING,
    flags=WRITE | DENYOOM,
    key_flags=OW | UPDATE,
    memory=Memory.STORES,
    since="2.0.0",
    complexity="O(1)",
    summary="Store a string with a TTL in seconds.",
)
def setex(ctx: Session, argv: list[bytes]) -> Reply:
    _store_until(ctx, argv[1], argv[3], due_time(argv[2], EX, ctx.origin_ms(), b"setex"))
    return OK


@command(
    "PSETEX",
    "key milliseconds value",
    group=STRING,
    flags=WRITE | DENYOOM,
    key_flags=OW | UPDATE,
    memory=Memory.STORES,
    since="2.6.0",
    complexity="O(1)",
    summary="Store a string with a TTL in milliseconds.",
)
def psetex(ctx: Session, argv: list[bytes]) -> Reply:
    _store_until(ctx, argv[1], argv[3], due_time(argv[2], PX, ctx.origin_ms(), b"psetex"))
    return OK


@command(
    "SETNX",
    "key value",
    group=STRING,
    flags=WRITE | DENYOOM | FAST,
    key_flags=OW | INSERT,
    memory=Memory.STORES,
    since="1.0.0",
    complexity="O(1)",
    summary="Store a string unless the key exists.",
)
def setnx(ctx: Session, argv: list[bytes]) -> Reply:
    if ctx.db.touch(argv[1], ctx.now_ms):
        return 0
    ctx.db.set(argv[1], argv[2])
    ctx.notify(EVENT_STRING, b"set", argv[1])
    ctx.rewrite([b"SET", argv[1], argv[2]])
    return 1


@command(
    "GETSET",
    "key value",
    group=STRING,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | ACCESS | UPDATE,
    memory=Memory.STORES,
    since="1.0.0",
    complexity="O(1)",
    summary="Store a string and return the previous value.",
)
def getset(ctx: Session, argv: list[bytes]) -> Reply:
    current = read_text(ctx, argv[1])
    old = None if current is None else _reply_bytes(ctx, argv[1], current)
    store_string(ctx, argv[1], argv[2], False)
    ctx.rewrite([b"SET", argv[1], argv[2]])
    return old


@command(
    "GETDEL",
    "key",
    group=STRING,
    flags=WRITE | FAST | POPS,
    key_flags=RW | ACCESS | DELETE,
    memory=Memory.BOUNDED,
    since="6.2.0",
    complexity="O(1)",
    summary="Read a string and delete the key.",
)
def getdel(ctx: Session, argv: list[bytes]) -> Reply:
    current = read_text(ctx, argv[1])
    if current is None:
        return None
    old = _reply_bytes(ctx, argv[1], current)
    ctx.db.delete(argv[1])
    ctx.notify(EVENT_GENERIC, b"del", argv[1])
    ctx.rewrite([b"DEL", argv[1]])
    return old


@command(
    "GETEX",
    f"key [{TIMES_USAGE} | PERSIST]",
    group=STRING,
    flags=WRITE | FAST,
    key_flags=RW | ACCESS | UPDATE,
    memory=Memory.ACCUMULATES,
    since="6.2.0",
    complexity="O(1)",
    summary="Read a string and optionally set or remove its TTL.",
)
def getex(ctx: Session, argv: list[bytes]) -> Reply:
    key = argv[1]
    options = StringOptions(argv, 2, TIMES | PERSIST)
    current = read_text(ctx, key)
    if current is None:
        return None
    due_ms = options.due_ms(ctx.origin_ms(), b"getex")
    value = _reply_bytes(ctx, key, current)
    if due_ms and due_ms <= ctx.now_ms:  # only an absolute time can be in the past
        ctx.db.delete(key)
        ctx.notify(EVENT_GENERIC, b"del", key)
        ctx.state.statistics.expired_keys += 1
        ctx.rewrite([b"DEL", key])
    elif due_ms:
        ctx.db.set_expire(key, due_ms)
        ctx.notify(EVENT_GENERIC, b"expire", key)
        if ctx.state.replication.is_feeding:
            ctx.rewrite([b"PEXPIREAT", key, b"%d" % due_ms])
    elif options.given & PERSIST and ctx.db.persist(key):
        ctx.notify(EVENT_GENERIC, b"persist", key)
        ctx.rewrite([b"PERSIST", key])
    return value


@command(
    "MGET",
    "key [key ...]",
    group=STRING,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="1.0.0",
    complexity="O(N) for N keys",
    summary="Read the strings stored at several keys.",
    tips=("request_policy:multi_shard",),
)
def mget(ctx: Session, argv: list[bytes]) -> Reply:
    reply = CheckedReply(ctx, True)
    for index in range(1, len(argv)):
        _prefetch(ctx, argv, index, 1)
        value = read(ctx, argv[index])
        if isinstance(value, bytes):
            reply.add(value, len(value))
        elif value is None or isinstance(value, Structure):
            reply.add(None)  # As in Redis, MGET returns null for another type instead of an error.
        else:
            reply.add_text(_reply_bytes(ctx, argv[index], value))
    return reply.as_array()


@command(
    "MSET",
    "key value [key value ...]",
    group=STRING,
    flags=WRITE | DENYOOM,
    key_flags=OW | UPDATE,
    memory=Memory.STORES,
    since="1.0.1",
    complexity="O(N) for N keys",
    summary="Store strings at several keys atomically.",
    tips=("request_policy:multi_shard", "response_policy:all_succeeded"),
)
def mset(ctx: Session, argv: list[bytes]) -> Reply:
    _require_pairs(argv, b"mset")
    if len(argv) >= MANY_ARGUMENTS and allows_portions(ctx):
        run_in_portions(ctx, _set_as_mset, argv, 1, len(argv))
    else:
        _set_pairs(ctx, argv)
    return OK


@command(
    "MSETNX",
    "key value [key value ...]",
    group=STRING,
    flags=WRITE | DENYOOM,
    key_flags=OW | INSERT,
    memory=Memory.STORES,
    since="1.0.1",
    complexity="O(N) for N keys",
    summary="Store strings at several keys atomically, unless any of the keys exists.",
)
def msetnx(ctx: Session, argv: list[bytes]) -> Reply:
    _require_pairs(argv, b"msetnx")
    for index in range(1, len(argv), 2):
        if ctx.db.touch(argv[index], ctx.now_ms):
            return 0
    if len(argv) >= MANY_ARGUMENTS and allows_portions(ctx):
        run_in_portions(ctx, _set_as_mset, argv, 1, len(argv))
        return 1
    return _set_as_mset(ctx, argv)


def _set_as_mset(ctx: Session, argv: list[bytes]) -> Reply:
    _set_pairs(ctx, argv)
    if ctx.state.replication.is_feeding:
        ctx.rewrite([b"MSET", *argv[1:]])
    return 1


@command(
    "MSETEX",
    f"numkeys key value [key value ...] [NX | XX] [{TIMES_USAGE} | KEEPTTL]",
    group=STRING,
    flags=WRITE | DENYOOM,
    key_specs=[KeySpec(OW | UPDATE, index=1, step=2, is_counted=True)],
    memory=Memory.STORES,
    since="8.4.0",
    complexity="O(N) for N keys",
    summary="Store strings at several keys atomically, with an optional condition and a shared TTL.",
    tips=("request_policy:multi_shard", "response_policy:all_succeeded"),
)
def msetex(ctx: Session, argv: list[bytes]) -> Reply:
    count = integer_between(argv[1], 1, INT_MAX, b"ERR invalid numkeys value")
    past = 2 + 2 * count
    if past > len(argv):
        raise CommandError(b"ERR wrong number of key-value pairs")
    options = StringOptions(argv, past, CONDITIONS | TIMES | KEEPTTL)
    due_ms = options.due_ms(ctx.origin_ms(), b"msetex")
    keeps_ttl = bool(options.given & KEEPTTL)
    if options.given & CONDITIONS:
        for index in range(2, past, 2):
            if ctx.db.touch(argv[index], ctx.now_ms) == bool(options.given & NX):
                return 0
    if len(argv) >= MANY_ARGUMENTS and allows_portions(ctx):
        _set_with_ttl_in_portions(ctx, argv, past, due_ms, keeps_ttl)
        return 1
    return _set_with_ttl(ctx, argv, past, due_ms, keeps_ttl)


def _set_with_ttl_in_portions(
    ctx: Session, argv: list[bytes], past: int, due_ms: int, keeps_ttl: bool
) -> None:
    def set_portion(ctx: Session, portion: list[bytes]) -> Reply:
        return _set_with_ttl(ctx, portion, len(portion) - (len(argv) - past), due_ms, keeps_ttl)

    run_in_portions(ctx, set_portion, argv, 2, past)


def _set_with_ttl(ctx: Session, argv: list[bytes], past: int, due_ms: int, keeps_ttl: bool) -> Reply:
    """Store and propagate the pairs of an MSETEX, which end before index `past`."""
    ctx.elements = (past - 2) // 2
    for index in range(2, past, 2):
        key = argv[index]
        if due_ms:
            ctx.overwrite_until(key, argv[index + 1], due_ms)
            ctx.notify(EVENT_GENERIC, b"expire", key)  # Redis publishes these two in this order.
            ctx.notify(EVENT_STRING, b"set", key)
        else:
            store_string(ctx, key, argv[index + 1], keeps_ttl)
    if not ctx.state.replication.is_feeding:
        return 1
    if due_ms or keeps_ttl:
        ttl = [b"KEEPTTL"] if keeps_ttl else [b"PXAT", b"%d" % due_ms]
        _propagate_sets(ctx, argv, past, ttl)
    else:
        ctx.rewrite([b"MSET", *argv[2:past]])
    return 1


def _propagate_sets(ctx: Session, argv: list[bytes], past: int, ttl: list[bytes]) -> None:
    """Propagate MSETEX as one SET for each key. As a list, those commands would take 140 bytes each."""
    ctx.rewrite()
    if ctx.is_unpropagated:
        return
    if len(argv) >= MANY_ARGUMENTS:
        make_room_for_propagation(ctx, argv)
    replication = ctx.state.replication
    replication.begin_unit()
    for index in range(2, past, 2):
        replication.feed(ctx.database, [b"SET", argv[index], argv[index + 1], *ttl])
    replication.end_unit()


def _prefetch(ctx: Session, argv: list[bytes], index: int, step: int) -> None:
    if (index - 1) & (KEYS_MAX * step - 1) == 0 and ctx.db.key_count >= PREFETCH_MIN_TABLE_KEYS:
        prefetch_keys(ctx.db.tables, argv, index, step)


def _require_pairs(argv: list[bytes], name: bytes) -> None:
    if len(argv) % 2 == 0:
        raise CommandError(WRONG_ARITY % name)


def _set_pairs(ctx: Session, argv: list[bytes]) -> None:
    db = ctx.db
    ctx.elements = len(argv) // 2
    has_notifications = ctx.state.event_classes != 0
    for index in range(1, len(argv), 2):
        _prefetch(ctx, argv, index, 2)
        if has_notifications:
            ctx.overwrite(argv[index], argv[index + 1])
            ctx.notify(EVENT_STRING, b"set", argv[index])
        else:
            db.set(argv[index], argv[index + 1])


@command(
    "STRLEN",
    "key",
    group=STRING,
    flags=READONLY | FAST,
    key_flags=RO,
    memory=Memory.READS,
    since="2.2.0",
    complexity="O(1)",
    summary="Return the length of a string in bytes.",
)
def strlen(ctx: Session, argv: list[bytes]) -> Reply:
    value = read(ctx, argv[1])
    if isinstance(value, Structure):
        raise CommandError(WRONG_TYPE)
    return 0 if value is None else text_length(value)


def _reply_bytes(ctx: Session, key: bytes, value: StoredText) -> bytes:
    """Return a key's whole string for a reply. This can replace the key's value, and empty `value`."""
    if not isinstance(value, GrowableText):
        return text_bytes(value)
    memory, length = ctx.state.memory, len(value.buffer)
    if length >= LONG_STRING_BYTES and length > memory.available_bytes():
        guard_state, memory.guard_state = memory.guard_state, UNGUARDED  # The move takes no more memory.
        string = make_immutable(ctx.db, key, value)
        memory.guard_state = guard_state
        if string is not None:
            return string
    if ctx.is_refusable():
        memory.require_for_command(length, "the reply")
    return value.content()
