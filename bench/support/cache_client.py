"""A look-aside client for a cache in the Pod profile: it reads keys, and stores each key that it misses.

The client reads with STRLEN, which uses a key as GET does but spares the benchmark from parsing the value.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from random import Random
from typing import Final

from testbed.pods.member import Member
from testbed.pods.profile import NO_FAILURE_DETECTION, PodProfile, pod_profile
from testbed.pods.shard import serve_all_slots

MIB: Final = 1 << 20
# Incompressible, so that a value takes its length.
NOISE: Final = Random(1).randbytes(1 << 16)

# A database and a name.
Key = tuple[int, bytes]
# Returns the length of a key's value, and its TTL in ms or 0.
Shape = Callable[[bytes], tuple[int, int]]


def cache_profile(program: str, policy: str, is_cluster: bool, limit_bytes: int) -> PodProfile:
    """Return the Pod of a cache, for Redoubt or a reference server."""
    sample = "cluster" if is_cluster else "replicated"
    return pod_profile(
        sample,
        [program],
        limit_bytes,
        NO_FAILURE_DETECTION,
        memory={"evictionPolicy": policy},
        persistence={"mode": "none"},
    )


@contextmanager
def running_cache(profile: PodProfile, shape: Shape) -> Iterator[CacheClient]:
    """Run a master without replicas."""
    with Member("cache", profile) as member:
        member.start()
        serve_all_slots(member)
        yield CacheClient(member, shape)


def paced(numbers: Sequence[int], batch: int, duration_s: float) -> Iterator[tuple[float, Sequence[int]]]:
    """Yield the progress and the next batch, evenly over a duration. Redis's LRU clock counts seconds."""
    started_s = time.monotonic()
    for first in range(0, len(numbers), batch):
        progress = first / len(numbers)
        time.sleep(max(started_s + progress * duration_s - time.monotonic(), 0))
        yield progress, numbers[first : first + batch]


class CacheClient:
    """Pipelines on a member's main connection."""

    def __init__(self, member: Member, shape: Shape) -> None:
        self.member = member
        self.shape = shape
        self._database = 0

    def read(self, keys: list[Key]) -> int:
        """Read keys, store those that are missing, and return the number of misses."""
        lengths = self._ask(
            keys, [b"*2\r\n$6\r\nSTRLEN\r\n$%d\r\n%b\r\n" % (len(name), name) for _, name in keys]
        )
        missed = [key for key, length in zip(keys, lengths, strict=True) if length == b":0"]
        self.store(list(dict.fromkeys(missed)))
        return len(missed)

    def store(self, keys: list[Key]) -> None:
        self._ask(keys, [set_command(name, *self.shape(name)) for _, name in keys])

    def key_count(self) -> int:
        rows = self.member.client.info("keyspace").values()
        return sum(int(row.partition(",")[0].removeprefix("keys=")) for row in rows)

    def counted_bytes(self) -> int:
        """Return the usage that the server compares with maxmemory."""
        memory = self.member.client.info("memory")
        return int(memory["used_memory"]) - int(memory["mem_not_counted_for_evict"])

    def configure(self, name: str, value: int | str) -> None:
        self.member.client.must("CONFIG", "SET", name, value)

    def _ask(self, keys: list[Key], commands: list[bytes]) -> list[bytes]:
        """Run a command for each key in its database. Return the integer replies."""
        pieces = []
        for (database, _), command in zip(keys, commands, strict=True):
            if database != self._database:
                self._database = database
                pieces.append(b"SELECT %d\r\n" % database)
            pieces.append(command)
        return [line for line in self.member.client.exchange_lines(pieces) if line != b"+OK"]


def set_command(name: bytes, length: int, ttl_ms: int) -> bytes:
    words = b"$3\r\nSET\r\n$%d\r\n%b\r\n$%d\r\n%b\r\n" % (len(name), name, length, NOISE[:length])
    if not ttl_ms:
        return b"*3\r\n" + words
    return b"*5\r\n%b$2\r\nPX\r\n$%d\r\n%d\r\n" % (words, len(str(ttl_ms)), ttl_ms)
