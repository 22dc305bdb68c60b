"""Compare vector sets with those of Redis 8.8 on real embeddings, and FT.SEARCH KNN with VSIM.

    python -m bench.vectors [--count N] [--build compiled]

The goals are ratios to Redis of at least 1.11 for VSIM, and 0.77 for VADD and memory. FT.SEARCH may take 30%
more CPU time than VSIM. Each server uses its lowest EF that reaches a recall@10 of 0.95. CPU time covers all
threads, so VADD includes graph building.
"""

from __future__ import annotations

import argparse
import re
import time
from contextlib import ExitStack, closing
from pathlib import Path
from statistics import median
from typing import Any, Final

import numpy as np

from bench.support.embeddings import COUNT, embeddings
from bench.support.masters import STANDALONE, Master, programs, running_master
from bench.support.ratios import ratio_cell, ratio_of
from bench.support.report import MEASURED_WITH, describe_run, machine, row_of, run, table_of
from bench.support.servers import BUILDS, NEWEST_REDIS
from redoubt.resp.replies import ErrorReply

TITLE: Final = "Vectors"
QUERIES: Final = 500
NEIGHBORS: Final = 10
RECALL_MIN: Final = 0.95
EFS: Final = (*range(10, 100, 2), *range(100, 1001, 50))
ROUNDS: Final = 7
# The servers insert in turns, so that a change in the machine's speed affects all of them.
TURN_VECTORS: Final = 2500
POLL_S: Final = 0.2
# These rows describe the conditions of the comparison, and have no ratio.
CONDITIONS: Final = ("EF", "Recall@10")
SCHEMA: Final = "SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM 384 DISTANCE_METRIC COSINE"


def main() -> None:
    parser = argparse.ArgumentParser(description="Compare VADD and VSIM with Redis, and FT.SEARCH with VSIM.")
    parser.add_argument("--count", type=int, default=50_000, help="The number of vectors. Default: 50000.")
    parser.add_argument("--build", choices=list(BUILDS), default="compiled", help="Default: compiled.")
    run(parser, TITLE, table)


def table(options: argparse.Namespace) -> str:
    """Run all measurements, and return the results as Markdown."""
    if not NEIGHBORS < options.count <= COUNT - QUERIES:
        raise SystemExit(f"--count must be between {NEIGHBORS + 1} and {COUNT - QUERIES}")
    source = f"{MEASURED_WITH} {describe_run(options.build, machine())}, with {options.count:,} vectors."
    everything, commands = embeddings(), programs(options.build)
    vectors, queries = everything[: options.count], everything[-QUERIES:]
    truth = {
        query.tobytes(): set(np.argpartition(-products, NEIGHBORS)[:NEIGHBORS].tolist())
        for query, products in zip(queries, queries @ vectors.T, strict=True)
    }
    with ExitStack() as stack:
        subjects = [
            stack.enter_context(
                closing(kind(stack.enter_context(running_master(name, commands[name], STANDALONE))))
            )
            for kind, name in ((VectorSet, NEWEST_REDIS), (VectorSet, options.build), (Index, options.build))
        ]
        for start in range(0, len(vectors), TURN_VECTORS):
            for subject in subjects:
                subject.fill([vector.tobytes() for vector in vectors[start : start + TURN_VECTORS]])
        for subject in subjects:
            subject.tune(truth)
        for subject in subjects * ROUNDS:
            subject.time_queries(list(truth))
        redis, ours, index = (subject.results() for subject in subjects)
    rows = []
    for name in redis:
        reference, own = f"{redis[name]:g}", f"{ours[name]:g}"
        ratio = "" if name in CONDITIONS else ratio_cell(ratio_of(own, reference))
        rows.append(row_of([name, reference, own, ratio, f"{index[name]:g}"]))
    header = "| Measure | Redis 8.8 vector set | Redoubt vector set | Ratio | Redoubt FT index |"
    return "\n".join([*table_of(header, rows), "", source])


class VectorSet:
    """One server with a vector set that has the default options."""

    def __init__(self, master: Master) -> None:
        self.master = master
        self.connection = master.connect()
        self.count = self.insert_ns = self.ef = 0
        self.recall = 0.0
        self.query_ns: list[float] = []
        self.prepare()
        self.empty_bytes = self.memory()

    def prepare(self) -> None:
        """Make the server load its libraries, which is a fixed cost."""
        self.ask("VADD", "first", "VALUES", 1, 1, "element")

    def add(self, number: int, blob: bytes) -> None:
        self.ask("VADD", "vectors", "FP32", blob, number)

    def nearest(self, blob: bytes) -> list[bytes]:
        return list(self.ask("VSIM", "vectors", "FP32", blob, "COUNT", NEIGHBORS, "EF", self.ef))

    def fill(self, blobs: list[bytes]) -> None:
        before_ns = self.master.cpu_ns()
        for number, blob in enumerate(blobs, self.count):
            self.add(number, blob)
        while re.search(rb"search_pending_\w+:[1-9]", self.ask("INFO", "search")):
            time.sleep(POLL_S)
        self.insert_ns += self.master.cpu_ns() - before_ns
        self.count += len(blobs)

    def tune(self, truth: dict[bytes, set[int]]) -> None:
        for ef in EFS:
            self.ef = ef
            hits = sum(len(best & {*map(int, self.nearest(blob))}) for blob, best in truth.items())
            self.recall = hits / (NEIGHBORS * len(truth))
            if self.recall >= RECALL_MIN:
                return
        raise SystemExit(f"{self.master.name} reached a recall of only {self.recall:.3f}")

    def time_queries(self, blobs: list[bytes]) -> None:
        before_ns = self.master.cpu_ns()
        for blob in blobs:
            self.nearest(blob)
        self.query_ns.append((self.master.cpu_ns() - before_ns) / len(blobs))

    def results(self) -> dict[str, float]:
        used, resident = (now - empty for now, empty in zip(self.memory(), self.empty_bytes, strict=True))
        return {
            "Insert, CPU µs": round(self.insert_ns / self.count / 1000),
            "Query, CPU µs": round(median(self.query_ns) / 1000),
            "`used_memory`, bytes per vector": round(used / self.count),
            "RSS growth, bytes per vector": round(resident / self.count),
            "EF": self.ef,
            "Recall@10": round(self.recall, 3),
        }

    def memory(self) -> list[int]:
        """Return used_memory and the RSS."""
        used = re.findall(rb"used_memory:(\d+)", self.ask("INFO", "memory"))[0]
        resident_kib = re.findall(rb"VmRSS:\s*(\d+)", Path(f"/proc/{self.master.pid}/status").read_bytes())[0]
        return [int(used), 1024 * int(resident_kib)]

    def ask(self, *words: bytes | str | int) -> Any:
        reply = self.connection.ask(*words)
        if isinstance(reply, ErrorReply):
            raise SystemExit(f"{self.master.name} refused {words[0]!r}: {reply.text.decode()}")
        return reply

    def close(self) -> None:
        self.connection.close()


class Index(VectorSet):
    """One server with an HNSW index over hashes."""

    def prepare(self) -> None:
        self.ask("FT.CREATE", "vectors", *SCHEMA.split())

    def add(self, number: int, blob: bytes) -> None:
        self.ask("HSET", number, "v", blob)

    def nearest(self, blob: bytes) -> list[bytes]:
        query = f"*=>[KNN {NEIGHBORS} @v $q EF_RUNTIME {self.ef}]"
        options = ("NOCONTENT", "SORTBY", "__v_score", "DIALECT", 2)
        return list(self.ask("FT.SEARCH", "vectors", query, "PARAMS", 2, "q", blob, *options)[1:])


if __name__ == "__main__":
    main()
