"""Wake the operator when a peer stops or resumes answering, or when this node's role or symptom changes.

A lost machine closes no connection, and polling thousands of servers each second would be costly. The members
ping each other anyway, so they send a push message to the connections that have sent REDOUBT NOTIFY.
"""

from __future__ import annotations

from typing import Final

from redoubt.cluster.bus.watchlist import Watchlist
from redoubt.cluster.model.nodes import ClusterNode
from redoubt.config.safety_timers import RENEW_MS
from redoubt.state.server import ServerState, Session

MESSAGE: Final = b">1\r\n$14\r\nredoubt-status\r\n"


class Notifications:
    """The subscribed connections, and the state that they last heard of."""

    def __init__(self, state: ServerState, watchlist: Watchlist) -> None:
        self.state = state
        self.watchlist = watchlist
        self._session_ids: list[int] = []
        self._connected_ms = 0
        self._unanswered: list[ClusterNode] = []
        self._role_changes = 0
        self._has_symptom = False

    def subscribe(self, ctx: Session) -> None:
        others = [one for one in self._session_ids if one in self.state.sessions and one != ctx.session_id]
        self._session_ids = [*others, ctx.session_id]

    def is_polled_since(self, since_ms: int) -> bool:
        """Return whether a subscriber has sent a command since then. An open connection proves nothing."""
        sessions = [self.state.sessions.get(one) for one in self._session_ids]
        return any(ctx is not None and ctx.active_ms >= since_ms for ctx in sessions)

    def lost_ms(self) -> int:
        """Return the last tick with a subscriber, or 0 if one is connected or none ever was."""
        return 0 if self._is_connected() else self._connected_ms

    def _is_connected(self) -> bool:
        return any(one in self.state.sessions for one in self._session_ids)

    def tick(self, role_changes: int, has_symptom: bool, now_ms: int) -> None:
        """Notify the subscribers of any change since the last tick."""
        if not self._is_connected():
            return
        self._connected_ms = now_ms
        unanswered = self._unanswered_nodes(now_ms) + self._refusing_nodes(now_ms)
        is_unchanged = role_changes == self._role_changes and has_symptom == self._has_symptom
        if is_unchanged and unanswered == self._unanswered:
            return
        self._unanswered, self._role_changes, self._has_symptom = unanswered, role_changes, has_symptom
        for session_id in self._session_ids:
            ctx = self.state.sessions.get(session_id)
            # A waiting session may be in the middle of a reply. `Session.push` would wait for the replicas.
            if ctx is not None and not ctx.holds:
                self.state.send(ctx, MESSAGE)

    def status(self, now_ms: int) -> list[tuple[str, str | int]]:
        """Return `node-id:milliseconds` for each peer that owes a PONG, for REDOUBT STATUS."""
        return [
            ("unanswered", _with_ages(self._unanswered_nodes(now_ms), now_ms)),
            ("refusing", _with_ages(self._refusing_nodes(now_ms), now_ms)),
        ]

    def _unanswered_nodes(self, now_ms: int) -> list[ClusterNode]:
        """Return the overdue peers, except those whose kernels keep proving an exit."""
        return [
            node
            for node in self.watchlist.watched
            if node.ping_sent_ms
            and now_ms - max(node.ping_sent_ms, node.exited_ms) >= RENEW_MS
            and node.is_known
        ]

    def _refusing_nodes(self, now_ms: int) -> list[ClusterNode]:
        """Return the peers that have looked exited for the node timeout. A dead mesh proxy looks the same."""
        timeout_ms = self.state.config.cluster_node_timeout
        return [
            node
            for node in self.watchlist.watched
            if node.ping_sent_ms and now_ms - node.ping_sent_ms >= timeout_ms and node.exited_ms
        ]


def _with_ages(nodes: list[ClusterNode], now_ms: int) -> str:
    return ",".join([f"{node.node_id}:{now_ms - node.ping_sent_ms}" for node in nodes])
