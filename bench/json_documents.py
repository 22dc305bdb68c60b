"""Measure the memory and CPU time of JSON documents against strings, and the memory of an idle server.

    python -m bench.json_documents [--all-commands] [--write docs/reference/benchmarks.md]

CPU time is the server's, in pipelines of 50. The two sides of a row alternate, and the median counts.
Memory is the growth of the resident set of a new server. `--baseline` names the `redoubt-server` of an older
commit, with which the idle memory is compared.
"""

from __future__ import annotations

import argparse
import json
import os
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from statistics import median
from typing import Final

from bench.commands import SocketClients
from bench.support.command_rows.json_documents import ROWS, order
from bench.support.command_rows.replies import check_no_error, comparable
from bench.support.command_rows.row import Row
from bench.support.command_rows.runner import Requests, prepared
from bench.support.masters import STANDALONE, pinned, running_master
from bench.support.report import MEASURED_WITH, describe_run, machine, row_of, run, table_of
from bench.support.servers import BUILDS

TITLE: Final = "JSON documents"
# The size of a document, and the highest cost of its JSON.SET relative to SET.
SIZES: Final = {"200 B": (200, 2.0), "2 KB": (2048, 5.0)}
BURSTS: Final = 5
MEGABYTE: Final = 1_000_000


def main() -> None:
    parser = argparse.ArgumentParser(description="Measure the memory and CPU time of JSON documents.")
    parser.add_argument("--build", choices=BUILDS, default="compiled", help="Default: compiled.")
    parser.add_argument("--baseline", help="The redoubt-server to compare the idle memory with.")
    parser.add_argument("--rounds", type=int, default=7, help="Rounds of each CPU measurement.")
    parser.add_argument("--megabytes", type=int, default=100, help="Data in each memory measurement.")
    parser.add_argument("--all-commands", action="store_true", help="Also measure every JSON command.")
    run(parser, TITLE, table)


def table(options: argparse.Namespace) -> str:
    """Run all measurements, and return the results as Markdown."""
    program = BUILDS[options.build]
    rows = [idle_row(program, options.baseline)]
    for label, (size_bytes, _) in SIZES.items():
        document, string = (
            bytes_per_key(program, command, order(size_bytes), options.megabytes)
            for command in ("JSON.SET $key $ @text", "SET $key @text")
        )
        rows.append(difference_row(f"Bytes per key, {label}, against a string", document, string, 1.2))
    with connected(program) as clients, pinned([clients.master]):
        for row, reference, goal in [*root_comparisons(), *update_comparisons()]:
            rounds = [(cpu_ns(clients, row), cpu_ns(clients, reference)) for _ in range(options.rounds)]
            cost, reference_cost = map(median, zip(*rounds, strict=True))
            rows.append(
                difference_row(f"{row.name}, against {reference.name} (ns)", cost, reference_cost, goal)
            )
        for row in ROWS if options.all_commands else []:
            rows.append(row_of([f"{row.name} (ns)", f"{cpu_ns(clients, row):,.0f}", "", "", ""]))
    head = "| Measurement | Result | Reference | Difference | Goal: at most |"
    return "\n".join(
        [*table_of(head, rows), "", f"{MEASURED_WITH} {describe_run(options.build, machine())}."]
    )


def root_comparisons() -> Iterator[tuple[Row, Row, float]]:
    """Yield a command on a whole document, the command for the same text as a string, and the goal."""
    for label, (size_bytes, set_goal) in SIZES.items():
        texts = {"text": order(size_bytes), "spaced": order(size_bytes, (", ", ": "))}
        for name, operation, plain, goal in (
            ("JSON.GET", "JSON.GET $key", "GET $key", 1.3),
            ("JSON.GET $", "JSON.GET $key $", "GET $key", 1.3),
            ("JSON.SET", "JSON.SET $key $ @text", "SET $key @text", set_goal),
            ("JSON.SET with spaces", "JSON.SET $key $ @spaced", "SET $key @spaced", set_goal),
        ):
            row = Row(f"{name}, {label}", operation, "JSON.SET $key $ @text", literals=texts)
            yield row, Row(plain.split()[0], plain, "SET $key @text", literals=texts), goal


def update_comparisons() -> Iterator[tuple[Row, Row, float]]:
    """Yield the update of one number in a document of 1 MB and of 10 KB. Ten paths spread the positions."""
    for shape, build, path in (("array", order, "$.items[#0].quantity"), ("object", counters, "$.user#7")):
        large, small = (
            Row(
                name,
                "10x[JSON.NUMINCRBY document @path# 1;]",
                "JSON.SET document $ @text",
                operations=50,
                literals={"text": build(size_bytes)}
                | {f"path{n}": path.replace("#", str(n * stride)).encode() for n in range(1, 11)},
            )
            for name, size_bytes, stride in (
                (f"10 JSON.NUMINCRBY, {shape} of 1 MB", MEGABYTE, 101),
                ("10 KB", 10_000, 1),
            )
        )
        yield large, small, 3.0


def counters(size_bytes: int) -> bytes:
    """Return a flat object of about this size."""
    return json.dumps({f"user{number}": 1000 for number in range(size_bytes // 16)}).encode()


def cpu_ns(clients: SocketClients, row: Row) -> float:
    """Return the median CPU time of one operation."""
    with prepared(Requests(row), clients) as row_run:
        bursts = [clients.measure_burst(row_run) for _ in range(BURSTS)]
    comparable(row, bursts[-1][0])
    return median(duration_ns for _, duration_ns in bursts) / row.operations


def bytes_per_key(program: str, command: str, text: bytes, megabytes: int) -> float:
    """Fill a new server, and return the growth of its resident set for each key."""
    row = Row("fill", command, operations=megabytes * MEGABYTE // len(text), literals={"text": text})
    with connected(program) as clients:
        before = resident_bytes(clients)
        for write in Requests(row).writes:
            check_no_error(clients.exchange(write))
        return (resident_bytes(clients) - before) / row.operations


def idle_row(program: str, baseline: str | None) -> str:
    """Return the table row for the resident set of a server without keys."""
    sizes = []
    for each in filter(None, (program, baseline)):
        with connected(each) as clients:
            sizes.append(resident_bytes(clients) / MEGABYTE)
    comparison = [f"{sizes[1]:.1f}", f"{sizes[0] - sizes[1]:+.1f}"] if baseline else ["", ""]
    return row_of(["Idle memory, against the baseline (MB)", f"{sizes[0]:.1f}", *comparison, "+2"])


def difference_row(name: str, result: float, reference: float, goal: float) -> str:
    difference = f"{result / reference - 1:+.0%}"
    return row_of([name, f"{result:,.0f}", f"{reference:,.0f}", difference, f"{goal - 1:+.0%}"])


def resident_bytes(clients: SocketClients) -> int:
    pages = int(Path(f"/proc/{clients.master.pid}/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE")


@contextmanager
def connected(program: str) -> Iterator[SocketClients]:
    with running_master(program, [program], STANDALONE) as master, closing(SocketClients(master)) as clients:
        yield clients


if __name__ == "__main__":
    main()
