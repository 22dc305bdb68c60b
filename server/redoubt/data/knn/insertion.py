"""Moves a batch of vectors from the buffer into a graph.

The event loop copies the batch, the worker thread links it, and the event loop commits the result. Until the
commit, the new rows are masked and searches find the vectors in their old place.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyroaring import BitMap

from redoubt.data.knn.codecs import faiss
from redoubt.data.knn.hnsw_graph import MASKED, Graph
from redoubt.data.knn.table import VectorTable
from redoubt.interfaces import ThreadJob

# The commit of a batch occupies the event loop for about 0.2 ms.
BATCH_VECTORS: Final = 96
# A batch exists three times until its commit: in the buffer, in the job and in the graph.
BATCH_BYTES_MAX: Final = 1 << 20
# A query waits for the current call of faiss, which takes about 1 ms per vector. After each call, the worker
# thread waits up to 5 ms for the GIL. Calls therefore start small, and grow while no query interrupts them.
CALL_VECTORS_MIN: Final = 2
CALL_VECTORS_MAX: Final = 6
# A wider beam does not improve a graph, and would make queries wait long for one call.
EF_CONSTRUCTION_MAX: Final = 4096


class Insertion(ThreadJob):
    """One batch."""

    def __init__(
        self, table: VectorTable, ef: int, spare_bytes: int, on_done: Callable[[str, int], None]
    ) -> None:
        super().__init__()
        self.table = table
        self.ef = min(max(ef, 1), EF_CONSTRUCTION_MAX)
        self.on_done = on_done
        batch = _next_batch(table)
        ((_, ids, rows),) = table.locate(batch)
        self.ids: list[int] = ids.tolist()
        self.codes = table.buffer.codes.take(rows, 0)
        with_room = (graph for graph in table.graphs if graph.has_room(spare_bytes))
        self.graph = next(with_room, None) or Graph(table.codec)
        self.graph.reserve(len(batch))  # the last allocation that can fail
        if self.graph not in table.graphs:
            table.graphs = [*table.graphs, self.graph]
        table.moving = batch
        self.first_row = len(self.graph.ids)
        self.inserted_ids: list[int] = []
        self.rejected_ids: list[int] = []
        self.graph.ids.extend([MASKED] * len(self.ids))
        self.graph.job = self

    def run(self) -> None:
        faiss.omp_set_num_threads(1)  # each thread has its own setting
        graph = self.graph
        graph.hnsw.efConstruction = self.ef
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
                graph.masked.add(row)
        for vector_id in table.moving & BitMap(self.rejected_ids):
            table.keep_unlinked(vector_id)
        graph.job = None
        graph.reserve(0)
        table.moving = BitMap()
        table.drop_empty_graphs()
        self.on_done(error, now_ms)


def _next_batch(table: VectorTable) -> BitMap:
    count = min(max(BATCH_BYTES_MAX // table.codec.code_bytes, 1), BATCH_VECTORS)
    if table.unlinked:
        return (table.buffer.members - table.unlinked)[:count]
    return BitMap(table.buffer.ids[-count:])
