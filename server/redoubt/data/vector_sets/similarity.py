"""The searches of a vector set: the most similar elements for VSIM, and the neighbors for VLINKS.

Attributes have no index. A filtered search tests the nearest elements first, and widens until enough match.
A search reports only elements that were in the set from its start to its end.
"""

from __future__ import annotations

from bisect import bisect_right
from typing import Final

from pyroaring import BitMap

from redoubt.data.json.nodes import CONTAINER_EXPANSION
from redoubt.data.knn.decoding import Vector
from redoubt.data.knn.hnsw_graph import Graph
from redoubt.data.knn.neighbors import EF_MAX, WIDENING, Neighbors
from redoubt.data.knn.store import EXACT
from redoubt.data.vector_sets.filters import Filter
from redoubt.data.vector_sets.members import UNUSED, Members
from redoubt.data.work import Work, finish

# The defaults of Redis.
COUNT_DEFAULT: Final = 10
EF_DEFAULT: Final = 100
FILTER_EF_PER_RESULT: Final = 100
# One step tests about this many bytes of expressions and attributes.
FILTER_STEP_BYTES: Final = 4096
ELEMENT_OVERHEAD_BYTES: Final = 16


class Similarity:
    """One search. The class attributes are the defaults of its options."""

    count = COUNT_DEFAULT
    ef = EF_DEFAULT
    epsilon = 1.0  # results have a score of at least 1 - epsilon
    filter: Filter | None = None
    filter_ef = 0

    def __init__(self, members: Members, query: Vector) -> None:
        self.members = members
        self.query = query
        self.last_serial = members.last_serial
        self.initial_count = len(members.store)

    def run(self) -> Work[Neighbors]:
        members = self.members
        if self.filter is None:
            ids, distances = yield from members.store.nearest(self.query, self.count, None, self.ef)
        else:
            ids, distances = yield from self._filtered(self.filter)
        if self.epsilon < 1:
            end = bisect_right(distances, 2 * self.epsilon)
            del ids[end:], distances[end:]
        if members.last_serial == self.last_serial and len(members.store) == self.initial_count:
            return ids, distances
        kept = [rank for rank, found in enumerate(ids) if UNUSED < members.serials[found] <= self.last_serial]
        return [ids[rank] for rank in kept], [distances[rank] for rank in kept]

    def _filtered(self, condition: Filter) -> Work[Neighbors]:
        members = self.members
        # In Redis, FILTER-EF counts visited nodes, and each visit tests the node's neighbors.
        effort = (self.filter_ef or FILTER_EF_PER_RESULT * self.count) * members.shape.m
        width_max = (
            self.initial_count if self.ef == EXACT else min(max(effort, self.count), self.initial_count)
        )
        width = max(self.ef, self.count)
        rejected: set[int] = set()
        while True:
            if width > min(EF_MAX, width_max) or not members.store.table.graphs:
                width = width_max  # brute force costs the same for every width
            candidates = yield from members.store.nearest(self.query, width, None, self.ef)
            found = yield from self._matching(condition, candidates, rejected)
            if len(found[0]) == self.count or width == width_max:
                return found
            width *= WIDENING
            yield

    def _matching(self, condition: Filter, candidates: Neighbors, rejected: set[int]) -> Work[Neighbors]:
        ids, distances, work = [], [], 0
        for member_id, distance in zip(*candidates, strict=True):
            attributes = self.members.attributes[member_id]
            if len(attributes) > FILTER_STEP_BYTES:
                self.members.store.budget.require(CONTAINER_EXPANSION * len(attributes), "the query")
            if member_id not in rejected and condition.matches(attributes):
                ids.append(member_id)
                distances.append(distance)
                if len(ids) == self.count:
                    break
            elif len(rejected) < EF_MAX:
                rejected.add(member_id)
            work += ELEMENT_OVERHEAD_BYTES + condition.size_bytes + len(attributes)
            if work > FILTER_STEP_BYTES:
                work = 0
                yield
        return ids, distances


def score(distance: float) -> float:
    """Return 1 for the same direction and 0 for the opposite direction."""
    return min(max(1 - distance / 2, 0.0), 1.0)


def graph_links(members: Members, member_id: int) -> Work[list[list[int]] | None]:
    """Return a member's links by layer, or None if no graph holds the member."""
    table = members.store.table
    graph = table.segment_of(member_id)
    if not isinstance(graph, Graph):
        return None
    yield from graph.wait_until_idle()
    return graph.links(table.rows[member_id]) if member_id in graph.members and not graph.is_damaged else None


def neighbors(members: Members, member_id: int) -> Work[list[dict[bytes, float]]]:
    """Return names and scores by layer, top layer first. Without a graph, return the nearest elements."""
    vector = members.vector(member_id)
    layers = yield from graph_links(members, member_id)
    if layers is None:
        nearest, _ = yield from members.store.nearest(vector, members.shape.m + 1)
        layers = [[other for other in nearest if other != member_id][: members.shape.m]]
    scored = []
    for layer in reversed(layers):
        ids, distances = finish(members.store.nearest(vector, len(layer), BitMap(layer), EXACT))
        scored.append({members.names[one]: score(far) for one, far in zip(ids, distances, strict=True)})
    return scored
