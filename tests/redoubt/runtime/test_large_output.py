"""Large output is sent without a copy and freed as it is sent, with and without TLS."""

from __future__ import annotations

import tracemalloc
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redoubt.clients.shedding import shed_clients
from redoubt.hooks.process import ProcessHook
from redoubt.resp.replies import PONG
from redoubt.runtime.net.output_queue import OutputQueue
from redoubt.runtime.process import RunningProcess
from testbed.processes import Connection
from tests.redoubt.runtime.test_handshakes import process  # noqa: F401 - a fixture

MIB = 1 << 20
SIZE = 24 * MIB


class SocketsOnly(ProcessHook):
    """The real handling of sockets, without a limit on the heap of the test process."""

    def __init__(self) -> None:
        super().__init__()
        self.real = RunningProcess()

    def drop_connection(self, link):
        self.real.drop_connection(link)

    def socket_bytes(self, link):
        return self.real.socket_bytes(link)


class Reader:
    """A client of a runtime in this process. Its blocking calls run in a thread."""

    def __init__(self, running, connect) -> None:
        self.process, self.state = running, running.node.state
        self.connection = self.call(connect, running.port)
        assert self.call(self.connection.ask, "EXISTS", "key") == 0
        self.session = list(self.state.sessions.values())[-1]

    def call(self, function, *arguments):
        loop = self.process.loop
        return loop.run_until_complete(loop.run_in_executor(None, function, *arguments))

    def queue(self, pieces) -> None:
        for piece in pieces:
            self.state.send(self.session, piece)
        self.process.wish()
        self.process.turn_until(lambda: not self.session.out)

    def skip(self, size: int) -> None:
        while size:
            data = self.connection.socket.recv(min(size, 1 << 16))
            assert data
            size -= len(data)


@pytest.fixture(params=["plain", "tls"])
def reader(request, process, ca):  # noqa: F811
    process.node.state.process = SocketsOnly()
    opened = Reader(process, ca.connect if request.param == "tls" else Connection)
    tracemalloc.start()
    yield opened
    tracemalloc.stop()
    opened.connection.close()


@pytest.mark.parametrize("piece_bytes", [1024, 1 << 16, SIZE])
def test_output_is_not_copied_even_behind_a_backlog(reader, piece_bytes):
    pieces = [b"<", *[bytes(piece_bytes)] * (SIZE // piece_bytes), b">"]
    reader.queue(pieces)
    reader.queue(pieces)
    reader.call(reader.skip, 2 * (SIZE + 2))
    assert tracemalloc.get_traced_memory()[1] < piece_bytes + 2 * MIB
    assert reader.call(reader.connection.ask, "PING") == PONG


def test_pieces_are_freed_as_they_are_sent(reader):
    reader.queue(bytes(1 << 16) for _ in range(SIZE >> 16))
    reader.call(reader.skip, SIZE // 2)
    assert tracemalloc.get_traced_memory()[0] < SIZE // 2 + MIB


def test_a_closing_connection_sends_all_output_in_order(reader):
    random = Random(1)
    pieces = [random.randbytes(size) for size in [9_000_000, *[0, 1, 7] * 2000, 70_000, 0]]
    reader.queue(pieces[:100])
    reader.session.closes_after_flush = True
    reader.queue(pieces[100:])
    with reader.connection.socket.makefile("rb") as file:
        assert reader.call(file.read) == b"".join(pieces)


@pytest.mark.parametrize("has_quit", [False, True])
def test_shedding_frees_the_output_at_once(reader, has_quit):
    reader.session.closes_after_flush = has_quit
    reader.queue([bytes(SIZE)])
    assert shed_clients(reader.state, 1, spares_waiting=False) > SIZE // 2
    assert tracemalloc.get_traced_memory()[0] < MIB


def test_one_value_does_not_count_toward_maxmemory_clients(reader):
    reader.state.config.assign([("memory-limit", ["1gb"])])
    reader.queue([b"<", bytes(SIZE), b">"])
    reader.session.sent_ms = 0
    reader.process.node.clients.memory.measure(reader.session)
    assert reader.state.limited_client_bytes < SIZE // 4 < reader.state.client_bytes


@given(st.lists(st.lists(st.binary(max_size=200), max_size=5) | st.integers(0, 300)))
def test_a_queue_behaves_like_a_string(steps):
    queue, expected = OutputQueue(), b""
    for step in steps:
        if isinstance(step, list):
            queue.extend(step)
            expected += b"".join(step)
        else:
            assert queue.take(step) == expected[:step]
            expected = expected[step:]
        assert (b"".join(queue.first_pieces()), queue.size_bytes) == (expected, len(expected))
