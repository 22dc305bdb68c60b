"""A client whose command crosses the server's close sees the end of the stream, and no reset."""

from __future__ import annotations

import time
from contextlib import closing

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
