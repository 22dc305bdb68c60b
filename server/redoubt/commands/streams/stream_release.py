"""XNACK: release pending entries, so that any consumer can claim them at once.

A released entry stays in the group's pending entries list, without a consumer. No older command has that
effect, so XNACK propagates unchanged, and is refused while an older replica is connected.

Reference: the "stream" commands of Redis 8.8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from mypy_extensions import mypyc_attr

from redoubt.clients import key_waits
from redoubt.command_table.declare import FAST, RW, STREAM, UPDATE, WRITE, command
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import Arguments
from redoubt.commands.streams.stream_arguments import c_string, no_group, strict_ids, writable_stream
from redoubt.data.encodings.integers import INTEGER_MAX
from redoubt.persist.codec.constants import VERSION_STREAM_NACKS
from redoubt.resp.replies import CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

BAD_NUMIDS: Final = b"ERR numids must be a positive integer"


@mypyc_attr(acyclic=True)
class ReleaseOptions:
    """The mode, IDs and options of XNACK."""

    def __init__(self, argv: list[bytes]) -> None:
        # The new delivery count is `deliveries`, or if that is negative, the old count minus `decrement`.
        self.deliveries = -1
        self.decrement = 0
        self.is_forced = False
        arguments = Arguments(argv, 3)
        if arguments.skip(b"SILENT"):
            self.decrement = 1
        elif arguments.skip(b"FATAL"):
            self.deliveries = INTEGER_MAX
        elif not arguments.skip(b"FAIL"):
            raise CommandError(b"ERR mode must be SILENT, FAIL, or FATAL")
        first = count = 0
        while arguments.has_more():
            if arguments.skip_with_value(b"IDS"):
                count = arguments.integer(BAD_NUMIDS)
                if count < 1:
                    raise CommandError(BAD_NUMIDS)
                if count > arguments.left():
                    raise CommandError(b"ERR number of IDs doesn't match numids")
                first = arguments.at
                arguments.at += count
            elif arguments.skip(b"FORCE"):
                self.is_forced = True
            elif arguments.skip_with_value(b"RETRYCOUNT"):
                self.deliveries = arguments.integer()
                if self.deliveries < 0:
                    raise CommandError(b"ERR Invalid RETRYCOUNT value, must be >= 0")
            else:
                raise CommandError(b"ERR Unrecognized XNACK option '%s'" % c_string(arguments.word()))
        if not count:
            raise CommandError(b"ERR syntax error, expected IDS keyword")
        self.ids = strict_ids(argv, first, first + count)

    def new_deliveries(self, deliveries: int) -> int:
        """Return the delivery count of an entry after its release."""
        return self.deliveries if self.deliveries >= 0 else max(deliveries - self.decrement, 0)


@command(
    "XNACK",
    "key group <SILENT | FAIL | FATAL> IDS (numids:integer id...) [RETRYCOUNT count] [FORCE]",
    group=STREAM,
    flags=WRITE | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.BOUNDED,
    since="8.8.0",
    complexity="O(log N) for each ID, with N pending entries",
    summary="Release pending entries without acknowledging them, so that any consumer can claim them.",
)
def xnack(ctx: Session, argv: list[bytes]) -> Reply:
    ctx.state.replication.admit_newer("XNACK", VERSION_STREAM_NACKS, ctx.is_master_link)
    stream = writable_stream(ctx, argv[1])
    group = None if stream is None else stream.groups.get(argv[2])
    if stream is None or group is None:
        raise no_group(argv[1], argv[2])
    options = ReleaseOptions(argv)
    size_before = ctx.db.begin_change(argv[1], stream)
    released = 0
    for entry_id in options.ids:
        pending = group.pending.get(entry_id)
        if pending is not None or (options.is_forced and stream.has(entry_id)):
            group.release(entry_id, options.new_deliveries(0 if pending is None else pending.deliveries))
            released += 1
    if released:
        ctx.state.limits.stream_rdb_version = VERSION_STREAM_NACKS
        ctx.db.end_quietly(stream, size_before, True)
        ctx.elements = released
        key_waits.wake(ctx.state, ctx.database, argv[1])
    return released
