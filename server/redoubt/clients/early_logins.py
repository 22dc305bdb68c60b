"""Early logins: credentials that a managed server does not accept yet, because it has just started.

A restarted container reads its users and passwords from a mounted file that can be a minute old. The operator
sends the current ones, usually within a second. Until then a rejected login may well be correct. Most client
libraries pass any error at login to the application, including LOADING, but they retry after a lost
connection. So the server delays its reply until it accepts the credentials, and closes the connection if that
takes too long. A wrong password never gets access, and each attempt is recorded in ACL LOG.

A client that tries several credentials in turn must not wait, least of all the operator, which delivers the
current passwords. Such a client sends REDOUBT NOWAIT first and gets LOADING immediately. Older operators time
out instead and repeat the same AUTH, so an abandoned AUTH is not delayed again.

AUTH and HELLO call `reject`. `redoubt.clients.users` calls `retry` when a user has changed.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redoubt.access.user import digest
from redoubt.clients import blocking, holds
from redoubt.resp.replies import NO_REPLY, CommandError, ErrorReply, Reply
from redoubt.state import wait_reasons
from redoubt.state.server import Waiter

if TYPE_CHECKING:
    from redoubt.command_table.declare import Row
    from redoubt.state.server import ServerState, Session

WRONG_PASSWORD: Final = ErrorReply(b"WRONGPASS invalid username-password pair or user is disabled.")
STARTED_JUST_NOW: Final = ErrorReply(
    b"LOADING Redoubt has just started and may not have the current password yet, try again"
)
# How long after the start a login counts as early. A new operator leader needs up to 15 s to take over.
EARLY_LOGINS_MS: Final = 15_000
# How long one login waits. Popular clients time out after 2 s or more.
LOGIN_WAIT_MS: Final = 1_900
# Bounds the memory that unauthenticated clients can occupy. An operator knows fewer credentials than this.
ABANDONED_MAX: Final = 128


def reject(ctx: Session, name: bytes, password: bytes, argv: list[bytes]) -> Reply:
    """Return the error for rejected credentials, or block the session and return NO_REPLY."""
    state = ctx.state
    if not state.config.await_role or state.now_ms - state.start_ms >= EARLY_LOGINS_MS:
        return WRONG_PASSWORD
    row = ctx.row
    # The Sentinel port cannot block a session. Its clients try the next Sentinel after any error.
    if (
        row is None
        or ctx.is_atomic
        or not ctx.introduction.waits_at_login
        or ctx.owner is not state.client_owner
    ):
        return STARTED_JUST_NOW
    login = DelayedLogin(state.now_ms + LOGIN_WAIT_MS, row, argv, name, password)
    if login.fingerprint() in state.abandoned_logins:
        return STARTED_JUST_NOW
    holds.block(ctx, login, wait_reasons.LOGIN)
    return NO_REPLY


def retry(state: ServerState) -> None:
    """Complete the delayed logins whose credentials the server accepts now."""
    for ctx in list(state.blocking.waiting.values()):
        login = ctx.wait.waiter
        if isinstance(login, DelayedLogin):
            user = state.users.by_name.get(login.name)
            if user is not None and user.accepts(login.password):
                try:
                    blocking.unblock(ctx, login.row.run(ctx, login.argv))
                except CommandError as error:  # the user's connection limit
                    blocking.unblock(ctx, ErrorReply(error.text))


class DelayedLogin(Waiter):
    """An AUTH or HELLO command that waits until the server accepts its credentials."""

    def __init__(self, deadline_ms: int, row: Row, argv: list[bytes], name: bytes, password: bytes) -> None:
        super().__init__(deadline_ms)
        self.row = row
        self.argv.extend(argv)
        self.name = name
        self.password = password

    def fingerprint(self) -> bytes:
        """Identify the command and its credentials without keeping the password."""
        return digest(b" ".join([self.row.name.encode(), self.name, self.password]))

    def timed_out(self, ctx: Session) -> Reply:
        """Close the connection without a reply, so that the client retries."""
        return NO_REPLY

    def abandoned(self, ctx: Session) -> None:
        """Answer the next identical AUTH immediately if this one may have come from an older operator.

        Other servers send further commands behind AUTH. They use the same password as applications, and a
        replica that moves to a new master must not end the waiting for those.
        """
        abandoned = ctx.state.abandoned_logins
        is_lone_auth = self.row.name == "auth" and not ctx.input_bytes()
        if is_lone_auth and ctx.state.now_ms < self.deadline_ms and len(abandoned) < ABANDONED_MAX:
            abandoned.add(self.fingerprint())
