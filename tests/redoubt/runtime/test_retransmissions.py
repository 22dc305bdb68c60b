"""The socket options of the links between members. `tests/redoubt/cluster/test_packet_loss.py` uses them."""

import socket

import pytest

from redoubt.runtime.net.retransmissions import TCP_RTO_MAX_MS, retransmit_promptly


def test_a_link_retransmits_every_second_and_still_outlasts_a_long_cut():
    with socket.socket() as link:
        retransmit_promptly(link.fileno())
        assert link.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) > 15 * 60_000
        try:
            limit_ms = link.getsockopt(socket.IPPROTO_TCP, TCP_RTO_MAX_MS)
        except OSError:
            pytest.skip("this kernel has no TCP_RTO_MAX_MS")
        assert limit_ms == 1_000
