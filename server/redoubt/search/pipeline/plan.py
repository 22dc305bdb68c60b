"""Parse the steps of FT.AGGREGATE and FT.HYBRID into stages.

A stage passes each row through APPLY and FILTER steps, and ends in a step that needs all rows: a `Grouping`
or an `Arrangement`. The shards run the first stage, and the merging node runs the others.

As in Redis, all SORTBY and LIMIT options between two GROUPBY steps form one arrangement, which runs at the
position of the first of them.

Reference: https://redis.io/docs/latest/commands/ft.aggregate/
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from redoubt.resp.replies import CommandError
from redoubt.search.pipeline.arguments import FIELDS_MAX, INTEGER_MAX, Arguments
from redoubt.search.pipeline.expressions.parser import MATCHED_TERMS, Expression, parse_expression
from redoubt.search.pipeline.meter import Meter
from redoubt.search.pipeline.ordering import SortKey, sort_key
from redoubt.search.pipeline.reducers import Reducer, parse_reducer
from redoubt.search.pipeline.values import Fields, Row, size_of

# The steps for one row cannot pause.
STEPS_MAX: Final = 128
SORTED_ROWS_DEFAULT: Final = 10


class Step(NamedTuple):
    """An APPLY that sets the property `name`, or a FILTER if `name` is None."""

    expression: Expression
    name: bytes | None


@dataclass(slots=True)
class Grouping:
    """A GROUPBY with its reducers."""

    properties: list[bytes] = field(default_factory=list)
    reducers: list[Reducer] = field(default_factory=list)


@dataclass(slots=True)
class Arrangement:
    """SORTBY and LIMIT. `order` holds each property with whether it is descending."""

    order: list[tuple[bytes, bool]] = field(default_factory=list)
    offset: int = 0
    count: int | None = None

    def end(self) -> int:
        """Return the number of rows up to the end of the page."""
        if self.count is None:
            return SORTED_ROWS_DEFAULT if self.order else INTEGER_MAX
        return min(self.offset + self.count, INTEGER_MAX)

    def sort_key(self, row: Row) -> SortKey:
        """Return a key that ends with the row's key. As in Redis, a descending sort also reverses ties."""
        keys = [sort_key(row.fields.get(name), descends) for name, descends in self.order]
        return (*keys, -row.position if self.order and self.order[-1][1] else row.position, row.key)


@dataclass(slots=True)
class Stage:
    """Steps for single rows, and the step that collects the rows."""

    steps: list[Step]
    collector: Grouping | Arrangement

    def units(self) -> int:
        """Estimate the work for one row."""
        return 4 + sum([step.expression.units for step in self.steps])

    def has_filter(self) -> bool:
        """Return whether the steps can drop a row."""
        return any(step.name is None for step in self.steps)

    def passes(self, fields: Fields, meter: Meter) -> bool:
        """Run the steps on a row, and return whether every filter accepts the row."""
        meter.begin_row()
        for expression, name in self.steps:
            value = expression.evaluate(fields)
            if name is not None:
                meter.add_to_row(size_of(value))
                fields[name] = value
            elif not value:
                return False
        return True


class Plan:
    """The fields to load, and the stages. Call `read_option` for each option, and then `close`."""

    def __init__(self) -> None:
        self.loads: list[tuple[bytes, bytes]] = []  # Each field with its name in the row.
        self.loads_all = False
        self.inputs: dict[bytes, None] = {}  # The properties that steps read from a document, in order.
        self.stages: list[Stage] = []
        self.is_grouped = False
        self._steps: list[Step] = []
        self._step_count = 0
        self._computed: set[bytes] = set()
        self._arrangement: Arrangement | None = None

    def read_option(self, option: bytes, arguments: Arguments) -> bool:
        """Read a step, or return False if the option is not a step."""
        match option:
            case b"LOAD":
                self._read_load(arguments)
            case b"APPLY" | b"FILTER":
                self._read_expression(option, arguments)
            case b"GROUPBY":
                self._read_grouping(arguments)
            case b"SORTBY":
                self._read_order(arguments)
            case b"LIMIT":
                arrangement = self.arrangement()
                arrangement.offset, arrangement.count = arguments.page()
            case _:
                return False
        self._count_step()
        return True

    def has_steps(self) -> bool:
        """Return whether an option other than LOAD was read."""
        return bool(self._steps or self.stages)

    def close(self) -> None:
        """End the last stage."""
        if self._steps or not self.stages:
            self._end_stage(Arrangement())

    def arrangement(self) -> Arrangement:
        """Return the arrangement after the last GROUPBY, and add it if necessary."""
        if self._arrangement is None:
            self._arrangement = Arrangement()
            self._end_stage(self._arrangement)
        return self._arrangement

    def _read_load(self, arguments: Arguments) -> None:
        if self.is_grouped:
            raise CommandError(b"LOAD cannot be applied after projectors or reducers")
        if arguments.accept(b"*"):
            self.loads_all = True
        else:
            self.loads += arguments.counted(FIELDS_MAX - len(self.loads)).aliased(b"@")

    def _read_expression(self, option: bytes, arguments: Arguments) -> None:
        text = arguments.word()
        expression, name = parse_expression(text), None
        self._require(expression.properties)
        if option == b"APPLY":
            name = arguments.word() if arguments.accept(b"AS") else text
            self._computed.add(name)
        self._steps.append(Step(expression, name))

    def _read_grouping(self, arguments: Arguments) -> None:
        grouping, own = Grouping(), arguments.counted()
        while own:
            grouping.properties.append(own.property())
        self._require(grouping.properties)
        while arguments.accept(b"REDUCE"):
            self._count_step()
            grouping.reducers.append(reducer := parse_reducer(arguments))
            self._require(filter(None, (reducer.source, reducer.sort_by)))
        self._end_stage(grouping)
        self.is_grouped, self._arrangement, self._computed = True, None, set()
        for name in grouping.properties + [reducer.name for reducer in grouping.reducers]:
            if name in self._computed:
                raise CommandError(b"Property `%b` specified more than once" % name)
            self._computed.add(name)

    def _read_order(self, arguments: Arguments) -> None:
        if self._steps:  # The sort may read what these steps compute, so it cannot join an earlier LIMIT.
            self._arrangement = None
        arrangement, own = self.arrangement(), arguments.counted()
        if arrangement.order:
            raise CommandError(
                b"Multiple SORTBY steps are not allowed. Sort multiple fields in a single step"
            )
        while own:
            arrangement.order.append((own.property(), own.accept(b"ASC", b"DESC") == b"DESC"))
        self._require([name for name, _ in arrangement.order])
        if arguments.accept(b"MAX"):
            arrangement.count = arguments.integer() or arrangement.count

    def _require(self, properties: Iterable[bytes]) -> None:
        """Note the properties that must come from the document.

        After GROUPBY, there is no document to read.
        """
        for name in properties:
            if name in self._computed:
                continue
            if self.is_grouped and name == MATCHED_TERMS:
                raise CommandError(b"Function 'matched_terms' cannot be applied after GROUPBY")
            if self.is_grouped:
                raise CommandError(b"Property `%b` not loaded nor in pipeline" % name)
            self.inputs[name] = None

    def _count_step(self) -> None:
        self._step_count += 1
        if self._step_count > STEPS_MAX:
            raise CommandError(b"The query has more than %d steps and reducers" % STEPS_MAX)

    def _end_stage(self, collector: Grouping | Arrangement) -> None:
        self.stages.append(Stage(self._steps, collector))
        self._steps = []
