"""Define a workload, and give the workload clients that check every reply byte for byte."""

from __future__ import annotations

import socket
import ssl
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from typing import Any, Final

from bench.support.command_rows.replies import RowFailure
from bench.support.command_rows.server_process import POLL_S, TIMEOUT_S, receive
from bench.support.workloads import encoded
from redoubt.resp.decoder import NEED_MORE, ReplyDecoder
from redoubt.resp.replies import ErrorReply

OK: Final = b"+OK\r\n"
VALUE: Final = "v" * 64

# Performs one step. The argument counts the steps from 0, across bursts.
Step = Callable[[int], None]


@dataclass(frozen=True, slots=True)
class Workload:
    """One row. A burst has `steps` steps, and the result is the CPU time of a step divided by `units`."""

    name: str
    prepare: Callable[[Clients], Step]
    steps: int
    units: float = 1


def request(line: str) -> bytes:
    """Encode words as a command, which is also the encoding of an array reply."""
    return encoded(line.encode().split())


def bulk(text: str) -> bytes:
    """Encode a bulk string reply."""
    return b"$%d\r\n%b\r\n" % (len(text), text.encode())


class Client:
    """One connection to a server on loopback."""

    def __init__(self, port: int, password: str = "", tls: ssl.SSLContext | None = None) -> None:
        self.socket = socket.socket()
        self.socket.settimeout(TIMEOUT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.connect(("127.0.0.1", port))
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_hostname="localhost")
        if password:
            self.call(f"AUTH {password}")

    def send(self, line: str) -> None:
        self.socket.sendall(request(line))

    def expect(self, expected: bytes) -> None:
        """Raise RowFailure unless the server sends exactly these bytes."""
        position = 0
        while position < len(expected):
            data = receive(self.socket)
            if not expected.startswith(data, position):
                raise RowFailure(f"expected {expected[position:]!r:.200}, but received {data!r:.200}")
            position += len(data)

    def call(self, line: str, expected: bytes = OK) -> None:
        """Run a command whose reply is the same on all servers."""
        self.send(line)
        self.expect(expected)

    def read(self) -> tuple[Any, bytes]:
        """Return the only outstanding reply, decoded and encoded. Raise RowFailure for an error reply."""
        decoder, pieces = ReplyDecoder(), []
        while (reply := decoder.next()) is NEED_MORE:
            pieces.append(receive(self.socket))
            decoder.feed(pieces[-1])
        if isinstance(reply, ErrorReply):
            raise RowFailure(f"error reply: {reply.text!r}")
        return reply, b"".join(pieces)

    def expect_part(self, part: bytes) -> None:
        """Raise RowFailure unless the next reply contains these bytes."""
        if part not in (data := self.read()[1]):
            raise RowFailure(f"expected a reply with {part!r}, but received {data!r:.200}")

    def ask(self, line: str) -> Any:
        """Run a command and return its reply."""
        self.send(line)
        return self.read()[0]

    def close(self) -> None:
        self.socket.close()


class Clients:
    """The connections and settings of one workload on one server, which end with the workload."""

    def __init__(self, port: int, stack: ExitStack, password: str, tls: ssl.SSLContext | None) -> None:
        self.port = port
        self.password = password
        self.tls = tls
        self.stack = stack
        self.main = self.connect()

    def connect(self) -> Client:
        return self.stack.enter_context(closing(Client(self.port, self.password, self.tls)))

    def configure(self, directive: str, value: str) -> None:
        """Set a directive whose default is empty."""
        self.main.call(f"CONFIG SET {directive} {value}")
        self.stack.callback(self.main.expect, OK)
        self.stack.callback(self.main.socket.sendall, encoded([b"CONFIG", b"SET", directive.encode(), b""]))

    def wait_for(self, field: str, count: int) -> None:
        """Wait until a field of INFO clients has this value."""
        deadline_s = time.monotonic() + TIMEOUT_S
        while f"\n{field}:{count}\r".encode() not in self.main.ask("INFO clients"):
            if time.monotonic() > deadline_s:
                raise RowFailure(f"{field} did not reach {count}")
            time.sleep(POLL_S)


@contextmanager
def bursts_of(
    workload: Workload, port: int, password: str = "", tls: ssl.SSLContext | None = None
) -> Iterator[Callable[[int], None]]:
    """Prepare a workload on a flushed server. Yield a function that runs bursts 0, 1, 2 and so on."""
    with ExitStack() as stack:
        clients = Clients(port, stack, password, tls)
        clients.main.call("FLUSHALL SYNC")
        step = workload.prepare(clients)

        def burst(number: int) -> None:
            for position in range(number * workload.steps, (number + 1) * workload.steps):
                step(position)

        yield burst
