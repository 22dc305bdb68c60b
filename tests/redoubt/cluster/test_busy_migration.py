"""A slot migration keeps its write pause while clients occupy the source, the target and their replicas."""

from __future__ import annotations

import selectors
import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest

from testbed.processes import until
from tests.redoubt.cluster.test_migration_processes import Cluster

pytestmark = pytest.mark.process

# Each command is too short for the fair queue. One round of all clients takes longer than the write pause.
CLIENTS = 200
COMMAND = b"DEBUG SLEEP 0.0003\r\n"


@contextmanager
def occupied(ports: list[int]) -> Iterator[None]:
    """Keep one command of each client waiting at each server. Sleeping commands need no CPU."""
    has_ended = threading.Event()

    def answer(selector: selectors.BaseSelector) -> None:
        while not has_ended.is_set():
            for key, _ in selector.select(0.1):
                assert key.data.recv(64) == b"+OK\r\n"
                key.data.send(COMMAND)

    with ExitStack() as stack:
        selector = stack.enter_context(selectors.DefaultSelector())
        addresses = [("127.0.0.1", port) for port in ports] * CLIENTS
        clients = [stack.enter_context(socket.create_connection(address)) for address in addresses]
        for client in clients:
            selector.register(client, selectors.EVENT_READ, client)
            client.send(COMMAND)
        for client in clients:  # All connections are accepted before the test begins.
            client.recv(1, socket.MSG_PEEK)
        thread = threading.Thread(target=answer, args=(selector,))
        thread.start()
        try:
            yield
        finally:
            has_ended.set()
            thread.join()


def test_slots_move_between_overloaded_masters() -> None:
    with ExitStack() as stack:
        cluster = Cluster(stack, 1, "--enable-debug-command", "yes")
        cluster.fill(2000, 100)
        source = cluster.all[0].connect()
        with occupied([node.port for node in cluster.all]):
            cluster.move(0, 4000)

            def state() -> bytes:
                row = source.ask("CLUSTER", "GETSLOTMIGRATIONS")[0]
                return row[row.index(b"state") + 1]

            until(lambda: state() in (b"success", b"failed"), "the migration ends")
            assert state() == b"success"
