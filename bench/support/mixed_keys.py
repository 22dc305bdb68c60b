"""The dataset of `bench.memory_report`: prefixes of different types and sizes, and their exact memory.

Reports are one key in 10,000, but hold a sixth of the memory. A uniform sample would misjudge them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Final
from uuid import UUID
from zlib import crc32

from bench.support.cache_client import NOISE
from redoubt.data.key_slot import SLOTS, key_slot
from redoubt.resp.replies import encode_command
from testbed.pods.member import Member

LARGE_KEY: Final = b"feed"
BATCH: Final = 3000
TTL: Final = [b"EX", b"86400"]
Write = tuple[str, list[bytes]]  # A key's pattern, and the command that stores the key.


def store_keys(masters: list[Member], count: int) -> None:
    for master, writes in _batches(masters, count):
        _pipeline(master, [command for _, command in writes])


def exact_sizes(masters: list[Member], count: int) -> dict[str, tuple[int, float]]:
    """Return each pattern's sum of MEMORY USAGE, and its percentage of keys without a TTL."""
    sizes, keys, lasting = Counter[str](), Counter[str](), Counter[str]()
    for master, writes in _batches(masters, count):
        replies = _pipeline(master, [[b"MEMORY", b"USAGE", command[1]] for _, command in writes])
        for (pattern, command), reply in zip(writes, replies, strict=True):
            sizes[pattern] += int(reply[1:])
            keys[pattern] += 1
            lasting[pattern] += command[-2:] != TTL
    return {pattern: (size, 100 * lasting[pattern] / keys[pattern]) for pattern, size in sizes.items()}


def add_large_key(masters: list[Member]) -> int:
    """Add a list that holds a tenth of its shard, and return its size."""
    client = masters[_shard_of(LARGE_KEY, len(masters))].client
    for _ in range(int(client.info("memory")["used_memory"]) // 9 // 40_000):
        client.must("RPUSH", LARGE_KEY, *[NOISE[:4000]] * 10)
    return int(client.must("MEMORY", "USAGE", LARGE_KEY))


def _write(number: int) -> Write:
    mixed = crc32(b"%d" % number)
    if number % 10_000 == 0:
        return "report:*", [b"SET", b"report:%d" % number, NOISE * (1 + mixed % 6)]
    if number % 10 < 4:
        name = f"session:{UUID(int=mixed << 96 | number)}".encode()
        return "session:*", [b"SET", name, NOISE[:80], *(TTL if mixed % 4 == 0 else ())]
    if number % 10 < 6:
        return "user:*:cart", [b"HSET", b"user:%d:cart" % number, b"items", NOISE[: mixed % 60]]
    if number % 10 < 7:
        return "page:*", [b"SET", b"page:%d" % number, NOISE[: 20 << mixed % 7], *TTL]
    return "user:*:visits", [b"INCR", b"user:%d:visits" % number]


def _batches(masters: list[Member], count: int) -> Iterator[tuple[Member, list[Write]]]:
    for first in range(0, count, BATCH):
        batches: list[list[Write]] = [[] for _ in masters]
        for write in map(_write, range(first, min(first + BATCH, count))):
            batches[_shard_of(write[1][1], len(masters))].append(write)
        yield from zip(masters, batches, strict=True)


def _shard_of(key: bytes, count: int) -> int:
    """Invert the slot ranges of `running_cluster`."""
    return ((key_slot(key) + 1) * count - 1) // SLOTS


def _pipeline(master: Member, commands: list[list[bytes]]) -> list[bytes]:
    """Send commands whose replies have one line each."""
    return master.client.exchange_lines([encode_command(command) for command in commands])
