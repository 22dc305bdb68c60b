"""Logs sessions in and out, and keeps their ACL gates up to date.

A connection starts as the `default` user. `GATE_AUTH` is set while a session has not logged in and `default`
needs a password. `GATE_ACL` is set while the session's user has any restriction. The gates change only when a
login or a user changes, so a server without ACL rules pays nothing per command.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redoubt.access.check import DENIED_AUTH
from redoubt.clients import audit, user_limits
from redoubt.clients.permissions import log_denial
from redoubt.command_table.gates import GATE_ACL, GATE_AUTH
from redoubt.resp.replies import CommandError

if TYPE_CHECKING:
    from redoubt.access.user import User
    from redoubt.state.server import Session


def reset_login(ctx: Session) -> None:
    """Put a session into the state of a new connection, with the `default` user."""
    ctx.user = ctx.state.users.default
    ctx.is_authenticated = False
    update_gates(ctx)


def log_in(ctx: Session, name: bytes, password: bytes, command: bytes) -> bool:
    """Log in with a password. On failure, record `command` in the ACL log and return False.

    Raise CommandError if the user has reached its connection limit.
    """
    user = ctx.state.users.by_name.get(name)
    if user is None or not user.accepts(password):
        log_denial(ctx, DENIED_AUTH, command, name)
        return False
    if user_limits.refuses_login(ctx, name):
        audit.record_failed_login(ctx, "password", name, "connection-limit")
        raise CommandError(user_limits.TOO_MANY)
    _log_in_as(ctx, user)
    audit.record_login(ctx, "password")
    return True


def log_in_by_certificate(ctx: Session, names: list[bytes], uris: list[bytes]) -> None:
    """Log in as the user with a `cert=` rule for one of the URIs, or as the first enabled user in `names`.

    If nothing matches, the client stays `default` and can use AUTH, as in Valkey 9. That also applies if the
    URIs match several enabled users, so that a rule can never capture the clients of another user.
    """
    holders = ctx.state.users.certificate_holders() if uris else []
    owners = [user for user in holders if any(uri in user.certificates for uri in uris)]
    by_name = ctx.state.users.by_name
    matches = owners or [by_name[name] for name in names if name in by_name]
    enabled = [user for user in matches if user.is_enabled]
    if len(enabled) == 1 or (enabled and not owners):
        user = enabled[0]
        if user_limits.refuses_connection(ctx, user.name):
            audit.record_failed_login(
                ctx, "certificate", uris[0] if owners else user.name, "connection-limit"
            )
        else:
            _log_in_as(ctx, user)
            audit.record_login(ctx, "certificate")
    elif names or holders:
        reason = "several-users" if enabled else "disabled-user" if matches else "unknown-user"
        ctx.state.statistics.acl_certificates_denied += 1
        audit.record_failed_login(ctx, "certificate", (names or uris)[0], reason)


def update_gates(ctx: Session) -> None:
    """Recompute the session's authentication and ACL gates."""
    # A session that was accepted without a password stays authenticated when a password is set later.
    ctx.is_authenticated = ctx.is_authenticated or not ctx.state.users.needs_login()
    needs_login = not ctx.is_authenticated
    ctx.set_own_gate(GATE_AUTH, needs_login)
    ctx.set_own_gate(GATE_ACL, ctx.user.is_restricted())
    ctx.parser.is_unauthenticated = needs_login
    user_limits.follow_login(ctx)


def _log_in_as(ctx: Session, user: User) -> None:
    ctx.user = user
    ctx.is_authenticated = True
    update_gates(ctx)
