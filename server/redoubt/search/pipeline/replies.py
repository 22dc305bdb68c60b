"""The reply layouts that FT.SEARCH, FT.AGGREGATE and FT.CURSOR READ share.

In RESP2, a reply is an array of the total and the results. In RESP3, it is a map.
"""

from __future__ import annotations

from typing import Any, Final

from redoubt.data.work import Work
from redoubt.resp.replies import FlatMap, MapReply, Reply, SimpleString
from redoubt.search.pipeline.expressions.parser import MATCHED_TERMS
from redoubt.search.pipeline.meter import Meter
from redoubt.search.pipeline.values import Row, printed

CONTENT: Final = SimpleString(b"extra_attributes")
NO_VALUES: Final = (SimpleString(b"values"), ())
_HEADER: Final = ((SimpleString(b"attributes"), ()), (SimpleString(b"format"), SimpleString(b"STRING")))
_RESULTS: Final = SimpleString(b"results")
_TOTAL: Final = SimpleString(b"total_results")
_NO_WARNINGS: Final = (SimpleString(b"warning"), ())


def results_reply(total: int, results: list[Any], resp: int) -> Reply:
    """Wrap results that already have the layout of the protocol version."""
    if resp == 2:
        return [total, *results]
    return MapReply([*_HEADER, (_RESULTS, results), (_TOTAL, total), _NO_WARNINGS])


def rows_reply(total: int, rows: list[Row], resp: int) -> Work[Reply]:
    """Return the reply to an aggregation."""
    results, meter = [], Meter()
    for row in rows:
        results.append(row_reply(row) if resp == 2 else MapReply([(CONTENT, row_reply(row)), NO_VALUES]))
        if meter.is_due(1 + len(row.fields)):
            yield
    return results_reply(total, results, resp)


def row_reply(row: Row) -> FlatMap:
    """Return the properties of a row."""
    items: list[Any] = []
    for name, value in row.fields.items():
        if name != MATCHED_TERMS:
            items += (name, printed(value))
    return FlatMap(items)
