"""Send search requests to other nodes over a bounded pool of client connections.

A connection carries one request at a time, so closing the connection cancels the work on the peer. The node
logs in as for replication, or with `requirepass` if `masterauth` is not set. Nothing here retries.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from redoubt.clients import outbound
from redoubt.clients.outbound import ReservedReplies, Route
from redoubt.cluster.model.nodes import ClusterNode
from redoubt.cluster.model.ports import dials_tls
from redoubt.interfaces import LANE_BUS, Link, LinkOwner
from redoubt.resp.decoder import NeedMore
from redoubt.resp.replies import CommandError, ErrorReply, ProtocolError, Reply
from redoubt.search.sharding import wire
from redoubt.search.sharding.wire import Outcome, Unavailable
from redoubt.state.server import ServerState

# A peer has one thread. More connections only let short queries overtake long ones.
CONNECTIONS_PER_PEER_MAX: Final = 8
# The default of `maxclients`, because a blocked client has one request for each peer.
WAITING_PER_PEER_MAX: Final = 10_000
IDLE_MS_MAX: Final = 30_000
DIAL_TIMEOUT_MS: Final = 2_000
UNREACHABLE: Final = Unavailable("is unreachable")
OVERLOADED: Final = Unavailable("has too many waiting requests")


class Call:
    """One request. `on_done` runs once, in a later event, unless the call is cancelled first."""

    def __init__(
        self, pool: Pool, node: ClusterNode, request: bytes, on_done: Callable[[Outcome], None]
    ) -> None:
        self.pool = pool
        self.node = node
        self.request = request
        self.on_done = on_done

    def cancel(self) -> None:
        self.pool.cancel(self)


class Peers:
    """The connection pools of one node."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self._pools: dict[tuple[str, int, bool], Pool] = {}

    def call(
        self, node: ClusterNode, message: list[Any], on_done: Callable[[Outcome], None], user: bytes = b""
    ) -> Call:
        """Send a message as soon as a connection to the node is free."""
        config = self.state.config
        is_encrypted = config.tls_replication or dials_tls(config)
        address = (node.ip, node.client_port(is_encrypted), is_encrypted)
        pool = self._pools.get(address)
        if pool is None:
            pool = self._pools[address] = Pool(self.state, address[0], address[1])
        call = Call(pool, node, wire.encode_request(node, message, user), on_done)
        pool.waiting[call] = None
        pool.dispatch()
        return call

    def tick(self, now_ms: int) -> None:
        for address, pool in list(self._pools.items()):
            pool.tick(now_ms)
            if not pool.connections:
                del self._pools[address]


class Pool:
    """The connections to one address, and the calls that wait for a connection."""

    def __init__(self, state: ServerState, host: str, port: int) -> None:
        self.state = state
        self.host = host
        self.port = port
        self.connections: list[Connection] = []
        self.waiting: dict[Call, None] = {}

    def dispatch(self) -> None:
        """Give waiting calls to idle or new connections."""
        while self.waiting:
            connection = next((one for one in self.connections if one.call is None), None)
            if connection is None:
                if len(self.connections) == CONNECTIONS_PER_PEER_MAX:
                    return
                connection = Connection(self)
                self.connections.append(connection)
            call = next(iter(self.waiting))
            del self.waiting[call]
            connection.carry(call)

    def cancel(self, call: Call) -> None:
        """Forget a call without its callback. If the call has a connection, closing it stops the peer."""
        self.waiting.pop(call, None)
        for connection in [one for one in self.connections if one.call is call]:
            connection.call = None
            connection.close(UNREACHABLE)

    def tick(self, now_ms: int) -> None:
        """Close idle connections, and fail the calls to a suspected or overloaded node."""
        while len(self.waiting) > WAITING_PER_PEER_MAX:
            self.waiting.popitem()[0].on_done(OVERLOADED)
        for connection in list(self.connections):
            call = connection.call
            is_unused = call is None and now_ms - connection.used_ms > IDLE_MS_MAX
            if is_unused or (call is not None and call.node.is_suspected):
                connection.close(UNREACHABLE)


class Connection(LinkOwner):
    """One connection of a pool."""

    def __init__(self, pool: Pool) -> None:
        self.pool = pool
        self.state = state = pool.state
        self.call: Call | None = None
        self.used_ms = state.now_ms
        self._is_logged_in = False
        self._replies = ReservedReplies()
        self._link = Link(self, LANE_BUS)
        outbound.connect(state, self._link, Route.SEARCH, pool.host, pool.port, DIAL_TIMEOUT_MS)

    def carry(self, call: Call) -> None:
        """Reserve this idle connection for a call, whose request is sent after the login."""
        self.call = call
        if self._is_logged_in:
            self.state.send(self._link, call.request)

    def close(self, outcome: Outcome) -> None:
        """Leave the pool, and end the current call with this outcome."""
        if self in self.pool.connections:
            self.pool.connections.remove(self)
            self.state.close(self._link)
            self._link.owner = LinkOwner()  # breaks the reference cycle
            self._finish(outcome)

    # LinkOwner.

    def opened(self, link: Link, now_ms: int) -> None:
        if not outbound.greet(self.state, link, Route.SEARCH):
            self._logged_in()

    def failed(self, link: Link, is_refused: bool, now_ms: int) -> None:
        self.close(UNREACHABLE)

    def closed(self, link: Link, now_ms: int) -> None:
        self.close(UNREACHABLE)

    def received(self, link: Link, data: bytes, now_ms: int) -> None:
        try:
            self._replies.feed(data)
            # A complete message is copied out of the buffer.
            self.state.memory.require(len(self._replies.decoder.buffer), wire.SHARD_RESULT)
            reply = self._replies.next()
            outcome = wire.decode_outcome(reply, self.state.memory) if isinstance(reply, bytes) else None
        except CommandError as error:
            self.close(ErrorReply(error.text))
            return
        except ProtocolError, ValueError:
            reply = outcome = None
        if outcome is not None:
            self._replies.decoder.take_rest()  # frees the buffer
            self._finish(outcome)
        elif not isinstance(reply, NeedMore):
            self._handle_status(reply)

    def _handle_status(self, reply: Reply) -> None:
        """Handle a reply that is no search message: a rejection, the OK of AUTH, or None for invalid data."""
        if self.call is not None and isinstance(reply, ErrorReply):
            self.close(_rejection(self.call.node, reply.text.decode(errors="replace")))
        elif reply is not None and not self._is_logged_in:
            self._logged_in()
        else:
            self.close(Unavailable("sent an invalid reply"))

    def _logged_in(self) -> None:
        self._is_logged_in = True
        if self.call is not None:
            self.carry(self.call)

    def _finish(self, outcome: Outcome) -> None:
        """Free the connection before the callback, whose new calls must queue behind the waiting calls."""
        call, self.call = self.call, None
        self.used_ms = self.state.now_ms
        self.pool.dispatch()
        if call is not None:
            call.on_done(outcome)


def _rejection(node: ClusterNode, error: str) -> Outcome:
    """Explain a RESP error of a peer."""
    if error.startswith(("BUSY", "LOADING", "ERR max number of clients")):
        return Unavailable(f"is not ready ({error})")
    if error.startswith("ERR Unrecognized REPLCONF option"):
        reason = "runs a release without search. Upgrade that server"
    elif error.startswith(("NOAUTH", "WRONGPASS", "NOPERM")):
        reason = f"rejected this node ({error}). Set masteruser and masterauth to a user that can replicate"
    else:
        reason = f"rejected the request ({error})"
    return wire.shard_error(node, reason)
