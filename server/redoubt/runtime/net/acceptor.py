"""Accepts connections on one listening socket, and reserves descriptors for other work.

Only `max-new-connections-per-cycle` connections are accepted per iteration, so that a crowd of new clients
does not stall the existing ones.

The kernel assigns the lowest free descriptor, so a new descriptor's number shows how many are in use. A
connection that gets one of the last `SPARE_DESCRIPTORS` is rejected. Otherwise the server could neither save
nor accept an administrator. If accept still fails, the listener backs off, because the pending connection
would wake the event loop continuously. Redis retries without a delay.

Sources: accept(2), Redis's acceptTcpHandler.
"""

from __future__ import annotations

import errno
import logging
import os
import resource
import socket
from collections.abc import Callable
from typing import Final

from redoubt.runtime.net import receiving
from redoubt.runtime.net.lingering import free_descriptor
from redoubt.runtime.net.poller import Poller, Watched
from redoubt.runtime.net.readiness import READABLE
from redoubt.runtime.net.sockets import has_tcp_options, set_tcp_options
from redoubt.runtime.net.transport import Receiver, Transport

log = logging.getLogger("redoubt")

# Enough for a save (file, pipe and directory), the AOF files and a reopened log at the same time.
SPARE_DESCRIPTORS: Final = 16
BACKOFF_S: Final = 0.1
# The minimum interval between warnings about failed accepts.
WARNING_PERIOD_S: Final = 60.0
# The peer disconnected while it was queued. The next connection can still be accepted.
PEER_IS_GONE: Final = (errno.ECONNABORTED, errno.EPROTO, errno.EPERM, errno.EINTR)


class Acceptor(Watched):
    """Accepts the connections of one listening socket and gives each a transport."""

    def __init__(
        self,
        poller: Poller,
        listener: socket.socket,
        make: Callable[[], Receiver],
        refuse: Callable[[int], None] | None,
    ) -> None:
        """`make` creates a connection's receiver. `refuse` closes a connection on a reserved descriptor."""
        super().__init__(listener.fileno())
        self.poller = poller
        self.loop = poller.reactor.loop
        self.config = poller.reactor.config
        self.listener = listener
        self.is_local = listener.family == socket.AF_UNIX
        self.unix_address = unix_address(listener) if self.is_local else ""
        self.make = make
        self.refuse = refuse
        self.next_connection: Callable[[int], tuple[int, str, str] | None] = receiving.accept
        self.warned_s = -WARNING_PERIOD_S
        # Whether a connection has shown that it inherits the TCP options of the listener.
        self.inherits_options = False
        self.resume()

    def on_ready(self, flags: int) -> None:
        """Accept a batch of connections. The poller calls again if more are pending."""
        for _ in range(self.config.max_new_connections_per_cycle):
            try:
                accepted = self.next_connection(self.descriptor)
            except OSError as error:
                if error.errno in PEER_IS_GONE:
                    continue
                self.warn(error)
                self.on_fault()
                return
            if accepted is None:
                return
            descriptor, peer, local = accepted
            if self.is_local:
                peer = local = self.unix_address
            elif not self.inherits_options:
                self.ensure_options(descriptor)
            if self.refuse is not None and is_spare(descriptor) and not free_descriptor(self.poller):
                self.refuse(descriptor)
            else:
                Transport(self.poller, descriptor, peer, local, self.is_local).start(self.make)

    def ensure_options(self, descriptor: int) -> None:
        """Set the TCP options of a connection that has not inherited them, as under gVisor."""
        tcp = socket.socket(self.listener.family, socket.SOCK_STREAM, 0, descriptor)
        try:
            self.inherits_options = has_tcp_options(tcp, self.config.tcp_keepalive)
            if not self.inherits_options:
                set_tcp_options(tcp, self.config.tcp_keepalive)
        finally:
            tcp.detach()

    def on_fault(self) -> None:
        """Stop accepting briefly. Pending connections stay in the kernel's queue."""
        if self.flags:
            self.poller.watch(self, 0)
            self.loop.call_later(BACKOFF_S, self.resume)

    def resume(self) -> None:
        try:
            if self.descriptor >= 0:
                self.poller.watch(self, READABLE)
        except OSError as error:
            self.warn(error)
            self.loop.call_later(BACKOFF_S, self.resume)

    def warn(self, error: OSError) -> None:
        if self.loop.time() - self.warned_s >= WARNING_PERIOD_S:
            self.warned_s = self.loop.time()
            log.warning("Accepting client connection: accept: %s", error.strerror)

    def follow_keepalive(self) -> None:
        """Apply a changed `tcp-keepalive` to future connections."""
        if not self.is_local:
            set_tcp_options(self.listener, self.config.tcp_keepalive)
            self.inherits_options = False

    def close(self) -> None:
        """Stop listening. Accepted connections stay open."""
        self.poller.watch(self, 0)
        self.descriptor = -1
        self.listener.close()


def unix_address(listener: socket.socket) -> str:
    """Return "path:0", which is the address of both ends of a Unix connection, as in Redis.

    The core recognizes such a client by the leading slash, and encodes addresses as Latin-1.
    """
    return os.fsencode(os.path.abspath(listener.getsockname())).decode("latin-1") + ":0"


def is_spare(descriptor: int) -> bool:
    """Return whether a new connection has taken one of the reserved descriptors."""
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    return limit != resource.RLIM_INFINITY and descriptor >= limit - SPARE_DESCRIPTORS
