"""Clients that are logged in by the name in their certificate, here and in Valkey 9."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from redoubt.resp.replies import OK, PONG, ErrorReply
from testbed.ports import free_port
from testbed.preloaded import server_process
from testbed.processes import Connection, redis_process, until
from testbed.reference_servers import reference_program
from tests.redoubt.authority import Authority, EncryptedConnection

pytestmark = pytest.mark.process


@pytest.fixture(params=["redoubt", "valkey-9"])
def login(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[tuple[Authority, int, Connection]]:
    """Run ours, and the judge; return who signs, the TLS port, and a plain connection."""
    made, port = Authority(tmp_path), free_port()
    made.sign("server")
    made.sign("app", extensions="subjectAltName=URI:spiffe://shop/app,DNS:app")
    made.sign("stranger")
    words = ["--tls-port", str(port), *made.directives(), "--tls-auth-clients-user", "CN"]
    if request.param == "redoubt":
        running = server_process(*words)
    else:
        running = redis_process(*words, program=reference_program(request.param))
    with running as process:
        yield made, port, process.connect()


def test_a_certificate_logs_in_as_the_user_it_names(login: tuple[Authority, int, Connection]) -> None:
    made, port, admin = login
    assert made.connect(port, "app").ask("ACL", "WHOAMI") == b"default"  # there is no such user yet
    assert admin.ask("ACL", "SETUSER", "app", "on", "+@all", "~app:*") == OK
    app = made.connect(port, "app")
    assert app.ask("ACL", "WHOAMI") == b"app"
    assert app.ask("SET", "app:1", "1") == OK
    assert isinstance(app.ask("SET", "other", "1"), ErrorReply)
    assert admin.ask("ACL", "SETUSER", "app", "off") == OK
    assert made.connect(port, "app").ask("ACL", "WHOAMI") == b"default"
    assert admin.ask("CONFIG", "SET", "requirepass", "x") == OK
    reply = made.connect(port, "stranger").ask("PING")
    assert isinstance(reply, ErrorReply) and reply.text.startswith(b"NOAUTH")


def test_a_uri_names_the_user_too(tmp_path: Path) -> None:
    made, port = Authority(tmp_path), free_port()
    made.sign("server")
    made.sign("app", extensions="subjectAltName=URI:spiffe://shop/other,URI:spiffe://shop/app")
    words = ["--tls-port", str(port), *made.directives(), "--tls-auth-clients-user", "URI"]
    with server_process(*words) as process:
        assert process.connect().ask("ACL", "SETUSER", "spiffe://shop/app", "on", "+@all") == OK
        first = made.connect(port, "app")
        assert first.ask("ACL", "WHOAMI") == b"spiffe://shop/app"
        again = EncryptedConnection(port, first.context, first.tls.session)
        assert again.ask("ACL", "WHOAMI") == b"spiffe://shop/app"
        assert again.tls.session_reused
        assert first.ask("CONFIG", "SET", "tls-session-caching", "no") == OK
        last = EncryptedConnection(port, first.context, again.tls.session)
        assert last.ask("PING") == PONG and not last.tls.session_reused
        assert first.ask("CONFIG", "SET", "tls-auth-clients", "no") == OK
        assert "tls-auth-clients-user has no effect while tls-auth-clients is no" in process.log()


def test_only_a_cert_rule_turns_a_uri_into_a_user(tmp_path: Path) -> None:
    made, port = Authority(tmp_path), free_port()
    made.sign("server")
    made.sign("web", extensions="subjectAltName=URI:spiffe://shop/web")
    made.sign("both", extensions="subjectAltName=URI:spiffe://shop/web,URI:spiffe://shop/admin")
    made.sign("admin", extensions="subjectAltName=URI:admin,URI:default,URI:spiffe://shop/Admin,DNS:admin")
    words = ["--tls-port", str(port), *made.directives(), "--audit-log", "yes"]
    with server_process(*words) as process:
        admin = process.connect()
        assert admin.ask("ACL", "SETUSER", "app", "on", "cert=spiffe://shop/web", "+@all") == OK
        assert admin.ask("ACL", "SETUSER", "admin", "on", "cert=spiffe://shop/admin", "+@all") == OK
        assert admin.ask("CONFIG", "SET", "requirepass", "x") == OK

        def user_of(name: str) -> object:
            reply = made.connect(port, name).ask("ACL", "WHOAMI")
            return reply.text.split()[0] if isinstance(reply, ErrorReply) else reply

        assert [user_of(name) for name in ("web", "both", "admin")] == [b"app", b"NOAUTH", b"NOAUTH"]
        assert process.connect().ask("AUTH", "app", "").text.startswith(b"WRONGPASS")
        assert admin.ask("ACL", "GETUSER", "app")[-2:] == [b"certificates", [b"spiffe://shop/web"]]
        assert b" cert=spiffe://shop/web " in admin.ask("ACL", "LIST")[1]
        assert isinstance(admin.ask("ACL", "SETUSER", "app", "cert=app"), ErrorReply)
        for rule in ("off", "resetcerts", "reset"):
            assert admin.ask("ACL", "SETUSER", "app", "cert=spiffe://shop/web", "on", rule) == OK
            assert user_of("web") == b"NOAUTH"
        until(lambda: '"method":"certificate","reason":"unknown-user","certificate":"admin"' in process.log())
