"""Run this interpreter's server as a process on a Unix socket, for `bench.training`."""

from __future__ import annotations

import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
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

    def exchange(self, data: bytes, is_subscriber: bool = False) -> bytes:
        connection = self.connections[is_subscriber]
        connection.sendall(data)
        replies = _receive(connection) if data else b""
        connection.sendall(END_REQUEST)
        while not replies.endswith(END_REPLY):
            replies += _receive(connection)
        return replies.removesuffix(END_REPLY)


@contextmanager
def server_process() -> Iterator[UnpipelinedClients]:
    """Start a server and connect to it. The server exits normally, which writes its profile."""
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, "socket")
        options = ["--port", "0", "--unixsocket", str(path), "--dir", directory, "--save", ""]
        options += ["--memory-limit", "16gb"]  # As in a container, the server then uses its own heap.
        with subprocess.Popen([sys.executable, "-B", "-m", "redoubt.main", *options]) as server:
            try:
                with _connect(server, path) as main, _connect(server, path) as subscriber:
                    yield UnpipelinedClients(main, subscriber)
            finally:
                server.terminate()


def _connect(server: subprocess.Popen[bytes], path: Path) -> socket.socket:
    deadline_s = time.monotonic() + TIMEOUT_S
    while server.poll() is None and time.monotonic() < deadline_s:
        connection = socket.socket(socket.AF_UNIX)
        connection.settimeout(TIMEOUT_S)
        if connection.connect_ex(str(path)) == 0:
            connection.sendall(b"DBSIZE\r\n")
            if not _receive(connection).startswith(b"-LOADING"):
                return connection
        connection.close()
        time.sleep(POLL_S)
    raise RowFailure("the server did not start. See its log above")


def _receive(connection: socket.socket) -> bytes:
    data = connection.recv(RECEIVE_BYTES)
    if not data:
        raise RowFailure("the server closed the connection")
    return data
