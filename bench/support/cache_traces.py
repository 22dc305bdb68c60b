"""Sequences of cache reads, and the ways in which their keys are spread over slots and databases.

The real traces are cache accesses of a web shop: copyright headissue GmbH, Jens Wilke, under CC BY 4.0. They
come with the simulator of github.com/ben-manes/caffeine, and are not part of this repository.
"""

from __future__ import annotations

import lzma
import struct
from binascii import crc_hqx
from collections.abc import Callable
from functools import cache
from pathlib import Path
from random import Random
from typing import Final

REAL_TRACES: Final = ("web07", "web12", "orm-night")
# A synthetic trace has this many keys for each key that the cache holds.
UNIVERSE_FACTOR: Final = 8
SHARD_SLOTS: Final = 5461
# Key numbers from here on are read once at most.
UNIQUE: Final = 1 << 32

# Returns the database and the name of a key number.
Layout = Callable[[int], tuple[int, bytes]]


def real_trace(directory: Path, name: str, count: int) -> list[int]:
    """Return up to `count` key numbers from a file of big-endian 32-bit integers."""
    with lzma.open(directory / f"{name}.trace.xz") as file:
        return [number for (number,) in struct.iter_unpack(">I", file.read(4 * count))]


def synthetic_trace(name: str, capacity: int, count: int) -> list[int]:
    """Return key numbers with a Zipf distribution of exponent 0.9. Low numbers are popular."""
    random, universe = Random(42), UNIVERSE_FACTOR * capacity
    span = universe**0.1 - 1
    ranks = [int((1 + span * random.random()) ** 10) for _ in range(count)]
    if name == "scans":  # A tenth of the reads are bursts of keys that are never read again.
        return [UNIQUE + at if at % capacity < capacity // 10 else rank for at, rank in enumerate(ranks)]
    if name == "drift":  # The popular keys move by three times the capacity.
        return [rank + at * 3 * capacity // count for at, rank in enumerate(ranks)]
    return ranks


def layout_of(name: str, capacity: int) -> Layout:
    """Return a layout. The skewed layouts separate the popular keys from the others."""
    tags, popular = _shard_tags(), capacity // 2
    layouts: dict[str, Layout] = {
        "standalone": lambda number: (0, b"key:%011d" % number),
        "shard": lambda number: (0, b"{%b}%011d" % (tags[_mixed(number) % SHARD_SLOTS], number)),
        "hot slots": lambda number: (
            0,
            b"{%b}%011d" % (tags[_mixed(number) % (4 if number < popular else SHARD_SLOTS)], number),
        ),
        "cold slots": lambda number: (
            0,
            b"{%b}%011d" % (tags[_mixed(number) % (SHARD_SLOTS if number < popular else 4)], number),
        ),
        "databases": lambda number: ((number > popular // 10) + (number > popular), b"key:%011d" % number),
    }
    return layouts[name]


def _mixed(number: int) -> int:
    return hash((number, 1)) >> 8


@cache
def _shard_tags() -> list[bytes]:
    """Return a hash tag for each slot of the first of three shards."""
    tags = {crc_hqx(tag, 0) % 16384: tag for tag in map(b"%06d".__mod__, range(1 << 18))}
    return [tags[slot] for slot in range(SHARD_SLOTS)]
