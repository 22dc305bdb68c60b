"""GROUPBY on the columns of an index, without a row for each document.

This covers COUNT, SUM, AVG, MIN and MAX of NUMERIC fields, grouped by NUMERIC and SORTABLE fields. The totals
go to the usual collector in the form in which another shard would send them, so the result is the same.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from itertools import count
from math import frexp, inf
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray
from pyroaring import BitMap

from redoubt.data.work import Work
from redoubt.search.index.index import Index
from redoubt.search.index.postings import Floats, as_array, blocks
from redoubt.search.pipeline import reducers
from redoubt.search.pipeline.collectors import Collector
from redoubt.search.pipeline.exact_sum import ExactSum
from redoubt.search.pipeline.plan import Grouping
from redoubt.search.schema import Field, FieldType

type Codes = NDArray[np.intp]  # the number of each row's group

ROWS_PER_STEP: Final = 4096
# Every step reads the totals of all groups, so more groups than this move on to the collector.
GROUPS_MAX: Final = 4096
_GROUPS_PER_STEP: Final = 16
# The sum of one step's digits is exact in a double, and the sum of 2 ** 32 digits fits in 63 bits.
_DIGIT_BITS: Final = 31


def can_group(grouping: Grouping, columns: dict[bytes, Field]) -> bool:
    """Return whether the columns are sufficient for a GROUPBY."""
    numeric = {name for name, field in columns.items() if field.type is FieldType.NUMERIC}
    return columns.keys() >= set(grouping.properties) and all(
        reducer.accumulator is reducers.Count
        or (reducer.accumulator in _TOTALS and reducer.source in numeric)
        for reducer in grouping.reducers
    )


def group_columns(
    index: Index, ids: BitMap, grouping: Grouping, columns: dict[bytes, Field], collector: Collector
) -> Work[None]:
    """Add the documents to the collector of a GROUPBY."""
    groups = _Groups(index, grouping, columns)
    for block in blocks(ids, ROWS_PER_STEP):
        if block := block & index.ids:  # a document can be deleted during a pause
            yield from groups.add(block)
        if len(groups) > GROUPS_MAX:
            yield from groups.move_to(collector)
            groups = _Groups(index, grouping, columns)
    yield from groups.move_to(collector)


class _Groups:
    """The groups of some blocks, numbered in the order of their first documents."""

    def __init__(self, index: Index, grouping: Grouping, columns: dict[bytes, Field]) -> None:
        self._index = index
        self._fields = [columns[name] for name in grouping.properties]
        self._codes: defaultdict[Any, int] = defaultdict(count().__next__)
        self._first_rows: list[list[Any]] = []
        self._sources = [columns.get(reducer.source) for reducer in grouping.reducers]
        self._totals = [_TOTALS[reducer.accumulator]() for reducer in grouping.reducers]

    def __len__(self) -> int:
        return len(self._codes)

    def add(self, ids: BitMap) -> Work[None]:
        """Number the group of each document, and update all totals. The ids must all be in the index."""
        known, index = len(self), self._index
        columns = [self._values(ids, field) for field in self._fields]
        values: Iterable[Any] = columns[0] if len(columns) == 1 else zip(*columns, strict=True)
        codes = np.fromiter(map(self._codes.__getitem__, values if columns else [()] * len(ids)), np.intp)
        if len(self) > known:
            # Codes are assigned in ascending order, so a new group begins where their running maximum rises.
            is_first = np.diff(np.maximum.accumulate(codes.clip(known - 1)), prepend=known - 1) > 0
            self._first_rows += [
                [first, index.key_of(first), 0] for first in as_array(ids)[is_first].tolist()
            ]
        # All columns are read before the first pause, so that a row has one version of its document.
        sources = [None if field is None else index.numbers(ids, field) for field in self._sources]
        for totals, numbers in zip(self._totals, sources, strict=True):
            if numbers is None:
                totals.add(codes, np.zeros(0), len(self))
            else:
                is_number = ~np.isnan(numbers)
                totals.add(codes[is_number], numbers[is_number], len(self))
                yield
        yield

    def move_to(self, collector: Collector) -> Work[None]:
        """Pass on the totals in the layout of `_Grouper.export`. The collector merges repeated groups."""
        for code, value in enumerate(self._codes):
            values = [value] if len(self._fields) == 1 else list(value)
            states = [[totals.export(code)] for totals in self._totals]
            yield from collector.absorb([[values, self._first_rows[code], states]])
            if code % _GROUPS_PER_STEP == _GROUPS_PER_STEP - 1:
                yield

    def _values(self, ids: BitMap, field: Field) -> list[Any]:
        """Return the values to group by.

        NaN becomes None, or each missing number would form its own group.
        """
        if field.type is not FieldType.NUMERIC:
            return self._index.fields[field.name].sort_texts.many(as_array(ids))
        numbers = self._index.numbers(ids, field)
        values = numbers.astype(object)
        values[np.isnan(numbers)] = None
        return list(values.tolist())


class _Counts:
    """One reducer for all groups. `export` returns an item for the reducer's accumulator."""

    def __init__(self) -> None:
        self.counts = np.zeros(0, np.int64)

    def add(self, codes: Codes, numbers: Floats, group_count: int) -> None:
        self.counts = _added(self.counts, np.bincount(codes, minlength=group_count))

    def export(self, code: int) -> Any:
        return self.counts.item(code)


class _Sums(_Counts):
    """Splits each number into digits of a large base, whose sums are exact."""

    def __init__(self) -> None:
        super().__init__()
        self._digits: dict[int, NDArray[np.int64]] = {}  # by the exponent of 2
        self._infinities = np.zeros(0)

    def add(self, codes: Codes, numbers: Floats, group_count: int) -> None:
        """Take the highest digit off all numbers until nothing is left. Small integers need one pass.

        Scaling by a power of two and subtracting the leading bits are both exact, so nothing is rounded.
        """
        super().add(codes, numbers, group_count)
        while (largest := float(abs(numbers).max(initial=0))) > 0:
            if largest == inf:
                part = np.where(np.isinf(numbers), numbers, 0)
                with np.errstate(invalid="ignore"):
                    self._infinities = _added(self._infinities, np.bincount(codes, part, group_count))
                numbers = np.where(part, 0, numbers)
                continue
            exponent = (frexp(largest)[1] - 1) // _DIGIT_BITS * _DIGIT_BITS
            digits = np.trunc(np.ldexp(numbers, -exponent))
            sums = np.bincount(codes, digits, group_count).astype(np.int64)
            self._digits[exponent] = _added(self._digits.get(exponent, sums[:0]), sums)
            numbers = numbers - np.ldexp(digits, exponent)

    def export(self, code: int) -> Any:
        total = ExactSum(1)
        for exponent, sums in self._digits.items():
            if code < len(sums):
                total.add_scaled(sums.item(code), exponent)
        if code < len(self._infinities):
            total.add(self._infinities.item(code))
        return [super().export(code), total.export()]


class _Minima(_Counts):
    sign = 1

    def __init__(self) -> None:
        self._minima = np.zeros(0)

    def add(self, codes: Codes, numbers: Floats, group_count: int) -> None:
        self._minima = np.concatenate([self._minima, np.full(group_count - len(self._minima), inf)])
        np.minimum.at(self._minima, codes, self.sign * numbers)

    def export(self, code: int) -> Any:
        return self.sign * self._minima.item(code)


class _Maxima(_Minima):
    sign = -1


def _added(earlier: NDArray[Any], sums: NDArray[Any]) -> NDArray[Any]:
    """Add the sums of fewer groups to the sums of a step."""
    sums[: len(earlier)] += earlier
    return sums


_TOTALS: Final[dict[type[reducers.Accumulator], type[_Counts]]] = {
    reducers.Count: _Counts,
    reducers.Sum: _Sums,
    reducers.Average: _Sums,
    reducers.Minimum: _Minima,
    reducers.Maximum: _Maxima,
}
