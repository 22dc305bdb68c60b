"""VECTOR fields, on top of `VectorStore`.

The first vector of a document has the document's id. A JSONPath can select further vectors, which go into a
second store under ids of their own. The distance of a document is that of its nearest vector.

A field with COMPRESSION starts with exact vectors and no graph. At its training threshold, the field learns
the range of each dimension, and replaces its stores with 8-bit stores.
"""

from __future__ import annotations

from array import array
from dataclasses import replace
from math import inf
from typing import Any

from pyroaring import BitMap

from redoubt.data.json.path_parser import parse_path
from redoubt.data.vectors.compression import copy_vectors, learn_ranges
from redoubt.data.vectors.decoding import InvalidVector, Vector, from_blob, from_numbers
from redoubt.data.vectors.neighbors import Neighbors
from redoubt.data.vectors.options import Algorithm, ElementType, Metric, VectorOptions
from redoubt.data.vectors.store import VectorStore
from redoubt.data.work import Work
from redoubt.resp.replies import CommandError
from redoubt.search.index.columns import Column
from redoubt.search.index.field_index import FieldIndex, batches
from redoubt.search.languages import shown
from redoubt.search.schema import Field
from redoubt.search.vector_schema import FLAT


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
            Algorithm.FLAT if schema.algorithm == FLAT or schema.training_threshold else Algorithm.HNSW,
            schema.degree // 2,
            schema.ef_construction,
        )
        self.stores = [VectorStore(self.options)]
        if is_json and not parse_path(field.path).is_static():
            self.stores.append(VectorStore(self.options))
        # A further id stays with its document id, so a paused search cannot credit another document.
        self._further_ids: Column[array[int]] = Column()
        self._owners = array("I")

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
        if values:
            self.stores[0].put(document_id, values[0])
        else:
            self.stores[0].remove(document_id)
        ids = array("I", self._further_ids.get(document_id) or ())
        while len(ids) < len(values) - 1:
            ids.append(len(self._owners))
            self._owners.append(document_id)
        self._further_ids.put(document_id, ids or None)
        for position, vector_id in enumerate(ids, 1):
            if position < len(values):
                self.stores[1].put(vector_id, values[position])
            else:
                self.stores[1].remove(vector_id)
            if not position % 16:
                yield
        if 0 < self.schema.training_threshold <= self.record_count() and not self.stores[0].options.ranges:
            stores = self.compressed_stores((yield from learn_ranges(self.stores)))
            for source, target in zip(self.stores, stores, strict=True):
                yield from copy_vectors(source, target)
            self.stores = stores  # A paused search continues in the old stores.

    def compressed_stores(self, ranges: bytes) -> list[VectorStore]:
        """Return empty stores for 8-bit vectors. Raise ValueError if the ranges are invalid."""
        options = replace(self.options, algorithm=Algorithm.HNSW, ranges=ranges)
        return [VectorStore(options) for _ in self.stores]

    def nearest(self, vector: Vector, count: int, allowed: BitMap | None, ef: int) -> Work[dict[int, float]]:
        """Return the distances of the nearest `count` documents, in ascending order."""
        ids, distances = yield from self.stores[0].nearest(vector, count, allowed, ef)
        found = dict(zip(ids, distances, strict=True))
        if not self._owners:
            return found
        allowed = yield from self._further_of(allowed)
        wanted = count
        while True:
            further = yield from self.stores[1].nearest(vector, wanted, allowed, ef)
            if len(further[0]) < wanted or len({self._owners[each] for each in further[0]}) >= count:
                break
            wanted *= 4
        self._merge(found, further)
        return dict(sorted(found.items(), key=lambda pair: pair[::-1])[:count])

    def within(
        self, vector: Vector, radius: float, allowed: BitMap | None, epsilon: float
    ) -> Work[dict[int, float]]:
        """Return the distances of the documents up to a radius."""
        ids, distances = yield from self.stores[0].within(vector, radius, allowed, epsilon)
        found = dict(zip(ids, distances, strict=True))
        if self._owners:
            allowed = yield from self._further_of(allowed)
            self._merge(found, (yield from self.stores[1].within(vector, radius, allowed, epsilon)))
        return found

    def record_count(self) -> int:
        return sum(map(len, self.stores))

    def size_bytes(self) -> int:
        further = self._further_ids.size_bytes + self._owners.__sizeof__()
        return further + sum(store.size_bytes() for store in self.stores)

    def _further_of(self, allowed: BitMap | None) -> Work[BitMap | None]:
        if allowed is None:
            return None
        ids = BitMap()
        for batch in batches(allowed.to_array()):
            ids.update(*filter(None, map(self._further_ids.get, batch)))
            yield
        return ids

    def _merge(self, found: dict[int, float], further: Neighbors) -> None:
        for vector_id, distance in zip(*further, strict=True):
            owner = self._owners[vector_id]
            found[owner] = min(distance, found.get(owner, inf))
