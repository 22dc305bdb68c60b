"""Consumer group commands: XGROUP and XACK.

A group needs an existing stream, which MKSTREAM can create. XGROUP DESTROY wakes the clients that are blocked
on the group (see `stream_reading`).

Reference: the "stream" commands of Redis 7.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from mypy_extensions import mypyc_attr

from redoubt.clients import key_waits
from redoubt.clients.keyspace_events import EVENT_STREAM
from redoubt.command_table.declare import (
    DELETE,
    DENYOOM,
    FAST,
    INSERT,
    RW,
    STREAM,
    UPDATE,
    WRITE,
    command,
    container,
    wrong_subcommand_arity,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import Arguments
from redoubt.commands.streams.stream_arguments import (
    c_string,
    loose_id,
    read_stream,
    strict_id,
    strict_ids,
    writable_stream,
)
from redoubt.data.types.stream import Stream
from redoubt.data.types.stream_group import READ_UNKNOWN, Consumer, Group
from redoubt.resp.replies import OK, CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

NO_STREAM: Final = (
    b"ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the"
    b" MKSTREAM option to create an empty stream automatically."
)
# The length of argv for XGROUP CREATE and SETID with every option given once.
CREATE_WORDS_MAX: Final = 8
SETID_WORDS_MAX: Final = 7

container("XGROUP", group=STREAM, since="5.0.0", summary="Manage the consumer groups of a stream.")


@mypyc_attr(acyclic=True)
class GroupOptions:
    """The options of XGROUP CREATE and SETID."""

    def __init__(self, argv: list[bytes], allows_mkstream: bool) -> None:
        self.creates_stream = False
        self.entries_read = READ_UNKNOWN
        arguments = Arguments(argv, 5)
        while arguments.has_more():
            if allows_mkstream and arguments.skip(b"MKSTREAM"):
                self.creates_stream = True
            elif arguments.skip_with_value(b"ENTRIESREAD"):
                self.entries_read = arguments.integer()
                if self.entries_read < READ_UNKNOWN:
                    raise CommandError(b"ERR value for ENTRIESREAD must be positive or -1")
            else:
                raise wrong_subcommand_arity(argv)

    def entries_read_in(self, stream: Stream) -> int:
        """Return ENTRIESREAD, limited so that the group's lag cannot be negative."""
        return min(self.entries_read, stream.entries_added)


def existing_stream(ctx: Session, key: bytes) -> Stream:
    """Return the stream for an XGROUP subcommand, or raise CommandError."""
    stream = writable_stream(ctx, key)
    if stream is None:
        raise CommandError(NO_STREAM)
    return stream


def existing_group(stream: Stream, argv: list[bytes]) -> Group:
    """Return the group that an XGROUP or XINFO subcommand names, or raise a NOGROUP error."""
    group = stream.groups.get(argv[3])
    if group is None:
        names = (c_string(argv[3]), c_string(argv[2]))
        raise CommandError(b"NOGROUP No such consumer group '%s' for key name '%s'" % names)
    return group


def add_consumer(ctx: Session, key: bytes, stream: Stream, group: Group, name: bytes) -> Consumer:
    """Create a new consumer. The caller must propagate the creation."""
    size_before = ctx.db.begin_change(key, stream)
    consumer = group.add_consumer(name, ctx.state.unix_ms())
    ctx.db.end_quietly(stream, size_before, True)
    ctx.notify(EVENT_STREAM, b"xgroup-createconsumer", key)
    return consumer


@command(
    "XGROUP CREATE",
    "key group <id | $> [MKSTREAM] [ENTRIESREAD entries-read:integer]",
    group=STREAM,
    flags=WRITE | DENYOOM,
    key_flags=RW | INSERT,
    memory=Memory.STORES,
    since="5.0.0",
    complexity="O(1)",
    summary="Create a consumer group that starts reading after the given ID.",
)
def xgroup_create(ctx: Session, argv: list[bytes]) -> Reply:
    options = GroupOptions(argv, True)
    stream = writable_stream(ctx, argv[2]) if options.creates_stream else existing_stream(ctx, argv[2])
    if len(argv) > CREATE_WORDS_MAX:
        raise wrong_subcommand_arity(argv)
    if argv[4] == b"$":
        last_id = 0 if stream is None else stream.last_id
    else:
        last_id = strict_id(argv[4])
    if stream is None:
        stream = Stream()
        stream.add_group(argv[3], last_id, options.entries_read_in(stream))
        ctx.db.set(argv[2], stream)
    elif argv[3] in stream.groups:
        raise CommandError(b"BUSYGROUP Consumer Group name already exists")
    else:
        size_before = ctx.db.begin_change(argv[2], stream)
        stream.add_group(argv[3], last_id, options.entries_read_in(stream))
        ctx.db.end_quietly(stream, size_before, True)
    ctx.notify(EVENT_STREAM, b"xgroup-create", argv[2])
    return OK


@command(
    "XGROUP SETID",
    "key group <id | $> [ENTRIESREAD entries-read:integer]",
    group=STREAM,
    flags=WRITE,
    key_flags=RW | UPDATE,
    memory=Memory.BOUNDED,
    since="5.0.0",
    complexity="O(1)",
    summary="Change the ID after which a consumer group continues reading.",
)
def xgroup_setid(ctx: Session, argv: list[bytes]) -> Reply:
    options = GroupOptions(argv, False)
    stream = existing_stream(ctx, argv[2])
    group = existing_group(stream, argv)
    if len(argv) > SETID_WORDS_MAX:
        raise wrong_subcommand_arity(argv)
    last_id = stream.last_id if argv[4] == b"$" else loose_id(argv[4])
    size_before = ctx.db.begin_change(argv[2], stream)
    group.last_id = last_id
    group.entries_read = options.entries_read_in(stream)
    ctx.db.end_quietly(stream, size_before, True)
    ctx.notify(EVENT_STREAM, b"xgroup-setid", argv[2])
    return OK


@command(
    "XGROUP DESTROY",
    "key group",
    group=STREAM,
    flags=WRITE,
    key_flags=RW | DELETE,
    memory=Memory.BOUNDED,
    since="5.0.0",
    complexity="O(N) for N pending entries",
    summary="Delete a consumer group.",
)
def xgroup_destroy(ctx: Session, argv: list[bytes]) -> Reply:
    stream = existing_stream(ctx, argv[2])
    if argv[3] not in stream.groups:
        return 0
    size_before = ctx.db.begin_change(argv[2], stream)
    stream.delete_group(argv[3])
    ctx.db.end_quietly(stream, size_before, True)
    ctx.notify(EVENT_STREAM, b"xgroup-destroy", argv[2])
    key_waits.wake(ctx.state, ctx.database, argv[2])
    return 1


@command(
    "XGROUP CREATECONSUMER",
    "key group consumer",
    group=STREAM,
    flags=WRITE | DENYOOM,
    key_flags=RW | INSERT,
    memory=Memory.STORES,
    since="6.2.0",
    complexity="O(1)",
    summary="Add a consumer to a consumer group.",
)
def xgroup_createconsumer(ctx: Session, argv: list[bytes]) -> Reply:
    stream = existing_stream(ctx, argv[2])
    group = existing_group(stream, argv)
    if argv[4] in group.consumers:
        return 0
    add_consumer(ctx, argv[2], stream, group, argv[4])
    return 1


@command(
    "XGROUP DELCONSUMER",
    "key group consumer",
    group=STREAM,
    flags=WRITE,
    key_flags=RW | DELETE,
    memory=Memory.BOUNDED,
    since="5.0.0",
    complexity="O(N) for N pending entries",
    summary="Delete a consumer and its pending entries from a consumer group.",
)
def xgroup_delconsumer(ctx: Session, argv: list[bytes]) -> Reply:
    stream = existing_stream(ctx, argv[2])
    group = existing_group(stream, argv)
    if argv[4] not in group.consumers:
        return 0
    size_before = ctx.db.begin_change(argv[2], stream)
    count = group.delete_consumer(argv[4])
    ctx.db.end_quietly(stream, size_before, True)
    ctx.notify(EVENT_STREAM, b"xgroup-delconsumer", argv[2])
    return count


@command(
    "XACK",
    "key group id [id ...]",
    group=STREAM,
    flags=WRITE | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.BOUNDED,
    since="5.0.0",
    complexity="O(log N) for each ID",
    summary="Acknowledge entries, removing them from the group's pending entries list.",
)
def xack(ctx: Session, argv: list[bytes]) -> Reply:
    stream = read_stream(ctx, argv[1])
    group = None if stream is None else stream.groups.get(argv[2])
    if stream is None or group is None:
        return 0
    ids = strict_ids(argv, 3, len(argv))
    size_before = ctx.db.begin_change(argv[1], stream)
    acknowledged = 0
    for entry_id in ids:
        if group.acknowledge(entry_id):
            acknowledged += 1
    if acknowledged:
        ctx.db.end_quietly(stream, size_before, True)
        ctx.elements = acknowledged
    return acknowledged
