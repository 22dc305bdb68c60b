"""Commands on whole databases: DBSIZE, FLUSHDB, FLUSHALL and SWAPDB.

A flush detaches the tables immediately. A synchronous flush frees a bounded amount of memory before the
reply, and later ticks free the rest. With ASYNC or lazyfree-lazy-user-flush, the ticks free everything.

Reference: Redis 7.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.command_table.declare import FAST, READONLY, SERVER, WRITE, command
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import TO_ALL_SHARDS
from redoubt.commands.arguments import SYNTAX_ERROR
from redoubt.commands.lookup import database_number, database_of
from redoubt.data.keyspace.lazy_free import BUCKETS_AT_ONCE
from redoubt.resp.replies import OK, CommandError, ErrorReply, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session


@command(
    "DBSIZE",
    group=SERVER,
    flags=READONLY | FAST,
    memory=Memory.READS,
    since="1.0.0",
    complexity="O(1)",
    summary="Count the keys in the selected database.",
    categories=("keyspace",),
    tips=("request_policy:all_shards", "response_policy:agg_sum"),
)
def dbsize(ctx: Session, argv: list[bytes]) -> Reply:
    return ctx.db.key_count


@command(
    "FLUSHDB",
    "[ASYNC | SYNC]",
    group=SERVER,
    flags=WRITE,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(N) for N keys",
    summary="Delete all keys in the selected database.",
    categories=("keyspace", "dangerous"),
    tips=TO_ALL_SHARDS,
)
def flushdb(ctx: Session, argv: list[bytes]) -> Reply:
    sync_buckets = _sync_free_buckets(ctx, argv)
    ctx.elements = ctx.db.key_count
    ctx.db.flush(sync_buckets)
    return ctx.state.search.flushed(ctx, argv, ctx.database)


@command(
    "FLUSHALL",
    "[ASYNC | SYNC]",
    group=SERVER,
    flags=WRITE,
    memory=Memory.BOUNDED,
    since="1.0.0",
    complexity="O(N) for N keys",
    summary="Delete all keys in all databases.",
    categories=("keyspace", "dangerous"),
    tips=TO_ALL_SHARDS,
)
def flushall(ctx: Session, argv: list[bytes]) -> Reply:
    sync_buckets = _sync_free_buckets(ctx, argv)
    ctx.elements = sum([keyspace.key_count for keyspace in ctx.state.keyspaces])
    for keyspace in ctx.state.keyspaces:
        keyspace.flush(sync_buckets)
    return ctx.state.search.flushed(ctx, argv, None)


def _sync_free_buckets(ctx: Session, argv: list[bytes]) -> int:
    """Parse ASYNC or SYNC, and return the number of buckets to free before the reply."""
    if len(argv) == 1:
        return 0 if ctx.state.config.lazyfree_lazy_user_flush else BUCKETS_AT_ONCE
    word = argv[1].upper()
    if len(argv) > 2 or word not in (b"ASYNC", b"SYNC"):
        raise CommandError(SYNTAX_ERROR)
    return 0 if word == b"ASYNC" else BUCKETS_AT_ONCE


@command(
    "SWAPDB",
    "index1:integer index2:integer",
    group=SERVER,
    flags=WRITE | FAST,
    memory=Memory.BOUNDED,
    since="4.0.0",
    complexity="O(1)",
    summary="Exchange the contents of two databases.",
    categories=("keyspace", "dangerous"),
)
def swapdb(ctx: Session, argv: list[bytes]) -> Reply:
    if ctx.state.config.is_cluster_mode:
        return ErrorReply(b"ERR SWAPDB is not allowed in cluster mode")
    numbers = (
        database_number(argv[1], b"ERR invalid first DB index"),
        database_number(argv[2], b"ERR invalid second DB index"),
    )
    first, second = database_of(ctx, numbers[0]), database_of(ctx, numbers[1])
    if first is not second:
        first.swap(second)
    ctx.db.changes += 1  # always propagate, as Redis does, even if the session's database is unaffected
    return OK
