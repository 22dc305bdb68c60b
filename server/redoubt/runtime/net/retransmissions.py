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
TCP_USER_TIMEOUT: Final = 18
TCP_RTO_MAX_MS: Final = 44  # Linux 6.15 added this option.
# The lowest limit that the kernel accepts.
RETRANSMISSION_MS_MAX: Final = 1_000
# The kernel's usual time to give up a connection. The limit above would shorten that time to 14 s.
GIVE_UP_MS: Final = 924_600


def tcp_counters(descriptor: int) -> tuple[int, int, int]:
    """Return the segments sent, the segments lost and the bytes delivered, or zeros on an old kernel."""
    data = tcp_info(descriptor, COUNTERS.size)
    if len(data) < COUNTERS.size:
        return (0, 0, 0)
    retransmitted, delivered_bytes, sent, duplicates = COUNTERS.unpack(data)
    # A busy peer delays its acknowledgements, which provokes probes. The peer reports those as duplicates.
    return (sent, retransmitted - duplicates, delivered_bytes)


def retransmit_promptly(descriptor: int) -> None:
    """Retry six times without doubling the timeout, and limit that timeout if the kernel can.

    Each lost acknowledgement inflates the measured round-trip time. Without the limit, a link that loses
    a third of its packets soon waits for many seconds after each loss.
    """
    set_option(descriptor, socket.IPPROTO_TCP, TCP_THIN_LINEAR_TIMEOUTS, 1)
    set_option(descriptor, socket.IPPROTO_TCP, TCP_RTO_MAX_MS, RETRANSMISSION_MS_MAX)
    set_option(descriptor, socket.IPPROTO_TCP, TCP_USER_TIMEOUT, GIVE_UP_MS)
