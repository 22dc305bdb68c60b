"""VECTOR fields, on top of `VectorStore`.

The first vector of a document has the document's id. A JSONPath can select further vectors, which go into a
second store under ids of their own. The distance of a document is that of its nearest vector.

At its training threshold, a field with COMPRESSION learns the range of each dimension, and adds an 8-bit
store. That store takes only the first vectors that it represents well, and the others stay exact. Training on
placeholders or outliers, and a later change of the data, therefore cost memory but not recall.
"""

from __future__ import annotations

from array import array
from dataclasses import replace
from math import inf
from typing import Any, Final

from pyroaring import BitMap

from redoubt.data.json.path_parser import parse_path
from redoubt.data.knn.compression import is_represented, learn_ranges
from redoubt.data.knn.decoding import InvalidVector, Vector, from_blob, from_blobs, from_numbers
from redoubt.data.knn.neighbors import Neighbors
from redoubt.data.knn.options import Algorithm, ElementType, Metric, VectorOptions
from redoubt.data.knn.store import VectorStore
from redoubt.data.work import Work
from redoubt.resp.replies import CommandError
from redoubt.search.index.columns import Column
from redoubt.search.index.field_index import FieldIndex, batches
from redoubt.search.languages import shown
from redoubt.search.schema import Field
from redoubt.search.vector_schema import FLAT

_MOVED_PER_STEP: Final = 4


class VectorIndex(FieldIndex):
    """The index of a VECTOR field."""

    def __init__(self, field: Field, is_json: bool) -> None:
        super().__init__(field, is_json)
        assert field.vector is not None
        self.schema = schema = field.vector
        self.options = VectorOptions(
            schema.dimensions,
            ElementType(schema.element_type.decode()),
            Metric(schema.metric.decode()),
            Algorithm.FLAT if schema.algorithm == FLAT else Algorithm.HNSW,
            schema.degree // 2,
            schema.ef_construction,
        )
        self.exact = VectorStore(self.options)
        self.compressed: VectorStore | None = None
        has_further = is_json and not parse_path(field.path).is_static()
        self._further = VectorStore(self.options) if has_further else None
        # A further id stays with its document id, so a paused search cannot credit another document.
        self._further_ids: Column[array[int]] = Column()
        self._owners = array("I")

    @property
    def stores(self) -> list[VectorStore]:
        return [store for store in (self.exact, self.compressed, self._further) if store is not None]

    def begin_compression(self, ranges: bytes) -> VectorStore:
        """Add the 8-bit store. Raise ValueError if the ranges are invalid."""
        self.compressed = VectorStore(replace(self.options, ranges=ranges))
        self.compressed.builder = self.exact.builder
        return self.compressed

    def parse(self, values: list[Any]) -> list[Vector]:
        try:
            if not self.is_json:
                return [from_blob(self.options, blob) for blob in values]
            values = [value for value in values if value is not None]
            arrays = values if all(isinstance(value, list) for value in values) else [values]
            return [from_numbers(self.options, numbers) for numbers in arrays]
        except InvalidVector as error:
            reason = str(error).encode()
            raise CommandError(b"Could not add vector `%b`: %b" % (shown(self.field.name), reason)) from None

    def store(self, document_id: int, values: list[Vector]) -> Work[None]:
        """Replace a document's vectors. The change that reaches the threshold also trains the compression."""
        self._place(document_id, values[0] if values else None)
        if self._further is not None:
            yield from self._store_further(self._further, document_id, values)
        if self.compressed is None and 0 < self.schema.training_threshold <= len(self.exact):
            compressed = self.begin_compression((yield from learn_ranges(self.exact)))
            for batch in batches(self.exact.ids().copy(), _MOVED_PER_STEP):
                for moved_id in batch:
                    if (vector := self.exact.get(moved_id)) is not None and is_represented(
                        compressed, vector
                    ):
                        self._place(moved_id, vector)
                yield

    def verify(self, values: dict[int, bytes | None]) -> list[int]:
        blobs = {document_id: blob for document_id, blob in values.items() if blob is not None}
        if not blobs or self.schema.training_threshold:  # COMPRESSION chooses a store for each vector
            return list(blobs)
        try:
            self.exact.extend(list(blobs), from_blobs(self.options, list(blobs.values())))
        except InvalidVector:
            return list(blobs)
        return []

    def nearest(self, vector: Vector, count: int, allowed: BitMap | None, ef: int) -> Work[dict[int, float]]:
        """Return the distances of the nearest `count` documents, in ascending order."""
        found = dict(zip(*(yield from self.exact.nearest(vector, count, allowed, ef)), strict=True))
        if self.compressed is None and not self._owners:
            return found
        # The training moves vectors out of the exact store, so a search that pauses must start there.
        if self.compressed is not None:
            found.update(zip(*(yield from self.compressed.nearest(vector, count, allowed, ef)), strict=True))
        if self._further is not None and self._owners:
            allowed = yield from self._further_of(allowed)
            # One document can own many of the nearest vectors, so widen the search until it has enough
            # owners.
            wanted = count
            while True:
                further = yield from self._further.nearest(vector, wanted, allowed, ef)
                if len(further[0]) < wanted or len({self._owners[each] for each in further[0]}) >= count:
                    break
                wanted *= 4
            self._merge(found, further)
        return dict(sorted(found.items(), key=lambda pair: pair[::-1])[:count])

    def within(
        self, vector: Vector, radius: float, allowed: BitMap | None, epsilon: float
    ) -> Work[dict[int, float]]:
        """Return the distances of the documents up to a radius."""
        found = dict(zip(*(yield from self.exact.within(vector, radius, allowed, epsilon)), strict=True))
        if self.compressed is not None:
            near = yield from self.compressed.within(vector, radius, allowed, epsilon)
            found.update(zip(*near, strict=True))
        if self._further is not None and self._owners:
            allowed = yield from self._further_of(allowed)
            self._merge(found, (yield from self._further.within(vector, radius, allowed, epsilon)))
        return found

    def record_count(self) -> int:
        return sum(map(len, self.stores))

    def size_bytes(self) -> int:
        further = self._further_ids.size_bytes + self._owners.__sizeof__()
        return further + sum(store.size_bytes() for store in self.stores)

    def _place(self, document_id: int, vector: Vector | None) -> None:
        """Put a first vector into the store that suits it, and remove the document from the other store."""
        target, other = self.exact, self.compressed
        if vector is not None and other is not None and is_represented(other, vector):
            target, other = other, target
        if vector is None:
            target.remove(document_id)
        else:
            target.put(document_id, vector)
        if other is not None:
            other.remove(document_id)

    def _store_further(self, store: VectorStore, document_id: int, values: list[Vector]) -> Work[None]:
        """Replace the vectors after the first. The document keeps the ids that it no longer needs."""
        ids = array("I", self._further_ids.get(document_id) or ())
        while len(ids) < len(values) - 1:
            ids.append(len(self._owners))
            self._owners.append(document_id)
        self._further_ids.put(document_id, ids or None)
        for position, vector_id in enumerate(ids, 1):
            if position < len(values):
                store.put(vector_id, values[position])
            else:
                store.remove(vector_id)
            if not position % 16:
                yield

    def _further_of(self, allowed: BitMap | None) -> Work[BitMap | None]:
        """Convert allowed document ids to the ids of their further vectors."""
        if allowed is None:
            return None
        ids = BitMap()
        for batch in batches(allowed.to_array()):
            ids.update(*filter(None, map(self._further_ids.get, batch)))
            yield
        return ids

    def _merge(self, found: dict[int, float], further: Neighbors) -> None:
        """Credit further vectors to their documents, each of which keeps its smallest distance."""
        for vector_id, distance in zip(*further, strict=True):
            owner = self._owners[vector_id]
            found[owner] = min(distance, found.get(owner, inf))
