"""The poller shares the thread with uvloop, and its transports lose neither output nor descriptors."""

from __future__ import annotations

import asyncio
import os
import select
import signal
import socket
import struct
import threading
from contextlib import ExitStack, closing
from random import Random

import pytest
import uvloop

from redoubt.config.config import Config
from redoubt.node import Node
from redoubt.runtime.clock import Clock
from redoubt.runtime.loop import Runtime
from redoubt.runtime.net.transport import Receiver, Transport
from testbed.processes import PROCESS_TIMEOUT_S
from tests.redoubt.runtime.test_network import Process


class Recorder(Receiver):
    def __init__(self) -> None:
        self.events = []
        self.on_data = self.events.append
        self.lost = asyncio.Event()

    def data_received(self, data):
        self.on_data(data)

    def resume_writing(self):
        self.events.append("drained")

    def connection_lost(self, error):
        self.events.append(("lost", type(error)))
        self.lost.set()


class Pair:
    """One transport in a runtime without ticks, so that a missed wake-up hangs the test."""

    def __init__(self) -> None:
        self.loop, clock = uvloop.new_event_loop(), Clock()
        self.runtime = Runtime(Node(Config(), Random(1), clock.now_ms()), self.loop, clock)
        ours, self.peer = socket.socketpair()
        ours.setblocking(False)
        self.peer.settimeout(PROCESS_TIMEOUT_S)
        self.recorder = Recorder()
        self.transport = Transport(self.runtime.network.poller, ours.detach(), "", "", True)
        self.transport.start(lambda: self.recorder)

    def until_lost(self) -> list:
        self.loop.run_until_complete(self.recorder.lost.wait())
        return self.recorder.events

    def close(self) -> None:
        self.peer.close()
        self.loop.close()


@pytest.fixture
def pair():
    with closing(Pair()) as opened:
        yield opened


@pytest.mark.parametrize("is_flooded", [False, True])
@pytest.mark.parametrize("source", ["callback", "timer", "thread", "signal", "descriptor"])
def test_work_for_uvloop_interrupts_the_poller(pair: Pair, source: str, is_flooded: bool) -> None:
    loop, end = pair.loop, pair.transport.abort
    if source == "signal":
        loop.add_signal_handler(signal.SIGUSR2, end)
    schedule = {
        "callback": lambda: loop.call_soon(end),
        "timer": lambda: loop.call_later(0.005, end),
        "thread": lambda: threading.Timer(0.005, loop.call_soon_threadsafe, [end]).start(),
        "signal": lambda: threading.Timer(0.005, os.kill, [os.getpid(), signal.SIGUSR2]).start(),
        "descriptor": lambda: loop.add_writer(pair.peer.fileno(), end),
    }[source]
    inputs = []

    def on_data(data: bytes) -> None:
        inputs.append(data)
        if len(inputs) == 20:  # By now the poller runs without uvloop.
            schedule()
        if len(inputs) < 20 or is_flooded:
            pair.peer.send(b"x")

    pair.recorder.on_data = on_data
    pair.peer.send(b"x")
    assert pair.until_lost() == [("lost", type(None))]


@pytest.mark.parametrize("is_paused_at_hangup", [False, True])
def test_an_idle_poller_sleeps(pair: Pair, is_paused_at_hangup: bool) -> None:
    poller, waits = pair.runtime.network.poller, []
    wait = poller._wait
    poller._wait = lambda may_sleep: waits.append(may_sleep) or wait(may_sleep)
    if is_paused_at_hangup:
        pair.transport.pause_reading()
        pair.peer.close()
    pair.loop.call_later(0.05, pair.transport.abort)
    pair.until_lost()
    assert len(waits) < 20


def test_close_sends_all_buffered_output_in_order(pair: Pair) -> None:
    random = Random(1)
    pieces = [random.randbytes(size) for size in [900_000, *[0, 1, 7] * 2000, 0, 300_000, 0]]
    pair.transport.write(pieces[0])
    pair.transport.writelines(pieces[1:])
    pair.transport.close()
    pair.transport.write(b"too late")
    with pair.peer.makefile("rb") as file:
        received = pair.loop.run_until_complete(pair.loop.run_in_executor(None, file.read))
    assert received == b"".join(pieces)
    assert pair.until_lost() == ["drained", ("lost", type(None))]


def test_input_is_read_before_a_failed_write_ends_the_connection(pair: Pair) -> None:
    pair.transport.write(bytes(5_000_000))
    pair.peer.send(b"last words")
    pair.peer.close()
    assert pair.until_lost() == [b"last words", ("lost", BrokenPipeError)]
    assert pair.transport.get_write_buffer_size() == 0


def test_a_fault_in_a_receiver_closes_its_socket(pair: Pair) -> None:
    pair.recorder.on_data = lambda data: 1 // 0
    pair.peer.send(b"x")
    assert (pair.until_lost(), pair.runtime.node.state.faults.count) == ([("lost", type(None))], 1)
    assert pair.peer.recv(1) == b""


@pytest.fixture
def clients():
    process = Process()
    with ExitStack() as stack:
        address = ("127.0.0.1", process.port)
        opened = [stack.enter_context(socket.create_connection(address, PROCESS_TIMEOUT_S)) for _ in range(2)]
        process.turn_until(lambda: len(process.runtime.network.streams) == 2)
        yield process, *opened
    process.end()


def until_arrived(process: Process, count: int) -> None:
    poll = select.poll()
    for descriptor in process.runtime.network.streams:
        poll.register(descriptor, select.POLLIN)
    while len(poll.poll()) < count:
        pass


def test_the_ready_clients_share_one_iteration(clients) -> None:
    process, first, second = clients
    first.sendall(b"PING\r\n")
    second.sendall(b"PING\r\n")
    until_arrived(process, 2)
    before = process.runtime.statistics.loop_turns
    process.runtime.network.poller.iterate()
    assert process.runtime.statistics.loop_turns == before + 1
    assert first.recv(10) == second.recv(10) == b"+PONG\r\n"


def test_a_worker_whose_connection_was_reset_takes_no_job(clients) -> None:
    process, worker, producer = clients
    worker.sendall(b"BLPOP jobs 0\r\n")
    process.turn_until(lambda: process.node.state.blocking.waiting)
    worker.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    worker.close()
    until_arrived(process, 1)
    producer.sendall(b"RPUSH jobs job\r\nLLEN jobs\r\n")
    until_arrived(process, 2)
    process.until_readable(producer)
    assert producer.recv(10) == b":1\r\n:1\r\n"
