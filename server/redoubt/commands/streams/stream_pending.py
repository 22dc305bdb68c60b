"""Commands on the pending entries list (PEL): XPENDING, XCLAIM and XAUTOCLAIM.

A claim propagates its effects, as `stream_propagation` describes. A claim removes a pending entry that was
deleted from the stream. An entry that XNACK has released passes any minimum idle time.

Reference: the "stream" commands of Redis 8.8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from mypy_extensions import mypyc_attr

from redoubt.command_table.declare import (
    ACCESS,
    CONSUMES,
    DELETE,
    FAST,
    READONLY,
    RO,
    RW,
    STREAM,
    UPDATE,
    WRITE,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.command_table.tips import NONDETERMINISTIC
from redoubt.commands.arguments import Arguments, integer
from redoubt.commands.reply_size import CheckedReply
from redoubt.commands.streams.stream_arguments import (
    c_string,
    group_of,
    id_text,
    optional_id,
    range_end,
    range_start,
    strict_id,
)
from redoubt.commands.streams.stream_group import add_consumer
from redoubt.commands.streams.stream_propagation import StreamEffects
from redoubt.commands.streams.stream_reply import (
    CLAIM_BYTES,
    admit_by_estimate,
    entry_bytes,
    measure_entry,
    measure_pending,
    pending_portions,
)
from redoubt.data.encodings.stream_id import ID_MAX
from redoubt.data.types.stream import Stream
from redoubt.data.types.stream_group import Group
from redoubt.resp.doubles import integer_text
from redoubt.resp.long_reply import PORTION_ITEMS, LongReply
from redoubt.resp.replies import NULL_ARRAY, CommandError, Reply

if TYPE_CHECKING:
    from redoubt.state.server import Session

# XAUTOCLAIM claims up to COUNT entries and scans up to SCAN_FACTOR times as many.
NO_COUNT: Final = b"ERR COUNT must be > 0"
CLAIMED_DEFAULT: Final = 100
SCAN_FACTOR: Final = 10
CLAIMED_MAX: Final = ((1 << 63) - 1) // 16


@command(
    "XPENDING",
    "key group [[IDLE min-idle-time:integer] start:string end:string count [consumer]]",
    group=STREAM,
    flags=READONLY,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="5.0.0",
    tips=NONDETERMINISTIC,
    complexity="O(N) for N entries scanned",
    summary="Summarize or list the pending entries of a consumer group.",
)
def xpending(ctx: Session, argv: list[bytes]) -> Reply:
    if len(argv) == 3:
        return _pending_summary(group_of(ctx, argv[1], argv[2])[1])
    arguments = Arguments(argv, 3)
    if len(argv) < 6 or len(argv) > 9:
        raise arguments.syntax_error()
    idle_ms_min = 0
    if arguments.skip(b"IDLE"):
        idle_ms_min = arguments.integer()
        if len(argv) < 8:
            raise arguments.syntax_error()
    first, last = arguments.word(), arguments.word()
    count = max(arguments.integer(), 0)
    start = range_start(first)
    end = range_end(last)
    group = group_of(ctx, argv[1], argv[2])[1]
    pending = group.pending
    if arguments.has_more():
        consumer = group.consumers.get(arguments.word())
        if consumer is None:
            return []
        pending = consumer.pending
    now_ms = ctx.state.unix_ms()
    if not count:
        return []
    reply = CheckedReply(ctx)
    for portion in pending_portions(pending, start, end, count, now_ms, idle_ms_min):
        for entry_id, one in portion:
            idle_ms = -1 if one.is_released() else max(now_ms - one.delivered_ms, 0)
            reply.add([id_text(entry_id), one.owner, idle_ms, one.deliveries])
    return reply.as_array()


def _pending_summary(group: Group) -> Reply:
    if group.pending.total == 0:
        return [0, None, None, NULL_ARRAY]
    owners: list[Reply] = [
        [consumer.name, integer_text(consumer.pending.total)]
        for consumer in group.sorted_consumers()
        if consumer.pending.total
    ]
    return [group.pending.total, id_text(group.pending.first()), id_text(group.pending.last()), owners]


@mypyc_attr(acyclic=True)
class Claim:
    """One running XCLAIM or XAUTOCLAIM, with its replies and the commands to propagate."""

    def __init__(self, ctx: Session, argv: list[bytes], stream: Stream, group: Group, just_ids: bool) -> None:
        """Find or create the claiming consumer, and begin the change."""
        self.key = argv[1]
        self.group_name = argv[2]
        self.stream = stream
        self.group = group
        self.now_ms = ctx.state.unix_ms()
        self.just_ids = just_ids
        self.replies = LongReply(ctx.resp)
        self.effects = StreamEffects(ctx)
        consumer = group.consumers.get(argv[3])
        if consumer is None:
            consumer = add_consumer(ctx, self.key, stream, group, argv[3])
            self.effects.add_consumer(self.key, self.group_name, argv[3])
        consumer.seen_ms = self.now_ms
        self._consumer = consumer
        self._size_before = ctx.db.begin_change(self.key, stream)

    def claim_entry(self, entry_id: int, delivered_ms: int, deliveries: int) -> bool:
        """Assign an entry to the claiming consumer. Return False if the stream lacks the entry."""
        if self.just_ids:
            if not self.stream.has(entry_id):
                return False
            text = id_text(entry_id)
            self.replies.add(text)
        else:
            entries = self.stream.replies(entry_id, entry_id, 1)
            if not entries:
                return False
            text = entries[0][0]
            self.replies.add(entries[0], entry_bytes(self.stream))
        pending = self.group.assign(entry_id, self._consumer, delivered_ms, deliveries)
        self._consumer.active_ms = self.now_ms
        self.effects.add_claim(self.key, self.group_name, text, pending, self.group.last_id)
        return True

    def drop_deleted(self, entry_id: int) -> None:
        """Remove a deleted entry from the PEL."""
        if self.group.acknowledge(entry_id):
            self.effects.add_acknowledgements(self.key, self.group_name, [entry_id])

    def end(self, ctx: Session) -> None:
        """Record and propagate the changes, if any."""
        if self.effects.count:
            ctx.db.end_quietly(self.stream, self._size_before, True)
            self.effects.propagate(ctx)


@mypyc_attr(acyclic=True)
class ClaimOptions:
    """The IDs and options of XCLAIM."""

    def __init__(self, argv: list[bytes], now_ms: int) -> None:
        self.ids: list[int] = []
        self.delivered_ms = -1
        self.deliveries = -1
        self.is_forced = False
        self.just_ids = False
        self.last_id = 0
        arguments = Arguments(argv, 5)
        while arguments.has_more():
            entry_id = optional_id(argv[arguments.at])
            if entry_id is None:
                break
            arguments.at += 1
            self.ids.append(entry_id)
        while arguments.has_more():
            self._read(arguments, now_ms)
        if not 0 <= self.delivered_ms <= now_ms:
            # This also covers a future time from a client whose clock is ahead.
            self.delivered_ms = now_ms

    def new_deliveries(self, deliveries: int) -> int:
        """Return the delivery count of an entry after the claim."""
        if self.deliveries >= 0:
            return self.deliveries
        return deliveries if self.just_ids else deliveries + 1

    def _read(self, arguments: Arguments, now_ms: int) -> None:
        if arguments.skip(b"FORCE"):
            self.is_forced = True
        elif arguments.skip(b"JUSTID"):
            self.just_ids = True
        elif arguments.skip_with_value(b"IDLE"):
            self.delivered_ms = now_ms - arguments.integer(b"ERR Invalid IDLE option argument for XCLAIM")
        elif arguments.skip_with_value(b"TIME"):
            self.delivered_ms = arguments.integer(b"ERR Invalid TIME option argument for XCLAIM")
        elif arguments.skip_with_value(b"RETRYCOUNT"):
            self.deliveries = arguments.integer(b"ERR Invalid RETRYCOUNT option argument for XCLAIM")
        elif arguments.skip_with_value(b"LASTID"):
            self.last_id = strict_id(arguments.word())
        else:
            raise CommandError(b"ERR Unrecognized XCLAIM option '%s'" % c_string(arguments.word()))


@command(
    "XCLAIM",
    "key group consumer min-idle-time id [id ...] [IDLE ms:integer]"
    " [TIME unix-time-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID lastid]",
    group=STREAM,
    flags=WRITE | FAST | CONSUMES,
    key_flags=RW | UPDATE,
    memory=Memory.ACCUMULATES,
    since="5.0.0",
    tips=NONDETERMINISTIC,
    complexity="O(log N) for each ID, with N pending entries",
    summary="Transfer pending entries to a consumer.",
)
def xclaim(ctx: Session, argv: list[bytes]) -> Reply:
    stream, group = group_of(ctx, argv[1], argv[2])
    idle_ms_min = max(integer(argv[4], b"ERR Invalid min-idle-time argument for XCLAIM"), 0)
    now_ms = ctx.state.unix_ms()
    options = ClaimOptions(argv, now_ms)
    if options.just_ids:
        ctx.require_growth(len(options.ids) * CLAIM_BYTES)
    elif not admit_by_estimate(ctx, stream, len(options.ids), CLAIM_BYTES):
        ctx.require_growth(sum([measure_entry(stream, one) + CLAIM_BYTES for one in options.ids]))
    claim = Claim(ctx, argv, stream, group, options.just_ids)
    is_ahead = options.last_id > group.last_id
    if is_ahead:
        group.last_id = options.last_id
    for entry_id in options.ids:
        pending = group.pending.get(entry_id)
        if options.is_forced if pending is None else pending.is_idle(now_ms, idle_ms_min):
            deliveries = options.new_deliveries(1 if pending is None else pending.deliveries)
            exists = claim.claim_entry(entry_id, options.delivered_ms, deliveries)
        else:
            exists = stream.has(entry_id)
        if not exists:
            claim.drop_deleted(entry_id)
    if is_ahead:
        claim.effects.add_position(argv[1], argv[2], group)
    claim.end(ctx)
    return claim.replies.as_array()


@command(
    "XAUTOCLAIM",
    "key group consumer min-idle-time start:string [COUNT count] [JUSTID]",
    group=STREAM,
    flags=WRITE | FAST | CONSUMES,
    key_flags=RW | DELETE,
    memory=Memory.BOUNDED,
    since="6.2.0",
    tips=NONDETERMINISTIC,
    complexity="O(COUNT)",
    summary="Transfer the pending entries that exceed a minimum idle time to a consumer.",
)
def xautoclaim(ctx: Session, argv: list[bytes]) -> Reply:
    idle_ms_min = max(integer(argv[4], b"ERR Invalid min-idle-time argument for XAUTOCLAIM"), 0)
    start = range_start(argv[5])
    count = CLAIMED_DEFAULT
    just_ids = False
    arguments = Arguments(argv, 6)
    while arguments.has_more():
        if arguments.skip_with_value(b"COUNT"):
            count = arguments.integer(NO_COUNT)
            if not 1 <= count <= CLAIMED_MAX:
                raise CommandError(NO_COUNT)
        elif arguments.skip(b"JUSTID"):
            just_ids = True
        else:
            raise arguments.syntax_error()
    stream, group = group_of(ctx, argv[1], argv[2])
    if not admit_by_estimate(ctx, stream, min(count, group.pending.total), CLAIM_BYTES):
        idle = pending_portions(group.pending, start, ID_MAX, count, ctx.state.unix_ms(), idle_ms_min)
        ctx.require_growth(
            sum(map(len, idle)) * CLAIM_BYTES if just_ids else measure_pending(stream, idle, CLAIM_BYTES)
        )
    claim = Claim(ctx, argv, stream, group, just_ids)
    deleted: list[Reply] = []
    next_id = _claim_idle(claim, start, count, idle_ms_min, deleted)
    claim.end(ctx)
    return [id_text(next_id), claim.replies.as_array(), deleted]


def _claim_idle(claim: Claim, start: int, count: int, idle_ms_min: int, deleted: list[Reply]) -> int:
    """Claim or drop up to `count` pending entries. Return the ID at which to continue, or 0 at the end."""
    scans_left = count * SCAN_FACTOR
    while True:
        batch = claim.group.pending.slice(start, ID_MAX, min(count + 1, PORTION_ITEMS))
        if not batch:
            return 0
        for entry_id, pending in batch:
            if count == 0 or scans_left == 0:
                return entry_id
            scans_left -= 1
            if pending.is_idle(claim.now_ms, idle_ms_min):
                deliveries = pending.deliveries if claim.just_ids else pending.deliveries + 1
                exists = claim.claim_entry(entry_id, claim.now_ms, deliveries)
            elif claim.stream.has(entry_id):
                continue
            else:
                exists = False
            count -= 1
            if not exists:
                claim.drop_deleted(entry_id)
                deleted.append(id_text(entry_id))
        start = batch[-1][0] + 1
