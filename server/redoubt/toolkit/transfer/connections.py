"""Connect to servers with a timeout and strict authentication, and run common queries.

Backups and migrations run unattended. Unlike redoubt-cli, these tools give up on a server that sends nothing
for a minute, and treat a refused password as an error.
"""

from __future__ import annotations

import socket
from contextlib import suppress
from dataclasses import replace
from itertools import product
from pathlib import Path
from typing import Any, Final

from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.connection import Client, LinkError, auth_command
from redoubt.toolkit.nodes import ClusterError, Node
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.login_options import read_password
from redoubt.toolkit.transfer.secret_files import strip_bom_and_newline

READ_TIMEOUT_S: Final = 60.0
NO_PASSWORD_SET: Final = b"ERR AUTH <password> called without any password"
FULL: Final = b"ERR max number of clients"
# By path, because each connection has its own copy of the options.
_last_passwords: dict[str, str] = {}


class ServerFull(LinkError):
    """The server refused the connection because of its connection limit."""


class TransferClient(Client):
    """A client that raises LinkError after a timeout.

    The user option may be a comma-separated list. The client logs in as the first user that the server
    accepts.
    """

    def __init__(
        self, options: ConnectionOptions, host: str = "", port: int = 0, timeout_s: float = READ_TIMEOUT_S
    ) -> None:
        super().__init__(options, host, port)
        self.timeout_s = timeout_s
        self.credentials = []

    def dial(self) -> socket.socket:
        """Open the socket within the time limit. Raises OSError."""
        timeout_s = min(self.timeout_s, self.options.transfer_connect_timeout_s)
        options, self.options = self.options, replace(self.options, connect_timeout_s=timeout_s)
        try:
            return super().dial()
        finally:
            self.options = options

    def connect(self) -> None:
        """Connect and authenticate. Raises LinkError, also if the server refuses the password.

        A server at maxclients is asked again, for a reserved connection.
        """
        try:
            self._connect()
        except ServerFull:
            self._connect(claims_reserve=True)

    def _connect(self, claims_reserve: bool = False) -> None:
        super().connect()
        assert self.socket is not None
        self.socket.settimeout(self.timeout_s)
        try:
            refusal = self._reserve() if claims_reserve or self.options.cluster_id else ""
            refusal = refusal or self._log_in()
        except ServerFull:
            raise
        except LinkError as error:
            if isinstance(error.__context__, TimeoutError) or (self.options.tls and self.options.certificate):
                raise
            missing = "a client certificate" if self.options.tls else "TLS"
            raise LinkError(f"{error}. Check whether the server requires {missing}") from None
        if refusal:
            self.close()
            raise LinkError(f"{self.address}: {refusal}")

    def _reserve(self) -> str:
        """Ask for a reserved connection. Return an error if the reply names an unexpected cluster."""
        reply, wanted = self._greet([b"REDOUBT", b"RESERVE"]), self.options.cluster_id
        named = [] if isinstance(reply, ErrorReply) else text_of(reply).split()[2:3]
        return (
            f"this server is not a member of cluster {wanted}"
            if wanted and named not in ([], [wanted])
            else ""
        )

    def _log_in(self) -> str:
        """Send the first commands. Return the server's error if it refuses the login. Raises LinkError."""
        reply: Any = None
        options = _with_current_password(self.options)
        # A variable that was set from a file may carry its BOM or line ending, but so may a real password.
        passwords = dict.fromkeys(filter(None, (options.password, strip_bom_and_newline(options.password))))
        credentials = list(product(passwords, options.user.split(",")))
        if len(credentials) > 1:
            # A managed server that has just started delays its reply to a rejected login. NOWAIT turns that
            # delay off. Other servers reply with a harmless error.
            self._greet([b"REDOUBT", b"NOWAIT"])
        for password, user in credentials:
            reply = self._greet(auth_command(replace(options, user=user, password=password)))
            if not isinstance(reply, ErrorReply) or reply.text.startswith(NO_PASSWORD_SET):
                return ""
        reply = reply or self._greet([b"PING"])
        if isinstance(reply, ErrorReply) and reply.text.startswith((b"NOAUTH", b"WRONGPASS", b"NOPERM")):
            return reply.text.decode(errors="replace")
        return ""

    def _greet(self, words: list[bytes]) -> Any:
        """Send a command of the login and return the reply. Raises LinkError or ServerFull."""
        reply = self.exchange(words)
        if isinstance(reply, ErrorReply) and reply.text.startswith(FULL):
            self.close()
            raise ServerFull(f"{self.address}: {text_of(reply)}")
        return reply

    def interrupt(self) -> None:
        """Make another thread's read on this connection fail."""
        sock = self.socket
        if sock is not None:
            with suppress(OSError):
                # Not `sock.shutdown`: on a TLS socket that would drop the state under the reading thread.
                socket.socket.shutdown(sock, socket.SHUT_RDWR)


def _with_current_password(options: ConnectionOptions) -> ConnectionOptions:
    """Read the password file again, because passwords rotate while a program runs.

    While the file is missing, empty or unreadable, the last known password stays in use.
    """
    path = options.password_file
    if not path:
        return options
    if Path(path).is_file():  # opening a named pipe again would block
        with suppress(TransferError):
            _last_passwords[path] = read_password(path)
    return replace(options, password=_last_passwords.get(path, options.password))


def node_at(
    options: ConnectionOptions, address: str, reason: Reason, timeout_s: float = READ_TIMEOUT_S
) -> Node:
    """Return an unconnected node for HOST:PORT. Raises TransferError for an invalid address."""
    host, _, port = address.partition("@")[0].partition(",")[0].rpartition(":")
    if not host or not port.isdecimal():
        raise TransferError(Reason.INVALID_OPTIONS, f"{address!r}: expected HOST:PORT")
    return Node(TransferClient(options, host.strip("[]"), int(port), timeout_s))


def info_fields(node: Node, section: str) -> dict[str, str]:
    """Return the fields of a section of INFO. Raises ClusterError."""
    lines = node.text("INFO", section).splitlines()
    return dict(line.split(":", 1) for line in lines if ":" in line)


def replica_addresses(fields: dict[str, str]) -> list[str]:
    """Return the addresses of the online replicas in a master's INFO replication."""
    found = []
    for name, value in fields.items():
        about = dict(pair.partition("=")[::2] for pair in value.split(","))
        if name.startswith("slave") and about.get("state") == "online" and about.get("port", "0") != "0":
            found.append(f"{about['ip']}:{about['port']}")
    return found


def new_connection(node: Node) -> Node:
    """Return a second handle on a node, with a separate connection."""
    return Node(TransferClient(node.client.options, node.client.host, node.client.port))


def transfer_error(error: ClusterError | LinkError, reason: Reason) -> TransferError:
    """Convert a connection error or a node's refusal into a single-line TransferError."""
    return TransferError(reason, " ".join(str(error).split()))


def text_of(reply: Any) -> str:
    """Decode a reply for use in a message."""
    text = reply.text if hasattr(reply, "text") else reply
    return text.decode(errors="replace") if isinstance(text, bytes) else str(text)
