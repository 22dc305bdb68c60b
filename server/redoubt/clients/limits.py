"""Enforces protected-mode, timeout and client-output-buffer-limit. `reserve` enforces maxclients.

Output limits are checked after a partial write and in each round. A round visits every client once per
second, spread over the ticks, so that 10,000 idle clients cause no noticeable pause.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from redoubt.clients import holds
from redoubt.clients.memory import ClientMemory
from redoubt.clients.reserve import Reserve
from redoubt.state.server import CLASS_NORMAL, CLASS_PUBSUB, CLASS_REPLICA, Session
from redoubt.state.wait_reasons import NEVER_IDLE

if TYPE_CHECKING:
    from redoubt.state.server import ServerState

log = logging.getLogger("redoubt")

ROUND_MS: Final = 1000
# A tick that is late catches up by at most this much, so that the visits cause no pause.
TICK_SHARE_MS_MAX: Final = 100
VISITS_MIN: Final = 50  # up to this many clients are all visited at every tick
CLASS_NAMES: Final = {CLASS_NORMAL: "normal", CLASS_REPLICA: "replica", CLASS_PUBSUB: "pubsub"}
PROTECTED: Final = (
    b"-DENIED Redis is running in protected mode because protected mode is enabled and no password is set "
    b"for the default user. In this mode connections are only accepted from the loopback interface. Set a "
    b"password (requirepass), bind only trusted addresses, or start with --protected-mode no.\r\n"
)


class ClientLimits:
    """Refuses and closes the clients that exceed a limit."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self.round: list[Session] = []
        self.ticked_ms = state.now_ms
        self.memory = ClientMemory(state)
        self.reserve = Reserve(state)

    def admit(self, session: Session, may_use_reserve: bool) -> None:
        """Apply maxclients and then protected-mode to a new session."""
        state = self.state
        is_denied = (
            state.config.protected_mode and state.users.default.is_nopass and not is_local(session.peer)
        )
        self.reserve.admit(session, may_use_reserve and not is_denied)
        if is_denied and not session.closes_after_flush:
            self.reserve.refuse(session, PROTECTED)

    def tick(self, now_ms: int, is_resting: bool = False) -> None:
        """Visit the next clients of the current round, in proportion to the time since the last tick."""
        elapsed_ms = min(now_ms - self.ticked_ms, TICK_SHARE_MS_MAX)
        self.ticked_ms = now_ms
        self.state.buffer_peaks.tick(now_ms)
        self.reserve.tick(now_ms)
        if self.state.holds.active:
            holds.tick(self.state)
        if is_resting and not self.state.config.timeout:
            return  # Without traffic, no buffer grows.
        if not self.round:
            self.round = list(self.state.sessions.values())
        visits = max(len(self.state.sessions) * elapsed_ms // ROUND_MS + 1, VISITS_MIN)
        while visits > 0 and self.round:
            visits -= 1
            session = self.round.pop()
            self.close_idle(session)
            if not session.is_closed:
                self.check_output(session, now_ms)
                self.memory.measure(session)
        self.memory.evict()

    def close_idle(self, session: Session) -> None:
        """Close a client that has neither sent nor received anything for `timeout` seconds."""
        timeout_ms = self.state.config.timeout * 1000
        is_exempt = (
            session.holds & NEVER_IDLE != 0
            or session.is_master_link
            or session.is_monitor
            or session.client_class != CLASS_NORMAL
        )
        if timeout_ms > 0 and not is_exempt and session.idle_ms() > timeout_ms:
            if session.unsent_bytes:
                holds.disconnect(session, "it has read none of its replies within `timeout`")
                self.state.process.drop_connection(session)  # After QUIT, the runtime still holds the output.
            else:
                log.debug("Closing idle client %d (%s)", session.session_id, session.peer)
                self.state.close(session)

    def check_output(self, session: Session, now_ms: int) -> None:
        """Close a client whose unsent output exceeds the hard or soft limit of its class."""
        if not session.unsent_bytes:
            session.buffers.over_soft_limit_since_ms = 0
            return
        if session.unsent_bytes > session.buffers.counted_bytes:
            self.memory.measure(session)
            self.memory.evict()
        # A monitor receives other clients' traffic, like a subscriber. Redis has no limit for monitors.
        name = "pubsub" if session.is_monitor else CLASS_NAMES[session.client_class]
        limit = self.state.config.client_output_buffer_limit[name]
        unsent = session.unsent_bytes
        if session.is_replica and unsent <= self.state.config.repl_backlog_size:
            unsent = 0  # A partial resync may send the whole backlog, whatever the limit.
        is_over = 0 < limit.hard_bytes < unsent
        if 0 < limit.soft_bytes < unsent:
            if session.buffers.over_soft_limit_since_ms == 0:
                session.buffers.over_soft_limit_since_ms = now_ms
            elif now_ms - session.buffers.over_soft_limit_since_ms > limit.soft_seconds * 1000:
                is_over = True
        else:
            session.buffers.over_soft_limit_since_ms = 0
        if is_over and not session.is_closed:
            self.state.statistics.output_limit_disconnections += 1
            holds.disconnect(session, f"it has reached client-output-buffer-limit {name}")


def is_local(peer: str) -> bool:
    """Return whether a peer ("host:port" or a Unix socket path) is on this machine."""
    return peer.startswith(("127.", "[::1]", "/")) or peer == ""
