"""A real redis-server and Redoubt side by side: the same command to both, and what counts as the same answer.

Replies are compared as decoded values, which keep every RESP type apart (a status is not a bulk string, the
two nulls of RESP2 differ). Three kinds of answers cannot be equal word for word: times to live, which pass;
unordered lists; and random picks, of which only the membership can be asked. `same_reply` knows them by the
name of the command.

The state machine and the directed cases of `tests/differential/test_commands.py` use it. The judge is Redis
7.0.15; what 7.2 changed is left out of the comparison, with the reason beside it.
"""

from __future__ import annotations

import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, ClassVar

from hypothesis import HealthCheck, Phase, settings
from hypothesis.stateful import RuleBasedStateMachine, run_state_machine_as_test

from redoubt.data.types.hash import Hash
from redoubt.data.types.set import MemberSet
from redoubt.data.types.sorted_set import SortedSet
from redoubt.persist.codec.constants import (
    TYPE_HASH,
    TYPE_SET,
    TYPE_SORTED_SET_2,
    TYPE_SORTED_SET_LISTPACK,
    TYPE_STREAM_2,
)
from redoubt.persist.rdb import payload
from redoubt.persist.value_types.registry import type_of
from redoubt.resp.replies import ErrorReply, MapReply, SetReply
from testbed.processes import Connection, ServerProcess, until
from tests.differential import streams
from tests.effort import effort

# The servers get a command one after the other, so their expiry times differ. See also `Pair.slowest_ms`.
TIME_TOLERANCE_MS = 3000

SECONDS = {b"TTL", b"EXPIRETIME"}
MILLISECONDS = {b"PTTL", b"PEXPIRETIME"}
# One time for each field, in milliseconds or, where that is given, in others.
FIELD_TIMES = {b"HTTL": 1000, b"HPTTL": 1, b"HEXPIRETIME": 1000, b"HPEXPIRETIME": 1}
# Replies that are lists in no order, or that hold one.
UNORDERED = {
    b"KEYS",
    b"HKEYS",
    b"HVALS",
    b"SMEMBERS",
    b"SINTER",
    b"SUNION",
    b"SDIFF",
    b"SPOP",
    b"SRANDMEMBER",
}
# Maps in no order, and what returns them in RESP2 as a flat array.
UNORDERED_PAIRS = {b"HGETALL"}
RANDOM = {b"RANDOMKEY"}
# What goes through a hash, whose order is its own as soon as it is a table or fields have times.
ENUMERATIONS = {b"HSCAN", b"HRANDFIELD"}
# Tables have no order, and scores are written with more digits than needed by 7.0.
DUMPED_OTHERWISE = (TYPE_HASH, TYPE_SET, TYPE_SORTED_SET_2, TYPE_SORTED_SET_LISTPACK)
# The command that reads a whole value, by type.
READERS = {
    b"string": ("GET",),
    b"hash": ("HGETALL",),
    b"set": ("SMEMBERS",),
    b"list": ("LRANGE", 0, -1),
    b"zset": ("ZRANGE", 0, -1, "WITHSCORES"),
    b"array": ("ARSCAN", 0, 2**64 - 2),
    b"stream": ("XRANGE", "-", "+"),
}
# What differs by nature: addresses, clocks, memory, versions.
INCOMPARABLE = {b"OBJECT IDLETIME"}


class Pair:
    """One connection to each of the two servers, with the same protocol version."""

    slowest_ms: ClassVar[int] = 0
    """The slowest exchange since the last reset. A stall between the two servers shifts a TTL this far."""

    def __init__(self, judge: ServerProcess, ours: ServerProcess, resp: int = 2) -> None:
        self.judge: Connection = judge.connect()
        self.ours: Connection = ours.connect()
        self.resp = resp
        if resp == 3:
            self.judge.ask("HELLO", 3)
            self.ours.ask("HELLO", 3)

    def close(self) -> None:
        self.judge.close()
        self.ours.close()

    def both(self, words: list[bytes]) -> tuple[Any, Any]:
        """Ask both; return the judge's reply and ours."""
        began_s = time.monotonic()
        replies = self.judge.ask(*words), self.ours.ask(*words)
        Pair.slowest_ms = max(Pair.slowest_ms, int((time.monotonic() - began_s) * 1000))
        return replies

    def compare(self, *words: bytes | str | int) -> Any:
        """Ask both and assert that they answer alike; return the judge's reply."""
        argv = [word if isinstance(word, bytes) else str(word).encode() for word in words]
        expected, found = self.both(argv)
        is_same = same_reply(argv, expected, found) or self._is_packed_since_7_2(argv, expected, found)
        assert is_same, f"{argv}: Redis says {expected!r}, we say {found!r}"
        return expected

    def _is_packed_since_7_2(self, argv: list[bytes], expected: Any, found: Any) -> bool:
        """Say whether this is the encoding of a small list or set of texts, which 7.0 did not pack yet."""
        if b" ".join(argv[:2]).upper() != b"OBJECT ENCODING" or found != b"listpack":
            return False
        kind = self.ours.ask("TYPE", argv[2]).text
        return (kind, expected) in ((b"set", b"hashtable"), (b"list", b"quicklist"))

    def reset(self) -> None:
        """Empty both and go back to database 0."""
        for words in ([b"FLUSHALL"], [b"SELECT", b"0"]):
            self.both(words)
        Pair.slowest_ms = 0

    def compare_contents(self, databases: int = 3) -> None:
        """Assert that both hold the same keys with the same values, encodings and expiry times."""
        for database in range(databases):
            self.compare("SELECT", database)
            for key in sorted(self.compare("KEYS", "*")):
                name, *options = READERS[self.compare("TYPE", key).text]
                self.compare(name, key, *options)
                self.compare("PEXPIRETIME", key)
                if name == "XRANGE":
                    self.compare("XINFO", "STREAM", key, "FULL", "COUNT", 0)
                if name != "GET":  # what a string is called depends on how it came to be
                    self.compare("OBJECT", "ENCODING", key)
            # DBSIZE counts an expired key, such as one from SET with EXAT 1, until active expiry removes it.
            until(lambda: len(set(self.both([b"DBSIZE"]))) == 1, "both servers to report the same DBSIZE")
        self.compare("SELECT", 0)


@contextmanager
def fresh_pair(servers: tuple[ServerProcess, ServerProcess], resp: int) -> Iterator[Pair]:
    """Connect to both servers, which are emptied before."""
    pair = Pair(*servers, resp)
    try:
        pair.reset()
        yield pair
    finally:
        pair.close()


def converse(
    machine: type[RuleBasedStateMachine],
    conversations: int,
    calls_max: int = 50,
) -> None:
    """Run generated conversations with both servers. `make test` runs a quarter, `make proof` all of them."""
    run_state_machine_as_test(
        machine,
        settings=settings(
            max_examples=effort(test=conversations // 4, proof=conversations),
            stateful_step_count=calls_max,
            # The failure names its call. Shrinking would outlast the test's timeout and hide that message.
            phases=[Phase.generate],
            derandomize=True,
            deadline=None,
            database=None,
            suppress_health_check=list(HealthCheck),
        ),
    )


def same_reply(argv: list[bytes], expected: Any, found: Any) -> bool:
    """Say whether two replies to this command count as the same."""
    name = argv[0].upper()
    full_name = b" ".join(argv[:2]).upper()
    if isinstance(expected, ErrorReply) or isinstance(found, ErrorReply):
        return bool(expected == found)
    if full_name in INCOMPARABLE:
        return type(expected) is type(found)
    tolerance_ms = TIME_TOLERANCE_MS + Pair.slowest_ms
    if name in SECONDS:
        return _near(expected, found, tolerance_ms // 1000)
    if name in MILLISECONDS:
        return _near(expected, found, tolerance_ms)
    if name in FIELD_TIMES:
        tolerance = tolerance_ms // FIELD_TIMES[name]
        near = (_near(*times, tolerance) for times in zip(expected, found, strict=False))
        return len(expected) == len(found) and all(near)
    if name in ENUMERATIONS and isinstance(expected, list):
        return _enumerated(expected) == _enumerated(found)
    if name in UNORDERED and isinstance(expected, list) and isinstance(found, list):
        return sorted(expected) == sorted(found)
    if name in UNORDERED and isinstance(expected, SetReply) and isinstance(found, SetReply):
        return sorted(expected.items) == sorted(found.items)
    if full_name == b"CONFIG GET" or (name in UNORDERED_PAIRS and type(expected) is type(found)):
        return _pairs(expected) == _pairs(found)
    if name == b"DUMP" and isinstance(expected, bytes) and expected[0] in DUMPED_OTHERWISE:
        return _elements(expected) == _elements(found)
    if name == b"DUMP" and expected != found and _has_groups(expected) and _has_groups(found):
        # Delivery times differ, and Redis 7.0 does not limit ENTRIESREAD.
        return _stream_parts(expected) == _stream_parts(found)
    if name in (b"XINFO", b"XPENDING") or (name == b"XREADGROUP" and b"CLAIM" in argv):
        return bool(streams.comparable(expected) == streams.comparable(found))
    if name in RANDOM:
        return (expected is None) == (found is None)
    if name.startswith(b"Z") and full_name not in INCOMPARABLE:
        return same_scores(expected, found)
    return type(expected) is type(found) and bool(expected == found)


def same_scores(expected: Any, found: Any) -> bool:
    """Compare replies that may hold doubles: 7.0 writes them with 17 digits, 7.2 as short as possible."""
    if type(expected) is not type(found):
        return False
    if isinstance(expected, list):
        return len(expected) == len(found) and all(map(same_scores, expected, found, strict=False))
    if isinstance(expected, bytes) and expected != found:
        return _is_double(expected) and _is_double(found) and float(expected) == float(found)
    return bool(expected == found)


def _is_double(text: bytes) -> bool:
    return re.fullmatch(rb"-?(\d+\.?\d*|\d*\.\d+)(e[+-]?\d+)?|-?inf", text) is not None


def _pairs(reply: Any) -> list[tuple[Any, Any]]:
    """Return the pairs of a map, which RESP2 sends as a flat array, in a fixed order."""
    if isinstance(reply, MapReply):
        return sorted(reply.pairs)
    return sorted(zip(reply[::2], reply[1::2], strict=True))


def _elements(dumped: bytes) -> list[Any]:
    """Return the elements of a structure that was dumped, in a fixed order."""
    value = payload.restore(dumped)
    if isinstance(value, Hash):
        return [Hash, *sorted(value.pairs())]
    if isinstance(value, SortedSet):
        return [SortedSet, *value.slice(0, value.count())]
    assert isinstance(value, MemberSet)
    return [MemberSet, *sorted(value.members())]


def _has_groups(dumped: Any) -> bool:
    """Return whether a reply is the DUMP payload of a stream that has consumer groups."""
    is_stream = isinstance(dumped, bytes) and dumped[0] == TYPE_STREAM_2
    return is_stream and bool(_stream_parts(dumped)["consumer groups"])


def _stream_parts(dumped: bytes) -> dict[str, object]:
    value = payload.restore(dumped)
    return type_of(value).comparable_parts(value, 0)


def _enumerated(reply: Any) -> Any:
    """Put what was enumerated into a fixed order; each value counts, whatever it stands beside."""
    return sorted(map(_enumerated, reply), key=repr) if isinstance(reply, list) else reply


def _near(expected: Any, found: Any, tolerance: int) -> bool:
    if expected < 0 or found < 0:
        return bool(expected == found)
    return bool(abs(expected - found) <= tolerance)
