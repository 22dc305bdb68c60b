"""Graphs grow, shrink and dissolve in place: the kernel's count of memory, the links and the budget."""

from __future__ import annotations

import sys
from pathlib import Path

import numpy as np
import pytest

from redoubt.data.knn import regions
from redoubt.data.knn.builder import JOB_BYTES, NoLimit
from redoubt.data.knn.hnsw_graph import MASKED, NO_LINK
from redoubt.data.knn.options import ElementType, Metric
from redoubt.data.knn.regions import Region
from redoubt.data.knn.store import EXACT
from redoubt.data.work import finish
from tests.redoubt.data.knn.test_vector_store import Bed
from tests.redoubt.twins import needs_system_allocator

on_linux = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")


class Budget(NoLimit):
    def __init__(self, available, spare=sys.maxsize):
        self.available, self.spare, self.reserved = available, spare, 0

    def available_bytes(self):
        return self.available

    def spare_bytes(self):
        return self.spare

    def reserve(self, size_bytes):
        self.reserved += size_bytes


def status_bytes(name):
    return int(Path("/proc/self/status").read_text().split(f"{name}:")[1].split()[0]) << 10


def check_graphs(bed):
    """Check what faiss and Redis assume of a graph, and that every row has its own vector."""
    for graph in bed.store.table.graphs:
        levels, count, m = graph.level_loan.view(), len(graph.ids), graph.m
        assert graph.index.ntotal == len(levels) == len(graph.codes) == count
        assert np.diff(graph.offsets()).tolist() == ((levels + 1) * m).tolist()
        assert levels[graph.hnsw.entry_point] == graph.hnsw.max_level + 1
        assert list(graph.masked) == [row for row, one in enumerate(graph.ids) if one == MASKED]
        slots, offsets, levels = graph.link_loan.view().tolist(), graph.offsets().tolist(), levels.tolist()
        for row in range(count):
            for layer in range(levels[row]):
                links = slots[offsets[row] + (layer and layer + 1) * m : offsets[row] + (layer + 2) * m]
                used = [other for other in links if other != NO_LINK]
                assert links[: len(used)] == used and len({row, *used}) == len(used) + 1
                assert all(levels[other] > layer for other in used)
    assert all((bed.store.get(one) == vector).all() for one, vector in bed.model.items())


@pytest.mark.parametrize("element_type", [ElementType.FLOAT32, ElementType.INT8])
def test_a_graph_stays_valid_and_navigable_while_all_its_vectors_are_replaced(element_type):
    bed = Bed(1200, element_type, dimensions=16)
    bed.build()
    (graph,) = bed.store.table.graphs
    for vector_id in range(1200):
        bed.put(vector_id)
        bed.remove(vector_id + 1)  # also while a compaction is under way
        if vector_id % 100 == 0:
            assert bed.recall(EXACT) == 1
            bed.build()
    bed.build()
    check_graphs(bed)
    assert bed.store.table.graphs == [graph] and len(graph.ids) < 1200 * 1.02
    assert np.mean([bed.recall(30) for _ in range(30)]) >= 0.95
    found = [finish(bed.store.nearest(bed.model[one], 1, None, 30))[0] == [one] for one in range(0, 1200, 4)]
    assert np.mean(found) >= 0.99


def test_a_binary_graph_is_compacted():
    bed = Bed(1500, ElementType.BIT, Metric.IP, 64)
    bed.build()
    for vector_id in range(300):
        bed.remove(vector_id)
    bed.build()
    assert len(bed.store.table.graphs[0].ids) < 1200 * 1.02
    assert all(finish(bed.store.nearest(bed.model[one], 1, None, 30))[0] == [one] for one in range(300, 340))


def test_writers_free_masked_rows_without_any_tick():
    bed = Bed(2000)
    bed.build()
    (graph,) = bed.store.table.graphs
    for vector_id in range(1000):
        bed.put(vector_id)
        assert len(graph.masked) < 2000 / 16


@on_linux
@needs_system_allocator
def test_building_replacing_and_dissolving_need_no_second_copy_of_the_vectors():
    warm = Bed(1100, dimensions=4096)  # the first use of a library allocates its buffers
    warm.store.ef_construction = 1
    warm.build()
    del warm
    before, vectors = status_bytes("RssAnon"), 2000 * 16384
    bed = Bed(0, dimensions=4096)
    bed.store.ef_construction = 1
    for vector_id in range(2000):
        bed.store.put(vector_id, bed.vector())
    Path("/proc/self/clear_refs").write_text("5")  # resets the peak
    bed.build()
    for vector_id in range(300):
        bed.store.put(vector_id, bed.vector())
    bed.build()
    assert status_bytes("VmHWM") - status_bytes("RssFile") - status_bytes("RssShmem") - before < 1.3 * vectors
    assert vectors < bed.store.size_bytes() < 1.02 * vectors
    for vector_id in range(1600):
        bed.store.remove(vector_id)
    assert bed.store.size_bytes() < 0.22 * vectors
    bed.build()
    assert status_bytes("RssAnon") - before < 0.4 * vectors


def test_insertions_wait_for_the_budget():
    bed = Bed(1100)
    bed.builder.budget = budget = Budget(JOB_BYTES - 1)
    assert (bed.next_job(), bed.recall(10)) == (None, 1)
    budget.available = JOB_BYTES
    job = bed.next_job(bed.builder.resume_ms)
    assert budget.reserved == JOB_BYTES
    job.run()
    job.done("", 0)
    bed.build()
    assert (bed.store.pending_count(), budget.reserved) == (0, 0)


def test_a_graph_whose_links_cannot_be_copied_is_dissolved_and_built_again():
    bed = Bed(5000, dimensions=4)
    bed.build()
    (old,) = bed.store.table.graphs
    bed.builder.budget = budget = Budget(0)
    for vector_id in range(1000):
        bed.remove(vector_id)
    while bed.builder.compactions:
        assert (bed.next_job(), bed.recall(EXACT)) == (None, 1)
    assert (old.allocated_bytes(), bed.store.pending_count()) == (0, 4000)
    budget.available, budget.spare = JOB_BYTES, 600_000
    bed.build()
    check_graphs(bed)
    assert len(bed.store.table.graphs) == 3
    assert max(graph.link_bytes for graph in bed.store.table.graphs) < budget.spare / 3


@on_linux
def test_a_region_keeps_its_content_on_the_heap_and_in_a_mapping():
    region, model, random = Region(), b"", np.random.default_rng(1)
    for size in random.integers(0, 4 * regions.MAPPED_BYTES_MIN, 60) >> random.integers(0, 5, 60):
        region.resize(int(size))
        kept = model[:size]
        model = kept + random.bytes(size - len(kept))
        region.memory[len(kept) : size] = model[len(kept) :]
        assert region.view(np.uint8).tobytes() == model
