"""The fixed properties of a vector store: its dimensions, element type, metric and algorithm.

The members of the enumerations have the names that FT.CREATE uses. This module imports no heavy library.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum
from typing import Final


class ElementType(Enum):
    """The type of a vector's components. Only vector sets use BIT, which keeps just the signs."""

    FLOAT16 = "FLOAT16"
    BFLOAT16 = "BFLOAT16"
    FLOAT32 = "FLOAT32"
    FLOAT64 = "FLOAT64"
    INT8 = "INT8"
    UINT8 = "UINT8"
    BIT = "BIT"


class Metric(Enum):
    """The distance: 1 - cosine, the squared Euclidean distance, or 1 - inner product."""

    COSINE = "COSINE"
    L2 = "L2"
    IP = "IP"


class Algorithm(Enum):
    """FLAT compares a query with every vector. HNSW searches a graph, and is approximate."""

    FLAT = "FLAT"
    HNSW = "HNSW"


_ELEMENT_BITS: Final = {
    ElementType.FLOAT16: 16,
    ElementType.BFLOAT16: 16,
    ElementType.FLOAT32: 32,
    ElementType.FLOAT64: 64,
    ElementType.INT8: 8,
    ElementType.UINT8: 8,
    ElementType.BIT: 1,
}


@dataclass(frozen=True, slots=True)
class VectorOptions:
    """The properties of a store. A graph node has up to `m` links per layer, and twice that in layer 0."""

    dimensions: int
    element_type: ElementType = ElementType.FLOAT32
    metric: Metric = Metric.COSINE
    algorithm: Algorithm = Algorithm.FLAT
    m: int = 16
    ef_construction: int = 200
    # For 8 bits per component: the lowest value of each dimension, and then each width, as 32-bit floats.
    ranges: bytes = b""

    def blob_bytes(self) -> int:
        """Return the length of one vector in binary form."""
        return (self.dimensions * _ELEMENT_BITS[self.element_type] + 7) // 8
