"""The image of an index: the parts that are expensive to build, in a form that a snapshot can carry.

An image has the document ids, the words and postings of TEXT fields, and the links of vector graphs. Without
a seal, it is only a head start. The usual backfill then reads every key, and skips the texts and vectors that
are unchanged. An image that is outdated in any way therefore gives the same index. An image that is written
for a seal (seal.py) also has the other values and the deadlines, and names the keys that may differ.

That also lets the index change while the image is written. From its first change on, a document is left out
of all further records. The documents come before the postings, so the image has the words of every document
that it has postings for. The last records name the changed documents, and the reader removes their texts.

Each record is a list of plain values that takes less than a millisecond to write or to read.

The records come in this order. A change of their layout needs a new `stored_indexes.FORMAT`.

    [DOCUMENTS, ids, keys, lengths, peaks, [fingerprints, sequences] of each TEXT field]   by ascending id
        for a seal, followed by: deadlines, the `stored_values` of each field
    [WORDS, [key, number, postings, planes] of each lexicon entry]                         by ascending key
    [CHANGED, ids]
    [DOUBTFUL, ids, keys]                                     for a seal
    for each VECTOR field:
        [NODES, field, ...] ... [GRAPH, field, is complete]   for each graph
        [RANGES, field, ranges]                               with COMPRESSION, before the 8-bit graphs
"""

from __future__ import annotations

from array import array
from collections.abc import Generator, Iterator
from dataclasses import dataclass
from typing import Any, Final

from pyroaring import BitMap

from redoubt.data.knn.store import VectorStore
from redoubt.data.knn.stored_graph import Draft, Nodes, nodes_of
from redoubt.data.work import finish
from redoubt.search.index.field_index import batches
from redoubt.search.index.index import Index
from redoubt.search.index.lexicon import Entry
from redoubt.search.index.postings import Postings, as_array, as_bitmap, blocks, gathered
from redoubt.search.index.seal import KeySet, Trace
from redoubt.search.index.sorted_numbers import RUN_PAIR_BYTES
from redoubt.search.index.text_index import TextIndex
from redoubt.search.index.vector_index import VectorIndex
from redoubt.search.schema import Definition

DOCUMENTS, WORDS, CHANGED, RANGES, NODES, GRAPH, DOUBTFUL = range(7)
DOCUMENTS_PER_RECORD: Final = 128
WORDS_PER_RECORD: Final = 128
# A record ends early at this size.
RECORD_BYTES: Final = 64 << 10
# Removing a text costs about as much as indexing the text.
CHANGED_PER_RECORD: Final = 2


def is_worth_storing(index: Index, trace: Trace | None) -> bool:
    """Return whether an image would shorten the backfill."""
    if trace is not None and index.ids:
        return True
    return bool(index.corpus.position_count) or any(
        store.table.graphs or store.drafts for store in index.vector_stores()
    )


def records_of(index: Index, trace: Trace | None) -> Generator[list[Any] | None]:
    """Yield the records of an image, with None for a pause. A trace adds what a seal needs."""
    with index.watched() as changed:
        written = BitMap()
        for block in blocks(index.ids, DOCUMENTS_PER_RECORD):
            words = gathered(index.corpus.lengths, block).sum()
            # A word takes 4 bytes, so a block of long documents becomes several records.
            for ids in blocks(block, 1 + int(len(block) * RECORD_BYTES // (4 * words + 1))):
                if ids := ids - changed:
                    written |= ids
                    yield _documents(index, ids, trace)
        yield from _words(index, changed)
        # These documents changed after their record, so the image may have only some of their postings.
        doubtful = changed & written
    for ids in blocks(doubtful, CHANGED_PER_RECORD):
        yield [CHANGED, list(ids)]
    if trace is not None:
        yield from _doubtful(index, trace, written, changed)
    for name, field in index.fields.items():
        if isinstance(field, VectorIndex):
            yield from _graphs(name, field.exact)
            if field.compressed is not None:
                yield [RANGES, name, field.compressed.options.ranges]
                yield from _graphs(name, field.compressed)


def _documents(index: Index, ids: BitMap, trace: Trace | None) -> list[Any]:
    rows, corpus = as_array(ids), index.corpus
    texts = [field.stored(rows) for field in _text_fields(index)]
    lengths, peaks = (gathered(column, rows).tolist() for column in (corpus.lengths, corpus.peaks))
    keys = index.keys_of(rows)
    record = [DOCUMENTS, rows.tolist(), keys, lengths, peaks, texts]
    if trace is None:
        return record
    deadlines = [index.deadlines.get(key or b"") for key in keys] if len(index.deadlines) else []
    return [*record, deadlines, *[field.stored_values(rows, trace.ids) for field in index.fields.values()]]


def _doubtful(index: Index, trace: Trace, written: BitMap, changed: BitMap) -> Iterator[list[Any]]:
    """Name the documents that may differ from the snapshot.

    An id in `changed` is missing from the image, or may belong to another key there, so it needs its name.
    The removed keys come last, because a key can be removed before its name is written.
    """
    for ids in blocks(trace.ids & written, 8 * DOCUMENTS_PER_RECORD):
        yield [DOUBTFUL, list(ids), []]
    for ids in blocks(changed, DOCUMENTS_PER_RECORD):
        yield [DOUBTFUL, [], [key for key in index.keys_of(as_array(ids)) if key is not None]]
    for keys in batches(list(trace.names.keys), DOCUMENTS_PER_RECORD):
        yield [DOUBTFUL, [], keys]


def _words(index: Index, changed: BitMap) -> Iterator[list[Any] | None]:
    """Yield the lexicon without the changed documents. `changed` keeps growing between the records.

    A new word can reuse the number of an entry that was already written. Only changed documents have that
    word, so it is left out, and the numbers in an image stay unique.
    """
    entries: list[list[Any]] = []
    size_bytes = 0
    for block in index.corpus.lexicon.words.with_prefix(b""):
        for _, entry in block:  # An entry that has been deleted meanwhile has no postings.
            if (postings := _packed(entry.postings, changed)) is not None:
                planes = [_packed(plane, changed) for plane in entry.planes] if entry.planes else None
                entries.append([entry.key, entry.number, postings, planes])
                size_bytes += 0 if isinstance(postings, int) else len(postings)
            if len(entries) == WORDS_PER_RECORD or size_bytes > RECORD_BYTES:
                yield [WORDS, entries]
                entries, size_bytes = [], 0
        yield None
    yield [WORDS, entries]


def _packed(postings: Postings, changed: BitMap) -> int | bytes | None:
    """Return one id, or the bytes of an array or a bitmap after the letter of that type."""
    if postings is None or isinstance(postings, int):
        return None if postings is None or postings in changed else postings
    if changed and changed.intersect(ids := as_bitmap(postings)):
        postings = ids - changed
        if len(postings) < 2:
            return postings[0] if postings else None
    return b"B" + postings.serialize() if isinstance(postings, BitMap) else b"A" + postings.tobytes()


def _unpacked(packed: int | bytes | None) -> Postings:
    """Reverse `_packed`. An array has the writer's byte order, which `StoredIndexes` has checked."""
    if not isinstance(packed, bytes):
        return packed
    return BitMap.deserialize(packed[1:]) if packed.startswith(b"B") else array("I", packed[1:])


def _graphs(name: bytes, store: VectorStore) -> Iterator[list[Any] | None]:
    """Yield each graph as nodes. Only a graph that ends with a true GRAPH record is complete.

    A draft is a loaded graph that still waits for the backfill to supply its vectors. Writing drafts back
    keeps the graphs in a snapshot that closely follows a restart. If the backfill ends meanwhile, the current
    draft is marked as incomplete, and the adopted graphs follow.
    """
    for draft in list(store.drafts) if store.awaits_vectors else ():
        for nodes in draft.nodes():
            yield [NODES, name, *nodes]
            if not store.awaits_vectors:
                break
        yield [GRAPH, name, store.awaits_vectors]
        if not store.awaits_vectors:
            break
    yield from store.adopt_drafts()
    for graph in store.table.graphs:
        for some in nodes_of(store.table, graph):
            yield some and [NODES, name, *some]
        yield [GRAPH, name, not graph.is_damaged]


@dataclass(slots=True, eq=False)
class Image:
    """A loaded index. If the image is trusted, only the doubtful documents can differ from the keys."""

    index: Index
    keys_checksum: int  # 0 without a seal
    doubtful_ids: BitMap
    doubtful_keys: KeySet
    is_accepted: bool = False

    def is_trusted(self) -> bool:
        return self.is_accepted and self.doubtful_keys.is_complete


class ImageReader:
    """Fills a new index. After any exception, the index is only good for `free`."""

    def __init__(self, definition: Definition) -> None:
        self.index = Index(definition)
        # What may differ from the snapshot, if the image is sealed.
        self.doubtful_ids, self.doubtful_keys = BitMap(), KeySet()
        self._draft: Draft | None = None
        self._draft_bytes = 0

    def size_bytes(self) -> int:
        """Return the size of the index, before the backfill adds the vectors and the other fields."""
        return self.index.size_bytes() + self.index.deadlines.size_bytes() + self._draft_bytes

    def merge_bytes(self) -> int:
        """Return the memory that `Index.merge_restored` needs for a moment."""
        return RUN_PAIR_BYTES * len(self.index)

    def read(self, record: list[Any]) -> None:
        """Apply the next record, in the writer's order. A malformed record can raise any exception."""
        kind, *values = record
        if kind == DOCUMENTS:
            self._read_documents(*values[:5])
            if values[5:]:
                self._read_values(*values[:2], *values[5:])
        elif kind == DOUBTFUL:
            self.doubtful_ids.update(values[0])
            self.doubtful_keys.update(values[1])
        elif kind == WORDS:
            entries = [
                Entry(key, number, _unpacked(postings), planes and list(map(_unpacked, planes)))
                for key, number, postings, planes in values[0]
            ]
            self.index.corpus.lexicon.restore(entries)
        elif kind == CHANGED:
            # This also clears the fingerprints, so the backfill indexes these texts again.
            for document_id in values[0]:
                for field in _text_fields(self.index):
                    finish(field.store(document_id, []))
                finish(self.index.corpus.measure_peak(document_id))
        else:
            self._read_graph(kind, *values)

    def _read_documents(
        self, ids: list[int], keys: list[bytes], lengths: list[float], peaks: list[float], texts: list[Any]
    ) -> None:
        self.index.restore(ids, keys)
        self.index.corpus.restore(ids, lengths, peaks)
        for field, stored in zip(_text_fields(self.index), texts, strict=True):
            field.restore(ids, *stored)

    def _read_values(self, ids: list[int], keys: list[bytes], deadlines: list[int], *fields: Any) -> None:
        for at, due_ms in enumerate(deadlines):
            if due_ms:
                self.index.deadlines.set(keys[at], due_ms)
        for field, values in zip(self.index.fields.values(), fields, strict=True):
            field.restore_values(ids, values)

    def _read_graph(self, kind: int, name: bytes, *values: Any) -> None:
        """Collect NODES records in a draft, which the next GRAPH record keeps or discards."""
        field = self.index.fields[name]
        if kind not in (RANGES, NODES, GRAPH) or not isinstance(field, VectorIndex):
            raise ValueError("a record has an unknown kind")
        if kind == RANGES:
            field.begin_compression(values[0])
            return
        store = field.exact if field.compressed is None else field.compressed
        if kind == NODES:
            self._draft = self._draft or Draft(store.table)
            self._draft.add(Nodes(*values))
            self._draft_bytes += sum(map(len, values))
            return
        draft, self._draft = self._draft, None
        if draft is not None and values[0]:
            store.drafts.append(draft)
            store.awaits_vectors = True


def _text_fields(index: Index) -> list[TextIndex]:
    return [field for field in index.fields.values() if isinstance(field, TextIndex)]
