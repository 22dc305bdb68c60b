"""Choose the HTTP proxy for a URL from the environment, for the operator and for workload identity.

NO_PROXY may list CIDRs, as for kubectl, because platforms exempt their own endpoints by address range.
urllib alone matches only names and single addresses.
"""

from __future__ import annotations

from contextlib import suppress
from ipaddress import ip_address, ip_network
from typing import Final
from urllib.parse import urlsplit
from urllib.request import getproxies, proxy_bypass

HTTPS_PORT: Final = 443


def proxy_for(url: str) -> str | None:
    """Return the URL of the proxy, or None for a direct connection."""
    address, proxies = urlsplit(url), getproxies()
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
