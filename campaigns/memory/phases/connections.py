"""Phases in which many connections need memory: their TLS state, and the kernel's socket queues.

The server may refuse a new connection, or disconnect a client that does not read. No connection may cost a
key, a write or a server, and the control plane must still get in. Only cgroup v2 charges socket queues.
"""

from __future__ import annotations

import resource
import socket
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Final

from campaigns.memory.checks import no_evictions
from campaigns.memory.phases.clients import add_one
from campaigns.memory.round import ROOMY_LEVELS, TURNOVER, Round
from campaigns.memory.values import POOL, Strings
from redoubt.clients.reserve import TOO_MANY
from redoubt.resp.replies import ErrorReply
from testbed.pods.certificates import client_context, write_certificates
from testbed.pods.client import Client, Violation, encode
from testbed.pods.member import Member
from testbed.ports import free_port

FILL_VALUE_BYTES: Final = 20_000
# Redis serves a pool of this size in a full Pod of 256Mi.
POOL_CONNECTIONS: Final = 1000
POOL_VALUE_BYTES: Final = 40_000
# More than fit in a full Pod of 256Mi.
IDLE_CONNECTIONS_MAX: Final = 4000
STALLED_READERS: Final = 50
# Even the bounded socket queues of this many subscribers exceed the free memory of a Pod of 256Mi.
SUBSCRIBERS: Final = 800
MESSAGES: Final = 20
MESSAGE_BYTES: Final = 200_000
# The clients' own sockets should take little of the output.
RECEIVE_BUFFER_BYTES: Final = 32 * 1024


def tls_connections(round: Round) -> None:
    """Serve a TLS pool, add idle connections until one is refused, and then let part of the pool stall."""
    data, master = round.data, round.shard.master
    _raise_open_file_limit()
    data.make_room(0.7)
    key = add_one(round, Strings, POOL_VALUE_BYTES).kind.key(0)
    _fill(round)
    with _tls_port(master) as port, ExitStack() as clients:

        def connect() -> Client:
            client = clients.enter_context(closing(Client(port, master.host)))
            client.socket = client_context().wrap_socket(client.socket, server_hostname="localhost")
            return client

        with no_evictions(data):
            pool = [connect() for _ in range(POOL_CONNECTIONS)]
            for client in pool:
                client.must("AUTH", round.profile.password)
                client.must("ECHO", POOL[:POOL_VALUE_BYTES])
            for _ in range(IDLE_CONNECTIONS_MAX):
                if connect().ask("AUTH", round.profile.password) == ErrorReply(TOO_MANY[1:-2]):
                    break
            _check_control_plane(connect(), round.profile.password)
            for client in pool[:STALLED_READERS]:
                with suppress(OSError):
                    client.send(encode("GETRANGE", key, 1, -1) * 200)
            for client in pool[STALLED_READERS:]:
                client.must("PING")
        data.overwrite_for(2.0)


def stalled_subscribers(round: Round) -> None:
    """Publish to many subscribers that have stopped reading, between writes."""
    data, master = round.data, round.shard.master
    _raise_open_file_limit()
    _fill(round)
    with ExitStack() as clients:
        with no_evictions(data):
            for _ in range(SUBSCRIBERS):
                client = clients.enter_context(closing(master.connect()))
                client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)
                client.must("SUBSCRIBE", "news")
            for number in range(MESSAGES):
                master.client.must("PUBLISH", "news", POOL[:MESSAGE_BYTES])
                master.client.must("SET", "probe", number)
            master.client.must("DEL", "probe")
        data.overwrite_for(2.0)


def _fill(round: Round) -> None:
    """Fill the shard with large strings, which takes little time even in an emulated machine."""
    data, level = round.data, ROOMY_LEVELS[-1]
    data.make_room(level - TURNOVER)
    data.fill(level, [data.new_series(Strings, FILL_VALUE_BYTES)])


@contextmanager
def _tls_port(member: Member) -> Iterator[int]:
    """Open a TLS port for the block, so that the phase can run in any round."""
    port, (_, previous) = free_port(), member.client.must("CONFIG", "GET", "tls-port")
    files = [word for pair in write_certificates(Path(member.directory)).items() for word in pair]
    member.client.must("CONFIG", "SET", *files, "tls-auth-clients", "no", "tls-port", port)
    yield port
    member.client.must("CONFIG", "SET", "tls-port", previous)


def _check_control_plane(client: Client, password: str) -> None:
    replies = client.exchange(encode("REDOUBT", "RESERVE") + encode("AUTH", password))
    if replies != b"+OK\r\n" * 2:
        raise Violation(f"the control plane could not connect: {replies!r}")


def _raise_open_file_limit() -> None:
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
