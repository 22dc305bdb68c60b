"""Sort results in pausable steps.

An entry is a pair of a sort key and an item. Sort keys end with the document's ID and its key, so that the
order is total, and the shards and the merging node agree on it.
"""

from __future__ import annotations

import heapq
import math
from collections.abc import Sequence
from itertools import islice
from operator import itemgetter
from typing import Any, Final

from redoubt.data.work import Work
from redoubt.search.pipeline.values import Value

type SortKey = tuple[Any, ...]

ENTRIES_PER_STEP: Final = 256
_NUMBER, _STRING, _ARRAY, _MISSING = range(4)
_COMPLEMENT: Final = bytes(range(255, -1, -1))


def sort_key(value: Value, is_descending: bool = False) -> SortKey:
    """Return an ascending key. In both directions, numbers come first, and null and NaN come last."""
    if isinstance(value, float):
        return (_MISSING, 0) if math.isnan(value) else (_NUMBER, -value if is_descending else value)
    if isinstance(value, bytes):
        return (_STRING, _inverted(value) if is_descending else value)
    if value is None:
        return (_MISSING, 0)
    return (_ARRAY, [sort_key(item, is_descending) for item in value])


def _inverted(text: bytes) -> bytes:
    """Return a string that sorts the other way. The terminator puts a prefix after the longer string.

    Complementing the bytes reverses every comparison except that with a prefix. The terminator FF FF must
    therefore exceed any continuation, which is why FF inside the text becomes FF 00.
    """
    return text.translate(_COMPLEMENT).replace(b"\xff", b"\xff\x00") + b"\xff\xff"


def smallest[E: Sequence[Any]](entries: list[E], count: int, key_position: int = 0) -> Work[list[E]]:
    """Return the first `count` entries in the order of their keys.

    One call of `sorted` cannot pause, so a long list is sorted in short runs, which are then merged.
    """
    key_of = itemgetter(key_position)
    if len(entries) <= ENTRIES_PER_STEP:
        return sorted(entries, key=key_of)[:count]
    runs = []
    for start in range(0, len(entries), ENTRIES_PER_STEP):
        runs.append(sorted(entries[start : start + ENTRIES_PER_STEP], key=key_of)[:count])
        yield
    merged = islice(heapq.merge(*runs, key=key_of), count)
    found: list[E] = []
    while batch := list(islice(merged, ENTRIES_PER_STEP)):
        found += batch
        yield
    return found


class Best[T]:
    """The first `count` entries of a stream, in memory that is proportional to `count`.

    `entries` is unordered and can be too long until `prune` has run. Pruning at twice the count spreads each
    sort over at least `count` offers. The cutoff only falls, so a rejected entry is never needed later.
    """

    def __init__(self, count: int) -> None:
        self.count = count
        self.entries: list[tuple[SortKey, T]] = []
        self.cutoff: SortKey | None = None  # the key of the last entry that was certainly needed

    def offer(self, key: SortKey, item: T) -> bool:
        """Keep the entry if it can still be among the first. Return whether the entry was kept."""
        if not self.count or (self.cutoff is not None and key > self.cutoff):
            return False
        self.entries.append((key, item))
        return True

    def is_crowded(self) -> bool:
        """Return whether the caller should call `prune`."""
        return len(self.entries) > 2 * self.count

    def prune(self) -> Work[list[T]]:
        """Drop all but the first entries, and return their items in order."""
        self.entries = yield from smallest(self.entries, self.count)
        if self.entries and len(self.entries) == self.count:
            self.cutoff = self.entries[-1][0]
        return [item for _, item in self.entries]
