"""Stored links make a valid graph whatever they contain, and a loaded vector set keeps its recall."""

from __future__ import annotations

import numpy as np
import pytest

from redoubt.data.vectors.options import Algorithm, ElementType, Metric, VectorOptions
from redoubt.data.vectors.segments import NO_LINK
from redoubt.data.vectors.store import EXACT, VectorStore
from redoubt.data.vectors.stored_graph import Draft, Nodes, nodes_of
from redoubt.data.work import finish
from tests.redoubt.harness import Harness
from tests.redoubt.search.service.items import client_of

COUNT, M = 1200, 4
VECTORS = np.random.default_rng(1).standard_normal((COUNT, 8), np.float32)


def filled() -> VectorStore:
    store = VectorStore(VectorOptions(8, ElementType.FLOAT32, Metric.L2, Algorithm.HNSW, M, 20))
    for number, vector in enumerate(VECTORS):
        store.put(number, vector)
    return store


@pytest.fixture(scope="module")
def parts() -> list[Nodes]:
    store = filled()
    while job := store.next_job(lambda *_: None):
        job.run()
        job.done("", 0)
    return [nodes for nodes in nodes_of(store.table, *store.table.graphs) if nodes]


def test_no_link_leads_outside_its_layer(parts: list[Nodes]) -> None:
    store, random = filled(), np.random.default_rng(2)
    draft = Draft(store.table)
    for nodes in parts:
        links = random.integers(-5, COUNT + 99, len(nodes.links) // 4, np.int32)
        draft.add(nodes._replace(links=links.tobytes()))
    finish(draft.adopt())
    (graph,) = store.table.graphs
    levels, slots = graph.level_loan.view(), graph.link_loan.view().tolist()
    for row, start in enumerate(graph.offsets()[:-1].tolist()):
        for layer in range(levels[row]):
            links = slots[start + M * (layer + 1) * (layer > 0) : start + M * (layer + 2)]
            used = [link for link in links if link != NO_LINK]
            assert links[: len(used)] == used and all(link >= 0 and levels[link] > layer for link in used)
    assert not graph.is_damaged and len(finish(store.nearest(VECTORS[0], 5))[0]) == 5


@pytest.mark.parametrize("column", ["labels", "vector_ids", "levels", "links"])
def test_inconsistent_nodes_are_refused(parts: list[Nodes], column: str) -> None:
    values = getattr(parts[0], column)
    wrong = values[4:] if column == "links" else values[:-4] + b"\xff" * 4
    with pytest.raises(ValueError, match="not consistent"):
        Draft(filled().table).add(parts[0]._replace(**{column: wrong}))


@pytest.mark.parametrize("removed", [10, COUNT // 2, COUNT])
def test_a_graph_without_many_of_its_vectors_is_dissolved(parts: list[Nodes], removed: int) -> None:
    store = filled()
    store.drafts.append(Draft(store.table))
    for nodes in parts:
        store.drafts[0].add(nodes)
    for number in range(removed):
        store.put(number, -VECTORS[number])
    while store.needs_compaction():
        store.compact(1)
    assert [len(graph.members) for graph in store.table.graphs] == [COUNT - removed] * (removed == 10)
    assert finish(store.nearest(-VECTORS[0], 1, ef=EXACT))[0] == [0]
    assert finish(store.nearest(store.get(COUNT - 1), 1, ef=30))[0] == [COUNT - 1]


def test_a_vector_set_keeps_its_graph_through_restarts() -> None:
    client = client_of(Harness())
    for number, vector in enumerate(VECTORS):
        client.ask("VADD", "set", "FP32", vector.tobytes(), number, "M", 8, "EF", 50)
    client.harness.advance(500)
    client.ask("VADD", "set", "FP32", (VECTORS[0] + 1).tobytes(), "pending", "M", 8)
    for _ in range(2):
        client.ask("SAVE")
        client = client_of(Harness(files=client.harness.files))
    store = client.session.state.keyspaces[0].get(b"set").members.store
    finish(store.adopt_drafts())
    assert store.pending_count() == 1
    hits = 0
    for query in VECTORS[:50] + 0.5:
        exact, found = (finish(store.nearest(query, 10, ef=ef))[0] for ef in (EXACT, 20))
        hits += len({*exact} & {*found})
    assert hits > 0.95 * 500
