"""A replica's send queue costs a system call per write only if a decision depends on the result."""

from __future__ import annotations

import socket
from collections.abc import Iterator

import pytest

from redoubt.runtime.net.stream import UNSAMPLED_BYTES_MAX
from redoubt.runtime.process import RunningProcess
from tests.redoubt.runtime.test_network import Process


@pytest.fixture
def master() -> Iterator[Process]:
    """Yield a master whose replica is online and reads nothing. No tick runs during the test."""
    process = Process(("repl-diskless-sync-delay", ["0"]))
    state = process.node.state
    state.process = RunningProcess()
    state.replication.stream.ensure_backlog()
    with socket.socket() as replica:
        replica.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
        replica.connect(("127.0.0.1", process.port))
        replica.sendall(f"PSYNC {state.replication.replid} {state.replication.offset + 1}\r\n".encode())
        process.until_readable(replica)
        assert replica.recv(100).startswith(b"+CONTINUE")
        [stream] = process.runtime.network.streams.values()
        with socket.fromfd(stream.descriptor, socket.AF_INET, socket.SOCK_STREAM) as accepted:
            accepted.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20)
        yield process
    process.end()


def write(master: Process, size_bytes: int) -> int:
    """Replicate a write, and return the unsent bytes that the node knows of."""
    replication = master.node.state.replication
    master.runtime.begin_iteration()
    replication.feed(0, [b"SET", b"key", bytes(size_bytes)])
    master.runtime.end_iteration()
    return replication.master.peers[0].session.unsent_bytes


def test_a_short_write_is_sampled_at_the_tick_and_each_write_from_then_on(master: Process) -> None:
    assert write(master, 10_000) == 0
    master.runtime.network.sample_backlogs()
    assert write(master, 10_000) > 10_000


def test_much_output_is_sampled_before_the_tick(master: Process) -> None:
    assert any(write(master, UNSAMPLED_BYTES_MAX // 8) for _ in range(8))


def test_min_replicas_to_write_samples_each_write(master: Process) -> None:
    master.node.state.config.assign([("min-replicas-to-write", ["1"])])
    assert write(master, 10_000) > 0


def test_a_shutdown_waits_for_output_that_no_tick_has_sampled(master: Process) -> None:
    write(master, 10_000)
    master.node.begin_shutdown(False, False, False, master.runtime.begin_iteration())
    master.runtime.end_iteration()
    assert master.runtime.exit_code == -1
    assert master.node.abort_shutdown()
