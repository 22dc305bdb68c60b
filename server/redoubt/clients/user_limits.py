"""Assigns each session to its user's account, and enforces the connection limit of `user-limits`.

`redoubt.clients.authentication` calls this module at each login. `redoubt.dispatch.fair_queue` enforces the
rate limits. A session's traffic reaches its account in `settle_bytes`, so a user without limits pays nothing
per read or write.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from redoubt.clients import holds
from redoubt.clients.control_sessions import is_control, may_use_reserve
from redoubt.state.server import CLASS_NORMAL
from redoubt.statistics.accounts import ACCOUNTS_MAX, NO_LIMITS, Account

if TYPE_CHECKING:
    from redoubt.state.server import ServerState, Session

# Client libraries recognize the beginning of this text, which is the error of maxclients.
TOO_MANY: Final = b"ERR max number of clients reached for this user"
# Further closed connections with delayed commands count as open. Otherwise one user could fill `maxclients`.
HUNG_UP_MAX: Final = 128


def follow_config(state: ServerState) -> None:
    """Apply `user-limits` now and after each change."""
    _apply_limits(state)
    state.config.on_change("user-limits", partial(_apply_limits, state))


def refuses_login(ctx: Session, name: bytes) -> bool:
    """Return whether the user has no connection left. If so, the connection closes after its reply."""
    account = ctx.state.accounts.by_name.get(name)
    if account is None or account is ctx.account:
        return False
    if not 0 < account.limits.get("connections", 0) <= account.connections:
        return False
    if ctx.introduction.claims_reserve and may_use_reserve(ctx.state.users.by_name[name]):
        return False
    account.rejected_connections += 1
    ctx.state.statistics.connections_rejected += 1
    ctx.state.close_after_flush(ctx)
    return True


def refuses_connection(ctx: Session, name: bytes) -> bool:
    """Like `refuses_login`, for a login by certificate. Sends the error."""
    is_refused = refuses_login(ctx, name)
    if is_refused:
        ctx.out.append(b"-" + TOO_MANY + b"\r\n")
    return is_refused


def follow_login(ctx: Session) -> None:
    """Move a session to the account of its current user."""
    state = ctx.state
    if state.sessions.get(ctx.session_id) is not ctx:
        return
    account = _account_of(state, ctx.user.name) if ctx.is_authenticated else state.accounts.anonymous
    if is_control(ctx):
        account = state.accounts.internal
    if account is ctx.account:
        return
    # The new user pays for the commands behind the login.
    pending_bytes = min(ctx.parser.pending_bytes(), ctx.net_input_bytes - ctx.charged_input_bytes)
    ctx.charged_input_bytes += pending_bytes
    leave(ctx)
    ctx.charged_input_bytes -= pending_bytes
    ctx.account = account
    account.connections += 1
    if account.has_rate_limit and ctx is state.current and ctx.parser.pending_bytes():
        holds.yield_turn(ctx)  # The limits must apply to the rest of this pipeline.


def leave(ctx: Session) -> None:
    """Remove a session from its account."""
    settle_bytes(ctx)
    account, internal = ctx.account, ctx.state.accounts.internal
    if ctx.session_id in account.hung_up_ids:
        account.hung_up_ids.remove(ctx.session_id)
    elif account is not internal:
        account.connections -= 1
    ctx.account = internal


def note_hangup(ctx: Session) -> None:
    """Free the connection of a delayed client that has disconnected, although its commands still run."""
    account = ctx.account
    if ctx.session_id in account.hung_up_ids or not is_rate_limited(ctx):
        return
    if len(account.hung_up_ids) < HUNG_UP_MAX:
        account.hung_up_ids.add(ctx.session_id)
        account.connections -= 1


def settle_bytes(ctx: Session) -> None:
    """Charge the traffic that the session has had since the last call."""
    account = ctx.account
    input_bytes = ctx.net_input_bytes - ctx.charged_input_bytes
    output_bytes = max(ctx.net_output_bytes - ctx.charged_output_bytes, 0)  # Replies are charged early.
    ctx.charged_input_bytes += input_bytes
    ctx.charged_output_bytes += output_bytes
    account.input_bytes += input_bytes
    account.output_bytes += output_bytes
    if is_rate_limited(ctx):
        # Other clients cause the messages of a subscriber or a monitor, and a delay would not reduce them.
        receives_pushes = ctx.client_class != CLASS_NORMAL or ctx.is_monitor
        account.byte_bucket.spend(input_bytes if receives_pushes else input_bytes + output_bytes)


def is_rate_limited(ctx: Session) -> bool:
    """Return whether rate limits apply to a session. Replication and slot migration are exempt."""
    return ctx.account.has_rate_limit and not ctx.is_replica and not ctx.is_slot_import


def current_accounts(state: ServerState) -> list[Account]:
    """Return the accounts for a report, with all traffic so far."""
    for ctx in state.sessions.values():
        settle_bytes(ctx)
    _forget_deleted_users(state)
    return state.accounts.reported()


def account_if_known(state: ServerState, name: bytes) -> Account | None:
    """Return the account of a user that another node names, or None if this node lacks the user."""
    return _account_of(state, name) if name in state.users.by_name else None


def _account_of(state: ServerState, name: bytes) -> Account:
    accounts = state.accounts
    account = accounts.by_name.get(name)
    if account is not None:
        return account
    if len(accounts.by_name) >= ACCOUNTS_MAX:
        _forget_deleted_users(state)
        if len(accounts.by_name) >= ACCOUNTS_MAX:
            return accounts.others
    account = accounts.by_name[name] = Account(name)
    return account


def _forget_deleted_users(state: ServerState) -> None:
    by_name = state.accounts.by_name
    for name in [name for name in by_name if name not in state.users.by_name]:
        if not by_name[name].connections and not by_name[name].limits:
            del by_name[name]


def _apply_limits(state: ServerState) -> str:
    """Give each user with limits an account of its own, even if the user does not exist yet."""
    wanted = {
        name.encode("utf-8", "surrogateescape"): limits
        for name, limits in state.config.user_limits.items()
        if limits
    }
    for ctx in state.sessions.values():
        settle_bytes(ctx)  # Earlier traffic must not count against a new limit.
    by_name = state.accounts.by_name
    for name in wanted:
        if name not in by_name:
            by_name[name] = Account(name)
    for name, account in by_name.items():
        account.set_limits(wanted.get(name, NO_LIMITS))
    for ctx in state.sessions.values():
        if ctx.account is state.accounts.others and ctx.user.name in wanted:
            follow_login(ctx)
    return ""
