"""Turns the input of client connections into commands, and the results into replies.

`drain` parses one command after another, passes each to the dispatcher, and appends the reply to the
session's output. The runtime writes that output once, at the end of the event-loop iteration.

Every buffer is bounded. The parser limits requests, this module limits the work and the output per
iteration, `redoubt.clients.holds` limits the input of a waiting client, and `redoubt.clients.limits` enforces
client-output-buffer-limit. `redoubt.dispatch.fair_queue` decides when an expensive client may continue.
Source: Redis's networking.c.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients import (
    authentication,
    holds,
    meters,
    monitors,
    pubsub,
    queue_roles,
    tracking,
    user_limits,
    watches,
)
from redoubt.clients.holds import BOUNDED_INPUT_BYTES, TIGHT_OUTPUT_BYTES_MAX, SessionOwner
from redoubt.clients.memory import set_share
from redoubt.clients.replies import append_reply, count_error, passes_reply_mode, send_reply
from redoubt.clients.transaction import reject_command
from redoubt.data.keyspace.pipeline_prefetch import prefetch_pipeline
from redoubt.dispatch.fair_queue import HEAVY_US, WRITTEN_BYTES_PER_US, FairQueue, is_in_transaction
from redoubt.dispatch.request_memory import limit_request
from redoubt.interfaces import Link
from redoubt.resp.bulks import take_joined
from redoubt.resp.replies import (
    BULK_HEADERS,
    CRLF,
    HEADERS,
    NEXT_BULK_HEADERS,
    ErrorReply,
    ProtocolError,
    Reply,
    SimpleString,
    encoded,
    encoded_integer,
    is_integer,
)
from redoubt.resp.requests import DroppedRequest, RequestParser
from redoubt.state.server import REPLIES_ON, ServerState, Session
from redoubt.state.wait_reasons import INDEXING, RESUMING, STOPPING, TURN, UNREAD_OUTPUT

if TYPE_CHECKING:
    from redoubt.dispatch.dispatcher import CommandDispatcher

# A pipeline is interrupted when its replies in one iteration exceed this. The rest runs after the flush.
TURN_OUTPUT_BYTES_MAX: Final = 4 * 1024 * 1024
# A pipeline is also interrupted after this many commands, or this many bytes of inline commands and empty
# requests, so that no client keeps the others waiting for more than a few milliseconds.
TURN_COMMANDS_MAX: Final = 4096
TURN_INLINE_BYTES_MAX: Final = 32 * 1024
# It is also interrupted after this much time, as far as the dispatcher's samples show. A rate-limited user's
# time slice is `HEAVY_US`.
TURN_US_MAX: Final = 1000
UNSLICED_US: Final = 1_000_000_000
# A batch of replies up to this size is joined immediately, while the values are in the CPU caches. Larger
# batches refer to the values until the write, because joining would copy the values for every client.
JOINED_BYTES_MAX: Final = 64 * 1024
# Pieces of this average size are not joined, because the runtime can send them without a copy.
JOINED_PIECE_BYTES_MAX: Final = 2048
# A single bulk string is not joined either, because the runtime copies short output anyway.
BULK_PIECES: Final = 3
# The holds that `resume` ends.
DUE: Final = RESUMING.bit | TURN.bit | INDEXING.bit
HEAVY_BYTES: Final = HEAVY_US * WRITTEN_BYTES_PER_US
NO_CALL: Final[list[bytes]] = []
_take_joined: Final = take_joined  # Bound once, to avoid a global lookup per call.


class ClientConnections(SessionOwner):
    """The owner of all client links of one server."""

    def __init__(self, state: ServerState, dispatcher: CommandDispatcher) -> None:
        self.state = state
        self.dispatcher = dispatcher
        self.queue = FairQueue(state, dispatcher.clock_us)

    def accept(self, peer: str, local: str) -> Session:
        """Create and register the session of a new connection."""
        state = self.state
        parser = RequestParser(state.config.proto_max_bulk_len)
        session = Session(state, state.session_id_next, parser, peer, local)
        state.session_id_next += 1
        state.sessions[session.session_id] = session
        state.statistics.connections_received += 1
        authentication.reset_login(session)
        return session

    def received(self, link: Link, data: bytes, now_ms: int) -> None:
        assert isinstance(link, Session)
        link.active_ms = now_ms
        statistics = self.state.statistics
        statistics.net_input_bytes += len(data)
        link.net_input_bytes += len(data)
        statistics.reads_processed += 1
        if link.holds & STOPPING:
            holds.keep_input(link, data)
        else:
            self.run_input(link, data)

    def run_input(self, ctx: Session, data: bytes) -> None:
        """Run the commands in the parser and in `data`, which may be empty."""
        parser = ctx.parser
        if data:
            parser.feed(data)
        self.drain(ctx)
        if parser.gathered_bytes > BOUNDED_INPUT_BYTES and not holds.exceeds_query_limit(
            ctx, ctx.input_bytes()
        ):
            limit_request(ctx)

    def drained(self, link: Link, now_ms: int) -> None:
        """Resume a client that has read its replies."""
        assert isinstance(link, Session)
        link.sent_ms = now_ms
        holds.release(link, UNREAD_OUTPUT)

    def closed(self, link: Link, now_ms: int) -> None:
        assert isinstance(link, Session)
        state = self.state
        state.sessions.pop(link.session_id, None)
        state.replica_sessions.pop(link.session_id, None)
        set_share(link, 0, 0)
        user_limits.leave(link)
        queue_roles.leave(link)
        holds.closed(link)
        watches.unwatch_all(link)
        pubsub.unsubscribe_all(state.pubsub, link)
        tracking.disable(link)
        monitors.stop(link)
        if link.is_replica or link.is_master_link:
            state.replication.session_closed(link)
        if link.is_slot_import and state.cluster is not None:
            state.cluster.slot_import_closed(link)

    def drain(self, ctx: Session) -> None:
        """Run a batch of buffered commands, unless the client must wait for its turn."""
        state, dispatcher, account = self.state, self.dispatcher, ctx.account
        count_max, duration_us_max = TURN_COMMANDS_MAX, TURN_US_MAX
        out_bytes_max = TIGHT_OUTPUT_BYTES_MAX if state.memory.is_tight else TURN_OUTPUT_BYTES_MAX
        # A busy script serves other clients, but resumes none. A slot import has its own time slices.
        if dispatcher.unit_depth or ctx.is_slot_import:
            duration_us_max = UNSLICED_US
        elif ctx.is_heavy or account.has_rate_limit:
            if self.queue.delays(ctx):
                return
            if user_limits.is_rate_limited(ctx):
                user_limits.settle_bytes(ctx)
                count_max = account.command_bucket.allowance(count_max)
                duration_us_max = account.cpu_bucket.allowance(HEAVY_US)
                out_bytes_max = account.byte_bucket.allowance(min(out_bytes_max, HEAVY_BYTES))
        out = ctx.out
        is_joined = not out
        if is_joined and not ctx.unsent_bytes and not ctx.holds:
            ctx.unanswered_flags = 0
        consumed_before = ctx.parser.consumed_bytes()
        commands_before = ctx.commands_processed
        state.current = ctx
        dispatcher.begin_batch()
        began_us = dispatcher.untimed_start_us
        out_bytes = self.run_batch(ctx, count_max, began_us + duration_us_max, out_bytes_max)
        state.current = None
        count, duration_us = ctx.commands_processed - commands_before, dispatcher.batch_end_us - began_us
        state.statistics.commands_processed += count
        account.commands += count
        account.cpu_us += duration_us
        if ctx.is_heavy or account.has_rate_limit or duration_us >= HEAVY_US or out_bytes >= HEAVY_BYTES:
            self.queue.charge(ctx, account, count, duration_us, out_bytes)
        joined_bytes_max = min(JOINED_BYTES_MAX, len(out) * JOINED_PIECE_BYTES_MAX)
        if is_joined and len(out) > BULK_PIECES and out_bytes <= joined_bytes_max:
            out.append(_take_joined(out))
        if ctx.pushes:
            ctx.release_pushes()
        if out and not ctx.is_dirty:
            state.mark_dirty(ctx)
        state.memory.note(ctx.parser.consumed_bytes() - consumed_before + out_bytes)

    def run_batch(self, ctx: Session, count_max: int, until_us: int, out_bytes_max: int) -> int:
        """Run commands until the buffer is empty, the client blocks or a limit is reached.

        Return the size of the replies, without most of their framing.
        """
        state, dispatcher, parser, out = self.state, self.dispatcher, ctx.parser, ctx.out
        count = out_bytes = 0
        latest: list[bytes] = NO_CALL
        ctx.now_ms = 0 if ctx.is_import_source else state.unix_ms()
        parser.inline_bytes_left = TURN_INLINE_BYTES_MAX
        unnoted_bytes_max = state.large_commands.reply_bytes_unnoted(parser.pending_bytes())
        try:
            while True:
                if parser.ahead_at >= parser.ahead_count and parser.read_ahead() > 1:
                    prefetch_pipeline(ctx.db, parser.ahead, parser.ahead_count)
                argv = parser.next()
                if argv is None:
                    if parser.inline_bytes_left <= 0:
                        holds.yield_turn(ctx)
                    break
                latest = argv
                reply = dispatcher.execute(ctx, argv)
                count += 1
                ctx.commands_processed += 1
                size = 0
                if ctx.replies != REPLIES_ON and not passes_reply_mode(ctx, reply):
                    pass
                elif isinstance(reply, bytes) and len(reply) <= TURN_OUTPUT_BYTES_MAX:
                    size = append_bulk(reply, out)
                elif isinstance(reply, SimpleString):
                    out.append(reply.wire)
                elif is_integer(reply):
                    out.append(encoded_integer(reply))
                else:
                    size = append_reply(ctx, reply)
                out_bytes += size
                if size > unnoted_bytes_max:
                    note_large(ctx, argv, reply, size)
                if (ctx.holds and ctx.holds & STOPPING) or ctx.closes_after_flush or ctx.is_closed:
                    break
                if out_bytes > out_bytes_max:
                    holds.yield_turn(ctx)
                    break
                if (count >= count_max or dispatcher.untimed_start_us >= until_us) and may_yield(ctx, count):
                    holds.yield_turn(ctx)
                    break
        except ProtocolError as error:
            self.close_with_error(ctx, error.text)
        except DroppedRequest:
            send_reply(ctx, reject_command(ctx, None, ErrorReply(state.memory.refusal("the request").text)))
            holds.yield_turn(ctx)
        dispatcher.end_batch(ctx, latest)
        return out_bytes

    def close_with_error(self, ctx: Session, text: bytes) -> None:
        """Send a protocol error, then close the connection."""
        error = ErrorReply(b"ERR Protocol error: " + text)
        count_error(self.state, error)
        ctx.out.append(encoded(error))
        ctx.state.close_after_flush(ctx)

    def resume(self) -> bool:
        """Resume the unblocked and interrupted sessions, and return whether there were any.

        This runs once per iteration. A session that becomes resumable here waits for the next iteration, so
        that no client starves.
        """
        state, dispatcher = self.state, self.dispatcher
        dispatcher.batch_end_us = 0
        if state.tracking.has_pending:
            tracking.flush(state)
        if dispatcher.ready_keys:
            dispatcher.serve_ready()  # a slot migration or a full sync changes keys without a command
        queue = self.queue
        if not self.has_due_sessions():
            queue.used_us = 0
            return False
        dispatcher.refresh_time()
        queue.begin_round()
        released, yielded = state.holds.sessions(RESUMING), state.holds.sessions(TURN)
        if state.search.is_congested:
            state.search.relieve()
        for ctx in state.holds.sessions(INDEXING):
            if not state.search.is_congested and holds.take_back(ctx, INDEXING):
                self.resume_session(ctx)
        for ctx in released:
            if holds.take_back(ctx, RESUMING):
                self.resume_session(ctx)
        for ctx in yielded:
            if (holds.is_turn_due(ctx) or ctx.is_closed) and holds.take_back(ctx, TURN):
                self.resume_session(ctx)
        while (chosen := queue.next_session()) is not None:
            self.resume_session(chosen)
        queue.end_round()
        return True

    def has_due_sessions(self) -> bool:
        return self.state.holds.active & DUE != 0 or len(self.queue.ready) > 0

    def resume_session(self, ctx: Session) -> None:
        """Give a released session one turn. An internal error closes only this session."""
        if holds.must_read_first(ctx):
            holds.hold(ctx, UNREAD_OUTPUT)
            return
        owner, commands = ctx.owner, ctx.commands_processed
        assert isinstance(owner, SessionOwner)
        try:
            argv = holds.take_postponed(ctx)
            if argv is not None:
                self.run_postponed(ctx, argv)
            if ctx.may_run():
                owner.run_input(ctx, b"")
            if ctx.may_run() and ctx.wait.backlog is not None:
                owner.run_input(ctx, holds.take_input(ctx))
        except Exception:
            self.state.current = None
            self.state.faults.report(f"processing input from {ctx.peer} (connection closed)")
            self.state.close(ctx)
        holds.end_turn(ctx, has_progressed=ctx.commands_processed != commands)

    def run_postponed(self, ctx: Session, argv: list[bytes]) -> None:
        state = self.state
        ctx.now_ms = 0 if ctx.is_import_source else state.unix_ms()
        state.current = ctx
        send_reply(ctx, self.dispatcher.execute(ctx, argv))
        state.current = None
        if ctx.pushes:
            ctx.release_pushes()


def may_yield(ctx: Session, count: int) -> bool:
    """Return whether to interrupt a batch that has used its time or its allowance with `count` commands."""
    return count >= TURN_COMMANDS_MAX or (ctx.parser.pending_bytes() > 0 and not is_in_transaction(ctx))


def note_large(ctx: Session, argv: list[bytes], reply: Reply, size: int) -> None:
    """Offer a command to COMMANDLOG. `size` is exact only for the replies that `append_reply` encodes."""
    if ctx.replies == REPLIES_ON and (not size or isinstance(reply, bytes)):
        size = meters.reply_bytes(ctx, reply)
    ctx.state.large_commands.note(ctx.state.unix_ms(), ctx.peer, ctx.name, argv, size)


def append_bulk(data: bytes, out: list[bytes]) -> int:
    """Append a bulk string without copying it, and return its length."""
    length = len(data)
    if length >= HEADERS:
        out.append(b"$%d\r\n" % length)
    elif out and out[-1] is CRLF:
        out[-1] = NEXT_BULK_HEADERS[length]
    else:
        out.append(BULK_HEADERS[length])
    out.append(data)
    out.append(CRLF)
    return length
