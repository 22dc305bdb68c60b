"""Measure search at production size, beside RediSearch, tantivy and the vector sets of Redis.

    python -m bench.search [--documents 1000000] [--parts text,shards]

The parts are in `bench.support.search`. The goals are ratios of at least 1 for GROUPBY and SORTBY, 0.67 for
other queries beside RediSearch, 0.2 beside tantivy, and 0.5 for restarts. A vector may take 2.3 times its raw
size in RSS, and 4 times in JSON. Three shards may take 3 times the CPU time of one server. An overloaded
server should answer at 80% of its sustainable rate.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from bench.support.report import (
    BUILDS_HELP,
    MEASURED_WITH,
    WRITE_HELP,
    Report,
    describe_run,
    processors,
    publish,
    row_of,
)
from bench.support.search import overload, selective, text, vectors
from bench.support.search.node import Node, running
from bench.support.search.rows import Row, table
from bench.support.servers import commands

PARTS: Final = ("text", "restarts", "shards", "overload", "vectors", "selective")
TEXT_TITLE: Final = "Large search results"
RESTARTS_TITLE: Final = "Search restarts"
LOAD_TITLE: Final = "Search on shards and under load"
VECTORS_TITLE: Final = "Vector restarts and memory"


def main() -> None:
    parser = argparse.ArgumentParser(description="Measure search at production size.")
    parser.add_argument(
        "--documents",
        type=int,
        default=1_000_000,
        help="Size of the larger index. The smaller index has a tenth.",
    )
    parser.add_argument("--vectors", type=int, default=100_000, help="The number of vectors.")
    parser.add_argument("--parts", default=",".join(PARTS), help="Default: %(default)s.")
    parser.add_argument("--only", default="compiled", help=BUILDS_HELP)
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    if options.documents <= 0 or options.documents % 10_000:
        parser.error("--documents must be a positive multiple of 10000")
    if unknown := set(options.parts.split(",")) - set(PARTS):
        parser.error(f"--parts has no part {min(unknown)}")
    for name, start in commands(options.only.split(",")).items():
        if name != "redis-server":  # the reference server has no search module
            measure(name, start, options)


def measure(name: str, start: list[str], options: argparse.Namespace) -> None:
    parts, small = options.parts.split(","), options.documents // 10
    tables: dict[str, list[Row]] = {}

    def record(title: str, prefix: str, rows: Iterable[Row]) -> None:
        for row in rows:
            tables.setdefault(title, []).append(row._replace(work=prefix + row.work))
            print(row_of(tables[title][-1].cells()), flush=True)

    def compare(node: Node, count: int) -> None:
        with text.filled_peer(count) as peer:
            if "text" in parts:
                record(TEXT_TITLE, f"{count:,} documents: ", text.beside_peers(node, peer, count))
            if "restarts" in parts:
                record(RESTARTS_TITLE, f"{count:,} documents: ", text.restarts(node, peer))

    has_peer = bool({"text", "restarts"} & {*parts})
    if has_peer or {"shards", "overload"} & {*parts}:
        with running(start) as node:
            text.fill(node, small)
            if has_peer:
                compare(node, small)
            if "shards" in parts:
                record(LOAD_TITLE, "", text.on_shards(start, node, small))
            if "overload" in parts:
                record(LOAD_TITLE, "", overload.measure(node))
    if has_peer:
        with running(start) as node:
            text.fill(node, options.documents)
            compare(node, options.documents)
    if "vectors" in parts:
        record(VECTORS_TITLE, "", vectors.measure(start, options.vectors))
    for title, rows in tables.items():
        source = f"{MEASURED_WITH} {describe_run(name, processors())}."
        publish("\n".join([*table(rows), "", source]), title, options.write)
    if "selective" in parts:
        report = Report(selective.TITLE, options.write)
        selective.measure(name, start, options.documents, report)
        report.close()


if __name__ == "__main__":
    main()
