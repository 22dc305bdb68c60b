"""Answers blocked commands, and times them out.

A handler that cannot reply yet calls `redoubt.clients.holds.block` with a `Waiter` and returns NO_REPLY.
Other code later calls `unblock` with the reply. `redoubt.clients.key_waits` builds on this module.
"""

from __future__ import annotations

from typing import Final

from redoubt.clients import holds
from redoubt.clients.replies import send_reply
from redoubt.command_table.gates import GATE_SYNCHRONOUS
from redoubt.hooks.synchronous import AWAITS_ALL
from redoubt.resp.replies import NO_REPLY, ErrorReply, Reply
from redoubt.state.server import ServerState, Session, Waiter

ROLE_CHANGED: Final = ErrorReply(
    b"UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)"
)


def unblock(ctx: Session, reply: Reply) -> None:
    """Reply to the blocked command, and run any further input at the end of this iteration."""
    waiter = holds.end_block(ctx)
    if waiter.slow_argv is not None and ctx.row is not None:
        ctx.state.dispatcher.record_slow(ctx, ctx.row, waiter.slow_argv, waiter.slow_us)
    answer(ctx, reply)


def answer(ctx: Session, reply: Reply) -> None:
    """Send the reply of a command whose wait has ended."""
    if isinstance(reply, ErrorReply) and ctx.row is not None:
        ctx.row.failed_calls += 1
    elif ctx.gates & GATE_SYNCHRONOUS and ctx.row is not None and ctx.row.gates & GATE_SYNCHRONOUS:
        ctx.awaits = AWAITS_ALL
    send_reply(ctx, reply)


def expire(ctx: Session, waiter: Waiter) -> None:
    """End a wait as its deadline does."""
    reply = waiter.timed_out(ctx)
    if reply is NO_REPLY:
        holds.close_after_replies(ctx, "the wait has timed out")
    else:
        unblock(ctx, reply)


def unblock_after_demotion(ctx: Session) -> None:
    """Unblock a client with an error and disconnect it, so that it looks for the new master."""
    unblock(ctx, ROLE_CHANGED)
    holds.close_after_replies(ctx, "this server has become a replica")


def time_out(state: ServerState, now_ms: int) -> None:
    """Reply to the blocked commands whose deadline has passed."""
    blocking = state.blocking
    for session_id in blocking.deadlines.take_due(now_ms):
        ctx = blocking.waiting.get(session_id)
        if ctx is not None and ctx.wait.waiter is not None:
            expire(ctx, ctx.wait.waiter)
