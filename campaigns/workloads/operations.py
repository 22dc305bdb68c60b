"""Send each command exactly once, and report whether it succeeded, was refused or has an unknown outcome.

Client libraries retry after a disconnect, which can apply a command twice and would corrupt a history.
`SingleAttemptClient` only follows MOVED and ASK, which both mean that the command did not run. It uses the
member that last served the key, and the next member after a failure.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from redoubt.resp.replies import ErrorReply, ProtocolError, encode_command
from testbed import processes

Address = tuple[str, int]
Command = Sequence[str]

TIMEOUT_S: Final = 1.0  # Gives up on a frozen member.
REDIRECTIONS_MAX: Final = 3  # During slot migration, two members can briefly redirect to each other.


class Refused(Exception):
    """The command did not run. The message has the reason."""


class Unanswered(Exception):
    """The command was sent, and its outcome is unknown."""


class Connection:
    """A blocking, authenticated connection to one member."""

    def __init__(self, address: Address, password: str) -> None:
        """Connect and authenticate, or raise Refused."""
        try:
            self._link = processes.Connection(address[1], address[0], TIMEOUT_S)
        except OSError as error:
            raise Refused(f"no connection: {error}") from None
        try:
            [answer] = self.ask([["AUTH", password]])
        except Unanswered as error:
            raise Refused(str(error)) from None
        if isinstance(answer, ErrorReply):
            self.close()
            raise Refused(answer.text.decode())

    def ask(self, commands: Sequence[Command]) -> list[Any]:
        """Send a pipeline and return its replies. On failure, close the connection and raise Unanswered."""
        try:
            self._link.send(b"".join(encode_command([w.encode() for w in words]) for words in commands))
            return [self._link.read() for _ in commands]
        except (OSError, ProtocolError) as error:
            self.close()
            raise Unanswered(str(error)) from None

    def close(self) -> None:
        self._link.close()


class SingleAttemptClient:
    """A cluster client that never retries a command."""

    def __init__(self, members: Callable[[], Sequence[Address]], password: Callable[[], str]) -> None:
        """Take callbacks, because the members and the password change during a run."""
        self._members = members
        self._password = password
        self._connections: dict[Address, Connection] = {}
        self._owners: dict[str, Address] = {}  # The member that last served each key.
        self._next_index = 0

    def run(self, key: str, commands: Sequence[Command]) -> list[Any]:
        """Run a pipeline for one key and return its replies. Raise Refused or Unanswered.

        If the first command is refused, the whole pipeline counts as refused.
        """
        address, is_asking = self._owners.get(key) or self._next_member(), False
        for _ in range(REDIRECTIONS_MAX):
            opening = [["ASKING"]] if is_asking else []
            try:
                replies = self._connection(address).ask([*opening, *commands])[len(opening) :]
            except Refused, Unanswered:
                self._connections.pop(address, None)
                self._owners.pop(key, None)
                raise
            if not isinstance(replies[0], ErrorReply):
                if not is_asking:
                    self._owners[key] = address
                return replies
            text = replies[0].text.decode()
            code, *rest = text.split()
            if code not in ("MOVED", "ASK") or len(rest) != 2:
                self._owners.pop(key, None)
                raise Refused(text)
            host, _, port = rest[1].rpartition(":")
            address, is_asking = (host, int(port)), code == "ASK"
        self._owners.pop(key, None)
        raise Refused("redirect loop")

    def close(self) -> None:
        """Close all connections."""
        for one in self._connections.values():
            one.close()

    def _connection(self, address: Address) -> Connection:
        if address not in self._connections:
            self._connections[address] = Connection(address, self._password())
        return self._connections[address]

    def _next_member(self) -> Address:
        members = self._members()
        if not members:
            raise Refused("no member has an address")
        self._next_index += 1
        return members[self._next_index % len(members)]
