"""The listening sockets for clients, the cluster bus and the health port.

Clients connect to `port`, `tls-port` or the Unix socket. If both ports are equal, and on the bus while a
cluster migrates to TLS, the first byte shows whether a connection uses TLS. A port's protocol can therefore
change without closing the port.

CONFIG SET of a port or of `bind` reopens the listeners, and existing connections continue. A new port opens
before the old port closes, so a port conflict causes no outage. New addresses on the same port can conflict
with the old addresses (`*` covers all). In that case the old sockets close first, and reopen if the new
sockets fail. The bus and the health port never move, because other nodes and probes know their addresses.

Source: Redis's changeListenPort and changeBindAddr.
"""

from __future__ import annotations

import logging
import os
import socket
from collections.abc import Callable
from typing import TYPE_CHECKING

from redoubt.cluster.cluster import BUS_PORT_OFFSET
from redoubt.cluster.model.ports import own_bus_port
from redoubt.config.file import (
    EXTERNAL_PORT_NEEDS_CLUSTER,
    REDIRECT_PORT_NEEDS_CLUSTER,
    SENTINEL_PORT_NEEDS_CLUSTER,
)
from redoubt.interfaces import LISTEN_BUS, LISTEN_CLIENT, LISTEN_EXTERNAL, LISTEN_REDIRECT, LISTEN_SENTINEL
from redoubt.runtime.net.acceptor import Acceptor
from redoubt.runtime.net.detecting_stream import DetectingStream
from redoubt.runtime.net.sockets import ListenError, open_sockets, unix_socket
from redoubt.runtime.net.stream import Network, Stream
from redoubt.runtime.net.tls_stream import TlsStream
from redoubt.runtime.net.transport import Receiver
from redoubt.runtime.system.own_files import OwnFiles

if TYPE_CHECKING:
    from redoubt.runtime.net.health import HealthPort

log = logging.getLogger("redoubt")

# Redis's error texts. The log has the address and the reason.
PORT_REFUSED = "Unable to listen on this port. Check server logs."
BIND_REFUSED = "Failed to bind to specified addresses."


class Listeners:
    """All listeners of the process."""

    def __init__(self, network: Network, own_files: OwnFiles) -> None:
        self.network = network
        self.own_files = own_files
        self.config = network.config
        self.ports = ClientPorts(network, LISTEN_CLIENT)
        self.sentinel_ports = ClientPorts(network, LISTEN_SENTINEL)
        self.external_ports = ClientPorts(network, LISTEN_EXTERNAL)
        self.redirect_ports = ClientPorts(network, LISTEN_REDIRECT)
        self.all_ports = [self.ports, self.sentinel_ports, self.external_ports, self.redirect_ports]
        self.local: list[Acceptor] = []  # the Unix socket
        self.bus: list[Acceptor] = []
        self.health_acceptors: list[Acceptor] = []
        self.health_port: HealthPort | None = None
        self.bus_port = own_bus_port(self.config, BUS_PORT_OFFSET)

    def open(self, kind: int) -> None:
        """Listen for clients or for the bus. Raise ListenError on failure."""
        config = self.config
        if kind == LISTEN_BUS:
            # A node with only a Unix socket has no address that another node could use.
            if not self.bus and (config.port or config.tls_port or config.cluster_port):
                sockets = open_sockets(config.bind, self.bus_port, config.tcp_backlog, config.tcp_keepalive)
                self.bus = accept_from(
                    self.network, sockets, StreamFactory(self.network, kind).make_for_bus, None
                )
            return
        for ports in self.all_ports:
            ports.open()
        if config.unixsocket and not self.local:
            mode, group = config.unixsocketperm, config.unixsocketgroup
            local = unix_socket(config.unixsocket, mode, group, config.tcp_backlog)
            self.own_files.add(config.unixsocket, "unix socket")
            make = StreamFactory(self.network, kind).make
            self.local = accept_from(self.network, [local], make, self.network.reject)

    def close(self, kind: int) -> None:
        """Stop listening. Existing connections stay open."""
        if kind == LISTEN_BUS:
            acceptors, self.bus = self.bus, []
        else:
            acceptors, self.local = self.local, []
            for ports in self.all_ports:
                ports.close()
        for acceptor in acceptors:
            acceptor.close()

    def for_clients(self) -> list[Acceptor]:
        """Return the acceptors of all client ports and the Unix socket."""
        opened = [port for ports in self.all_ports for port in ports.opened]
        return [*[one for port in opened for one in port.acceptors], *self.local]

    def open_health_port(self) -> None:
        """Serve HTTP if `metrics-port` is set. Raise ListenError on failure."""
        config, network = self.config, self.network
        if not config.metrics_port:
            return
        from redoubt.runtime.net.health import HealthPort  # Other servers need no HTTP library in memory.

        port = self.health_port = HealthPort(
            network.reactor.node.state,
            network.reactor.loop,
            network.reactor.clock.now_ms,
            network.credentials,
            network.handshakes,
        )
        sockets = open_sockets(config.bind, config.metrics_port, config.tcp_backlog)
        self.health_acceptors = accept_from(network, sockets, port.make, os.close)

    # CONFIG SET.

    def follow_config(self) -> None:
        """Reopen the client listeners whenever a port or `bind` changes."""
        config, follow = self.config, self.ports.follow
        config.on_change("port", lambda: follow(config.port, PORT_REFUSED))
        config.on_change("tls-port", lambda: follow(config.tls_port, PORT_REFUSED))
        config.on_change("tcp-keepalive", self.follow_keepalive)
        config.on_change("sentinel-port", self.follow_sentinel_port)
        config.on_change("external-port", self.follow_external_port)
        config.on_change("redirect-port", self.follow_redirect_port)
        config.on_change(
            "bind",
            lambda: (
                follow(config.port, BIND_REFUSED)
                or follow(config.tls_port, BIND_REFUSED)
                or self.sentinel_ports.follow(config.sentinel_port, BIND_REFUSED)
                or self.external_ports.follow(config.external_port, BIND_REFUSED)
                or self.redirect_ports.follow(config.redirect_port, BIND_REFUSED)
            ),
        )

    def follow_keepalive(self) -> str:
        for acceptor in [*self.for_clients(), *self.bus]:
            acceptor.follow_keepalive()
        return ""

    def follow_sentinel_port(self) -> str:
        """Apply `sentinel-port`. Return the error text, or an empty string."""
        if self.config.sentinel_port and not self.config.cluster_enabled:
            return SENTINEL_PORT_NEEDS_CLUSTER
        return self.sentinel_ports.follow(self.config.sentinel_port, PORT_REFUSED)

    def follow_external_port(self) -> str:
        """Apply `external-port`. Return the error text, or an empty string."""
        if self.config.external_port and not self.config.cluster_enabled:
            return EXTERNAL_PORT_NEEDS_CLUSTER
        return self.external_ports.follow(self.config.external_port, PORT_REFUSED)

    def follow_redirect_port(self) -> str:
        """Apply `redirect-port`. Return the error text, or an empty string."""
        if self.config.redirect_port and not self.config.cluster_enabled:
            return REDIRECT_PORT_NEEDS_CLUSTER
        return self.redirect_ports.follow(self.config.redirect_port, PORT_REFUSED)


class ClientPorts:
    """The client ports of one kind, such as `port` and `tls-port`, or `sentinel-port`."""

    def __init__(self, network: Network, kind: int) -> None:
        self.network = network
        self.kind = kind
        self.config = network.config
        self.opened: list[ClientPort] = []
        self.is_open = False

    def open(self) -> None:
        """Open all configured ports, or raise ListenError and leave none open."""
        if not self.is_open:
            try:
                for number in self.wanted():
                    self.opened.append(ClientPort(self.network, self.kind, number))
            except ListenError:
                self.close()
                raise
            self.is_open = True

    def close(self) -> None:
        self.is_open = False
        while self.opened:
            self.opened.pop().close()

    def wanted(self) -> list[int]:
        """Return the configured port numbers, without duplicates."""
        config = self.config
        ports = [config.port, config.tls_port]
        if self.kind == LISTEN_SENTINEL:
            ports = [config.sentinel_port]
        elif self.kind == LISTEN_EXTERNAL:
            ports = [config.external_port]
        elif self.kind == LISTEN_REDIRECT:
            ports = [config.redirect_port]
        return [number for number in dict.fromkeys(ports) if number]

    def follow(self, number: int, refusal: str) -> str:
        """Apply the current configuration to port `number`. Return `refusal` on failure."""
        if not self.is_open:
            return ""
        if number and not any(port.is_at(number, self.config.bind) for port in self.opened):
            self.close_where(lambda port: port.number == number)
            try:
                self.opened.append(ClientPort(self.network, self.kind, number))
            except ListenError as error:
                log.warning("Warning: %s", error)
                return refusal
        wanted = self.wanted()
        self.close_where(lambda port: port.number not in wanted)
        return ""

    def close_where(self, is_meant: Callable[[ClientPort], bool]) -> None:
        for port in list(self.opened):
            if is_meant(port):
                self.opened.remove(port)
                port.close()


class ClientPort:
    """One open client port. TLS or plaintext is chosen for each new connection."""

    def __init__(self, network: Network, kind: int, number: int) -> None:
        """Listen, unless `bind` is empty. Raise ListenError on failure."""
        self.config = network.config
        self.number = number
        self.addresses = self.config.bind
        self.maker = StreamFactory(network, kind)
        self.acceptors: list[Acceptor] = []
        if self.addresses:
            sockets = open_sockets(self.addresses, number, self.config.tcp_backlog, self.config.tcp_keepalive)
            # Only clients are kept off the reserved descriptors. Cluster nodes are few and must be served.
            self.acceptors = accept_from(network, sockets, self.make, network.reject)

    def is_at(self, number: int, addresses: list[str]) -> bool:
        return self.number == number and self.addresses == addresses

    def make(self) -> Stream:
        """Create the stream for a new connection, according to the current configuration."""
        config = self.config
        if self.maker.kind != LISTEN_CLIENT:
            # These ports accept plaintext and TLS whenever the main ports do.
            is_plain, is_encrypted = bool(config.port), bool(config.tls_port)
        else:
            is_plain, is_encrypted = self.number == config.port, self.number == config.tls_port
        if not is_encrypted:
            return self.maker.make()
        return self.maker.make_detecting() if is_plain else self.maker.make_encrypted()

    def close(self) -> None:
        for acceptor in self.acceptors:
            acceptor.close()


class StreamFactory:
    """Creates the streams for listeners of one kind."""

    def __init__(self, network: Network, kind: int) -> None:
        self.network = network
        self.kind = kind

    def make(self) -> Stream:
        return Stream(self.network, None, self.kind)

    def make_encrypted(self) -> Stream:
        """Create a TLS stream with the current certificates."""
        credentials = self.network.credentials
        context = credentials.for_nodes if self.kind == LISTEN_BUS else credentials.for_clients
        assert context is not None, "nobody may offer TLS without certificates"
        return TlsStream(self.network, None, self.kind, context)

    def make_detecting(self) -> Stream:
        return DetectingStream(self.network, self.kind, self.make, self.make_encrypted)

    def make_for_bus(self) -> Stream:
        """Create the stream for a connection from another node, according to `tls-cluster`."""
        mode = self.network.config.tls_cluster
        if mode == "no":
            return self.make()
        return self.make_encrypted() if mode == "yes" else self.make_detecting()


def accept_from(
    network: Network,
    sockets: list[socket.socket],
    make: Callable[[], Receiver],
    refuse: Callable[[int], None] | None,
) -> list[Acceptor]:
    """Create an `Acceptor` for each socket."""
    return [Acceptor(network.poller, listener, make, refuse) for listener in sockets]
