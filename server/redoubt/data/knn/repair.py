"""Links the neighbors of a removed node to each other, so that a graph stays navigable without the node.

Each node that linked to the removed node links to the nearest of that node's neighbors instead. A neighbor
that no node chose gets a link from the nearest node with a free slot. Source: Xu et al., "In-Place Updates of
a Graph Index for Streaming Approximate Nearest Neighbor Search" (IP-DiskANN).
"""

from __future__ import annotations

from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from redoubt.data.knn.hnsw_graph import NO_LINK, Graph

# A repair decodes at most this many bytes of vectors on each side, which only extreme options reach.
DECODED_BYTES_MAX: Final = 2 << 20


def bypass(graph: Graph, row: int, slots: NDArray[Any], is_removed: NDArray[np.bool_]) -> None:
    """Redirect the link slots that point to a row. `is_removed` is also true for NO_LINK."""
    offsets, m = graph.offsets(), graph.m
    sources = offsets.searchsorted(slots, "right") - 1
    if graph.level_loan.view()[row] == 1:
        _bypass_in_layer(graph, row, sources, slots, slice(0, 2 * m), is_removed)
        return
    layers = np.maximum((slots - offsets[sources]) // m - 1, 0)
    for layer in set(layers.tolist()):
        span = slice((layer + 1) * m if layer else 0, (layer + 2) * m)
        _bypass_in_layer(graph, row, sources[layers == layer], slots[layers == layer], span, is_removed)


def _bypass_in_layer(
    graph: Graph,
    row: int,
    sources: NDArray[Any],
    slots: NDArray[Any],
    span: slice,
    is_removed: NDArray[np.bool_],
) -> None:
    """`span` is the part of a node's slots that belongs to the layer."""
    links, offsets = graph.link_loan.view(), graph.offsets()
    count_max = min(max(DECODED_BYTES_MAX // (4 * graph.codec.options.dimensions), 1), 256)
    targets = links[offsets[row] :][span]
    targets = targets[~is_removed[targets]][:count_max]
    sources, slots = sources[:count_max], slots[:count_max]
    if not (len(targets) and len(sources)):
        return
    starts = offsets[sources] + span.start
    lists = links[starts[:, None] + np.arange(span.stop - span.start)]
    distances = graph.codec.ranking(graph.codes.take(sources, 0), graph.codes.take(targets, 0))
    distances[_contains(lists, targets) | (sources[:, None] == targets)] = np.inf
    nearest = distances.argmin(axis=1)
    has_target = distances.min(axis=1) < np.inf
    links[slots[has_target]] = targets[nearest[has_target]]

    lengths = (lists != NO_LINK).sum(axis=1)
    distances[lengths == lists.shape[1]] = np.inf
    distances[:, nearest[has_target]] = np.inf
    chosen = np.flatnonzero(distances.min(axis=0) < np.inf)
    for target, source in zip(
        targets[chosen].tolist(), distances.argmin(axis=0)[chosen].tolist(), strict=True
    ):
        if lengths[source] < lists.shape[1]:
            links[starts[source] + lengths[source]] = target
            lengths[source] += 1


def _contains(lists: NDArray[Any], targets: NDArray[Any]) -> NDArray[np.bool_]:
    """Return for each list and each target whether the list has the target."""
    order = targets.argsort()
    places = order[targets.searchsorted(lists, sorter=order) % len(targets)]
    found = np.zeros((len(lists), len(targets) + 1), np.bool_)
    found[np.arange(len(lists))[:, None], np.where(targets[places] == lists, places, -1)] = True
    return found[:, :-1]
