"""How a stream shares the event loop: pauses and large replies lose no input or output."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import suppress
from random import Random

import pytest

from redoubt.clients import blocking
from redoubt.clients.holds import BOUNDED_INPUT_BYTES
from redoubt.dispatch.pipeline import TURN_COMMANDS_MAX
from redoubt.resp.replies import encode_command
from redoubt.runtime.net.stream import ITERATION_INPUT_BYTES_MAX, Stream
from redoubt.state.server import Session
from redoubt.state.wait_reasons import UNREAD_OUTPUT
from tests.redoubt.runtime.test_network import Process

COUNT = 2 * TURN_COMMANDS_MAX + 1
PIPELINE = encode_command([b"CLIENT", b"REPLY", b"OFF"]) + encode_command([b"INCR", b"n"]) * COUNT


@pytest.fixture
def connected() -> Iterator[tuple[Process, Stream]]:
    process = Process()
    with socket.create_connection(("127.0.0.1", process.port)):
        process.turn_until(lambda: process.runtime.network.streams)
        [stream] = process.runtime.network.streams.values()
        yield process, stream
    process.end()


def test_the_end_of_input_waits_for_an_interrupted_pipeline(connected: tuple[Process, Stream]) -> None:
    process, stream = connected
    stream.data_received(PIPELINE)
    stream.eof_received()  # as for a TLS close_notify in the same read
    process.turn_until(lambda: stream.link is None)
    assert process.node.state.keyspaces[0].get(b"n") in (COUNT, b"%d" % COUNT)


@pytest.mark.parametrize("is_held", [False, True])
def test_the_end_of_input_waits_for_the_commands_behind_a_served_blpop(
    connected: tuple[Process, Stream], is_held: bool
) -> None:
    process, stream = connected
    link = stream.link
    assert isinstance(link, Session)
    stream.data_received(b"BLPOP jobs 0\r\n")
    if is_held:
        stream.data_received(encode_command([b"SET", b"large", bytes(BOUNDED_INPUT_BYTES)]))
    stream.data_received(PIPELINE)
    assert (link.input_bytes() > BOUNDED_INPUT_BYTES) == is_held
    process.turn_until(lambda: stream.is_reading and not process.runtime.is_in_iteration)
    process.runtime.begin_iteration()
    blocking.unblock(link, None)
    process.node.take_effects()
    assert link.is_paused and stream.is_reading
    stream.eof_received()
    process.turn_until(lambda: stream.link is None)
    assert process.node.state.keyspaces[0].get(b"n") in (COUNT, b"%d" % COUNT)


def test_an_interrupted_pipeline_continues_after_a_failed_write(connected: tuple[Process, Stream]) -> None:
    process, stream = connected
    stream.data_received(PIPELINE)
    stream.give_up_writing()
    process.turn_until(lambda: stream.is_reading or stream.link is None)
    assert process.node.state.keyspaces[0].get(b"n") in (COUNT, b"%d" % COUNT)


def test_reading_pauses_for_one_iteration_after_much_input(connected: tuple[Process, Stream]) -> None:
    process, stream = connected
    stream.data_received(b"*1\r\n$9000000\r\n" + bytes(ITERATION_INPUT_BYTES_MAX - 100))
    assert stream.is_reading
    stream.data_received(bytes(100))
    assert not stream.is_reading
    process.turn_until(lambda: stream.is_reading)
    stream.data_received(bytes(100))
    assert stream.is_reading


def test_large_replies_arrive_in_order_through_a_full_socket() -> None:
    process = Process()
    values = [Random(size).randbytes(size) for size in (3_000_000, 40_000, 5)]
    for index, value in enumerate(values):
        process.node.state.keyspaces[0].set(b"%d" % index, value)
    expected = b"".join(b"$%d\r\n%b\r\n" % (len(value), value) for value in values) * 3
    received = bytearray()

    def is_complete() -> bool:
        with suppress(BlockingIOError):
            while data := client.recv(1 << 20):
                received.extend(data)
        return len(received) >= len(expected)

    with socket.create_connection(("127.0.0.1", process.port)) as client:
        client.sendall(b"GET 0\r\nGET 1\r\nGET 2\r\n" * 3)
        client.setblocking(False)
        process.turn_until(is_complete)
    process.end()
    assert received == expected
    assert process.node.state.statistics.net_output_bytes == len(expected)


@pytest.mark.parametrize("is_backed_up", [False, True])
def test_the_commands_of_a_client_that_closes_without_reading_still_run(is_backed_up: bool) -> None:
    process = Process()
    state = process.node.state
    state.keyspaces[0].set(b"large", bytes(1_000_000))
    with socket.create_connection(("127.0.0.1", process.port)) as client:
        client.sendall(b"GET large\r\nINCR n\r\n" * 100)
        process.turn_until(lambda: state.holds.active & UNREAD_OUTPUT.bit or not is_backed_up)
    process.turn_until(lambda: state.statistics.connections_received and not state.sessions)
    process.end()
    assert state.keyspaces[0].get(b"n") in (100, b"100")
