"""Run the stages of a plan.

A `Collector` receives the rows of one stage. A shard exports its collector, which holds only the groups or
the rows up to the end of the page. The merging node absorbs the exports into a collector of its own.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Hashable
from dataclasses import dataclass
from itertools import product
from typing import Any, NamedTuple

from redoubt.data.work import Work
from redoubt.search.pipeline.meter import Meter
from redoubt.search.pipeline.ordering import Best, SortKey, smallest
from redoubt.search.pipeline.plan import Arrangement, Grouping, Stage
from redoubt.search.pipeline.reducers import Accumulator
from redoubt.search.pipeline.values import OBJECT_BYTES, Row, Value, identity_of, import_row, size_of


class Table(NamedTuple):
    """The rows after a stage, and their number before LIMIT."""

    total: int
    rows: list[Row]


def run_stages(stages: list[Stage], table: Table, seed: int) -> Work[Table]:
    """Run stages on rows that are all on this node."""
    for stage in stages:
        collector, units = collector_for(stage, seed), stage.units()
        for position, row in enumerate(table.rows):
            if stage.passes(row.fields, collector.meter):
                yield from collector.add(Row(position, row.key, row.fields))
            if collector.meter.is_due(units):
                yield
        result = yield from collector.finish()
        keeps_total = isinstance(stage.collector, Arrangement) and not stage.has_filter()
        table = Table(table.total, result.rows) if keeps_total else result
    return table


def collector_for(stage: Stage, seed: int) -> Collector:
    """Return an empty collector. `seed` varies the random samples."""
    step = stage.collector
    return _Grouper(step, seed) if isinstance(step, Grouping) else _Arranger(step)


class Collector(ABC):
    """The state of a `Grouping` or an `Arrangement`."""

    def __init__(self) -> None:
        self.meter = Meter()
        self.row_count = 0

    def is_full(self) -> bool:
        """Return whether rows at later positions can only change `row_count`."""
        return False

    @abstractmethod
    def add(self, row: Row) -> Work[None]:
        """Add one row."""

    @abstractmethod
    def export(self) -> Work[list[Any]]:
        """Return the state in a form that can travel between nodes."""

    @abstractmethod
    def absorb(self, exported: list[Any]) -> Work[None]:
        """Add the state of another collector."""

    @abstractmethod
    def finish(self) -> Work[Table]:
        """Return the resulting rows in order."""


class _Arranger(Collector):
    """SORTBY and LIMIT. Only `finish` applies the offset, because no shard knows which rows it skips."""

    def __init__(self, arrangement: Arrangement) -> None:
        super().__init__()
        self._arrangement = arrangement
        self._best: Best[tuple[Row, int]] = Best(arrangement.end())  # Each row with its size.

    def is_full(self) -> bool:
        return not self._arrangement.order and self.row_count >= self._best.count

    def add(self, row: Row) -> Work[None]:
        self.row_count += 1
        size_bytes = row.size_bytes()
        if self._best.offer(self._arrangement.sort_key(row), (row, size_bytes)):
            self.meter.hold(size_bytes)
            if self._best.is_crowded():
                kept = yield from self._best.prune()
                self.meter.held_bytes = sum([size for _, size in kept])

    def export(self) -> Work[list[Any]]:
        rows = []
        for row, _ in (yield from self._best.prune()):
            rows.append(row.export())
            if self.meter.is_due(2):
                yield
        return [self.row_count, rows]

    def absorb(self, exported: list[Any]) -> Work[None]:
        row_count, rows = exported
        # Count the rows that the shard dropped. `add` counts the others.
        self.row_count += row_count - len(rows)
        for row in rows:
            yield from self.add(import_row(row))
            if self.meter.is_due(4):
                yield

    def finish(self) -> Work[Table]:
        kept = yield from self._best.prune()
        return Table(self.row_count, [row for row, _ in kept[self._arrangement.offset :]])


@dataclass(slots=True)
class _Group:
    values: list[Value]
    first_row: SortKey  # Groups appear in the order of their first rows.
    accumulators: list[Accumulator]


class _Grouper(Collector):
    """GROUPBY. A shard exports every group, because any group can have more rows on another shard."""

    def __init__(self, grouping: Grouping, seed: int) -> None:
        super().__init__()
        self._grouping = grouping
        self._seed = seed
        self._groups: dict[Hashable, _Group] = {}

    def add(self, row: Row) -> Work[None]:
        """Add a row to its group. A row with an array belongs to one group for each element."""
        values = map(row.fields.get, self._grouping.properties)
        choices = [(value or [None]) if isinstance(value, list) else [value] for value in values]
        for number, combination in enumerate(product(*choices)):
            accumulators = self._accumulators(list(combination), (row.position, row.key, number))
            for accumulator in accumulators:
                accumulator.add(row.fields.get(accumulator.reducer.source), row)
            if self.meter.is_due(2 + len(accumulators)):
                yield

    def export(self) -> Work[list[Any]]:
        exported = []
        for group in self._groups.values():
            states: list[list[Any]] = [[] for _ in group.accumulators]
            for accumulator, items in zip(group.accumulators, states, strict=True):
                for item in accumulator.export():
                    items.append(item)
                    if self.meter.is_due(1):
                        yield
            exported.append([group.values, list(group.first_row), states])
            if self.meter.is_due(2):
                yield
        return exported

    def absorb(self, exported: list[Any]) -> Work[None]:
        for values, first_row, states in exported:
            for accumulator, items in zip(self._accumulators(values, tuple(first_row)), states, strict=True):
                for item in items:
                    accumulator.absorb(item)
                    if self.meter.is_due(1):
                        yield
            if self.meter.is_due(2):
                yield

    def finish(self) -> Work[Table]:
        entries = []
        while self._groups:  # Freeing the groups one by one avoids a long pause at the end.
            _, group = self._groups.popitem()
            fields = dict(zip(self._grouping.properties, group.values, strict=True))
            for accumulator in group.accumulators:
                yield from accumulator.settle()
                fields[accumulator.reducer.name] = accumulator.result()
            entries.append((group.first_row, Row(0, b"", fields)))
            if self.meter.is_due(3 + 3 * len(fields)):
                yield
        entries = yield from smallest(entries, len(entries))
        return Table(len(entries), [row for _, row in entries])

    def _accumulators(self, values: list[Value], first_row: SortKey) -> list[Accumulator]:
        """Find or create a group. Its earliest row decides its place, in whatever order the shards answer."""
        identity = identity_of(values)
        group = self._groups.get(identity)
        if group is None:
            reducers = self._grouping.reducers
            self.meter.hold(size_of(values) + 4 * OBJECT_BYTES * (1 + len(reducers)))
            accumulators = [reducer.accumulator(reducer, self.meter, self._seed) for reducer in reducers]
            group = self._groups[identity] = _Group(values, first_row, accumulators)
        group.first_row = min(group.first_row, first_row)
        return group.accumulators
