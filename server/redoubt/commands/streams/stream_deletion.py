"""Delete stream entries by ID: XDEL, XDELEX and XACKDEL.

XDELEX and XACKDEL take the consumer groups into account, and propagate as XACK and XDEL.

Reference: the "stream" commands of Redis 8.8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from mypy_extensions import mypyc_attr

from redoubt.clients.keyspace_events import EVENT_STREAM
from redoubt.command_table.declare import DELETE, FAST, RW, STREAM, UPDATE, WRITE, command
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import Arguments
from redoubt.commands.streams.stream_arguments import (
    NO_POLICY,
    read_stream,
    reference_policy,
    strict_ids,
    writable_stream,
)
from redoubt.commands.streams.stream_propagation import StreamEffects, delete_references
from redoubt.data.types.stream import Stream
from redoubt.data.types.stream_trim import DELETE_REFERENCES, ONLY_ACKNOWLEDGED
from redoubt.resp.replies import CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

BAD_NUMIDS: Final = b"ERR Number of IDs must be a positive integer"
# The reply for each ID.
MISSING: Final = -1
DELETED: Final = 1
REFERENCED: Final = 2


@command(
    "XDEL",
    "key id [id ...]",
    group=STREAM,
    flags=WRITE | FAST,
    key_flags=RW | DELETE,
    memory=Memory.BOUNDED,
    since="5.0.0",
    complexity="O(N) for N IDs",
    summary="Delete stream entries by ID.",
)
def xdel(ctx: Session, argv: list[bytes]) -> Reply:
    stream = writable_stream(ctx, argv[1])
    if stream is None:
        return 0
    ids = strict_ids(argv, 2, len(argv))
    size_before = ctx.db.begin_change(argv[1], stream)
    deleted = 0
    for entry_id in ids:
        if stream.delete(entry_id):
            deleted += 1
    if deleted:
        ctx.db.end_change(stream, size_before)
        ctx.elements = deleted
        ctx.notify(EVENT_STREAM, b"xdel", argv[1])
    return deleted


@mypyc_attr(acyclic=True)
class Deletion:
    """The options of one XDELEX or XACKDEL, and the entries that the command has deleted."""

    def __init__(self, argv: list[bytes], at: int) -> None:
        self.policy = NO_POLICY
        # The IDs are in argv[first:past].
        self.first = self.past = 0
        self.deleted: list[int] = []
        arguments = Arguments(argv, at)
        while arguments.has_more():
            if arguments.skip_with_value(b"IDS"):
                count = arguments.integer(BAD_NUMIDS)
                if count < 1:
                    raise CommandError(BAD_NUMIDS)
                if count > arguments.left():
                    raise CommandError(b"ERR The `numids` parameter must match the number of arguments")
                self.first = arguments.at
                self.past = arguments.at = self.first + count
            else:
                policy = reference_policy(arguments)
                if policy == NO_POLICY or self.policy != NO_POLICY:
                    raise arguments.syntax_error()
                self.policy = policy

    def all_missing(self) -> Reply:
        """Return the reply for a missing key or group."""
        return [MISSING] * (self.past - self.first)

    def delete(self, stream: Stream, entry_id: int) -> int:
        """Delete an entry if the policy allows that, and return the reply for its ID."""
        if self.policy == ONLY_ACKNOWLEDGED and stream.is_referenced(entry_id):
            return REFERENCED
        if not stream.delete(entry_id):
            return MISSING
        self.deleted.append(entry_id)
        return DELETED

    def end(self, ctx: Session, key: bytes, stream: Stream, size_before: int, effects: StreamEffects) -> None:
        """Record, publish and propagate the changes."""
        effects.add_deletions(key, self.deleted)
        effects.propagate(ctx)
        if self.deleted:
            ctx.db.end_change(stream, size_before)
            ctx.notify(EVENT_STREAM, b"xdel", key)
        else:
            ctx.db.end_quietly(stream, size_before, effects.count > 0)


@command(
    "XDELEX",
    "key [KEEPREF | DELREF | ACKED] IDS (numids:integer id...)",
    group=STREAM,
    flags=WRITE | FAST,
    key_flags=RW | DELETE,
    memory=Memory.BOUNDED,
    since="8.2.0",
    complexity="O(N) for N IDs. DELREF and ACKED check each ID in each consumer group",
    summary="Delete stream entries by ID, with a policy for the consumer groups that refer to the entries.",
)
def xdelex(ctx: Session, argv: list[bytes]) -> Reply:
    stream = writable_stream(ctx, argv[1])
    deletion = Deletion(argv, 2)
    if stream is None:
        return deletion.all_missing()
    ids = strict_ids(argv, deletion.first, deletion.past)
    effects = StreamEffects(ctx)
    size_before = ctx.db.begin_change(argv[1], stream)
    if deletion.policy == DELETE_REFERENCES:
        delete_references(argv[1], stream, ids, effects)
    replies = [deletion.delete(stream, entry_id) for entry_id in ids]
    deletion.end(ctx, argv[1], stream, size_before, effects)
    return replies


@command(
    "XACKDEL",
    "key group [KEEPREF | DELREF | ACKED] IDS (numids:integer id...)",
    group=STREAM,
    flags=WRITE | FAST,
    key_flags=RW | UPDATE | DELETE,
    memory=Memory.BOUNDED,
    since="8.2.0",
    complexity="O(log N) for each ID. DELREF and ACKED check each ID in each consumer group",
    summary="Acknowledge pending entries and delete them from the stream.",
)
def xackdel(ctx: Session, argv: list[bytes]) -> Reply:
    stream = read_stream(ctx, argv[1])
    deletion = Deletion(argv, 3)
    group = None if stream is None else stream.groups.get(argv[2])
    if stream is None or group is None:
        return deletion.all_missing()
    ids = strict_ids(argv, deletion.first, deletion.past)
    size_before = ctx.db.begin_change(argv[1], stream)
    acknowledged: list[int] = []
    replies: list[int] = []
    for entry_id in ids:
        if group.acknowledge(entry_id):
            acknowledged.append(entry_id)
            # An entry that was deleted earlier also counts as deleted.
            replies.append(REFERENCED if deletion.delete(stream, entry_id) == REFERENCED else DELETED)
        else:
            replies.append(MISSING)
    effects = StreamEffects(ctx)
    effects.add_acknowledgements(argv[1], argv[2], acknowledged)
    if deletion.policy == DELETE_REFERENCES:
        delete_references(argv[1], stream, acknowledged, effects)
    deletion.end(ctx, argv[1], stream, size_before, effects)
    return replies
