"""Hash field expiry commands: HEXPIRE, HTTL, HPERSIST and their variants.

Every expiry is stored and propagated as an absolute time in milliseconds (HPEXPIREAT), for the affected
fields only. A time in the past deletes the fields and propagates as HDEL. Each command returns one integer
per field. HGETEX, HSETEX and HGETDEL are in `hash_field_values`.

Reference: the "hash" commands of Redis 8.8. `hash_field_options` parses the arguments.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import ACCESS, FAST, HASH, READONLY, RO, RW, UPDATE, WRITE, command
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import NONDETERMINISTIC
from redoubt.commands.hash_replicas import admit_field_ttls
from redoubt.commands.hashes.hash import notify_fields, remove_fields, writable_hash
from redoubt.commands.hashes.hash_field_options import field_due_ms, parse_expire_options, parse_fields
from redoubt.commands.hashes.hash_reading import readable_hash
from redoubt.commands.portions import portions_of
from redoubt.data.keyspace.field_expiry_index import update_field_expiry
from redoubt.data.types.hash import Hash
from redoubt.dispatch.request_memory import MANY_ARGUMENTS
from redoubt.resp.doubles import integer_text
from redoubt.resp.replies import Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

# Per-field reply codes.
_NO_FIELD: Final = -2
_NO_TTL: Final = -1
_NOT_SET: Final = 0
_SET: Final = 1
_DELETED: Final = 2

# Searching this many fields is faster than hashing them.
FIELDS_SEARCHED_MAX: Final = 8

_TIME_FLAGS: Final = READONLY | FAST
_FIELDS_USAGE: Final = "FIELDS (numfields:integer field...)"


class DistinctFields:
    """The fields that a command affects, in order and without repetitions."""

    def __init__(self) -> None:
        self.fields: list[bytes] = []
        # Only for more than FIELDS_SEARCHED_MAX fields.
        self._index: set[bytes] | None = None

    def has(self, field: bytes) -> bool:
        return field in self.fields if self._index is None else field in self._index

    def add(self, field: bytes) -> bool:
        """Add a field and return whether it is new."""
        if self.has(field):
            return False
        self.fields.append(field)
        if self._index is not None:
            self._index.add(field)
        elif len(self.fields) > FIELDS_SEARCHED_MAX:
            self._index = set(self.fields)
        return True


def set_field_expiry(ctx: Session, key: bytes, found: Hash, fields: list[bytes], due_ms: int) -> None:
    """Set an absolute expiry time on existing fields, and send the keyspace event."""
    next_ms = found.next_due_ms()
    size_before = ctx.db.begin_change(key, found)
    # A stored 0 would mean "no expiry". A time of 0 reaches this point only from a master.
    if len(fields) < MANY_ARGUMENTS:
        found.set_all_due(fields, max(due_ms, 1))
    else:
        for portion in portions_of(ctx, fields):
            found.set_all_due(portion, max(due_ms, 1))
    ctx.db.end_change(found, size_before)
    update_field_expiry(ctx.db, key, found, next_ms)
    notify_fields(ctx, b"hexpire", key, fields)


def expire_fields(
    ctx: Session, key: bytes, found: Hash, fields: list[bytes], due_ms: int, is_past: bool
) -> None:
    """Give distinct, existing fields an expiry time, or delete them if `is_past`. Propagate the effect."""
    if is_past:
        remove_fields(ctx, key, found, fields)
        ctx.rewrite([b"HDEL", key, *fields])
    else:
        set_field_expiry(ctx, key, found, fields, due_ms)
        ctx.rewrite([b"HPEXPIREAT", key, integer_text(due_ms), b"FIELDS", integer_text(len(fields)), *fields])


def persist_fields(ctx: Session, key: bytes, found: Hash, fields: list[bytes]) -> None:
    """Clear the TTLs of distinct fields, send the keyspace event, and propagate the effect."""
    next_ms = found.next_due_ms()
    size_before = ctx.db.begin_change(key, found)
    if len(fields) < MANY_ARGUMENTS:
        found.persist_all(fields)
    else:
        for portion in portions_of(ctx, fields):
            found.persist_all(portion)
    ctx.db.end_change(found, size_before)
    update_field_expiry(ctx.db, key, found, next_ms)
    notify_fields(ctx, b"hpersist", key, fields)
    ctx.rewrite([b"HPERSIST", key, b"FIELDS", integer_text(len(fields)), *fields])


@command(
    "HEXPIRE",
    f"key seconds [NX | XX | GT | LT] {_FIELDS_USAGE}",
    group=HASH,
    flags=WRITE | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.ACCUMULATES,
    since="7.4.0",
    complexity="O(N) for N fields",
    summary="Set the TTL of hash fields in seconds.",
)
def hexpire(ctx: Session, argv: list[bytes]) -> Reply:
    return _expire(ctx, argv, b"hexpire", 1000, ctx.origin_ms())


@command(
    "HPEXPIRE",
    f"key milliseconds [NX | XX | GT | LT] {_FIELDS_USAGE}",
    group=HASH,
    flags=WRITE | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.ACCUMULATES,
    since="7.4.0",
    complexity="O(N) for N fields",
    summary="Set the TTL of hash fields in milliseconds.",
)
def hpexpire(ctx: Session, argv: list[bytes]) -> Reply:
    return _expire(ctx, argv, b"hpexpire", 1, ctx.origin_ms())


@command(
    "HEXPIREAT",
    f"key unix-time-seconds [NX | XX | GT | LT] {_FIELDS_USAGE}",
    group=HASH,
    flags=WRITE | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.ACCUMULATES,
    since="7.4.0",
    complexity="O(N) for N fields",
    summary="Make hash fields expire at a Unix time in seconds.",
)
def hexpireat(ctx: Session, argv: list[bytes]) -> Reply:
    return _expire(ctx, argv, b"hexpireat", 1000, 0)


@command(
    "HPEXPIREAT",
    f"key unix-time-milliseconds [NX | XX | GT | LT] {_FIELDS_USAGE}",
    group=HASH,
    flags=WRITE | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.ACCUMULATES,
    since="7.4.0",
    complexity="O(N) for N fields",
    summary="Make hash fields expire at a Unix time in milliseconds.",
)
def hpexpireat(ctx: Session, argv: list[bytes]) -> Reply:
    return _expire(ctx, argv, b"hpexpireat", 1, 0)


def _expire(ctx: Session, argv: list[bytes], name: bytes, unit_ms: int, origin_ms: int) -> Reply:
    """Set the expiry of each field that meets the condition. Return one reply code per field."""
    key = argv[1]
    found = writable_hash(ctx, key, argv, 4)
    due_ms = field_due_ms(argv[2], unit_ms, origin_ms, name)
    options = parse_expire_options(argv)
    fields, condition = options.words, options.condition
    if found is None:
        return [_NO_FIELD] * len(fields)
    # A replica stores a past time and waits for the master's HDEL.
    is_past = due_ms <= ctx.now_ms and not ctx.is_master_link
    replies: list[Reply] = []
    affected = DistinctFields()
    for field in fields:
        is_repeated = affected.has(field)
        if (is_past and is_repeated) or not found.has(field):
            replies.append(_NO_FIELD)
        elif condition and not _condition_holds(
            condition, due_ms if is_repeated else found.due_ms(field), due_ms
        ):
            replies.append(_NOT_SET)
        else:
            affected.add(field)
            replies.append(_DELETED if is_past else _SET)
    if affected.fields:
        if not is_past:
            admit_field_ttls(ctx, "A hash field TTL")
        expire_fields(ctx, key, found, affected.fields, due_ms, is_past)
    return replies


def _condition_holds(condition: bytes, current_ms: int, due_ms: int) -> bool:
    """Check the condition against the field's expiry. No expiry (0) counts as an infinite TTL."""
    if condition == b"NX":
        return current_ms == 0
    if condition == b"XX":
        return current_ms != 0
    if condition == b"GT":
        return current_ms != 0 and due_ms > current_ms
    return current_ms == 0 or due_ms < current_ms


@command(
    "HPERSIST",
    f"key {_FIELDS_USAGE}",
    group=HASH,
    flags=WRITE | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.BOUNDED,
    since="7.4.0",
    complexity="O(N) for N fields",
    summary="Remove the TTL of hash fields.",
)
def hpersist(ctx: Session, argv: list[bytes]) -> Reply:
    key = argv[1]
    found = writable_hash(ctx, key, argv, 4)
    fields = parse_fields(argv)
    replies: list[Reply] = []
    affected = DistinctFields()
    for field in fields:
        if found is not None and found.due_ms(field) and affected.add(field):
            replies.append(_SET)
        else:
            replies.append(_NO_TTL if found is not None and found.has(field) else _NO_FIELD)
    if found is not None and affected.fields:
        persist_fields(ctx, key, found, affected.fields)
    return replies


@command(
    "HTTL",
    f"key {_FIELDS_USAGE}",
    group=HASH,
    flags=_TIME_FLAGS,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="7.4.0",
    complexity="O(N) for N fields",
    summary="Return the remaining TTL of hash fields in seconds.",
    tips=NONDETERMINISTIC,
)
def httl(ctx: Session, argv: list[bytes]) -> Reply:
    return _expiry_replies(ctx, argv, 1000, ctx.origin_ms())


@command(
    "HPTTL",
    f"key {_FIELDS_USAGE}",
    group=HASH,
    flags=_TIME_FLAGS,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="7.4.0",
    complexity="O(N) for N fields",
    summary="Return the remaining TTL of hash fields in milliseconds.",
    tips=NONDETERMINISTIC,
)
def hpttl(ctx: Session, argv: list[bytes]) -> Reply:
    return _expiry_replies(ctx, argv, 1, ctx.origin_ms())


@command(
    "HEXPIRETIME",
    f"key {_FIELDS_USAGE}",
    group=HASH,
    flags=_TIME_FLAGS,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="7.4.0",
    complexity="O(N) for N fields",
    summary="Return the Unix time in seconds at which each hash field expires.",
)
def hexpiretime(ctx: Session, argv: list[bytes]) -> Reply:
    return _expiry_replies(ctx, argv, 1000, 0)


@command(
    "HPEXPIRETIME",
    f"key {_FIELDS_USAGE}",
    group=HASH,
    flags=_TIME_FLAGS,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="7.4.0",
    complexity="O(N) for N fields",
    summary="Return the Unix time in milliseconds at which each hash field expires.",
)
def hpexpiretime(ctx: Session, argv: list[bytes]) -> Reply:
    return _expiry_replies(ctx, argv, 1, 0)


def _expiry_replies(ctx: Session, argv: list[bytes], unit_ms: int, origin_ms: int) -> Reply:
    """Return each field's expiry relative to `origin_ms`, rounded up to the unit as in Redis."""
    found = readable_hash(ctx, argv[1])
    replies: list[Reply] = []
    for field in parse_fields(argv):
        due_ms = 0 if found is None else found.due_ms(field)
        if due_ms:
            replies.append(
                _NO_FIELD if due_ms < ctx.now_ms else (due_ms - origin_ms + unit_ms - 1) // unit_ms
            )
        else:
            replies.append(_NO_TTL if found is not None and found.has(field) else _NO_FIELD)
    return replies
