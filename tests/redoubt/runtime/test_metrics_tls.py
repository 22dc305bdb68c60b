"""The metrics port with TLS: the figures come as `metrics-tls` says, the probes always come plainly."""

from __future__ import annotations

import ssl
import urllib.error
import urllib.request
from collections.abc import Iterator

import pytest

from redoubt.resp.replies import OK, PONG, ErrorReply
from testbed.ports import free_port
from testbed.processes import PROCESS_TIMEOUT_S, ServerProcess, server_process, until
from tests.redoubt.authority import Authority

pytestmark = pytest.mark.process


@pytest.fixture(scope="module")
def port() -> int:
    return free_port()


@pytest.fixture(scope="module")
def server(ca: Authority, port: int) -> Iterator[ServerProcess]:
    with server_process("--metrics-port", str(port), *ca.directives()) as process:
        yield process


def get(port: int, path: str, context: ssl.SSLContext | None = None) -> tuple[int, bytes]:
    """Ask once, with TLS if a context is given; return the status and the body."""
    scheme = "http" if context is None else "https"
    try:
        with urllib.request.urlopen(
            f"{scheme}://localhost:{port}{path}", timeout=PROCESS_TIMEOUT_S, context=context
        ) as got:
            return got.status, got.read()
    except urllib.error.HTTPError as refused:
        return refused.code, refused.read()


def test_metrics_tls_applies_to_metrics_while_probes_accept_plaintext(
    server: ServerProcess, ca: Authority, port: int
) -> None:
    admin, context = server.connect(), ca.client_context()
    refusal = (403, b"metrics require HTTPS because metrics-tls is yes\n")
    for mode, is_plain, is_encrypted in (
        ("no", True, False),
        ("allow", True, True),
        ("yes", False, True),
        ("allow", True, True),
    ):
        assert admin.ask("CONFIG", "SET", "metrics-tls", mode) == OK
        assert get(port, "/livez") == get(port, "/readyz?wait=1") == (200, b"ok\n")
        status, body = get(port, "/metrics")
        assert b"redis_connected_clients 1" in body if is_plain else (status, body) == refusal
        if is_encrypted:
            assert b"redis_connected_clients 1" in get(port, "/metrics", context)[1]
            assert get(port, "/livez", context) == (200, b"ok\n")
        else:
            with pytest.raises(urllib.error.URLError):
                get(port, "/metrics", context)


def test_several_requests_go_over_one_connection(server: ServerProcess, ca: Authority, port: int) -> None:
    assert server.connect().ask("CONFIG", "SET", "metrics-tls", "yes") == OK
    link = ca.connect(port, "").tls
    for _ in range(3):
        link.sendall(b"GET /livez HTTP/1.1\r\nHost: x\r\n\r\n")
        assert link.recv(1000).endswith(b"\r\n\r\nok\n")
    link.unwrap()  # returns when the server, too, has said goodbye


def test_a_certificate_is_asked_for_only_where_that_is_wanted(
    server: ServerProcess, ca: Authority, port: int
) -> None:
    admin = server.connect()
    assert admin.ask("CONFIG", "SET", "metrics-tls", "yes", "metrics-tls-auth-clients", "yes") == OK
    with pytest.raises((ssl.SSLError, ConnectionError, urllib.error.URLError)):
        get(port, "/metrics", ca.client_context())
    assert get(port, "/metrics", ca.client_context("client"))[0] == 200
    assert admin.ask("CONFIG", "SET", "metrics-tls-auth-clients", "no") == OK
    assert get(port, "/metrics", ca.client_context())[0] == 200


def test_metrics_and_probes_answer_during_a_busy_script(
    server: ServerProcess, ca: Authority, port: int
) -> None:
    busy = server.connect()
    assert busy.ask("CONFIG", "SET", "metrics-tls", "yes", "busy-reply-threshold", 100) == OK
    before = ca.connect(port, "").tls
    before.sendall(b"GET /livez HTTP/1.1\r\nHost: x\r\n\r\n")
    assert before.recv(1000).endswith(b"ok\n")
    killer = server.connect()
    assert killer.ask("PING") == PONG  # whoever connects while the script begins may wait for its end
    busy.send(b"EVAL 'while true do end' 0\r\n")
    until(lambda: isinstance(killer.ask("PING"), ErrorReply))
    assert get(port, "/livez") == (200, b"ok\n")
    assert b"redis_connected_clients" in get(port, "/metrics", ca.client_context())[1]
    before.sendall(b"GET /livez HTTP/1.1\r\nHost: x\r\n\r\n")
    assert before.recv(1000).endswith(b"ok\n")
    assert killer.ask("SCRIPT", "KILL") == OK
    assert isinstance(busy.read(), ErrorReply)


def test_without_a_certificate_it_is_refused() -> None:
    with server_process("--metrics-port", str(free_port())) as process:
        reply = process.connect().ask("CONFIG", "SET", "metrics-tls", "allow")
        assert isinstance(reply, ErrorReply)
        assert reply.text.endswith(b"Unable to update TLS configuration: tls-cert-file is not set")
