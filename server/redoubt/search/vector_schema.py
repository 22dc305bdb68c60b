"""The arguments of a VECTOR field in FT.CREATE.

`schema.py` calls the parser. SVS-VAMANA fields use the same graph as HNSW fields, so each Vamana parameter
sets its HNSW counterpart. As in Redis Open Source, every COMPRESSION means 8 bits for each component.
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
    VAMANA: (
        b"GRAPH_MAX_DEGREE", b"CONSTRUCTION_WINDOW_SIZE", b"SEARCH_WINDOW_SIZE", b"EPSILON",
        b"COMPRESSION", b"TRAINING_THRESHOLD", b"REDUCE",
    ),
}  # fmt: skip
_CHOICES: Final = {
    b"TYPE": (b"FLOAT32", b"FLOAT64", b"FLOAT16", b"BFLOAT16", b"INT8", b"UINT8"),
    b"DISTANCE_METRIC": (b"L2", b"IP", b"COSINE"),
    b"COMPRESSION": (b"LVQ8", b"LVQ4", b"LVQ4X4", b"LVQ4X8", b"LEANVEC4X8", b"LEANVEC8X8", b"GLOBALSQ8"),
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
    b"TRAINING_THRESHOLD": (1024, 100 * 1024),
    b"REDUCE": (1, 32768),
}
TRAINING_THRESHOLD_DEFAULT: Final = 10 * 1024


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
    training_threshold: int = 0  # the number of vectors at which the field is compressed, or 0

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
        if self.training_threshold:
            entries |= {b"compression": b"GlobalSQ8", b"training_threshold": self.training_threshold}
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
        training_threshold=_training_threshold(given),
    )


def _training_threshold(given: dict[bytes, bytes]) -> int:
    compression = given.get(b"COMPRESSION", b"")
    if b"REDUCE" in given and not compression.startswith(b"LEANVEC"):
        raise CommandError(b"REDUCE is irrelevant when compression is not of type LeanVec")
    if not compression:
        if b"TRAINING_THRESHOLD" in given:
            raise CommandError(b"TRAINING_THRESHOLD is irrelevant when compression was not requested")
        return 0
    if given[b"TYPE"] not in (b"FLOAT32", b"FLOAT16"):
        raise CommandError(b"COMPRESSION needs the TYPE FLOAT32 or FLOAT16")
    return int(given.get(b"TRAINING_THRESHOLD", TRAINING_THRESHOLD_DEFAULT))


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
