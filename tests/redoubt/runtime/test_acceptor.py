"""Accepting a crowd in batches, and backing off while the machine has no descriptor left."""

from __future__ import annotations

import errno
import os
import socket
from collections import Counter
from contextlib import ExitStack

from redoubt.runtime.net import receiving
from testbed.processes import PROCESS_TIMEOUT_S
from tests.redoubt.runtime.test_ticks import Process, process  # noqa: F401


def connect(process: Process) -> socket.socket:  # noqa: F811
    client = socket.create_connection(("127.0.0.1", process.runtime.config.port), timeout=PROCESS_TIMEOUT_S)
    client.sendall(b"PING\r\n")
    return client


def test_a_crowd_is_accepted_a_few_at_a_time(process: Process) -> None:  # noqa: F811
    [acceptor] = process.runtime.listeners.for_clients()
    make, by_iteration = acceptor.make, Counter()

    def counted():
        by_iteration[process.runtime.statistics.loop_turns] += 1
        return make()

    acceptor.make = counted
    with ExitStack() as stack:
        clients = [stack.enter_context(connect(process)) for _ in range(35)]
        process.loop.settle()
        assert list(by_iteration.values()) == [10, 10, 10, 5]
        assert [client.recv(10) for client in clients] == [b"+PONG\r\n"] * 35


def test_accept_backs_off_until_a_descriptor_is_available(process: Process) -> None:  # noqa: F811
    [acceptor] = process.runtime.listeners.for_clients()
    loop, tries_ms = process.loop, []

    def exhausted(listener: int) -> None:
        tries_ms.append(loop.times.steady_ms)
        raise OSError(errno.ENFILE, os.strerror(errno.ENFILE))

    acceptor.next_connection = exhausted
    with connect(process) as client:
        loop.settle()
        assert len(tries_ms) == 1  # an acceptor that spins tries in every event-loop iteration
        while len(tries_ms) < 2:
            loop.run_next_timer()
        assert tries_ms == [tries_ms[0], tries_ms[0] + 100]
        acceptor.next_connection = receiving.accept
        while loop.times.steady_ms <= tries_ms[0] + 200:
            loop.run_next_timer()
        assert client.recv(10) == b"+PONG\r\n"


def test_a_connection_gets_the_tcp_options_that_it_does_not_inherit(process: Process) -> None:  # noqa: F811
    [acceptor] = process.runtime.listeners.for_clients()
    options = [(socket.IPPROTO_TCP, socket.TCP_NODELAY), (socket.SOL_SOCKET, socket.SO_KEEPALIVE)]
    for option in options:
        acceptor.listener.setsockopt(*option, 0)
    descriptors = []

    def recorded(listener: int):
        if accepted := receiving.accept(listener):
            descriptors.append(accepted[0])
        return accepted

    acceptor.next_connection = recorded
    with connect(process), connect(process):
        process.loop.settle()
        assert len(descriptors) == 2
        for descriptor in descriptors:
            with socket.socket(fileno=os.dup(descriptor)) as tcp:
                assert [tcp.getsockopt(*option) for option in options] == [1, 1]
