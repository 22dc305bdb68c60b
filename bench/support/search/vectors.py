"""The memory of indexed vectors, and restarts beside the vector sets of Redis 8.8.

Neither depends on what the vectors mean, so they are random points near a space of few dimensions.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from typing import Final

import numpy as np
from numpy.typing import NDArray

from bench.support.search.node import Command, Node, running
from bench.support.search.rows import Row
from bench.support.servers import NEWEST_REDIS
from bench.support.workloads import Words
from testbed.reference_servers import reference_program

DIMENSIONS: Final = 384
RAW_BYTES: Final = 4 * DIMENSIONS
COMMON: Final = f"TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC COSINE"
JSON_VECTORS_MAX: Final = 5000
QUERIES: Final = 50
REDIS: Final = "a vector set of Redis 8.8"


def measure(command: list[str], count: int) -> Iterator[Row]:
    random = np.random.default_rng(1)
    vectors = random.standard_normal((count + QUERIES, 16), np.float32) @ random.standard_normal(
        (16, DIMENSIONS), np.float32
    )
    vectors /= np.linalg.norm(vectors, axis=1, keepdims=True)
    vectors, queries = vectors[:count], [vector.tobytes() for vector in vectors[count:]]
    similar: list[Command] = [("VSIM", "set", "FP32", query) for query in queries]
    times = []
    for program in ([reference_program(NEWEST_REDIS)], command):
        with running(program) as node:
            node.load([b"VADD", b"set", b"FP32", row.tobytes(), b"%d" % n] for n, row in enumerate(vectors))
            times.append(_restart_s(node, similar))
    yield Row("Restart until `VSIM` is fast", times[1], times[0], "s", REDIS, has_peer=True)
    knn = ("FT.SEARCH", "index", "*=>[KNN 10 @v $q]", "NOCONTENT", "DIALECT", 2, "PARAMS", 2, "q")
    with running(command) as node:
        node.ask("FT.CREATE", "index", *f"SCHEMA v VECTOR HNSW 6 {COMMON}".split())
        resident = _growth(node, vectors, _hash, lambda: 1024 * node.server.resident_kib())
        yield Row(
            "Restart until KNN is fast",
            _restart_s(node, [(*knn, one) for one in queries]),
            times[0],
            "s",
            REDIS,
            has_peer=True,
        )
    yield Row("RSS of a vector in an indexed hash", resident, RAW_BYTES, "B", "raw")
    with running(command) as node:
        node.ask("FT.CREATE", "index", *f"ON JSON SCHEMA $.v AS v VECTOR HNSW 6 {COMMON}".split())
        used = _growth(node, vectors[:JSON_VECTORS_MAX], _document, lambda: node.info("used_memory"))
    yield Row("`used_memory` of a vector in indexed JSON", used, RAW_BYTES, "B", "raw")


def _hash(number: int, vector: NDArray[np.float32]) -> Words:
    return [b"HSET", b"doc:%d" % number, b"v", vector.tobytes()]


def _document(number: int, vector: NDArray[np.float32]) -> Words:
    return [b"JSON.SET", b"doc:%d" % number, b"$", json.dumps({"v": vector.tolist()}).encode()]


def _growth(
    node: Node,
    vectors: NDArray[np.float32],
    write: Callable[[int, NDArray[np.float32]], Words],
    size: Callable[[], float],
) -> float:
    """Write vectors, and return the growth of a size for each vector."""
    before = size()
    node.load(write(number, vector) for number, vector in enumerate(vectors))
    node.settle()
    return (size() - before) / len(vectors)


def _restart_s(node: Node, queries: list[Command]) -> float:
    """Restart a server, and check that the graph finds nearly the same neighbors afterwards."""
    node.settle()
    before = [set(node.ask(*query)) for query in queries]
    seconds = node.restart_s(queries[0])
    kept = sum(len(found & set(node.ask(*query))) for found, query in zip(before, queries, strict=True))
    assert kept >= 0.97 * sum(map(len, before)), kept
    return seconds
