"""Connections that repeat one pipeline of commands whose replies have a known size.

`bench.sharing` floods a server from a separate process, and measures CPU time with short bursts. Only the
size of the replies is checked, so that the client needs far less CPU time than the server.
"""

from __future__ import annotations

import multiprocessing
import select
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from ctypes import c_int64
from dataclasses import dataclass
from typing import Final

from redoubt.resp.replies import encode_command

PASSWORD: Final = "bench"
TIMEOUT_S: Final = 30.0
_BUFFER: Final = bytearray(1 << 20)


@dataclass(frozen=True, slots=True)
class Load:
    """An encoded command, the size of its reply, and how the command is sent."""

    command: bytes
    reply_bytes: int
    depth: int = 1
    connections: int = 1


def log_in(port: int, user: str) -> socket.socket:
    """Return a connection of this user."""
    connection = socket.create_connection(("127.0.0.1", port), TIMEOUT_S)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.sendall(encode_command([b"AUTH", user.encode(), PASSWORD.encode()]))
    if (reply := connection.recv(1024)) != b"+OK\r\n":
        raise SystemExit(f"User {user} cannot log in: {reply!r}")
    return connection


def round_trip(connections: list[socket.socket], load: Load) -> None:
    """Send one pipeline on each connection, and read all replies."""
    pipeline = load.command * load.depth
    for connection in connections:
        connection.sendall(pipeline)
    for connection in connections:
        missing = load.reply_bytes * load.depth
        while missing:
            missing -= _receive(connection, missing)


@contextmanager
def flooding(port: int, user: str, load: Load) -> Iterator[c_int64]:
    """Flood a server from another process. Yield the running total of the reply bytes."""
    received = multiprocessing.RawValue(c_int64, 0)
    process = multiprocessing.Process(target=_flood, args=(port, user, load, received), daemon=True)
    process.start()
    try:
        yield received
        if not process.is_alive():
            raise SystemExit("The flooding client has failed.")
    finally:
        process.kill()
        process.join()


def _flood(port: int, user: str, load: Load, received: c_int64) -> None:
    pipeline = load.command * load.depth
    with ExitStack() as stack:
        missing = {stack.enter_context(log_in(port, user)): 0 for _ in range(load.connections)}
        while True:
            for connection in [one for one, size in missing.items() if not size]:
                connection.sendall(pipeline)
                missing[connection] = load.reply_bytes * load.depth
            for connection in select.select(list(missing), [], [])[0]:
                size = _receive(connection, missing[connection])
                missing[connection] -= size
                received.value += size


def _receive(connection: socket.socket, missing: int) -> int:
    size = connection.recv_into(_BUFFER)
    if not 0 < size <= missing or _BUFFER.startswith(b"-"):
        raise SystemExit(f"Unexpected reply: {bytes(_BUFFER[: min(size, 100)])!r}")
    return size
