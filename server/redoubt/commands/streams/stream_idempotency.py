"""Idempotent producers: XCFGSET, XIDMPRECORD, and the IDMP and IDMPAUTO options of XADD.

An idempotent XADD propagates as a plain XADD and an XIDMPRECORD. A duplicate propagates as the same
XIDMPRECORD again, so that WAIT also covers the original entry. All of these commands are refused while an
older replica is connected.

Reference: the "stream" commands of Redis 8.8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from mypy_extensions import mypyc_attr

from redoubt.command_table.declare import DENYOOM, FAST, RW, STREAM, UPDATE, WRITE, command
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import Arguments
from redoubt.commands.lookup import NO_SUCH_KEY
from redoubt.commands.streams.stream_arguments import id_text, strict_id, writable_stream
from redoubt.data.types.stream import Stream
from redoubt.data.types.stream_producers import DURATION_S_MAX, IDS_MAX, NOT_FOUND, Producers
from redoubt.persist.codec.constants import VERSION_STREAM_PRODUCERS
from redoubt.resp.replies import OK, CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

EMPTY_NAME: Final = b"ERR syntax error, %s requires a non-empty %s ID"


@mypyc_attr(acyclic=True)
class IdempotencyKey:
    """A producer ID and an idempotent ID (IID). The IID is empty until XADD derives it for IDMPAUTO."""

    def __init__(self, producer: bytes, iid: bytes) -> None:
        self.producer = producer
        self.iid = iid

    def find(self, ctx: Session, stream: Stream) -> int:
        """Return the ID of the entry that was added with this key, or NOT_FOUND."""
        producers = stream.producers
        if producers is None:
            return NOT_FOUND
        return producers.find(self.producer, self.iid, 0 if ctx.is_master_link else ctx.state.unix_ms())

    def record(self, ctx: Session, stream: Stream, entry_id: int) -> None:
        """Remember a new entry. Call `Keyspace.begin_change` first."""
        producers_of(ctx, stream).record(self.producer, self.iid, entry_id)

    def record_command(self, key: bytes, entry_id: int) -> list[bytes]:
        """Build the command that propagates `record`."""
        return [b"XIDMPRECORD", key, self.producer, self.iid, id_text(entry_id)]


def parse_idempotency_key(arguments: Arguments, previous: IdempotencyKey | None) -> IdempotencyKey | None:
    """Parse the IDMP or IDMPAUTO option of XADD. Return None if the next argument is something else."""
    is_automatic = arguments.skip_with_value(b"IDMPAUTO")
    if not is_automatic and not (arguments.left() >= 3 and arguments.skip(b"IDMP")):
        return None
    if previous is not None:
        raise CommandError(b"ERR syntax error, IDMP/IDMPAUTO specified multiple times")
    producer = arguments.word()
    if not producer:
        raise CommandError(EMPTY_NAME % (b"IDMPAUTO" if is_automatic else b"IDMP", b"producer"))
    iid = b"" if is_automatic else arguments.word()
    if not iid and not is_automatic:
        raise CommandError(EMPTY_NAME % (b"IDMP", b"idempotent"))
    return IdempotencyKey(producer, iid)


def require_support(ctx: Session, name: str) -> None:
    """Raise CommandError if a replica lacks idempotent producers. Call this before any change."""
    ctx.state.replication.admit_newer(name, VERSION_STREAM_PRODUCERS, ctx.is_master_link)


def producers_of(ctx: Session, stream: Stream) -> Producers:
    """Return a stream's producers for a change. The first use copies the settings from the configuration."""
    limits = ctx.state.limits
    limits.stream_rdb_version = max(limits.stream_rdb_version, VERSION_STREAM_PRODUCERS)
    if stream.producers is None:
        stream.producers = Producers(limits.stream_idmp_duration_s, limits.stream_idmp_ids)
    return stream.producers


def count_duplicate(ctx: Session, key: bytes, stream: Stream) -> None:
    """Count a recognized duplicate. This is a change, so the running command is propagated."""
    size_before = ctx.db.begin_change(key, stream)
    producers_of(ctx, stream).duplicates += 1
    ctx.db.end_quietly(stream, size_before, True)


def settings_of(ctx: Session, stream: Stream) -> tuple[int, int]:
    """Return the IDMP-DURATION and the IDMP-MAXSIZE that apply to a stream."""
    if stream.producers is None:
        return ctx.state.limits.stream_idmp_duration_s, ctx.state.limits.stream_idmp_ids
    return stream.producers.duration_s, stream.producers.ids_max


@command(
    "XCFGSET",
    "key [IDMP-DURATION idmp-duration:integer] [IDMP-MAXSIZE idmp-maxsize:integer]",
    group=STREAM,
    flags=WRITE | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.BOUNDED,
    since="8.6.0",
    complexity="O(N) for N idempotent IDs that a change discards",
    summary="Set how long and how many idempotent IDs a stream remembers. A change discards the current IDs.",
)
def xcfgset(ctx: Session, argv: list[bytes]) -> Reply:
    require_support(ctx, "XCFGSET")
    stream = writable_stream(ctx, argv[1])
    if stream is None:
        raise CommandError(NO_SUCH_KEY)
    duration_s = ids_max = 0
    arguments = Arguments(argv, 2)
    while arguments.has_more():
        if arguments.skip_with_value(b"IDMP-DURATION"):
            duration_s = _read_setting(arguments, b"IDMP-DURATION", duration_s, DURATION_S_MAX, b"seconds")
        elif arguments.skip_with_value(b"IDMP-MAXSIZE"):
            ids_max = _read_setting(arguments, b"IDMP-MAXSIZE", ids_max, IDS_MAX, b"entries")
        else:
            raise arguments.syntax_error()
    if not duration_s and not ids_max:
        raise CommandError(b"ERR At least one parameter must be specified")
    old_duration_s, old_ids_max = settings_of(ctx, stream)
    duration_s, ids_max = duration_s or old_duration_s, ids_max or old_ids_max
    if duration_s != old_duration_s or ids_max != old_ids_max:
        size_before = ctx.db.begin_change(argv[1], stream)
        producers_of(ctx, stream).configure(duration_s, ids_max)
        ctx.db.end_quietly(stream, size_before, True)
    return OK


def _read_setting(arguments: Arguments, name: bytes, previous: int, maximum: int, unit: bytes) -> int:
    if previous:
        raise CommandError(b"ERR %s specified multiple times" % name)
    value = arguments.integer()
    if not 1 <= value <= maximum:
        raise CommandError(b"ERR %s must be between 1 and %d %s" % (name, maximum, unit))
    return value


@command(
    "XIDMPRECORD",
    "key pid iid stream-id",
    group=STREAM,
    flags=WRITE | DENYOOM | FAST,
    key_flags=RW | UPDATE,
    memory=Memory.STORES,
    since="8.6.2",
    complexity="O(1)",
    summary="Attach an idempotent ID to an existing entry. Replication and the AOF use this command.",
)
def xidmprecord(ctx: Session, argv: list[bytes]) -> Reply:
    require_support(ctx, "XIDMPRECORD")
    entry_id = strict_id(argv[4])
    if not argv[2]:
        raise CommandError(b"ERR producer ID must be non-empty")
    if not argv[3]:
        raise CommandError(b"ERR idempotent ID must be non-empty")
    stream = writable_stream(ctx, argv[1])
    if stream is None:
        raise CommandError(NO_SUCH_KEY)
    idempotency_key = IdempotencyKey(argv[2], argv[3])
    known_id = idempotency_key.find(ctx, stream)
    # An IID outlives its entry, and may expire on the master first. A replica therefore checks nothing.
    if ctx.is_master_link:
        if known_id == entry_id:
            count_duplicate(ctx, argv[1], stream)
            return OK
    elif not stream.has(entry_id):
        raise CommandError(b"ERR No such message in stream")
    elif known_id == entry_id:
        return OK
    elif known_id != NOT_FOUND:
        raise CommandError(b"ERR IID already exists for this producer with a different stream ID")
    size_before = ctx.db.begin_change(argv[1], stream)
    idempotency_key.record(ctx, stream, entry_id)
    ctx.db.end_quietly(stream, size_before, True)
    return OK
