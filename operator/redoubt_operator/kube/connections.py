"""The HTTP connection pools and the proxy for one API server.

The Lease has its own pool. Otherwise a slow API server could delay a renewal behind other requests, and the
operator would restart just when that costs the API server most.

The proxy is read from the environment once. aiohttp would read it for every request, in a thread, which is a
third of a request's cost. NO_PROXY may list CIDRs, as for kubectl, because platforms exempt the API server by
the Service range.
"""

from __future__ import annotations

import ssl
from contextlib import suppress
from ipaddress import ip_address, ip_network
from typing import Final
from urllib.parse import urlsplit
from urllib.request import getproxies, proxy_bypass

import aiohttp

from redoubt_operator.model.names import FIELD_MANAGER

CONNECTIONS_MAX: Final = 32
# One for a renewal that hangs, and one for the next renewal.
LEASE_CONNECTIONS_MAX: Final = 2
HTTPS_PORT: Final = 443


class ApiConnections:
    """Two connection pools: one for the Lease, and one for all other requests."""

    def __init__(self, server: str, proxy: str | None, tls: ssl.SSLContext) -> None:
        self.proxy = proxy or _proxy_of_environment(server)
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


def _proxy_of_environment(server: str) -> str | None:
    address, proxies = urlsplit(server), getproxies()
    host = address.hostname or ""
    is_exempt = proxy_bypass(f"{host}:{address.port or HTTPS_PORT}") or any(
        _is_in_network(host, entry.strip()) for entry in proxies.get("no", "").split(",")
    )
    proxy = proxies.get(address.scheme)
    if is_exempt or not proxy:
        return None
    return proxy if "://" in proxy else f"http://{proxy}"


def _is_in_network(host: str, network: str) -> bool:
    with suppress(ValueError):  # One of the two is a name.
        return ip_address(host) in ip_network(network, strict=False)
    return False
