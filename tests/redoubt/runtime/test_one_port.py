"""One port for plain clients and for those under TLS: the first byte of each connection tells."""

from __future__ import annotations

import socket
import ssl
import subprocess
from collections.abc import Iterator

import pytest
import redis

from redoubt.resp.replies import OK, PONG, ErrorReply
from testbed.processes import (
    PROCESS_TIMEOUT_S,
    Connection,
    ServerProcess,
    redis_process,
    server_process,
    until,
)
from tests.redoubt.authority import Authority

pytestmark = pytest.mark.process


@pytest.fixture(scope="module")
def running(ca: Authority) -> Iterator[ServerProcess]:
    with server_process(*ca.directives(), "--repl-diskless-sync-delay", "0") as process:
        yield process


@pytest.fixture
def server(running: ServerProcess) -> Iterator[ServerProcess]:
    """Serve both kinds at one port, whatever the test before has changed."""
    admin = running.connect()
    assert admin.ask("CONFIG", "SET", "tls-port", running.port) == OK
    yield running
    assert admin.ask("CONFIG", "SET", "port", running.port, "tls-port", 0, "maxclients", 1000) == OK


def test_clients_of_both_kinds_are_served_at_one_port(server: ServerProcess, ca: Authority) -> None:
    plain, encrypted = server.connect(), ca.connect(server.port)
    assert plain.ask("SET", "a", 1) == encrypted.ask("SET", "b", 2) == OK
    assert plain.ask("GET", "b") == b"2" and encrypted.ask("GET", "a") == b"1"
    info = encrypted.ask("INFO", "server")
    assert b"name=tcp" in info and b"name=tls" in info


def test_a_client_is_undecided_until_it_speaks(server: ServerProcess, ca: Authority) -> None:
    admin = server.connect()
    silent = [Connection(server.port), Connection(server.port)]
    names = [b"addr=127.0.0.1:%d " % one.socket.getsockname()[1] for one in silent]
    until(lambda: all(name in admin.ask("CLIENT", "LIST") for name in names))
    assert silent[0].ask("PING") == PONG
    encrypted = ca.client_context("client").wrap_socket(silent[1].socket, server_hostname="localhost")
    encrypted.sendall(b"PING\r\n")
    assert encrypted.recv(100) == b"+PONG\r\n"
    encrypted.close()


def test_a_half_closed_or_idle_client_is_closed_as_on_a_plaintext_port(ca: Authority) -> None:
    with server_process(*ca.directives()) as server:
        assert server.connect().ask("CONFIG", "SET", "tls-port", server.port, "timeout", 1) == OK
        leaving, staying = server.connect(), server.connect()
        leaving.socket.shutdown(socket.SHUT_WR)
        assert leaving.read_to_end() == staying.read_to_end() == b""


def test_the_maxclients_error_reaches_plaintext_and_tls_clients(server: ServerProcess, ca: Authority) -> None:
    assert server.connect().ask("CONFIG", "SET", "maxclients", 1) == OK
    refusal = b"-ERR max number of clients reached\r\n"
    plain = server.connect()
    plain.send(b"PING\r\n")
    assert plain.read_to_end() == ca.connect(server.port).read_to_end() == refusal


def test_connections_survive_a_change_between_plaintext_and_tls(server: ServerProcess, ca: Authority) -> None:
    plain, encrypted = server.connect(), ca.connect(server.port)
    waiting = Connection(server.port)  # has not spoken yet
    name = b"addr=127.0.0.1:%d " % waiting.socket.getsockname()[1]
    until(lambda: name in plain.ask("CLIENT", "LIST"))
    assert plain.ask("CONFIG", "SET", "port", 0) == OK
    late = Connection(server.port)
    late.send(b"SET late 1\r\n")
    assert b"+OK" not in late.read_to_end()
    assert ca.connect(server.port).ask("EXISTS", "late") == 0
    assert plain.ask("PING") == encrypted.ask("PING") == waiting.ask("PING") == PONG
    assert plain.ask("CONFIG", "SET", "port", server.port, "tls-port", 0) == OK
    with pytest.raises((ssl.SSLError, ConnectionError)):
        ca.connect(server.port)
    assert server.connect().ask("PING") == encrypted.ask("PING") == PONG


def test_without_a_good_certificate_the_port_stays_plain(server: ServerProcess) -> None:
    admin = server.connect()
    assert admin.ask("CONFIG", "SET", "tls-port", 0) == OK
    reply = admin.ask("CONFIG", "SET", "tls-port", server.port, "tls-cert-file", "/gone")
    assert isinstance(reply, ErrorReply)
    assert reply.text.endswith(b"configuration: tls-cert-file '/gone': No such file or directory")
    assert admin.ask("CONFIG", "GET", "tls-port") == [b"tls-port", b"0"]
    assert server.connect().ask("PING") == PONG


def test_a_client_of_either_kind_can_end_a_script_that_takes_long(
    server: ServerProcess, ca: Authority
) -> None:
    admin, watcher = server.connect(), server.connect()
    assert admin.ask("CONFIG", "SET", "busy-reply-threshold", 100) == OK
    assert watcher.ask("PING") == PONG  # whoever connects while the script begins may wait for its end
    for kind in ("plain", "encrypted"):
        admin.send(b"EVAL 'while true do end' 0\r\n")
        until(lambda: isinstance(watcher.ask("PING"), ErrorReply))
        new = server.connect() if kind == "plain" else ca.connect(server.port)
        assert isinstance(new.ask("PING"), ErrorReply)
        assert new.ask("SCRIPT", "KILL") == OK
        assert isinstance(admin.read(), ErrorReply)
        assert new.ask("PING") == PONG


def test_redis_clients_and_replicas_connect_with_and_without_tls(
    server: ServerProcess, ca: Authority
) -> None:
    for words in ([], ca.cli_words()):
        command = ["redis-cli", "-p", str(server.port), *words, "PING"]
        assert subprocess.run(command, capture_output=True, timeout=PROCESS_TIMEOUT_S).stdout == b"PONG\n"
    for more in ({}, ca.redis_py_options()):
        client = redis.Redis(host="localhost", port=server.port, **more)
        assert client.set("shared", "1") and client.get("shared") == b"1"
        client.close()
    for is_encrypted in ("no", "yes"):
        words = ["--replicaof", "127.0.0.1", str(server.port), "--tls-replication", is_encrypted]
        with redis_process(*ca.directives(), *words) as replica:
            follower = replica.connect()
            until(lambda follower=follower: follower.ask("GET", "shared") == b"1")
