"""Reads a TCP socket's loss counters, and tunes its retransmissions, for `redoubt.cluster.health`.

Sources: struct tcp_info in linux/tcp.h, and the kernel's tcp-thin.rst.
"""

from __future__ import annotations

import socket
import struct
from typing import Final

from redoubt.runtime.net.kernel_queues import set_option, tcp_info

# tcpi_total_retrans, tcpi_bytes_acked, tcpi_data_segs_out and tcpi_dsack_dups, which Linux 4.19 added.
COUNTERS: Final = struct.Struct("=100xI16xQ28xI56xI")
TCP_THIN_LINEAR_TIMEOUTS: Final = 16


def tcp_counters(descriptor: int) -> tuple[int, int, int]:
    """Return the segments sent, the segments lost and the bytes delivered, or zeros on an old kernel."""
    data = tcp_info(descriptor, COUNTERS.size)
    if len(data) < COUNTERS.size:
        return (0, 0, 0)
    retransmitted, delivered_bytes, sent, duplicates = COUNTERS.unpack(data)
    # A busy peer delays its acknowledgements, which provokes probes. The peer reports those as duplicates.
    return (sent, retransmitted - duplicates, delivered_bytes)


def retransmit_promptly(descriptor: int) -> None:
    """Retry six times without doubling the timeout, while few segments are in flight."""
    set_option(descriptor, socket.IPPROTO_TCP, TCP_THIN_LINEAR_TIMEOUTS, 1)
