"""One search index: its documents and the indexes of their fields.

The search service calls `put` and `remove`, and queries read the field indexes. A change validates the whole
document first and then joins a queue. Any caller advances the queue, so a large document is indexed in
steps, and a change completes even if its own caller gives up.
"""

from __future__ import annotations

from array import array
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from math import isfinite
from typing import Any

import numpy as np
from numpy.typing import NDArray
from pyroaring import BitMap

from redoubt.commands.arguments import number
from redoubt.data.knn.store import VectorStore
from redoubt.data.types.expiry_index import ExpiryIndex
from redoubt.data.types.hash import Hash
from redoubt.data.work import Work
from redoubt.resp.replies import CommandError
from redoubt.search.documents import Document
from redoubt.search.index.columns import Column
from redoubt.search.index.field_index import FieldIndex
from redoubt.search.index.key_table import KeyTable
from redoubt.search.index.numeric_index import GeoIndex, NumericIndex
from redoubt.search.index.postings import Floats, gathered, pad
from redoubt.search.index.seal import Trace
from redoubt.search.index.shape_index import ShapeIndex
from redoubt.search.index.statistics import statistics_of
from redoubt.search.index.tag_index import TagIndex
from redoubt.search.index.text_index import Corpus, TextIndex
from redoubt.search.index.vector_index import VectorIndex
from redoubt.search.languages import LANGUAGES
from redoubt.search.schema import Definition, Field, FieldType


@dataclass(slots=True)
class Failures:
    """The documents that could not be indexed, as FT.INFO reports them."""

    count: int = 0
    last_error: bytes = b"N/A"
    last_key: bytes = b"N/A"


class Pin:
    """A context that collects the ids that change, beginning with `ids`."""

    def __init__(self, pins: dict[int, BitMap], ids: Iterable[int] = ()) -> None:
        self._pins = pins
        self._ids = ids

    def __enter__(self) -> BitMap:
        changed = self._pins[id(self)] = BitMap(self._ids)
        return changed

    def __exit__(self, *_: object) -> None:
        del self._pins[id(self)]


class Index:
    """The index. A key keeps its id until the key is removed. Callers must not change `ids`."""

    def __init__(self, definition: Definition) -> None:
        self.definition = definition
        self.corpus = Corpus(definition)
        self.fields = {field.name: self._index_for(field) for field in definition.fields}
        self.failures = Failures()
        self.field_failures = {name: Failures() for name in self.fields}
        self._synonym_groups: dict[bytes, list[bytes]] = {}
        self._synonyms: dict[bytes, tuple[bytes, ...]] = {}
        self.payloads: Column[bytes] = Column()
        self._scores = array("d")
        self._table = KeyTable()
        self.ids = self._table.ids
        self._pins: dict[int, BitMap] = {}
        self._watches: dict[int, BitMap] = {}
        self._traces: list[Trace] = []
        self.deadlines = ExpiryIndex()  # when a TTL changes the document of a key
        self._changes: deque[tuple[int, Work[None]]] = deque()
        self.unverified = BitMap()  # the documents from an image whose keys have not been read yet

    def __len__(self) -> int:
        return len(self.ids)

    def put(self, key: bytes, document: Document) -> Work[None]:
        """Add or update a document. A document with an invalid value is removed and counted as a failure."""
        try:
            values = [self._parse(field, key, document) for field in self.fields.values()]
            language, score, payload = _attributes_of(self.definition, document)
        except CommandError as error:
            self.failures = Failures(self.failures.count + 1, error.text, key)
            self.remove(key)
        else:
            document_id = self._table.id_of(key)
            if document_id is None:
                document_id = self._table.add(key, self._pins.values())
            if self.definition.score_field is not None:
                self._scores[document_id : document_id + 1] = array("d", [score])
            self.payloads.put(document_id, payload)
            self._enqueue(document_id, values, language)
        yield from self.settle()

    def remove(self, key: bytes) -> None:
        """Remove a key if it is indexed. For a large document, `settle` releases the rest of the memory."""
        if (document_id := self._table.id_of(key)) is not None:
            for trace in self._traces:
                trace.names.update((key,))
            self._table.remove(key, document_id)
            self.payloads.put(document_id, None)
            self._enqueue(document_id, [[] for _ in self.fields], self.definition.language)
            next(self.settle(), None)

    def settle(self) -> Work[None]:
        """Complete the queued changes."""
        while self._changes:
            # A step yields None, so True means that the change is complete.
            if next(self._changes[0][1], True):
                self._changes.popleft()
            if self._changes:
                yield

    def pinned(self) -> Pin:
        """Return the context in which a query can keep ids across pauses, because no id is reused.

        The context gives a live set of the ids that are put or removed meanwhile. `KeyTable.add` avoids those
        ids, so a removed document can lose its key, but never becomes another document.
        """
        return Pin(self._pins)

    def watched(self) -> Pin:
        """Return a context that also collects the ids with unfinished changes, and lets ids be reused."""
        return Pin(self._watches, [document_id for document_id, _ in self._changes])

    @contextmanager
    def traced(self, pending_keys: Iterable[bytes]) -> Iterator[Trace]:
        """Return a context that collects all changes, beginning with the keys that are not indexed yet."""
        with self.watched() as ids:
            self._traces.append(trace := Trace(ids, pending_keys))
            try:
                yield trace
            finally:
                self._traces.remove(trace)

    def restore(self, ids: list[int], keys: list[bytes]) -> None:
        """Add the keys of an image, with ascending ids. `merge_restored` must follow before any other use."""
        self._table.restore(ids, keys)
        self.unverified.update(ids)
        for field in self.fields.values():
            field.reserve(ids[-1] + 1)
        if self.definition.score_field is not None:
            pad(self._scores, ids[-1] + 1)

    def merge_restored(self) -> Work[None]:
        yield from self._table.merge_restored()
        for field in self.fields.values():
            yield from field.merge_restored()

    def verify(self, hashes: dict[int, Hash]) -> set[int]:
        """Complete unverified documents field by field. Return the ids that the caller must still `put`.

        The hashes have no field TTLs, and `can_verify` holds. No text changes, so an image in progress stays
        valid. Each document gets only this one attempt, because some fields may already have stored it.
        """
        self.unverified -= BitMap(hashes)
        remaining: set[int] = set()
        for field_index in self.fields.values():
            field = field_index.field
            is_read = field.is_indexed or self.has_sort_values(field)
            values = {one: value.get(field.path) if is_read else None for one, value in hashes.items()}
            remaining.update(field_index.verify(values))
            if b"INDEXMISSING" in field.flags:
                field_index.missing -= BitMap(values)
                field_index.missing.update([one for one, value in values.items() if value is None])
        return remaining

    def can_verify(self) -> bool:
        """Return whether there are unverified hashes that depend only on the fields of the schema."""
        definition = self.definition
        if not self.unverified or self._changes or definition.is_json:
            return False
        # One shape takes as long as a whole batch of other values.
        has_shapes = any(field.type is FieldType.GEOSHAPE for field in definition.fields)
        return not has_shapes and definition.reads_only_schema

    def id_of(self, key: bytes) -> int | None:
        return self._table.id_of(key)

    def key_of(self, document_id: int) -> bytes | None:
        """Return the key, or None if the document has been removed."""
        return self._table.keys.get(document_id)

    def keys_of(self, ids: NDArray[np.uint32]) -> list[bytes | None]:
        """Return the keys of one or more ascending ids, with None for a removed document."""
        return self._table.keys.many(ids)

    @property
    def slots(self) -> int:
        """The slots that have documents, as a bit mask."""
        return self._table.slots

    def ids_in_slot_range(self, first: int, last: int) -> BitMap:
        return self._table.ids_in_slot_range(first, last)

    def ids_in_slots(self, slots: Iterable[int]) -> BitMap:
        return self._table.ids_in_slots(slots)

    @property
    def synonyms(self) -> dict[bytes, tuple[bytes, ...]]:
        """The groups of each term. The service assigns them from its catalog."""
        return self._synonyms

    @synonyms.setter
    def synonyms(self, groups_by_term: dict[bytes, tuple[bytes, ...]]) -> None:
        self._synonyms, self._synonym_groups = groups_by_term, {}

    def synonyms_of(self, word: bytes) -> dict[bytes, list[bytes]]:
        """Return the terms of each group that has a word."""
        if not self._synonym_groups:
            for term, groups in self._synonyms.items():
                for group in groups:
                    self._synonym_groups.setdefault(group, []).append(term)
        return {group: self._synonym_groups[group] for group in self._synonyms.get(word, ())}

    def has_sort_values(self, field: Field) -> bool:
        """Return whether `sort_value` knows a field. Other fields must be read from the documents."""
        return field.type is FieldType.NUMERIC or (field.is_sortable and field.type is not FieldType.GEO)

    def sort_value(self, document_id: int, field: Field) -> float | bytes | None:
        return self.fields[field.name].sort_value(document_id)

    def numbers(self, ids: BitMap, field: Field) -> Floats:
        """Return the first values of a NUMERIC field in the order of the ids, with NaN for none."""
        numeric = self.fields[field.name]
        assert isinstance(numeric, NumericIndex)
        return gathered(numeric.first_values, ids)

    def document_scores(self, ids: BitMap) -> Floats | float:
        """Return the scores from SCORE_FIELD, or the one score of all documents."""
        return self.definition.score if self.definition.score_field is None else gathered(self._scores, ids)

    def vector_stores(self) -> list[VectorStore]:
        fields = self.fields.values()
        return [store for field in fields if isinstance(field, VectorIndex) for store in field.stores]

    def size_bytes(self) -> int:
        documents = self._table.size_bytes() + self.payloads.size_bytes + self._scores.__sizeof__()
        return (
            documents + self.corpus.size_bytes() + sum([each.size_bytes() for each in self.fields.values()])
        )

    def columns(self) -> list[Column[Any]]:
        """Return the columns that have an object for most documents."""
        of_fields = [column for field in self.fields.values() for column in field.columns()]
        return [self._table.keys, self.payloads, *self.corpus.sequences, *of_fields]

    def statistics(self) -> dict[str, int | float]:
        """Return the counts and sizes of FT.INFO."""
        return statistics_of(self._table, self.corpus, list(self.fields.values()), self.size_bytes())

    def free(self) -> Work[None]:
        """Release the memory of a dropped index in steps."""
        self._changes.clear()
        for field in self.fields.values():
            yield from field.free()
        yield from self.corpus.lexicon.free()
        yield from self.payloads.free()
        yield from self._table.free()

    def _index_for(self, field: Field) -> FieldIndex:
        is_json = self.definition.is_json
        match field.type:
            case FieldType.TEXT:
                return TextIndex(field, is_json, self.corpus)
            case FieldType.TAG:
                return TagIndex(field, is_json)
            case FieldType.NUMERIC:
                return NumericIndex(field, is_json)
            case FieldType.GEOSHAPE:
                return ShapeIndex(field, is_json)
            case FieldType.GEO:
                return GeoIndex(field, is_json)
        return VectorIndex(field, is_json)

    def _parse(self, field_index: FieldIndex, key: bytes, document: Document) -> list[Any] | None:
        """Return the values to store, or None if the document lacks the field."""
        field = field_index.field
        if not field.is_indexed and not self.has_sort_values(field):
            return None
        try:
            values = document.values(field.path)
            return field_index.parse(values) if values else None
        except CommandError as error:
            self.field_failures[field.name] = Failures(
                self.field_failures[field.name].count + 1, error.text, key
            )
            raise

    def _enqueue(self, document_id: int, values: list[list[Any] | None], language: bytes) -> None:
        """Queue a change, and report its id to the running queries and images."""
        for changed in (*self._pins.values(), *self._watches.values()):
            changed.add(document_id)
        self.unverified.discard(document_id)
        self._changes.append((document_id, self._store(document_id, values, language)))

    def _store(self, document_id: int, values: list[list[Any] | None], language: bytes) -> Work[None]:
        """Apply one queued change. None marks a missing field, and a removal has empty lists.

        Only the head of the queue runs, so the corpus can keep this document's language across the pauses.
        """
        self.corpus.language = language
        for field_index, parsed in zip(self.fields.values(), values, strict=True):
            if parsed is not None:
                field_index.missing.discard(document_id)
            elif b"INDEXMISSING" in field_index.field.flags:
                field_index.missing.add(document_id)
            yield from field_index.store(document_id, parsed or [])
        yield from self.corpus.measure_peak(document_id)


def _attributes_of(definition: Definition, document: Document) -> tuple[bytes, float, bytes | None]:
    """Return the language, score and payload. As in Redis, an invalid value gives way to the default."""
    language, score = definition.language, definition.score
    if definition.language_field is not None:
        named = (document.get(definition.language_field) or b"").lower()
        language = named if named in LANGUAGES else language
    if definition.score_field is not None:
        try:
            given = number(document.get(definition.score_field) or b"")
        except CommandError:
            given = score
        score = given if isfinite(given) else score
    return (
        language,
        score,
        None if definition.payload_field is None else document.get(definition.payload_field),
    )
