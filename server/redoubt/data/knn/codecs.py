"""How vectors are stored and compared. A code is the stored form of one vector.

Codes have the layout of faiss's flat indexes, so a graph needs no copy of its own. A raw distance is the
number that faiss computes, and `distances` converts raw distances to those of the metric.
"""

from __future__ import annotations

import math
import weakref
from functools import cached_property, lru_cache
from typing import Any, Final

import faiss as typed_faiss
import numpy as np
from numpy.typing import NDArray

from redoubt.data.knn.decoding import Vector
from redoubt.data.knn.options import ElementType, Metric, VectorOptions

type Codes = NDArray[np.uint8]  # one code in each row
type Distances = NDArray[np.float32]
type Operand = NDArray[Any]  # one or more vectors, in the form that faiss accepts

faiss: Any = typed_faiss  # the library's type stubs omit its pointer interface
pointer: Final = faiss.swig_ptr

_QUANTIZERS: Final = {
    ElementType.FLOAT16: faiss.ScalarQuantizer.QT_fp16,
    ElementType.BFLOAT16: faiss.ScalarQuantizer.QT_bf16,
    ElementType.INT8: faiss.ScalarQuantizer.QT_8bit_direct_signed,
    ElementType.UINT8: faiss.ScalarQuantizer.QT_8bit_direct,
}
_ONE: Final = np.ones((), np.float32)
_FLOAT32_MAX: Final = np.finfo(np.float32).max
# Rounding a unit vector to FLOAT16 changes its squared length by less than this.
FLOAT16_ERROR_MAX: Final = 0.001
# Stores with equal options share a codec. An application has only a few kinds of vectors.
SHARED_CODECS_MAX: Final = 64


@lru_cache(SHARED_CODECS_MAX)
def codec_for(options: VectorOptions) -> Codec:
    """Return the codec for a store."""
    if options.element_type is ElementType.BIT:
        return BitCodec(options)
    if options.ranges:
        return RangeCodec(options)
    return ScalarCodec(options) if options.element_type in _QUANTIZERS else Codec(options)


def normalized(vector: Vector) -> tuple[Vector, float]:
    """Return the vector scaled to length 1, and its original length. A zero vector stays zero."""
    wide = vector.astype(np.float64)  # squares can overflow float32
    length = math.sqrt(wide.dot(wide))
    return (wide / length).astype(np.float32) if length else np.zeros_like(vector), length


def _normalized_rows(vectors: Vector) -> Vector:
    wide = vectors.astype(np.float64)
    lengths = np.sqrt(wide[:, None, :] @ wide[:, :, None]).ravel()  # sums in the same order as `dot`
    is_zero = lengths == 0
    wide[is_zero], lengths[is_zero] = 0, 1
    wide /= lengths[:, None]
    return wide.astype(np.float32)


class Codec:
    """Stores float32 components."""

    raw_type: type = np.float32

    def __init__(self, options: VectorOptions) -> None:
        self.options = options
        self.code_bytes = 4 * options.dimensions
        self.is_cosine = options.metric is Metric.COSINE
        self.is_euclidean = options.metric is Metric.L2

    @cached_property
    def zero_code(self) -> bytes:
        return self.encode(np.zeros(self.options.dimensions, np.float32))

    def encode(self, vector: Vector) -> bytes:
        return self.query(vector).tobytes()

    def encode_all(self, vectors: Vector) -> Codes:
        """Encode each row. Stored graphs have checksums of codes, so the result must match `encode`."""
        return (_normalized_rows(vectors) if self.is_cosine else vectors).view(np.uint8)

    def decode(self, codes: Codes) -> Vector:
        return codes.view(np.float32)

    def query(self, vector: Vector) -> Operand:
        """Prepare a vector for `compare` and for graph searches."""
        return normalized(vector)[0] if self.is_cosine else vector

    def operands(self, codes: Codes) -> Operand:
        """Prepare stored vectors for insertion into a graph, which encodes them to the same codes."""
        return self.decode(codes)

    def compare(self, query: Operand, codes: Codes, rows: NDArray[np.int64]) -> Distances:
        """Return the distances from the query to the given rows."""
        raw = np.empty(len(rows), np.float32)
        kernel = faiss.fvec_L2sqr_by_idx if self.is_euclidean else faiss.fvec_inner_products_by_idx
        vectors = codes.view(np.float32)
        kernel(pointer(raw), pointer(query), pointer(vectors), pointer(rows), len(query), 1, len(rows))
        return self.distances(raw)

    def ranking(self, left: Codes, right: Codes) -> Distances:
        """Return a matrix of numbers that have the order of the distances between two groups of codes."""
        ours, theirs = self.decode(left), self.decode(right)
        with np.errstate(over="ignore", invalid="ignore"):
            ranks: Distances = -2 * (ours @ theirs.T)
            if self.is_euclidean:
                ranks += np.einsum("ij,ij->i", ours, ours)[:, None] + np.einsum("ij,ij->i", theirs, theirs)
        return np.fmin(ranks, _FLOAT32_MAX)  # also replaces NaN

    def distances(self, raw: Distances) -> Distances:
        if not self.is_euclidean:
            return 1 - raw
        return raw * np.float32(0.5) if self.is_cosine else raw

    def new_storage(self) -> tuple[Any, Any]:
        """Return an empty flat faiss index, and the C++ vector of its codes."""
        storage = faiss.IndexFlat(self.options.dimensions, self._faiss_metric())
        return storage, storage.codes

    def new_graph(self, storage: Any, m: int) -> Any:
        return faiss.IndexHNSW(storage, m)

    def _faiss_metric(self) -> Any:
        return faiss.METRIC_L2 if self.is_euclidean else faiss.METRIC_INNER_PRODUCT


class ScalarCodec(Codec):
    """Stores components of 8 or 16 bits.

    COSINE stores unit vectors, so integers become FLOAT16. Rounding changes a vector's length slightly. Half
    the squared Euclidean distance is insensitive to that, and equals the cosine distance of unit vectors.
    """

    def __init__(self, options: VectorOptions) -> None:
        super().__init__(options)
        self.quantizer = self._new_quantizer()
        self.code_bytes = self.quantizer.code_size
        self.is_euclidean = options.metric is not Metric.IP
        self.scanner = self.quantizer.select_InvertedListScanner(self._faiss_metric(), None, True, None)
        self.scanner.list_no = 0
        # Do not set `thisown` on an object that Python never owned. SWIG would free its own type table.
        weakref.finalize(self, faiss.InvertedListScanner.__swig_destroy__, self.scanner)

    def encode(self, vector: Vector) -> bytes:
        return self._code(vector).tobytes()

    def encode_all(self, vectors: Vector) -> Codes:
        return self._quantized(_normalized_rows(vectors) if self.is_cosine else vectors, len(vectors))

    def decode(self, codes: Codes) -> Vector:
        vectors = np.empty((len(codes), self.options.dimensions), np.float32)
        self.quantizer.decode_c(pointer(codes), pointer(vectors), len(codes))
        return vectors

    def query(self, vector: Vector) -> Operand:
        return self.decode(self._code(vector)).ravel() if self.is_cosine else vector

    def compare(self, query: Operand, codes: Codes, rows: NDArray[np.int64]) -> Distances:
        # The scanner is faiss's only way to compare foreign codes without decoding them. It fills a heap.
        count, chosen = len(rows), codes.take(rows, 0)
        heap = np.full(count, np.inf if self.is_euclidean else -np.inf, np.float32)
        positions = np.full(count, count, np.int64)
        raw = np.full(count + 1, heap[0])
        self.scanner.set_query(pointer(query))
        self.scanner.scan_codes(count, pointer(chosen), None, pointer(heap), pointer(positions), count)
        raw[positions] = heap
        distances = self.distances(raw[:count])
        if self.is_cosine:
            _correct_zero_vectors(distances, query, chosen)
        return distances

    def new_storage(self) -> tuple[Any, Any]:
        storage = faiss.IndexScalarQuantizer(self.quantizer.d, self.quantizer.qtype, self._faiss_metric())
        return storage, storage.codes

    def _new_quantizer(self) -> Any:
        stored_type = ElementType.FLOAT16 if self.is_cosine else self.options.element_type
        return faiss.ScalarQuantizer(self.options.dimensions, _QUANTIZERS[stored_type])

    def _code(self, vector: Vector) -> Codes:
        return self._quantized(super().query(vector), 1)

    def _quantized(self, vectors: Vector, count: int) -> Codes:
        codes = np.empty((count, self.code_bytes), np.uint8)
        self.quantizer.compute_codes_c(pointer(vectors), pointer(codes), count)
        return codes


def _correct_zero_vectors(distances: Distances, query: Operand, codes: Codes) -> None:
    """Give zero vectors the cosine distance 1. The Euclidean formula gives about 0.5 instead."""
    if query.any():
        suspects = np.flatnonzero(abs(distances - 0.5) < FLOAT16_ERROR_MAX)
        distances[suspects[~codes[suspects].any(axis=1)]] = 1
    else:
        distances.fill(1)


class RangeCodec(ScalarCodec):
    """Divides the range of each dimension into 256 levels. A component outside its range takes the limit."""

    def query(self, vector: Vector) -> Operand:
        return Codec.query(self, vector)

    def new_storage(self) -> tuple[Any, Any]:
        storage, codes = super().new_storage()
        faiss.copy_array_to_vector(self._ranges(), storage.sq.trained)
        storage.is_trained = True
        return storage, codes

    def _new_quantizer(self) -> Any:
        quantizer = faiss.ScalarQuantizer(self.options.dimensions, faiss.ScalarQuantizer.QT_8bit)
        faiss.copy_array_to_vector(self._ranges(), quantizer.trained)
        return quantizer

    def _ranges(self) -> NDArray[np.float32]:
        ranges = np.frombuffer(self.options.ranges, "<f4").astype(np.float32)
        if len(ranges) != 2 * self.options.dimensions or not np.isfinite(ranges).all():
            raise ValueError("the ranges do not fit the vectors")
        return ranges


class BitCodec(Codec):
    """Stores the signs of the components, padded to 64 bits. The distance is the cosine distance of signs."""

    raw_type = np.int32

    def __init__(self, options: VectorOptions) -> None:
        super().__init__(options)
        self.code_bytes = (options.dimensions + 63) // 64 * 8

    def encode_all(self, vectors: Vector) -> Codes:
        bits = np.zeros((len(vectors), 8 * self.code_bytes), np.bool_)
        bits[:, : self.options.dimensions] = vectors > 0
        return np.packbits(bits, axis=1, bitorder="little")

    def decode(self, codes: Codes) -> Vector:
        bits = np.unpackbits(codes, axis=1, count=self.options.dimensions, bitorder="little")
        return np.where(bits, _ONE, -_ONE)

    def query(self, vector: Vector) -> Operand:
        bits = np.zeros(8 * self.code_bytes, np.bool_)
        bits[: len(vector)] = vector > 0
        return np.packbits(bits, bitorder="little")

    def operands(self, codes: Codes) -> Operand:
        return codes

    def compare(self, query: Operand, codes: Codes, rows: NDArray[np.int64]) -> Distances:
        raw = np.empty(len(rows), np.int32)
        chosen = codes.take(rows, 0)
        faiss.hammings(pointer(query), pointer(chosen), 1, len(rows), self.code_bytes, pointer(raw))
        return self.distances(raw)

    def distances(self, raw: NDArray[Any]) -> Distances:
        return np.asarray(raw * (2 / self.options.dimensions), np.float32)

    def new_storage(self) -> tuple[Any, Any]:
        storage = faiss.IndexBinaryFlat(8 * self.code_bytes)
        return storage, storage.xb

    def new_graph(self, storage: Any, m: int) -> Any:
        return faiss.IndexBinaryHNSW(storage, m)
