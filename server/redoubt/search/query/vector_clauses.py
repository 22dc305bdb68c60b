"""KNN and VECTOR_RANGE: their attributes, and their searches.

Both search only among the documents that pass the rest of the query. BATCH_SIZE and SHARD_K_RATIO tune how
Redis approximates that result. Redoubt validates them, and has no such approximation to tune.
"""

from __future__ import annotations

from math import inf
from typing import Final

from pyroaring import BitMap

from redoubt.commands.arguments import integer_between, number
from redoubt.data.knn.decoding import InvalidVector, from_blob
from redoubt.data.knn.store import EXACT
from redoubt.data.work import Work
from redoubt.resp.replies import CommandError
from redoubt.search.index.vector_index import VectorIndex
from redoubt.search.languages import shown
from redoubt.search.query.clauses import Clause, Cost
from redoubt.search.query.field_clauses import number_of
from redoubt.search.query.syntax import Parameters, Similarity, value_of
from redoubt.search.vector_schema import EF_RUNTIME_MAX, FLAT, HNSW, VAMANA

_ERROR: Final = b"Error parsing vector similarity query: "
_KNN: Final = (b"hybrid_policy", b"batch_size", b"shard_k_ratio")
_KNN_ATTRIBUTES: Final = {FLAT: _KNN, HNSW: (*_KNN, b"ef_runtime"), VAMANA: (*_KNN, b"search_window_size")}


class _VectorQuery:
    """The validated operands of a vector clause."""

    def __init__(
        self, field: VectorIndex, node: Similarity, parameters: Parameters, accepted: tuple[bytes, ...]
    ) -> None:
        self.field = field
        self._node = node
        try:
            self.vector = from_blob(field.options, value_of(node.vector, parameters))
        except InvalidVector as error:
            raise CommandError(_ERROR + b"query %b." % str(error).encode()) from None
        self.ef, self.epsilon, self.is_exact = field.schema.ef_runtime, field.schema.epsilon, False
        for name, operand in node.attributes.items():
            if name in accepted:
                self._set(name, value_of(operand, parameters))
            elif name != b"yield_distance_as":
                option = (shown(name.upper()), field.schema.algorithm)
                raise CommandError(_ERROR + b"Invalid option %b for this query on a %b field" % option)

    def description(self, alias: bytes | None) -> bytes:
        names = (self._node.vector.name, self.field.field.name)
        text = b"`$%b` in vector index associated with field @%b" % names
        return text if alias is None else text + b", yields distance as `%b`" % alias

    def _set(self, name: bytes, value: bytes) -> None:
        error = _ERROR + b"Invalid value (%b) was given for %b" % (shown(value), name.upper())
        if name == b"hybrid_policy":
            if value.upper() not in (b"BATCHES", b"ADHOC_BF"):
                raise CommandError(error)
            self.is_exact = value.upper() == b"ADHOC_BF"
        elif name in (b"ef_runtime", b"search_window_size"):
            self.ef = integer_between(value, 1, EF_RUNTIME_MAX, error)
        elif name == b"batch_size":
            integer_between(value, 1, 1 << 32, error)
        elif not 0 < (amount := number(value, error)) < inf or (name == b"shard_k_ratio" and amount > 1):
            raise CommandError(error)
        elif name == b"epsilon":
            self.epsilon = amount


class Knn:
    """The nearest `count` documents, whose distances are called `name`."""

    def __init__(
        self, field: VectorIndex, node: Similarity, parameters: Parameters, count: int, name: bytes
    ) -> None:
        self.count = count
        self.name = name
        self._query = _VectorQuery(field, node, parameters, _KNN_ATTRIBUTES[field.schema.algorithm])

    def search(self, allowed: BitMap | None) -> Work[dict[int, float]]:
        query = self._query
        return query.field.nearest(query.vector, self.count, allowed, EXACT if query.is_exact else query.ef)

    def label(self) -> bytes:
        return b"{K=%d nearest vectors to %b}" % (self.count, self._query.description(self.name))


class VectorRange(Clause):
    """The documents up to a distance."""

    cost = Cost.PER_DOCUMENT

    def __init__(self, field: VectorIndex, node: Similarity, parameters: Parameters) -> None:
        self.alias = node.alias(parameters)
        self.distances: dict[int, float] = {}
        # A FLAT search is exact, which satisfies any EPSILON.
        self._query = _VectorQuery(field, node, parameters, (b"epsilon",))
        self._radius = number_of(node.limit, parameters)
        if self._radius < 0:
            raise CommandError(_ERROR + b"negative radius (%g) given in a range query" % self._radius)

    def select(self, within: BitMap) -> Work[BitMap]:
        """Search among the candidates.

        A rerun replaces their distances, and keeps those of other documents.
        """
        query = self._query
        found = yield from query.field.within(query.vector, self._radius, within.copy(), query.epsilon)
        for document_id in self.matched & within:
            self.distances.pop(document_id, None)
        self.distances |= found
        return BitMap(found)

    def label(self) -> bytes:
        description = self._query.description(self.alias)
        return b"VECTOR {Vectors that are within %g distance radius from %b}" % (self._radius, description)
