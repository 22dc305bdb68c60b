"""The audit log: one JSON line for each login, failed login, denial and administrative command.

`redoubt.clients.authentication` and `permissions` report logins and denials. Administrative commands report
themselves through a wrapper around their handlers, which is installed when the log is first enabled. The
dispatcher therefore has no check for the log, and other commands cost the same whether it is on or off.

A record's `seq` increases by one, so a reader sees where records were dropped.
"""

from __future__ import annotations

import json
from functools import partial
from typing import TYPE_CHECKING, Final

from redoubt.access.audit_arguments import ADMINISTRATION, event_of, safe_arguments
from redoubt.command_table.declare import Row, all_rows
from redoubt.resp.replies import NO_REPLY, CommandError, ErrorReply, Reply

if TYPE_CHECKING:
    from redoubt.state.server import ServerState, Session

LOGIN: Final = "login"
FAILED_LOGIN: Final = "failed-login"
DENIAL: Final = "denial"

# Longer client text is truncated. Escaping can make it six times as long.
TEXT_BYTES_MAX: Final = 256

# The names of the commands that have the wrapper. All nodes of a process share the command table.
_WRAPPED: Final[set[str]] = set()


def follow_config(state: ServerState) -> None:
    """Start recording administrative commands as soon as `audit-log` is enabled."""
    _wrap_handlers(state)
    state.config.on_change("audit-log", partial(_wrap_handlers, state))


def record_login(ctx: Session, method: str) -> None:
    """Record that the session has become its current user."""
    if _is_recorded(ctx.state, LOGIN):
        _record(ctx, LOGIN, ctx.user.name, {"method": method})


def record_failed_login(ctx: Session, method: str, name: bytes, reason: str) -> None:
    """Record a refused user name, or the refused name in a certificate."""
    if not _is_recorded(ctx.state, FAILED_LOGIN):
        return
    details: dict[str, object] = {"method": method, "reason": reason}
    if method == "certificate":
        details["certificate"] = _text(name)
        _record(ctx, FAILED_LOGIN, None, details)
    else:
        # A client that swaps its arguments sends the password as an unknown user name.
        _record(ctx, FAILED_LOGIN, name if name in ctx.state.users.by_name else None, details)


def record_refused_password(ctx: Session, name: bytes) -> None:
    """Record why a password failed. The client gets the same error for each reason."""
    user = ctx.state.users.by_name.get(name)
    reason = "unknown-user" if user is None else "wrong-password" if user.is_enabled else "disabled-user"
    record_failed_login(ctx, "password", name, reason)


def record_denial(ctx: Session, row: Row | None, reason: bytes, subject: bytes) -> None:
    """Record a refused command. `subject` is the command, key, channel or database."""
    if _is_recorded(ctx.state, DENIAL):
        command = None if row is None else row.name
        details: dict[str, object] = {"command": command, "reason": _text(reason), "object": _text(subject)}
        _record(ctx, DENIAL, ctx.user.name if ctx.is_authenticated else None, details)


def _wrap_handlers(state: ServerState) -> str:
    if state.config.audit_log:
        for row in all_rows():
            if event_of(row) and row.name not in _WRAPPED:
                _WRAPPED.add(row.name)
                row.run = _AuditedCommand(row).run
    return ""


class _AuditedCommand:
    """The handler of an administrative command, followed by its record."""

    def __init__(self, row: Row) -> None:
        self.row = row
        self.handler = row.run
        self.event = event_of(row)

    def run(self, ctx: Session, argv: list[bytes]) -> Reply:
        # The command itself can turn the log off or delete its user.
        was_recorded, user = _is_recorded(ctx.state, self.event), ctx.user.name
        result = "error"
        try:
            reply = self.handler(ctx, argv)
            if isinstance(reply, ErrorReply):
                result = _result_of(reply.text)
            else:
                result = "accepted" if reply is NO_REPLY else "ok"
            return reply
        except CommandError as error:
            result = _result_of(error.text)
            raise
        finally:
            if was_recorded or _is_recorded(ctx.state, self.event):
                self.record(ctx, user, argv, result)

    def record(self, ctx: Session, user: bytes, argv: list[bytes], result: str) -> None:
        # In a malformed call, a password can be in any position.
        words = safe_arguments(self.row, argv) if result in ("ok", "accepted") else []
        arguments = [_text(word) for word in words]
        details: dict[str, object] = {"command": self.row.name, "arguments": arguments, "result": result}
        # Any client can cause a flood of logins and denials, which must not displace these records.
        is_urgent = self.event == ADMINISTRATION and "dangerous" in self.row.categories
        _record(ctx, self.event, user, details, is_urgent)


def _result_of(error: bytes) -> str:
    """Classify an error. Its text is never recorded, because the text can quote arguments."""
    return "denied" if error.startswith(b"NOPERM ") else "error"


def _is_recorded(state: ServerState, event: str) -> bool:
    return state.config.audit_log and event in state.config.audit_log_events


def _record(
    ctx: Session, event: str, user: bytes | None, details: dict[str, object], is_urgent: bool = False
) -> None:
    state = ctx.state
    client = state.current if ctx.is_script_session else ctx
    if client is None or client.is_master_link:
        return  # The master, or an earlier process, has recorded the command.
    sink = state.audit
    sink.records += 1
    fields: dict[str, object] = {
        "audit": event,
        "time_ms": state.unix_ms(),
        "seq": sink.records,
        "user": None if user is None else _text(user),
        "address": client.peer,
        "client_id": client.session_id,
        "db": ctx.database,
    }
    fields.update(details)
    # The line is ASCII, so no character of a client can end the line or control a terminal.
    line = json.dumps(fields, separators=(",", ":"))
    sink.write(line.encode() + b"\n", is_urgent)


def _text(word: bytes) -> str:
    text = word[:TEXT_BYTES_MAX].decode("utf-8", "backslashreplace")
    return text + "..." if len(word) > TEXT_BYTES_MAX else text
