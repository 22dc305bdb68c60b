"""A searchable collection of vectors, each with an integer ID.

A new vector goes into a flat buffer, where brute force finds it immediately. A FLAT store and a small HNSW
store consist only of that buffer. A `GraphBuilder` moves the vectors of a larger HNSW store into graphs.

Distances are those of Redis's search module (see `Metric`). A search that pauses may return a vector that was
removed during the pause, and may miss one that was added.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Final

from pyroaring import BitMap

from redoubt.data.knn import compaction
from redoubt.data.knn.builder import Buildable
from redoubt.data.knn.codecs import codec_for
from redoubt.data.knn.decoding import Vector
from redoubt.data.knn.insertion import Insertion
from redoubt.data.knn.neighbors import Neighbors, Search
from redoubt.data.knn.options import Algorithm, VectorOptions
from redoubt.data.knn.stored_graph import Draft
from redoubt.data.knn.table import VectorTable
from redoubt.data.work import Work
from redoubt.interfaces import ThreadJob

# Below this size, brute force is about as fast as a graph, and needs no links.
GRAPH_VECTORS_MIN: Final = 1024
# The beam width that makes a search use only brute force.
EXACT: Final = sys.maxsize
# A reader that does not continue, such as a snapshot for a stalled replica, delays a job by this many ticks.
POSTPONEMENTS_MAX: Final = 100
# Beyond this share of masked rows, each new vector pays for some steps of the compaction. A replica cannot
# refuse a write, so only this delay bounds the memory that maxmemory does not count.
OVERDUE_SHARE: Final = 1 / 32
STEPS_PER_WRITE: Final = 3


class VectorStore(Buildable):
    """The vectors of one index field or one vector set. `decoding` produces valid vectors."""

    __slots__ = (
        "awaits_vectors",
        "compaction",
        "drafts",
        "ef_construction",
        "options",
        "postponements",
        "table",
    )

    def __init__(self, options: VectorOptions) -> None:
        super().__init__()
        self.table = VectorTable(codec_for(options))
        self.options = self.table.codec.options
        self.ef_construction = options.ef_construction
        self.postponements = 0
        self.compaction: Work[None] | None = None
        # The stored graphs from a snapshot. Their adoption takes the place of a compaction.
        self.drafts: list[Draft] = []
        self.awaits_vectors = False  # the drafts wait, because the owner is still adding their vectors

    def __len__(self) -> int:
        return len(self.table.members)

    def ids(self) -> BitMap:
        """Return the IDs of all vectors. Do not change the result."""
        return self.table.members

    def put(self, vector_id: int, vector: Vector) -> None:
        """Add or replace a vector. An unchanged vector keeps its place in the graph."""
        assert len(vector) == self.options.dimensions
        self.table.put(vector_id, self.table.codec.encode(vector))
        if any(graph.masked_share() > OVERDUE_SHARE for graph in self.table.graphs):
            self.compact(STEPS_PER_WRITE)
        self.request_building()

    def extend(self, ids: list[int], vectors: Vector) -> None:
        """Add the rows of a matrix under distinct new IDs. A load uses this method instead of `put`."""
        assert vectors.shape == (len(ids), self.options.dimensions)
        assert not self.table.members.intersect(BitMap(ids))
        self.table.extend(ids, self.table.codec.encode_all(vectors))
        self.request_building()

    def remove(self, vector_id: int) -> None:
        """Remove a vector if it exists."""
        if vector_id in self.table.members:
            self.table.remove(vector_id)
            self.request_building()

    def get(self, vector_id: int) -> Vector | None:
        """Return a vector as stored. With COSINE, its length is 1."""
        table = self.table
        return table.codec.decode(table.code_of(vector_id)).ravel() if vector_id in table.members else None

    def nearest(
        self, vector: Vector, count: int, allowed: BitMap | None = None, ef: int = 0
    ) -> Work[Neighbors]:
        """Return the nearest `count` allowed vectors. A larger `ef` improves the recall of a graph."""
        assert len(vector) == self.options.dimensions
        search = Search(self.table, self.budget, self.table.codec.query(vector), min(count, len(self)))
        return search.run(allowed if search.count > 0 else BitMap(), ef)

    def within(
        self, vector: Vector, radius: float, allowed: BitMap | None = None, epsilon: float = 0.01
    ) -> Work[Neighbors]:
        """Return the allowed vectors up to a distance. A larger `epsilon` improves the recall of a graph."""
        assert len(vector) == self.options.dimensions
        search = Search(self.table, self.budget, self.table.codec.query(vector), sys.maxsize, radius)
        return search.run(allowed, 0, epsilon)

    def size_bytes(self) -> int:
        """Return the memory of the vectors, including the links that pending vectors are about to get."""
        return self.table.size_bytes() + self.pending_count() * (8 * self.options.m + 20)

    def pending_count(self) -> int:
        table = self.table
        count = len(table.buffer.ids) - len(table.unlinked)
        if not table.graphs:
            return count if count >= GRAPH_VECTORS_MIN and self.options.algorithm is Algorithm.HNSW else 0
        return count + sum(len(graph.members) for graph in table.graphs if graph.is_damaged)

    def next_job(self, on_done: Callable[[str, int], None]) -> ThreadJob | None:
        table = self.table
        if self.drafts or self._has_compaction() or len(table.buffer.ids) == len(table.unlinked):
            return None
        if self.postponements < POSTPONEMENTS_MAX and any(graph.waiting_count for graph in table.graphs):
            self.postponements += 1
            return None
        self.postponements = 0
        return Insertion(table, self.ef_construction, self.budget.spare_bytes(), on_done)

    def needs_compaction(self) -> bool:
        if self.drafts:
            return not self.awaits_vectors
        return self.compaction is not None or any(map(compaction.is_due, self.table.graphs))

    def adopt_drafts(self) -> Work[None]:
        """Complete the stored graphs ahead of the builder, unless they await their vectors."""
        while self.drafts and self.compact(1):
            yield

    def compact(self, steps: int) -> bool:
        if not self._has_compaction():
            return False
        assert self.compaction is not None
        try:
            for _ in range(steps):
                next(self.compaction)
        except StopIteration, MemoryError:  # every step leaves a valid graph
            self.compaction = None
        return True

    def _has_compaction(self) -> bool:
        """Start a compaction if one is due and possible."""
        self.compaction = self.compaction or self._next_compaction()
        return self.compaction is not None

    def _next_compaction(self) -> Work[None] | None:
        """Choose the next draft, or else the due graph with the most masked rows and no running job."""
        if self.drafts:
            return None if self.awaits_vectors else _adopt_last(self.drafts)
        for graph in sorted(filter(compaction.is_due, self.table.graphs), key=lambda one: -len(one.masked)):
            if graph.job is not None:
                graph.job.is_interrupted |= graph.masked_share() > OVERDUE_SHARE
            elif (work := compaction.start(self.table, graph, self.budget)) is not None:
                return work
        return None


def _adopt_last(drafts: list[Draft]) -> Work[None]:
    try:
        yield from drafts[-1].adopt()
    finally:
        drafts.pop()
