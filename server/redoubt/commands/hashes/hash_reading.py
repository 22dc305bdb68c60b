"""Commands that read hashes: HGET, HGETALL, HSCAN, HRANDFIELD and their variants.

HSCAN returns a packed hash in one call, as Redis does, and iterates over a table with SCAN's guarantees.

Reference: the "hash" commands of Redis 7.4, which added NOVALUES.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import ACCESS, FAST, HASH, READONLY, RO, command
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import ANY_ORDER, NONDETERMINISTIC
from redoubt.commands.arguments import Arguments
from redoubt.commands.keys.iteration import parse_cursor, parse_scan_options
from redoubt.commands.lookup import WRONG_TYPE, count_hit, read
from redoubt.commands.reply_size import (
    REPLY_BYTES_UNCHECKED,
    CheckedReply,
    check_random_count,
)
from redoubt.data.keyspace import fast_paths
from redoubt.data.keyspace.fast_paths import NOT_HANDLED
from redoubt.data.types.element_table import names_in
from redoubt.data.types.hash import Hash
from redoubt.data.types.sampling import Selection, is_large_sample
from redoubt.data.types.string import string_bytes
from redoubt.resp.doubles import integer_text
from redoubt.resp.replies import CommandError, FlatMap, Pairs, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

# The forms in which a reply lists the entries. Only PAIRS are nested in RESP3.
FIELDS: Final = 0
VALUES: Final = 1
FIELDS_AND_VALUES: Final = 2
PAIRS: Final = 3


def readable_hash(ctx: Session, key: bytes) -> Hash | None:
    """Look up a hash for reading. Raise CommandError for another type."""
    value = read(ctx, key)
    if value is None:
        return None
    if isinstance(value, Hash):
        if value.has_hidden(ctx.now_ms) and ctx.state.maintenance.expire_fields(
            ctx.db, key, value, ctx.now_ms, []
        ):
            return None
        return value
    raise CommandError(WRONG_TYPE)


@command(
    "HGET",
    "key field",
    group=HASH,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.BOUNDED,
    since="2.0.0",
    complexity="O(1)",
    summary="Return the value of a field of a hash.",
)
def hget(ctx: Session, argv: list[bytes]) -> Reply:
    value = fast_paths.field(ctx.db, argv[1], argv[2], ctx.now_ms)
    if value is not None:
        count_hit(ctx, argv[1])
        return value
    found = readable_hash(ctx, argv[1])
    return None if found is None else found.get(argv[2], ctx.now_ms)


@command(
    "HMGET",
    "key field [field ...]",
    group=HASH,
    flags=READONLY | FAST,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="2.0.0",
    complexity="O(N) for N fields",
    summary="Return the values of several fields of a hash.",
)
def hmget(ctx: Session, argv: list[bytes]) -> Reply:
    found = readable_hash(ctx, argv[1])
    return [None] * (len(argv) - 2) if found is None else values_of(ctx, found, argv[2:], ctx.now_ms)


def values_of(ctx: Session, found: Hash, fields: list[bytes], now_ms: int) -> Reply:
    """Return the value or None for each field. Raise CommandError if the reply grows too large."""
    values = found.packed_values(fields, now_ms, REPLY_BYTES_UNCHECKED)
    if values is not None:
        return values
    reply = CheckedReply(ctx, True)
    for field in fields:
        reply.add_text(found.get(field, now_ms))
    return reply.as_array()


@command(
    "HGETALL",
    "key",
    group=HASH,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="2.0.0",
    complexity="O(N) for N fields",
    summary="Return all fields of a hash with their values.",
    tips=ANY_ORDER,
)
def hgetall(ctx: Session, argv: list[bytes]) -> Reply:
    found = readable_hash(ctx, argv[1])
    if found is not None and found.table is not None:
        return _table_reply(ctx, found, FIELDS_AND_VALUES).as_map()
    return FlatMap([] if found is None else found.words(ctx.now_ms))


def _table_reply(ctx: Session, found: Hash, form: int, selection: Selection | None = None) -> CheckedReply:
    """Return the unexpired entries of a hash table, or a selection of them."""
    assert found.table is not None
    reply, has_hidden = CheckedReply(ctx), found.has_hidden(ctx.now_ms)
    for bucket in found.table.buckets:
        if form == FIELDS and not has_hidden and selection is None:
            reply.extend(names_in(bucket))
            continue
        for field, value in bucket.values.items():
            if has_hidden and found.is_hidden(field, ctx.now_ms):
                continue
            if selection is None or selection.takes_next():
                _add_entry(reply, form, field, b"" if form == FIELDS else string_bytes(value))
    return reply


def _add_entry(reply: CheckedReply, form: int, field: bytes, value: bytes) -> None:
    if form == PAIRS:
        reply.add_pair(field, value, len(field) + len(value))
        return
    if form != VALUES:
        reply.add(field, len(field))
    if form != FIELDS:
        reply.add(value, len(value))


@command(
    "HKEYS",
    "key",
    group=HASH,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="2.0.0",
    complexity="O(N) for N fields",
    summary="Return all field names of a hash.",
    tips=ANY_ORDER,
)
def hkeys(ctx: Session, argv: list[bytes]) -> Reply:
    found = readable_hash(ctx, argv[1])
    if found is not None and found.table is not None:
        return _table_reply(ctx, found, FIELDS).as_array()
    return [] if found is None else found.fields(ctx.now_ms)


@command(
    "HVALS",
    "key",
    group=HASH,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="2.0.0",
    complexity="O(N) for N fields",
    summary="Return the values of all fields of a hash.",
    tips=ANY_ORDER,
)
def hvals(ctx: Session, argv: list[bytes]) -> Reply:
    found = readable_hash(ctx, argv[1])
    if found is not None and found.table is not None:
        return _table_reply(ctx, found, VALUES).as_array()
    return [] if found is None else found.values(ctx.now_ms)


@command(
    "HLEN",
    "key",
    group=HASH,
    flags=READONLY | FAST,
    key_flags=RO,
    memory=Memory.READS,
    since="2.0.0",
    complexity="O(1)",
    summary="Return the number of fields of a hash.",
)
def hlen(ctx: Session, argv: list[bytes]) -> Reply:
    length = fast_paths.hash_length(ctx.db, argv[1], ctx.now_ms)
    if length != NOT_HANDLED:
        count_hit(ctx, argv[1])
        return length
    found = readable_hash(ctx, argv[1])
    return 0 if found is None else found.visible_count(ctx.now_ms)


@command(
    "HEXISTS",
    "key field",
    group=HASH,
    flags=READONLY | FAST,
    key_flags=RO,
    memory=Memory.READS,
    since="2.0.0",
    complexity="O(1)",
    summary="Check whether a field exists in a hash.",
)
def hexists(ctx: Session, argv: list[bytes]) -> Reply:
    found = readable_hash(ctx, argv[1])
    return 1 if found is not None and found.has(argv[2], ctx.now_ms) else 0


@command(
    "HSTRLEN",
    "key field",
    group=HASH,
    flags=READONLY | FAST,
    key_flags=RO,
    memory=Memory.READS,
    since="3.2.0",
    complexity="O(1)",
    summary="Return the length in bytes of a hash field's value.",
)
def hstrlen(ctx: Session, argv: list[bytes]) -> Reply:
    found = readable_hash(ctx, argv[1])
    return 0 if found is None else found.length_of(argv[2], ctx.now_ms)


@command(
    "HRANDFIELD",
    "key [count [WITHVALUES]]",
    group=HASH,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="6.2.0",
    complexity="O(N) for N fields returned",
    summary="Return random fields of a hash.",
    tips=NONDETERMINISTIC,
)
def hrandfield(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) == 2:
        found = readable_hash(ctx, argv[1])
        if found is None or not found.visible_count(ctx.now_ms):
            return None
        return found.random_pair(ctx.db.random, ctx.now_ms)[0]
    count, has_values = Arguments(argv, 2).random_count(b"WITHVALUES")
    found = readable_hash(ctx, argv[1])
    total = 0 if found is None else found.visible_count(ctx.now_ms)
    if found is None or total == 0:
        return []
    form = PAIRS if has_values else FIELDS
    if count < 0:
        return _sample_with_repetition(ctx, found, -count, form)
    if found.table is not None and (count >= total or is_large_sample(total, count)):
        return _table_reply(ctx, found, form, Selection(ctx.db.random, total, count)).as_array()
    if count < total:
        words = found.random_words(ctx.db.random, count, ctx.now_ms)
    else:
        words = found.words(ctx.now_ms)
    return Pairs(words) if has_values else words[::2]


def _sample_with_repetition(ctx: Session, found: Hash, count: int, form: int) -> Reply:
    """Sample `count` entries. Raise CommandError if the reply grows too large."""
    check_random_count(count, found.count())
    random = ctx.db.random
    pairs = found.pairs(ctx.now_ms) if found.table is None else []
    drawn = CheckedReply(ctx, True)
    for _ in range(count):
        field, value = (
            pairs[int(random.random() * len(pairs))] if pairs else found.random_pair(random, ctx.now_ms)
        )
        _add_entry(drawn, form, field, value)
    return drawn.as_array()


@command(
    "HSCAN",
    "key cursor [MATCH pattern] [COUNT count] [NOVALUES]",
    group=HASH,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="2.8.0",
    complexity="O(1) per call, O(N) for a whole iteration over N fields",
    summary="Iterate over the fields of a hash.",
    tips=NONDETERMINISTIC,
)
def hscan(ctx: Session, argv: list[bytes]) -> Reply:
    cursor = parse_cursor(argv[2])
    found = readable_hash(ctx, argv[1])
    if found is None:  # Redis ignores the options for a missing key
        return [b"0", []]
    options = parse_scan_options(Arguments(argv, 3), b"NOVALUES")
    reply, form = CheckedReply(ctx), FIELDS if options.omits_values else FIELDS_AND_VALUES
    while count := options.take_portion():
        cursor, scanned = found.scan(cursor, count)
        for index in range(0, len(scanned), 2):
            field = scanned[index]
            if options.matches(field) and not found.is_hidden(field, ctx.now_ms):
                _add_entry(reply, form, field, scanned[index + 1])
        if not cursor:
            break
    return [integer_text(cursor), reply.as_array()]
