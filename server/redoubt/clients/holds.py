"""The one owner of a session's waiting state. Applies the rules of `redoubt.state.wait_reasons`.

Only this module writes `Session.holds` and `Session.wait`, and decides whether a client's socket is read.
Controllers call `hold` and `release`, `postpone` and `retry_postponed`, or `block` and `end_block`. A
released session never continues inside its controller, which may be running another client's command. It gets
the hold RESUMING, and `redoubt.dispatch.pipeline` runs it at the end of the event-loop iteration.

    running <-> held            `hold`, `release`
    either -> input ended       `input_ended`. The remaining commands still run, and may be held again.
    any -> closing              `close_after_replies`, or the last reply after the end of the input
    any -> closed               `disconnect`, CLIENT KILL or a lost connection. `closed` then frees
    everything.
"""

from __future__ import annotations

import logging
from typing import Final

from redoubt.clients.client_info import client_line
from redoubt.command_table.gates import GATE_HUNG_UP
from redoubt.interfaces import LinkOwner
from redoubt.state.clients import InputBacklog
from redoubt.state.server import REPLIES_ON, ServerState, Session, Waiter
from redoubt.state.wait_reasons import (
    ABANDONING,
    ADAPTING,
    BLOCKING,
    BUFFERING,
    GRACEFUL,
    NOT_READING,
    POSTPONING,
    REASONS,
    RESUMING,
    STOPPING,
    TURN,
    UNREAD_OUTPUT,
    Reason,
)

log = logging.getLogger("redoubt")

# The limit of `Input.BOUNDED`. More input than this is checked against the limits after each read.
BOUNDED_INPUT_BYTES: Final = 1024 * 1024
# A client with this much unsent output must read before more of its commands run.
UNSENT_BYTES_MAX: Final = 64 * 1024 * 1024
# This replaces the limit above while the memory budget is used up.
TIGHT_OUTPUT_BYTES_MAX: Final = 128 * 1024
# For `Input.ADAPTIVE`. The runtime samples a client's progress once per tick, so this is more than one tick.
NOT_READING_MS: Final = 150
# For `End.GRACE`: how long one command may wait. This covers a switchover and a stalled replica.
GRACE_MS: Final = 15_000
# A client that only sends closes right behind its commands. One that stays this long is waiting for a reply.
AWAITING_MS: Final = 100
KILLED: Final = "its connection was killed or reset"


class SessionOwner(LinkOwner):
    """An owner of sessions that can wait."""

    def run_input(self, ctx: Session, data: bytes) -> None:
        """Run the commands in the parser and in `data`, which may be empty, until the session must wait."""
        raise AssertionError


# Holds.


def hold(ctx: Session, reason: Reason) -> None:
    """Make a session wait. A running command finishes first."""
    if not ctx.holds & reason.bit:
        ctx.holds |= reason.bit
        ctx.state.holds.add(reason, ctx.session_id, ctx, ctx.state.now_ms)
        _follow_input_rule(ctx)


def release(ctx: Session, reason: Reason) -> None:
    """End a hold, if the session has it. The session continues unless another hold remains."""
    if ctx.holds & reason.bit and take_back(ctx, reason) and reason.bit & STOPPING:
        wait = ctx.wait
        if wait.postponed is not None or wait.has_all_input or ctx.input_bytes():  # most workers only wait
            hold(ctx, RESUMING)


def take_back(ctx: Session, reason: Reason) -> bool:
    """End a hold, and return whether the session may run. The caller must then run it at once."""
    if ctx.holds & reason.bit:
        if ctx.is_closed and not ctx.wait.is_dropped:
            _log_lost_commands(ctx, KILLED)
            drop_input(ctx)
        ctx.holds &= ~reason.bit
        ctx.state.holds.remove(reason, ctx.session_id, ctx.state.now_ms)
        ctx.active_ms = ctx.state.now_ms  # `timeout` counts from the end of a wait.
        _follow_input_rule(ctx)
    return ctx.may_run()


def yield_turn(ctx: Session) -> None:
    """Let other clients run, and continue after this client's replies are written."""
    ctx.wait.output_bytes_at_yield = ctx.net_output_bytes
    hold(ctx, TURN)


def is_turn_due(ctx: Session) -> bool:
    """Return whether the replies from before `yield_turn` are written. A subscriber may have newer output."""
    return not ctx.out or ctx.net_output_bytes != ctx.wait.output_bytes_at_yield


def must_read_first(ctx: Session) -> bool:
    """Return whether a client's commands should wait until it has read its replies.

    Waiting trades output for input, so it ends when the input is the larger of the two. A pipeline therefore
    never needs more than twice the memory of its replies, all of which Redis would buffer.
    """
    if ctx.unsent_bytes <= TIGHT_OUTPUT_BYTES_MAX or ctx.is_replica:
        return False
    if ctx.wait.backlog_bytes() > max(ctx.unsent_bytes, 2 * BOUNDED_INPUT_BYTES):
        return False
    half_limit = ctx.state.config.clients_limit_bytes() // 2  # maxmemory-clients would evict the client.
    return ctx.state.memory.is_tight or ctx.unsent_bytes > min(
        UNSENT_BYTES_MAX, half_limit or UNSENT_BYTES_MAX
    )


# Commands that have not run.


def postpone(ctx: Session, argv: list[bytes], reason: Reason) -> None:
    """Keep a command until `retry_postponed`. The caller returns NO_REPLY."""
    assert reason.bit & POSTPONING
    ctx.wait.postponed = argv
    ctx.wait.reason = reason
    ctx.state.blocking.postponed[ctx.session_id] = ctx
    hold(ctx, reason)


def retry_postponed(state: ServerState) -> None:
    """Retry all postponed commands, oldest first. Admission postpones them again if a cause remains."""
    for ctx in state.blocking.postponed.values():
        release(ctx, ctx.wait.reason)
    state.blocking.postponed.clear()


def take_postponed(ctx: Session) -> list[bytes] | None:
    """Remove and return the command that a released session must run first."""
    argv, ctx.wait.postponed = ctx.wait.postponed, None
    return argv


# Commands that have begun.


def block(ctx: Session, waiter: Waiter, reason: Reason) -> None:
    """Block a command until `blocking.unblock` or the waiter's deadline. The caller returns NO_REPLY."""
    assert reason.bit & BLOCKING
    assert not ctx.is_blocked, "a command waits for one thing at a time"
    assert not ctx.is_atomic, "nothing waits within EXEC, a script or the stream of our master"
    ctx.wait.waiter = waiter
    ctx.wait.reason = reason
    blocking = ctx.state.blocking
    blocking.waiting[ctx.session_id] = ctx
    if waiter.deadline_ms > 0:
        blocking.deadlines.add(waiter.deadline_ms, ctx.session_id)
    hold(ctx, reason)


def end_block(ctx: Session) -> Waiter:
    """End the wait of a blocked command and return its waiter. The caller replies, or blocks it again."""
    waiter, blocking = ctx.wait.waiter, ctx.state.blocking
    assert waiter is not None
    del blocking.waiting[ctx.session_id]
    if waiter.deadline_ms > 0:
        blocking.deadlines.remove(waiter.deadline_ms, ctx.session_id)
    ctx.wait.waiter = None
    release(ctx, ctx.wait.reason)
    waiter.forget(ctx)
    return waiter


# Input.


def keep_input(ctx: Session, data: bytes) -> None:
    """Buffer the input of a session that may not run. The parser would copy its buffer for each read."""
    if ctx.wait.backlog is None:
        ctx.wait.backlog = InputBacklog()
    ctx.wait.backlog.add(data)
    _follow_input_rule(ctx)
    if ctx.input_bytes() <= BOUNDED_INPUT_BYTES or exceeds_query_limit(ctx, ctx.input_bytes()):
        return
    if not ctx.is_paused and not ctx.state.memory.fits_growth(BOUNDED_INPUT_BYTES, ctx.session_id):
        ctx.state.statistics.query_limit_disconnections += 1
        disconnect(ctx, "its waiting commands do not fit in the memory limit. Send shorter pipelines")
    elif not must_read_first(ctx):
        release(ctx, UNREAD_OUTPUT)


def take_input(ctx: Session) -> bytes:
    """Remove and return about one read of buffered input, or nothing."""
    backlog = ctx.wait.backlog
    if backlog is None:
        return b""
    data = backlog.take()
    if not backlog.size_bytes:
        ctx.wait.backlog = None
    return data


def exceeds_query_limit(ctx: Session, size_bytes: int) -> bool:
    """Disconnect a client if this much input exceeds client-query-buffer-limit. Return whether it does."""
    if size_bytes <= ctx.state.config.client_query_buffer_limit:
        return False
    ctx.state.statistics.query_limit_disconnections += 1
    disconnect(ctx, "it has reached client-query-buffer-limit")
    return True


def hung_up(ctx: Session) -> None:
    """Note that no input follows what is buffered or still in the socket."""
    if ctx.wait.postponed is not None and ctx.replies == REPLIES_ON:
        ctx.wait.has_left_postponed = True
        if ctx.wait.awaiting_at_bytes == ctx.net_input_bytes:
            close_after_replies(ctx, "it has given up waiting for the reply, and may repeat the command")
            return
    ctx.set_own_gate(GATE_HUNG_UP, True)
    ctx.wait.ended_ms = ctx.wait.ended_ms or ctx.state.now_ms
    end_turn(ctx, has_progressed=False)


def input_ended(ctx: Session) -> None:
    """Note that all input has been received."""
    ctx.wait.has_all_input = True
    hung_up(ctx)


def end_turn(ctx: Session, has_progressed: bool) -> None:
    """Decide what follows for a session that has run as far as it may."""
    wait = ctx.wait
    if wait.backlog is not None and ctx.may_run():
        yield_turn(ctx)
    if wait.ended_ms:
        if has_progressed:
            wait.ended_ms = ctx.state.now_ms
        if ctx.holds & ABANDONING or (wait.has_all_input and not ctx.holds & STOPPING):
            close_after_replies(ctx, "it has closed its connection")


def _follow_input_rule(ctx: Session) -> None:
    holds = ctx.holds
    if not holds & STOPPING or holds & BUFFERING:
        ctx.is_paused = False
    elif holds & NOT_READING:
        ctx.is_paused = True
    elif holds & ADAPTING and ctx.state.now_ms - ctx.sent_ms > NOT_READING_MS:
        ctx.is_paused = False
    else:
        ctx.is_paused = ctx.state.memory.is_tight or ctx.input_bytes() > BOUNDED_INPUT_BYTES


def tick(state: ServerState) -> None:
    """Apply the rules that depend on the time."""
    for reason in REASONS:
        if state.holds.active & reason.bit & (GRACEFUL | ADAPTING):
            for ctx in state.holds.sessions(reason):
                _follow_input_rule(ctx)
                _observe_silence(ctx)
                if reason.bit & GRACEFUL and 0 < ctx.wait.ended_ms <= state.now_ms - GRACE_MS:
                    close_after_replies(ctx, f"it closed its connection over {GRACE_MS // 1000} seconds ago")
                elif not must_read_first(ctx):
                    release(ctx, UNREAD_OUTPUT)


def _observe_silence(ctx: Session) -> None:
    """Note that a client with a postponed command neither sends nor closes, and so waits for the reply.

    This takes two ticks, between which the socket is read. The time since the last input would also count a
    stall of this server. Further input invalidates both marks.
    """
    wait = ctx.wait
    if wait.postponed is None or wait.ended_ms or ctx.is_paused:
        wait.silent_at_bytes = -1
    elif wait.silent_at_bytes != ctx.net_input_bytes:
        wait.silent_at_bytes, wait.silent_since_ms = ctx.net_input_bytes, ctx.state.now_ms
    elif ctx.state.now_ms - wait.silent_since_ms >= AWAITING_MS:
        wait.awaiting_at_bytes = ctx.net_input_bytes


# The end of a session.


def has_unrun_commands(ctx: Session) -> bool:
    """Return whether a waiting session has input that would be lost with it."""
    return ctx.holds & STOPPING != 0 and (ctx.wait.postponed is not None or ctx.input_bytes() > 0)


def close_after_replies(ctx: Session, cause: str) -> None:
    """Send the finished replies and close. Waiting commands get no reply."""
    _log_lost_commands(ctx, cause)
    ctx.state.close_after_flush(ctx)
    _end_holds(ctx)


def disconnect(ctx: Session, cause: str) -> None:
    """Close a client that has exceeded a limit, drop its output, and log the cause."""
    if not ctx.is_closed:
        log.warning("Closing a client because %s: %s", cause, client_line(ctx).decode("latin-1"))
        ctx.state.close(ctx)
        drop_input(ctx)


def closed(ctx: Session) -> None:
    """Free a session whose connection has ended."""
    _log_lost_commands(ctx, KILLED)
    _end_holds(ctx)


def drop_input(ctx: Session) -> None:
    """Free the input of a closing session. The caller has logged the cause.

    A blocked command stays until `closed`, because a running command may be walking through its queue.
    """
    ctx.wait.postponed = None
    ctx.wait.backlog = None
    ctx.wait.is_dropped = True


def _end_holds(ctx: Session) -> None:
    ctx.wait.is_dropped = True
    if ctx.wait.waiter is not None:
        end_block(ctx).abandoned(ctx)
    drop_input(ctx)
    ctx.state.blocking.postponed.pop(ctx.session_id, None)
    ctx.state.blocking.role_deadlines_ms.pop(ctx.session_id, None)
    if ctx.holds:
        for reason in REASONS:
            if reason.bit & STOPPING:
                take_back(ctx, reason)


def _log_lost_commands(ctx: Session, cause: str) -> None:
    has_unrun = has_unrun_commands(ctx)
    if (has_unrun or ctx.is_blocked) and not ctx.wait.is_dropped:
        # Workers routinely leave in the middle of BLPOP.
        level = logging.INFO if has_unrun else logging.DEBUG
        if log.isEnabledFor(level):
            reasons = ", ".join([reason.name for reason in REASONS if ctx.holds & reason.bit])
            line = client_line(ctx).decode("latin-1")
            log.log(
                level, "Dropping the commands of a waiting client (%s) because %s: %s", reasons, cause, line
            )
