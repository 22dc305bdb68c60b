"""Transaction commands: MULTI, EXEC, DISCARD, WATCH and UNWATCH.

`redoubt.dispatch.admission` checks each command when it is queued, and checks EXEC for the whole queue. EXEC
therefore repeats only two checks per command: ACL permissions, and whether the server is still a master.

All changes propagate as one unit, which replicas apply atomically. Clients that are blocked on keys are
served afterwards. If a queued command writes a file, EXEC replies when the file is durable
(`redoubt.clients.deferred_replies`). `redoubt.dispatch.atomic_unit` has the rules for the hard memory limit.

Reference: "Transactions" in the Redis documentation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.access.check import DENIED_CHANNEL, DENIED_COMMAND, DENIED_DATABASE, DENIED_KEY
from redoubt.clients import holds, permissions, tracking, watches
from redoubt.clients.deferred_replies import ExecReplies
from redoubt.clients.permissions import IN_MULTI
from redoubt.clients.replies import count_error
from redoubt.clients.transaction import aborted, end_transaction
from redoubt.command_table.declare import (
    ADMIN,
    ALLOW_BUSY,
    FAST,
    LOADING,
    MAY_REPLICATE,
    NOSCRIPT,
    RO,
    SKIP_MONITOR,
    SKIP_SLOWLOG,
    STALE,
    TRANSACTIONS,
    UNQUEUED,
    WRITE,
    Row,
    command,
)
from redoubt.command_table.gates import GATE_ACL, GATE_MEMORY, GATE_MULTI, GATE_REPLICA, GATE_TRACKING
from redoubt.command_table.memory_use import Memory
from redoubt.commands.reply_size import REPLY_BYTES_UNCHECKED, check_repetition, size_of
from redoubt.dispatch import atomic_unit
from redoubt.dispatch.admission import READ_ONLY
from redoubt.hooks.memory import UNCHECKED_BYTES
from redoubt.resp.encoder import encode_items
from redoubt.resp.replies import NO_REPLY, NULL_ARRAY, OK, CommandError, ErrorReply, Pieces, Reply
from redoubt.state import wait_reasons
from redoubt.state.clients import Transaction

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
MAY_WRITE: Final = WRITE | MAY_REPLICATE
FINISHED_CALL: Final[list[bytes]] = []
CONTROL_FLAGS: Final = NOSCRIPT | LOADING | STALE | ALLOW_BUSY | UNQUEUED


@command(
    "MULTI",
    group=TRANSACTIONS,
    flags=CONTROL_FLAGS | FAST,
    memory=Memory.BOUNDED,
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
    memory=Memory.BOUNDED,
    since="1.2.0",
    complexity="The sum of the queued commands",
    summary="Run the queued commands atomically, unless a watched key has changed.",
)
def execute(ctx: Session, argv: list[bytes]) -> Reply:
    transaction = ctx.transaction
    if transaction is None:
        return NO_EXEC
    runs_script = transaction.flags & SKIP_MONITOR != 0
    is_full = runs_script and ctx.gates & GATE_MEMORY != 0 and not ctx.state.maintenance.has_room()
    has_changed = watches.has_changed(ctx)
    end_transaction(ctx)
    if transaction.is_broken:
        return BROKEN
    if has_changed:
        return NULL_ARRAY
    dispatcher, unit = ctx.state.dispatcher, ctx.state.memory.unit
    exec_replies, own_row = ExecReplies(), ctx.row
    last_call = transaction.calls[-1] if transaction.calls else None
    dispatcher.begin_unit()
    unit.began_full = is_full
    ctx.is_atomic = True
    ctx.state.blocking.exec_replies = exec_replies
    if transaction.flags & ADMIN:
        exec_replies.writes_left = len([row for row in transaction.rows if row.flags & MAY_WRITE])
    try:
        _run_queued(ctx, transaction, exec_replies)
        _end_writes(exec_replies)
        if unit.failure is not None and not unit.has_written:
            return aborted(unit.failure)
    finally:
        ctx.is_atomic = False
        ctx.state.blocking.exec_replies = None
        dispatcher.end_unit()
    dispatcher.last_queued = last_call
    ctx.state.statistics.commands_processed += len(transaction.rows)
    if exec_replies.missing:
        holds.block(ctx, exec_replies, wait_reasons.RESULT)
        return NO_REPLY
    ctx.row = own_row  # An error must not replace this reply, even if the last queued command was a read.
    return exec_replies.replies


def _run_queued(ctx: Session, transaction: Transaction, exec_replies: ExecReplies) -> None:
    """Run and free the queued commands. Their replies are encoded in portions, like any long reply."""
    state, replies = ctx.state, exec_replies.replies
    size, size_max = 0, REPLY_BYTES_UNCHECKED
    encoded_count = encoded_size = 0
    for index, row in enumerate(transaction.rows):
        reply = _run_one(ctx, row, transaction.calls[index])
        transaction.calls[index] = FINISHED_CALL
        if exec_replies.writes_left and row.flags & MAY_WRITE:
            exec_replies.writes_left -= 1
            if not exec_replies.writes_left:
                _end_writes(exec_replies)
        if state.memory.unit.failure is not None:
            replies.extend([_shared(state.memory.unit.failure)] * (len(transaction.rows) - index))
            count_error(state, state.memory.unit.failure)
            return
        if reply is NO_REPLY:
            continue
        size += size_of(reply)
        if size > size_max:
            try:
                size_max = check_repetition(ctx, size)
            except CommandError as error:
                size -= size_of(reply)
                reply = ErrorReply(error.text)
        if isinstance(reply, ErrorReply):
            count_error(state, reply)
        replies.append(reply)
        if size - encoded_size > REPLY_BYTES_UNCHECKED:
            if not exec_replies.missing:
                _encode_from(replies, encoded_count, ctx.resp)
            encoded_count, encoded_size = len(replies), size
            if index + 1 < len(transaction.rows) and ctx.is_refusable():
                atomic_unit.require_reply(state, 2 * UNCHECKED_BYTES)


def _end_writes(exec_replies: ExecReplies) -> None:
    action, exec_replies.after_writes = exec_replies.after_writes, None
    if action is not None:
        action()


def _run_one(ctx: Session, row: Row, argv: list[bytes]) -> Reply:
    is_limited = ctx.state.memory.limit_bytes != 0
    refusal = _refusal(ctx, row, argv)
    if refusal is None and is_limited:
        refusal = atomic_unit.before_command(ctx, row, argv)
    if refusal is not None:
        return refusal
    reply = ctx.state.dispatcher.call_admitted(ctx, row, argv)
    return atomic_unit.after_command(ctx, row, reply) if is_limited else reply


def _shared(error: ErrorReply) -> Pieces:
    """Encode an error once, for any number of commands that did not run."""
    pieces: list[bytes] = []
    return Pieces(pieces, encode_items([error], 2, pieces))


def _encode_from(replies: list[Reply], first: int, resp: int) -> None:
    """Encode the latest replies into the place of the first. NO_REPLY keeps the length, and has no bytes."""
    pieces: list[bytes] = []
    portion = replies[first:]
    for index in range(first, len(replies)):
        replies[index] = NO_REPLY
    replies[first] = Pieces(pieces, encode_items(portion, resp, pieces))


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
    memory=Memory.BOUNDED,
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
    memory=Memory.ACCUMULATES,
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
    memory=Memory.BOUNDED,
    since="2.2.0",
    complexity="O(1)",
    summary="Stop watching all keys.",
)
def unwatch(ctx: Session, argv: list[bytes]) -> Reply:
    watches.unwatch_all(ctx)
    return OK
