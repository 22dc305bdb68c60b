"""Enforces `maxclients`, and keeps connections beyond that limit for the control plane.

Neither the address nor the user identifies the control plane, because applications often share both with the
operator. A control connection therefore sends REDOUBT RESERVE as its first command (see `outbound`).

A connection that arrives at a full server is a candidate. A candidate that begins with any other command gets
Redis's error. A candidate takes a reserved connection only after it has logged in as a user that may
replicate or manage the server. Candidates have a limit of their own, and a new one displaces the oldest, so
connections that never log in cannot keep the control plane out.

A connection above the limit of a `default` user without a password is a candidate too. So is a connection
that does not fit in the hard memory limit (see `connection_memory`).

`priority-subnets` and `maxclients-reserved` divide `maxclients` itself, as in Valkey 9.2.
"""

from __future__ import annotations

import logging
from ipaddress import ip_address, ip_network
from typing import TYPE_CHECKING, Final

from redoubt.clients import user_limits
from redoubt.clients.connection_memory import fits_connection
from redoubt.clients.control_sessions import is_control
from redoubt.clients.replies import send_reply
from redoubt.command_table.declare import Row, find
from redoubt.interfaces import Link, LinkOwner
from redoubt.resp.replies import ProtocolError
from redoubt.state.server import Session

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

TOO_MANY: Final = b"-ERR max number of clients reached\r\n"
# Search needs the most: up to 8 connections from each other node. `redoubt.runtime.system.limits` provides
# the descriptors for this limit and the next two.
RESERVED_MAX: Final = 1024
CANDIDATES_MAX: Final = 64
# Refused connections that are still open. A TLS client can receive the error only after its handshake.
REFUSED_MAX: Final = 32
# Enough for a TLS handshake and a login from another continent.
CANDIDATE_MS_MAX: Final = 2_000
# Enough to try every password and user that the operator knows.
CANDIDATE_COMMANDS_MAX: Final = 64
CANDIDATE_INPUT_BYTES_MAX: Final = 64 * 1024
LOGIN_COMMANDS: Final = ("auth", "hello", "ping", "redoubt|nowait", "redoubt|challenge", "redoubt|reserve")
WARNING_PERIOD_MS: Final = 60_000

log = logging.getLogger("redoubt")


class Reserve(LinkOwner):
    """Admits or refuses new clients, and owns the links of the candidates."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        # By session ID, oldest first. These sessions and `state.reserved_ids` do not count as clients.
        self.candidates: dict[int, Session] = {}
        self.refused: dict[int, Session] = {}
        self.priority_ids: set[int] = set()  # the clients from `priority-subnets`
        self.subnets = [ip_network(text, strict=False) for text in state.config.priority_subnets]
        self.next_warning_ms = 0
        state.config.on_change("priority-subnets", self.follow_subnets)

    def admit(self, ctx: Session, may_wait: bool) -> None:
        """Count a new session as a client if it fits. Otherwise make it a candidate, or refuse it."""
        self.candidates[ctx.session_id] = ctx
        if self._take_free_place(ctx):
            return
        if not may_wait:
            self._refuse_candidate(ctx)
            return
        ctx.owner = self
        if len(self.candidates) > CANDIDATES_MAX:
            earlier = list(self.candidates.values())[:-1]
            silent = [one for one in earlier if not one.introduction.claims_reserve]
            self._refuse_candidate((silent or earlier)[0])

    def admit_again(self, ctx: Session) -> None:
        """Withdraw the admission of a client whose TLS handshake does not fit in the hard limit."""
        is_admitted = ctx.session_id not in self.candidates and ctx.session_id not in self.refused
        if is_admitted and not fits_connection(self.state):
            if ctx.owner is self.state.client_owner:
                self.forget(ctx)
                self.admit(ctx, may_wait=True)
            else:
                self._refuse_candidate(ctx)  # The Sentinel port has no reserve.

    def refuse(self, ctx: Session, error: bytes) -> None:
        """Send an error to a new session, and close its connection."""
        self.forget(ctx)
        user_limits.leave(ctx)
        self.state.statistics.connections_rejected += 1
        self.state.send(ctx, error)
        ctx.state.close_after_flush(ctx)
        self.refused[ctx.session_id] = ctx
        if len(self.refused) > REFUSED_MAX:
            still_open = [one for one in self.refused.values() if not one.is_closed and not one.is_dirty]
            if len(still_open) > REFUSED_MAX:
                self.state.close(still_open[0])

    def forget(self, ctx: Session) -> None:
        """Remove a session from all tables."""
        self.candidates.pop(ctx.session_id, None)
        self.refused.pop(ctx.session_id, None)
        self.priority_ids.discard(ctx.session_id)
        self.state.reserved_ids.discard(ctx.session_id)

    def tick(self, now_ms: int) -> None:
        """Refuse the candidates that have not logged in within the time limit."""
        for ctx in list(self.candidates.values()):
            if now_ms - ctx.created_ms >= CANDIDATE_MS_MAX and not self._take_free_place(ctx):
                self._refuse_candidate(ctx)

    def follow_subnets(self) -> str:
        """Apply `priority-subnets`, also to the connected clients."""
        state = self.state
        self.subnets = [ip_network(text, strict=False) for text in state.config.priority_subnets]
        others = {*self.candidates, *self.refused, *state.reserved_ids}
        self.priority_ids = {
            key for key, ctx in state.sessions.items() if key not in others and self._has_priority(ctx)
        }
        return ""

    # LinkOwner.

    def received(self, link: Link, data: bytes, now_ms: int) -> None:
        """Run a candidate's login. After the admission, the usual owner runs the rest of the input."""
        assert isinstance(link, Session)
        if self._take_free_place(link):
            link.owner.received(link, data, now_ms)
            return
        self.state.statistics.net_input_bytes += len(data)
        link.net_input_bytes += len(data)
        link.parser.feed(data)
        link.parser.inline_bytes_left = CANDIDATE_INPUT_BYTES_MAX
        try:
            is_refused = not self._log_in(link)
        except ProtocolError:
            is_refused = True
        if is_refused:
            self._refuse_candidate(link)
        elif link.owner is not self:
            link.owner.received(link, b"", now_ms)

    def closed(self, link: Link, now_ms: int) -> None:
        self.state.client_owner.closed(link, now_ms)

    def _log_in(self, ctx: Session) -> bool:
        """Run commands until the candidate is admitted or needs more input. Return False to refuse it."""
        state = self.state
        while not is_control(ctx):
            argv = ctx.parser.next()
            if argv is None:
                return ctx.net_input_bytes < CANDIDATE_INPUT_BYTES_MAX
            row = find(argv)
            name = row.name if isinstance(row, Row) else ""
            is_login = (
                name in LOGIN_COMMANDS if ctx.introduction.claims_reserve else name == "redoubt|reserve"
            )
            if not is_login or ctx.commands_processed >= CANDIDATE_COMMANDS_MAX:
                return False
            send_reply(ctx, ctx.execute(argv))
            ctx.commands_processed += 1
            state.statistics.commands_processed += 1
        if len(state.reserved_ids) >= RESERVED_MAX:
            return False
        del self.candidates[ctx.session_id]
        state.reserved_ids.add(ctx.session_id)
        ctx.owner = state.client_owner
        return True

    def _take_free_place(self, ctx: Session) -> bool:
        """Turn a candidate into a client if the limits allow that. Return whether it did."""
        state, config = self.state, self.state.config
        clients = len(state.sessions) - len(self.candidates) - len(self.refused) - len(state.reserved_ids)
        if clients >= config.maxclients or self._is_user_full(ctx) or not fits_connection(state):
            return False
        if self._has_priority(ctx):
            self.priority_ids.add(ctx.session_id)
        elif (
            self.subnets
            and clients - len(self.priority_ids) >= config.maxclients - config.maxclients_reserved
        ):
            return False
        del self.candidates[ctx.session_id]
        ctx.owner = state.client_owner
        return True

    def _refuse_candidate(self, ctx: Session) -> None:
        if self._is_user_full(ctx):
            ctx.account.rejected_connections += 1
            self.refuse(ctx, b"-" + user_limits.TOO_MANY + b"\r\n")
        else:
            self.refuse(ctx, TOO_MANY)
            self._warn_of_memory()

    def _warn_of_memory(self) -> None:
        """Log if memory is the cause of a refusal, because the client gets only the error of maxclients."""
        state = self.state
        if state.now_ms >= self.next_warning_ms and not fits_connection(state):
            self.next_warning_ms = state.now_ms + WARNING_PERIOD_MS
            log.warning(
                "Refusing new clients: the memory limit (%d bytes) has no room for more than %d connections. "
                "Raise the limit or use smaller connection pools.",
                state.memory.limit_bytes, len(state.sessions),
            )  # fmt: skip

    def _is_user_full(self, ctx: Session) -> bool:
        """Return whether the admitted clients of a candidate's user have reached the user's limit."""
        account = ctx.account
        limit = account.limits.get("connections", 0)
        if not 0 < limit < account.connections:
            return False
        waiting = [one for one in self.candidates.values() if one.account is account]
        return account.connections - len(waiting) >= limit

    def _has_priority(self, ctx: Session) -> bool:
        if not self.subnets:
            return False
        try:
            address = ip_address(ctx.peer.rpartition(":")[0].strip("[]"))
        except ValueError:
            return False  # a Unix socket
        return any(address in subnet for subnet in self.subnets)
