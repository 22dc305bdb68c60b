"""Carries the links of a graph through a snapshot, so that a load need not insert every vector again.

A stored graph has no vectors, and names its nodes by ascending labels instead of rows. It can therefore be
written in steps while the graph changes. After a load, the vectors arrive in the buffer as usual. A node then
takes its vector if the checksum is right, and is masked otherwise. A wrong link can only cost recall, but
faiss follows links unchecked, so every link is validated here.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final, NamedTuple
from zlib import crc32

import numpy as np
from numpy.typing import NDArray

from redoubt.data.vectors.regions import Region
from redoubt.data.vectors.segments import MASKED, NO_LINK, Graph
from redoubt.data.vectors.table import VectorTable
from redoubt.data.work import Work

# Each of these takes about 0.2 ms.
SLOTS_PER_STEP: Final = 4096
BYTES_PER_STEP: Final = 128 << 10
ROWS_PER_STEP: Final = 64
# A graph that has lost more of its vectors is built again.
MASKED_SHARE_MAX: Final = 1 / 4


class Nodes(NamedTuple):
    """Some nodes, as packed 32-bit integers. `links` has labels, in the layout of faiss's link slots."""

    labels: bytes
    vector_ids: bytes
    checksums: bytes
    levels: bytes
    links: bytes


def nodes_of(table: VectorTable, graph: Graph) -> Iterator[Nodes | None]:
    """Yield the nodes of a graph, with None for a pause. The nodes are useless if the graph ends damaged."""
    ids = graph.members.copy()
    count = max(min(BYTES_PER_STEP // table.codec.code_bytes, SLOTS_PER_STEP // graph.m), 1)
    for first in range(0, len(ids), count):
        yield from graph.wait_until_idle()
        if graph.is_damaged:
            return
        yield _nodes(
            table, graph, np.array((ids[first : first + count] & graph.members).to_array(), np.int32)
        )


def _nodes(table: VectorTable, graph: Graph, ids: NDArray[np.int32]) -> Nodes:
    rows, m = np.frombuffer(table.rows, np.int32)[ids], graph.m
    levels = graph.level_loan.view()[rows]
    groups = np.repeat(graph.offsets()[rows] // m, levels + 1) + _ranks(levels + 1)
    slots = graph.link_loan.view().reshape(-1, m)[groups]
    links = np.where(slots == NO_LINK, NO_LINK, np.frombuffer(graph.ids, np.int32)[slots])
    checksums = np.fromiter(map(crc32, graph.codes[rows]), np.uint32, len(rows))
    return Nodes(ids.tobytes(), ids.tobytes(), checksums.tobytes(), levels.tobytes(), links.tobytes())


class Draft:
    """A stored graph that waits for its vectors."""

    def __init__(self, table: VectorTable) -> None:
        self.table = table
        self.graph = Graph(table.codec)
        self.count = 0
        self._columns = [Region() for _ in Nodes._fields]

    def size_bytes(self) -> int:
        return sum([column.size for column in self._columns])

    def add(self, nodes: Nodes) -> None:
        """Append nodes. Raise ValueError if they are not consistent."""
        labels, vector_ids, checksums, levels, links = (np.frombuffer(part, np.int32) for part in nodes)
        previous = self._view(0)[-1] if self.count else NO_LINK
        if not (
            len(labels) == len(vector_ids) == len(checksums) == len(levels)
            and (np.diff(labels.astype(np.int64), prepend=previous) > 0).all()
            and (vector_ids >= 0).all()
            and ((levels > 0) & (levels <= self.graph.hnsw.assign_probas.size())).all()
            and len(links) == (levels.sum() + len(levels)) * self.graph.m
        ):
            raise ValueError("the nodes of a graph are not consistent")
        for column, part in zip(self._columns, nodes, strict=True):
            end = column.size
            column.resize(end + len(part))
            column.memory[end : end + len(part)] = part
        self.count += len(labels)

    def nodes(self) -> Iterator[Nodes]:
        """Yield the nodes again. Stop before `adopt` begins."""
        count, end = max(4 * SLOTS_PER_STEP // self.graph.m, 1), 0
        for first in range(0, self.count, count):
            part = slice(first, first + count)
            start, end = end, end + int((self._view(3)[part] + 1).sum()) * self.graph.m
            columns = [self._view(number)[part].tobytes() for number in range(4)]
            yield Nodes._make([*columns, self._view(4)[start:end].tobytes()])

    def adopt(self) -> Work[None]:
        """Move the vectors from the buffer into the graph. No insertion or compaction may run meanwhile.

        The graph counts as damaged until the end. Searches therefore use brute force, and a failure dissolves
        the graph.
        """
        graph = self.graph
        graph.is_damaged = True
        step = max(min(BYTES_PER_STEP // graph.codec.code_bytes, ROWS_PER_STEP), 1)
        for first in range(0, self.count, step):
            self._take_vectors(first, min(first + step, self.count))
            yield
        offsets = Region(8 * self.count + 8)
        offsets.view(np.int64)[0] = 0
        step = max(SLOTS_PER_STEP // (2 * graph.m), 1)
        for first in range(0, self.count, step):
            self._resolve_links(slice(first, first + step), offsets)
            yield
        if graph.members and graph.masked_share() <= MASKED_SHARE_MAX:
            self._commit(offsets)
        self.table.drop_empty_graphs()

    def _take_vectors(self, first: int, past: int) -> None:
        table, graph, buffer = self.table, self.graph, self.table.buffer
        size = graph.codec.code_bytes
        graph.code_loan.truncate(past * size)
        if graph not in table.graphs:
            table.graphs = [*table.graphs, graph]
        graph.ids.extend([MASKED] * (past - first))
        codes, checksums = graph.code_loan.region.memory, self._view(2)[first:past].view(np.uint32).tolist()
        for row, vector_id in enumerate(self._view(1)[first:past].tolist(), first):
            start = table.rows[vector_id] * size if vector_id in buffer.members else -1
            if (
                start >= 0
                and crc32(code := buffer.data.memory[start : start + size]) == checksums[row - first]
            ):
                table.move(vector_id, graph, row)
            else:
                # Searches pass through a masked row, and zeros would be near to all other vectors.
                code = codes[(row - 1) * size : row * size] if row else buffer.data.memory[:size]
                graph.masked.add(row)
            codes[row * size : (row + 1) * size] = code.ljust(size, b"\0")

    def _resolve_links(self, rows: slice, offsets: Region) -> None:
        """Replace labels with rows, and drop each link to a node that is not in the link's layer."""
        labels, levels, m = self._view(0), self._view(3), self.graph.m
        group_counts = levels[rows] + 1  # layer 0 has two groups of m slots
        start = offsets.view(np.int64)[rows.start]
        ends = offsets.view(np.int64)[1:][rows] = start + group_counts.cumsum() * m
        links = self._view(4)[start : ends[-1]]
        ranks = _ranks(group_counts)
        targets = labels.searchsorted(links).clip(max=self.count - 1)
        is_valid = (labels[targets] == links) & (levels[targets] > np.repeat((ranks - 1).clip(0), m))
        # NO_LINK ends the list of a layer, so the valid links must come first.
        lists = np.repeat((ranks != 1).cumsum(), m)
        links[:] = np.where(is_valid, targets, NO_LINK)[(2 * lists + ~is_valid).argsort(kind="stable")]

    def _commit(self, offsets: Region) -> None:
        graph = self.graph
        graph.hnsw.entry_point = entry = int(self._view(3).argmax())
        graph.hnsw.max_level = int(self._view(3)[entry]) - 1
        graph.level_loan.exchange(self._columns[3])
        graph.link_loan.exchange(self._columns[4])
        graph.offset_loan.exchange(offsets)
        graph.index.ntotal = graph.storage.ntotal = self.count
        graph.measure()
        graph.is_damaged = False

    def _view(self, column: int) -> NDArray[Any]:
        return self._columns[column].view(np.int32)


def _ranks(counts: NDArray[Any]) -> NDArray[Any]:
    """Return 0, 1, ... up to each count."""
    ranks: NDArray[Any] = np.arange(counts.sum()) - np.repeat(counts.cumsum() - counts, counts)
    return ranks
