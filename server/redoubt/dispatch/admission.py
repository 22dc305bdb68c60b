"""Decides whether a command may run now, by checking the conditions behind the gates.

The dispatcher calls `admit` only if `row.gates & ctx.gates` is nonzero, which is rare on a standalone server.
The order of the checks and the error texts match Redis's processCommand, because a client sees only the first
error. Instead of refusing a command, admission can queue it for EXEC or postpone it
(`redoubt.clients.pauses`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.clients import audit, holds, pauses, permissions, queue_roles, redirects
from redoubt.clients.transaction import end_transaction, reject_command
from redoubt.command_table.declare import (
    ADMIN,
    BLOCKING,
    CONSUMES,
    DENYOOM,
    DRAINS,
    ENQUEUES,
    MAY_REPLICATE,
    NO_MULTI,
    POPS,
    SUBSCRIBED,
    UNQUEUED,
    WRITE,
    Row,
    flags_of,
    gates_of_flags,
    keys_of,
)
from redoubt.command_table.gates import (
    GATE_ACL,
    GATE_ASKING,
    GATE_AUTH,
    GATE_AWAITING,
    GATE_BUSY,
    GATE_CLUSTER,
    GATE_DISK,
    GATE_HELD,
    GATE_HUNG_UP,
    GATE_LOADING,
    GATE_MEMORY,
    GATE_MIN_REPLICAS,
    GATE_MULTI,
    GATE_NO_QUORUM,
    GATE_NO_TOUCH,
    GATE_OVERFULL,
    GATE_PAUSED,
    GATE_PUSHES,
    GATE_REDIRECT,
    GATE_REPLICA,
    GATE_STALE,
    GATE_SUBSCRIBER,
    GATE_SYNCHRONOUS,
    GATE_TRACKING,
)
from redoubt.dispatch.request_memory import unit_bytes
from redoubt.hooks.dataset import NEWCOMER_ROOM
from redoubt.hooks.memory import UNCHECKED_BYTES
from redoubt.resp.replies import NO_REPLY, QUEUED, CommandError, ErrorReply, Reply
from redoubt.state import wait_reasons
from redoubt.state.clients import Transaction

if TYPE_CHECKING:
    from redoubt.state.server import ServerState, Session

# These gates trigger extra work for a client, and never refuse a command.
BOOKKEEPING_GATES: Final = GATE_PUSHES | GATE_TRACKING | GATE_NO_TOUCH | GATE_SYNCHRONOUS
NOAUTH: Final = ErrorReply(b"NOAUTH Authentication required.")
NO_MULTI_ERROR: Final = ErrorReply(b"ERR Command not allowed inside a transaction")
OOM: Final = ErrorReply(b"OOM command not allowed when used memory > 'maxmemory'.")
OOM_BELOW_MAXMEMORY: Final = b" The memory limit of this server or of a replica allows only %d bytes of data."
READ_ONLY: Final = ErrorReply(b"READONLY You can't write against a read only replica.")
LOADING: Final = ErrorReply(b"LOADING Redis is loading the dataset in memory")
AWAITING: Final = ErrorReply(b"LOADING Redoubt is waiting for its role")
NO_REPLICAS: Final = ErrorReply(b"NOREPLICAS Not enough good replicas to write.")
MASTER_DOWN: Final = ErrorReply(
    b"MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'."
)
DISK: Final = ErrorReply(
    b"MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk. "
    b"Commands that may modify the data set are disabled, because this instance is configured to report "
    b"errors during writes if RDB snapshotting fails (stop-writes-on-bgsave-error option). Please check "
    b"the Redis logs for details about the RDB error."
)
HUNG_UP: Final = ErrorReply(b"UNBLOCKED the client closed its connection while the command was delayed")


LOG_ERROR: Final = b"MISCONF Errors writing to the AOF file: %s"


def admit(ctx: Session, row: Row, argv: list[bytes]) -> Reply:
    """Return None if the command may run, else its reply."""
    gates = row.gates & ctx.gates
    if gates & BOOKKEEPING_GATES:
        if gates & GATE_PUSHES and not ctx.is_atomic:
            # Inside EXEC, the pushes must keep waiting for the reply of EXEC.
            ctx.release_pushes()
        gates &= ~BOOKKEEPING_GATES
        if not gates:
            return None
    if gates == GATE_CLUSTER and ctx.state.cluster is not None:
        return ctx.state.cluster.refusal(ctx, row, argv)  # the usual case in a healthy cluster
    if gates & GATE_ASKING:
        return admit_asking(ctx, row, argv)
    transaction = ctx.transaction
    if transaction is None:
        return admit_as(ctx, row, argv, gates, row.flags)
    if row.name == "exec":
        return admit_exec(ctx, row, argv, transaction)
    if row.flags & NO_MULTI and not gates & GATE_AUTH:
        return NO_MULTI_ERROR
    flags = row.flags
    if row.find_flags is not None:
        flags = row.find_flags(ctx, row, argv)
        gates |= ctx.gates & gates_of_flags(flags)
    if not flags & UNQUEUED:
        # Queueing any command takes memory, but a transaction of deletions frees more.
        gates |= ctx.gates & GATE_MEMORY
        if not flags & DENYOOM:
            flags |= DENYOOM | DRAINS
    reply = admit_as(ctx, row, argv, gates & ~GATE_HELD, flags)
    if reply is None and not row.flags & UNQUEUED:
        return enqueue(ctx, row, argv, transaction)
    return reply


def admit_as(ctx: Session, row: Row, argv: list[bytes], gates: int, flags: int) -> Reply:
    """Check the conditions behind `gates` for a command with these flags."""
    if gates & GATE_AUTH:
        if row.name != "ping":  # A replica's handshake and health checks send PING before any login.
            audit.record_denial(ctx, row, b"unauthenticated", row.name.encode())
        return NOAUTH
    if gates & GATE_ACL:
        refusal: Reply = permissions.refusal(ctx, row, argv)
        if refusal is not None:
            return refusal
    if gates & GATE_AWAITING:
        if ctx.state.blocking.role_wait_until_ms and not flags & ADMIN:
            pauses.postpone_until_role(ctx, argv)
            return NO_REPLY
        return AWAITING
    if gates & GATE_CLUSTER:
        cluster = ctx.state.cluster
        refusal = None if cluster is None else cluster.refusal(ctx, row, argv)
        if refusal is not None:
            return refusal
    if gates & GATE_REDIRECT:
        refusal = redirects.refusal(ctx, flags)
        if refusal is not None:
            return refusal
    if gates & GATE_NO_QUORUM and not gates & GATE_LOADING and not ctx.is_atomic:
        refusal = quorum_refusal(ctx, row, argv, flags)
        if refusal is NO_REPLY:
            holds.postpone(ctx, argv, wait_reasons.QUORUM)
        if refusal is not None:
            return refusal
    refusal = write_refusal(ctx, row, argv, gates, flags)
    if refusal is READ_ONLY and ctx.state.replication.is_standby and ctx.state.sites.divert_write(ctx, argv):
        return NO_REPLY
    if refusal is not None:
        return refusal
    if gates & GATE_SUBSCRIBER and not row.flags & SUBSCRIBED:
        return subscriber_refusal(row.name.encode())
    if gates & GATE_STALE:
        return MASTER_DOWN
    if gates & GATE_LOADING:
        return LOADING
    if gates & GATE_BUSY:
        return ctx.state.scripting.busy_refusal()
    if gates & GATE_HUNG_UP and (may_block(ctx, row, argv) or is_late_pop(ctx, flags)):
        return HUNG_UP  # The command would take an element that nobody receives.
    if gates & GATE_PAUSED and is_paused(ctx, row, argv, flags):
        pauses.postpone_for_pause(ctx, argv)
        return NO_REPLY
    if gates & GATE_HELD and touches_held_keys(ctx, row, argv):
        holds.postpone(ctx, argv, wait_reasons.MIGRATION)
        return NO_REPLY
    if gates & GATE_MEMORY and ctx.state.memory.holds_writes and flags & DENYOOM and not ctx.is_atomic:
        holds.postpone(ctx, argv, wait_reasons.MEMORY)
        return NO_REPLY
    return None


def admit_exec(ctx: Session, row: Row, argv: list[bytes], transaction: Transaction) -> Reply:
    """Admit EXEC with the combined requirements and keys of all queued commands.

    A redirect ends the transaction and is returned unchanged. Any other refusal becomes EXECABORT.
    """
    gates = (row.gates | transaction.gates) & ctx.gates
    flags = row.flags | transaction.flags
    if gates & GATE_CLUSTER and not gates & (GATE_AUTH | GATE_AWAITING) and ctx.state.cluster is not None:
        reply = ctx.state.cluster.refusal_of_transaction(ctx, row, argv, transaction)
        if isinstance(reply, ErrorReply):
            end_transaction(ctx)
        if reply is not None:
            return reply
    # ACL permissions for the queued commands are checked again when each command runs.
    left = gates & ~(GATE_MULTI | GATE_CLUSTER | GATE_HELD)
    reply = admit_as(ctx, row, argv, left, flags)
    if reply is None and gates & GATE_HELD and transaction_touches_held_keys(ctx, transaction):
        holds.postpone(ctx, argv, wait_reasons.MIGRATION)
        return NO_REPLY
    if reply is None and gates & GATE_MEMORY and flags & DENYOOM:
        reply = transaction_size_refusal(ctx, transaction)
    if isinstance(reply, ErrorReply):
        row.rejected_calls += 1
        return reject_command(ctx, row, reply)
    return reply


def transaction_size_refusal(ctx: Session, transaction: Transaction) -> ErrorReply | None:
    """Refuse a transaction whose copy in the replication stream would exceed the hard limit.

    The data needs no more memory, because it takes the place of the queued commands as they run.
    """
    size_bytes = transaction.size_bytes
    if size_bytes > UNCHECKED_BYTES and ctx.state.memory.limit_bytes:
        size_bytes = sum(
            [unit_bytes(ctx, transaction.rows[at], call) for at, call in enumerate(transaction.calls)]
        )
    try:
        ctx.require_growth(size_bytes)
    except CommandError as error:
        return ErrorReply(error.text)
    return None


def enqueue(ctx: Session, row: Row, argv: list[bytes], transaction: Transaction) -> Reply:
    """Queue a command, or only pretend to if EXEC is already certain to fail."""
    if not transaction.is_broken and (ctx.watched is None or not ctx.watched.is_changed):
        transaction.queue(row, argv, flags_of(ctx, row, argv))
        if holds.exceeds_query_limit(ctx, transaction.size_bytes):
            return NO_REPLY
    return QUEUED


def admit_asking(ctx: Session, row: Row, argv: list[bytes]) -> Reply:
    """Admit one of the two commands after ASKING. The first sets `is_asking`, and the second clears it.

    The flag therefore also covers the calls of a script, and a blocked command when it is served.
    """
    ctx.set_own_gate(GATE_ASKING, False)
    ctx.cluster_mode.is_asking = not ctx.cluster_mode.is_asking
    reply = admit(ctx, row, argv) if row.gates & ctx.gates else None
    if ctx.cluster_mode.is_asking:
        ctx.set_own_gate(GATE_ASKING, True)
        if ctx.transaction is None:
            is_unfinished = reply is None and row.name == "multi"
        else:
            is_unfinished = row.name not in ("exec", "discard")
        if is_unfinished or ctx.wait.postponed is not None:
            ctx.cluster_mode.is_asking = (
                False  # the rest of the transaction, or the retry, counts as the first command
            )
    return reply


def write_refusal(ctx: Session, row: Row, argv: list[bytes], gates: int, flags: int) -> ErrorReply | None:
    """Check the conditions that stop writes: maxmemory, disk errors, min-replicas and the replica role."""
    if gates & GATE_MEMORY:
        if flags & CONSUMES:
            queue_roles.note_take(ctx)
        if flags & DENYOOM and not _has_room(ctx, row, argv, flags):
            return memory_refusal(ctx.state)
    if gates & GATE_OVERFULL:
        return ErrorReply(ctx.state.memory.refusal("the command").text)
    if gates & GATE_DISK:
        error = ctx.state.persistence.disk_refusal()
        return ErrorReply(LOG_ERROR % error.encode()) if error else DISK
    if gates & GATE_MIN_REPLICAS:
        return NO_REPLICAS
    if gates & GATE_REPLICA:
        return READ_ONLY
    return None


def _has_room(ctx: Session, row: Row, argv: list[bytes], flags: int) -> bool:
    if flags & ENQUEUES:
        note_queue(ctx, row, argv)
    is_full = not ctx.state.maintenance.has_room()
    has_room = not is_full or may_drain(ctx, ctx, row, argv, flags)
    if flags & ENQUEUES:
        queue_roles.count_push(ctx, is_full, not has_room)
        queue_roles.note_push(ctx, not has_room)
    return has_room


def note_queue(ctx: Session, row: Row, argv: list[bytes]) -> None:
    """Note that the server has a queue, if this push of a client or a script extends one."""
    maintenance = ctx.state.maintenance
    if not maintenance.has_producers:
        maintenance.has_producers = _extends_queue(ctx, row, argv)


def may_drain(client: Session, ctx: Session, row: Row, argv: list[bytes], flags: int) -> bool:
    """Return whether a write may run although the dataset is full, because a worker may need it.

    All writes of a known worker have one limit. Otherwise some could take the room in which others put a job
    back. `ctx` runs the write, and differs from `client` in a script.
    """
    maintenance = ctx.state.maintenance
    if flags & DRAINS:
        return maintenance.has_room_to_drain()
    if not maintenance.has_producers:
        return False
    divisor = queue_roles.room_divisor(client)
    if divisor == NEWCOMER_ROOM and _extends_queue(ctx, row, argv):
        return False
    return maintenance.has_room_for_workers(divisor)


def _extends_queue(ctx: Session, row: Row, argv: list[bytes]) -> bool:
    """A new worker also pushes its replies, but to new keys."""
    return row.flags & ENQUEUES != 0 and ctx.db.get(argv[1]) is not None


def memory_refusal(state: ServerState) -> ErrorReply:
    """Return the error for a write to a full dataset. Clients match on its beginning, which is Redis's."""
    limit = state.memory.dataset_limit_bytes
    if not limit or 0 < state.config.dataset_bytes_max() <= limit:
        return OOM
    state.statistics.limit_refusals += 1
    return ErrorReply(OOM.text + OOM_BELOW_MAXMEMORY % limit)


def quorum_refusal(ctx: Session, row: Row, argv: list[bytes], flags: int) -> Reply:
    """Return None if a synchronous master can finish this command, NO_REPLY to wait, or else the error."""
    if row.find_flags is not None:
        flags = row.find_flags(ctx, row, argv)
    return ctx.state.replication.synchronous.refusal(flags & (WRITE | MAY_REPLICATE) != 0)


def subscriber_refusal(name: bytes) -> ErrorReply:
    """Return the error for a command that a RESP2 subscriber may not run."""
    return ErrorReply(
        b"ERR Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed "
        b"in this context" % name
    )


def may_block(ctx: Session, row: Row, argv: list[bytes]) -> bool:
    """Return whether this call of a blocking write would wait for an element if there were none."""
    if not row.flags & BLOCKING or ctx.transaction is not None or ctx.is_atomic:
        return False
    if row.name != "xreadgroup":
        return True
    return b"BLOCK" in [word.upper() for word in argv[1 : len(argv) - 2 * len(keys_of(row, argv) or [])]]


def is_late_pop(ctx: Session, flags: int) -> bool:
    """Return whether a pop belongs to a client that left during a postponement. EXEC counts as a whole."""
    return flags & (POPS | BLOCKING) != 0 and ctx.wait.has_left_postponed and not ctx.is_atomic


def is_paused(ctx: Session, row: Row, argv: list[bytes], flags: int) -> bool:
    """Return whether an active pause holds this command. For EXEC, `flags` covers all queued commands."""
    if ctx.is_replica:
        return False  # a pause can be waiting for this replica's acknowledgments
    if row.find_flags is not None:
        flags = row.find_flags(ctx, row, argv)
    return bool(flags & (WRITE | MAY_REPLICATE)) or pauses.are_reads_paused(ctx.state)


def touches_held_keys(ctx: Session, row: Row, argv: list[bytes]) -> bool:
    """Return whether a write touches a key that MIGRATE is moving. A write without keys touches all keys."""
    blocking = ctx.state.blocking
    if not blocking.held_keys or not flags_of(ctx, row, argv) & (WRITE | MAY_REPLICATE):
        return False
    keys = keys_of(row, argv)
    return not keys or pauses.holds_any(ctx.state, ctx.database, keys)


def transaction_touches_held_keys(ctx: Session, transaction: Transaction) -> bool:
    """Return whether a queued write touches a key that MIGRATE is moving, following any queued SELECT."""
    blocking = ctx.state.blocking
    if not blocking.held_keys:
        return False
    database = ctx.database
    for row, argv in zip(transaction.rows, transaction.calls, strict=True):
        if row.name == "select" and argv[1].isdigit():
            database = int(argv[1])
        elif row.gates & GATE_HELD:
            keys = keys_of(row, argv)
            if not keys or pauses.holds_any(ctx.state, database, keys):
                return True
    return False
