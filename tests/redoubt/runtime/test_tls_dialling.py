"""Dialling under TLS through the real runtime, in this process: what the node hears of each outcome."""

from __future__ import annotations

import socket
from collections.abc import Iterator

import pytest

from redoubt.interfaces import LANE_REPLICA, Close, Dial, Link
from testbed.processes import PROCESS_TIMEOUT_S
from tests.redoubt.authority import Authority
from tests.redoubt.runtime.test_network import Process, Witness


@pytest.fixture
def process(ca: Authority) -> Iterator[Process]:
    words = [*ca.directives(), "--tls-replication", "yes"]
    pairs = zip(words[::2], words[1::2], strict=True)
    running = Process(*[(name.removeprefix("--"), [value]) for name, value in pairs])
    yield running
    running.end()


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as opened:
        opened.settimeout(PROCESS_TIMEOUT_S)
        yield opened


def test_a_peer_that_does_not_answer_the_handshake_has_failed_in_time(
    process: Process, listener: socket.socket
) -> None:
    witness = Witness()
    process.wish(Dial(Link(witness, LANE_REPLICA), "127.0.0.1", listener.getsockname()[1], 200))
    assert process.until(witness, 1) == [("failed", False)]


def test_a_peer_that_speaks_plainly_has_failed(process: Process, listener: socket.socket) -> None:
    witness = Witness()
    process.wish(Dial(Link(witness, LANE_REPLICA), "127.0.0.1", listener.getsockname()[1], 3_600_000))
    process.until_readable(listener)
    peer, _ = listener.accept()
    process.until_readable(peer)
    assert peer.recv(3) == b"\x16\x03\x01"  # a handshake, and no command
    peer.sendall(b"-ERR what is this\r\n")
    assert process.until(witness, 1) == [("failed", False)]
    peer.close()


def test_a_link_cancelled_during_the_handshake_is_closed_once(
    process: Process, listener: socket.socket
) -> None:
    witness = Witness()
    link = Link(witness, LANE_REPLICA)
    process.wish(Dial(link, "127.0.0.1", listener.getsockname()[1], 3_600_000))
    process.until_readable(listener)
    link.is_closed = True
    process.wish(Close(link))
    assert process.until(witness, 1) == [("closed", None)]
    process.turn(0.05)
    assert witness.events == [("closed", None)]


def test_a_link_to_the_cluster_stays_plain_without_tls_cluster(
    process: Process, listener: socket.socket
) -> None:
    witness = Witness()
    address = listener.getsockname()
    process.wish(Dial(Link(witness, LANE_REPLICA), *address, timeout_ms=5000, uses_cluster_tls=True))
    assert process.until(witness, 1) == [("opened", "127.0.0.1")]
