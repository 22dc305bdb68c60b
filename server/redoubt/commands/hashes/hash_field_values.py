"""HGETEX, HSETEX and HGETDEL: access field values and their TTLs in one command.

The commands propagate their effects. HGETEX becomes HPEXPIREAT, HPERSIST or HDEL for the affected fields.
HSETEX propagates with an absolute time and no condition, or as HDEL if the time has passed. `hash_expiry`
describes field TTLs.

Reference: the "hash" commands of Redis 8.8, and Valkey 9.1 for HSETEX NX and XX. The checks run in the same
order as in redis-server.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import (
    ACCESS,
    DELETE,
    DENYOOM,
    FAST,
    HASH,
    POPS,
    RW,
    UPDATE,
    WRITE,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.hash_replicas import admit_field_ttls, admit_hsetex
from redoubt.commands.hashes.hash import notify_fields, put_fields, remove_fields, writable_hash
from redoubt.commands.hashes.hash_expiry import (
    DistinctFields,
    expire_fields,
    persist_fields,
    set_field_expiry,
)
from redoubt.commands.hashes.hash_field_options import FieldOptions, parse_fields, parse_value_options
from redoubt.commands.hashes.hash_reading import values_of
from redoubt.commands.portions import run_in_portions
from redoubt.commands.reply_size import CheckedReply
from redoubt.data.keyspace.field_expiry_index import update_field_expiry
from redoubt.data.types.field_order import FIELD_TTL_BYTES
from redoubt.data.types.hash import Hash
from redoubt.dispatch.request_memory import MANY_ARGUMENTS, allows_portions, unit_bytes
from redoubt.resp.doubles import integer_text
from redoubt.resp.replies import Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

_EXPIRY_USAGE: Final = "EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds"


@command(
    "HGETDEL",
    "key FIELDS (numfields:integer field...)",
    group=HASH,
    flags=WRITE | FAST | POPS,
    key_flags=RW | ACCESS | DELETE,
    memory=Memory.BOUNDED,
    since="8.0.0",
    complexity="O(N) for N fields",
    summary="Return the values of hash fields and delete the fields.",
)
def hgetdel(ctx: Session, argv: list[bytes]) -> Reply:
    key = argv[1]
    found = writable_hash(ctx, key, argv, 4)
    fields = parse_fields(argv)
    if found is None:
        return [None] * len(fields)
    deleted = DistinctFields()
    values = CheckedReply(ctx)
    for field in fields:
        value = None if deleted.has(field) else found.get(field)
        values.add_text(value)
        if value is not None:
            deleted.add(field)
    reply = values.as_array()
    if deleted.fields:
        remove_fields(ctx, key, found, deleted.fields)
        ctx.rewrite([b"HDEL", key, *deleted.fields])
    return reply


@command(
    "HGETEX",
    f"key [{_EXPIRY_USAGE} | PERSIST] FIELDS (numfields:integer field...)",
    group=HASH,
    flags=WRITE | FAST,
    key_flags=RW | ACCESS | UPDATE,
    memory=Memory.ACCUMULATES,
    since="8.0.0",
    complexity="O(N) for N fields",
    summary="Return the values of hash fields and optionally set or remove their TTL.",
)
def hgetex(ctx: Session, argv: list[bytes]) -> Reply:
    key = argv[1]
    found = writable_hash(ctx, key, argv, 4)
    options = parse_value_options(argv, ctx.origin_ms(), is_set=False)
    fields = options.words
    if found is None:
        return [None] * len(fields)
    if not options.has_time and not options.has_ttl_keyword:
        return values_of(ctx, found, fields, 0)
    is_past = options.has_time and options.due_ms <= ctx.now_ms
    affected, reply = DistinctFields(), CheckedReply(ctx, True)
    for field in fields:
        value = found.get(field)
        if value is not None and (options.has_time or found.due_ms(field)):
            is_new = affected.add(field)
            if is_past and not is_new:  # The call has already deleted this field.
                value = None
        reply.add_text(value)
    values = reply.as_array()
    if affected.fields and options.has_time:
        if not is_past:
            admit_field_ttls(ctx, "A hash field TTL")
        expire_fields(ctx, key, found, affected.fields, options.due_ms, is_past)
    elif affected.fields:
        persist_fields(ctx, key, found, affected.fields)
    return values


@command(
    "HSETEX",
    f"key [NX | XX] [FNX | FXX] [{_EXPIRY_USAGE} | KEEPTTL] FIELDS (numfields:integer (field value)...)",
    group=HASH,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.STORES,
    since="8.0.0",
    complexity="O(N) for N fields",
    summary="Set the values of hash fields and optionally their TTL.",
)
def hsetex(ctx: Session, argv: list[bytes]) -> Reply:
    options = parse_value_options(argv, ctx.origin_ms(), is_set=True)
    found = writable_hash(ctx, argv[1], options.words, 0, 2)
    if not _conditions_hold(options, found):
        return 0
    admit_hsetex(ctx, "HSETEX")
    if len(argv) >= MANY_ARGUMENTS and allows_portions(ctx):
        _set_in_portions(ctx, argv, options)
    else:
        _set_fields(ctx, argv[1], found, options.words, options)
    return 1


def _set_in_portions(ctx: Session, argv: list[bytes], options: FieldOptions) -> None:
    first, past = options.words_at, options.words_at + len(options.words)
    options.words = []  # This list would keep the arguments alive.
    if options.has_time and ctx.row is not None:
        # The freed arguments pay for the fields in the hash, but not for their expiry times.
        size_bytes = 0 if ctx.is_master_link else unit_bytes(ctx, ctx.row, argv)
        ctx.require_growth(size_bytes + FIELD_TTL_BYTES * (past - first) // 2)

    def set_portion(ctx: Session, portion: list[bytes]) -> Reply:
        pairs = portion[first : len(portion) - (len(argv) - past)]
        _set_fields(ctx, argv[1], writable_hash(ctx, argv[1], pairs, 0, 2), pairs, options)
        return 0

    run_in_portions(ctx, set_portion, argv, first, past)


def _set_fields(
    ctx: Session, key: bytes, found: Hash | None, pairs: list[bytes], options: FieldOptions
) -> None:
    distinct = DistinctFields()
    for index in range(0, len(pairs), 2):
        distinct.add(pairs[index])
    count = integer_text(len(pairs) // 2)
    if found is not None and options.has_time and options.due_ms > ctx.now_ms and len(pairs) < MANY_ARGUMENTS:
        _put_timed_fields(ctx, key, found, pairs, distinct.fields, options.due_ms)
        ctx.rewrite([b"HSETEX", key, b"PXAT", integer_text(options.due_ms), b"FIELDS", count, *pairs])
        return
    found = put_fields(ctx, key, found, pairs, b"hset", keeps_ttl=options.has_time or options.has_ttl_keyword)
    if options.has_ttl_keyword:
        ctx.rewrite([b"HSETEX", key, b"KEEPTTL", b"FIELDS", count, *pairs])
    elif not options.has_time:
        ctx.rewrite([b"HSETEX", key, b"FIELDS", count, *pairs])
    elif options.due_ms <= ctx.now_ms and not ctx.is_master_link:
        expire_fields(ctx, key, found, distinct.fields, options.due_ms, is_past=True)
    else:
        set_field_expiry(ctx, key, found, distinct.fields, options.due_ms)
        ctx.rewrite([b"HSETEX", key, b"PXAT", integer_text(options.due_ms), b"FIELDS", count, *pairs])


def _put_timed_fields(
    ctx: Session, key: bytes, found: Hash, pairs: list[bytes], fields: list[bytes], due_ms: int
) -> None:
    """Set values and their expiry time in one change, because each change stores an inline hash again."""
    next_ms = found.next_due_ms()
    size_before = ctx.db.begin_change(key, found)
    found.put_all(pairs, ctx.state.limits)
    found.set_all_due(fields, due_ms)
    ctx.db.end_change(found, size_before)
    update_field_expiry(ctx.db, key, found, next_ms)
    ctx.elements = len(pairs) // 2
    if ctx.state.event_classes:
        notify_fields(ctx, b"hset", key, pairs[::2])
        notify_fields(ctx, b"hexpire", key, fields)


def _conditions_hold(options: FieldOptions, found: Hash | None) -> bool:
    """Check NX or XX against the key, and FNX or FXX against the fields."""
    if options.key_condition and (found is None) != (options.key_condition == b"NX"):
        return False
    if not options.condition:
        return True
    must_exist = options.condition == b"FXX"
    return all((found is not None and found.has(field)) == must_exist for field in options.words[::2])
