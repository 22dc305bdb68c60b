"""Derives the graph that Redis expects in an RDB file from a set's own graphs.

Redis searches the stored links, and rejects a file unless every link is reciprocal. The links of faiss are
directed, so this module adds their reverse links. Vectors without a graph are linked to their nearest
predecessors within a block. A chain through all elements keeps the result connected. If the links do
not fit in the memory budget, a snapshot has only that chain.
"""

from __future__ import annotations

import logging
from array import array
from collections.abc import Iterable
from typing import Final

import numpy as np
from pyroaring import BitMap

from redoubt.data.knn.store import GRAPH_VECTORS_MIN
from redoubt.data.vector_sets.imported_graph import GRAPH_SHIFT
from redoubt.data.vector_sets.members import Members
from redoubt.data.vector_sets.similarity import graph_links
from redoubt.data.work import Work

log = logging.getLogger("redoubt")

# Redis accepts layers 0 to 16.
LAYERS_MAX: Final = 17
NODES_PER_STEP: Final = 8
# The decoded vectors of one block, unless memory is short.
BLOCK_BYTES_MAX: Final = 16 << 20
# The array of one node's links in layer 0 and its dictionary entry, without the links.
NODE_BYTES: Final = 192
# The links may take this share of the available memory. Smaller links always fit.
BUDGET_SHARE: Final = 1 / 2
UNCHECKED_BYTES: Final = 1 << 20


class ExportedGraph:
    """Reciprocal links between fixed IDs. A change of the set during `build` only makes links less useful."""

    def __init__(self, members: Members, ids: BitMap) -> None:
        self.members = members
        self.ids = ids
        self.m = members.shape.m
        self.layers: list[dict[int, array[int]]] = [{} for _ in range(LAYERS_MAX)]
        self.is_chain = True
        self._graphs: list[tuple[int, BitMap]] = []  # the upper half of the node IDs of each graph's members

    def build(self) -> Work[None]:
        """Derive the links. Without this, the graph is only the chain."""
        yield from self.members.store.adopt_drafts()
        budget = self.members.store.budget
        room = max(int(BUDGET_SHARE * budget.available_bytes()), UNCHECKED_BYTES)
        needed = len(self.ids) * (NODE_BYTES + 8 * min(self.m, len(self.ids)))
        if needed > room:
            log.warning(
                "The graph of a vector set with %d elements does not fit in the memory limit, so the "
                "snapshot has all vectors but no usable graph. Only Redis needs that graph.", len(self.ids),
            )  # fmt: skip
            return
        self.is_chain = False
        vector_bytes = 4 * self.members.shape.dimensions
        block_bytes = min(max(room - needed, UNCHECKED_BYTES), BLOCK_BYTES_MAX)
        block_size = min(block_bytes // vector_bytes + 1, GRAPH_VECTORS_MIN, len(self.ids))
        needed += block_size * vector_bytes
        graphs = {graph: graph.members.copy() for graph in self.members.store.table.graphs}
        budget.reserve(needed)
        try:
            yield from self._link_all(block_size)
        finally:
            budget.reserve(-needed)
        intact = [members for graph, members in graphs.items() if not graph.is_damaged]
        self._graphs = [(number << GRAPH_SHIFT, members) for number, members in enumerate(intact, 1)]

    def node_ids(self, member_ids: Iterable[int]) -> list[int]:
        """Return the IDs for the file, which Redis numbers from 1. See `imported_graph`."""
        nodes = [member_id + 1 for member_id in member_ids]
        for mark, members in self._graphs:
            nodes = [
                node | mark if node < 1 << GRAPH_SHIFT and node - 1 in members else node for node in nodes
            ]
        return nodes

    def pop(self, node: int) -> list[array[int]]:
        """Remove and return a node's links, starting with layer 0."""
        if self.is_chain:
            rank = self.ids.rank(node)
            return [array("I", [self.ids[near] for near in (rank - 2, rank) if 0 <= near < len(self.ids)])]
        top = max(layer for layer, links in enumerate(self.layers) if node in links)
        return [links.pop(node, array("I")) for links in self.layers[: top + 1]]

    def _link_all(self, block_size: int) -> Work[None]:
        previous: list[int] = []
        for position, node in enumerate(self.ids, 1):
            self._link(0, node, previous)
            previous = [node]
            if position % (NODES_PER_STEP * NODES_PER_STEP) == 0:
                yield
        unlinked = BitMap()
        for position, node in enumerate(self.ids, 1):
            layers = yield from graph_links(self.members, node)
            if layers is None:
                unlinked.add(node)
            for layer, others in enumerate((layers or [])[:LAYERS_MAX]):
                self._link(layer, node, others)
            if position % NODES_PER_STEP == 0:
                yield
        if len(unlinked) < min(len(self.ids), GRAPH_VECTORS_MIN):
            yield from self._link_by_searching(unlinked)
            return
        for start in range(0, len(unlinked), block_size):
            yield from self._link_block(list(unlinked[start : start + block_size]))

    def _link_by_searching(self, nodes: BitMap) -> Work[None]:
        store, linked = self.members.store, self.ids - nodes
        for node in nodes:
            if (vector := store.get(node)) is not None:
                nearest, _ = yield from store.nearest(vector, self.m, linked)
                self._link(0, node, nearest)
            linked.add(node)
            yield

    def _link_block(self, nodes: list[int]) -> Work[None]:
        vectors = np.zeros((len(nodes), self.members.shape.dimensions), np.float32)
        for position, node in enumerate(nodes):
            if (vector := self.members.store.get(node)) is not None:
                vectors[position] = vector
            if position <= self.m:
                self._link(0, node, nodes[:position])
            else:
                nearest = (vectors[:position] @ vectors[position]).argpartition(-self.m)[-self.m :]
                self._link(0, node, [nodes[other] for other in sorted(nearest.tolist())])
            if (position + 1) % NODES_PER_STEP == 0:
                yield

    def _link(self, layer: int, node: int, others: list[int]) -> None:
        """Add links in both directions, as far as Redis's limit for one node allows."""
        links, ids, degree_max = self.layers[layer], self.ids, self.m * (2 if layer else 3)
        own = links.setdefault(node, array("I"))
        known = {node, *own}
        for other in others:
            if other not in known and other in ids and len(own) < degree_max:
                theirs = links.get(other) or links.setdefault(other, array("I"))
                if len(theirs) < degree_max:
                    theirs.append(node)
                    own.append(other)
                    known.add(other)
