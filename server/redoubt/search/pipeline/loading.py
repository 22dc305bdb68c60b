"""Read the properties of a document into a row of an aggregation.

A row has the vector distances, the fields of LOAD, and every other field of the schema that a step reads. As
in Redis, such an implicit field has its sort value, which is in lower case for a SORTABLE field without UNF.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final

from redoubt.resp.replies import CommandError
from redoubt.search.documents import MULTI_VALUE_DIALECT, Document
from redoubt.search.operation import ShardView
from redoubt.search.pipeline.meter import Meter
from redoubt.search.pipeline.plan import Plan
from redoubt.search.pipeline.values import Fields, Row, Value, number_of, size_of
from redoubt.search.schema import Definition, Field, FieldType

# Computes a property from a document's ID, without the document.
type Source = Callable[[int], Value]

KEY: Final = b"__key"
SCORE: Final = b"__score"


def read_property(definition: Definition, document: Document, name: bytes, dialect: int = 2) -> Value:
    """Read a field by its name in the schema or by its path. NUMERIC fields and JSON numbers are numbers."""
    field = definition.field(name)
    path = name if field is None else field.path
    text = document.get(path, dialect)
    number = number_of(text or None)
    if number is None:
        return text
    if field is not None:
        return number if field.type is FieldType.NUMERIC else text
    return text if isinstance(document.values(path)[0], bytes) else number


class RowLoader:
    """Loads the rows of one plan on one shard.

    `sources` has the properties that the query computes. Those in `shown` are part of every row.
    """

    def __init__(
        self,
        plan: Plan,
        view: ShardView,
        dialect: int,
        sources: dict[bytes, Source],
        shown: Collection[bytes],
    ) -> None:
        self._view = view
        self._loads_all = plan.loads_all and not plan.is_grouped
        self._dialect = dialect
        self._inputs = plan.inputs
        self.indexed: dict[bytes, Field] = {}  # the properties that are columns of the index
        sources = {KEY: view.index.key_of, **sources}
        # For each property, its source or the name of a field in the document.
        columns: dict[bytes, Source | bytes] = {name: sources[name] for name in shown}
        for field_name, name in plan.loads:
            columns.setdefault(name, sources.get(field_name, field_name))
        for name in plan.inputs:
            if name not in columns:
                columns[name] = sources.get(name) or self._implicit(name, plan)
        self._columns = [
            column for column in columns.items() if column[0] in plan.inputs or not plan.is_grouped
        ]
        read_count = sum([isinstance(source, bytes) for _, source in self._columns]) + self._loads_all
        self._needs_document = read_count > 0
        self.units = len(self._columns) + read_count * (10 if view.index.definition.is_json else 2)

    def load(self, document_id: int, meter: Meter) -> Row | None:
        """Return the row of a document, or None if the document was deleted during a pause."""
        view, document = self._view, None
        key = view.index.key_of(document_id)
        if key is None or (self._needs_document and (document := view.document(key)) is None):
            return None
        fields: Fields = {}
        meter.begin_row()
        for name, source in self._columns:
            if isinstance(source, bytes):
                assert document is not None
                # A step works on the first value of a JSONPath in every dialect.
                dialect = MULTI_VALUE_DIALECT - 1 if name in self._inputs else self._dialect
                value = read_property(view.index.definition, document, source, dialect)
                meter.add_to_row(size_of(value))
            else:
                value = source(document_id)
            if value is not None:
                fields[name] = value
        if self._loads_all and document is not None:
            fields = {**fields, **document.all_fields(self._dialect), **fields}
            meter.add_to_row(sum(map(size_of, fields.values())))
        return Row(document_id, key, fields)

    def _implicit(self, name: bytes, plan: Plan) -> Source | bytes:
        if plan.loads_all:
            return name
        index = self._view.index
        field = index.definition.field(name)
        if field is None:
            raise CommandError(b"Property `%b` not loaded nor in schema" % name)
        if index.has_sort_values(field):
            self.indexed[name] = field
            return lambda document_id: index.sort_value(document_id, field)
        return name
