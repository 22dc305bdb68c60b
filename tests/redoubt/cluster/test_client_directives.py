"""REDOUBT STATUS names the directives that an application has changed, which no replica gets."""

from __future__ import annotations

from redoubt.resp.replies import OK, ErrorReply
from tests.redoubt.harness import Client, Harness


def changed(operator: Client) -> bytes:
    status = operator.ask("REDOUBT", "STATUS")
    assert isinstance(status, list)
    return bytes(status[status.index(b"client-directives") + 1])


def test_only_an_effective_change_by_an_application_counts() -> None:
    server = Harness("--cluster-enabled", "yes")
    application, operator = server.connect(), server.connect()
    assert operator.ask("REDOUBT", "RESERVE") == operator.ask("CONFIG", "SET", "timeout", 5) == OK
    assert application.ask("CONFIG", "SET", "timeout", 5) == OK
    assert isinstance(application.ask("CONFIG", "SET", "timeout", 6, "maxclients", "many"), ErrorReply)
    assert changed(operator) == b""

    for seconds in (6, 7):
        assert application.ask("CONFIG", "SET", "timeout", seconds, "slave-priority", 1) == OK
    assert changed(operator) == b"replica-priority,timeout"
    assert application.ask("CONFIG", "SET", "timeout", 5) == OK
    assert changed(operator) == b"replica-priority"
    assert operator.ask("CONFIG", "SET", "replica-priority", 1) == OK
    assert changed(operator) == b""
