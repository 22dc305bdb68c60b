"""Run this interpreter's server as a process on loopback, for `bench.training`.

The build runs this module from the source distribution, which does not contain `testbed` and its launcher.
"""

from __future__ import annotations

import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from bench.support.command_rows.replies import RowFailure
from bench.support.command_rows.runner import END_REPLY, END_REQUEST

# This timeout only catches a hang. An instrumented server on an emulated CPU is very slow.
TIMEOUT_S: Final = 300
POLL_S: Final = 0.05
RECEIVE_BYTES: Final = 1 << 16


class UnpipelinedClients:
    """Two clients that send `END_REQUEST` separately, so that the server reads each operation alone."""

    def __init__(self, main: socket.socket, subscriber: socket.socket) -> None:
        self.connections = (main, subscriber)
        self.port: int = main.getpeername()[1]

    def exchange(self, data: bytes, is_subscriber: bool = False) -> bytes:
        connection = self.connections[is_subscriber]
        connection.sendall(data)
        replies = receive(connection) if data else b""
        connection.sendall(END_REQUEST)
        while not replies.endswith(END_REPLY):
            replies += receive(connection)
        return replies.removesuffix(END_REPLY)


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return int(probe.getsockname()[1])


@contextmanager
def server_process(directives: Sequence[str] = ()) -> Iterator[UnpipelinedClients]:
    """Start a server and connect to it. The server exits normally, which writes its profile."""
    port = free_port()
    with tempfile.TemporaryDirectory() as directory:
        options = ["--port", str(port), "--bind", "127.0.0.1", "--dir", directory, "--save", ""]
        options += ["--memory-limit", "16gb"]  # As in a container, the server then uses its own heap.
        options += ["--enable-debug-command", "local", *directives]
        with subprocess.Popen([sys.executable, "-B", "-m", "redoubt.main", *options]) as server:
            try:
                with _connect(server, port) as main, _connect(server, port) as subscriber:
                    yield UnpipelinedClients(main, subscriber)
            finally:
                server.terminate()


def _connect(server: subprocess.Popen[bytes], port: int) -> socket.socket:
    deadline_s = time.monotonic() + TIMEOUT_S
    while server.poll() is None and time.monotonic() < deadline_s:
        connection = socket.socket()
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.settimeout(TIMEOUT_S)
        if connection.connect_ex(("127.0.0.1", port)) == 0:
            connection.sendall(b"DBSIZE\r\n")
            if not receive(connection).startswith(b"-LOADING"):
                return connection
        connection.close()
        time.sleep(POLL_S)
    raise RowFailure("the server did not start. See its log above")


def receive(connection: socket.socket) -> bytes:
    """Return the next bytes from the server."""
    data = connection.recv(RECEIVE_BYTES)
    if not data:
        raise RowFailure("the server closed the connection")
    return data
