"""Persistent, authenticated RESP connections from the operator to each server.

When a server process dies, its kernel closes the socket and the operator notices within a millisecond. The
kubelet needs one or two seconds. A closed connection only triggers a reconcile, which then decides whether
the server is dead. A lost machine closes nothing, so its peers send a push message instead (REDOUBT NOTIFY).

After a reply misses its deadline, later replies could be matched to the wrong commands. The operator then
closes the connection itself, which triggers nothing.
"""

from __future__ import annotations

import asyncio
import errno
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import lru_cache, partial
from itertools import product
from secrets import token_hex
from typing import Final, cast

from redoubt.resp.decoder import NeedMore, ReplyDecoder
from redoubt.resp.replies import ErrorReply, ProtocolError, Push, Reply, SimpleString, encode_command
from redoubt_operator.model.keyring import redacted
from redoubt_operator.model.observation import CONNECTION_REFUSED
from redoubt_operator.servers.tls import TlsSettings

# For one pipeline of queries, and also for connecting and authenticating.
DEADLINE_S: Final = 1.0
# For a server that has missed a deadline. A failover takes several reconciles, which must not each wait.
OVERDUE_WAIT_S: Final = 0.1
TIMED_OUT: Final = "timed out"
# For the replies to one pipeline. ACL LIST is the longest reply, and its users fit in a Secret of 1 MiB.
REPLY_BYTES_MAX: Final = 4 << 20
# Each line becomes an object, which takes far more memory and time than its few bytes.
REPLY_LINES_MAX: Final = 100_000
# All members of a cluster get the same pipeline, and so do most clusters.
PIPELINES_CACHED_MAX: Final = 64
NONCE_BYTES: Final = 32

# After these replies to AUTH, another password may work. A server that has just started replies LOADING to a
# wrong password. A server that started with an empty password needs none.
RETRY_AUTH_ERRORS: Final = (b"WRONGPASS", b"LOADING")
NO_PASSWORD_ERROR: Final = b"ERR AUTH <password> called without any password"
FULL_ERROR: Final = b"ERR max number of clients"


class ConnectionFailed(Exception):
    """A server is unreachable, timed out, closed the connection or sent invalid RESP."""


class NoAnswer(ConnectionFailed):
    """A server missed its deadline, or the network gave up on its host."""


class CommandRefused(Exception):
    """A server replied with an error."""

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self.text = text


@dataclass(frozen=True, slots=True)
class Address:
    """The address of a Pod's server. The uid distinguishes the Pod from a later Pod with the same IP."""

    uid: str
    ip: str
    port: int
    encryption: TlsSettings | None = None  # If set, the connection always uses TLS.
    # The users to authenticate as, the most likely first. Empty means `default`.
    users: tuple[str, ...] = ("",)


class ServerConnection(asyncio.Protocol):
    """One connection. `on_closed` is called once, unless the operator closed the connection."""

    def __init__(self, address: Address, on_closed: Callable[[], None]) -> None:
        self.address = address
        self._on_closed = on_closed
        self._decoder = ReplyDecoder()
        self._waiting: deque[asyncio.Future[Reply]] = deque()
        self._received_bytes = self._received_lines = 0  # Since the last time that no reply was due.
        self._transport: asyncio.Transport | None = None
        self.user = ""  # The accepted user (empty for `default`) and password.
        self.password = ""
        self.has_timed_out = False
        self.on_notice: Callable[[], None] | None = None

    @property
    def is_open(self) -> bool:
        return self._transport is not None and not self._transport.is_closing()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's transports do not inherit from it.

    def data_received(self, data: bytes) -> None:
        self._received_bytes += len(data)
        self._received_lines += data.count(b"\n")
        try:
            if self._received_bytes > REPLY_BYTES_MAX or self._received_lines > REPLY_LINES_MAX:
                raise ProtocolError(b"the reply is too large")
            self._decoder.feed(data)
            while not isinstance(reply := self._decoder.next(), NeedMore):
                if isinstance(reply, Push) and self.on_notice is not None:
                    self.on_notice()
                    continue
                if not self._waiting:
                    raise ProtocolError(b"a reply to nothing")
                future = self._waiting.popleft()
                if not self._waiting:
                    self._received_bytes = self._received_lines = 0
                if not future.done():
                    future.set_result(reply)
            self._decoder.feed(b"")  # Frees the parsed bytes. Thousands of connections idle for a minute.
        except ProtocolError as error:
            self._fail(ConnectionFailed(f"invalid reply: {error.text.decode(errors='replace')}"))
            self.close()

    def connection_lost(self, exc: Exception | None) -> None:
        was_closed_by_us, self._transport = self._transport is None, None
        self._fail(ConnectionFailed(f"connection closed{f': {exc}' if exc else ''}"))
        if not was_closed_by_us:
            self._on_closed()

    def close(self) -> None:
        """Close the connection without calling `on_closed`."""
        transport, self._transport = self._transport, None
        if transport is not None:
            transport.abort()

    def send(self, *argv: str | bytes | int) -> asyncio.Future[Reply]:
        """Send a command and return a future of its reply. Raises ConnectionFailed if closed."""
        return self._write(encode_command([_argument(value) for value in argv]), 1)[0]

    def send_pipeline(self, commands: tuple[tuple[str, ...], ...]) -> list[asyncio.Future[Reply]]:
        """Send commands in one write. Their encoding is cached, so they must not contain secrets."""
        return self._write(_encoded(commands), len(commands))

    def _write(self, data: bytes, count: int) -> list[asyncio.Future[Reply]]:
        if self._transport is None or self._transport.is_closing():
            raise ConnectionFailed("connection closed")
        loop = asyncio.get_running_loop()
        futures: list[asyncio.Future[Reply]] = [loop.create_future() for _ in range(count)]
        self._waiting.extend(futures)
        self._transport.write(data)
        return futures

    async def call(
        self, *argv: str | bytes | int, deadline_s: float = DEADLINE_S, secrets: Iterable[str] = ()
    ) -> Reply:
        """Send a command and wait for its reply. Raises ConnectionFailed, or CommandRefused for an error.

        `secrets` are redacted from the error's text.
        """
        return raise_for_error(await self.receive(self.send(*argv), deadline_s), secrets)

    async def receive(self, future: asyncio.Future[Reply], deadline_s: float = DEADLINE_S) -> Reply:
        """Wait for a reply. On timeout, close the connection and raise ConnectionFailed."""
        if future.done():
            return future.result()
        try:
            async with asyncio.timeout(deadline_s):
                return await future
        except TimeoutError:
            self.has_timed_out = True
            self.close()
            raise NoAnswer(TIMED_OUT) from None

    def _fail(self, error: ConnectionFailed) -> None:
        while self._waiting:
            future = self._waiting.popleft()
            if not future.done():
                future.set_exception(error)
                # Mark the exception as retrieved, so that asyncio does not log it if no caller is waiting.
                future.exception()


def raise_for_error(reply: Reply, secrets: Iterable[str] = ()) -> Reply:
    """Return the reply, or raise CommandRefused if the reply is an error."""
    if isinstance(reply, ErrorReply):
        raise _refusal(reply, secrets)
    return reply


def _refusal(reply: ErrorReply, secrets: Iterable[str]) -> CommandRefused:
    """Return a redacted error, because servers quote the arguments that they refuse."""
    return CommandRefused(redacted(reply.text.decode(errors="replace"), secrets))


@lru_cache(PIPELINES_CACHED_MAX)
def _encoded(commands: tuple[tuple[str, ...], ...]) -> bytes:
    return b"".join(encode_command([word.encode() for word in words]) for words in commands)


def _argument(value: str | bytes | int) -> bytes:
    if isinstance(value, bytes):
        return value
    return str(value).encode()


async def connect(
    address: Address, passwords: Iterable[str], on_closed: Callable[[], None]
) -> ServerConnection:
    """Connect and authenticate with the first password that the server accepts, within one deadline.

    Raises ConnectionFailed, or CommandRefused with the last error reply.
    """
    loop = asyncio.get_running_loop()
    connection = ServerConnection(address, on_closed)
    encryption = address.encryption
    context, host = (None, None) if encryption is None else (encryption.context, encryption.host)
    try:
        async with asyncio.timeout(DEADLINE_S):
            await loop.create_connection(
                lambda: connection, address.ip, address.port, ssl=context, server_hostname=host
            )
            await _log_in(connection, passwords)
    except TimeoutError:
        connection.close()
        raise NoAnswer(TIMED_OUT) from None
    except ConnectionRefusedError:
        raise ConnectionFailed(CONNECTION_REFUSED) from None
    except OSError as error:
        kind = NoAnswer if error.errno == errno.EHOSTUNREACH else ConnectionFailed
        raise kind(f"cannot connect: {error.strerror or error}") from error
    except CommandRefused, asyncio.CancelledError:
        connection.close()
        raise
    return connection


async def _log_in(connection: ServerConnection, passwords: Iterable[str]) -> None:
    # At maxclients, a server accepts only a connection that begins with this command. Older servers answer
    # with another error.
    reply = await connection.send("REDOUBT", "RESERVE")
    if isinstance(reply, ErrorReply) and reply.text.startswith(FULL_ERROR):
        raise _refusal(reply, ())
    await _check_identity(connection, reply)
    refusal = None
    credentials = list(product(passwords, connection.address.users))
    if len(credentials) > 1:
        # A server that has just started would delay its reply to a wrong password. Older servers never do,
        # and answer this command with an error.
        await connection.send("REDOUBT", "NOWAIT")
    for password, user in credentials:
        reply = await connection.send("AUTH", *([user] if user else []), password)
        if not isinstance(reply, ErrorReply) or reply.text.startswith(NO_PASSWORD_ERROR):
            connection.user, connection.password = user, password
            return
        refusal = _refusal(reply, [password])
        if not reply.text.startswith(RETRY_AUTH_ERRORS):
            raise refusal
    if refusal is not None:
        raise refusal


async def _check_identity(connection: ServerConnection, reserved: Reply) -> None:
    """Refuse a server in another Pod. A Pod's status can be stale, and a copy has the same password."""
    words = reserved.text.split() if isinstance(reserved, SimpleString) else []
    if len(words) < 2:
        return  # An older server does not know its Pod.
    if words[1] != connection.address.uid.encode():
        connection.close()
        raise ConnectionFailed("another Pod has this IP address")
    # Without this command, the server would assume an older operator, and stop authenticating members.
    raise_for_error(await connection.send("REDOUBT", "CHALLENGE", token_hex(NONCE_BYTES)))


class ConnectionPool:
    """The open connections by Pod uid.

    Calls `on_closed` with the uid when a server closes its connection, and `on_notice` when a server reports
    a change or answers again. `overdue_uids` are the servers that have already missed a deadline.
    """

    def __init__(
        self,
        on_closed: Callable[[str], None],
        on_notice: Callable[[str], None] = lambda uid: None,
        overdue_uids: Iterable[str] = (),
    ) -> None:
        self._on_notice = on_notice
        # The servers that have missed a deadline, each with its latest attempt to reconnect.
        self._overdue: dict[str, asyncio.Task[None] | None] = dict.fromkeys(overdue_uids)
        self._on_closed = on_closed
        self._connections: dict[str, ServerConnection] = {}
        self._connecting: dict[str, asyncio.Lock] = {}
        self._accepted: dict[str, str] = {}  # The password that each server last accepted.

    def __len__(self) -> int:
        return len(self._connections)

    async def get(self, address: Address, passwords: Iterable[str]) -> ServerConnection:
        """Return the connection to a server, and connect if needed.

        The password that worked last is tried first. Raises ConnectionFailed or CommandRefused.
        """
        known = self._connections.get(address.uid)
        if address.uid in self._overdue or (known is not None and known.has_timed_out):
            await self._wait_briefly(address, list(passwords))
        try:
            return await self._open(address, passwords)
        except NoAnswer:
            self._overdue.setdefault(address.uid, None)
            raise

    async def _wait_briefly(self, address: Address, passwords: list[str]) -> None:
        """Raise NoAnswer unless an overdue server answers at once. The attempt goes on afterwards."""
        attempt = self._overdue.get(address.uid)
        if attempt is None or attempt.done():
            attempt = self._overdue[address.uid] = asyncio.create_task(self._reconnect(address, passwords))
        await asyncio.wait([attempt], timeout=OVERDUE_WAIT_S)
        if address.uid in self._overdue:
            raise NoAnswer(TIMED_OUT)

    async def _reconnect(self, address: Address, passwords: list[str]) -> None:
        try:
            await self._open(address, passwords)
        except NoAnswer:
            return
        except ConnectionFailed, CommandRefused:
            pass  # A refusal is an answer too, and `get` reports it.
        self._overdue.pop(address.uid, None)
        self._on_notice(address.uid)

    def subscribe(self, connection: ServerConnection) -> None:
        """Ask a server for its notifications, once per connection."""
        if connection.on_notice is None and connection.is_open:
            connection.on_notice = partial(self._on_notice, connection.address.uid)
            connection.send("REDOUBT", "NOTIFY")

    async def _open(self, address: Address, passwords: Iterable[str]) -> ServerConnection:
        async with self._connecting.setdefault(address.uid, asyncio.Lock()):
            connection = self._connections.get(address.uid)
            if connection is None or not connection.is_open:
                self._connections.pop(address.uid, None)
                connection = await self._connect(address, passwords)
                self._connections[address.uid] = connection
            return connection

    async def _connect(self, address: Address, passwords: Iterable[str]) -> ServerConnection:
        known = list(passwords)
        last = self._accepted.get(address.uid)
        if last in known:
            known.remove(last)
            known.insert(0, last)
        connection = await connect(address, known, lambda: self._connection_closed(address.uid))
        self._accepted[address.uid] = connection.password
        return connection

    def existing(self, uid: str) -> ServerConnection:
        """Return the connection on which a server was observed. Raises ConnectionFailed if it has closed."""
        connection = self._connections.get(uid)
        if connection is None or not connection.is_open:
            raise ConnectionFailed("the connection closed after the server's state was read")
        return connection

    def drop(self, uid: str) -> None:
        """Close and forget the connection to a Pod."""
        connection = self._connections.pop(uid, None)
        self._connecting.pop(uid, None)
        self._accepted.pop(uid, None)
        if attempt := self._overdue.pop(uid, None):
            attempt.cancel()
        if connection is not None:
            connection.close()

    def close(self) -> None:
        """Close all connections."""
        for uid in [*self._connections, *self._overdue]:
            self.drop(uid)

    def _connection_closed(self, uid: str) -> None:
        # A connection that fails before it enters the pool is reported only by the error from `get`.
        if self._connections.pop(uid, None) is not None:
            self._on_closed(uid)
