"""Commands on keys of any type: DEL, EXISTS, TYPE, RENAME, COPY, MOVE and their variants.

TTLs are in `expiry`, SCAN and KEYS in `iteration`, OBJECT in `objects`, and whole databases in `database`.
Reference: the "generic" commands of Redis 7.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients.keyspace_events import EVENT_GENERIC
from redoubt.command_table.declare import (
    ACCESS,
    DELETE,
    DENYOOM,
    FAST,
    GENERIC,
    INSERT,
    OW,
    READONLY,
    RM,
    RO,
    RW,
    UPDATE,
    WRITE,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import SUM_OF_SHARDS
from redoubt.commands.arguments import Arguments
from redoubt.commands.lookup import (
    NO_SUCH_KEY,
    count_hit,
    count_miss,
    database_number,
    database_of,
    read,
    read_no_touch,
)
from redoubt.commands.portions import reclaim_gaps, run_in_portions
from redoubt.data.keyspace.field_expiry_index import index_field_expiry
from redoubt.data.types.value import copy_of, size_of, type_name
from redoubt.dispatch.request_memory import MANY_ARGUMENTS, allows_portions
from redoubt.resp.replies import OK, CommandError, ErrorReply, Reply, SimpleString

if TYPE_CHECKING:
    from redoubt.data.keyspace.database import Keyspace
    from redoubt.state.server import Session

SAME_OBJECT: Final = ErrorReply(b"ERR source and destination objects are the same")
# The replies of TYPE, by type name.
_TYPE_REPLIES: Final[dict[bytes, SimpleString]] = {}


@command(
    "DEL",
    "key [key ...]",
    group=GENERIC,
    flags=WRITE,
    key_flags=RM | DELETE,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(N) for N keys",
    summary="Delete keys.",
    tips=SUM_OF_SHARDS,
)
def del_(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) >= MANY_ARGUMENTS and allows_portions(ctx, notifies_once=False):
        return run_in_portions(ctx, del_, argv, 1, len(argv))
    return _delete(ctx, argv, ctx.state.config.lazyfree_lazy_user_del)


@command(
    "UNLINK",
    "key [key ...]",
    group=GENERIC,
    flags=WRITE | FAST,
    key_flags=RM | DELETE,
    memory=Memory.BOUNDED,
    since="4.0.0",
    complexity="O(N) for N keys",
    summary="Delete keys and free large values incrementally.",
    tips=SUM_OF_SHARDS,
)
def unlink(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) >= MANY_ARGUMENTS and allows_portions(ctx, notifies_once=False):
        return run_in_portions(ctx, unlink, argv, 1, len(argv))
    return _delete(ctx, argv, True)


def _delete(ctx: Session, argv: list[bytes], is_lazy: bool = False) -> Reply:
    deleted = 0
    db = ctx.db
    # A master sends each expiry as the deletion of one key.
    is_expiry = ctx.is_master_link and len(argv) == 2 and 0 < db.expire_at(argv[1]) <= ctx.state.unix_ms()
    for index in range(1, len(argv)):
        key = argv[index]
        if db.delete_live(key, ctx.now_ms, is_lazy):
            ctx.notify(EVENT_GENERIC, b"del", key)
            deleted += 1
            if deleted % MANY_ARGUMENTS == 0:
                reclaim_gaps(ctx)
    if deleted:
        ctx.elements = deleted
        if ctx.is_master_link and ctx.state.cluster is not None:
            ctx.state.cluster.note_replicated_deletion(argv[1], deleted, is_expiry)
    return deleted


@command(
    "EXISTS",
    "key [key ...]",
    group=GENERIC,
    flags=READONLY | FAST,
    key_flags=RO,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(N) for N keys",
    summary="Count how many of the keys exist.",
    tips=SUM_OF_SHARDS,
)
def exists(ctx: Session, argv: list[bytes]) -> Reply:
    count = 0
    for index in range(1, len(argv)):
        count += count_lookup(ctx, argv[index], ctx.db.exists(argv[index], ctx.now_ms, is_read=True))
    return count


def count_lookup(ctx: Session, key: bytes, is_hit: bool) -> bool:
    """Count the hit or miss of a read that needs no value, and return `is_hit`."""
    if is_hit:
        count_hit(ctx, key)
    else:
        count_miss(ctx, key)
    return is_hit


@command(
    "TOUCH",
    "key [key ...]",
    group=GENERIC,
    flags=READONLY | FAST,
    key_flags=RO,
    memory=Memory.READS,
    since="3.2.1",
    complexity="O(N) for N keys",
    summary="Update the last access time of keys and count the keys that exist.",
    tips=SUM_OF_SHARDS,
)
def touch(ctx: Session, argv: list[bytes]) -> Reply:
    count = 0
    for index in range(1, len(argv)):
        count += count_lookup(ctx, argv[index], ctx.db.touch(argv[index], ctx.now_ms, is_read=True))
    return count


@command(
    "TYPE",
    "key",
    group=GENERIC,
    flags=READONLY | FAST,
    key_flags=RO,
    memory=Memory.READS,
    since="1.0.0",
    complexity="O(1)",
    summary="Return the data type of a key.",
)
def type_(ctx: Session, argv: list[bytes]) -> Reply:
    value = read_no_touch(ctx, argv[1])
    name = b"none" if value is None else type_name(value)
    reply = _TYPE_REPLIES.get(name)
    if reply is None:
        reply = _TYPE_REPLIES[name] = SimpleString(name)
    return reply


@command(
    "RENAME",
    "key newkey",
    group=GENERIC,
    flags=WRITE,
    key_flags=(RW | ACCESS | DELETE, OW | UPDATE),
    memory=Memory.ACCUMULATES,
    since="1.0.0",
    complexity="O(1)",
    summary="Rename a key, overwriting the destination key if it exists.",
)
def rename(ctx: Session, argv: list[bytes]) -> Reply:
    _rename(ctx, argv[1], argv[2], False)
    return OK


@command(
    "RENAMENX",
    "key newkey",
    group=GENERIC,
    flags=WRITE | FAST,
    key_flags=(RW | ACCESS | DELETE, OW | INSERT),
    memory=Memory.ACCUMULATES,
    since="1.0.0",
    complexity="O(1)",
    summary="Rename a key unless the destination key exists.",
)
def renamenx(ctx: Session, argv: list[bytes]) -> Reply:
    return 1 if _rename(ctx, argv[1], argv[2], True) else 0


def _rename(ctx: Session, key: bytes, newkey: bytes, needs_free_name: bool) -> bool:
    """Move the value and its expiry to `newkey`. Return whether the key was renamed."""
    value = ctx.db.lookup(key, ctx.now_ms)
    if value is None:
        raise CommandError(NO_SUCH_KEY)
    if key == newkey or (needs_free_name and ctx.db.touch(newkey, ctx.now_ms)):
        return False
    due_ms = ctx.db.expire_at(key)
    ctx.db.withdraw(key)
    replaced = ctx.db.peek(newkey, ctx.now_ms) if ctx.state.event_classes else None
    ctx.db.delete(newkey)  # so that the key counts as new, as in Redis
    ctx.db.set_until(newkey, value, due_ms)
    index_field_expiry(ctx.db, newkey, value)
    ctx.notify(EVENT_GENERIC, b"rename_from", key)
    ctx.notify(EVENT_GENERIC, b"rename_to", newkey)
    if replaced is not None:
        ctx.state.events.notify_replaced(ctx.database, newkey, replaced, value)
    return True


@command(
    "COPY",
    "source:key destination:key [DB destination-db:integer] [REPLACE]",
    group=GENERIC,
    flags=WRITE | DENYOOM,
    key_flags=(RO | ACCESS, OW | UPDATE),
    memory=Memory.BUILDS,
    since="6.2.0",
    complexity="O(N) for N bytes",
    summary="Copy a key to a new name, optionally in another database.",
)
def copy(ctx: Session, argv: list[bytes]) -> Reply:
    target = ctx.db
    is_replacing = False
    arguments = Arguments(argv, 3)
    while arguments.has_more():
        if arguments.skip(b"REPLACE"):
            is_replacing = True
        elif arguments.skip_with_value(b"DB"):
            target = database_of(ctx, database_number(arguments.word()))
        else:
            raise arguments.syntax_error()
    return copy_key(ctx, argv[1], argv[2], target, is_replacing)


def copy_key(ctx: Session, key: bytes, newkey: bytes, target: Keyspace, is_replacing: bool) -> Reply:
    """Copy a key of the session's database to `target`, and return the reply of COPY."""
    if target is ctx.db and key == newkey:
        return SAME_OBJECT
    value = read(ctx, key)
    if value is None:
        return 0
    due_ms = ctx.db.expire_at(key)
    if target.touch(newkey, ctx.now_ms) and not is_replacing:
        return 0
    ctx.require_growth(size_of(value))  # The keys share a string only until a restart or a change.
    copied = copy_of(value)
    ctx.begin_writing()
    replaced = target.peek(newkey, ctx.now_ms) if ctx.state.event_classes else None
    target.delete(newkey)  # so that the key counts as new, as in Redis
    target.set_until(newkey, copied, due_ms)
    index_field_expiry(target, newkey, copied)
    ctx.state.events.notify(target.database, EVENT_GENERIC, b"copy_to", newkey)
    if replaced is not None:
        ctx.state.events.notify_replaced(target.database, newkey, replaced, copied)
    if target is not ctx.db:
        ctx.db.changes += 1  # the dispatcher propagates only if the session's database changed
    return 1


@command(
    "MOVE",
    "key db:integer",
    group=GENERIC,
    flags=WRITE | FAST,
    key_flags=RW | ACCESS | UPDATE,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(1)",
    summary="Move a key to another database.",
)
def move(ctx: Session, argv: list[bytes]) -> Reply:
    if ctx.state.config.is_cluster_mode and len(ctx.state.keyspaces) == 1:
        return ErrorReply(b"ERR MOVE is not allowed in cluster mode")
    return move_key(ctx, argv[1], database_of(ctx, database_number(argv[2])))


def move_key(ctx: Session, key: bytes, target: Keyspace) -> Reply:
    """Move a key of the session's database to `target`, and return the reply of MOVE."""
    if target is ctx.db:
        return SAME_OBJECT
    value = ctx.db.lookup(key, ctx.now_ms)
    if value is None or target.touch(key, ctx.now_ms):
        return 0
    due_ms = ctx.db.expire_at(key)
    ctx.db.withdraw(key)
    target.set_until(key, value, due_ms)
    index_field_expiry(target, key, value)
    ctx.notify(EVENT_GENERIC, b"move_from", key)
    ctx.state.events.notify(target.database, EVENT_GENERIC, b"move_to", key)
    return 1
