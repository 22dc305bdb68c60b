"""Opens this server's connections to other servers, and logs in.

A `Route` says which TLS setting and which credentials apply. `runtime/net/dialer.py` resolves the name and
chooses the address. Control connections also ask for a reserved connection (see `redoubt.clients.reserve`).
Redis and older releases answer that request with an error, which changes nothing.

Another member of an operator's cluster must first prove its identity (`peer_check.py`).
"""

from __future__ import annotations

from enum import Enum, auto
from typing import TYPE_CHECKING, Final

from redoubt.clients.peer_check import RESERVE_REQUEST, PeerCheck
from redoubt.interfaces import Dial, Link
from redoubt.resp.decoder import NeedMore, ReplyDecoder
from redoubt.resp.replies import ErrorReply, Reply, encode_command

if TYPE_CHECKING:
    from redoubt.config.config import Config
    from redoubt.state.server import ServerState

# The beginning of the error with which Redis, Valkey and Redoubt refuse a connection.
FULL: Final = b"ERR max number of clients"


class Route(Enum):
    """The kind of peer."""

    REPLICATION = auto()  # A master, the target of a slot migration, or a node that confirms slots.
    BUS = auto()
    CLUSTER = auto()  # The target of a client's MIGRATE, which may be any server.
    REPAIR = auto()  # The target of the operator's MIGRATE, which is a member.
    SEARCH = auto()  # Another shard. It has the same requirepass, even in a cluster without replicas.
    SITE = auto()


def connect(state: ServerState, link: Link, route: Route, host: str, port: int, timeout_ms: int) -> None:
    """Connect a link. Its owner gets `opened` or `failed`. The timeout starts after the name is resolved."""
    has_cluster_tls = state.config.tls_cluster in ("yes", "prefer")
    is_cluster_route = route in (Route.BUS, Route.CLUSTER, Route.REPAIR)
    uses_cluster_tls = is_cluster_route or (route is Route.SEARCH and has_cluster_tls)
    if route not in (Route.CLUSTER, Route.SITE) and state.trust.needs_proof(host):
        link.owner = PeerCheck(state, link.owner, host, route is Route.BUS)
    state.request(Dial(link, host, port, timeout_ms, uses_cluster_tls, route is Route.SITE))


def greet(state: ServerState, link: Link, route: Route) -> bool:
    """Ask for a reserved connection, and log in. Return whether `ReservedReplies` yields a reply to AUTH."""
    state.send(link, RESERVE_REQUEST)
    return log_in(state, link, credentials(state.config, route))


def log_in(state: ServerState, link: Link, words: list[bytes]) -> bool:
    """Send AUTH with a password, or with a user and a password. Return False if there are no words."""
    if words:
        state.send(link, encode_command([b"AUTH", *words]))
    return bool(words)


def credentials(config: Config, route: Route) -> list[bytes]:
    """Return the arguments of AUTH for a route, or an empty list."""
    user, password = config.masteruser, config.masterauth
    if route is Route.SITE:
        user, password = config.site_user, config.site_password
    elif route is Route.SEARCH:
        user, password = (user if password else "") or "default", password or config.requirepass
    return [word.encode("utf-8", "surrogateescape") for word in (user, password) if word and password]


class ReservedReplies:
    """Decodes the replies on a connection that began with RESERVE_REQUEST, except the reply to that."""

    def __init__(self) -> None:
        self.decoder = ReplyDecoder()
        self._is_first = True

    def feed(self, data: bytes) -> None:
        self.decoder.feed(data)

    def next(self) -> Reply | NeedMore:
        """Return the next reply. A refusal of the connection counts as the reply to the next request."""
        reply = self.decoder.next()
        if not self._is_first or isinstance(reply, NeedMore):
            return reply
        self._is_first = False
        is_refused = isinstance(reply, ErrorReply) and reply.text.startswith(FULL)
        return reply if is_refused else self.decoder.next()
