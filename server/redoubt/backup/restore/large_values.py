"""Restore a large value in pieces, with the commands of an AOF rewrite.

RESTORE needs the serialized value and the value in the target's memory at once. A server whose data is mostly
one key, such as a vector set, could therefore not restore its own backup. Only Redoubt accepts all commands
of its AOF rewrite, so other targets always get RESTORE.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from typing import Final

from redoubt.data.types.string import string_bytes
from redoubt.data.types.value import Structure, Value, size_of, snapshot_view_of
from redoubt.persist.value_types.registry import type_of
from redoubt.resp.replies import ErrorReply
from redoubt.toolkit.transfer.connections import text_of
from redoubt.toolkit.transfer.targets import Master, TransferTarget, refusal

LARGE_BYTES_MIN: Final = 4 << 20
MAXMEMORY_DIVISOR: Final = 16
"""A full server has room for the RESTORE of a value up to this fraction (1/N) of its maxmemory."""
STRING_PIECE_BYTES: Final = 256 * 1024


class LargeValues:
    """Decides which values are too large for RESTORE, and sends those values. Raises TransferError."""

    def __init__(self, target: TransferTarget) -> None:
        self.begun: set[tuple[int, bytes]] = set()
        """The database and the name of each large key that this restore has begun to write."""
        self._bytes_max: dict[Master, int] = {}
        for master in target.masters:
            info = master.info()
            if "redoubt_version" in info and (maxmemory := int(info.get("maxmemory", 0))):
                self._bytes_max[master] = max(LARGE_BYTES_MIN, maxmemory // MAXMEMORY_DIVISOR)

    def includes(self, master: Master, value: Value) -> bool:
        return master in self._bytes_max and size_of(value) > self._bytes_max[master]

    def send(self, master: Master, database: int, key: bytes, value: Value, *, replaces: bool) -> bool:
        """Write a value without a TTL. Return False, having written nothing, if the user lacks permission."""
        # With an expiry time in the past, RESTORE only deletes the key, or fails if the key exists.
        options = [b"ABSTTL", b"REPLACE"] if replaces else [b"ABSTTL"]
        master.send(database, [b"RESTORE", key, b"1", master.payload(key, b""), *options])
        master.finish()
        self.begun.add((database, key))
        commands = filter(None, _commands(key, value))
        [reply] = master.query(database, [next(commands)])
        if isinstance(reply, ErrorReply):
            if reply.text.startswith(b"NOPERM"):
                return False
            raise refusal(master.address, text_of(reply))
        for command in commands:
            master.send(database, command)
        return True


def _commands(key: bytes, value: Value) -> Iterator[list[bytes]]:
    if isinstance(value, Structure):
        with closing(snapshot_view_of(value)) as view:
            for words in type_of(value).rewrite_commands(key, view):
                yield [bytes(word) for word in words]
        return
    text = string_bytes(value)
    # The last piece goes first, so that the server allocates the string once.
    for first in reversed(range(0, len(text), STRING_PIECE_BYTES)):
        yield [b"SETRANGE", key, b"%d" % first, text[first : first + STRING_PIECE_BYTES]]
