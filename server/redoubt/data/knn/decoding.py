"""Turns the vectors that clients send, as blobs or as lists of numbers, into validated float32 arrays.

All arithmetic uses float32, which holds every element type except FLOAT64 exactly.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from redoubt.data.knn.options import ElementType, VectorOptions

type Vector = NDArray[np.float32]

# The numpy type of a blob's elements, and the range of their values.
_FORMATS: Final = {
    ElementType.FLOAT16: ("<f2", -65504.0, 65504.0),
    ElementType.BFLOAT16: ("<u2", -3.3895313892515355e38, 3.3895313892515355e38),
    ElementType.FLOAT32: ("<f4", -3.4028234663852886e38, 3.4028234663852886e38),
    ElementType.FLOAT64: ("<f8", -3.4028234663852886e38, 3.4028234663852886e38),
    ElementType.INT8: ("i1", -128.0, 127.0),
    ElementType.UINT8: ("u1", 0.0, 255.0),
}


class InvalidVector(ValueError):
    """The input is not a vector of the expected size and type. The message gives the reason."""


def from_blob(options: VectorOptions, blob: bytes) -> Vector:
    """Decode little-endian elements."""
    if len(blob) != options.blob_bytes():
        raise InvalidVector(
            f"vector blob size ({len(blob)}) does not match index's expected size ({options.blob_bytes()})"
        )
    return _decoded(options, blob)


def from_blobs(options: VectorOptions, blobs: list[bytes]) -> Vector:
    """Decode one or more blobs into the rows of a matrix. Raise InvalidVector if any blob is invalid."""
    if {*map(len, blobs)} != {options.blob_bytes()}:
        raise InvalidVector("a vector blob does not have the index's expected size")
    return _decoded(options, b"".join(blobs)).reshape(len(blobs), -1)


def from_numbers(options: VectorOptions, numbers: Sequence[object]) -> Vector:
    """Decode the elements of a JSON array."""
    if len(numbers) != options.dimensions:
        raise InvalidVector(f"Invalid vector length. Expected {options.dimensions}, got {len(numbers)}")
    if not {*map(type, numbers)} <= {int, float}:
        raise InvalidVector("vector has an element that is not a number")
    vector = _checked(options, np.array(numbers, np.float64))
    if options.element_type in (ElementType.INT8, ElementType.UINT8) and (vector % 1).any():
        raise InvalidVector("vector has an element that is not an integer")
    return vector


def _decoded(options: VectorOptions, data: bytes) -> Vector:
    elements = np.frombuffer(data, _FORMATS[options.element_type][0])
    if options.element_type is ElementType.BFLOAT16:
        elements = (elements.astype(np.uint32) << 16).view(np.float32)
    return _checked(options, elements)


def _checked(options: VectorOptions, elements: NDArray[Any]) -> Vector:
    _, lowest, highest = _FORMATS[options.element_type]
    # Both methods select a NaN if there is one, and are several times faster than min and max.
    if not (lowest <= elements.item(elements.argmin()) and elements.item(elements.argmax()) <= highest):
        raise InvalidVector("vector has an element that is NaN, infinite or out of range")
    return elements.astype(np.float32, copy=False)
