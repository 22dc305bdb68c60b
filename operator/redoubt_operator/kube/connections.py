"""The HTTP connection pools and the proxy for one API server.

The Lease has its own pool. Otherwise a slow API server could delay a renewal behind other requests, and the
operator would restart just when that costs the API server most.

The proxy is read from the environment once. aiohttp would read it for every request, in a thread, which is a
third of a request's cost.
"""

from __future__ import annotations

import ssl
from typing import Final

import aiohttp

from redoubt.toolkit.proxies import proxy_for
from redoubt_operator.model.names import FIELD_MANAGER

CONNECTIONS_MAX: Final = 32
# One for a renewal that hangs, and one for the next renewal.
LEASE_CONNECTIONS_MAX: Final = 2


class ApiConnections:
    """Two connection pools: one for the Lease, and one for all other requests."""

    def __init__(self, server: str, proxy: str | None, tls: ssl.SSLContext) -> None:
        self.proxy = proxy or proxy_for(server)
        self.common = _session(tls, CONNECTIONS_MAX)
        self.lease = _session(tls, LEASE_CONNECTIONS_MAX)

    async def close(self) -> None:
        """Close all connections."""
        await self.common.close()
        await self.lease.close()


def _session(tls: ssl.SSLContext, connections_max: int) -> aiohttp.ClientSession:
    return aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(limit=connections_max, ssl=tls),
        headers={"User-Agent": FIELD_MANAGER, "Accept": "application/json, */*;q=0.1"},
        cookie_jar=aiohttp.DummyCookieJar(),
    )
