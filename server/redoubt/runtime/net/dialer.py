"""Opens outgoing connections.

A connection starts at `bind-source-addr`, so that the peers of a Pod see the Pod's address. The outcome
distinguishes a refused connection (the host is up, the process is not) from other failures, because failure
detection treats them differently. A TLS link is open only after its handshake.
"""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Callable
from typing import Any

from redoubt.cluster.model.ports import dials_tls
from redoubt.interfaces import Dial
from redoubt.runtime.net.stream import Network, Stream, report_dial_failure
from redoubt.runtime.net.tls_stream import TlsStream


async def dial(network: Network, effect: Dial) -> None:
    """Connect a link. The stream reports success to the node, and this function reports failure."""
    link = effect.link
    source = network.config.bind_source_addr
    local = (source, 0) if source else None
    config = network.config
    timeout_s = effect.timeout_ms / 1000
    uses_tls = dials_tls(config) if effect.uses_cluster_tls else config.tls_replication
    if config.has_site_tls() if effect.is_to_site else uses_tls:
        context = network.credentials.for_sites if effect.is_to_site else network.credentials.for_outgoing
        assert context is not None, "nobody may ask for TLS without certificates"
        name = effect.host if effect.is_to_site else ""  # A gateway routes by the server name (SNI).
        make: Callable[[], Any] = lambda: TlsStream(network, link, -1, context, timeout_s, name)  # noqa: E731
    else:
        make = lambda: Stream(network, link, -1)  # noqa: E731
    connecting = network.reactor.loop.create_connection(make, effect.host, effect.port, local_addr=local)
    try:
        await asyncio.wait_for(connecting, timeout_s)
    # UnicodeError: an invalid host name such as `a..b`
    except (OSError, TimeoutError, UnicodeError) as error:
        is_refused = isinstance(error, ConnectionRefusedError) or (
            isinstance(error, OSError) and error.errno == errno.ECONNREFUSED
        )
        report_dial_failure(network.reactor, link, is_refused)
