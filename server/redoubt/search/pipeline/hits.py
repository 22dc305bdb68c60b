"""Read what FT.SEARCH returns for one document.

The parts of a hit are the key, and then the score, the payload, the sort key and the content, as far as the
request asks for them. RESP2 sends the parts as they are, and RESP3 labels them.
"""

from __future__ import annotations

from typing import Any, Final

from redoubt.data.work import Work
from redoubt.resp.replies import CommandError, FlatMap, MapReply, SimpleString
from redoubt.search.documents import Document
from redoubt.search.operation import ShardView
from redoubt.search.pipeline.loading import KEY
from redoubt.search.pipeline.meter import UNITS_PER_STEP, Meter
from redoubt.search.pipeline.ranking import Scores, sort_value
from redoubt.search.pipeline.replies import CONTENT, NO_VALUES
from redoubt.search.pipeline.search_request import Highlight, SearchRequest, Summary
from redoubt.search.pipeline.values import OBJECT_BYTES, Value, format_number, text_of
from redoubt.search.query import Matches, excerpts
from redoubt.search.schema import FieldType

_ID: Final = SimpleString(b"id")
_OPTIONAL_PARTS: Final = {
    b"WITHSCORES": SimpleString(b"score"),
    b"WITHPAYLOADS": SimpleString(b"payload"),
    b"WITHSORTKEYS": SimpleString(b"sortkey"),
}


def read_hits(
    request: SearchRequest, view: ShardView, matches: Matches, scores: Scores | None, ids: list[int]
) -> Work[dict[int, list[Any]]]:
    """Return the hits by ID, in the given order. A document that was deleted during a pause is left out."""
    key_of = view.index.key_of
    if not (request.has_content or request.flags) and len(ids) <= UNITS_PER_STEP:
        return {document_id: [key] for document_id in ids if (key := key_of(document_id)) is not None}
    reader, meter, hits = _HitReader(request, view, matches), Meter(), {}
    for document_id in ids:
        key, document = key_of(document_id), None
        if key is None or (reader.needs_document and (document := view.document(key)) is None):
            continue
        hit: list[Any] = [key, *reader.optional_parts(document_id, scores)] if request.flags else [key]
        if request.has_content:
            hit.append(content := reader.content(document_id, key, document, meter))
            if reader.has_excerpts:
                yield from reader.add_excerpts(content, meter)
        hits[document_id] = hit
        if meter.is_due(reader.units):
            yield
    return hits


def labeled(request: SearchRequest, parts: list[Any]) -> MapReply:
    """Return a hit in the layout of RESP3."""
    pairs = [(_ID, parts[0])]
    for flag, label in _OPTIONAL_PARTS.items():
        if flag in request.flags:
            pairs.append((label, parts[len(pairs)]))
    if request.has_content:
        pairs.append((CONTENT, FlatMap(parts[-1])))
    return MapReply([*pairs, NO_VALUES])


class _HitReader:
    """Reads the hits of one request on one shard."""

    def __init__(self, request: SearchRequest, view: ShardView, matches: Matches) -> None:
        self._request = request
        self._view = view
        self._matches = matches
        self._definition = definition = view.index.definition
        self._dialect = request.dialect_on(view)
        # What the content holds besides the whole document, each with its name in the reply.
        self._distances: list[tuple[bytes, dict[int, float]]] = []
        self._paths: list[tuple[bytes, bytes]] = []
        self._key_names: list[bytes] = []
        self._returned = request.returned_from(definition.is_json)
        implied = [*matches.distances, request.sort_by] if request.sort_by else matches.distances
        for source, name in self._returned or zip(implied, implied, strict=True):
            if source in matches.distances:
                self._distances.append((name, matches.distances[source]))
            elif source == KEY and definition.field(KEY) is None:
                self._key_names.append(name)
            else:
                field = definition.field(source)
                self._paths.append((name, source if field is None else field.path))
        self.needs_document = request.has_content and (self._returned is None or bool(self._paths))
        self.units = 3 + len(self._paths) * (10 if definition.is_json else 1)
        if b"EXPLAINSCORE" in request.flags:
            self.units = UNITS_PER_STEP
        self._summarized = self._excerpt_names(request.summary)
        self._highlighted = self._excerpt_names(request.highlight)
        self.has_excerpts = bool(self._summarized or self._highlighted)

    def content(self, document_id: int, key: bytes, document: Document | None, meter: Meter) -> list[bytes]:
        """Return alternating names and values."""
        fields = dict.fromkeys(self._key_names, key)
        for name, distances in self._distances:
            if document_id in distances:
                fields[name] = format_number(distances[document_id])
        if document is not None:
            for name, path in self._paths:
                if (value := document.get(path, self._dialect)) is not None:
                    meter.hold(OBJECT_BYTES + len(value))
                    fields.setdefault(name, value)
            if self._returned is None:
                # The computed fields come first, and also win against stored fields of the same name.
                fields = fields | document.all_fields(self._dialect) | fields
                meter.hold(sum(map(len, fields.values()), 2 * OBJECT_BYTES * len(fields)))
        content: list[bytes] = []
        for pair in fields.items():
            content += pair
        return content

    def add_excerpts(self, content: list[bytes], meter: Meter) -> Work[None]:
        """Apply SUMMARIZE and HIGHLIGHT to the content."""
        summary, highlight = self._request.summary, self._request.highlight
        for position in range(1, len(content), 2):
            name, text = content[position - 1], content[position]
            tags = highlight.tags if highlight and name in self._highlighted else None
            if summary and name in self._summarized:
                content[position] = yield from excerpts.summarize(
                    self._matches, text, summary.fragments, summary.length, summary.separator, tags
                )
            elif tags:
                content[position] = yield from excerpts.highlight(self._matches, text, tags)
            meter.hold(max(0, len(content[position]) - len(text)))
        yield

    def optional_parts(self, document_id: int, scores: Scores | None) -> list[Any]:
        """Return the parts between the key and the content."""
        parts: list[Any] = []
        flags = self._request.flags
        if scores is not None and b"WITHSCORES" in flags:
            score = scores.of(document_id)
            is_explained = b"EXPLAINSCORE" in flags
            parts.append([score, self._matches.explain_score(document_id)] if is_explained else score)
        if b"WITHPAYLOADS" in flags:
            parts.append(self._view.index.payloads.get(document_id))
        if b"WITHSORTKEYS" in flags:
            value = self._sort_value(document_id)
            text = b"#%.17g" % value if isinstance(value, float) else b"$" + text_of(value)
            parts.append(None if value is None else text)
        return parts

    def _sort_value(self, document_id: int) -> Value:
        request = self._request
        if request.sort_by is None:
            return None
        field = self._definition.field(request.sort_by)
        if field is None:
            return self._matches.distances[request.sort_by].get(document_id)
        value = sort_value(self._view, document_id, field)
        # When Redis loads a whole hash, the stored string replaces a number that is not SORTABLE.
        is_whole_hash = request.has_content and request.returned is None and not self._definition.is_json
        return text_of(value) if is_whole_hash and value is not None and not field.is_sortable else value

    def _excerpt_names(self, option: Summary | Highlight | None) -> set[bytes]:
        """Return the names in the content that an option applies to."""
        if option is None:
            return set()
        definition = self._definition
        if b"NOHL" in definition.flags or b"NOOFFSETS" in definition.flags:
            raise CommandError(b"Cannot use HIGHLIGHT or SUMMARIZE on an index with NOOFFSETS or NOHL")
        if definition.is_json and self._returned is None:
            raise CommandError(b"HIGHLIGHT and SUMMARIZE need RETURN or FIELDS on a JSON index")
        for name in option.fields:
            if definition.field(name) is None:
                raise CommandError(b"Property `%b` is not in schema" % name)
        texts = [field for field in definition.fields if field.type is FieldType.TEXT]
        paths = {field.path for field in texts if not option.fields or field.name in option.fields}
        return paths | {name for name, path in self._paths if path in paths}
