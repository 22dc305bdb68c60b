"""Moves a batch of vectors into a graph: from the buffer, and from graphs that have too many masked rows.

The event loop copies the batch, the worker thread links it, and the event loop commits the result. Until the
commit, the new rows are masked and searches find the vectors in their old place.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import numpy as np
from pyroaring import BitMap

from redoubt.data.vectors.codecs import faiss
from redoubt.data.vectors.segments import MASKED, Graph
from redoubt.data.vectors.table import VectorTable
from redoubt.interfaces import ThreadJob

# The commit of a batch occupies the event loop for about 0.2 ms.
BATCH_VECTORS: Final = 96
# A query waits for the current call of faiss, which takes about 1 ms per vector. After each call, the worker
# thread waits up to 5 ms for the GIL. Calls therefore start small, and grow while no query interrupts them.
CALL_VECTORS_MIN: Final = 2
CALL_VECTORS_MAX: Final = 6
# A wider beam does not improve a graph, and would make queries wait long for one call.
EF_CONSTRUCTION_MAX: Final = 4096


class Insertion(ThreadJob):
    """One batch."""

    def __init__(self, table: VectorTable, ef: int, on_done: Callable[[str, int], None]) -> None:
        super().__init__()
        self.table = table
        self.ef = min(max(ef, 1), EF_CONSTRUCTION_MAX)
        self.on_done = on_done
        table.moving = _next_batch(table)
        located = list(table.locate(table.moving))
        self.ids: list[int] = np.concatenate([ids for _, ids, _ in located]).tolist()
        self.codes = np.concatenate([segment.codes.take(rows, 0) for segment, _, rows in located])
        if not table.graphs or not table.graphs[-1].has_room():
            table.graphs = [*table.graphs, Graph(table.codec)]
        self.graph = table.graphs[-1]
        self.first_row = len(self.graph.ids)
        self.inserted_ids: list[int] = []
        self.rejected_ids: list[int] = []
        self.graph.ids.extend([MASKED] * len(self.ids))
        self.graph.job = self

    def run(self) -> None:
        faiss.omp_set_num_threads(1)  # each thread has its own setting
        graph = self.graph
        graph.hnsw.efConstruction = self.ef
        graph.reserve(len(self.ids))
        start = 0
        # The first call always runs, so that constant queries cannot starve the graph.
        while start < len(self.ids) and not (start and self.is_interrupted):
            end = min(start + min(max(start, CALL_VECTORS_MIN), CALL_VECTORS_MAX), len(self.ids))
            self._insert(range(start, end))
            start = end
        graph.measure()

    def _insert(self, positions: range) -> None:
        graph = self.graph
        accepted = [position for position in positions if graph.accepts(self.codes[position])]
        self.rejected_ids += [self.ids[position] for position in positions if position not in accepted]
        if not accepted:
            return
        # numpy releases the GIL to copy rows, so use a view if possible.
        chosen = accepted if len(accepted) < len(positions) else slice(positions.start, positions.stop)
        row = self.first_row + len(self.inserted_ids)
        graph.insert(graph.codec.operands(self.codes[chosen]))
        self.inserted_ids += [self.ids[position] for position in accepted]
        graph.count_copies(range(row, row + len(accepted)))

    def done(self, error: str, now_ms: int) -> None:
        table, graph = self.table, self.graph
        del graph.ids[self.first_row + len(self.inserted_ids) :]
        for row, vector_id in enumerate(self.inserted_ids, self.first_row):
            if vector_id in table.moving:
                table.move(vector_id, graph, row)
            else:
                graph.masked_count += 1
        for vector_id in table.moving & BitMap(self.rejected_ids):
            table.keep_unlinked(vector_id)
        graph.job = None
        table.moving = BitMap()
        table.drop_empty_graphs()
        self.on_done(error, now_ms)


def _next_batch(table: VectorTable) -> BitMap:
    """Share the batch between a rebuild and new vectors, so that neither starves."""
    retired = next((graph for graph in table.graphs if graph.is_retired()), None)
    batch = BitMap() if retired is None else retired.members[: BATCH_VECTORS // 2]
    if table.unlinked:
        return batch | (table.buffer.members - table.unlinked)[: BATCH_VECTORS - len(batch)]
    return batch | BitMap(table.buffer.ids[len(batch) - BATCH_VECTORS :])
