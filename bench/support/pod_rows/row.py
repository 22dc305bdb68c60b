"""The two kinds of row, and the data that the rows share."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import count
from random import Random
from typing import Final

from bench.support.traffic.workload import OK, Clients, Workload
from bench.support.workloads import Words, encoded

NOISE: Final = Random(1).randbytes(1 << 20)
_VOCABULARY: Final = [NOISE[at : at + 1 + at % 4].hex() for at in range(2000)]
# Words with Zipf's distribution, so that a text compresses about as well as prose.
_PROSE: Final = " ".join(
    Random(1).choices(_VOCABULARY, [1 / rank for rank in range(1, len(_VOCABULARY) + 1)], k=100_000)
).encode()
FILL_BATCH_BYTES: Final = 1 << 18
# The standard deviation of the logarithm of a size. Two thirds of the sizes are within a factor of two.
SIZE_SPREAD: Final = 0.7


@dataclass(frozen=True, slots=True)
class Pod:
    """The optional features of a cluster."""

    has_aof: bool = False
    has_tls: bool = False
    policy: str = "noeviction"


@dataclass(frozen=True, slots=True)
class Traffic:
    """Requests to a master with a replica."""

    pod: Pod
    workload: Workload


@dataclass(frozen=True, slots=True)
class Dataset:
    """Keys to save and to copy to a new replica. `commands` takes the number of a key."""

    name: str
    commands: Callable[[int], list[Words]]
    keys: int

    def all_commands(self) -> Iterator[Words]:
        for number in range(self.keys):
            yield from self.commands(number)


def text(number: int, size_bytes: int) -> bytes:
    """Return a compressible value."""
    start = number * 7919 % (len(_PROSE) - size_bytes)
    return _PROSE[start : start + size_bytes]


def mixed_value(draw: Random, typical_bytes: int) -> bytes:
    """Return a value whose size has a log-normal distribution, as in a cache of pages."""
    return NOISE[: int(typical_bytes * draw.lognormvariate(0, SIZE_SPREAD))]


def fill_cache(clients: Clients, size_bytes: int) -> None:
    """Store new keys until the server evicts."""
    batch, before = FILL_BATCH_BYTES // size_bytes, _evicted_keys(clients)
    template = encoded([b"SET", b"filler:########", NOISE[:size_bytes]])
    for first in count(0, batch):
        names = (b"%08d" % number for number in range(first, first + batch))
        clients.main.socket.sendall(b"".join(template.replace(b"########", name, 1) for name in names))
        clients.main.expect(OK * batch)
        if _evicted_keys(clients) > before:
            return


def _evicted_keys(clients: Clients) -> int:
    return int(clients.main.ask("INFO stats").partition(b"\nevicted_keys:")[2].split()[0])
