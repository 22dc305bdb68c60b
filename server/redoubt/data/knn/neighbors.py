"""Finds the nearest vectors of a table, through its graphs and by brute force.

A graph search ignores filters and masks, and is repeated with a wider beam until enough results pass them.
Brute force covers the buffer, and takes over from a graph whenever it is cheaper. A search therefore never
returns too few results. Progress is tracked by ID, because vectors move between segments during pauses.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from typing import Final

import numpy as np
from numpy.typing import NDArray
from pyroaring import BitMap

from redoubt.data.knn.builder import Budget
from redoubt.data.knn.codecs import Distances, Operand
from redoubt.data.knn.hnsw_graph import MASKED, Graph
from redoubt.data.knn.table import VectorTable
from redoubt.data.work import Work

type Neighbors = tuple[list[int], list[float]]  # IDs and distances, nearest first

# One brute-force step compares about this many bytes of codes, and each row counts a little extra.
STEP_BYTES: Final = 768 << 10
ROW_OVERHEAD_BYTES: Final = 128
# Brute force compares this many vectors in the time that a graph search needs per unit of beam width.
ROWS_PER_EF: Final = 24
# A graph search cannot pause. With a wider beam, it would block the event loop for many milliseconds.
EF_MAX: Final = 1024
# The first beam width of a range search, and the factor by which each retry widens a beam.
RANGE_EF: Final = 32
WIDENING: Final = 4
# One result as Python objects, including the dictionary entry that the caller makes in the same step.
RESULT_BYTES: Final = 200


class Search:
    """One search for the nearest `count` vectors whose distance is at most `radius`."""

    __slots__ = ("budget", "count", "query", "radius", "table")

    def __init__(
        self, table: VectorTable, budget: Budget, query: Operand, count: int, radius: float = math.inf
    ) -> None:
        self.budget = budget
        self.table = table
        self.query = query
        self.count = count
        self.radius = radius

    def run(self, allowed: BitMap | None, ef: int, epsilon: float = 0.0) -> Work[Neighbors]:
        """Search all segments. A range search explores a graph up to `1 + epsilon` times the radius."""
        table = self.table
        remaining = table.members.copy() if allowed is None else table.members & allowed
        parts: list[Neighbors] = []
        for graph in table.graphs:
            if parts:
                yield
            found = yield from self._search_graph(graph, remaining, ef, epsilon)
            if found is not None:
                parts.append(found)
                remaining -= graph.members
        if remaining or not parts:
            parts.append((yield from self._scan(remaining)))
        if len(parts) == 1:
            return parts[0]
        ids = [np.array(part[0], np.uint32) for part in parts]
        return self._as_lists(*self._best(ids, [np.array(part[1], np.float32) for part in parts]))

    def _search_graph(self, graph: Graph, wanted: BitMap, ef: int, epsilon: float) -> Work[Neighbors | None]:
        """Return the results among the graph's members, or None if brute force should find them."""
        candidates = graph.members.intersection_cardinality(wanted)
        if not candidates or (graph.codec.is_cosine and not np.count_nonzero(self.query)):
            return None
        count, radius = self.count, self.radius
        width = count if radius == math.inf else RANGE_EF
        if candidates < len(graph.ids):
            width = math.ceil((width + 2 * math.sqrt(width)) * len(graph.ids) / candidates)
        while (ef := max(ef, width)) <= EF_MAX and ef * ROWS_PER_EF < candidates:
            if graph.job is not None:
                yield from graph.wait_until_idle()
            if graph.is_damaged:
                break
            ids, distances = graph.search(self.query, width, ef)
            is_past_radius = bool(ids) and distances[-1] > radius + abs(radius) * epsilon
            if MASKED in ids or not graph.members <= wanted:
                kept = [rank for rank, found in enumerate(ids) if found != MASKED and found in wanted]
                ids, distances = [ids[rank] for rank in kept], [distances[rank] for rank in kept]
            if is_past_radius or len(ids) >= count:
                end = min(count, bisect_right(distances, radius))
                return ids[:end], distances[:end]
            width *= WIDENING
            yield
        return None

    def _scan(self, wanted: BitMap) -> Work[Neighbors]:
        codec = self.table.codec
        step = max(1, STEP_BYTES // (codec.code_bytes + ROW_OVERHEAD_BYTES))
        ids: list[NDArray[np.uint32]] = []
        distances: list[Distances] = []
        limit, held = self.radius, 0
        for start in range(0, len(wanted), step):
            if start:
                yield
            chunk = wanted if len(wanted) <= step else wanted[start : start + step]
            for segment, found, rows in self.table.locate(chunk):
                measured = codec.compare(self.query, segment.codes, rows)
                near = measured <= np.float64(limit) if limit < math.inf else slice(None)
                ids.append(found[near])
                distances.append(measured[near])
                held += len(ids[-1])
            if held > 2 * self.count and start + step < len(wanted):
                best_ids, best_distances = self._best(ids, distances)
                ids, distances, held = [best_ids], [best_distances], self.count
                limit = min(limit, best_distances.item(-1))
        return self._as_lists(*self._best(ids, distances)) if ids else ([], [])

    def _best(
        self, id_parts: list[NDArray[np.uint32]], distance_parts: list[Distances]
    ) -> tuple[NDArray[np.uint32], Distances]:
        """Return the nearest results in order. The lower ID wins a tie."""
        ids, distances = np.concatenate(id_parts), np.concatenate(distance_parts)
        distances = np.fmin(distances, np.inf)  # an overflow can produce NaN, which has no order
        if len(ids) > WIDENING * self.count:
            near = distances <= np.partition(distances, self.count - 1)[self.count - 1]
            ids, distances = ids[near], distances[near]
        order = np.lexsort((ids, distances))[: self.count]
        return ids[order], distances[order]

    def _as_lists(self, ids: NDArray[np.uint32], distances: Distances) -> Neighbors:
        self.budget.require(RESULT_BYTES * len(ids), "the query")
        return ids.tolist(), distances.tolist()
