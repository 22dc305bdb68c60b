"""The vector engine against brute force in float64, with graph jobs that the test runs by hand.

Graphs use few dimensions and a narrow construction beam, so that they build quickly.
"""

from __future__ import annotations

import gc
import weakref
from random import Random

import numpy as np
import pytest
from pyroaring import BitMap

from redoubt.data.knn import hnsw_graph
from redoubt.data.knn.builder import RETRY_MS, GraphBuilder
from redoubt.data.knn.decoding import InvalidVector, from_blob, from_numbers
from redoubt.data.knn.options import Algorithm, ElementType, Metric, VectorOptions
from redoubt.data.knn.store import EXACT, VectorStore
from redoubt.data.work import finish
from tests.effort import effort

NUMERIC_TYPES = [one for one in ElementType if one is not ElementType.BIT]


class Bed:
    """An HNSW store, its model and its builder."""

    def __init__(self, count, element_type=ElementType.FLOAT32, metric=Metric.L2, dimensions=8):
        self.store = VectorStore(VectorOptions(dimensions, element_type, metric, Algorithm.HNSW, 8, 40))
        self.effects = []
        self.builder = GraphBuilder(self.effects.append)
        self.builder.watch(self.store)
        self.random = np.random.default_rng(1)
        self.model = {}
        for vector_id in range(count):
            self.put(vector_id)

    def vector(self):
        """Return integers that every element type holds exactly."""
        options = self.store.options
        lowest = 0 if options.element_type is ElementType.UINT8 else -128
        return self.random.integers(lowest, lowest + 256, options.dimensions).astype(np.float32)

    def put(self, vector_id):
        self.model[vector_id] = self.vector()
        self.store.put(vector_id, self.model[vector_id])

    def remove(self, vector_id):
        self.model.pop(vector_id, None)
        self.store.remove(vector_id)

    def next_job(self, now_ms=0):
        self.builder.tick(now_ms)
        return self.effects.pop().job if self.effects else None

    def build(self, now_ms=0):
        while (job := self.next_job(now_ms)) or self.builder.compactions:
            if job:
                job.run()
                job.done("", now_ms)

    def distances(self, query, ids):
        vectors = np.array([self.model[one] for one in ids], float).reshape(-1, len(query))
        if self.store.options.metric is Metric.L2:
            return ((vectors - query) ** 2).sum(axis=1)
        if self.store.options.metric is Metric.IP:
            return 1 - vectors @ query
        return 1 - vectors @ query / np.linalg.norm(vectors, axis=1) / np.linalg.norm(query)

    def recall(self, ef, allowed=None):
        """Check the form of one result, and return the share of its vectors that are among the nearest."""
        query = self.vector()
        ids, distances = finish(self.store.nearest(query, 10, allowed, ef))
        candidates = self.model.keys() if allowed is None else self.model.keys() & set(allowed)
        best = np.sort(self.distances(query, candidates))[:10]
        assert len(set(ids) & candidates) == len(ids) == len(best)
        assert distances == sorted(distances) == pytest.approx(self.distances(query, ids), abs=1e-3)
        return np.mean(self.distances(query, ids) <= best[-1] + 1e-3) if ids else 1


@pytest.mark.parametrize("metric", Metric)
@pytest.mark.parametrize("element_type", NUMERIC_TYPES)
def test_every_type_and_metric_is_searched_before_and_after_the_graph_is_built(element_type, metric):
    bed = Bed(1100, element_type, metric)
    stored = [bed.store.get(one).tolist() for one in range(0, 1100, 50)]
    assert (bed.store.pending_count(), bed.recall(10)) == (1100, 1)
    bed.build()
    assert (bed.store.pending_count(), bed.recall(EXACT)) == (0, 1)
    assert np.mean([bed.recall(40) for _ in range(5)]) >= 0.9
    assert [bed.store.get(one).tolist() for one in range(0, 1100, 50)] == stored


@pytest.mark.parametrize("seed", range(effort(test=2, proof=30)))
def test_writes_during_graph_jobs_keep_the_store_exact(seed, monkeypatch):
    if seed % 2:
        monkeypatch.setattr(hnsw_graph, "GRAPH_BYTES_MAX", 100_000)
    bed, random, recalls = Bed(1500), Random(seed), []
    for _ in range(60):
        if job := bed.next_job():
            job.is_interrupted = random.random() < 0.2
            job.run()
        for vector_id in [*random.sample(range(1600), 25), *(job.ids[:3] if job else ())]:
            random.choice([bed.put, bed.put, bed.remove])(vector_id)
        allowed = BitMap(random.sample(range(1700), random.choice([0, 3, 100, 1500])))
        recalls += [bed.recall(20), bed.recall(20, allowed)]
        if job:
            job.done("", 0)
    bed.build()
    assert np.mean(recalls) >= 0.95
    assert set(bed.store.ids()) == set(bed.model)
    assert all((bed.store.get(one) == vector).all() for one, vector in bed.model.items())


def test_a_filter_that_excludes_all_near_vectors_still_fills_the_result():
    bed = Bed(4000)
    bed.build()
    query = bed.vector()
    far = np.argsort(bed.distances(query, range(4000)), kind="stable")[1000:].tolist()
    assert finish(bed.store.nearest(query, 5, BitMap(far)))[0] == far[:5]


@pytest.mark.parametrize("count", [1, 10, 1500])
def test_a_range_includes_its_radius(count):
    bed = Bed(2000)
    bed.build()
    distances = np.sort(bed.distances(bed.model[7], range(2000)))[:count].tolist()
    assert finish(bed.store.within(bed.model[7], distances[-1]))[1] == distances


def test_a_paused_search_finds_each_vector_once_although_all_move_into_a_graph():
    bed = Bed(1100, dimensions=256)
    work = bed.store.nearest(bed.vector(), 5000)
    next(work)
    bed.build()
    assert sorted(finish(work)[0]) == list(range(1100))


def test_a_search_waits_for_the_worker_thread_and_runs_before_the_next_job():
    bed = Bed(1100)
    bed.build()
    for vector_id in range(1100, 1200):
        bed.put(vector_id)
    job = bed.next_job()
    job.wait = lambda timeout_s: False
    work = bed.store.nearest(bed.model[3], 1, None, 20)
    for _ in range(50):
        next(work)
    job.run()
    job.done("", 0)
    assert (bed.store.pending_count(), bed.next_job(1)) == (98, None)
    assert finish(work) == ([3], [0])
    assert bed.next_job(2) is not None


def test_a_reader_that_never_continues_does_not_stop_the_builder():
    bed = Bed(1100)
    job = bed.next_job()
    job.wait = lambda timeout_s: False
    reader = job.graph.wait_until_idle()
    next(reader)
    job.run()
    job.done("", 0)
    for now_ms in range(2000):
        bed.build(now_ms)
    assert bed.store.pending_count() == 0


def test_a_failed_job_loses_nothing_and_is_retried_later():
    bed = Bed(1100)
    bed.build()
    bed.put(1100)
    job = bed.next_job()
    job.graph.is_damaged = True
    job.done("out of memory", 0)
    assert (bed.next_job(RETRY_MS - 1), bed.recall(10)) == (None, 1)
    bed.build(RETRY_MS)
    assert [(len(graph.members), graph.is_damaged) for graph in bed.store.table.graphs] == [(1101, False)]


def test_a_vector_is_stored_once_and_a_rebuild_returns_the_memory_of_removed_vectors():
    bed = Bed(1200, dimensions=256)
    bed.build()
    assert 1200 * 1024 < bed.store.size_bytes() < 1200 * 1024 * 1.2
    for vector_id in range(900):
        bed.remove(vector_id)
    bed.build()
    assert 300 * 1024 < bed.store.size_bytes() < 300 * 1024 * 1.2


def test_faiss_keeps_working_after_many_codecs_are_freed():
    for dimensions in range(1, 300):
        assert Bed(2, ElementType.FLOAT16, dimensions=dimensions).recall(EXACT) == 1


def test_a_dropped_store_is_freed_without_the_garbage_collector():
    bed = Bed(1100)
    gc.disable()
    try:
        job = bed.next_job()
        job.run()
        references = [weakref.ref(one) for one in (bed.store, job.graph, job.graph.storage)]
        assert job.graph.storage.thisown and job.graph.index.thisown
        del bed.store
        job.done("", 0)
        del job
        assert [reference() for reference in references] == [None] * 3
    finally:
        gc.enable()
    assert bed.next_job() is None


@pytest.mark.parametrize(
    ("name", "blob"),
    [("FLOAT16", "003c0042"), ("BFLOAT16", "803f4040"), ("FLOAT32", "0000803f00004040"), ("INT8", "0103"),
     ("FLOAT64", "000000000000f03f0000000000000840"), ("UINT8", "0103")],
)  # fmt: skip
def test_decoding(name, blob):
    options = VectorOptions(2, ElementType(name))
    assert (
        from_blob(options, bytes.fromhex(blob)).tolist() == from_numbers(options, [1, 3.0]).tolist() == [1, 3]
    )
    with pytest.raises(InvalidVector, match="blob size"):
        from_blob(options, b"x")
    for numbers in ([1], [1, "3"], [1, True], [1, None], [1, 1e39], [1, float("nan")]):
        with pytest.raises(InvalidVector):
            from_numbers(options, numbers)


@pytest.mark.parametrize("placeholder", [0, 1])
def test_many_copies_of_a_vector_do_not_hide_the_other_vectors(placeholder):
    bed, copies = Bed(2000, dimensions=16), range(0, 2000, 4)
    for vector_id in copies:
        bed.model[vector_id] = np.full(16, placeholder, np.float32)
        bed.store.put(vector_id, bed.model[vector_id])
    for removed in ([], range(1, 2000, 2)):  # the removal causes a rebuild
        for vector_id in removed:
            bed.remove(vector_id)
        bed.build()
        found = [finish(bed.store.nearest(bed.model[one], 10))[0][0] == one for one in range(2, 2000, 20)]
        assert np.mean(found) >= 0.95
        assert finish(bed.store.within(bed.model[0], 0))[0] == list(copies)
    for vector_id in copies:
        (bed.put if vector_id % 8 else bed.remove)(vector_id)
    assert bed.store.pending_count() == 250
    bed.build()
    assert (len(bed.store.table.buffer.ids), bed.recall(EXACT)) == (0, 1)


@pytest.mark.parametrize("element_type", [ElementType.FLOAT32, ElementType.FLOAT16, ElementType.INT8])
@pytest.mark.parametrize("count", [20, 1100])
def test_a_zero_vector_has_the_cosine_distance_1(element_type, count):
    bed, zero = Bed(count, element_type, Metric.COSINE, 64), np.zeros(64, np.float32)
    bed.store.put(0, zero)
    bed.build()
    assert 0 not in finish(bed.store.nearest(bed.vector(), 3))[0]
    assert finish(bed.store.nearest(bed.vector(), 1, BitMap([0]))) == ([0], [1])
    assert finish(bed.store.nearest(zero, 3))[1] == [1, 1, 1]
