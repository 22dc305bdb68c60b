"""A client whose command crosses the server's close sees the end of the stream, and no reset."""

from __future__ import annotations

import time
from contextlib import closing
from pathlib import Path

import pytest

from testbed.processes import server_process

pytestmark = pytest.mark.process


def test_unread_input_does_not_turn_a_close_into_a_reset() -> None:
    with (
        server_process("--enable-debug-command", "yes") as server,
        closing(server.connect()) as client,
    ):
        client.send(b"DEBUG LOG asleep\r\nDEBUG SLEEP 0.3\r\nQUIT\r\n")
        while "asleep" not in server.log():
            time.sleep(0.01)
        client.send(b"PING\r\n")
        with client.socket.makefile("rb") as replies:
            assert replies.read() == b"+OK\r\n" * 3


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_client_that_keeps_sending_after_the_close_can_still_read_its_replies(is_killed: bool) -> None:
    with server_process() as server, closing(server.connect()) as client, closing(server.connect()) as admin:
        client_id = client.ask("CLIENT", "ID")
        client.send(b"INCR n\r\n" + (b"" if is_killed else b"QUIT\r\n"))
        while admin.ask("GET", "n") is None:
            time.sleep(0.01)
        admin.ask("CLIENT", "KILL", "ID", client_id)
        for _ in range(5):  # A closed socket answers the first with a reset, and the next one fails.
            admin.ask("PING")
            client.send(b"INCR n\r\n")
        with client.socket.makefile("rb") as replies:
            assert replies.read().removesuffix(b"+OK\r\n") == b":1\r\n"
        assert admin.ask("GET", "n") == b"1"


def test_the_socket_of_a_client_that_never_closes_is_freed() -> None:
    with server_process() as server, closing(server.connect()) as client, pytest.raises(ConnectionError):
        for _ in range(1200):
            client.send(b"QUIT\r\n")
            time.sleep(0.1)


def test_closing_has_one_owner() -> None:
    sources = (Path(__file__).parents[3] / "server/redoubt").rglob("*.py")
    assert [one.name for one in sources if "closes_after_flush = True" in one.read_text()] == ["server.py"]
