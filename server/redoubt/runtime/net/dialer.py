"""Opens outgoing connections.

A connection starts at `bind-source-addr`, so that the peers of a Pod see the Pod's address. The outcome
distinguishes a refused connection (the host is up, the process is not) from other failures, because failure
detection treats them differently. A TLS link is open only after its handshake.
"""

from __future__ import annotations

import asyncio
import errno
import os
import socket
from collections.abc import Callable
from functools import partial
from typing import Any

from redoubt.cluster.model.ports import dials_tls
from redoubt.interfaces import Dial
from redoubt.runtime.net.sockets import format_address, set_tcp_options
from redoubt.runtime.net.stream import Network, Stream, report_dial_failure
from redoubt.runtime.net.tls_stream import TlsStream
from redoubt.runtime.net.transport import Transport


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
        with await asyncio.wait_for(connect(network, effect.host, effect.port), timeout_s) as connected:
            peer, local = format_address(connected.getpeername()), format_address(connected.getsockname())
            transport = Transport(network.poller, connected.detach(), peer, local, False)
    except (OSError, UnicodeError) as error:  # UnicodeError: an invalid host name such as `a..b`
        report_dial_failure(network.reactor, link, isinstance(error, ConnectionRefusedError))
    else:
        transport.start(make)


async def connect(network: Network, host: str, port: int) -> socket.socket:
    """Try each address of a host. Raise ConnectionRefusedError only if all of them refuse."""
    addresses: list[Any] = await network.reactor.loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    is_refused = True
    for address in addresses:
        try:
            return await _connect_to_address(network, address[0], address[4])
        except OSError as error:
            is_refused = is_refused and isinstance(error, ConnectionRefusedError)
    raise ConnectionRefusedError() if is_refused else ConnectionError()


async def _connect_to_address(network: Network, family: int, address: Any) -> socket.socket:
    loop, source = network.reactor.loop, network.config.bind_source_addr
    tcp = socket.socket(family, socket.SOCK_STREAM)
    try:
        tcp.setblocking(False)
        set_tcp_options(tcp, network.config.tcp_keepalive)
        if source:
            sources: list[Any] = await loop.getaddrinfo(source, 0, family=family, type=socket.SOCK_STREAM)
            # Otherwise the source port would keep a restarted server from listening on that port.
            tcp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            tcp.bind(sources[0][4])
        # `loop.sock_connect` would resolve the address again, in a thread pool that slow DNS can occupy.
        code = tcp.connect_ex(address)
        if code == errno.EINPROGRESS:
            await _until_writable(loop, tcp.fileno())
            code = tcp.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        if code:
            raise OSError(code, os.strerror(code))
    except BaseException:  # The timeout cancels this task.
        tcp.close()
        raise
    return tcp


async def _until_writable(loop: asyncio.AbstractEventLoop, descriptor: int) -> None:
    writable = asyncio.Event()
    loop.add_writer(descriptor, writable.set)
    try:
        await writable.wait()
    finally:
        loop.remove_writer(descriptor)
