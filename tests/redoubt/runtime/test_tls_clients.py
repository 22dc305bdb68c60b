"""Clients under TLS: the same server behind another port, with certificates that may change at any time."""

from __future__ import annotations

import shutil
import socket
import ssl
import subprocess
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
import redis

from redoubt.resp.decoder import NEED_MORE
from redoubt.resp.replies import OK, PONG, ErrorReply
from redoubt.runtime.tls.session import IDLE_SESSION_BYTES
from testbed.ports import free_port
from testbed.processes import (
    PROCESS_TIMEOUT_S,
    Connection,
    ServerProcess,
    environment,
    server_command,
    server_process,
    until,
)
from tests.redoubt.authority import Authority, EncryptedConnection
from tests.redoubt.scripting.test_busy import BUSY_SCRIPT, ask_until_busy
from tests.redoubt.twins import needs_system_allocator

pytestmark = pytest.mark.process
LONG = b"x" * 3_000_000


@pytest.fixture(scope="module")
def tls_port() -> int:
    return free_port()


@pytest.fixture(scope="module")
def server(ca: Authority, tls_port: int) -> Iterator[ServerProcess]:
    with server_process("--tls-port", str(tls_port), *ca.directives()) as process:
        yield process


def test_commands_of_any_size_go_both_ways(server: ServerProcess, ca: Authority, tls_port: int) -> None:
    client = ca.connect(tls_port)
    assert client.ask("SET", "long", LONG) == OK
    assert client.ask("GET", "long") == LONG == server.connect().ask("GET", "long")
    client.send(b"PING\r\n" * 20_000)
    assert [client.read() for _ in range(20_000)] == [PONG] * 20_000
    for size in (1, 5, 16_383, 16_384, 16_385, 70_000):  # around the size of a record
        assert client.ask("ECHO", LONG[:size]) == LONG[:size]


@needs_system_allocator
def test_idle_connections_do_not_keep_the_memory_of_their_largest_exchange(
    server: ServerProcess, ca: Authority, tls_port: int
) -> None:
    clients = [ca.connect(tls_port) for _ in range(60)]
    before_kib = server.resident_kib()
    for client in clients:
        assert client.ask("ECHO", LONG[:1_000_000]) == LONG[:1_000_000]
    assert server.resident_kib() - before_kib < 400 * len(clients)
    for client in clients:
        client.close()


@needs_system_allocator
def test_a_pool_keeps_no_buffers_and_its_tls_state_is_reported(ca: Authority) -> None:
    port = free_port()
    with server_process("--tls-port", str(port), "--memory-limit", "1gb", *ca.directives()) as limited:
        clients = [ca.connect(port) for _ in range(100)]
        before_kib = limited.resident_kib()
        for client in clients:
            assert client.ask("ECHO", LONG[:40_000]) == LONG[:40_000]
        assert limited.resident_kib() - before_kib < 30 * len(clients)
        assert b"mem_clients_tls:%d\r" % (100 * IDLE_SESSION_BYTES) in clients[0].ask("INFO", "memory")
        for client in clients:
            client.close()


def test_a_command_in_single_bytes_is_understood(ca: Authority, server: ServerProcess, tls_port: int) -> None:
    client = ca.connect(tls_port)
    for at in range(6):
        client.send(b"PING\r\n"[at : at + 1])
    assert client.read() == PONG


def test_quit_sends_all_replies_and_a_tls_close_notify(
    ca: Authority, server: ServerProcess, tls_port: int
) -> None:
    client = ca.connect(tls_port)
    client.send(b"PING\r\nQUIT\r\n")
    assert client.read_to_end() == b"+PONG\r\n+OK\r\n"  # a connection that is cut off raises SSLEOFError


def test_a_slow_reader_is_closed_at_the_limit_and_a_fast_one_gets_all(
    ca: Authority, server: ServerProcess, tls_port: int
) -> None:
    admin, slow = ca.connect(tls_port), ca.connect(tls_port)
    assert admin.ask("CONFIG", "SET", "client-output-buffer-limit", "normal 20mb 0 0") == OK
    assert admin.ask("SET", "long", LONG) == OK
    slow.send(b"GET long\r\n" * 5)
    assert [slow.read() for _ in range(5)] == [LONG] * 5
    slow.send(b"GET long\r\n" * 40)
    peer = b"addr=127.0.0.1:%d " % slow.socket.getsockname()[1]
    until(lambda: peer not in admin.ask("CLIENT", "LIST"))
    assert admin.ask("CONFIG", "SET", "client-output-buffer-limit", "normal 0 0 0") == OK


def test_input_of_a_blocked_tls_client_is_answered_after_the_block(
    ca: Authority, server: ServerProcess, tls_port: int
) -> None:
    admin, blocked = ca.connect(tls_port), ca.connect(tls_port)
    command = b"*2\r\n$4\r\nECHO\r\n$%d\r\n%s\r\n" % (len(LONG), LONG)
    unsent, replies = memoryview(b"BLPOP gift 0\r\n" + command * 10), []
    blocked.socket.setblocking(False)

    def send_and_read() -> None:
        """Both in one thread: OpenSSL forbids two of them on one connection."""
        nonlocal unsent
        with suppress(ssl.SSLWantReadError, ssl.SSLWantWriteError):
            unsent = unsent[blocked.socket.send(unsent[:16_384]) if unsent else 0 :]
        with suppress(ssl.SSLWantReadError):
            data = blocked.socket.recv(1 << 18)
            assert data, "closed by the server"
            blocked.decoder.feed(data)
        while (reply := blocked.decoder.next()) is not NEED_MORE:
            replies.append(reply)

    def is_blocked() -> bool:
        send_and_read()
        return b"blocked_clients:1" in admin.ask("INFO", "clients")

    until(is_blocked)
    for _ in range(1000):
        send_and_read()
    assert unsent and not replies
    assert admin.ask("RPUSH", "gift", "x") == 1
    deadline = time.monotonic() + PROCESS_TIMEOUT_S
    while len(replies) < 11:
        assert time.monotonic() < deadline
        send_and_read()
    assert replies == [[b"gift", b"x"], *[LONG] * 10]


def test_a_tls_client_above_maxclients_gets_an_error(
    ca: Authority, server: ServerProcess, tls_port: int
) -> None:
    admin = ca.connect(tls_port)
    assert admin.ask("CONFIG", "SET", "maxclients", 1) == OK
    assert ca.connect(tls_port).read_to_end() == b"-ERR max number of clients reached\r\n"
    assert admin.ask("CONFIG", "SET", "maxclients", 1000) == OK


def test_a_script_that_takes_long_leaves_tls_clients_their_answer(
    ca: Authority, server: ServerProcess, tls_port: int
) -> None:
    admin, busy, waiting = ca.connect(tls_port), ca.connect(tls_port), ca.connect(tls_port)
    assert admin.ask("CONFIG", "SET", "busy-reply-threshold", 100) == OK
    busy.send(b"EVAL 'while true do end' 0\r\n")
    ask_until_busy(waiting, BUSY_SCRIPT)
    new = ca.connect(tls_port)  # accepted while the script runs
    assert new.ask("SCRIPT", "KILL") == OK
    assert isinstance(busy.read(), ErrorReply)
    assert new.ask("PING") == waiting.ask("PING") == PONG


def test_redis_cli_and_redis_py_connect(ca: Authority, server: ServerProcess, tls_port: int) -> None:
    command = ["redis-cli", "-p", str(tls_port), *ca.cli_words(), "-r", "2", "PING"]
    done = subprocess.run(command, capture_output=True, timeout=PROCESS_TIMEOUT_S)
    assert done.stdout == b"PONG\nPONG\n"
    client = redis.Redis(host="localhost", port=tls_port, **ca.redis_py_options())
    with client.pipeline() as pipeline:
        pipeline.set("a", "1").get("a")
        assert pipeline.execute() == [True, b"1"]
    client.close()


def test_a_client_certificate_must_be_signed_by_the_ca(
    ca: Authority, server: ServerProcess, tls_port: int, tmp_path: Path
) -> None:
    stranger = Authority(tmp_path, "stranger")
    stranger.sign("client")
    with pytest.raises((ssl.SSLError, ConnectionError)):
        ca.connect(tls_port, "").ask("PING")
    foreign = ca.client_context()
    foreign.load_cert_chain(stranger.path("client.crt"), stranger.path("client.key"))
    admin = server.connect()
    assert admin.ask("CONFIG", "SET", "tls-auth-clients", "optional") == OK
    assert ca.connect(tls_port, "").ask("PING") == PONG
    with pytest.raises((ssl.SSLError, ConnectionError)):
        EncryptedConnection(tls_port, foreign).ask("PING")
    assert admin.ask("CONFIG", "SET", "tls-auth-clients", "no") == OK
    assert ca.connect(tls_port, "").ask("PING") == PONG
    assert admin.ask("CONFIG", "SET", "tls-auth-clients", "yes") == OK


def test_plain_words_on_the_port_end_the_connection_and_are_not_run(
    server: ServerProcess, tls_port: int
) -> None:
    plain = Connection(tls_port)
    plain.send(b"SET plain 1\r\n")
    assert b"+OK" not in plain.read_to_end()
    assert server.connect().ask("EXISTS", "plain") == 0


def test_certificates_that_change_hold_for_new_connections(
    ca: Authority, server: ServerProcess, tls_port: int
) -> None:
    admin, old = server.connect(), ca.connect(tls_port)
    assert old.server_name() == "server"
    names = ["tls-cert-file", ca.path("renewed.crt"), "tls-key-file", ca.path("renewed.key")]
    assert admin.ask("CONFIG", "SET", *names) == OK
    assert ca.connect(tls_port).server_name() == "renewed"
    assert old.ask("PING") == PONG
    names = ["tls-cert-file", ca.path("server.crt"), "tls-key-file", ca.path("server.key")]
    assert admin.ask("CONFIG", "SET", *names) == OK
    assert ca.connect(tls_port).server_name() == "server"


def test_a_bad_certificate_is_refused_and_the_old_one_stays(
    ca: Authority, server: ServerProcess, tls_port: int
) -> None:
    admin = server.connect()
    assert admin.ask("CONFIG", "SET", "tls-cert-file", ca.path("renewed.crt")) == ErrorReply(
        b"ERR CONFIG SET failed (possibly related to argument 'tls-cert-file') - Unable to update TLS"
        b" configuration: tls-key-file '%s' does not match the certificate in '%s'"
        % (ca.path("server.key").encode(), ca.path("renewed.crt").encode())
    )
    assert admin.ask("CONFIG", "GET", "tls-cert-file")[1].decode() == ca.path("server.crt")
    assert ca.connect(tls_port).server_name() == "server"


def test_files_that_change_are_read_again(ca: Authority, tmp_path: Path) -> None:
    for ending in ("crt", "key"):
        shutil.copy(ca.path(f"server.{ending}"), tmp_path / f"own.{ending}")
    port = free_port()
    files = ["--tls-cert-file", f"{tmp_path}/own.crt", "--tls-key-file", f"{tmp_path}/own.key"]
    words = ["--tls-port", str(port), *ca.directives(), *files, "--tls-auto-reload-interval", "1"]
    with server_process(*words) as process:
        (tmp_path / "own.crt").write_text("broken")
        until(lambda: "contains no certificate in PEM format" in process.log())
        assert ca.connect(port).server_name() == "server"
        for ending in ("key", "crt"):
            shutil.copy(ca.path(f"renewed.{ending}"), tmp_path / f"own.{ending}")
        until(lambda: ca.connect(port).server_name() == "renewed")


def test_the_ports_open_move_and_close_while_others_are_served(ca: Authority) -> None:
    with server_process(*ca.directives()) as process:
        client, port = process.connect(), free_port()
        assert client.ask("CONFIG", "SET", "tls-port", port) == OK
        encrypted = ca.connect(port)
        assert encrypted.ask("CONFIG", "SET", "port", 0) == OK
        with pytest.raises(ConnectionRefusedError):
            process.connect()
        info = encrypted.ask("INFO", "server")
        assert b"tcp_port:%d\r\n" % port in info and b"listener0:name=tcp" not in info
        assert client.ask("CONFIG", "SET", "port", process.port, "tls-port", 0) == OK
        with pytest.raises(ConnectionRefusedError):
            ca.connect(port)
        assert process.connect().ask("PING") == encrypted.ask("PING") == PONG
        assert client.ask("CONFIG", "SET", "tls-cert-file", "") == OK  # nobody needs it now
        reply = client.ask("CONFIG", "SET", "tls-port", port)
        assert isinstance(reply, ErrorReply) and reply.text.endswith(
            b"configuration: tls-cert-file is not set"
        )


def test_a_server_without_a_good_certificate_does_not_start(ca: Authority) -> None:
    port = free_port()
    words = [
        "--port",
        str(port),
        "--tls-port",
        str(free_port()),
        *ca.directives(),
        "--tls-key-file",
        "/gone",
    ]
    done = subprocess.run(
        [*server_command(), *words],
        capture_output=True,
        text=True,
        timeout=PROCESS_TIMEOUT_S,
        env=environment(),
    )
    assert done.returncode == 1
    assert "Failed to configure TLS: tls-key-file '/gone': No such file or directory. Exiting." in done.stdout
    with socket.socket() as probe:
        assert probe.connect_ex(("127.0.0.1", port)) != 0


def test_an_idle_client_that_the_server_closes_gets_close_notify(
    server: ServerProcess, ca: Authority, tls_port: int
) -> None:
    context = ca.client_context("client")
    context.options &= ~ssl.OP_IGNORE_UNEXPECTED_EOF
    plain = socket.create_connection(("127.0.0.1", tls_port), PROCESS_TIMEOUT_S)
    with context.wrap_socket(plain, server_hostname="localhost", suppress_ragged_eofs=False) as idle:
        idle.sendall(b"CLIENT ID\r\n")
        assert server.connect().ask("CLIENT", "KILL", "ID", int(idle.recv(99)[1:])) == 1
        assert idle.recv(99) == b""
