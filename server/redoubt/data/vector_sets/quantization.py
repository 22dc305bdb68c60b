"""Converts between a client's vector, Redis's quantized form, and the vector in the store.

Q8 scales each vector separately, which faiss cannot do. The store therefore holds the scaled components as
FLOAT16, whose 11 significant bits preserve the 8-bit integers exactly.
"""

from __future__ import annotations

import math
from struct import Struct
from typing import Final

import numpy as np

from redoubt.data.knn.decoding import InvalidVector, Vector
from redoubt.data.knn.options import Algorithm, ElementType, Metric, VectorOptions
from redoubt.data.vector_sets.shape import BIN, NOQUANT, Q8, Element, Shape

SCALES: Final = Struct("<ff")
Q8_MAX: Final = 127
FLOAT32_MAX: Final = float(np.finfo(np.float32).max)
# The largest component of a unit vector is within these bounds. A file can contain other values.
_PEAK_MIN: Final = 1 / 512
_PEAK_MAX: Final = 2.0
_STORED_TYPES: Final = {NOQUANT: ElementType.FLOAT32, Q8: ElementType.FLOAT16, BIN: ElementType.BIT}


def store_options(shape: Shape) -> VectorOptions:
    """Return the options of the store, which holds unit vectors."""
    stored_type = _STORED_TYPES[shape.quantization]
    return VectorOptions(shape.dimensions, stored_type, Metric.IP, Algorithm.HNSW, shape.m)


def unit_vector(vector: Vector) -> tuple[Vector, float]:
    """Return the direction and the length, or raise InvalidVector. A zero vector has length 1 in Redis."""
    wide = vector.astype(np.float64)
    length = math.sqrt(wide.dot(wide)) or 1.0
    if not length <= FLOAT32_MAX:
        raise InvalidVector("a vector that is NaN, infinite or too long")
    return vector / length, length


def quantize(shape: Shape, vector: Vector) -> tuple[bytes, bytes]:
    """Return the blob and the scales of a client's vector."""
    unit, length = unit_vector(vector)
    peak = float(np.abs(unit).max()) if shape.quantization == Q8 else 0.0
    if peak:
        unit *= Q8_MAX / peak
        unit = np.trunc(unit + np.copysign(0.5, unit))  # Redis rounds halves away from zero
    return _packed(shape, unit), SCALES.pack(length, peak)


def to_stored(shape: Shape, element: Element) -> Vector:
    """Return the vector for the store. Raise InvalidVector if the element does not fit the shape."""
    if len(element.blob) != shape.blob_bytes() or len(element.scales) != SCALES.size:
        raise InvalidVector(f"a vector of {len(element.blob)} bytes")
    components = _unpacked(shape, element.blob)
    _require_unit(shape, components, math.isfinite(sum(SCALES.unpack(element.scales))))
    return components * _step(element.scales) if shape.quantization == Q8 else components


def all_to_stored(shape: Shape, blobs: list[bytes], scales: bytes) -> Vector:
    """Apply `to_stored` to many elements, whose scales are joined. Return a row for each element."""
    if {*map(len, blobs)} != {shape.blob_bytes()}:
        raise InvalidVector("a vector of the wrong size")
    components = _unpacked(shape, b"".join(blobs)).reshape(len(blobs), -1)
    numbers = np.frombuffer(scales, "<f4")
    _require_unit(shape, components, bool(np.isfinite(numbers).all()))
    if shape.quantization == Q8:
        steps = numbers[1::2].astype(np.float64).clip(_PEAK_MIN, _PEAK_MAX) / Q8_MAX
        components *= steps.astype(np.float32)[:, None]
    return components


def to_blob(shape: Shape, stored: Vector, scales: bytes) -> bytes:
    """Invert `to_stored`."""
    return _packed(shape, np.rint(stored / _step(scales)) if shape.quantization == Q8 else stored)


def approximation(shape: Shape, element: Element) -> Vector:
    """Return the client's vector, as far as the quantization preserves it."""
    components = _unpacked(shape, element.blob)
    length, peak = map(float, SCALES.unpack(element.scales))
    with np.errstate(over="ignore", invalid="ignore"):
        if shape.quantization == Q8:
            components = components * peak / Q8_MAX
        return components if shape.quantization == BIN else components * length


def _require_unit(shape: Shape, components: Vector, has_finite_scales: bool) -> None:
    is_unit = shape.quantization != NOQUANT or np.abs(components).max() <= _PEAK_MAX
    if not (is_unit and has_finite_scales):
        raise InvalidVector("a vector that is NaN, infinite or not normalized")


def _step(scales: bytes) -> float:
    peak: float = SCALES.unpack(scales)[1]
    return min(max(peak, _PEAK_MIN), _PEAK_MAX) / Q8_MAX


def _packed(shape: Shape, components: Vector) -> bytes:
    if shape.quantization == BIN:
        return np.packbits(components > 0, bitorder="little").tobytes().ljust(shape.blob_bytes(), b"\0")
    return components.astype(np.int8 if shape.quantization == Q8 else np.float32).tobytes()


def _unpacked(shape: Shape, blob: bytes) -> Vector:
    """Return the components of one blob, or of several joined blobs."""
    if shape.quantization == BIN:
        rows = np.frombuffer(blob, np.uint8).reshape(-1, shape.blob_bytes())
        bits = np.unpackbits(rows, axis=1, count=shape.dimensions, bitorder="little").ravel()
        return bits.astype(np.float32) * 2 - 1
    return np.frombuffer(blob, np.int8 if shape.quantization == Q8 else np.float32).astype(np.float32)
