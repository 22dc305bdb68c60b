"""Opens outgoing connections.

A connection starts at `bind-source-addr`, so that the peers of a Pod see the Pod's address. The outcome
distinguishes a refused connection (the host is up, the process is not) from other failures, because failure
detection treats them differently. A TLS link is open only after its handshake.

The addresses of a name are tried with a short stagger, so a silent address costs little (RFC 8305).
"""

from __future__ import annotations

import asyncio
import errno
import os
import socket
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from redoubt.cluster.model.ports import dials_tls
from redoubt.interfaces import Dial
from redoubt.runtime.net.sockets import format_address, set_tcp_options
from redoubt.runtime.net.stream import Network, Stream, report_dial_failure
from redoubt.runtime.net.tls_stream import TlsStream
from redoubt.runtime.net.transport import Transport

# A resolver asks its next server after 5 s, and each search domain of a Pod adds a query.
RESOLVE_TIMEOUT_S: Final = 20.0
STAGGER_S: Final = 0.25


async def dial(network: Network, effect: Dial) -> None:
    """Connect a link. The stream reports success to the node, and this function reports failure."""
    link = effect.link
    config = network.config
    timeout_s = effect.timeout_ms / 1000
    uses_tls = dials_tls(config) if effect.uses_cluster_tls else config.tls_replication
    if config.has_site_tls() if effect.is_to_site else uses_tls:
        context = network.credentials.for_sites if effect.is_to_site else network.credentials.for_outgoing
        assert context is not None, "nobody may ask for TLS without certificates"
        name = effect.host if effect.is_to_site else ""  # A gateway routes by the server name (SNI).
        make: Callable[[], Stream] = partial(TlsStream, network, link, -1, context, timeout_s, name)
    else:
        make = partial(Stream, network, link, -1)
    try:
        with await connect(network, effect.host, effect.port, timeout_s) as connected:
            peer, local = format_address(connected.getpeername()), format_address(connected.getsockname())
            transport = Transport(network.poller, connected.detach(), peer, local, False)
    except (OSError, UnicodeError) as error:  # UnicodeError: an invalid host name such as `a..b`
        report_dial_failure(network.reactor, link, isinstance(error, ConnectionRefusedError))
    else:
        transport.start(make)


async def connect(network: Network, host: str, port: int, timeout_s: float) -> socket.socket:
    """Return the first connection to any address. Raise ConnectionRefusedError only if all of them refuse."""
    loop = network.reactor.loop
    lookup = loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    addresses: list[Any] = list(await asyncio.wait_for(lookup, RESOLVE_TIMEOUT_S))
    attempts: list[asyncio.Task[socket.socket]] = []
    winner: socket.socket | None = None
    try:
        while winner is None:
            if addresses:
                address = addresses.pop(0)
                attempt = _connect_to_address(network, address[0], address[4], timeout_s)
                attempts.append(loop.create_task(attempt))
            running = [one for one in attempts if not one.done()]
            if not running:
                is_refused = all(isinstance(one.exception(), ConnectionRefusedError) for one in attempts)
                raise ConnectionRefusedError() if is_refused else ConnectionError()
            pause_s = STAGGER_S if addresses else None
            await asyncio.wait(running, timeout=pause_s, return_when=asyncio.FIRST_COMPLETED)
            connected = _connected(attempts)
            winner = connected[0] if connected else None
    finally:
        _abandon(attempts, winner)
    return winner


def _connected(attempts: list[asyncio.Task[socket.socket]]) -> list[socket.socket]:
    return [one.result() for one in attempts if one.done() and not one.cancelled() and not one.exception()]


def _abandon(attempts: list[asyncio.Task[socket.socket]], winner: socket.socket | None) -> None:
    for attempt in attempts:
        attempt.cancel()
    for tcp in _connected(attempts):
        if tcp is not winner:
            tcp.close()


async def _connect_to_address(network: Network, family: int, address: Any, timeout_s: float) -> socket.socket:
    loop, source = network.reactor.loop, network.config.bind_source_addr
    tcp = socket.socket(family, socket.SOCK_STREAM)
    try:
        tcp.setblocking(False)
        set_tcp_options(tcp, network.config.tcp_keepalive)
        sources: list[Any] = []
        if source:
            sources = await loop.getaddrinfo(source, 0, type=socket.SOCK_STREAM)
        # A dual-stack Pod reaches the other family from an address that the kernel chooses.
        sources = [one for one in sources if one[0] == family]
        if sources:
            # Otherwise the source port would keep a restarted server from listening on that port.
            tcp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            tcp.bind(sources[0][4])
        # `loop.sock_connect` would resolve the address again, in a thread pool that slow DNS can occupy.
        code = tcp.connect_ex(address)
        if code == errno.EINPROGRESS:
            await _until_writable(loop, tcp.fileno(), timeout_s)
            code = tcp.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        if code:
            raise OSError(code, os.strerror(code))
    except BaseException:  # A faster address cancels this task.
        tcp.close()
        raise
    return tcp


async def _until_writable(loop: asyncio.AbstractEventLoop, descriptor: int, timeout_s: float) -> None:
    writable = asyncio.Event()
    loop.add_writer(descriptor, writable.set)
    try:
        async with asyncio.timeout(timeout_s):
            await writable.wait()
    finally:
        loop.remove_writer(descriptor)
