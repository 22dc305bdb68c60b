"""Send one command to another node's client port and pass the reply to a listener.

The Redis cluster bus has no message for some requests, such as CLUSTER NODES and CLUSTER FAILOVER. A
`PeerQuery` sends the command on a separate connection, authenticates with `masterauth`, and closes the
connection after the reply. This works with real Redis, and while this node's bus port is closed.

A query never retries.
"""

from __future__ import annotations

from typing import Final

from redoubt.clients import outbound
from redoubt.clients.outbound import ReservedReplies, Route
from redoubt.interfaces import LANE_BUS, Link, LinkOwner
from redoubt.resp.decoder import NeedMore
from redoubt.resp.replies import ErrorReply, ProtocolError, Reply, encode_command
from redoubt.state.server import ServerState

# The caller repeats a query that cannot connect within this time.
DIAL_TIMEOUT_MS: Final = 500


class QueryListener:
    """The interface that receives the result of a `PeerQuery`."""

    def answered(self, query: PeerQuery, reply: Reply, now_ms: int) -> None:
        """Handle the reply, which may be an ErrorReply."""
        raise AssertionError

    def unanswered(self, query: PeerQuery, now_ms: int) -> None:
        """Handle a refused connection, a closed connection or an invalid reply."""


class PeerQuery(LinkOwner):
    """One command to one node."""

    def __init__(
        self, state: ServerState, listener: QueryListener, node_id: str, argv: list[bytes], now_ms: int
    ) -> None:
        self.state = state
        self.listener = listener
        self.node_id = node_id
        self.argv = argv
        self.asked_ms = now_ms
        self.is_over = False
        self.is_refused = False
        self._decoder = ReservedReplies()
        self._link = Link(self, LANE_BUS)
        # The number of replies to skip. The reply to AUTH comes first.
        self._skipped = 0

    def begin(self, host: str, port: int) -> None:
        outbound.connect(self.state, self._link, Route.REPLICATION, host, port, DIAL_TIMEOUT_MS)

    def abandon(self) -> None:
        """Close the connection without notifying the listener."""
        if not self.is_over:
            self.is_over = True
            self.state.close(self._link)

    # LinkOwner.

    def opened(self, link: Link, now_ms: int) -> None:
        """Send the command, after AUTH if a password is configured."""
        self._skipped = int(outbound.greet(self.state, link, Route.REPLICATION))
        self.state.send(link, encode_command(self.argv))

    def failed(self, link: Link, is_refused: bool, now_ms: int) -> None:
        self.is_refused = is_refused
        self._end(None, now_ms)

    def received(self, link: Link, data: bytes, now_ms: int) -> None:
        """Decode replies. The command's reply or an AUTH error ends the query."""
        try:
            self._decoder.feed(data)
            while not self.is_over:
                reply = self._decoder.next()
                if isinstance(reply, NeedMore):
                    return
                if self._skipped and not isinstance(reply, ErrorReply):
                    self._skipped -= 1
                    continue
                self.state.close(link)
                self._end(reply, now_ms)
        except ProtocolError:
            self.state.close(link)
            self._end(None, now_ms)

    def closed(self, link: Link, now_ms: int) -> None:
        self._end(None, now_ms)

    def _end(self, reply: Reply, now_ms: int) -> None:
        if self.is_over:
            return
        self.is_over = True
        if reply is None:
            self.listener.unanswered(self, now_ms)
        else:
            self.listener.answered(self, reply, now_ms)
