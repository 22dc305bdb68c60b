"""XREAD and XREADGROUP: read entries after an ID from several streams, and optionally block.

XREADGROUP with the ID `>` delivers new entries and makes them pending for the consumer, unless NOACK is
given. That read propagates as one XCLAIM per entry and the group's new position. Any other ID reads the
consumer's pending entries. As in Redis, their delivery counts then change on this server only.

With CLAIM, a read of `>` first claims the released entries and then the idle entries, longest idle first.

A blocked client repeats the same attempt whenever one of its keys changes. XREAD keeps the IDs that `$`
resolved to at the start. XREADGROUP resolves its arguments again, and fails with NOGROUP if the group or
stream is gone. Entries become idle without any change, so each tick also checks the clients that use CLAIM.

Reference: the "stream" commands of Redis 8.8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from mypy_extensions import mypyc_attr

from redoubt.clients import key_waits
from redoubt.clients.key_waits import KeyWaiter
from redoubt.command_table.declare import (
    ACCESS,
    BLOCKING,
    CONSUMES,
    POPS,
    READONLY,
    RO,
    STREAM,
    WRITE,
    command,
)
from redoubt.command_table.memory_use import Memory
from redoubt.commands.arguments import Arguments
from redoubt.commands.reply_size import (
    REPLY_BYTES_UNCHECKED,
    check_reply_size,
    size_of,
)
from redoubt.commands.streams.stream_arguments import c_string, id_text, read_stream, strict_id
from redoubt.commands.streams.stream_group import add_consumer
from redoubt.commands.streams.stream_propagation import StreamEffects
from redoubt.commands.streams.stream_reply import (
    CLAIM_BYTES,
    admit_by_estimate,
    entries_reply,
    entry_bytes,
    measure_pending,
    measure_range,
    pending_portions,
    portion_count,
)
from redoubt.commands.timeouts import deadline_of_ms
from redoubt.data.encodings.stream_id import ID_MAX
from redoubt.data.types.pending_entries import IdMap
from redoubt.data.types.stream import Stream
from redoubt.data.types.stream_group import PENDING_BYTES, Consumer, Group, time_key
from redoubt.resp.long_reply import PORTION_ITEMS, LongReply
from redoubt.resp.replies import NO_REPLY, NULL_ARRAY, CommandError, ErrorReply, MapReply, Reply

if TYPE_CHECKING:
    from redoubt.state.server import ServerState, Session

# Represents the ID `>`, as in Redis. No entry can follow this ID.
ONLY_NEW: Final = ID_MAX
UNBALANCED: Final = b"ERR Unbalanced '%s' list of streams: for each stream key an ID%s must be specified."
ONLY_OF_GROUPS: Final = b"ERR The %s option is only supported by XREADGROUP. You called XREAD instead."
NEW_WITHOUT_GROUP: Final = (
    b"ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option."
)
END_OF_GROUP: Final = (
    b"ERR The %s ID is meaningless in the context of XREADGROUP: you want to read the history of this"
    b" consumer by specifying a proper ID, or use the > ID to get new messages. The %s ID would just return"
    b" an empty result set."
)


@mypyc_attr(acyclic=True)
class StreamRead:
    """The arguments of one XREAD or XREADGROUP, and the attempts to serve the call."""

    def __init__(self, ctx: Session, argv: list[bytes], is_xreadgroup: bool) -> None:
        self.is_xreadgroup = is_xreadgroup
        self.group_name = b""
        self.consumer_name = b""
        self.has_group = False
        self.is_noack = False
        self.count = 0  # 0 means no limit
        self.claim_idle_ms = -1  # -1 means no CLAIM
        self.deadline_ms = -1  # -1 means do not block, 0 means no timeout
        self.keys: list[bytes] = []
        self.words: list[bytes] = []
        arguments = Arguments(argv, 1)
        while not self.keys:
            if not arguments.has_more():
                raise arguments.syntax_error()
            self._read(ctx, arguments)
        if is_xreadgroup and not self.has_group:
            raise CommandError(b"ERR Missing GROUP option for XREADGROUP")
        # A repeated key repeats its entries, so the reply size needs a check.
        self.has_repeated_keys = len(self.keys) > 1 and len(frozenset(self.keys)) < len(self.keys)
        # For each stream, the ID to read after.
        self.ids: list[int] = []
        # The last attempt's changes as Redis counts them for save points: new consumers and streams read.
        self.changed = 0

    def _read(self, ctx: Session, arguments: Arguments) -> None:
        """Parse one option. STREAMS consumes all remaining arguments."""
        if arguments.skip_with_value(b"BLOCK"):
            self.deadline_ms = deadline_of_ms(ctx, arguments.word())
        elif arguments.skip_with_value(b"COUNT"):
            self.count = max(arguments.integer(), 0)
        elif arguments.skip_with_value(b"STREAMS"):
            if arguments.left() % 2:
                name, mark = (
                    (b"xreadgroup", b" or '>'") if self.is_xreadgroup else (b"xread", b", '+', or '$'")
                )
                raise CommandError(UNBALANCED % (name, mark))
            self.keys = [arguments.word() for _ in range(arguments.left() // 2)]
            self.words = arguments.rest()
        elif arguments.left() >= 3 and arguments.skip(b"GROUP"):
            if not self.is_xreadgroup:
                raise CommandError(ONLY_OF_GROUPS % b"GROUP")
            self.group_name, self.consumer_name = arguments.word(), arguments.word()
            self.has_group = True
        elif arguments.skip(b"NOACK"):
            if not self.is_xreadgroup:
                raise CommandError(ONLY_OF_GROUPS % b"NOACK")
            self.is_noack = True
        elif arguments.skip_with_value(b"CLAIM"):
            if not self.is_xreadgroup:
                raise CommandError(ONLY_OF_GROUPS % b"CLAIM")
            self.claim_idle_ms = arguments.integer(b"ERR min-idle-time is not an integer or out of range")
            if self.claim_idle_ms < 0:
                raise CommandError(b"ERR min-idle-time must be a positive integer")
        else:
            raise arguments.syntax_error()

    def resolve(self, ctx: Session) -> None:
        """Resolve the ID arguments. Raise CommandError for an invalid ID or a missing group."""
        self.ids = []
        for index, key in enumerate(self.keys):
            word = self.words[index]
            stream = read_stream(ctx, key)
            if self.is_xreadgroup:
                self._require_memory(ctx, stream, self._group_of(key, stream), word)
            if word in (b"$", b"+"):
                if self.is_xreadgroup:
                    raise CommandError(END_OF_GROUP % (word, word))
                self.ids.append(_end_of(stream, word == b"+"))
            elif word == b">":
                if not self.is_xreadgroup:
                    raise CommandError(NEW_WITHOUT_GROUP)
                self.ids.append(ONLY_NEW)
            else:
                self.ids.append(strict_id(word))

    def _require_memory(self, ctx: Session, stream: Stream | None, group: Group, word: bytes) -> None:
        """Refuse XREADGROUP before it changes any stream, if its entries would cross the hard limit."""
        if stream is None or not ctx.state.memory.limit_bytes:
            return
        if word != b">":
            consumer = group.consumers.get(self.consumer_name)
            count = 0 if consumer is None else consumer.pending.total
        else:
            count = group.pending.total if self.claim_idle_ms >= 0 else 0
            if stream.last_id > group.last_id:
                count += stream.lag_of(group) or stream.count_from_node_of(group.last_id, self.count)
        extra_bytes = PENDING_BYTES + CLAIM_BYTES if word == b">" and not self.is_noack else 0
        count = min(count, self.count or count)
        if admit_by_estimate(ctx, stream, count, extra_bytes):
            return
        if word == b">":
            ctx.require_growth(self._measure_new(ctx, stream, group, count, extra_bytes))
        else:
            own = group.consumers[self.consumer_name].pending
            history = pending_portions(own, strict_id(word) + 1, ID_MAX, count)
            ctx.require_growth(measure_pending(stream, history, 0))

    def _measure_new(self, ctx: Session, stream: Stream, group: Group, count: int, extra_bytes: int) -> int:
        """Return the size of the new entries, and of the idle entries that CLAIM adds."""
        size_bytes = measure_range(stream, group.last_id + 1, count, extra_bytes)
        if 0 <= self.claim_idle_ms <= ctx.state.unix_ms():
            last = time_key(ctx.state.unix_ms() - self.claim_idle_ms, ID_MAX)
            for index in group.claim_order():
                if index.total:
                    idle = pending_portions(index, index.first(), last, count)
                    size_bytes += measure_pending(stream, idle, CLAIM_BYTES)
        return size_bytes

    def attempt(self, ctx: Session) -> Reply:
        """Return the available entries, or NO_REPLY if there are none."""
        self.changed = 0
        effects = StreamEffects(ctx)
        found: list[Any] = []
        size, size_max = 0, REPLY_BYTES_UNCHECKED
        for index, key in enumerate(self.keys):
            after_id = self.ids[index]
            value = ctx.db.lookup(key, ctx.now_ms)
            if not isinstance(value, Stream):
                continue
            if self.is_xreadgroup:
                reply = LongReply(ctx.resp)
                self._attempt_group(ctx, key, value, after_id, effects, reply)
                entries = reply.as_array()
            elif value.last_id > after_id:
                entries = entries_reply(ctx, value, after_id + 1, ID_MAX, self.count, False)
            else:
                continue
            if not entries and (after_id == ONLY_NEW or not self.is_xreadgroup):
                continue
            found.append([key, entries] if ctx.resp == 2 else (key, entries))
            if self.has_repeated_keys:
                size += size_of(entries)
                if size > size_max:
                    if self.is_xreadgroup:
                        break  # the next call returns the remaining entries
                    size_max = check_reply_size(ctx, size)
        if self.changed:
            ctx.rewritten = effects.commands
            ctx.elements = self.changed
        if not found:
            return NO_REPLY
        return found if ctx.resp == 2 else MapReply(found)

    def _group_of(self, key: bytes, stream: Stream | None) -> Group:
        group = None if stream is None else stream.groups.get(self.group_name)
        if group is None:
            raise CommandError(
                b"NOGROUP No such key '%s' or consumer group '%s' in XREADGROUP with GROUP option"
                % (c_string(key), c_string(self.group_name))
            )
        return group

    def _attempt_group(
        self,
        ctx: Session,
        key: bytes,
        stream: Stream,
        after_id: int,
        effects: StreamEffects,
        reply: LongReply,
    ) -> None:
        """Read one stream for the consumer."""
        group = self._group_of(key, stream)
        consumer = group.consumers.get(self.consumer_name)
        if consumer is None:
            consumer = add_consumer(ctx, key, stream, group, self.consumer_name)
            effects.add_consumer(key, self.group_name, self.consumer_name)
            self.changed += 1
        consumer.seen_ms = ctx.state.unix_ms()
        if after_id == ONLY_NEW and self.claim_idle_ms < 0 and stream.last_id <= group.last_id:
            return
        size_before = ctx.db.begin_change(key, stream)
        if after_id != ONLY_NEW:
            self._history(stream, group, consumer, after_id, reply)
        else:
            if self.claim_idle_ms >= 0:
                self._claim(key, stream, group, consumer, effects, reply)
            self._deliver(key, stream, group, consumer, effects, reply)
        ctx.db.end_quietly(stream, size_before, reply.count() > 0)
        if reply.count():
            self.changed += 1

    def _deliver(
        self,
        key: bytes,
        stream: Stream,
        group: Group,
        consumer: Consumer,
        effects: StreamEffects,
        reply: LongReply,
    ) -> None:
        """Append the group's new entries, and make them pending for the consumer unless NOACK is set."""
        claimed = reply.count()
        while wanted := self._wanted(portion_count(stream), reply.count()):
            ids: list[int] = []
            entries: list[Any] = []
            stream.read(group.last_id + 1, ID_MAX, wanted, False, ids, entries)
            stream.note_delivered(group, ids)
            if ids and not self.is_noack:
                consumer.active_ms = consumer.seen_ms
                for index, entry_id in enumerate(ids):
                    pending = group.assign(entry_id, consumer, consumer.seen_ms, 1)
                    effects.add_claim(key, self.group_name, entries[index][0], pending, entry_id)
            if self.claim_idle_ms >= 0:
                entries = [[entry[0], entry[1], 0, 0] for entry in entries]
            reply.extend(entries, len(ids) * entry_bytes(stream))
            if len(ids) < wanted:
                break
        if reply.count() > claimed:
            effects.add_position(key, self.group_name, group)

    def _wanted(self, portion: int, found: int) -> int:
        """Return the size of the next portion, which is 0 when COUNT is reached."""
        return min(portion, self.count - found) if self.count else portion

    def _claim(
        self,
        key: bytes,
        stream: Stream,
        group: Group,
        consumer: Consumer,
        effects: StreamEffects,
        reply: LongReply,
    ) -> None:
        """Claim idle entries, and append each with its idle time and earlier deliveries."""
        now_ms = consumer.seen_ms
        idle: list[tuple[int, int]] = []
        if self.claim_idle_ms <= now_ms:
            for index in group.claim_order():
                self._find_idle(stream, index, now_ms, idle, reply)
        for entry_id, deliveries in idle:
            pending = group.assign(entry_id, consumer, now_ms, deliveries + 1)
            consumer.active_ms = now_ms
            effects.add_claim(key, self.group_name, id_text(entry_id), pending, group.last_id)

    def _find_idle(
        self, stream: Stream, index: IdMap, now_ms: int, idle: list[tuple[int, int]], reply: LongReply
    ) -> None:
        """Append the claimable entries of a map with time keys. A deleted entry stays pending."""
        if not index.total:
            return
        first, last = index.first(), time_key(now_ms - self.claim_idle_ms, ID_MAX)
        while wanted := self._wanted(PORTION_ITEMS, len(idle)):
            batch = index.slice(first, last, wanted)
            if not batch:
                return
            for position, pending in batch:
                entry_id = position & ID_MAX
                for entry in stream.replies(entry_id, entry_id, 1):
                    idle.append((entry_id, pending.deliveries))
                    idle_ms = now_ms - max(pending.delivered_ms, 0)
                    reply.add([entry[0], entry[1], idle_ms, pending.deliveries], entry_bytes(stream))
            first = batch[-1][0] + 1

    def _history(
        self, stream: Stream, group: Group, consumer: Consumer, after_id: int, reply: LongReply
    ) -> None:
        """Append the consumer's pending entries. A deleted entry has only its ID."""
        for portion in pending_portions(consumer.pending, after_id + 1, ID_MAX, self.count):
            for entry_id, pending in portion:
                entries = stream.replies(entry_id, entry_id, 1)
                if entries:
                    group.assign(entry_id, consumer, consumer.seen_ms, pending.deliveries + 1)
                    reply.add(entries[0], entry_bytes(stream))
                else:
                    reply.add([id_text(entry_id), NULL_ARRAY])


def _end_of(stream: Stream | None, has_last: bool) -> int:
    """Return the ID to read after for `$`, or for `+` (`has_last`), which includes the last entry."""
    if stream is None:
        return 0
    if has_last and stream.length:
        return stream.last_valid_id() - 1
    return stream.last_id


class StreamWaiter(KeyWaiter):
    """A blocked XREAD or XREADGROUP."""

    def __init__(self, request: StreamRead) -> None:
        super().__init__(request.deadline_ms)
        self.request = request
        self.wakes_on_deletion = request.is_xreadgroup

    def serve(self, ctx: Session, key: bytes) -> Reply:
        """Retry the read after one of the keys has changed."""
        request = self.request
        try:
            if request.is_xreadgroup:
                request.resolve(ctx)
            elif not isinstance(ctx.db.get(key), Stream):
                return NO_REPLY
            return request.attempt(ctx)
        except CommandError as error:
            return ErrorReply(error.text)

    def forget(self, ctx: Session) -> None:
        super().forget(ctx)
        if self.request.claim_idle_ms >= 0:
            del ctx.state.blocking.claiming[ctx.session_id]


def wake_claiming(state: ServerState) -> None:
    """Retry the clients that are blocked in XREADGROUP CLAIM, if pending entries have become idle."""
    for ctx in state.blocking.claiming.values():
        waiter = ctx.wait.waiter
        assert isinstance(waiter, StreamWaiter)
        delivered_ms = state.unix_ms() - waiter.request.claim_idle_ms
        for key in waiter.keys:
            stream = state.keyspaces[waiter.database].get(key)
            group = stream.groups.get(waiter.request.group_name) if isinstance(stream, Stream) else None
            if group is not None and delivered_ms >= 0 and group.may_have_delivered_by(delivered_ms):
                key_waits.wake(state, waiter.database, key)


@command(
    "XREAD",
    "[COUNT count] [BLOCK milliseconds] STREAMS (key... id...)",
    group=STREAM,
    flags=READONLY | BLOCKING,
    key_flags=RO | ACCESS,
    memory=Memory.READS,
    since="5.0.0",
    complexity="O(N) for N entries returned. Each blocked client adds O(1) to XADD",
    summary="Read the entries after a given ID from streams, optionally blocking.",
)
def xread(ctx: Session, argv: list[bytes]) -> Reply:
    return _read(ctx, argv, StreamRead(ctx, argv, False))


@command(
    "XREADGROUP",
    "GROUP (group consumer) [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time:integer] [NOACK]"
    " STREAMS (key... id...)",
    group=STREAM,
    flags=WRITE | BLOCKING | POPS | CONSUMES,
    key_flags=RO | ACCESS,
    memory=Memory.ACCUMULATES,
    since="5.0.0",
    complexity="O(N) for N entries returned. Each blocked client adds O(1) to XADD",
    summary="Read new or pending entries as a consumer in a group, optionally blocking.",
)
def xreadgroup(ctx: Session, argv: list[bytes]) -> Reply:
    return _read(ctx, argv, StreamRead(ctx, argv, True))


def _read(ctx: Session, argv: list[bytes], request: StreamRead) -> Reply:
    request.resolve(ctx)
    reply = request.attempt(ctx)
    if reply is not NO_REPLY:
        return reply
    if request.deadline_ms < 0 or ctx.is_atomic:
        return NULL_ARRAY
    queue_name = key_waits.MIXED_QUEUE
    if request.claim_idle_ms >= 0:
        ctx.state.blocking.claiming[ctx.session_id] = ctx
    elif request.is_xreadgroup:
        queue_name = key_waits.group_queue(request.group_name)
    key_waits.wait_for_keys(ctx, argv, request.keys, StreamWaiter(request), queue_name)
    return NO_REPLY
