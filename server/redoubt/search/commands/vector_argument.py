"""Parses the vector of VADD and VSIM, which is `FP32 blob` or `VALUES count number ...`.

The error texts are those of Redis 8.8.
"""

from __future__ import annotations

from array import array
from typing import Final

import numpy as np

from redoubt.commands.arguments import Arguments, number
from redoubt.data.knn.decoding import Vector
from redoubt.data.vector_sets.projection import project
from redoubt.data.vector_sets.shape import DIMENSIONS_MAX, Shape
from redoubt.resp.replies import CommandError

INVALID_VECTOR: Final = b"ERR invalid vector specification"
NOT_FINITE: Final = INVALID_VECTOR + b": a component or the length is not a finite 32-bit float"
WRONG_DIMENSIONS: Final = b"ERR Vector dimension mismatch - got %d but set has %d"
WRONG_INPUT: Final = b"ERR Input dimension mismatch for projection - got %d but projection expects %d"
INVALID_EF: Final = b"ERR invalid EF"
EF_ARGUMENT_MAX: Final = 1_000_000


def parse_vector(arguments: Arguments) -> Vector:
    """Consume a vector, which may contain NaN and infinities."""
    if arguments.skip_with_value(b"FP32"):
        blob = arguments.word()
        if 0 < len(blob) <= 4 * DIMENSIONS_MAX and len(blob) % 4 == 0:
            return np.frombuffer(blob, np.float32)
    elif arguments.skip_with_value(b"VALUES"):
        count = arguments.integer_between(1, min(DIMENSIONS_MAX, arguments.left() - 1), INVALID_VECTOR)
        return np.asarray(array("f", [number(arguments.word(), INVALID_VECTOR) for _ in range(count)]))
    raise CommandError(INVALID_VECTOR)


def projected(shape: Shape, vector: Vector) -> Vector:
    """Reduce a vector to the dimensions of a set, or raise the error for a mismatch."""
    if not shape.input_dimensions:
        raise CommandError(WRONG_DIMENSIONS % (len(vector), shape.dimensions))
    if len(vector) != shape.input_dimensions:
        raise CommandError(WRONG_INPUT % (len(vector), shape.input_dimensions))
    return project(shape, vector)
