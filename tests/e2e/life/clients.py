"""The clients of a run. They repeat no write whose outcome is unknown, so the model sees every attempt."""

from __future__ import annotations

import threading
from collections.abc import Iterable
from contextlib import closing
from dataclasses import dataclass
from itertools import count
from random import Random
from typing import Any, Final

from redoubt.resp.replies import ErrorReply
from testbed.processes import Connection
from tests.e2e.life.model import Model, Value

Address = tuple[str, int]

BUSY_KEYS: Final = [b"busy:%d" % number for number in range(16)]
RESULT_KEY: Final = b"redoubt:follow"
REDIRECTIONS_MAX: Final = 4
WRITE_PAUSE_S: Final = 0.05
DELETION_SHARES: Final = {"busy": 0.1, "deleting": 0.7}
NOT_SENT: Final = ErrorReply(b"ERR no server has taken the command")


@dataclass(frozen=True, slots=True)
class Servers:
    """The members of a cluster, or the source of a migration."""

    addresses: tuple[Address, ...] = ()
    password: str = ""


class Client:
    """A cluster client for one thread."""

    def __init__(self, servers: Servers) -> None:
        self.servers = servers
        self._connections: dict[Address, Connection] = {}
        self._turns = count()

    def ask(self, *words: bytes | str) -> Any:
        """Send a command to the next member, and follow redirections. Raise OSError if no reply arrives."""
        addresses, is_asking = self.servers.addresses, False
        address = addresses[next(self._turns) % len(addresses)] if addresses else None
        for _ in range(REDIRECTIONS_MAX):
            if address not in addresses or (connection := self._connect(address)) is None:
                break
            try:
                if is_asking:
                    connection.ask("ASKING")
                reply = connection.ask(*words)
            except OSError:
                self._connections.pop(address).close()
                raise
            if not isinstance(reply, ErrorReply) or not reply.text.startswith((b"MOVED ", b"ASK ")):
                return reply
            host, _, port = reply.text.split()[2].decode().rpartition(":")
            address, is_asking = (host, int(port)), reply.text.startswith(b"ASK ")
        return NOT_SENT

    def write(self, model: Model, key: bytes, value: Value) -> bool:
        """Set or delete a key, and return whether the write was acknowledged."""
        model.send(key, value)
        try:
            reply = self.ask("DEL", key) if value is None else self.ask("SET", key, value)
        except OSError:
            return False
        model.answer(key, value, is_acknowledged := not isinstance(reply, ErrorReply))
        return is_acknowledged

    def close(self) -> None:
        while self._connections:
            self._connections.popitem()[1].close()

    def _connect(self, address: Address) -> Connection | None:
        if address in self._connections:
            return self._connections[address]
        try:
            connection = Connection(address[1], address[0])
            if self.servers.password and isinstance(
                connection.ask("AUTH", self.servers.password), ErrorReply
            ):
                connection.close()  # Another cluster of the run has taken over the Pod IP.
                return None
        except OSError:
            return None
        return self._connections.setdefault(address, connection)


def read_all(servers: Servers, keys: Iterable[bytes]) -> dict[bytes, Value] | None:
    """Read these keys, and all others that a member lists. Return None unless every key is served."""
    with closing(Client(servers)) as client:
        try:
            listed = [client.ask("KEYS", "*") for _ in servers.addresses]
            if any(isinstance(one, ErrorReply) for one in listed):
                return None
            found = {key: client.ask("GET", key) for key in set(keys).union(*listed) - {RESULT_KEY}}
        except OSError:
            return None
    return None if any(isinstance(one, ErrorReply) for one in found.values()) else found


class Writer(threading.Thread):
    """The application, which writes `BUSY_KEYS` unless its mode is `idle`."""

    def __init__(self, model: Model, seed: int) -> None:
        super().__init__(daemon=True)
        self.mode, self.servers, self.acknowledged = "busy", Servers(), 0
        self.writing = threading.Lock()  # Hold this lock to pause the writes.
        self._model, self._random, self._stopped = model, Random(seed), threading.Event()

    def run(self) -> None:
        client = Client(self.servers)
        for number in count():
            if self._stopped.wait(WRITE_PAUSE_S):
                break
            with self.writing:
                if client.servers != self.servers:
                    client.close()
                    client = Client(self.servers)
                if self.mode != "idle" and self.servers.addresses:
                    value = None if self._random.random() < DELETION_SHARES[self.mode] else b"%d" % number
                    self.acknowledged += client.write(self._model, self._random.choice(BUSY_KEYS), value)
        client.close()

    def stop(self) -> None:
        self._stopped.set()
        self.join()
