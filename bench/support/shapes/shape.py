"""A shape: the data that one kind of application stores, as an endless sequence of items.

An item is a key, or a batch of elements of one large key. Lengths vary where they vary in the application.
A fixed length would mostly measure how close that length is to a size class of each allocator.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import count
from random import Random
from typing import Final

from bench.support.sample_values import value
from bench.support.workloads import encoded

Commands = Sequence[list[bytes]]
NOW_MS: Final = 1_790_000_000_000
# The number of elements in an item of a large key.
BATCH: Final = 100
PIPELINE_BYTES: Final = 64 << 10
CORPUS_BYTES: Final = 1 << 20


@dataclass(frozen=True, slots=True)
class Shape:
    """`item` returns the commands that add the item with a number. The commands may change earlier items."""

    name: str
    item: Callable[[Random, int], Commands]
    elements: int = 1

    def pipelines(self) -> Iterator[tuple[bytes, int]]:
        """Yield the same encoded pipelines in every run, each with the number of keys or elements so far."""
        draw, pipeline = Random(1), bytearray()
        for number in count():
            for words in self.item(draw, number):
                pipeline += encoded(words)
            if len(pipeline) >= PIPELINE_BYTES:
                yield bytes(pipeline), (number + 1) * self.elements
                pipeline.clear()


def hexadecimal(draw: Random, digits: int) -> bytes:
    return b"%0*x" % (digits, draw.getrandbits(4 * digits))


def uuid(draw: Random) -> bytes:
    digits = hexadecimal(draw, 32)
    return b"-".join((digits[:8], digits[8:12], digits[12:16], digits[16:20], digits[20:]))


def number_in(draw: Random, low: int, past: int) -> bytes:
    return b"%d" % (low + int(draw.random() * (past - low)))


def text(draw: Random, shortest: int, longest: int, kind: str = "JSON") -> bytes:
    """Return JSON or HTML text with a random length."""
    start = int(draw.random() * (CORPUS_BYTES - longest))
    return _corpus(kind)[start : start + shortest + int(draw.random() * (longest - shortest + 1))]


def batch(number: int, words_of: Callable[[int], Sequence[bytes]], size: int = BATCH) -> list[bytes]:
    """Join the words of one batch. `words_of` receives the number of each element."""
    return [word for element in range(number * size, (number + 1) * size) for word in words_of(element)]


@cache
def _corpus(kind: str) -> bytes:
    return value(kind, CORPUS_BYTES, Random(2))
