"""Bounds, measures and frees the kernel's queues of a client's TCP socket.

cgroup v2 charges these queues to the container, and Linux lets each grow to several megabytes.
`redoubt.runtime.net.stream` calls this module only under the memory limit of such a cgroup.

Sources: tcp(7), socket(7), connect(2), and tcp_notsent_lowat in the kernel's ip-sysctl.rst.
"""

from __future__ import annotations

import ctypes
import socket
import struct
from termios import FIONREAD, TIOCOUTQ
from typing import Final

from redoubt.runtime.net.sending import queued_bytes

# Further output waits in the server, where subscribers share one copy of a message. Bytes in flight do not
# count, so this does not limit the throughput of a distant client.
UNSENT_BYTES_MAX: Final = 64 * 1024
# The largest size that Linux allows by default. The kernel doubles it for its own overhead.
RECEIVE_BUFFER_BYTES: Final = 208 * 1024
# A fixed receive buffer would slow the requests of a client with a longer round-trip time.
NEARBY_RTT_US_MAX: Final = 5000
# From linux/tcp.h. A Python that was built with old headers, such as conda-forge's, lacks the name.
TCP_NOTSENT_LOWAT: Final = 25
# The beginning of struct tcp_info, up to tcpi_rtt.
TCP_INFO_RTT: Final = struct.Struct("68xI")
# A struct sockaddr with the family AF_UNSPEC.
NO_ADDRESS: Final = bytes(16)


def bound_queues(descriptor: int) -> None:
    """Limit both queues of a new connection."""
    set_option(descriptor, socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, UNSENT_BYTES_MAX)
    if _round_trip_us(descriptor) <= NEARBY_RTT_US_MAX:
        set_option(descriptor, socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)


def unbound_send_queue(descriptor: int) -> None:
    """Restore the default for a replica, because only the writes in the kernel survive a killed master."""
    set_option(descriptor, socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, 0)


def kernel_bytes(descriptor: int) -> int:
    """Return the unread input and the unacknowledged output."""
    return queued_bytes(descriptor, FIONREAD) + queued_bytes(descriptor, TIOCOUTQ)


def reset_connection(descriptor: int) -> None:
    """Send a TCP reset and free both queues, but keep the descriptor open.

    After an ordinary close, the kernel keeps the output for as long as it tries to deliver it.
    """
    ctypes.CDLL(None).connect(descriptor, NO_ADDRESS, len(NO_ADDRESS))


def set_option(descriptor: int, level: int, option: int, value: int) -> None:
    """Set a socket option, if the kernel has the option."""
    tcp = socket.socket(socket.AF_INET, socket.SOCK_STREAM, 0, descriptor)
    try:
        tcp.setsockopt(level, option, value)
    except OSError:
        pass  # A sandbox may lack the option. The queue is still measured.
    finally:
        tcp.detach()


def tcp_info(descriptor: int, size_bytes: int) -> bytes:
    """Return the beginning of a socket's struct tcp_info, or less if the kernel does not provide it."""
    tcp = socket.socket(socket.AF_INET, socket.SOCK_STREAM, 0, descriptor)
    try:
        return tcp.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, size_bytes)
    except OSError:
        return b""
    finally:
        tcp.detach()


def _round_trip_us(descriptor: int) -> int:
    data = tcp_info(descriptor, TCP_INFO_RTT.size)
    return int(TCP_INFO_RTT.unpack(data)[0]) if len(data) == TCP_INFO_RTT.size else 0
