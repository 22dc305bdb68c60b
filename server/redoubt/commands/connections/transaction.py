"""Transaction commands: MULTI, EXEC, DISCARD, WATCH and UNWATCH.

`redoubt.dispatch.admission` checks each command when it is queued, and checks EXEC for the whole queue. EXEC
therefore repeats only two checks per command: ACL permissions, and whether the server is still a master.

All changes propagate as one unit, which replicas apply atomically. Clients that are blocked on keys are
served afterwards. If a queued command writes a file, EXEC replies when the file is durable
(`redoubt.clients.deferred_replies`).

Reference: "Transactions" in the Redis documentation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.access.check import DENIED_CHANNEL, DENIED_COMMAND, DENIED_DATABASE, DENIED_KEY
from redoubt.clients import blocking, permissions, tracking, watches
from redoubt.clients.permissions import IN_MULTI
from redoubt.clients.replies import count_error
from redoubt.clients.transaction import end_transaction
from redoubt.command_table.declare import (
    ALLOW_BUSY,
    FAST,
    LOADING,
    NOSCRIPT,
    READONLY,
    RO,
    SKIP_SLOWLOG,
    STALE,
    TRANSACTIONS,
    UNQUEUED,
    Row,
    command,
)
from redoubt.command_table.gates import GATE_ACL, GATE_MULTI, GATE_REPLICA, GATE_TRACKING
from redoubt.commands.reply_size import REPLY_BYTES_UNCHECKED, check_reply_size, size_of
from redoubt.dispatch.admission import READ_ONLY
from redoubt.hooks.memory import NoRoom
from redoubt.resp.replies import NO_REPLY, NULL_ARRAY, OK, CommandError, ErrorReply, Reply
from redoubt.state.clients import Transaction
from redoubt.state.server import ExecReplies

if TYPE_CHECKING:
    from redoubt.state.server import Session

NESTED: Final = ErrorReply(b"ERR MULTI calls can not be nested")
WATCH_INSIDE: Final = ErrorReply(b"ERR WATCH inside MULTI is not allowed")
NO_EXEC: Final = ErrorReply(b"ERR EXEC without MULTI")
NO_DISCARD: Final = ErrorReply(b"ERR DISCARD without MULTI")
BROKEN: Final = ErrorReply(b"EXECABORT Transaction discarded because of previous errors.")
DENIALS: Final = {
    DENIED_COMMAND: b"no permission to execute the command or subcommand",
    DENIED_DATABASE: b"no permission to access the database",
    DENIED_KEY: b"no permission to touch the specified keys",
    DENIED_CHANNEL: b"no permission to access one of the channels used as arguments to the command",
}
CONTROL_FLAGS: Final = NOSCRIPT | LOADING | STALE | ALLOW_BUSY | UNQUEUED


@command(
    "MULTI",
    group=TRANSACTIONS,
    flags=CONTROL_FLAGS | FAST,
    since="1.2.0",
    complexity="O(1)",
    summary="Begin a transaction. The following commands are queued until EXEC.",
)
def multi(ctx: Session, argv: list[bytes]) -> Reply:
    if ctx.transaction is not None:
        return NESTED
    ctx.transaction = Transaction()
    ctx.set_own_gate(GATE_MULTI, True)
    return OK


@command(
    "EXEC",
    group=TRANSACTIONS,
    flags=NOSCRIPT | LOADING | STALE | UNQUEUED | SKIP_SLOWLOG,
    since="1.2.0",
    complexity="The sum of the queued commands",
    summary="Run the queued commands atomically, unless a watched key has changed.",
)
def execute(ctx: Session, argv: list[bytes]) -> Reply:
    transaction = ctx.transaction
    if transaction is None:
        return NO_EXEC
    has_changed = watches.has_changed(ctx)
    end_transaction(ctx)
    if transaction.is_broken:
        return BROKEN
    if has_changed:
        return NULL_ARRAY
    dispatcher = ctx.state.dispatcher
    exec_replies = ExecReplies()
    size, size_max = 0, REPLY_BYTES_UNCHECKED
    is_reply_lost = False
    dispatcher.begin_unit()
    ctx.is_atomic = True
    ctx.state.blocking.exec_replies = exec_replies
    try:
        for index, row in enumerate(transaction.rows):
            call = transaction.calls[index]
            refusal = _refusal(ctx, row, call)
            reply = dispatcher.call_admitted(ctx, row, call) if refusal is None else refusal
            size += size_of(reply)
            if size > size_max and reply is not NO_REPLY:
                try:
                    size_max = check_reply_size(ctx, size)
                except CommandError as error:
                    size -= size_of(reply)
                    reply = ErrorReply(error.text)
                    is_reply_lost |= isinstance(error, NoRoom) and not row.flags & READONLY
            if isinstance(reply, ErrorReply):
                count_error(ctx.state, reply)
            if reply is not NO_REPLY:
                exec_replies.replies.append(reply)
    finally:
        ctx.is_atomic = False
        ctx.state.blocking.exec_replies = None
        dispatcher.end_unit()
    if transaction.calls:
        dispatcher.last_queued = transaction.calls[-1]
    ctx.state.statistics.commands_processed += len(transaction.rows)
    if is_reply_lost:  # An OOM error would say that a write has changed nothing.
        ctx.state.statistics.output_limit_disconnections += 1
        ctx.state.close(ctx)
    if exec_replies.missing:
        blocking.block(ctx, exec_replies)
        return NO_REPLY
    return exec_replies.replies


def _refusal(ctx: Session, row: Row, argv: list[bytes]) -> ErrorReply | None:
    """Repeat the checks whose result may have changed since the command was queued, and track reads."""
    gates = row.gates & ctx.gates
    if gates & GATE_ACL:
        denied = permissions.denied_to(ctx, row, argv, IN_MULTI)
        if denied is not None:
            row.rejected_calls += 1
            return ErrorReply(
                b"NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC "
                b"call. This command is no longer allowed for the following reason: " + DENIALS[denied.reason]
            )
    if gates & GATE_REPLICA:
        return READ_ONLY
    if gates & GATE_TRACKING:
        tracking.record_reads(ctx, row, argv)
    return None


@command(
    "DISCARD",
    group=TRANSACTIONS,
    flags=CONTROL_FLAGS | FAST,
    since="2.0.0",
    complexity="O(N) for N queued commands",
    summary="Cancel the transaction and unwatch all keys.",
)
def discard(ctx: Session, argv: list[bytes]) -> Reply:
    if ctx.transaction is None:
        return NO_DISCARD
    end_transaction(ctx)
    return OK


@command(
    "WATCH",
    "key [key ...]",
    group=TRANSACTIONS,
    flags=CONTROL_FLAGS | FAST,
    key_flags=RO,
    since="2.2.0",
    complexity="O(1) for each key",
    summary="Watch keys, so that the next EXEC aborts if any of the keys changes.",
)
def watch(ctx: Session, argv: list[bytes]) -> Reply:
    if ctx.transaction is not None:
        return WATCH_INSIDE
    for index in range(1, len(argv)):
        watches.watch(ctx, argv[index])
    return OK


@command(
    "UNWATCH",
    group=TRANSACTIONS,
    flags=NOSCRIPT | LOADING | STALE | ALLOW_BUSY | FAST,
    since="2.2.0",
    complexity="O(1)",
    summary="Stop watching all keys.",
)
def unwatch(ctx: Session, argv: list[bytes]) -> Reply:
    watches.unwatch_all(ctx)
    return OK
