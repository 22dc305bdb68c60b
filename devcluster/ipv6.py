"""The addresses of the IPv6 mode, which needs root.

All of 127.0.0.0/8 is local, but IPv6 has only one loopback address. Each devcluster therefore gets a unique
local prefix with a route to the loopback device, so that no packet leaves the machine. A program can bind
only to an address that the device has, so each address is added before its first use.
"""

from __future__ import annotations

import subprocess
from ipaddress import IPv6Address

from devcluster.commands import run


def prefix(block: int) -> str:
    """Return the /48 of an address block."""
    return f"{address(block, 0, 0)}/48"


def address(block: int, subnet: int, host: int) -> str:
    """Return an address of a block in its canonical form."""
    return str(IPv6Address(f"fd72:6462:{block + 1:x}:{subnet:x}::{host:x}"))


def bracketed(host: str) -> str:
    """Return a host as a URL needs it."""
    return f"[{host}]" if ":" in host else host


def add_route(block: int) -> None:
    """Keep the packets for a block on this machine."""
    run("ip", "-6", "route", "replace", "local", prefix(block), "dev", "lo")


def make_bindable(host: str) -> None:
    """Add an IPv6 address to the loopback device. An IPv4 address needs nothing."""
    if ":" in host:
        run("ip", "-6", "address", "replace", f"{host}/128", "dev", "lo", "nodad")


def remove(block: int) -> None:
    """Remove the addresses and the route of a block. The caller must hold the claim on the block."""
    subprocess.run(["ip", "-6", "address", "flush", "dev", "lo", "to", prefix(block)], capture_output=True)
    subprocess.run(["ip", "-6", "route", "delete", "local", prefix(block), "dev", "lo"], capture_output=True)
