"""Enforces the ACL permissions of a session's user, and records denials for ACL LOG and INFO.

`redoubt.access.check` makes the decision. This module adds the session's context.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.access.check import DENIED_AUTH, DENIED_COMMAND, DENIED_DATABASE, DENIED_KEY, Refusal, denial
from redoubt.access.databases import database_in
from redoubt.access.log import REASONS
from redoubt.clients import audit
from redoubt.clients.client_info import client_line
from redoubt.command_table.gates import GATE_MULTI
from redoubt.resp.replies import ErrorReply

if TYPE_CHECKING:
    from redoubt.command_table.declare import Row
    from redoubt.state.clients import Transaction
    from redoubt.state.server import Session

# The values of the `context` field in ACL LOG.
TOP_LEVEL: Final = b"toplevel"
IN_MULTI: Final = b"multi"
IN_SCRIPT: Final = b"lua"


def refusal(ctx: Session, row: Row, argv: list[bytes], context: bytes = b"") -> ErrorReply | None:
    """Return a NOPERM error and log the denial if the session's user may not make this call."""
    denied = denied_to(ctx, row, argv, context)
    return None if denied is None else ErrorReply(b"NOPERM " + denied.text(ctx.user, row, False))


def denied_to(ctx: Session, row: Row, argv: list[bytes], context: bytes = b"") -> Refusal | None:
    """Return and log the reason why the session's user may not make this call, or return None."""
    database = ctx.database if ctx.transaction is None else _queued_database(ctx, ctx.transaction, row, argv)
    denied = denial(ctx.user, row, argv, database)
    if denied is not None:
        ctx.row = row
        log_denial(ctx, denied.reason, denied.subject, context=context)
    return denied


def log_denial(
    ctx: Session, reason: int, subject: bytes, username: bytes = b"", context: bytes = b""
) -> None:
    """Count a denial and add it to the ACL log. `username` defaults to the session's user."""
    state = ctx.state
    ctx.account.denials += 1
    statistics = state.statistics
    if reason == DENIED_AUTH:
        statistics.authentications_denied += 1
    elif reason == DENIED_COMMAND:
        statistics.acl_commands_denied += 1
    elif reason == DENIED_KEY:
        statistics.acl_keys_denied += 1
    elif reason == DENIED_DATABASE:
        statistics.acl_databases_denied += 1
    else:
        statistics.acl_channels_denied += 1
    attempted, username = username, username or ctx.user.name
    context = context or (IN_MULTI if ctx.own_gates & GATE_MULTI else TOP_LEVEL)
    state.users.log.add(reason, context, subject, username, state.unix_ms(), client_line(ctx))
    if reason == DENIED_AUTH:
        audit.record_refused_password(ctx, attempted)
    else:
        audit.record_denial(ctx, ctx.row, REASONS[reason], subject)


def _queued_database(ctx: Session, transaction: Transaction, row: Row, argv: list[bytes]) -> int:
    """Return the database in which EXEC will run this call. EXEC checks the call again."""
    if not transaction.rows:
        ctx.queued_database = ctx.database
    if row.name == "select" and 0 <= database_in(argv[1]) < len(ctx.state.keyspaces):
        ctx.queued_database = database_in(argv[1])
    return ctx.queued_database
