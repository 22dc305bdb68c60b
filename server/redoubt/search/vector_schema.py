"""The arguments of a VECTOR field in FT.CREATE.

`schema.py` calls the parser. SVS-VAMANA fields use the same graph as HNSW fields, so each Vamana parameter
sets its HNSW counterpart.
"""

from __future__ import annotations

from dataclasses import dataclass
from math import inf
from typing import Final

from redoubt.commands.arguments import Arguments, integer_between, number
from redoubt.resp.replies import CommandError
from redoubt.search.languages import shown

FLAT: Final = b"FLAT"
HNSW: Final = b"HNSW"
VAMANA: Final = b"SVS-VAMANA"
_MANDATORY: Final = (b"TYPE", b"DIM", b"DISTANCE_METRIC")
# INITIAL_CAP and BLOCK_SIZE are allocation hints. A store grows in small steps and needs neither.
_OPTIONAL: Final = {
    FLAT: (b"INITIAL_CAP", b"BLOCK_SIZE"),
    HNSW: (b"INITIAL_CAP", b"BLOCK_SIZE", b"M", b"EF_CONSTRUCTION", b"EF_RUNTIME", b"EPSILON"),
    VAMANA: (b"GRAPH_MAX_DEGREE", b"CONSTRUCTION_WINDOW_SIZE", b"SEARCH_WINDOW_SIZE", b"EPSILON"),
}
_CHOICES: Final = {
    b"TYPE": (b"FLOAT32", b"FLOAT64", b"FLOAT16", b"BFLOAT16", b"INT8", b"UINT8"),
    b"DISTANCE_METRIC": (b"L2", b"IP", b"COSINE"),
}
# The upper bounds limit the memory of a vector, and the time of one step in a graph.
EF_RUNTIME_MAX: Final = 1_000_000
_RANGES: Final = {
    b"DIM": (1, 32768),
    b"INITIAL_CAP": (0, 1 << 40),
    b"BLOCK_SIZE": (1, 1 << 40),
    b"M": (2, 512),
    b"GRAPH_MAX_DEGREE": (4, 1024),
    b"EF_CONSTRUCTION": (1, 4096),
    b"CONSTRUCTION_WINDOW_SIZE": (1, 4096),
    b"EF_RUNTIME": (1, EF_RUNTIME_MAX),
    b"SEARCH_WINDOW_SIZE": (1, EF_RUNTIME_MAX),
}


@dataclass(frozen=True, slots=True)
class VectorSchema:
    """The settings of a VECTOR field. `degree` is the number of links in the lowest layer of the graph."""

    algorithm: bytes
    element_type: bytes
    dimensions: int
    metric: bytes
    degree: int
    ef_construction: int
    ef_runtime: int
    epsilon: float

    def describe(self) -> dict[bytes, bytes | int | float]:
        """Return the entries for FT.INFO."""
        entries: dict[bytes, bytes | int | float] = {
            b"algorithm": self.algorithm,
            b"data_type": self.element_type,
            b"dim": self.dimensions,
            b"distance_metric": self.metric,
        }
        if self.algorithm == HNSW:
            entries |= {b"M": self.degree // 2, b"ef_construction": self.ef_construction}
            entries[b"ef_runtime"] = self.ef_runtime
        elif self.algorithm == VAMANA:
            entries |= {b"graph_max_degree": self.degree, b"construction_window_size": self.ef_construction}
        return entries


def parse_vector_schema(arguments: Arguments) -> VectorSchema:
    """Consume `algorithm count name value ...`."""
    if (algorithm := arguments.peek()) not in _OPTIONAL:
        raise CommandError(b"Bad arguments for vector similarity algorithm: `%b`" % shown(algorithm))
    arguments.word()
    given = _parameters(arguments, algorithm)
    for name in _MANDATORY:
        if name not in given:
            raise CommandError(
                b"Missing mandatory parameter: cannot create %b index without specifying %b argument"
                % (algorithm, name)
            )
    return VectorSchema(
        algorithm=algorithm,
        element_type=given[b"TYPE"],
        dimensions=int(given[b"DIM"]),
        metric=given[b"DISTANCE_METRIC"],
        degree=int(given.get(b"GRAPH_MAX_DEGREE", 2 * int(given.get(b"M", 16)))),
        ef_construction=int(given.get(b"EF_CONSTRUCTION", given.get(b"CONSTRUCTION_WINDOW_SIZE", 200))),
        ef_runtime=int(given.get(b"EF_RUNTIME", given.get(b"SEARCH_WINDOW_SIZE", 10))),
        epsilon=number(given.get(b"EPSILON", b"0.01")),
    )


def _parameters(arguments: Arguments, algorithm: bytes) -> dict[bytes, bytes]:
    error = b"Bad arguments for vector similarity number of parameters: expected the count of the next words"
    count = integer_between(arguments.peek(), 0, arguments.left() - 1, error)
    arguments.word()
    if count % 2:
        raise CommandError(
            b"Bad number of arguments for vector similarity index: got %d but expected even number" % count
        )
    given = {arguments.keyword(): arguments.keyword() for _ in range(count // 2)}
    for name, value in given.items():
        if name not in _MANDATORY + _OPTIONAL[algorithm]:
            raise CommandError(
                b"Bad arguments for algorithm %b: %b is not supported" % (algorithm, shown(name))
            )
        error = b"Bad arguments for vector similarity %b index `%b`: expected " % (algorithm, name)
        if name in _RANGES:
            integer_between(value, *_RANGES[name], error + b"an integer from %d to %d" % _RANGES[name])
        elif name in _CHOICES:
            if value not in _CHOICES[name]:
                raise CommandError(error + b"one of " + b", ".join(_CHOICES[name]))
        elif not 0 < number(value, error + b"a number") < inf:
            raise CommandError(error + b"a positive number")
    return given
