"""A crowd of TLS clients: their handshakes are spread over the turns of the loop."""

from __future__ import annotations

import socket
import ssl
from collections.abc import Iterator

import pytest

from redoubt.runtime.net.tls_stream import TlsStream
from testbed.processes import PROCESS_TIMEOUT_S
from tests.redoubt.authority import Authority
from tests.redoubt.runtime.test_network import Process


@pytest.fixture
def process(ca: Authority) -> Iterator[Process]:
    words = [*ca.directives(), "--tls-auth-clients", "no"]
    pairs = [(name.removeprefix("--"), [value]) for name, value in zip(words[::2], words[1::2], strict=True)]
    running = Process(*pairs)
    running.node.state.config.assign([("tls-port", [str(running.port)])])
    yield running
    running.end()


class Newcomer:
    """A client whose steps the test takes."""

    def __init__(self, port: int) -> None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        self.arrived, self.sealed = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(self.arrived, self.sealed)
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=PROCESS_TIMEOUT_S)

    def step(self) -> None:
        """Go on with the handshake, and send a PING behind its end."""
        try:
            self.tls.do_handshake()
            self.tls.write(b"PING\r\n")
        except ssl.SSLWantReadError:
            pass
        self.socket.sendall(self.sealed.read())

    def read(self) -> None:
        self.arrived.write(self.socket.recv(65536))


class Watch:
    """Writes down after each turn of the loop how many handshakes have begun, and how many have ended."""

    def __init__(self, process: Process) -> None:
        self.process = process
        self.seen = [(0, 0)]

    def turn(self) -> None:
        streams = [one for one in self.process.runtime.network.streams.values() if isinstance(one, TlsStream)]
        now = (sum(one.has_begun for one in streams), sum(one.is_established for one in streams))
        if now != self.seen[-1]:
            self.seen.append(now)
        self.process.loop.call_soon(self.turn)


def test_one_handshake_step_runs_per_iteration_and_begun_handshakes_go_first(process: Process) -> None:
    first, *others = [Newcomer(process.port) for _ in range(4)]
    process.turn_until(lambda: len(process.runtime.network.streams) == 4)
    first.step()
    process.until_readable(first.socket)
    first.read()
    for client in [*others, first]:
        client.step()
    watch = Watch(process)
    process.loop.call_soon(watch.turn)
    process.turn_until(lambda: len(watch.seen) > 5)
    assert watch.seen[1:] == [(1, 0), (1, 1), (2, 1), (3, 1), (4, 1)]
    process.until_readable(first.socket)
    first.read()
    assert first.tls.read(100) == b"+PONG\r\n"


def test_a_client_that_leaves_while_it_waits_is_forgotten(process: Process) -> None:
    clients = [Newcomer(process.port) for _ in range(4)]
    for client in clients:
        client.step()
        client.socket.close()
    process.turn_until(
        lambda: (
            process.node.state.statistics.connections_received == 4 and not process.runtime.network.streams
        )
    )
    assert not process.runtime.network.handshakes.waiting


def test_a_client_that_ends_its_input_behind_a_waiting_step_gets_its_reply(process: Process) -> None:
    clients = [Newcomer(process.port) for _ in range(4)]
    for client in clients:
        client.step()
    process.until_readable(*(client.socket for client in clients))
    for client in clients:
        client.read()
        client.step()
        client.socket.shutdown(socket.SHUT_WR)
    process.turn_until(lambda: not process.runtime.network.streams)
    for client in clients:
        with client.socket, client.socket.makefile("rb") as output:
            client.arrived.write(output.read())
        assert client.tls.read(100) == b"+PONG\r\n"
