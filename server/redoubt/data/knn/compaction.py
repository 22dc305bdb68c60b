"""Frees the masked rows of a graph on the event loop, in steps and without a second copy of any vector.

A compaction takes some masked rows out of the links, fills those rows with the last rows, and cuts the graph
short. It copies only the links, and searches use the graph throughout. If that copy does not fit, or little
of the graph is left, the graph is dissolved instead: its vectors return to the buffer, last row first.

No insertion may run meanwhile. Rows can be masked between any two steps.
"""

from __future__ import annotations

from typing import Any, Final

import numpy as np
from numpy.typing import NDArray
from pyroaring import BitMap

from redoubt.data.knn.builder import Budget
from redoubt.data.knn.hnsw_graph import MASKED, NO_LINK, Graph
from redoubt.data.knn.regions import Region
from redoubt.data.knn.repair import bypass
from redoubt.data.knn.table import VectorTable
from redoubt.data.work import Work

# The shares of masked rows at which a graph is compacted, is dissolved if memory is short, and is dissolved.
COMPACTED_SHARE: Final = 1 / 64
URGENT_SHARE: Final = 1 / 8
DISSOLVED_SHARE: Final = 3 / 4
# One compaction frees at most this share of the rows, so that a removed node has neighbors that stay.
FREED_SHARE_MAX: Final = 1 / 16
FREED_ROWS_MAX: Final = 8192
# A row can have any number of incoming links. Beyond this multiple of its own slots, they are only dropped.
INCOMING_FACTOR: Final = 2
# Each of these takes about 0.2 ms.
SLOTS_PER_STEP: Final = 32768
BYTES_PER_STEP: Final = 512 << 10
ROWS_PER_STEP: Final = 128
# Any budget has room for links of this size.
UNCHECKED_LINK_BYTES: Final = 256 << 10


def is_due(graph: Graph) -> bool:
    """Return whether a graph has enough to free."""
    return graph.is_damaged or graph.masked_share() > COMPACTED_SHARE


def start(table: VectorTable, graph: Graph, budget: Budget) -> Work[None] | None:
    """Return the work that frees rows of an idle graph, or None if the work must wait for memory."""
    share, available = graph.masked_share(), budget.available_bytes()
    fits = graph.link_bytes <= max(available, UNCHECKED_LINK_BYTES)
    is_urgent = share > URGENT_SHARE and not (fits and share * graph.allocated_bytes() <= available)
    if graph.is_damaged or share > DISSOLVED_SHARE or is_urgent:
        return _dissolve(table, graph)
    return _Compaction(table, graph).run(budget) if fits else None


def _dissolve(table: VectorTable, graph: Graph) -> Work[None]:
    graph.is_damaged = True
    for loan in (graph.link_loan, graph.offset_loan, graph.level_loan):
        yield from _release(loan.exchange(Region()))
    graph.link_bytes = 0
    while graph.ids:
        for _ in range(min(len(graph.ids), _rows_per_step(graph))):
            if graph.ids[-1] != MASKED:
                table.move_to_buffer(graph.ids[-1])
            graph.ids.pop()
            graph.masked.discard(len(graph.ids))
        graph.code_loan.truncate(len(graph.ids) * graph.codec.code_bytes)
        yield


def _release(region: Region) -> Work[None]:
    while region.size:
        region.resize(max(region.size - BYTES_PER_STEP, 0))
        yield


def _rows_per_step(graph: Graph) -> int:
    return min(max(BYTES_PER_STEP // graph.codec.code_bytes, 1), ROWS_PER_STEP)


class _Compaction:
    """One compaction. The rows `moved` from the end of the graph fill the `holes`, in the same order."""

    def __init__(self, table: VectorTable, graph: Graph) -> None:
        self.table = table
        self.graph = graph
        old_count = len(graph.ids)
        self.freed = graph.masked[: min(int(old_count * FREED_SHARE_MAX) + 1, FREED_ROWS_MAX)]
        self.count = old_count - len(self.freed)
        self.removed = np.array(self.freed.to_array(), np.int64)
        self.is_removed = np.zeros(old_count + 1, np.bool_)  # the last entry is for NO_LINK
        self.is_removed[self.removed] = self.is_removed[NO_LINK] = True
        self.holes = self.removed[self.removed < self.count]
        self.moved = self.count + np.flatnonzero(~self.is_removed[self.count :])
        self.rows_per_step = max(SLOTS_PER_STEP // (2 * graph.m), 1)

    def run(self, budget: Budget) -> Work[None]:
        graph, reserved = self.graph, self.graph.link_bytes
        budget.reserve(reserved)
        try:
            yield from self._repair()
            regions = [
                Region(4 * self.count),
                Region(8 * self.count + 8),
                Region(graph.link_loan.region.size),
            ]
            yield from self._copy_links(*regions)
        finally:
            budget.reserve(-reserved)
        for first in range(0, len(self.holes), _rows_per_step(graph)):
            part = slice(first, first + _rows_per_step(graph))
            graph.codes[self.holes[part]] = graph.codes[self.moved[part]]
            yield
        regions = self._commit(*regions)
        kept = self.count * graph.codec.code_bytes
        while (size := graph.code_loan.region.size) > kept:
            graph.code_loan.truncate(max(size - _rows_per_step(graph) * graph.codec.code_bytes, kept))
            yield
        for region in regions:
            yield from _release(region)

    def _repair(self) -> Work[None]:
        graph, removed = self.graph, self.removed
        room = INCOMING_FACTOR * (graph.offsets()[removed + 1] - graph.offsets()[removed])
        starts, counts = room.cumsum() - room, np.zeros_like(room)
        incoming = Region(4 * int(room.sum()))  # for each removed row, the slots that point to the row
        for first in range(0, int(graph.offsets()[-1]), SLOTS_PER_STEP):
            slots, owners = self._incoming_slots(first)
            ranks = counts[owners] + np.arange(len(owners)) - owners.searchsorted(owners)
            fits = ranks < room[owners]
            incoming.view(np.int32)[(starts[owners] + ranks)[fits]] = slots[fits]
            np.add.at(counts, owners[fits], 1)
            yield
        for row, first, count in zip(removed.tolist(), starts.tolist(), counts.tolist(), strict=True):
            bypass(
                graph, row, incoming.view(np.int32)[first : first + count].astype(np.int64), self.is_removed
            )
            yield

    def _incoming_slots(self, first: int) -> tuple[NDArray[Any], NDArray[Any]]:
        """Return one step's links from kept to removed rows, and their ascending places in `removed`."""
        links = self.graph.link_loan.view()
        part = links[first : first + SLOTS_PER_STEP]
        slots = first + np.flatnonzero(self.is_removed.take(part) & (part != NO_LINK))
        slots = slots[~self.is_removed[self.graph.offsets().searchsorted(slots, "right") - 1]]
        slots = slots[links[slots].argsort(kind="stable")]
        return slots, self.removed.searchsorted(links[slots])

    def _copy_links(self, levels: Region, offsets: Region, links: Region) -> Work[None]:
        """Write the arrays of faiss for the new row numbers."""
        graph, end = self.graph, 0
        offsets.view(np.int64)[0] = 0
        for first in range(0, self.count, self.rows_per_step // 2 + 1):
            past = min(first + self.rows_per_step // 2 + 1, self.count)
            rows = np.arange(first, past)
            filled = slice(*self.holes.searchsorted([first, past]))
            rows[self.holes[filled] - first] = self.moved[filled]
            levels.view(np.int32)[first:past] = graph.level_loan.view()[rows]
            sizes = graph.offsets()[rows + 1] - graph.offsets()[rows]
            offsets.view(np.int64)[first + 1 : past + 1] = end + sizes.cumsum()
            copied = self._links_of(rows, sizes)
            links.view(np.int32)[end : end + len(copied)] = copied
            end += len(copied)
            yield
        links.resize(4 * end)

    def _links_of(self, rows: NDArray[Any], sizes: NDArray[Any]) -> NDArray[Any]:
        """Return the slots of some rows with the new row numbers, and without links to removed rows."""
        graph, m = self.graph, self.graph.m
        starts = sizes.cumsum() - sizes
        groups = np.arange(sizes.sum() // m) + np.repeat((graph.offsets()[rows] - starts) // m, sizes // m)
        links: NDArray[Any] = graph.link_loan.view().reshape(-1, m).take(groups, 0).ravel()
        for slot in np.flatnonzero(self.is_removed.take(links) & (links != NO_LINK))[::-1].tolist():
            # NO_LINK ends the list of a layer, so the later links must move up.
            start = int(starts[starts.searchsorted(slot, "right") - 1])
            end = start + m * max((slot - start) // m + 1, 2)
            links[slot : end - 1], links[end - 1] = links[slot + 1 : end], NO_LINK
        renumbered = np.flatnonzero(links >= self.count)
        links[renumbered] = self.holes[self.moved.searchsorted(links[renumbered])]
        return links

    def _commit(self, levels: Region, offsets: Region, links: Region) -> list[Region]:
        """Switch to the new row numbers in one step, and return the regions of the old links."""
        graph, ids = self.graph, np.frombuffer(self.graph.ids, np.int32)
        moved_ids = ids[self.holes] = ids[self.moved]
        is_live = moved_ids != MASKED
        np.frombuffer(self.table.rows, np.int32)[moved_ids[is_live]] = self.holes[is_live]
        del ids, graph.ids[self.count :]
        graph.masked = (graph.masked - self.freed) | BitMap(self.holes[~is_live].tolist())
        graph.masked.remove_range(self.count, len(self.is_removed))
        old = [graph.level_loan.exchange(levels), graph.offset_loan.exchange(offsets)]
        old.append(graph.link_loan.exchange(links))
        entry = graph.hnsw.entry_point
        if self.is_removed[entry] or entry >= self.count:
            graph.hnsw.entry_point = entry = int(graph.level_loan.view().argmax())
            graph.hnsw.max_level = int(graph.level_loan.view()[entry]) - 1
        graph.index.ntotal = graph.storage.ntotal = self.count
        graph.measure()
        return old
