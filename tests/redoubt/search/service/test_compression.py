"""A field with COMPRESSION keeps 8 bits of each component, and finds nearly the same neighbors."""

from __future__ import annotations

import numpy as np
import pytest

from redoubt.search.loader import service_of
from tests.redoubt.harness import Harness
from tests.redoubt.search.server import SearchClient
from tests.redoubt.search.service.items import client_of, described

COUNT, DIMENSIONS = 1100, 48
VECTORS = (np.random.default_rng(1).standard_normal((COUNT + 20, DIMENSIONS)) * 30 + 5).astype(np.float32)
VECTORS[0] = 0  # stays outside the graph


def nearest(client: SearchClient, index: str, vector: np.ndarray, count: int = 10) -> dict[bytes, float]:
    query = (f"*=>[KNN {count} @v $q AS d]", "PARAMS", 2, "q", vector.tobytes(), "RETURN", 1, "d")
    reply = client.ask("FT.SEARCH", index, *query, "LIMIT", 0, count, "DIALECT", 2)
    return {key: float(fields[1]) for key, fields in zip(reply[1::2], reply[2::2], strict=True)}


@pytest.mark.parametrize("metric", ["COSINE", "L2", "IP"])
def test_a_compressed_field_is_small_and_nearly_exact(metric: str) -> None:
    client, common = client_of(Harness()), f"TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC {metric}"
    options = "COMPRESSION LVQ4x8 TRAINING_THRESHOLD 1024 SEARCH_WINDOW_SIZE 40 CONSTRUCTION_WINDOW_SIZE 40"
    client.run(f"FT.CREATE exact SCHEMA v VECTOR FLAT 6 {common}")
    client.run(f"FT.CREATE small SCHEMA v VECTOR SVS-VAMANA 14 {common} {options}")
    for number, vector in enumerate(VECTORS[:COUNT]):
        client.ask("HSET", number, "v", vector.tobytes())
        if number == 1000:
            assert nearest(client, "small", VECTORS[-1]) == nearest(client, "exact", VECTORS[-1])
    client.harness.advance(500)
    _, store = service_of(client.session.state).find(0, b"small").index.vector_stores()
    assert (store.table.codec.code_bytes, len(store.table.graphs[0].members)) == (DIMENSIONS, COUNT - 1)
    assert b"GlobalSQ8" in described(client, "small")[b"attributes"][0]
    found = [nearest(client, "small", query) for query in VECTORS[COUNT:]]
    exact = [nearest(client, "exact", query) for query in VECTORS[COUNT:]]
    assert sum(len(one.keys() & other) for one, other in zip(found, exact, strict=True)) > 0.85 * 200
    everything = nearest(client, "exact", VECTORS[-1], COUNT)
    scale = max(everything.values())
    assert nearest(client, "small", VECTORS[-1], COUNT) == pytest.approx(everything, abs=0.02 * scale)
    client.run("SAVE")
    restarted = client_of(Harness(files=client.harness.files))
    restarted.harness.advance(1000)
    assert [nearest(restarted, "small", query) for query in VECTORS[COUNT:]] == found


@pytest.mark.parametrize("sample", ["zeros", "one placeholder", "an outlier"])
def test_a_poor_sample_costs_no_recall(sample: str) -> None:
    client, common = client_of(Harness()), f"TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC L2"
    options = "COMPRESSION LVQ8 TRAINING_THRESHOLD 1024 CONSTRUCTION_WINDOW_SIZE 4"
    client.run(f"FT.CREATE exact SCHEMA v VECTOR FLAT 6 {common}")
    client.run(f"FT.CREATE small SCHEMA v VECTOR SVS-VAMANA 12 {common} {options}")
    samples = VECTORS[:COUNT].copy()
    samples[:] = {"zeros": 0, "one placeholder": 1}.get(sample, samples)
    samples[1] *= 1000
    for number, vector in [*enumerate(samples), *enumerate(VECTORS[:50])]:
        client.ask("HSET", number, "v", vector.tobytes())
    client.ask("DEL", *range(50, COUNT))
    assert nearest(client, "small", VECTORS[7], 20) == nearest(client, "exact", VECTORS[7], 20)
