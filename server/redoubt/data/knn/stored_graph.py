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
from pyroaring import BitMap

from redoubt.data.knn.codecs import Codes
from redoubt.data.knn.hnsw_graph import MASKED, NO_LINK, Graph
from redoubt.data.knn.regions import Region
from redoubt.data.knn.table import VectorTable
from redoubt.data.work import Work

# Each of these takes about 0.2 ms.
SLOTS_PER_STEP: Final = 4096
BYTES_PER_STEP: Final = 128 << 10
ROWS_PER_STEP: Final = 256
# A graph that has lost more of its vectors is built again.
MASKED_SHARE_MAX: Final = 1 / 4
# The columns of a draft, in the order of `Nodes`.
_LABELS, _VECTOR_IDS, _CHECKSUMS, _LEVELS, _LINKS = range(5)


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


def checksums_of(codes: Codes) -> NDArray[np.uint32]:
    """Return the numbers by which nodes recognize their vectors."""
    return np.fromiter(map(crc32, codes), np.uint32, len(codes))


def _nodes(table: VectorTable, graph: Graph, ids: NDArray[np.int32]) -> Nodes:
    rows, m = np.frombuffer(table.rows, np.int32)[ids], graph.m
    levels = graph.level_loan.view()[rows]
    groups = np.repeat(graph.offsets()[rows] // m, levels + 1) + ranks_in(levels + 1)
    slots = graph.link_loan.view().reshape(-1, m)[groups]
    links = np.where(slots == NO_LINK, NO_LINK, np.frombuffer(graph.ids, np.int32)[slots])
    checksums = checksums_of(graph.codes[rows])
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
        previous = self._view(_LABELS)[-1] if self.count else NO_LINK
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
            start, end = end, end + int((self._view(_LEVELS)[part] + 1).sum()) * self.graph.m
            columns = [self._view(number)[part].tobytes() for number in range(_LINKS)]
            yield Nodes._make([*columns, self._view(_LINKS)[start:end].tobytes()])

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
        """Append these rows to the graph. Mask each row whose vector is missing or has changed."""
        table, graph = self.table, self.graph
        graph.code_loan.truncate(past * graph.codec.code_bytes)
        if graph not in table.graphs:
            table.graphs = [*table.graphs, graph]
        graph.ids.extend([MASKED] * (past - first))
        graph.masked.add_range(first, past)
        rows, codes = self._intact_rows(first, past)
        if len(rows) < past - first:
            graph.codes[first:] = codes[0] if len(rows) else self._any_code(first)
        graph.codes[rows] = codes
        table.move_all(self._view(_VECTOR_IDS)[rows], graph, rows)
        graph.masked -= BitMap(rows.tolist())

    def _intact_rows(self, first: int, past: int) -> tuple[NDArray[Any], Codes]:
        """Return the rows whose vectors are in the buffer with the stored checksum, and their codes."""
        buffer, ids = self.table.buffer, self._view(_VECTOR_IDS)
        # If several nodes name the same vector, only one of them gets the vector.
        row_by_id = {
            one: row for row, one in enumerate(ids[first:past].tolist(), first) if one in buffer.members
        }
        rows = np.fromiter(row_by_id.values(), np.intp)
        codes = buffer.codes[np.frombuffer(self.table.rows, np.int32)[ids[rows]]]
        is_intact = checksums_of(codes) == self._view(_CHECKSUMS)[rows].view(np.uint32)
        return rows[is_intact], codes[is_intact]

    def _any_code(self, row_count: int) -> Codes | int:
        """Return a code for masked rows. Searches pass through them, and zeros would be near all others."""
        codes = self.graph.codes[:row_count] if row_count else self.table.buffer.codes
        return codes[-1:] if len(codes) else 0

    def _resolve_links(self, rows: slice, offsets: Region) -> None:
        """Replace labels with rows, and drop each link to a node that is not in the link's layer."""
        labels, levels, m = self._view(_LABELS), self._view(_LEVELS), self.graph.m
        group_counts = levels[rows] + 1  # layer 0 has two groups of m slots
        start = offsets.view(np.int64)[rows.start]
        ends = offsets.view(np.int64)[1:][rows] = start + group_counts.cumsum() * m
        links = self._view(_LINKS)[start : ends[-1]]
        ranks = ranks_in(group_counts)
        has_gaps = labels[-1] - labels[0] >= self.count
        targets = (labels.searchsorted(links) if has_gaps else links - labels[0]).clip(0, self.count - 1)
        is_valid = (labels[targets] == links) & (levels[targets] > np.repeat((ranks - 1).clip(0), m))
        # NO_LINK ends the list of a layer, so the valid links must come first.
        lists = np.repeat((ranks != 1).cumsum(), m)
        links[:] = np.where(is_valid, targets, NO_LINK)[(2 * lists + ~is_valid).argsort(kind="stable")]

    def _commit(self, offsets: Region) -> None:
        """Lend the validated links to faiss, which makes the graph searchable."""
        graph = self.graph
        graph.hnsw.entry_point = entry = int(self._view(_LEVELS).argmax())
        graph.hnsw.max_level = int(self._view(_LEVELS)[entry]) - 1
        graph.level_loan.exchange(self._columns[_LEVELS])
        graph.link_loan.exchange(self._columns[_LINKS])
        graph.offset_loan.exchange(offsets)
        graph.index.ntotal = graph.storage.ntotal = self.count
        graph.measure()
        graph.is_damaged = False

    def _view(self, column: int) -> NDArray[Any]:
        return self._columns[column].view(np.int32)


def ranks_in(counts: NDArray[Any]) -> NDArray[Any]:
    """Return 0, 1, ... up to each count."""
    ranks: NDArray[Any] = np.arange(counts.sum()) - np.repeat(counts.cumsum() - counts, counts)
    return ranks
