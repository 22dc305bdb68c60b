"""Order the addresses at which the target may answer. `target_shards.connect` tries them in turn.

On Kubernetes, a rolling update changes every Pod IP. Only the name of the headless Service stays valid.
"""

from __future__ import annotations

import ipaddress
import socket
from collections.abc import Iterator


def candidates(addresses: list[str]) -> Iterator[str]:
    """Yield the first address, then the host names, and then the other IP addresses, which may time out."""
    seen: set[str] = set()
    for address in [*addresses[:1], *sorted(addresses[1:], key=_is_ip)]:
        for one in _members(address):
            if one not in seen:
                seen.add(one)
                yield one


def _is_ip(address: str) -> bool:
    try:
        ipaddress.ip_address(address.rpartition(":")[0].strip("[]"))
    except ValueError:
        return False
    return True


def _members(address: str) -> list[str]:
    """Resolve a name that stands for several servers, so that all connections reach the same server."""
    host, _, port = address.rpartition(":")
    try:
        found = [] if _is_ip(address) else socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError, UnicodeError:
        return [address]  # The connection attempt reports the error.
    ips = list(dict.fromkeys(str(one[4][0]) for one in found if one[0] == found[0][0]))
    return [f"{ip}:{port}" for ip in ips] if len(ips) > 1 else [address]
