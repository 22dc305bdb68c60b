"""Recovers the graphs of a vector set from the links in an RDB file.

`ExportedGraph` also links the vectors that are in no graph, and its chain joins separate graphs. Such links
would make a poor graph. The upper half of a node ID therefore numbers the graph that has the node. Redis
accepts any ID. Its own IDs, and those of older releases, have no such number, so their graph is built again.
"""

from __future__ import annotations

from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from redoubt.data.knn.hnsw_graph import NO_LINK
from redoubt.data.knn.store import VectorStore
from redoubt.data.knn.stored_graph import Draft, Nodes, checksums_of, ranks_in

GRAPH_SHIFT: Final = 32
_LABEL_MASK: Final = (1 << 31) - 1
# More graphs than a real set has, each of which costs some kilobytes.
_GRAPHS_MAX: Final = 1024
_LAYERS_MAX: Final = 32


class ImportedGraph:
    """Collects the nodes of one set. Links that make no sense are dropped, because the vectors are intact."""

    def __init__(self, store: VectorStore) -> None:
        self._store = store
        self._drafts: dict[int, Draft] = {}
        self._is_usable = True

    def add(self, parameters: NDArray[np.int64], counts: NDArray[np.int64]) -> None:
        """Add the nodes of the store's latest vectors, each of which has a count of the parameters.

        `vector_set_format` describes the parameters. During a load, a vector's ID is its row in the buffer.
        """
        starts = counts.cumsum() - counts
        numbers = parameters[starts] >> GRAPH_SHIFT
        for number in dict.fromkeys(numbers.tolist()):
            if 0 < number <= _GRAPHS_MAX and self._is_usable:
                chosen = np.flatnonzero(numbers == number)
                ids = chosen + len(self._store) - len(counts)
                try:
                    self._add_nodes(number, ids, parameters, starts[chosen], counts[chosen])
                except ValueError:
                    self._is_usable = False

    def finish(self) -> None:
        """Give the graphs to the store, which adopts them in the background."""
        if self._is_usable:
            self._store.drafts = list(self._drafts.values())

    def _add_nodes(
        self,
        number: int,
        ids: NDArray[Any],
        parameters: NDArray[Any],
        starts: NDArray[Any],
        counts: NDArray[Any],
    ) -> None:
        if number not in self._drafts:
            self._drafts[number] = Draft(self._store.table)
        draft, levels = self._drafts[number], parameters[starts + 1] + 1
        heads = _list_heads(parameters, starts + 2, starts + counts - 1, levels)
        widths = np.where(ranks_in(levels) == 0, 2 * draft.graph.m, draft.graph.m)
        links = _link_slots(parameters, heads, widths, number)
        checksums = checksums_of(self._store.table.buffer.codes[ids])
        columns = (parameters[starts] & _LABEL_MASK, ids, checksums, levels, links)
        draft.add(Nodes._make(column.astype(np.int32).tobytes() for column in columns))


def _list_heads(
    parameters: NDArray[Any], starts: NDArray[Any], ends: NDArray[Any], levels: NDArray[Any]
) -> NDArray[Any]:
    """Return the position of the link count of each layer of each node.

    Raise ValueError unless the layers of each node fill exactly the parameters from its start to its end.
    """
    if levels.min() < 1 or levels.max() > _LAYERS_MAX:
        raise ValueError("a node has an invalid number of layers")
    heads, at = [], starts.copy()
    for layer in range(levels.max()):
        nodes = levels > layer
        heads.append(at[nodes])
        link_counts = parameters[heads[-1]]
        if ((link_counts < 0) | (link_counts > ends[nodes] - heads[-1] - 2)).any():
            raise ValueError("a layer has more links than its node")
        at[nodes] += 2 + link_counts
    if (at != ends).any():
        raise ValueError("a node has parameters after its layers")
    return np.sort(np.concatenate(heads))


def _link_slots(
    parameters: NDArray[Any], heads: NDArray[Any], widths: NDArray[Any], number: int
) -> NDArray[np.int32]:
    """Return the labels that each list has within one graph, cut or padded to the width of the list."""
    counts = parameters[heads]
    targets = parameters[np.repeat(heads + 2, counts) + ranks_in(counts)]
    is_inside = targets >> GRAPH_SHIFT == number
    lists = np.repeat(np.arange(len(heads)), counts)[is_inside]
    ranks = ranks_in(np.bincount(lists, minlength=len(heads)))
    fits = ranks < widths[lists]
    slots = np.full(widths.sum(), NO_LINK, np.int32)
    slots[((widths.cumsum() - widths)[lists] + ranks)[fits]] = targets[is_inside][fits] & _LABEL_MASK
    return slots
