"""Compares the content of two vector sets that different servers built from the same commands.

Normalization rounds differently in Redis and Redoubt, which can also move a Q8 component by one step.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

import numpy as np

from redoubt.data.vector_sets.quantization import Q8_MAX, approximation
from redoubt.data.vector_sets.shape import Q8, Element, Shape

# The tolerances, relative to a vector's largest component.
ROUNDING_ERROR: Final = 1e-4
Q8_ERROR: Final = 1 / Q8_MAX + ROUNDING_ERROR


@dataclass(slots=True, eq=False)
class Approximately:  # noqa: PLW1641
    """The elements of a set, sorted by name."""

    shape: Shape
    elements: list[Element]

    def __eq__(self, other: object) -> bool:
        return (
            isinstance(other, Approximately)
            and (self.shape, len(self.elements)) == (other.shape, len(other.elements))
            and all(map(self._is_close, self.elements, other.elements, strict=False))
        )

    def _is_close(self, left: Element, right: Element) -> bool:
        if left == right or (left.name, left.attributes) != (right.name, right.attributes):
            return left == right
        ours, theirs = approximation(self.shape, left), approximation(self.shape, right)
        tolerance = Q8_ERROR if self.shape.quantization == Q8 else ROUNDING_ERROR
        return bool(np.abs(ours - theirs).max() <= tolerance * np.abs(ours).max())
