"""The audit log records who did what, never records a secret, and never blocks the server."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

import pytest

from redoubt.access.audit_arguments import event_of
from redoubt.clients.users import set_user
from redoubt.command_table.declare import all_rows
from redoubt.hooks.audit import AuditSink
from redoubt.resp.replies import OK, PONG, encode_command
from redoubt.runtime.system.audit_file import AuditFile
from testbed.processes import server_process, until
from tests.redoubt.harness import Harness

SECRET = "hunter2"


class Lines(AuditSink):
    def __init__(self) -> None:
        super().__init__()
        self.lines: list[bytes] = []

    def write(self, line: bytes, is_urgent: bool) -> None:
        self.lines.append(line)

    def take(self, *fields: str) -> list[tuple[Any, ...]]:
        records, self.lines = [json.loads(line) for line in self.lines], []
        return [tuple(record.get(field) for field in fields) for record in records]


def audited(*words: str, user: str = "") -> tuple[Harness, Lines]:
    server, sink = Harness("--audit-log", "yes", "--protected-mode", "no", *words), Lines()
    if user:
        name, *rules = user.encode().split()
        set_user(server.node.state, name, rules)
    server.node.state.audit = sink
    return server, sink


def test_a_record_has_the_user_the_address_and_the_time() -> None:
    server, sink = audited()
    server.connect("10.0.0.7:4000").ask("ACL", "SETUSER", "app", "on", f">{SECRET}", "~app:*")
    assert [json.loads(line) for line in sink.lines] == [
        {
            "audit": "admin",
            "time_ms": server.now_ms,
            "seq": 1,
            "user": "default",
            "address": "10.0.0.7:4000",
            "client_id": 1,
            "db": 0,
            "command": "acl|setuser",
            "arguments": ["app", "on", "(redacted)", "~app:*"],
            "result": "ok",
        }
    ]


def test_logins_and_denials_are_recorded_and_ordinary_commands_are_not() -> None:
    server, sink = audited("--requirepass", "admin", user="app on >pw ~app:* +@all -@admin")
    client = server.connect("10.0.0.7:4000")
    client.pipeline(
        "PING", "GET a", "AUTH app no", "AUTH pw app", "HELLO 2 AUTH app pw", "SET app:1 x", "GET other"
    )
    client.pipeline("SAVE", "MULTI", "FLUSHDB", "EXEC")
    client.ask("EVAL", "redis.call('FLUSHALL') redis.call('GET', 'hidden')", 0)
    assert all(b'"address":"10.0.0.7:4000"' in line for line in sink.lines)
    assert sink.take("audit", "user", "command", "reason", "object") == [
        ("denial", None, "get", "unauthenticated", "get"),
        ("failed-login", "app", None, "wrong-password", None),
        ("failed-login", None, None, "unknown-user", None),
        ("login", "app", None, None, None),
        ("denial", "app", "get", "key", "other"),
        ("denial", "app", "save", "command", "save"),
        ("admin", "app", "flushdb", None, None),
        ("admin", "app", "flushall", None, None),
        ("denial", "app", "get", "key", "hidden"),
    ]


def test_the_commands_that_change_the_log_or_delete_their_user_are_recorded() -> None:
    server, sink = audited("--audit-log", "no", user="root on nopass +@all")
    client = server.connect()
    client.pipeline("AUTH root x", "FLUSHALL", "CONFIG SET audit-log yes", "CONFIG GET port")
    client.pipeline(
        "CONFIG SET audit-log no", "FLUSHALL", "CONFIG SET audit-log yes audit-log-events admin-read"
    )
    client.pipeline("FLUSHALL", "CONFIG GET port", "CONFIG SET audit-log-events admin", "ACL DELUSER root")
    assert sink.take("user", "command", "arguments") == [
        ("root", "config|set", ["audit-log"]),
        ("root", "config|set", ["audit-log"]),
        ("root", "config|get", ["port"]),
        ("root", "config|set", ["audit-log-events"]),
        ("root", "acl|deluser", ["root"]),
    ]


def test_replayed_commands_are_not_recorded_again() -> None:
    first, _ = audited("--appendonly", "yes")
    first.connect().pipeline("SET a 1", "FLUSHALL", "SET b 1")
    first.advance(1000)
    second = Harness("--audit-log", "yes", "--appendonly", "yes", files=first.files)
    second.advance(1000)
    client = second.connect()
    assert (client.ask("KEYS", "*"), client.info("stats")["audit_records"]) == ([b"b"], "0")


def test_no_password_or_value_is_recorded() -> None:
    server, sink = audited("--audit-log-events", "login", "failed-login", "denial", "admin", "admin-read")
    lines = [
        *("AUTH {0} app", "AUTH app {0}", "HELLO 2 AUTH {0} {0}", "CONFIG SET masterauth {0}"),
        *("CONFIG SET primaryauth {0}", "CONFIG SET {0} requirepass", "CONFIG GET {0}", "ACL SETUSER >{0}"),
        *(
            "ACL SETUSER app {0}",
            "ACL SETUSER app >{0} <{0}",
            "ACL DRYRUN default SET a {0}",
            "REPLCONF {0} {0}",
        ),
        *("MIGRATE 127.0.0.1 1 missing 0 1 AUTH2 app {0}", "FUNCTION LOAD {0}", "FT.DICTADD words {0}"),
        *(
            "ACL SETUSER app on nopass +set",
            "AUTH app {0}",
            "SET a {0}",
            "PUBLISH a {0}",
            "CONFIG SET port {0}",
        ),
    ]
    client = server.connect()
    for line in lines:
        client.ask(*line.format(SECRET).split())
    assert len(sink.lines) == len(lines)
    assert [line for line in sink.lines if SECRET.encode() in line] == []


def test_client_text_stays_inside_its_string() -> None:
    server, sink = audited(user="default resetkeys")
    text = 'a","user":"root"}\n{\\\r\x1b\x7f\u2028\0'
    server.connect().ask("GET", text.encode() + b"\xff")
    server.connect().ask("GET", b"\xff" * 100_000)
    assert all(line[:-1].decode("ascii").isprintable() and len(line) < 2000 for line in sink.lines)
    assert sink.take("user", "object")[0] == ("default", text + "\\xff")


def test_every_command_that_only_administrators_may_run_has_an_event() -> None:
    assert [row.name for row in all_rows() if "admin" in row.categories and not event_of(row)] == []


def test_a_failed_write_is_counted() -> None:
    file = AuditFile("/dev/full")
    file.write(b"{}\n", False)
    file.close()
    os.close(file.descriptor)
    assert file.dropped_records() == 1


@pytest.mark.process
def test_the_file_is_reopened_after_rotation_and_complete_after_a_shutdown(tmp_path: Path) -> None:
    path = tmp_path / "audit.log"
    with server_process("--audit-log", "yes", "--audit-log-file", str(path)) as server:
        client = server.connect()
        assert client.ask("FLUSHALL") == OK
        until(lambda: b"flushall" in path.read_bytes())
        path.rename(tmp_path / "audit.log.1")
        client.send(encode_command([b"SHUTDOWN", b"NOSAVE"]))
        assert server.process.wait(30) == 0
    assert [json.loads(line)["command"] for line in path.read_text().splitlines()] == ["shutdown"]


@pytest.mark.process
def test_a_stalled_reader_loses_denials_but_no_administrative_command(tmp_path: Path) -> None:
    path, count = tmp_path / "pipe", 2000
    os.mkfifo(path)
    with (
        open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb") as reader,
        server_process("--audit-log", "yes", "--audit-log-file", str(path)) as server,
    ):
        admin, app = server.connect(), server.connect()
        assert admin.ask("ACL", "SETUSER", "app", "on", "nopass", "+get") == app.ask("AUTH", "app", "x") == OK
        app.send(encode_command([b"GET", b"\0" * 256]) * count)
        assert all(app.read().text.startswith(b"NOPERM") for _ in range(count))
        assert (admin.ask("PING"), admin.ask("FLUSHALL")) == (PONG, OK)
        dropped = int(admin.ask("INFO", "stats").split(b"audit_records_dropped:")[1].split()[0])
        os.set_blocking(reader.fileno(), True)
        records = [json.loads(reader.readline()) for _ in range(count + 3 - dropped)]
    assert 0 < dropped < count
    assert (records[-1]["command"], records[-1]["seq"]) == ("flushall", count + 3)


def test_a_failed_login_has_a_reason_and_a_disabled_user_blocks_no_certificate() -> None:
    server, sink = audited("--user-limits", "b", "connections=1", "--audit-log-events", "failed-login")
    admin = server.connect()
    admin.pipeline("ACL SETUSER a off >pw cert=x://a", "ACL SETUSER c on cert=x://c")
    admin.pipeline("ACL SETUSER b on >pw cert=x://b")
    clients = []
    for letters in ("ab", "a", "bc", "d", "b"):
        clients.append(server.connect())
        server.node.certificate_verified(clients[-1].link, [], [f"x://{one}".encode() for one in letters])
    assert [client.session.user.name for client in clients] == [b"b", *[b"default"] * 4]
    admin.pipeline("AUTH a pw", "AUTH b pw")
    assert [reason for (reason,) in sink.take("reason")] == [
        *("disabled-user", "several-users", "unknown-user", "connection-limit"),
        *("disabled-user", "connection-limit"),
    ]
