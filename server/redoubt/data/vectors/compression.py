"""Learns the ranges for 8-bit vectors from a store, and copies a store into its compressed form.

A VECTOR field with COMPRESSION does both once, at its training threshold. `RangeCodec` uses the ranges.
"""

from __future__ import annotations

from typing import Final

import numpy as np

from redoubt.data.vectors.store import VectorStore
from redoubt.data.work import Work

# Later vectors can exceed the sampled range of a dimension, so each range grows by this share at both ends.
MARGIN_SHARE: Final = 0.15
_COMPONENTS_PER_STEP: Final = 65536
_VECTORS_PER_STEP: Final = 8
_BOUND: Final = float(np.finfo(np.float32).max) / 4


def learn_ranges(stores: list[VectorStore]) -> Work[bytes]:
    """Return `VectorOptions.ranges` for the vectors of some stores, which must not change meanwhile."""
    dimensions = stores[0].options.dimensions
    low, high = np.full(dimensions, np.inf), np.full(dimensions, -np.inf)
    step = max(_COMPONENTS_PER_STEP // dimensions, 1)
    for store in stores:
        table = store.table
        for first in range(0, len(store), step):
            for segment, _, rows in table.locate(store.ids()[first : first + step]):
                vectors = table.codec.decode(segment.codes.take(rows, 0))
                low, high = np.minimum(low, vectors.min(0)), np.maximum(high, vectors.max(0))
            yield
    if stores[0].table.codec.is_cosine:  # A zero vector must stay near zero.
        low, high = np.minimum(low, 0), np.maximum(high, 0)
    margin = MARGIN_SHARE * (high - low)
    low, high = (low - margin).clip(-_BOUND, _BOUND), (high + margin).clip(-_BOUND, _BOUND)
    return np.concatenate([low, high - low]).astype("<f4").tobytes()


def copy_vectors(source: VectorStore, target: VectorStore) -> Work[None]:
    """Fill a new store, which takes the other's place in the graph builder."""
    target.builder = source.builder
    for count, vector_id in enumerate(source.ids(), 1):
        vector = source.get(vector_id)
        assert vector is not None
        target.put(vector_id, vector)
        if not count % _VECTORS_PER_STEP:
            yield
