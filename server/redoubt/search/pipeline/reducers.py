"""The reducers of GROUPBY.

An accumulator holds the state of one reducer for one group. A shard adds rows and exports the state as a list
of items. The merging node absorbs the items of all shards, in any order. No result depends on how the rows
were split: sums are exact, and samples are chosen by a hash.
"""

from __future__ import annotations

import hashlib
import heapq
import math
from abc import ABC, abstractmethod
from collections.abc import Hashable, Iterable
from dataclasses import dataclass
from typing import Any, Final

from redoubt.data.work import Work
from redoubt.resp.replies import CommandError
from redoubt.search.pipeline.arguments import Arguments
from redoubt.search.pipeline.exact_sum import ExactSum, rounded
from redoubt.search.pipeline.meter import Meter
from redoubt.search.pipeline.ordering import SortKey, smallest, sort_key
from redoubt.search.pipeline.values import OBJECT_BYTES, Row, Value, identity_of, number_of, size_of

# Redis has the same limit.
SAMPLE_SIZE_MAX: Final = 1000
# COUNT_DISTINCTISH is exact below this count. Above it, the standard error is 1.6 %.
SKETCH_SIZE: Final = 4096
_HASH_BYTES: Final = 7


@dataclass(slots=True)
class Reducer:
    """One REDUCE clause. `amount` is the quantile or the size of the sample."""

    accumulator: type[Accumulator]
    name: bytes
    source: bytes = b""
    amount: float = 0
    sort_by: bytes = b""
    is_descending: bool = False


def parse_reducer(arguments: Arguments) -> Reducer:
    """Read the arguments after REDUCE."""
    function = arguments.keyword()
    if function not in _ACCUMULATORS:
        raise CommandError(b"No such reducer: %b" % function)
    own = arguments.counted()
    generated = b"__generated_alias" + function + b",".join([word.lstrip(b"@") for word in own.words])
    name = arguments.word() if arguments.accept(b"AS") else generated.lower()
    reducer = Reducer(_ACCUMULATORS[function], name)
    if function != b"COUNT":
        reducer.source = own.word().removeprefix(b"@")
    if function == b"QUANTILE":
        reducer.amount = own.number(0, 1)
        if own:
            own.integer(1, SAMPLE_SIZE_MAX)  # The result is exact, which satisfies any resolution.
    elif function == b"RANDOM_SAMPLE":
        reducer.amount = own.integer(0, SAMPLE_SIZE_MAX)
    elif function == b"FIRST_VALUE" and own.accept(b"BY"):
        reducer.sort_by = own.word().removeprefix(b"@")
        reducer.is_descending = own.accept(b"ASC", b"DESC") == b"DESC"
    own.end()
    return reducer


class Accumulator(ABC):
    """The state of one reducer for one group. `seed` varies the random samples."""

    def __init__(self, reducer: Reducer, meter: Meter, seed: int) -> None:
        self.reducer = reducer
        self.meter = meter
        self.seed = seed
        self.start()

    @abstractmethod
    def start(self) -> None:
        """Create the state of an empty group."""

    def add(self, value: Value, row: Row) -> None:
        """Add the value of one row. By default, an item is a number, and other values are skipped."""
        number = number_of(value)
        if number is not None and not math.isnan(number):
            self.absorb(number)

    @abstractmethod
    def absorb(self, item: Any) -> None:
        """Add an item that another accumulator exported."""

    @abstractmethod
    def export(self) -> Iterable[Any]:
        """Return the state as items that can travel between nodes."""

    def settle(self) -> Work[None]:
        """Do any long work that `result` needs."""
        yield from ()

    @abstractmethod
    def result(self) -> Value:
        """Return the reduced value."""


class Count(Accumulator):
    """The number of rows."""

    def start(self) -> None:
        self.count = 0

    def add(self, value: Value, row: Row) -> None:
        self.count += 1

    def absorb(self, item: int) -> None:
        self.count += item

    def export(self) -> Iterable[int]:
        return [self.count]

    def result(self) -> Value:
        return float(self.count)


class Sum(Accumulator):
    """The exact sum of the numbers."""

    powers: tuple[int, ...] = (1,)

    def start(self) -> None:
        self.count = 0
        self.sums = [ExactSum(power) for power in self.powers]

    def add(self, value: Value, row: Row) -> None:
        number = number_of(value)
        if number is not None:
            self.count += 1
            for total in self.sums:
                total.add(number)

    def absorb(self, item: list[Any]) -> None:
        self.count += item[0]
        for total, exported in zip(self.sums, item[1:], strict=True):
            total.absorb(*exported)

    def export(self) -> Iterable[list[Any]]:
        return [[self.count, *[total.export() for total in self.sums]]]

    def result(self) -> Value:
        return rounded(self.sums[0].value()) if self.count else math.nan


class Average(Sum):
    """The mean of the numbers."""

    def result(self) -> Value:
        return rounded(self.sums[0].value() / self.count) if self.count else math.nan


class _StandardDeviation(Sum):
    powers = (1, 2)

    def result(self) -> Value:
        if self.count < 2:
            return 0.0
        total, squares = self.sums[0].value(), self.sums[1].value()
        return math.sqrt(rounded((squares - total * total / self.count) / (self.count - 1)))


class Minimum(Accumulator):
    """The lowest number."""

    def start(self) -> None:
        self.extreme = math.inf

    def absorb(self, item: float) -> None:
        self.extreme = min(self.extreme, item)

    def export(self) -> Iterable[float]:
        return [self.extreme]

    def result(self) -> Value:
        return self.extreme


class Maximum(Minimum):
    """The highest number."""

    def start(self) -> None:
        self.extreme = -math.inf

    def absorb(self, item: float) -> None:
        self.extreme = max(self.extreme, item)


class _Quantile(Accumulator):
    """The exact quantile by nearest rank. Quantiles cannot be merged, so shards send all their numbers."""

    def start(self) -> None:
        self.entries: list[tuple[SortKey, float]] = []

    def absorb(self, item: float) -> None:
        self.meter.hold(2 * OBJECT_BYTES)
        self.entries.append(((item,), item))

    def export(self) -> Iterable[float]:
        return (number for _, number in self.entries)

    def settle(self) -> Work[None]:
        rank = max(1, math.ceil(self.reducer.amount * len(self.entries)))
        self.entries = yield from smallest(self.entries, rank)

    def result(self) -> Value:
        return self.entries[-1][1] if self.entries else math.nan


class _DistinctCount(Accumulator):
    def start(self) -> None:
        self.values: dict[Hashable, Value] = {}

    def add(self, value: Value, row: Row) -> None:
        self.absorb(value)

    def absorb(self, item: Value) -> None:
        if item is not None and (identity := identity_of(item)) not in self.values:
            self.meter.hold(size_of(item))
            self.values[identity] = item

    def export(self) -> Iterable[Value]:
        return self.values.values()

    def result(self) -> Value:
        return float(len(self.values))


class _DistinctList(_DistinctCount):
    def add(self, value: Value, row: Row) -> None:
        for item in value if isinstance(value, list) else [value]:
            self.absorb(item)

    def settle(self) -> Work[None]:
        entries = []
        for value in self.values.values():
            entries.append((sort_key(value), value))
            if self.meter.is_due(1):
                yield
        self.entries = yield from smallest(entries, len(entries))

    def result(self) -> Value:
        return [value for _, value in self.entries]


class _FirstValue(Accumulator):
    """Keeps the item that sorts first. An item is [value, value of BY, position, key]."""

    def start(self) -> None:
        self.key: SortKey | None = None
        self.first: list[Any] = []

    def add(self, value: Value, row: Row) -> None:
        self.absorb([value, row.fields.get(self.reducer.sort_by), row.position, row.key])

    def absorb(self, item: list[Any]) -> None:
        key = (sort_key(item[1], self.reducer.is_descending), *item[2:])
        if self.key is None or key < self.key:
            self.meter.release(size_of(self.first))
            self.meter.hold(size_of(item))
            self.key, self.first = key, item

    def export(self) -> Iterable[list[Any]]:
        return [self.first]

    def result(self) -> Value:
        value: Value = self.first[0]
        return value


class _RandomSample(Accumulator):
    """Keeps the values of the rows with the largest hashes."""

    def start(self) -> None:
        self.size = int(self.reducer.amount)
        self.hashes: list[int] = []  # A heap.
        self.values: dict[int, Value] = {}

    def add(self, value: Value, row: Row) -> None:
        if value is not None:
            self.absorb([_hash((self.seed, row.position, row.key)), value])

    def absorb(self, item: list[Any]) -> None:
        digest, value = item
        if digest in self.values:
            return
        self.meter.hold(size_of(value))
        self.values[digest] = value
        heapq.heappush(self.hashes, digest)
        if len(self.hashes) > self.size:
            self.meter.release(size_of(self.values.pop(heapq.heappop(self.hashes))))

    def export(self) -> Iterable[list[Any]]:
        return map(list, self.values.items())

    def result(self) -> Value:
        return [self.values[digest] for digest in sorted(self.hashes)]


class _DistinctEstimate(_RandomSample):
    """Estimates the count from the density of the largest hashes of the values (a KMV sketch)."""

    def start(self) -> None:
        super().start()
        self.size = SKETCH_SIZE

    def add(self, value: Value, row: Row) -> None:
        if value is not None:
            self.absorb([_hash(0.0 if value == 0 else value), None])

    def result(self) -> Value:
        if len(self.hashes) < self.size:
            return float(len(self.hashes))
        return float(round((self.size - 1) / (1 - self.hashes[0] / 256**_HASH_BYTES)))


def _hash(value: object) -> int:
    """Return a hash that is the same on every node."""
    return int.from_bytes(hashlib.blake2b(b"%a" % (value,), digest_size=_HASH_BYTES).digest())


_ACCUMULATORS: Final[dict[bytes, type[Accumulator]]] = {
    b"AVG": Average,
    b"COUNT": Count,
    b"COUNT_DISTINCT": _DistinctCount,
    b"COUNT_DISTINCTISH": _DistinctEstimate,
    b"FIRST_VALUE": _FirstValue,
    b"MAX": Maximum,
    b"MIN": Minimum,
    b"QUANTILE": _Quantile,
    b"RANDOM_SAMPLE": _RandomSample,
    b"STDDEV": _StandardDeviation,
    b"SUM": Sum,
    b"TOLIST": _DistinctList,
}
