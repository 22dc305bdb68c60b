"""Reads keys from one master with ordinary commands: SCAN, DUMP and PEXPIRETIME (PTTL before Redis 7).

Used to compare keys, to copy a source that does not allow PSYNC, and to copy the keys of a command that the
target cannot run. JSON in the binary encoding of Redis 8.8 is read again with JSON.GET.
Every method raises TransferError.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from redoubt.data.encodings.json_text import JsonError
from redoubt.data.json.builder import parse
from redoubt.data.key_slot import key_slot
from redoubt.data.types.json_document import JsonDocument
from redoubt.follow.calls import Call, name_of
from redoubt.follow.values import Dumped, has_binary_json, with_json_as_text
from redoubt.persist.rdb.payload import dump
from redoubt.resp.replies import ErrorReply, encode_command
from redoubt.toolkit.connection import LinkError
from redoubt.toolkit.nodes import ClusterError, Node
from redoubt.toolkit.transfer.connections import text_of, transfer_error
from redoubt.toolkit.transfer.errors import Reason, TransferError

KEYS_AT_ONCE: Final = 200
"""Small enough that one batch does not delay the replication stream noticeably."""
KEYS_FILTERED_AT_ONCE: Final = 2000
"""A scan for one type skips most keys, and may run during the write pause."""
READS_MAX: Final = 10
"""A batch with binary JSON is read twice, and once more whenever a key changes its type in between."""
NOT_JSON: Final = ("WRONGTYPE", "Existing key has wrong Redis type")
NOT_ALLOWED: Final = ("NOPERM", "ERR unknown", "ERR command not allowed")
NO_SUCH_DATABASE: Final = ("ERR DB index is out of range", "ERR SELECT is not allowed")
REDIRECTS: Final = ("MOVED", "ASK", "TRYAGAIN")
COUNTS: Final = re.compile(r"keys=(\d+),expires=(\d+)")


class Batch(NamedTuple):
    """Keys of one database. None stands for a key that does not exist."""

    keys: dict[bytes, Dumped | None]
    now_ms: int
    """The server's time after the last key was read."""


class Reader:
    """One connection to a master of the source or the target."""

    def __init__(self, find: Callable[[], Node], is_target: bool = False) -> None:
        self._find = find
        self._is_target = is_target
        self._unavailable = Reason.TARGET_UNAVAILABLE if is_target else Reason.SOURCE_UNAVAILABLE
        self._node: Node | None = None
        self._database = 0
        self._has_expire_time: bool | None = None

    def info(self, section: str) -> dict[str, str]:
        """Return the fields of an INFO section."""
        return _fields(self.execute_checked([[b"INFO", section.encode()]])[0])

    def databases(self) -> dict[int, tuple[int, int]]:
        """Return the number of keys, and of keys with a TTL, in each database that has keys."""
        found = {name: COUNTS.match(text) for name, text in self.info("keyspace").items()}
        return {int(name[2:]): (int(one[1]), int(one[2])) for name, one in found.items() if one}

    def scan(self, database: int, type_name: bytes = b"") -> Iterator[list[bytes]]:
        """List the keys of a database, or of one type, in batches. The reader may be used between batches."""
        cursor = b"0"
        options = [b"COUNT", b"%d" % KEYS_AT_ONCE]
        if type_name:
            options = [b"COUNT", b"%d" % KEYS_FILTERED_AT_ONCE, b"TYPE", type_name]
        while self.select(database):
            cursor, keys = self.execute_checked([[b"SCAN", cursor, *options]])[0]
            yield keys
            if cursor == b"0":
                return

    def absent(self, database: int, keys: list[bytes]) -> list[bytes]:
        """Return the keys that do not exist."""
        if not self.select(database):
            return keys
        replies = self.execute_checked([[b"EXISTS", key] for key in keys])
        return [key for key, exists in zip(keys, replies, strict=True) if not exists]

    def read(self, database: int, keys: list[bytes]) -> Batch:
        """Read keys one after the other. Writes may happen in between."""
        if not self.select(database):
            return Batch(dict.fromkeys(keys), 0)
        return self._read(keys, is_atomic=False)[0]

    def read_at_offset(self, database: int, keys: list[bytes], by_slot: bool) -> Iterator[tuple[Batch, int]]:
        """Read keys in transactions, each with the replication offset that its values correspond to.

        by_slot: the server is part of a cluster, where a transaction is limited to one slot.
        """
        if not self.select(database):
            yield Batch(dict.fromkeys(keys), 0), 0
            return
        groups: dict[int, list[bytes]] = {}
        for number, key in enumerate(keys):
            groups.setdefault(key_slot(key) if by_slot else number // KEYS_AT_ONCE, []).append(key)
        for group in groups.values():
            yield self._read(group, is_atomic=True)

    def keys_of(self, call: Call) -> list[bytes]:
        """Ask the server for the keys of a command that Redoubt does not know. The result may be empty."""
        [reply] = self.execute([[b"COMMAND", b"GETKEYS", *call]])
        return [] if isinstance(reply, ErrorReply) else list(dict.fromkeys(reply))

    def libraries(self) -> dict[bytes, bytes] | None:
        """Return the code of each function library by name, or None if FUNCTION LIST is not available."""
        command = [b"FUNCTION", b"LIST", b"WITHCODE"]
        [reply] = self.execute([command])
        if isinstance(reply, ErrorReply) and text_of(reply).startswith(NOT_ALLOWED):
            return None
        self._check([command], [reply])
        libraries = [dict(zip(one[::2], one[1::2], strict=True)) for one in reply]
        return {one[b"library_name"]: one[b"library_code"] for one in libraries}

    def execute(self, commands: list[Call]) -> list[Any]:
        """Send commands in one pipeline. Return the replies, including error replies."""
        try:
            if self._node is None:
                self._node, self._database = self._find(), 0
            client = self._node.client
            client.send_bytes(b"".join(map(encode_command, commands)))
            return [client.read_reply() for _ in commands]
        except (ClusterError, LinkError) as error:
            self.close()
            raise transfer_error(error, self._unavailable) from None

    def execute_checked(self, commands: list[Call]) -> list[Any]:
        """Send commands in one pipeline. An error reply raises TransferError."""
        replies = self.execute(commands)
        self._check(commands, replies)
        return replies

    def close(self) -> None:
        """Close the connection. The next command looks the master up again."""
        if self._node is not None:
            self._node.client.close()
        self._node, self._database = None, 0

    def _check(self, commands: list[Call], replies: list[Any]) -> None:
        for command, reply in zip(commands, replies, strict=True):
            if isinstance(reply, ErrorReply):
                assert self._node is not None
                text, address = text_of(reply), self._node.address
                self.close()
                reason = self._unavailable
                if text.startswith(NOT_ALLOWED):
                    reason = Reason.TARGET_REFUSES if self._is_target else Reason.SOURCE_FORBIDS
                elif text.startswith(REDIRECTS) and not self._is_target:
                    reason = Reason.SLOTS_MOVE
                raise TransferError(reason, f"{address} refused {name_of(command)}: {text}")

    def select(self, database: int) -> bool:
        """Select a database. Return False if the server has no such database."""
        if database != self._database:
            command = [b"SELECT", b"%d" % database]
            [reply] = self.execute([command])
            if isinstance(reply, ErrorReply) and text_of(reply).startswith(NO_SUCH_DATABASE):
                return False
            self._check([command], [reply])
            self._database = database
        return True

    def _read(self, keys: list[bytes], is_atomic: bool) -> tuple[Batch, int]:
        """Read keys, and the replication offset if `is_atomic`. Repeat if a key needs another command."""
        json_keys: set[bytes] = set()
        for _ in range(READS_MAX):
            commands = self._dump_commands(keys, json_keys)
            if is_atomic:
                commands.append([b"INFO", b"replication"])
                replies = self.execute_checked([[b"MULTI"], *commands, [b"EXEC"]])[-1]
            else:
                replies = self.execute(commands)
            misread = {
                key for key, reply in zip(keys, replies[::2], strict=False) if _needs_other_command(reply)
            }
            if not misread:
                self._check(commands, replies)
                offset = int(_fields(replies.pop())["master_repl_offset"]) if is_atomic else 0
                return self._batch(keys, replies, json_keys), offset
            json_keys ^= misread
        raise TransferError(self._unavailable, f"key {str(min(misread))[1:]} keeps changing its type")

    def _dump_commands(self, keys: list[bytes], json_keys: set[bytes]) -> list[Call]:
        if self._has_expire_time is None and keys:
            [reply] = self.execute([[b"PEXPIRETIME", keys[0]]])
            self._has_expire_time = not text_of(reply).startswith(NOT_ALLOWED)
        ttl = b"PEXPIRETIME" if self._has_expire_time else b"PTTL"
        commands = []
        for key in keys:
            commands += [[b"JSON.GET" if key in json_keys else b"DUMP", key], [ttl, key]]
        return [*commands, [b"TIME"]]

    def _batch(self, keys: list[bytes], replies: list[Any], json_keys: set[bytes]) -> Batch:
        now_ms = int(replies[-1][0]) * 1000 + int(replies[-1][1]) // 1000
        found: dict[bytes, Dumped | None] = {}
        for key, reply, ttl in zip(keys, replies[:-1:2], replies[1:-1:2], strict=True):
            payload = reply and (_json_payload(key, reply) if key in json_keys else with_json_as_text(reply))
            if payload is None or ttl == -2:
                found[key] = None
            elif ttl < 0:
                found[key] = Dumped(payload)
            else:
                found[key] = (
                    Dumped(payload, ttl) if self._has_expire_time else Dumped(payload, now_ms + ttl, True)
                )
        return Batch(found, now_ms)


def _needs_other_command(reply: Any) -> bool:
    """Return whether DUMP found binary JSON, or JSON.GET found a key that has changed its type."""
    if isinstance(reply, ErrorReply):
        return text_of(reply).startswith(NOT_JSON)
    return isinstance(reply, bytes) and has_binary_json(reply)


def _json_payload(key: bytes, text: bytes) -> bytes:
    try:
        return dump(JsonDocument(parse(text)))
    except JsonError as error:
        raise TransferError(Reason.TARGET_REFUSES, f"JSON key {str(key)[1:]}: {error.reason}") from None


def _fields(info: bytes) -> dict[str, str]:
    return dict(line.split(":", 1) for line in info.decode(errors="replace").splitlines() if ":" in line)
