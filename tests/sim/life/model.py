"""The model of the data. It shares no code with the product.

Each hash tag has a journal: a string to which every write appends its own token. The reply to APPEND is the
write's position, so the journal is the history that a server has applied. Each write also creates or deletes
one other key. The final journal therefore determines which keys must exist, and which must not.
"""

from __future__ import annotations

import base64
import hashlib
from dataclasses import dataclass
from itertools import count
from typing import Any, Final

from tests.sim.life.script import Violation

TOKEN_BYTES: Final = 5
# The longer TTL outlasts every step of the system clock, and the shorter one ends before the last check.
LONG_TTL_MS: Final = 30 * 86_400_000
SHORT_TTL_MS: Final = 700
VALUE: Final = b"value"
Command = list[bytes]


@dataclass(frozen=True, slots=True)
class Shape:
    """A kind of key: the command that creates it, the command that reads it, and the expected reply."""

    create: tuple[bytes, ...]
    read: tuple[bytes, ...]
    reply: Any
    expires: bool = False

    def accepts(self, reply: object) -> bool:
        return reply in self.reply if isinstance(self.reply, range) else bool(reply == self.reply)


LIST: Final = Shape((b"RPUSH", VALUE), (b"LRANGE", b"0", b"-1"), [VALUE])
SHAPES: Final = (
    Shape((b"SET", VALUE), (b"GET",), VALUE),
    Shape((b"SET", VALUE, b"PX", b"%d" % LONG_TTL_MS), (b"PTTL",), range(1, 2 * LONG_TTL_MS)),
    Shape((b"SET", VALUE, b"PX", b"%d" % SHORT_TTL_MS), (b"GET",), VALUE, expires=True),
    Shape((b"INCRBY", b"7"), (b"GET",), b"7"),
    Shape((b"HSET", b"field", VALUE), (b"HGETALL",), [b"field", VALUE]),
    Shape((b"SADD", VALUE), (b"SMEMBERS",), [VALUE]),
    Shape((b"ZADD", b"1", VALUE), (b"ZRANGE", b"0", b"-1"), [VALUE]),
    Shape((b"XADD", b"1-1", b"f", VALUE), (b"XRANGE", b"-", b"+"), [[b"1-1", [b"f", VALUE]]]),
    LIST,
)


@dataclass(eq=False, slots=True)
class Write:
    """One write, which creates `key` with a `shape` or deletes `key`."""

    token: bytes
    key: bytes
    shape: Shape | None
    is_atomic: bool = True  # The token and the change of the key are one transaction or script.
    sent_ms: int = 0
    attempts: int = 0
    is_refused: bool = False
    has_changed_key: bool | None = None  # The reply to the key's own command, unless the write is atomic.
    # Known after the acknowledgment.
    position: int = 0
    acknowledged_ms: int = 0
    member: str = ""
    process: object = None
    epoch: int = 0
    is_via_service: bool = False

    def is_in(self, history: bytes) -> bool:
        """Return whether a history has this acknowledged write at its position."""
        return history[self.position - TOKEN_BYTES : self.position] == self.token

    def __str__(self) -> str:
        return f"write {self.token.decode()} of {self.member or 'no member'} (epoch {self.epoch})"


class Journal:
    """All writes to the keys of one hash tag."""

    def __init__(self, shard: int, tag: str) -> None:
        self.shard = shard
        self.moved_ms = 0  # When its slot last changed the shard.
        self.prefix = b"{%b}" % tag.encode()
        self.key = self.prefix + b"journal"
        self.work_key = self.prefix + b"work"  # The slow commands change this key.
        self.writes: dict[bytes, Write] = {}
        self.acknowledged: list[Write] = []
        self.last_by_process: dict[object, Write] = {}
        self.deletable: list[bytes] = []
        self._serials = count()

    def new_write(self, shape: Shape | None, key: bytes = b"") -> Write:
        token = b""
        while not token or token in self.writes:
            # Random letters stay uncompressed in an RDB file, where the audit searches for them.
            digest = hashlib.sha1(self.prefix + b"%d" % next(self._serials)).digest()
            token = base64.urlsafe_b64encode(digest)[:TOKEN_BYTES]
        self.writes[token] = Write(token, key or self.prefix + token, shape)
        return self.writes[token]

    def acknowledge(self, write: Write) -> None:
        self.acknowledged.append(write)
        self.last_by_process[write.process] = write
        if write.shape is not None and write.key == self.prefix + write.token:
            self.deletable.append(write.key)

    def check_history(self, history: bytes) -> list[Write]:
        """Check that nothing ran twice or after a refusal. Return the acknowledged writes that are lost."""
        tokens = tokens_of(history)
        seen: dict[bytes, int] = {}
        for token in tokens:
            write = self.writes.get(token)
            seen[token] = seen.get(token, 0) + 1
            if write is None or write.is_refused:
                raise Violation("data", f"shard {self.shard} has applied the refused write {token!r}")
            if seen[token] > write.attempts:
                raise Violation("data", f"shard {self.shard} has applied {write} twice")
        for write in self.acknowledged:
            if write.token in seen and write.attempts == 1 and not write.is_in(history):
                raise Violation("data", f"shard {self.shard} has reordered {write}")
        return [one for one in self.acknowledged if one.token not in seen]

    def check_keys(
        self, history: bytes, keys: set[bytes], may_outlive_ttl: bool, may_evict: bool = False
    ) -> dict[bytes, Shape]:
        """Check which keys exist. Return the shapes of the keys whose values can be compared."""
        applied = set(tokens_of(history))
        deleted = {one.key: _has_run(one, applied) for one in self._sent() if one.shape is None}
        comparable: dict[bytes, Shape] = {}
        unknown = keys - {self.key, self.work_key}
        for write in self._sent():
            if write.shape is None:
                continue
            unknown.discard(write.key)
            is_created, is_deleted = _has_run(write, applied), deleted.get(write.key, False)
            if write.shape.expires:
                is_deleted = None if may_outlive_ttl else True
            is_evictable = may_evict and b"PX" in write.shape.create
            if write.key not in keys and is_created and is_deleted is False and not is_evictable:
                raise Violation("data", f"shard {self.shard} has {write}, but not its key")
            if write.key in keys and (is_created is False or is_deleted):
                raise Violation("data", f"shard {self.shard} has the deleted or lost key {write.key!r}")
            if write.key in keys and write.attempts == 1 and not write.shape.expires:
                comparable[write.key] = write.shape
        if unknown:
            raise Violation("data", f"shard {self.shard} has the key {min(unknown)!r}, which nobody created")
        return comparable

    def _sent(self) -> list[Write]:
        return [one for one in self.writes.values() if not (one.is_refused and not one.has_changed_key)]


def tokens_of(history: bytes) -> list[bytes]:
    return [history[at : at + TOKEN_BYTES] for at in range(0, len(history), TOKEN_BYTES)]


def _has_run(write: Write, applied: set[bytes]) -> bool | None:
    """Return whether a write has changed its key, or None if both are possible."""
    if write.is_atomic:
        return write.token in applied
    if write.has_changed_key is False:
        return False
    # The key's command precedes the APPEND on its connection.
    return write.has_changed_key if write.token in applied else None
