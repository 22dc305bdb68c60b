"""Creates listening TCP and Unix sockets, and sets the options of connections.

The sockets are not created through asyncio, for two reasons. A `bind` address with a leading dash is optional
while the others are required, and an error must name the address as Redis does.
"""

from __future__ import annotations

import errno
import grp
import os
import socket
from typing import Any, Final

# The errors that are ignored for an address with a leading dash.
OPTIONAL_ADDRESS_ERRORS = (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT, errno.EPROTONOSUPPORT, errno.EADDRINUSE)
# Linux refuses longer keepalive times.
KEEPALIVE_S_MAX: Final = 32767


class ListenError(Exception):
    """An address could not be bound. The text matches Redis's log message."""

    def __init__(self, text: str, port: int = 0) -> None:
        super().__init__(text)
        self.port = port


def open_sockets(addresses: list[str], port: int, backlog: int, keepalive_s: int = 0) -> list[socket.socket]:
    """Listen on every `bind` address. Raise ListenError if a required address fails."""
    sockets: list[socket.socket] = []
    for address in addresses:
        host = address.removeprefix("-")
        try:
            sockets.append(listening_socket(host, port, backlog, keepalive_s))
        except OSError as error:
            if address.startswith("-") and error.errno in OPTIONAL_ADDRESS_ERRORS:
                continue
            for opened in sockets:
                opened.close()
            raise ListenError(
                f"Could not create server TCP listening socket {host}:{port}: bind: {error.strerror}", port
            ) from error
    if not sockets:
        text = (
            f"Could not create server TCP listening socket: none of the bind addresses {addresses} is "
            "available"
        )
        raise ListenError(text, port)
    return sockets


def listening_socket(host: str, port: int, backlog: int, keepalive_s: int) -> socket.socket:
    """Bind and listen on one address. `*` means all IPv4 addresses, and `::*` all IPv6 addresses."""
    is_v6 = ":" in host
    listener = socket.socket(socket.AF_INET6 if is_v6 else socket.AF_INET, socket.SOCK_STREAM)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        set_tcp_options(listener, keepalive_s)  # On Linux, accepted connections inherit the options.
        if is_v6:
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        listener.bind(({"*": "0.0.0.0", "::*": "::"}.get(host, host), port))
        listener.listen(backlog)
        listener.setblocking(False)
    except OSError:
        listener.close()
        raise
    return listener


def unix_socket(path: str, mode: int, group: str, backlog: int) -> socket.socket:
    """Listen on a Unix socket, replacing any stale file at `path`.

    `group` is a name or a number. An empty string keeps the group of the process.
    """
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        if os.path.exists(path):
            os.unlink(path)
        listener.bind(path)
        if group:
            os.chown(path, -1, int(group) if group.isdigit() else grp.getgrnam(group).gr_gid)
        if mode:
            os.chmod(path, mode)
        listener.listen(backlog)
        listener.setblocking(False)
    except KeyError:
        listener.close()
        raise ListenError(f"Failed opening Unix socket: group '{group}' does not exist") from None
    except OSError as error:
        listener.close()
        text = os.strerror(error.errno or 0)
        raise ListenError(f"Failed opening Unix socket: bind: {text}") from error
    return listener


def set_tcp_options(tcp: socket.socket, keepalive_s: int) -> None:
    """Send small replies at once, and detect a vanished host unless `keepalive_s` is 0."""
    for level, option, value in _tcp_options(keepalive_s):
        try:
            tcp.setsockopt(level, option, value)
        except OSError:
            pass  # A sandbox may lack the option, and the connection works without the option.


def has_tcp_options(tcp: socket.socket, keepalive_s: int) -> bool:
    """Return whether a socket is known to have the options of `set_tcp_options`."""
    try:
        return all(
            tcp.getsockopt(level, option) == value for level, option, value in _tcp_options(keepalive_s)
        )
    except OSError:
        return False


def _tcp_options(keepalive_s: int) -> list[tuple[int, int, int]]:
    options = [
        (socket.IPPROTO_TCP, socket.TCP_NODELAY, 1),
        (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1 if keepalive_s > 0 else 0),
    ]
    if keepalive_s > 0:
        idle_s = min(keepalive_s, KEEPALIVE_S_MAX)
        options.append((socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, idle_s))
        options.append((socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, max(1, idle_s // 3)))
        options.append((socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 3))
    return options


def format_address(address: Any) -> str:
    """Format a socket address as Redis does: host:port, [v6]:port, or path:0."""
    if isinstance(address, tuple):
        host, port = address[0], address[1]
        return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    # An abstract Unix socket has bytes for a name, and no path.
    return f"{address}:0" if address and isinstance(address, str) else ""
