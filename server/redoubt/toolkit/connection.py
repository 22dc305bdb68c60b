"""A blocking connection to one server, built on the server's own RESP codec.

A Client remembers its credentials, database, protocol and settings, and restores them when it reconnects.
With the `cluster` option it follows redirections. A tool that talks to several nodes uses one Client for
each.

Source: the redis-cli page of the Redis documentation, and the cluster specification on MOVED and ASK.
"""

from __future__ import annotations

import errno
import os
import select
import socket
import struct
import sys
from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

from redoubt.resp.decoder import NEED_MORE, ReplyDecoder
from redoubt.resp.replies import ErrorReply, ProtocolError, Push, encode_command
from redoubt.toolkit.options import ConnectionOptions

# 2 and 3 are ssl.SSL_ERROR_WANT_READ and ssl.SSL_ERROR_WANT_WRITE.
WOULD_BLOCK: Final = (errno.EAGAIN, 2, 3)
REDIRECTS_MAX: Final = 16  # More redirections indicate a loop in a broken cluster.
READ_BYTES: Final = 1 << 16
# One second, as a struct timeval. Python handles signals only between system calls. Without a timeout, a
# Ctrl-C just before recv would go unnoticed until the server sent data.
RECEIVE_TIMEOUT: Final = struct.pack("@ll", 1, 0)


class LinkError(ConnectionError):
    """The connection failed or was lost. The message matches redis-cli."""


class Client:
    """A connection to one server. A redirection replaces the connection."""

    def __init__(self, options: ConnectionOptions, host: str = "", port: int = 0) -> None:
        """`host` and `port` override the address in the options."""
        self.options = options
        self.host = host or options.host
        self.port = port or options.port
        self.credentials = auth_command(options)
        self.database = options.database
        self.protocol = options.protocol
        self.settings: dict[str, list[bytes]] = {}  # Further commands for each connection, by name.
        self.required: set[str] = set()  # The names of the handshake commands that later commands rely on.
        self.unrestored: list[str] = []  # The required commands that the current connection refused.
        self.socket: socket.socket | None = None
        self.decoder = ReplyDecoder()
        self.is_interactive = False  # An interactive client prints redirections.
        self.on_push: Callable[[Push], None] = lambda push: None
        self.on_close: Callable[[], None] = lambda: None

    @property
    def address(self) -> str:
        """The socket path or `host:port`, for messages and the prompt."""
        return self.options.socket_path or f"{self.host}:{self.port}"

    def connect(self) -> None:
        """Connect and send the handshake. Raises LinkError.

        A refusal is printed, as in redis-cli. `check_restored` fails if the refused command is required.
        """
        self.close()
        self.decoder = ReplyDecoder()
        try:
            self.socket = self.dial()
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, RECEIVE_TIMEOUT)
        except OSError as error:
            reason = error.strerror or str(error)
            raise LinkError(f"Could not connect to Redis at {self.address}: {reason}") from None
        if self.options.reserved:
            self.exchange([b"REDOUBT", b"RESERVE"])  # Other servers reply with a harmless error.
        self.unrestored = []
        for name, words in self.handshake().items():
            reply = self.log_in() if name == "AUTH" else self.exchange(words)
            if not isinstance(reply, ErrorReply):
                self.required.add(name)
                continue
            shown = f"{name} {words[1].decode()}" if name in ("SELECT", "HELLO") else name
            print(f"{shown} failed: {reply.text.decode(errors='replace')}", file=sys.stderr)
            if name in self.required:
                self.unrestored.append(name)

    def log_in(self) -> Any:
        """Send AUTH and return the reply. The first login that works is used for all later connections."""
        logins = self.options.logins
        commands = [auth_command(replace(self.options, logins=[one])) for one in logins]
        if self.credentials not in commands:  # The login is unambiguous, or the user has since run AUTH.
            return self.exchange(self.credentials)
        for login, words in zip(logins, commands, strict=True):
            reply = self.exchange(words)
            if not isinstance(reply, ErrorReply):
                logins[:], self.credentials = [login], words
                break
        return reply

    def handshake(self) -> dict[str, list[bytes]]:
        """Return the commands that set up a new connection, by name and in order."""
        commands: dict[str, list[bytes]] = {}
        if self.credentials:
            commands["AUTH"] = self.credentials
        if self.database:
            commands["SELECT"] = [b"SELECT", b"%d" % self.database]
        if self.protocol == 3:
            commands["HELLO"] = [b"HELLO", b"3"]
        return commands | self.settings

    def check_restored(self) -> None:
        """Raise LinkError if the connection lacks state that an earlier connection had."""
        if self.unrestored:
            raise LinkError(
                f"Error: Command not sent, because {self.address} refused to restore "
                f"{', '.join(self.unrestored)}. Run the refused command with valid arguments, or run RESET."
            )

    def dial(self) -> socket.socket:
        """Open the socket, with TLS if configured. Raises OSError."""
        timeout_s = self.options.connect_timeout_s or None
        if self.options.socket_path:
            sock = socket.socket(socket.AF_UNIX)
            sock.connect(self.options.socket_path)
            return sock
        try:
            sock = socket.create_connection((self.host, self.port), timeout_s)
        except UnicodeError:  # An invalid host name, such as `a..b`.
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known") from None
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self.options.tls:
            from redoubt.toolkit.tls import wrap_tls

            sock = wrap_tls(sock, self.options, self.host)
        sock.settimeout(None)
        return sock

    def close(self) -> None:
        if self.socket is not None:
            self.socket.close()
            self.socket = None
            self.on_close()

    def is_closed_by_server(self) -> bool:
        """Return whether the server has closed the connection since the last reply."""
        if self.socket is None:
            return True
        try:
            data = self.receive_nowait()
        except LinkError:
            return True
        self.decoder.feed(data or b"")
        return False

    def is_readable(self, wait_s: float) -> bool:
        """Return whether data arrives within `wait_s` seconds."""
        assert self.socket is not None
        return bool(select.select([self.socket], [], [], wait_s)[0])

    def send(self, words: list[bytes]) -> None:
        """Send one command. Raises LinkError."""
        self.send_bytes(encode_command(words))

    def send_bytes(self, data: bytes) -> None:
        """Send encoded commands, connecting first if necessary. Raises LinkError."""
        if self.socket is None:
            self.connect()
        assert self.socket is not None
        try:
            self.socket.sendall(data)
        except OSError as error:
            raise self.disconnect(error.strerror or str(error)) from None

    def receive_nowait(self) -> bytes | None:
        """Return the available bytes, or None instead of blocking. Raises LinkError at end of stream."""
        assert self.socket is not None
        self.socket.setblocking(False)
        try:
            data = self.socket.recv(READ_BYTES)
        except OSError as error:
            if error.errno in WOULD_BLOCK:
                return None
            raise self.disconnect(error.strerror or str(error)) from None
        finally:
            if self.socket is not None:
                self.socket.setblocking(True)
        if not data:
            raise self.disconnect("Server closed the connection")
        return data

    def receive(self) -> bytes:
        """Wait for more bytes, bypassing the decoder. Raises LinkError at end of stream."""
        assert self.socket is not None
        data = None
        while data is None:
            try:
                data = self.socket.recv(READ_BYTES)
            except BlockingIOError:
                continue  # RECEIVE_TIMEOUT expired.
            except OSError as error:
                raise self.disconnect(error.strerror or str(error)) from None
        if not data:
            raise self.disconnect("Server closed the connection")
        return data

    def disconnect(self, reason: str) -> LinkError:
        """Close the connection and return the error to raise."""
        self.close()
        return LinkError(f"Error: {reason}")

    def read(self) -> Any:
        """Return the next reply or push. Raises LinkError."""
        try:
            while (reply := self.decoder.next()) is NEED_MORE:
                self.decoder.feed(self.receive())
        except ProtocolError as error:
            raise self.disconnect(f"Protocol error, {error.text.decode(errors='replace')}") from None
        return reply

    def read_reply(self) -> Any:
        """Return the next reply, passing earlier pushes to `on_push`."""
        while isinstance(reply := self.read(), Push):
            self.on_push(reply)
        return reply

    def exchange(self, words: list[bytes]) -> Any:
        """Send one command and return the reply. Raises LinkError."""
        self.send(words)
        return self.read_reply()

    def execute(self, words: list[bytes], starts_transaction: bool = False) -> Any:
        """Run one command, following MOVED and ASK in cluster mode. Raises LinkError.

        `starts_transaction` marks the first command after MULTI, so a redirection repeats the MULTI.
        """
        reply = self.exchange(words)
        for _ in range(REDIRECTS_MAX):
            if not (self.options.cluster and isinstance(reply, ErrorReply)):
                break
            code, *rest = reply.text.split()
            if code not in (b"MOVED", b"ASK") or len(rest) != 2:
                break
            host, _, port = rest[1].decode().rpartition(":")
            self.host, self.port = host or self.host, int(port)
            if self.is_interactive:
                print(f"-> Redirected to slot [{rest[0].decode()}] located at {self.address}", flush=True)
            self.connect()
            self.check_restored()
            if code == b"ASK":
                self.exchange([b"ASKING"])
            if starts_transaction and isinstance(refusal := self.exchange([b"MULTI"]), ErrorReply):
                raise self.disconnect(
                    f"{self.address} refused MULTI: {refusal.text.decode(errors='replace')}"
                )
            reply = self.exchange(words)
        return reply


def auth_command(options: ConnectionOptions) -> list[bytes]:
    """Return the AUTH command for the options, or an empty list without a password."""
    user, password = options.login()
    if not password:
        return []
    return [b"AUTH", *([os.fsencode(user)] if user else []), os.fsencode(password)]
