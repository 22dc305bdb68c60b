"""The RDB format of a vector set, as Redis 8.0 to 8.8 write and read it.

    header       dimensions, element count, quantization + 256 * M, flags, [input dimensions, matrix]
    element      name, [attributes], quantized vector, number of parameters, parameters
    parameters   node ID, top layer, each layer's (link count, capacity, links), scales

Newer Redis releases add a number to each layer, and still read the form above. The reader keeps only the
links that Redoubt wrote (`imported_graph`). For other vectors, the server builds a graph in the background.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterator
from functools import partial
from typing import Final

import numpy as np

from redoubt.data.knn.decoding import InvalidVector
from redoubt.data.vector_sets.exported_graph import ExportedGraph
from redoubt.data.vector_sets.imported_graph import ImportedGraph
from redoubt.data.vector_sets.projection import matrix_bytes, matrix_slice
from redoubt.data.vector_sets.quantization import to_stored
from redoubt.data.vector_sets.shape import M_DEFAULT, Q8, Element, Shape
from redoubt.data.vector_sets.value import VectorSet, VectorSetView
from redoubt.persist.codec.module_fields import ModuleSource, ModuleWriter
from redoubt.persist.codec.source import RdbSource
from redoubt.persist.codec.steps import COPIED_BYTES
from redoubt.persist.value_types.interface import ValueReader

HAS_PROJECTION: Final = 1
HAS_ATTRIBUTES: Final = 2
# A node with one empty layer, and more than a node with the largest M in every layer.
PARAMETERS_MIN: Final = 5
PARAMETERS_MAX: Final = 1 << 19
# A batch ends at this many elements, or this many components and link slots. Adding it takes under 1 ms.
BATCH_ELEMENTS: Final = 128
BATCH_NUMBERS: Final = 1 << 16
# The memory budget does not see a batch, so a batch also ends after this much input.
BATCH_BYTES: Final = 256 << 10


def write_set(view: VectorSetView, out: ModuleWriter) -> Iterator[None]:
    """Append all fields."""
    shape = view.members.shape
    flags = HAS_PROJECTION * bool(shape.input_dimensions) | HAS_ATTRIBUTES * view.has_attributes
    out.unsigned_list([shape.dimensions, len(view.ids), shape.quantization | shape.m << 8, flags])
    if shape.input_dimensions:
        out.unsigned(shape.input_dimensions)
        yield from out.long_string(partial(matrix_slice, shape), matrix_bytes(shape))
    graph = ExportedGraph(view.members, view.ids)
    if view.is_portable:
        # The links come from the memory budget. As held bytes of the view, they would make the snapshot
        # hurry through the whole set, and its output is far larger than the links.
        yield from graph.build()
    for member_id, (name, attributes, blob, scales) in view.elements():
        for text in (name, attributes, blob) if view.has_attributes else (name, blob):
            if out.string(text):
                yield from out.pause()
        layers = graph.pop(member_id)
        parameters = [*graph.node_ids([member_id]), len(layers) - 1]
        for layer, links in enumerate(layers):
            capacity = max(len(links), shape.m if layer else 2 * shape.m)
            parameters += [len(links), capacity, *graph.node_ids(links)]
        if out.unsigned_list([len(parameters) + 1, *parameters, int.from_bytes(scales, "little")]):
            yield from out.pause()


class _Batch:
    """Elements that have been read, but not yet validated and added to their set."""

    def __init__(self) -> None:
        self.blobs: dict[bytes, bytes] = {}  # by name
        self.attributes: list[bytes] = []
        self.parameters = array("Q")
        self.parameter_counts: list[int] = []
        self.size_bytes = 0


class VectorSetReader(ValueReader):
    """Reads a set one element at a time, and converts the vectors and links in batches."""

    def __init__(self) -> None:
        self.vector_set: VectorSet | None = None
        self.graph: ImportedGraph
        self.batch = _Batch()
        self.count = 0
        self.has_attributes = False

    def read(self, source: RdbSource) -> VectorSet:
        if self.vector_set is None:
            self.vector_set = VectorSet(self._read_header(source))
            self.graph = ImportedGraph(self.vector_set.members.store)
            source.commit()
        vector_set = self.vector_set
        while vector_set.count() < self.count:
            self._fill_batch(source, vector_set)
            self._add_batch(source, vector_set)
            source.commit()
        if not self.count:
            raise source.empty()
        self.graph.finish()
        vector_set.measure()
        if source.limits.on_vectors_loaded is not None:
            source.limits.on_vectors_loaded(vector_set.members.store)
        return vector_set

    def unfinished(self) -> VectorSet | None:
        if self.vector_set is not None:
            self.vector_set.measure()
        return self.vector_set

    def _read_header(self, source: RdbSource) -> Shape:
        fields = ModuleSource(source)
        dimensions, self.count, settings, flags = fields.unsigned_list(4)
        self.has_attributes = bool(flags & HAS_ATTRIBUTES)
        input_dimensions = fields.unsigned() if flags & HAS_PROJECTION else 0
        shape = Shape(dimensions, settings & 0xFF, settings >> 8 or M_DEFAULT, input_dimensions)
        if not shape.is_valid() or flags > HAS_PROJECTION | HAS_ATTRIBUTES:
            raise source.unsupported("the header of a vector set", f"a vector set of {shape}, flags {flags}")
        if flags & HAS_PROJECTION and not _is_standard_matrix(shape, fields.string()):
            raise source.unsupported("Redis's projection matrix", "a vector set with another REDUCE matrix")
        return shape

    def _fill_batch(self, source: RdbSource, vector_set: VectorSet) -> None:
        fields, batch, shape = ModuleSource(source), self.batch, vector_set.shape
        count = min(BATCH_ELEMENTS, BATCH_NUMBERS // (shape.dimensions + 2 * shape.m) + 1)
        count = min(count, self.count - vector_set.count())
        while len(batch.blobs) < count and batch.size_bytes < BATCH_BYTES:
            name = fields.string()
            attributes = fields.string() if self.has_attributes else b""
            blob = fields.string()
            parameter_count = fields.unsigned()
            if not PARAMETERS_MIN <= parameter_count <= PARAMETERS_MAX:
                raise source.corrupt("the links of a vector", f"{parameter_count} parameters")
            batch.parameters.fromlist(fields.unsigned_list(parameter_count))  # the last possible Underrun
            if name in batch.blobs or vector_set.members.id_of(name) is not None:
                raise source.corrupt("distinct elements in a vector set", f"{name[:64]!r} twice")
            batch.blobs[name] = blob
            batch.attributes.append(attributes)
            batch.parameter_counts.append(parameter_count)
            batch.size_bytes += len(name) + len(attributes) + len(blob) + 8 * parameter_count
            source.commit()

    def _add_batch(self, source: RdbSource, vector_set: VectorSet) -> None:
        batch, self.batch = self.batch, _Batch()
        parameters, counts = np.frombuffer(batch.parameters, np.int64), np.array(batch.parameter_counts)
        scales = parameters[counts.cumsum() - 1].astype("<i8")
        if vector_set.shape.quantization != Q8:
            scales &= 0xFFFF_FFFF  # Redis leaves the second scale uninitialized, so it can be NaN.
        try:
            vector_set.members.extend(
                [*batch.blobs], batch.attributes, [*batch.blobs.values()], scales.tobytes()
            )
        except InvalidVector:
            for row, (name, blob) in enumerate(batch.blobs.items()):
                _require_valid(
                    source, vector_set.shape, Element(name, b"", blob, scales[row : row + 1].tobytes())
                )
            raise
        self.graph.add(parameters, counts)


def _require_valid(source: RdbSource, shape: Shape, element: Element) -> None:
    try:
        to_stored(shape, element)
    except InvalidVector as error:
        raise source.unsupported("a valid vector", f"{error} in the element {element.name[:64]!r}") from None


def _is_standard_matrix(shape: Shape, matrix: bytes) -> bool:
    return len(matrix) == matrix_bytes(shape) and all(
        matrix.startswith(matrix_slice(shape, first, first + COPIED_BYTES), first)
        for first in range(0, len(matrix), COPIED_BYTES)
    )
