"""Compare the server CPU time of BF.ADD and BF.EXISTS with that of SADD. The goal is at most 30% more.

    python -m bench.bloom [--rounds N] [--build compiled]

No reference server has Bloom filters. Each round measures a row and its SADD back to back on one server.
"""

from __future__ import annotations

import argparse
from contextlib import closing
from statistics import median
from typing import Final

from bench.commands import SocketClients, measure_row
from bench.support.command_rows import bloom, sets
from bench.support.command_rows.row import Row
from bench.support.command_rows.runner import Requests
from bench.support.masters import STANDALONE, pinned, programs, running_master
from bench.support.report import MEASURED_WITH, describe_run, machine, run, table_of
from bench.support.servers import BUILDS

TITLE: Final = "Bloom filters"


def main() -> None:
    parser = argparse.ArgumentParser(description="Compare the CPU time of BF.ADD and BF.EXISTS with SADD.")
    parser.add_argument("--rounds", type=int, default=15, help="The median counts. Default: 15.")
    parser.add_argument("--build", choices=list(BUILDS), default="compiled", help="Default: compiled.")
    run(parser, TITLE, table)


def table(options: argparse.Namespace) -> str:
    """Run all measurements, and return the results as Markdown."""
    if options.rounds < 1:
        raise SystemExit("--rounds must be at least 1")
    source = f"{MEASURED_WITH} {describe_run(options.build, machine())}."
    rows = []
    with (
        running_master(options.build, programs(options.build)[options.build], STANDALONE) as master,
        pinned([master]),
        closing(SocketClients(master)) as server,
    ):
        for baseline in sets.ROWS:
            for row in bloom.ROWS_BY_BASELINE.get(baseline.name, ()):
                times = [(cpu_us(row, server), cpu_us(baseline, server)) for _ in range(options.rounds)]
                row_us, sadd_us = map(median, zip(*times, strict=True))
                rows.append(f"| {row.name} | {row_us:.2f} | {sadd_us:.2f} | {row_us / sadd_us - 1:+.0%} |")
    return "\n".join([*table_of("| Command | CPU µs | SADD CPU µs | Difference |", rows), "", source])


def cpu_us(row: Row, server: SocketClients) -> float:
    """Return the CPU time of one operation in one round."""
    return median(measure_row(Requests(row), [server])[server.master.name])


if __name__ == "__main__":
    main()
