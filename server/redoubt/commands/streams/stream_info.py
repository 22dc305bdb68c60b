"""XINFO: describe a stream, its consumer groups and their consumers.

Redoubt's streams have no radix tree. `radix-tree-keys` is the number of stream nodes, and `radix-tree-nodes`
adds one for the list that holds the nodes.

Reference: the "stream" commands of Redis 8.8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.command_table.declare import (
    ACCESS,
    READONLY,
    RO,
    STREAM,
    command,
    container,
    wrong_subcommand_arity,
)
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import NONDETERMINISTIC
from redoubt.commands.arguments import Arguments
from redoubt.commands.lookup import NO_SUCH_KEY
from redoubt.commands.reply_size import CheckedReply
from redoubt.commands.streams.stream_arguments import id_text, read_stream
from redoubt.commands.streams.stream_group import existing_group
from redoubt.commands.streams.stream_idempotency import settings_of
from redoubt.commands.streams.stream_reply import entries_reply, pending_portions
from redoubt.data.encodings.stream_id import ID_MAX
from redoubt.data.types.stream import Stream
from redoubt.data.types.stream_group import READ_UNKNOWN, Consumer, Group
from redoubt.resp.replies import CommandError, MapReply, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

# The default COUNT of XINFO STREAM FULL, which applies to each list in the reply.
FULL_COUNT_DEFAULT: Final = 10

container("XINFO", group=STREAM, since="5.0.0", summary="Inspect streams, consumer groups and consumers.")


def existing_stream(ctx: Session, key: bytes) -> Stream:
    """Return the stream for an XINFO subcommand, or raise CommandError."""
    stream = read_stream(ctx, key)
    if stream is None:
        raise CommandError(NO_SUCH_KEY)
    return stream


@command(
    "XINFO STREAM",
    "key [FULL [COUNT count]]",
    group=STREAM,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="5.0.0",
    complexity="O(N) for N idempotent producers. FULL adds O(M) for M entries returned",
    summary="Show the metadata of a stream. FULL adds entries, groups and consumers.",
)
def xinfo_stream(ctx: Session, argv: list[bytes]) -> Reply:
    stream = existing_stream(ctx, argv[2])
    count = -1
    arguments = Arguments(argv, 3)
    if arguments.has_more():
        if arguments.left() == 2 or arguments.left() > 3 or not arguments.skip(b"FULL"):
            raise wrong_subcommand_arity(argv)
        count = FULL_COUNT_DEFAULT
        if arguments.has_more():
            if not arguments.skip(b"COUNT"):
                raise wrong_subcommand_arity(argv)
            count = arguments.integer()
            if count < 0:
                count = FULL_COUNT_DEFAULT
    pairs: list[tuple[bytes, Reply]] = [
        (b"length", stream.length),
        (b"radix-tree-keys", stream.node_count()),
        (b"radix-tree-nodes", stream.node_count() + 1),
        (b"last-generated-id", id_text(stream.last_id)),
        (b"max-deleted-entry-id", id_text(stream.max_deleted_id)),
        (b"entries-added", stream.entries_added),
        (b"recorded-first-entry-id", id_text(stream.first_id)),
    ]
    pairs.extend(_idempotency(ctx, argv[2], stream))
    if count < 0:
        first = stream.replies(0, ID_MAX, 1)
        last = stream.replies(0, ID_MAX, 1, True)
        pairs.append((b"groups", len(stream.groups)))
        pairs.append((b"first-entry", first[0] if first else None))
        pairs.append((b"last-entry", last[0] if last else None))
    else:
        groups: list[Reply] = [_full_group(ctx, stream, name, count) for name in sorted(stream.groups)]
        pairs.append((b"entries", entries_reply(ctx, stream, 0, ID_MAX, count, False)))
        pairs.append((b"groups", groups))
    return MapReply(pairs)


def _idempotency(ctx: Session, key: bytes, stream: Stream) -> list[tuple[bytes, Reply]]:
    """Remove the expired idempotent IDs, and return the fields that describe the rest."""
    producers = stream.producers
    if producers is not None:
        size_before = ctx.db.begin_change(key, stream)
        producers.expire(ctx.state.unix_ms(), len(producers.records))
        ctx.db.end_quietly(stream, size_before, False)
    duration_s, ids_max = settings_of(ctx, stream)
    return [
        (b"idmp-duration", duration_s),
        (b"idmp-maxsize", ids_max),
        (b"pids-tracked", 0 if producers is None else len(producers.records)),
        (b"iids-tracked", 0 if producers is None else producers.tracked),
        (b"iids-added", 0 if producers is None else producers.added),
        (b"iids-duplicates", 0 if producers is None else producers.duplicates),
    ]


def _full_group(ctx: Session, stream: Stream, name: bytes, count: int) -> Reply:
    group = stream.groups[name]
    pending = CheckedReply(ctx)
    for portion in pending_portions(group.pending, 0, ID_MAX, count):
        for entry_id, one in portion:
            pending.add([id_text(entry_id), one.owner, max(one.delivered_ms, 0), one.deliveries])
    consumers: list[Reply] = [_full_consumer(ctx, consumer, count) for consumer in group.sorted_consumers()]
    pairs: list[tuple[bytes, Reply]] = [
        (b"name", name),
        (b"last-delivered-id", id_text(group.last_id)),
        (b"entries-read", _entries_read(group)),
        (b"lag", stream.lag_of(group)),
        (b"pel-count", group.pending.total),
        (b"nacked-count", group.released_count()),
        (b"pending", pending.as_array()),
        (b"consumers", consumers),
    ]
    return MapReply(pairs)


def _full_consumer(ctx: Session, consumer: Consumer, count: int) -> Reply:
    pending = CheckedReply(ctx)
    for portion in pending_portions(consumer.pending, 0, ID_MAX, count):
        for entry_id, one in portion:
            pending.add([id_text(entry_id), one.delivered_ms, one.deliveries])
    pairs: list[tuple[bytes, Reply]] = [
        (b"name", consumer.name),
        (b"seen-time", consumer.seen_ms),
        (b"active-time", consumer.active_ms),
        (b"pel-count", consumer.pending.total),
        (b"pending", pending.as_array()),
    ]
    return MapReply(pairs)


def _entries_read(group: Group) -> Reply:
    return None if group.entries_read == READ_UNKNOWN else group.entries_read


@command(
    "XINFO GROUPS",
    "key",
    group=STREAM,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="5.0.0",
    complexity="O(1)",
    summary="List the consumer groups of a stream.",
)
def xinfo_groups(ctx: Session, argv: list[bytes]) -> Reply:
    stream = existing_stream(ctx, argv[2])
    found: list[Reply] = []
    for name in sorted(stream.groups):
        group = stream.groups[name]
        pairs: list[tuple[bytes, Reply]] = [
            (b"name", name),
            (b"consumers", len(group.consumers)),
            (b"pending", group.pending.total),
            (b"last-delivered-id", id_text(group.last_id)),
            (b"entries-read", _entries_read(group)),
            (b"lag", stream.lag_of(group)),
        ]
        found.append(MapReply(pairs))
    return found


@command(
    "XINFO CONSUMERS",
    "key group",
    group=STREAM,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="5.0.0",
    complexity="O(1)",
    summary="List the consumers in a consumer group.",
    tips=NONDETERMINISTIC,
)
def xinfo_consumers(ctx: Session, argv: list[bytes]) -> Reply:
    group = existing_group(existing_stream(ctx, argv[2]), argv)
    now_ms = ctx.state.unix_ms()
    found: list[Reply] = []
    for consumer in group.sorted_consumers():
        pairs: list[tuple[bytes, Reply]] = [
            (b"name", consumer.name),
            (b"pending", consumer.pending.total),
            (b"idle", max(now_ms - consumer.seen_ms, 0)),
            (b"inactive", now_ms - consumer.active_ms if consumer.active_ms >= 0 else -1),
        ]
        found.append(MapReply(pairs))
    return found
