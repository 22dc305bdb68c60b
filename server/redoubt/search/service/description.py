"""FT.INFO: the definition of an index, and its statistics summed over all shards.

Client libraries rebuild their schemas from this reply, so its names and nesting are those of Redis 8.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from redoubt.resp.replies import Double, MapReply, Reply
from redoubt.search.languages import ENGLISH
from redoubt.search.operation import Operation, Partial, ShardView

if TYPE_CHECKING:
    from redoubt.data.work import Work
    from redoubt.search.schema import Definition, Field
    from redoubt.search.service.service import SearchService
    from redoubt.state.server import Session


class Description(Operation):
    """A partial is the shard's progress, its statistics, and the failures of the index and of each field.

    A fourth item follows if the index does not fit on the shard.
    """

    needs_complete_index = False

    def __init__(self, service: SearchService, index_name: bytes) -> None:
        self.service = service
        self.index_name = index_name

    def on_shard(self, view: ShardView) -> Work[Partial]:
        yield from ()
        live, index = self.service.find(view.database, view.name), view.index
        statistics = {} if view.is_repeat else {**index.statistics(), "number_of_uses": live.uses}
        statistics["num_docs"] = len(index.ids if view.allowed is None else view.allowed)
        failures = [] if view.is_repeat else [(None, index.failures), *index.field_failures.items()]
        return [
            live.completion(),
            [[name.encode(), value] for name, value in statistics.items()],
            [[name, one.count, one.last_error, one.last_key] for name, one in failures if one.count],
            *([] if live.failure is None else [live.failure.text]),
        ]

    def merge(self, partials: list[Partial], ctx: Session) -> Work[Reply]:
        yield from ()
        live = self.service.find(ctx.database, self.index_name)
        definition = live.definition
        progress = sum(partial[0] for partial in partials) / len(partials)
        failures = [failure for partial in partials for failure in partial[2]]
        errors, misfits = _errors(failures, None), [partial[3] for partial in partials if partial[3:]]
        errors[b"background indexing status"] = b"OOM failure" if misfits else b"OK"
        if misfits:
            errors[b"last indexing error"] = misfits[0]
        entries: dict[bytes, Any] = {
            b"index_name": live.name,
            b"index_options": list(definition.flags),
            b"index_definition": _rule(definition),
            b"attributes": [_attribute(field, ctx.resp) for field in definition.fields],
            **_totals([partial[1] for partial in partials]),
            b"hash_indexing_failures": errors[b"indexing failures"],
            b"indexing": int(any(partial[0] < 1 and not partial[3:] for partial in partials)),
            b"percent_indexed": progress,
            b"stopwords_list": None if definition.stop_words is None else list(definition.stop_words),
            b"Index Errors": errors,
            b"field statistics": [
                {
                    b"identifier": one.path,
                    b"attribute": one.name,
                    b"Index Errors": _errors(failures, one.name),
                }
                for one in definition.fields
            ],
        }
        return _reply(entries)


def _rule(definition: Definition) -> dict[bytes, Any]:
    return {
        b"key_type": b"JSON" if definition.is_json else b"HASH",
        b"prefixes": list(definition.prefixes),
        b"filter": definition.filter,
        b"default_language": None if definition.language == ENGLISH else definition.language,
        b"language_field": definition.language_field,
        b"default_score": definition.score,
        b"score_field": definition.score_field,
        b"payload_field": definition.payload_field,
    }


def _attribute(field: Field, resp: int) -> object:
    entries, flags = field.describe()
    if resp == 3:
        return {**entries, b"flags": flags}
    return [*[word for pair in entries.items() for word in pair], *flags]


def _totals(shards: list[list[Any]]) -> dict[bytes, float]:
    columns: defaultdict[bytes, list[float]] = defaultdict(list)
    for statistics in shards:
        for name, value in statistics:
            columns[name].append(value)
    return {name: _combined(name, values) for name, values in columns.items()}


def _combined(name: bytes, values: list[float]) -> float:
    if name in (b"max_doc_id", b"number_of_uses"):
        return max(values)
    return sum(values) / len(values) if name.endswith(b"_avg") else sum(values)


def _errors(failures: list[list[Any]], field_name: bytes | None) -> dict[bytes, Any]:
    own = [failure for failure in failures if failure[0] == field_name]
    return {
        b"indexing failures": sum(failure[1] for failure in own),
        b"last indexing error": own[-1][2] if own else b"N/A",
        b"last indexing error key": own[-1][3] if own else b"N/A",
    }


def _reply(value: object) -> Reply:
    """Convert nested values to a reply, without the entries that are None."""
    if isinstance(value, Mapping):
        return MapReply([(name, _reply(entry)) for name, entry in value.items() if entry is not None])
    if isinstance(value, list):
        return [_reply(element) for element in value]
    if isinstance(value, float):
        return Double(value)
    assert isinstance(value, bytes | int)
    return value
