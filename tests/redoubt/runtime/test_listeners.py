"""CONFIG SET of where the server listens, and from where it connects."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from redoubt.resp.replies import OK, PONG, ErrorReply
from testbed.ports import free_port
from testbed.processes import PROCESS_TIMEOUT_S, Connection, ServerProcess, redis_process, server_process
from tests.redoubt.harness import Harness

pytestmark = pytest.mark.process

TAKEN = ErrorReply(
    b"ERR CONFIG SET failed (possibly related to argument 'port') - "
    b"Unable to listen on this port. Check server logs."
)
ADDRESS_TAKEN = ErrorReply(
    b"ERR CONFIG SET failed (possibly related to argument 'bind') - Failed to bind to specified addresses."
)


@pytest.fixture(params=["redoubt", "redis-7.0"])
def server(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ServerProcess]:
    """Run ours, and the judge: what is expected here is what Redis does."""
    run = server_process if request.param == "redoubt" else redis_process
    config = tmp_path / "server.conf"
    config.write_text("bind 127.0.0.1\n")
    with run(config=str(config)) as process:
        yield process


@pytest.fixture
def taken_port() -> Iterator[int]:
    """Hold a port on which the server cannot listen."""
    with socket.socket() as holder:
        holder.bind(("127.0.0.1", 0))
        holder.listen()
        yield holder.getsockname()[1]


def is_free(port: int, host: str = "127.0.0.1") -> bool:
    """Say whether nobody listens there."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((host, port))
            probe.listen()
        except OSError:
            return False
        return True


def test_a_port_change_applies_at_once_and_keeps_existing_connections(
    server: ServerProcess, tmp_path: Path
) -> None:
    client, port = server.connect(), free_port()
    assert client.ask("CONFIG", "SET", "port", port) == OK
    assert Connection(port).ask("PING") == client.ask("PING") == PONG
    assert is_free(server.port)
    assert client.ask("CONFIG", "REWRITE") == OK
    assert f"port {port}" in (tmp_path / "server.conf").read_text().splitlines()


def test_a_port_that_is_taken_is_refused_and_the_old_one_stays(
    server: ServerProcess, taken_port: int
) -> None:
    client = server.connect()
    assert client.ask("CONFIG", "SET", "port", taken_port) == TAKEN
    assert client.ask("CONFIG", "GET", "port") == [b"port", b"%d" % server.port]
    assert server.connect().ask("PING") == PONG


def test_other_addresses_of_the_same_port_take_over(server: ServerProcess) -> None:
    client = server.connect()
    assert client.ask("CONFIG", "SET", "bind", "127.0.0.2") == OK
    assert Connection(server.port, "127.0.0.2").ask("PING") == client.ask("PING") == PONG
    assert is_free(server.port)
    assert client.ask("CONFIG", "SET", "bind", "* -::*") == OK
    assert server.connect().ask("PING") == PONG


def test_an_address_that_is_taken_is_refused_and_the_old_ones_stay(server: ServerProcess) -> None:
    client = server.connect()
    with socket.socket() as holder:
        holder.bind(("127.0.0.2", server.port))
        holder.listen()
        assert client.ask("CONFIG", "SET", "bind", "127.0.0.3 127.0.0.2") == ADDRESS_TAKEN
    assert client.ask("CONFIG", "GET", "bind") == [b"bind", b"127.0.0.1"]
    assert server.connect().ask("PING") == PONG


@pytest.mark.parametrize(("name", "value"), [("port", "0"), ("bind", "")])
def test_a_server_may_stop_to_listen_and_begin_again(server: ServerProcess, name: str, value: str) -> None:
    client = server.connect()
    before = client.ask("CONFIG", "GET", name)[1]
    assert client.ask("CONFIG", "SET", name, value) == OK
    assert is_free(server.port)
    assert client.ask("CONFIG", "SET", name, before) == OK
    assert server.connect().ask("PING") == PONG


def test_outgoing_connections_start_at_the_new_address(server: ServerProcess) -> None:
    client = server.connect()
    with ExitStack() as stack:
        master = stack.enter_context(socket.socket())
        master.bind(("127.0.0.1", 0))
        master.listen()
        master.settimeout(PROCESS_TIMEOUT_S)
        assert client.ask("CONFIG", "SET", "bind-source-addr", "127.0.0.3") == OK
        client.ask("REPLICAOF", "127.0.0.1", master.getsockname()[1])
        replica, address = master.accept()
        replica.close()
        client.ask("REPLICAOF", "NO", "ONE")
    assert address[0] == "127.0.0.3"


def test_a_port_change_is_announced_and_keeps_the_bus_port() -> None:
    client = Harness("--cluster-enabled", "yes", "--port", "7000").connect()
    assert client.ask("CONFIG", "SET", "port", "7001") == OK
    assert b":7001@17000 myself" in client.ask("CLUSTER", "NODES")


def test_the_port_of_sentinels_protocol_opens_and_closes_while_the_server_runs(taken_port: int) -> None:
    with server_process("--cluster-enabled", "yes", "--cluster-port", str(free_port())) as server:
        client, port = server.connect(), free_port()
        assert client.ask("CONFIG", "SET", "sentinel-port", port) == OK
        listener = Connection(port)
        assert listener.ask("ROLE") == [b"sentinel", [b"mymaster"]]
        refusal = client.ask("CONFIG", "SET", "sentinel-port", taken_port)
        assert refusal == ErrorReply(TAKEN.text.replace(b"'port'", b"'sentinel-port'"))
        assert Connection(port).ask("PING") == PONG
        assert client.ask("CONFIG", "SET", "sentinel-port", 0) == OK
        assert is_free(port)
        assert listener.ask("PING") == PONG


def test_a_server_without_a_cluster_has_no_port_of_sentinels_protocol() -> None:
    with server_process() as server:
        refusal = server.connect().ask("CONFIG", "SET", "sentinel-port", free_port())
        assert isinstance(refusal, ErrorReply)
        assert refusal.text.endswith(b"sentinel-port requires cluster-enabled yes")
