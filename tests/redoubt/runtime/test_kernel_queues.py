"""Where a cgroup charges socket queues, they are bounded, charged to their clients and freed with them."""

from __future__ import annotations

import socket
import struct

import pytest

from redoubt.clients.shedding import shed_clients, sheddable_bytes
from redoubt.runtime.net.kernel_queues import TCP_NOTSENT_LOWAT, UNSENT_BYTES_MAX
from testbed.processes import Connection
from tests.redoubt.runtime.test_handshakes import process  # noqa: F401 - a fixture
from tests.redoubt.runtime.test_large_output import MIB, Reader, SocketsOnly

SO_MEMINFO = 55


class Charged(SocketsOnly):
    def __init__(self) -> None:
        super().__init__()
        self.charges_sockets = True
        self.measurements = 0

    def measure_cgroup(self):
        self.measurements += 1


@pytest.fixture
def reader(process):  # noqa: F811
    process.node.state.process = Charged()
    opened = Reader(process, Connection)
    yield opened
    opened.connection.close()


def served_socket(reader):
    return socket.fromfd(reader.session.handle.descriptor, socket.AF_INET, socket.SOCK_STREAM)


def send_queue_bytes(reader):
    """Return SK_MEMINFO_WMEM_QUEUED, which is what a cgroup is charged."""
    with served_socket(reader) as served:
        return struct.unpack("6I", served.getsockopt(socket.SOL_SOCKET, SO_MEMINFO, 24))[5]


def test_the_send_queue_is_bounded_and_all_output_arrives(reader):
    reader.queue([bytes(8 * MIB)])
    assert 0 < send_queue_bytes(reader) < MIB // 2
    reader.call(reader.skip, 8 * MIB)


def test_shedding_resets_the_connection_and_empties_its_queues_at_once(reader):
    reader.queue([bytes(8 * MIB)])
    measurements = reader.state.process.measurements
    shed_clients(reader.state, 1, spares_waiting=False)
    assert send_queue_bytes(reader) == 0
    assert reader.state.process.measurements > measurements
    with pytest.raises(ConnectionResetError):
        reader.skip(8 * MIB)


def test_unread_input_is_charged_to_its_client(reader):
    reader.session.is_paused = True
    reader.session.handle.pause_reading()
    reader.connection.send(bytes(50_000))
    reader.process.turn_until(lambda: sheddable_bytes(reader.state, spares_waiting=False) > 50_000)
    reader.state.process.charges_sockets = False
    assert sheddable_bytes(reader.state, spares_waiting=False) == 0


def test_the_cgroup_is_measured_after_much_output(reader):
    reader.state.config.assign([("memory-limit", ["32mb"])])
    reader.process.runtime.plan_measurement()
    reader.queue([bytes(1000)])
    assert reader.state.process.measurements == 0
    reader.queue([bytes(12 * MIB)])
    assert reader.state.process.measurements == 1


def test_a_replica_keeps_the_whole_send_queue(reader):
    with served_socket(reader) as served:
        assert served.getsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT) == UNSENT_BYTES_MAX
        reader.call(reader.connection.ask, "REPLCONF", "capa", "eof")
        reader.connection.send(b"PSYNC ? -1\r\n")
        reader.process.turn_until(lambda: reader.session.is_replica)
        assert served.getsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT) == 0


@pytest.mark.parametrize("is_half_closed", [False, True])
def test_a_pipeline_beyond_the_receive_queue_can_be_sent_before_any_reply_is_read(reader, is_half_closed):
    reader.state.config.assign([("maxmemory-clients", ["32mb"])])
    connection, key, value, count = reader.connection, b"k" * 500, bytes(100_000), 2500
    connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65536)

    def exchange():
        connection.ask("SET", key, value)
        connection.send(b"*2\r\n$3\r\nGET\r\n$500\r\n%b\r\n" % key * count)
        if is_half_closed:
            connection.socket.shutdown(socket.SHUT_WR)
        return sum(connection.read() == value for _ in range(count))

    assert reader.call(exchange) == count
