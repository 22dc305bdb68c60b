"""The FILTER option of FT.CREATE, which decides whether a document belongs to an index.

The expression can read `@__key`, the fields of the schema, and any other field of a hash. As in Redis, a
comparison with a field that the document lacks is false, and the rest of the expression still counts.
"""

from __future__ import annotations

from redoubt.resp.replies import CommandError
from redoubt.search.documents import Document
from redoubt.search.pipeline.expressions.parser import parse_expression
from redoubt.search.pipeline.loading import KEY, read_property
from redoubt.search.pipeline.values import Fields
from redoubt.search.schema import Definition


class DocumentFilter:
    """The compiled filter of a definition. The constructor raises CommandError for an invalid expression."""

    def __init__(self, definition: Definition) -> None:
        self._definition = definition
        text = b"1" if definition.filter is None else definition.filter
        self._expression = parse_expression(text, is_lenient=True)

    def accepts(self, document: Document) -> bool:
        """Return whether the expression is true. As in Redis, an expression that fails is false."""
        fields: Fields = {}
        try:
            for name in self._expression.properties:
                value = document.key if name == KEY else read_property(self._definition, document, name)
                if value is not None:
                    fields[name] = value
            return bool(self._expression.evaluate(fields))
        except CommandError:
            return False
