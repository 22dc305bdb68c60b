"""The projection of `VADD ... REDUCE`, which is the top left corner of a Hadamard matrix, as in Redis.

The fast Walsh-Hadamard transform applies the projection without the matrix. Only RDB files have the matrix.
"""

from __future__ import annotations

import math

import numpy as np

from redoubt.data.knn.decoding import Vector
from redoubt.data.vector_sets.shape import Shape


def project(shape: Shape, vector: Vector) -> Vector:
    """Reduce a vector that has the input dimensions."""
    rounds = (max(shape.input_dimensions, shape.dimensions) - 1).bit_length()
    sums = np.zeros(1 << rounds)
    with np.errstate(over="ignore", invalid="ignore"):  # `unit_vector` rejects such a result
        sums[: len(vector)] = vector * _scale(shape)
        for _ in range(rounds):
            sums = np.concatenate((sums[::2] + sums[1::2], sums[::2] - sums[1::2]))
        return sums[: shape.dimensions].astype(np.float32)


def matrix_bytes(shape: Shape) -> int:
    """Return the size of the matrix in an RDB file."""
    return 4 * shape.dimensions * shape.input_dimensions


def matrix_slice(shape: Shape, first: int, past: int) -> bytes:
    """Return a range of the bytes of the float32 matrix. Both ends are multiples of 4."""
    entries = np.arange(first // 4, min(past, matrix_bytes(shape)) // 4, dtype=np.int32)
    parity = np.bitwise_and(*np.divmod(entries, shape.input_dimensions))
    for shift in (8, 4, 2, 1):
        parity ^= parity >> shift
    return np.where(parity & 1, -_scale(shape), _scale(shape)).tobytes()


def _scale(shape: Shape) -> np.float32:
    return np.float32(1 / math.sqrt(shape.input_dimensions))
