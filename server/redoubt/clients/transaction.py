"""Ends or aborts a client's MULTI transaction.

`redoubt.dispatch.admission` queues the commands, and the EXEC handler runs them.
Source: the Redis documentation of transactions.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.clients import watches
from redoubt.command_table.gates import GATE_MULTI
from redoubt.resp.replies import ErrorReply

if TYPE_CHECKING:
    from redoubt.command_table.declare import Row
    from redoubt.state.server import Session


def end_transaction(ctx: Session) -> None:
    """Discard the queued commands and unwatch all keys."""
    if ctx.transaction is not None:
        ctx.transaction = None
        ctx.set_own_gate(GATE_MULTI, False)
    watches.unwatch_all(ctx)


def reject_command(ctx: Session, row: Row | None, error: ErrorReply) -> ErrorReply:
    """Return the reply for a rejected command, and mark an open transaction as broken.

    A rejected EXEC ends the transaction with EXECABORT. `row` is None for an unknown command.
    """
    transaction = ctx.transaction
    if row is not None and row.name == "exec":
        end_transaction(ctx)
        return aborted(error)
    if transaction is not None:
        transaction.is_broken = True
    return error


def aborted(error: ErrorReply) -> ErrorReply:
    """Return the reply of an EXEC that has changed nothing because of an error."""
    return ErrorReply(b"EXECABORT Transaction discarded because of: " + error.text.removeprefix(b"ERR "))
