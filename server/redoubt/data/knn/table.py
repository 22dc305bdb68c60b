"""The vectors of one store by ID, spread over a buffer and any number of graphs.

Each vector is in exactly one of these segments. IDs are small integers that the caller assigns and reuses.
`store` adds the searches, and `insertion` moves vectors into graphs.
"""

from __future__ import annotations

import sys
from array import array
from collections.abc import Iterator
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray
from pyroaring import BitMap

from redoubt.data.knn.codecs import Codec, Codes
from redoubt.data.knn.flat_buffer import Buffer
from redoubt.data.knn.hnsw_graph import Graph

# The objects of an empty store.
STORE_BYTES: Final = 768


class VectorTable:
    """Finds, adds and removes codes."""

    __slots__ = ("buffer", "codec", "graphs", "members", "moving", "rows", "unlinked")

    def __init__(self, codec: Codec) -> None:
        self.codec = codec
        self.members = BitMap()
        self.rows = array("i")  # by ID: the row in the vector's segment
        self.buffer = Buffer(codec.code_bytes)
        self.graphs: list[Graph] = []
        # The vectors that the worker thread is inserting, unless they have changed since it began.
        self.moving = BitMap()
        # The vectors that stay in the buffer, because a graph did not accept them.
        self.unlinked = BitMap()

    def put(self, vector_id: int, code: bytes) -> None:
        """Add or replace a code. If the buffer cannot grow, the old code remains."""
        exists = vector_id in self.members
        if exists and self.code_of(vector_id).tobytes() == code:
            return
        self.moving.discard(vector_id)
        self.unlinked.discard(vector_id)
        if vector_id in self.buffer.members:
            self.buffer.codes[self.rows[vector_id]] = np.frombuffer(code, np.uint8)
            return
        self._reserve(vector_id)
        row = self.buffer.append(vector_id, code)
        if exists:
            self._vacate(vector_id)
        self.rows[vector_id] = row
        self.members.add(vector_id)

    def extend(self, ids: list[int], codes: Codes) -> None:
        """Add the codes of distinct new IDs."""
        self._reserve(max(ids))
        first = self.buffer.extend(ids, codes)
        np.frombuffer(self.rows, np.int32)[ids] = np.arange(first, first + len(ids))
        self.members.update(ids)

    def remove(self, vector_id: int) -> None:
        self._vacate(vector_id)
        self.members.remove(vector_id)
        self.unlinked.discard(vector_id)
        self.moving.discard(vector_id)

    def move(self, vector_id: int, graph: Graph, row: int) -> None:
        """Replace a vector with its copy in a graph."""
        self._vacate(vector_id)
        self.rows[vector_id] = row
        graph.ids[row] = vector_id
        graph.members.add(vector_id)

    def move_all(self, ids: NDArray[Any], graph: Graph, rows: NDArray[Any]) -> None:
        """Replace distinct vectors of the buffer with their copies in a graph."""
        rows_by_id = np.frombuffer(self.rows, np.int32)
        moved_ids, gaps = self.buffer.remove_all(rows_by_id[ids])
        rows_by_id[moved_ids], rows_by_id[ids] = gaps, rows
        np.frombuffer(graph.ids, np.int32)[rows] = ids
        graph.members.update(ids.tolist())

    def keep_unlinked(self, vector_id: int) -> None:
        """Keep a vector in the buffer until the vector changes."""
        self.unlinked.add(vector_id)

    def move_to_buffer(self, vector_id: int) -> None:
        """Take a vector out of its graph."""
        row = self.buffer.append(vector_id, self.code_of(vector_id).tobytes())
        self._vacate(vector_id)
        self.rows[vector_id] = row

    def segment_of(self, vector_id: int) -> Buffer | Graph:
        for graph in self.graphs:
            if vector_id in graph.members:
                return graph
        return self.buffer

    def code_of(self, vector_id: int) -> Codes:
        """Return a copy of a member's code, as a matrix with one row."""
        row = self.rows[vector_id]
        return self.segment_of(vector_id).codes[row : row + 1].copy()

    def locate(self, ids: BitMap) -> Iterator[tuple[Buffer | Graph, NDArray[np.uint32], NDArray[np.int64]]]:
        """Yield each segment that holds some of the vectors, with their IDs and rows."""
        segments: list[Buffer | Graph] = [self.buffer, *self.graphs]
        for segment in segments:
            if present := ids & segment.members:
                found = np.frombuffer(present.to_array(), np.uint32)
                yield segment, found, np.frombuffer(self.rows, np.int32).take(found).astype(np.int64)

    def drop_empty_graphs(self) -> None:
        self.graphs = [graph for graph in self.graphs if graph.members or graph.job is not None]

    def size_bytes(self) -> int:
        size = STORE_BYTES + sys.getsizeof(self.rows) + self.buffer.size_bytes()
        size += len(self.rows) // 4  # each ID is in two bitmaps
        for graph in self.graphs:
            size += graph.size_bytes()
        return size

    def _reserve(self, vector_id: int) -> None:
        if vector_id >= len(self.rows):
            self.rows.frombytes(bytes(self.rows.itemsize * (vector_id + 1 - len(self.rows))))

    def _vacate(self, vector_id: int) -> None:
        """Give up a vector's row. The buffer closes the gap, and a graph masks the row."""
        segment, row = self.segment_of(vector_id), self.rows[vector_id]
        if isinstance(segment, Buffer):
            self.rows[segment.remove(row)] = row
            return
        segment.mask(row)
        if not segment.members:
            self.drop_empty_graphs()
