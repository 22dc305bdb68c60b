"""Recovers the graphs of a vector set from the links in an RDB file.

`ExportedGraph` also links the vectors that are in no graph, and its chain joins separate graphs. Such links
would make a poor graph. The upper half of a node ID therefore numbers the graph that has the node. Redis
accepts any ID. Its own IDs, and those of older releases, have no such number, so their graph is built again.
"""

from __future__ import annotations

from array import array
from typing import Final
from zlib import crc32

from redoubt.data.vectors.segments import NO_LINK
from redoubt.data.vectors.store import VectorStore
from redoubt.data.vectors.stored_graph import Draft, Nodes

GRAPH_SHIFT: Final = 32
_LABEL_MASK: Final = (1 << 31) - 1
# More graphs than a real set has, each of which costs some kilobytes.
_GRAPHS_MAX: Final = 1024
_LAYERS_MAX: Final = 32
_NODES_PER_BATCH: Final = 128


class ImportedGraph:
    """Collects the nodes of one set. Links that make no sense are dropped, because the vectors are intact."""

    def __init__(self, store: VectorStore) -> None:
        self._store = store
        self._drafts: dict[int, tuple[Draft, list[array[int]]]] = {}
        self._is_usable = True

    def add(self, member_id: int, parameters: list[int]) -> None:
        """Add the node of a stored element. `vector_set_format` describes the parameters."""
        number = parameters[0] >> GRAPH_SHIFT
        if not (0 < number <= _GRAPHS_MAX and self._is_usable):
            return
        if number not in self._drafts:
            self._drafts[number] = (
                Draft(self._store.table),
                [array("I"), array("I"), array("I"), array("I"), array("i")],
            )
        draft, (labels, vector_ids, checksums, levels, links) = self._drafts[number]
        at, width, layer_count = 2, 2 * draft.graph.m, 0
        while layer_count <= min(parameters[1], _LAYERS_MAX) and at + 2 < len(parameters):
            past = at + 2 + parameters[at]
            linked = [
                node & _LABEL_MASK for node in parameters[at + 2 : past] if node >> GRAPH_SHIFT == number
            ]
            links.fromlist(linked[:width] + [NO_LINK] * (width - len(linked)))
            at, width, layer_count = past, draft.graph.m, layer_count + 1
        self._is_usable = at == len(parameters) - 1
        labels.append(parameters[0] & _LABEL_MASK)
        vector_ids.append(member_id)
        checksums.append(crc32(self._store.table.code_of(member_id).data))
        levels.append(layer_count)
        if len(labels) == _NODES_PER_BATCH:
            self._flush(number)

    def finish(self) -> None:
        """Give the graphs to the store, which adopts them in the background."""
        for number in self._drafts:
            self._flush(number)
        if self._is_usable:
            self._store.drafts = [draft for draft, _ in self._drafts.values()]

    def _flush(self, number: int) -> None:
        draft, columns = self._drafts[number]
        try:
            draft.add(Nodes._make(map(bytes, columns)))
        except ValueError:
            self._is_usable = False
        for column in columns:
            del column[:]
