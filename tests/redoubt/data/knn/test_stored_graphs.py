"""Stored links make a valid graph whatever they contain, and a loaded vector set keeps its recall."""

from __future__ import annotations

import numpy as np
import pytest

from redoubt.data.knn.codecs import codec_for
from redoubt.data.knn.hnsw_graph import NO_LINK
from redoubt.data.knn.options import Algorithm, ElementType, Metric, VectorOptions
from redoubt.data.knn.store import EXACT, VectorStore
from redoubt.data.knn.stored_graph import Draft, Nodes, nodes_of
from redoubt.data.vector_sets.imported_graph import GRAPH_SHIFT, ImportedGraph
from redoubt.data.vector_sets.members import Members
from redoubt.data.vector_sets.quantization import quantize
from redoubt.data.vector_sets.shape import BIN, NOQUANT, Q8, Element, Shape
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


def test_a_vector_that_several_nodes_name_is_taken_once(parts: list[Nodes]) -> None:
    store = filled()
    draft = Draft(store.table)
    for nodes in parts:
        ids, checksums = (column[:4] * 2 + column[8:] for column in (nodes.vector_ids, nodes.checksums))
        draft.add(nodes._replace(vector_ids=ids, checksums=checksums))
    for _ in draft.adopt():
        assert np.array_equal([store.get(number) for number in range(COUNT)], VECTORS)
    assert len(draft.graph.masked) == store.pending_count() == len(parts)


@pytest.mark.parametrize("metric", Metric)
@pytest.mark.parametrize("element_type", ElementType)
def test_a_batch_has_the_codes_of_single_vectors(element_type: ElementType, metric: Metric) -> None:
    codec = codec_for(VectorOptions(75, element_type, metric, Algorithm.HNSW, M, 20))
    vectors = abs(VECTORS.reshape(-1, 75) * 9).round()
    vectors[3] = -0.0
    assert codec.encode_all(vectors).tobytes() == b"".join(map(codec.encode, vectors))


@pytest.mark.parametrize("quantization", [NOQUANT, Q8, BIN])
def test_a_batch_of_elements_equals_single_elements(quantization: int) -> None:
    shape = Shape(75, quantization, M, 0)
    vectors = enumerate(VECTORS.reshape(-1, 75))
    elements = [Element(b"%d" % n, b"{}" * (n % 2), *quantize(shape, n * vector)) for n, vector in vectors]
    single, batched = Members(shape), Members(shape)
    for element in elements:
        single.put(element)
    for batch in (elements[:1], elements[1:]):
        names, attributes, blobs, scales = map(list, zip(*batch, strict=True))
        batched.extend(names, attributes, blobs, b"".join(scales))
    assert list(batched) == elements and batched.id_of(b"7") == 7
    assert np.array_equal(batched.store.table.buffer.codes, single.store.table.buffer.codes)
    for name in ("sorted_names", "serials", "last_serial", "attribute_count", "text_bytes"):
        assert getattr(batched, name) == getattr(single, name)


def test_imported_links_stay_in_their_graph_even_with_corrupt_parameters() -> None:
    a, b, other = 1 << GRAPH_SHIFT | 1, 1 << GRAPH_SHIFT | 3, 2 << GRAPH_SHIFT | 2
    nodes = [[a, 1, 2, 8, other, b, 0, 4, 0], [other, 0, 1, 8, a, 0], [b, 0, 9, 9, *[a] * 9, 0]]

    def imported(parameters: np.ndarray) -> VectorStore:
        store = VectorStore(VectorOptions(8, ElementType.FLOAT32, Metric.L2, Algorithm.HNSW, M, 20))
        store.extend([0, 1, 2], VECTORS[:3])
        graph = ImportedGraph(store)
        graph.add(parameters, np.array([len(node) for node in nodes]))
        graph.finish()
        finish(store.adopt_drafts())
        return store

    table = imported(np.concatenate(nodes)).table
    assert [table.segment_of(n).links(table.rows[n]) for n in range(3)] == [[[2], []], [[]], [[0] * 2 * M]]
    for position in range(sum(map(len, nodes))):
        for wrong in (-1, 0, 3, 31, b, 2**63 - 1):
            parameters = np.concatenate(nodes)
            parameters[position] = wrong
            assert sorted(finish(imported(parameters).nearest(VECTORS[0], 3))[0]) == [0, 1, 2]
