"""Use keyspace notifications to learn which keys change on a source master that does not allow PSYNC.

Where CONFIG works, the listener turns the needed notifications on temporarily. Managed services withhold
CONFIG, so a probe writes and deletes a key of each type and checks the events.

The listener has no thread. `receive` sends PING and reads up to the reply, which yields every notification of
every command that finished before the call. Every method raises TransferError.
"""

from __future__ import annotations

import time
from typing import Any, Final
from uuid import uuid4

from redoubt.follow.calls import Call, KeyRef
from redoubt.follow.reader import Reader
from redoubt.follow.target_shards import own_key
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.connection import LinkError
from redoubt.toolkit.nodes import ClusterError
from redoubt.toolkit.transfer.connections import new_connection, text_of, transfer_error
from redoubt.toolkit.transfer.errors import Reason, TransferError
from redoubt.toolkit.transfer.source import SourceShard

DIRECTIVE: Final = b"notify-keyspace-events"
NEEDED: Final = "EA"
BY_EVENT: Final = b"__keyevent@*__:*"
BY_KEY: Final = b"__keyspace@*__:*"
# For each notification class: an event, and the command that causes the event.
PROBES: Final[dict[str, tuple[bytes, Call]]] = {
    "$": (b"set", [b"SET", b"1"]),
    "l": (b"rpush", [b"RPUSH", b"1"]),
    "s": (b"sadd", [b"SADD", b"1"]),
    "h": (b"hset", [b"HSET", b"1", b"1"]),
    "z": (b"zadd", [b"ZADD", b"1", b"1"]),
    "t": (b"xadd", [b"XADD", b"*", b"1", b"1"]),
}
# The same for types that a source may lack. The first command reads a missing key, and so detects the type.
OPTIONAL_PROBES: Final[dict[str, tuple[bytes, bytes, Call]]] = {
    "a": (b"ARLEN", b"arset", [b"ARSET", b"0", b"1"]),
    "d": (b"JSON.GET", b"json.set", [b"JSON.SET", b"$", b"1"]),
}
EXPIRY_WAIT_S: Final = 5.0


class ListenerLost(TransferError):
    """The subscription ended. Changes since then are unknown."""


class Listener:
    """One subscription to the notifications of one master."""

    def __init__(self, source_shard: SourceShard) -> None:
        self._source_shard = source_shard
        self._node = source_shard.find()
        self.address = self._node.address
        self._commands = Reader(lambda: new_connection(self._node))
        self._flags_before: bytes | None = None
        """The directive's value before this listener's change, or None."""
        self._events: list[tuple[bytes, KeyRef]] = []
        """The event and the key of each notification that `receive` has not returned yet."""

    def begin(self) -> None:
        """Subscribe, and make sure that the source sends the needed notifications."""
        flags = self._flags()
        if flags is not None and not _has_needed_flags(flags):
            wanted = "".join(sorted(set(flags + NEEDED))).encode()
            [reply] = self._commands.execute([[b"CONFIG", b"SET", DIRECTIVE, wanted]])
            if not isinstance(reply, ErrorReply):
                self._flags_before = flags.encode()
        self._send("PSUBSCRIBE", BY_EVENT)
        self.check()

    def check(self) -> None:
        """Make sure that the needed notifications are on. The probe may write to the source."""
        flags = self._flags()
        if flags is not None and _has_needed_flags(flags):
            return
        missing = self._probe()
        if missing:
            self._send("PSUBSCRIBE", BY_KEY)  # the source may have K instead of E
            missing = self._probe()
        if missing:
            raise TransferError(
                Reason.SOURCE_FORBIDS,
                f"{self.address} does not allow PSYNC, and does not send the keyspace notifications of the "
                f"classes '{missing}'. Set {DIRECTIVE.decode()} to '{NEEDED}' on the source (on a managed "
                "service: in its parameter group)",
            )

    def has_events(self) -> bool:
        """Return whether `receive` has something to return, without a round trip."""
        client = self._node.client
        return bool(self._events) or client.socket is None or client.is_readable(0)

    def receive(self) -> list[KeyRef]:
        """Return the keys that changed since the last call. Raises ListenerLost."""
        self._send("PING")
        events, self._events = self._events, []
        return [ref for _, ref in events]

    def end(self) -> None:
        """Unsubscribe, and restore the source's configuration. Never raises."""
        self._node.client.close()
        self._commands.close()
        try:
            if self._flags_before is not None:
                self._commands.execute([[b"CONFIG", b"SET", DIRECTIVE, self._flags_before]])
        except TransferError:
            pass  # the source is down, and restarts with its own configuration
        self._flags_before = None
        self._commands.close()

    def _flags(self) -> str | None:
        """Return the directive's value, or None if the source hides the directive."""
        [found] = self._commands.execute([[b"CONFIG", b"GET", DIRECTIVE]])
        return text_of(found[1]) if isinstance(found, list) and len(found) == 2 else None

    def _probe(self) -> str:
        """Cause one event of each class. Return the classes whose event did not arrive."""
        key = own_key(self._source_shard.has_key) + b":probe:" + uuid4().hex.encode()
        probes = dict(PROBES)
        for flag, (read, event, write) in OPTIONAL_PROBES.items():
            [reply] = self._commands.execute([[read, key]])
            if not isinstance(reply, ErrorReply):
                probes[flag] = (event, write)
        commands: list[Call] = [[b"MULTI"]]
        for _, (name, *words) in probes.values():
            commands += [[name, key, *words], [b"DEL", key]]
        try:
            self._commands.execute_checked([*commands, [b"SET", key, b"1", b"PX", b"1"], [b"EXEC"]])
        except TransferError as error:
            text = f"cannot test keyspace notifications, which a source without PSYNC needs: {error}"
            raise TransferError(error.reason, text) from None
        deadline_s = time.monotonic() + EXPIRY_WAIT_S
        while not self._commands.absent(0, [key]) and time.monotonic() < deadline_s:
            time.sleep(0.002)
        self._send("PING")
        received = {event for event, ref in self._events if ref == (0, key)}
        wanted = {"g": b"del", "x": b"expired"} | {flag: event for flag, (event, _) in probes.items()}
        return "".join(flag for flag, event in wanted.items() if event not in received)

    def _send(self, name: str, *words: bytes) -> None:
        """Send a command on the subscribed connection, and collect the notifications before its reply."""
        try:
            if name == "PING" and self._node.client.socket is None:
                raise LinkError("the connection is closed")
            reply: Any = self._node.execute(name, *words)
            while isinstance(reply, list) and reply[0] == b"pmessage":
                self._take(*reply[1:])
                reply = self._node.client.read_reply()
        except (ClusterError, LinkError) as error:
            raise ListenerLost(
                Reason.SOURCE_UNAVAILABLE, str(transfer_error(error, Reason.SOURCE_UNAVAILABLE))
            ) from None
        if isinstance(reply, ErrorReply):
            reason = Reason.SOURCE_UNAVAILABLE if name == "PING" else Reason.SOURCE_FORBIDS
            raise TransferError(reason, f"{self.address} allows neither PSYNC nor {name}: {text_of(reply)}")

    def _take(self, pattern: bytes, channel: bytes, message: bytes) -> None:
        database, _, rest = channel.partition(b"@")[2].partition(b"__:")
        event, key = (rest, message) if pattern == BY_EVENT else (message, rest)
        if database.isdigit():
            self._events.append((event, (int(database), key)))


def _has_needed_flags(flags: str) -> bool:
    return "E" in flags and ("A" in flags or set(flags) >= set("g$lshzxetad"))
