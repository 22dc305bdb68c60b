"""Learns the ranges for 8-bit vectors from a store, and decides which vectors those ranges represent well.

A VECTOR field with COMPRESSION learns once, at its training threshold. `RangeCodec` uses the ranges.
"""

from __future__ import annotations

from typing import Final

import numpy as np

from redoubt.data.knn.decoding import Vector
from redoubt.data.knn.store import VectorStore
from redoubt.data.work import Work

# Later vectors can exceed the sampled range of a dimension, so each range grows by this share at both ends.
MARGIN_SHARE: Final = 0.15
# Rounding changes a typical vector by a hundredth of its length, and by a 900th of the length of all widths.
# The first limit catches ranges that an outlier has widened. The second catches a vector outside its ranges.
LENGTH_ERROR_MAX: Final = 0.03
WIDTH_ERROR_MAX: Final = 1 / 160
_COMPONENTS_PER_STEP: Final = 65536
_BOUND: Final = float(np.finfo(np.float32).max) / 4


def learn_ranges(store: VectorStore) -> Work[bytes]:
    """Return `VectorOptions.ranges` for the vectors of a store, to which no vector may be added meanwhile."""
    table, dimensions = store.table, store.options.dimensions
    low, high = np.full(dimensions, np.inf), np.full(dimensions, -np.inf)
    step = max(_COMPONENTS_PER_STEP // dimensions, 1)
    for first in range(0, len(store), step):
        for segment, _, rows in table.locate(store.ids()[first : first + step]):
            vectors = table.codec.decode(segment.codes.take(rows, 0))
            low, high = np.minimum(low, vectors.min(0)), np.maximum(high, vectors.max(0))
        yield
    margin = MARGIN_SHARE * (high - low)
    low, high = (low - margin).clip(-_BOUND, _BOUND), (high + margin).clip(-_BOUND, _BOUND)
    return np.concatenate([low, high - low]).astype("<f4").tobytes()


def is_represented(store: VectorStore, vector: Vector) -> bool:
    """Return whether an 8-bit store would keep a vector with little error."""
    codec = store.table.codec
    stored = codec.decode(np.frombuffer(codec.encode(vector), np.uint8).reshape(1, -1))[0]
    exact = codec.query(vector).astype(np.float64)
    widths = np.frombuffer(store.options.ranges, "<f4")[len(vector) :].astype(np.float64)
    error, length, width = (float(one.dot(one)) ** 0.5 for one in (exact - stored, exact, widths))
    return bool(error < min(LENGTH_ERROR_MAX * length, WIDTH_ERROR_MAX * width))
