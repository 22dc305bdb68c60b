"""Compare the server CPU time of every data command with Redis 8.8 and Valkey 9.1.

    python -m bench.commands [--families hashes,lists] [--rows REGEX] [--mode standalone|operator|pod-cluster]
                             [--rounds N] [--build compiled] [--json] [--write docs/reference/benchmarks.md]

The rows are in bench/support/command_rows/. For each row, the three servers take turns at short bursts, so
that noise affects all of them. Each round covers all rows and starts new processes, because the memory layout
of a process also affects its speed. A ratio is the CPU time of the faster reference server divided by that of
Redoubt, so a ratio above 1 means that Redoubt is faster. An error, an empty reply or a difference between the
servers' replies stops the run. For replies that depend on the clock, on chance or on the implementation, only
the types must match.

In a burst, one connection sends up to 500 operations, 50 in each write. The row restores its data beforehand.
The CPU time covers all threads of the master, with one PING for each write and, if there is a replica, one
WAIT for each burst. Both add a few percent to fast rows.

`operator` has the operator's directives for an AOF and a 2 GiB limit, with cluster mode and one replica.
`pod-cluster` adds the password and the hard limit, and runs only with `--mode`.

Snapshots and AOF rewrites are off, because Redis runs both in a child process. The medians leave out periodic
work, such as the AOF fsync. Blocking commands always find data, and a row's data usually fits the CPU cache.
"""

from __future__ import annotations

import argparse
import json
import re
import sys
import time
from collections.abc import Mapping
from contextlib import ExitStack, closing
from dataclasses import asdict, dataclass
from pathlib import Path
from statistics import geometric_mean, median
from typing import Any, Final

from bench.support.command_rows.catalog import FAMILIES
from bench.support.command_rows.replies import RowFailure, comparable
from bench.support.command_rows.row import Row
from bench.support.command_rows.runner import END_REPLY, END_REQUEST, Requests, RowRun, ask, prepared
from bench.support.masters import (
    MODES,
    POD_CLUSTER,
    REFERENCES,
    STANDALONE,
    Master,
    pinned,
    programs,
    running_masters,
)
from bench.support.ratios import cost_cell, ratio_cell, ratio_of
from bench.support.report import (
    MEASURED_WITH,
    WRITE_HELP,
    describe_run,
    display_name,
    machine,
    replace_results,
    row_of,
    table_of,
)
from bench.support.servers import BUILDS
from testbed.processes import WAIT_MS_MAX

# The measured bursts of a row on each server in one round. One more burst before them warms the server up.
BURSTS: Final = 3
# The summary reports the share of rows that reach this ratio.
RATIO_GOAL: Final = 0.75
# The manual lists this many of the slowest rows. The terminal shows all rows.
PUBLISHED_ROWS: Final = 10
RECEIVE_BYTES: Final = 1 << 20
TITLES: Final = {
    "standalone": "CPU time per command",
    "operator": "CPU time per command under the operator",
    POD_CLUSTER: "CPU time per command in a Pod",
}

# The CPU time per operation in microseconds of each burst in one round, by server.
Round = dict[str, list[float]]


@dataclass(frozen=True, slots=True)
class Result:
    """The result of one row in one mode."""

    family: str
    name: str
    is_held_out: bool
    cpu_us: float
    reference: str
    reference_cpu_us: float
    ratio: float


@dataclass(frozen=True, slots=True)
class Summary:
    """The ratios of several rows, and the geometric means of their CPU times."""

    rows: int
    geometric_mean: float
    share_at_goal: float
    minimum: float
    cpu_us: float
    reference_cpu_us: float


def main() -> None:
    options = parse_options()
    commands_by_name = programs(options.build)
    about = machine()
    document = {}
    for mode in [options.mode] if options.mode else MODES:
        rows = [pair for pair in options.selected if pair[1].runs_in(is_cluster=mode != STANDALONE)]
        if not rows:
            continue
        results = measure(commands_by_name, mode, rows, options.rounds)
        run = describe_run(mode, options.build, f"{options.rounds} rounds", about)
        summaries = {name: asdict(summary) for name, summary in summaries_of(results).items()}
        document[mode] = {"run": run, "rows": [asdict(result) for result in results], "summary": summaries}
        source = f"{MEASURED_WITH} {run}."
        if not options.json:
            print(f"\n{TITLES[mode]}", row_table(results), summary_table(results), source, sep="\n\n")
        if options.write:
            replace_results(options.write, TITLES[mode], f"{published_tables(results)}\n\n{source}")
    if options.json:
        print(json.dumps(document, indent=2))


def parse_options() -> argparse.Namespace:
    """Parse the command line. `selected` has the family and the row of each selected row."""
    parser = argparse.ArgumentParser(
        description="Compare the CPU time of data commands with Redis and Valkey."
    )
    parser.add_argument("--families", help=f"Comma-separated command families: {', '.join(FAMILIES)}.")
    parser.add_argument("--rows", default="", help="Regular expression to search for in row names.")
    parser.add_argument(
        "--mode", choices=list(TITLES), help="Server configuration. Default: standalone and operator."
    )
    parser.add_argument(
        "--rounds", type=int, default=5, help="Number of rounds. The median counts. Default: 5."
    )
    parser.add_argument("--build", choices=list(BUILDS), default="compiled", help="Default: compiled.")
    parser.add_argument("--json", action="store_true", help="Print the results as JSON.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    families = options.families.split(",") if options.families else list(FAMILIES)
    if unknown := [family for family in families if family not in FAMILIES]:
        parser.error(f"unknown family in --families: {unknown[0]}")
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    if options.write and (options.families or options.rows):
        parser.error("--write replaces the results of all rows, so omit --families and --rows")
    try:
        pattern = re.compile(options.rows, re.IGNORECASE)
    except re.error as error:
        parser.error(f"--rows is not a regular expression: {error}")
    options.selected = [
        (name, row) for name in families for row in FAMILIES[name] if pattern.search(row.name)
    ]
    if not options.selected:
        parser.error("no row matches --families and --rows")
    return options


def measure(
    commands_by_name: Mapping[str, list[str]], mode: str, rows: list[tuple[str, Row]], rounds: int
) -> list[Result]:
    """Run all rounds in one mode, and return the results with the worst ratio first."""
    requests = [Requests(row) for _, row in rows]
    measured: dict[str, list[Round]] = {row.name: [] for _, row in rows}
    began_s = time.monotonic()
    for number in range(rounds):
        with running_masters(commands_by_name, mode) as masters, pinned(masters), ExitStack() as stack:
            servers = [stack.enter_context(closing(SocketClients(master))) for master in masters]
            for one in requests:
                try:
                    measured[one.row.name].append(measure_row(one, servers))
                except (RowFailure, OSError) as failure:
                    raise SystemExit(f"Row {one.row.name!r} failed in {mode} mode: {failure}") from failure
            for master in masters:
                master.check_replica()
        print(f"{mode}: round {number + 1} of {rounds}, {time.monotonic() - began_s:.0f} s", file=sys.stderr)
    results = [result_of(family, row, measured[row.name]) for family, row in rows]
    return sorted(results, key=lambda result: result.ratio)


def measure_row(requests: Requests, servers: list[SocketClients]) -> Round:
    """Run one round of a row, and check the replies to every burst."""
    checker = ReplyChecker(requests.row)
    lacking = set(REFERENCES) - set(references_of(requests.row))
    servers = [server for server in servers if server.master.name not in lacking]
    times_us: Round = {server.master.name: [] for server in servers}
    with ExitStack() as stack:
        runs = [(server, stack.enter_context(prepared(requests, server))) for server in servers]
        for _ in range(1 + BURSTS):
            replies = {}
            for server, run in runs:
                replies[server.master.name], cpu_ns = server.measure_burst(run)
                times_us[server.master.name].append(cpu_ns / 1000 / requests.row.operations)
            checker.check(replies)
            runs = [*runs[1:], runs[0]]  # Each server takes each position, to cancel order effects.
    return {name: times[1:] for name, times in times_us.items()}


def references_of(row: Row) -> tuple[str, ...]:
    """Return the reference servers that have the row's commands."""
    return (row.only,) if row.only else REFERENCES


class SocketClients:
    """The main client and the subscriber of one master."""

    def __init__(self, master: Master) -> None:
        self.master = master
        self.connections = [master.connect(), master.connect()]
        self.buffer = memoryview(bytearray(RECEIVE_BYTES))

    def exchange(self, data: bytes, is_subscriber: bool = False) -> bytes:
        connection = self.connections[is_subscriber]
        connection.send(data + END_REQUEST)
        replies = bytearray()
        while not replies.endswith(END_REPLY):
            size = connection.socket.recv_into(self.buffer)
            if not size:
                raise RowFailure(f"{self.master.name} closed the connection")
            replies += self.buffer[:size]
        return bytes(replies[: -len(END_REPLY)])

    def measure_burst(self, run: RowRun) -> tuple[bytes, int]:
        """Return the replies to one burst, and the master's CPU time in nanoseconds."""
        run.reset()
        self.wait_for_replica()
        before_ns = self.master.cpu_ns()
        replies = run.burst()
        self.wait_for_replica()
        return replies, self.master.cpu_ns() - before_ns

    def wait_for_replica(self) -> None:
        """Wait until the master has sent the replication stream, so that the right burst pays for it."""
        if self.master.replica is not None and ask(self, f"WAIT 1 {WAIT_MS_MAX}") != 1:
            raise RowFailure(f"the replica of {self.master.name} did not acknowledge the writes")

    def close(self) -> None:
        for connection in self.connections:
            connection.close()


class ReplyChecker:
    """Compares the servers' replies to the bursts of one row."""

    def __init__(self, row: Row) -> None:
        self.row = row
        # Decoding takes longer than a burst, and most bursts return the same bytes on every server.
        self.decoded: dict[bytes, list[Any]] = {}

    def check(self, replies_by_server: Mapping[str, bytes]) -> None:
        """Raise RowFailure unless all servers returned valid and matching replies to one burst."""
        for name, data in replies_by_server.items():
            if data not in self.decoded:
                try:
                    self.decoded[data] = comparable(self.row, data)
                except RowFailure as failure:
                    raise RowFailure(f"{name}: {failure}") from failure
        (first, first_data), *others = replies_by_server.items()
        for name, data in others:
            for one, other in zip(self.decoded[first_data], self.decoded[data], strict=True):
                if one != other:
                    raise RowFailure(f"{first} returned {one!r:.200}, but {name} returned {other!r:.200}")


def result_of(family: str, row: Row, rounds: list[Round]) -> Result:
    """Compare Redoubt with the faster reference server."""
    [build] = [name for name in rounds[0] if name not in REFERENCES]

    def cpu_us(name: str) -> float:
        return median(median(times[name]) for times in rounds)

    faster = min(references_of(row), key=cpu_us)
    ratio = ratio_of(cost_cell(cpu_us(build)), cost_cell(cpu_us(faster)))
    return Result(family, row.name, row.is_held_out, cpu_us(build), faster, cpu_us(faster), ratio)


def summary_of(results: list[Result]) -> Summary:
    """Summarize the ratios of at least one row."""
    ratios = [result.ratio for result in results]
    share = sum(ratio >= RATIO_GOAL for ratio in ratios) / len(ratios)
    cpu_us = geometric_mean(result.cpu_us for result in results)
    reference_cpu_us = geometric_mean(result.reference_cpu_us for result in results)
    return Summary(len(ratios), geometric_mean(ratios), share, min(ratios), cpu_us, reference_cpu_us)


def summaries_of(results: list[Result]) -> dict[str, Summary]:
    """Summarize each family, the held-out rows and all rows."""
    groups = {family: [result for result in results if result.family == family] for family in FAMILIES}
    groups |= {"held out": [result for result in results if result.is_held_out], "all": results}
    return {name: summary_of(group) for name, group in groups.items() if group}


def published_tables(results: list[Result]) -> str:
    """Return the tables for the manual: the summaries, then the slowest rows."""
    return f"{summary_table(results)}\n\n{row_table(results[:PUBLISHED_ROWS])}"


def row_table(results: list[Result]) -> str:
    """Return a Markdown table with one line for each row."""
    rows = [
        [
            result.name,
            cost_cell(result.cpu_us),
            cost_cell(result.reference_cpu_us),
            display_name(result.reference),
            ratio_cell(result.ratio),
            "yes" if result.is_held_out else "",
        ]
        for result in results
    ]
    head = "| Operation | Redoubt CPU µs | Reference CPU µs | Faster reference | Ratio | Held out |"
    return "\n".join(table_of(head, [row_of(cells) for cells in rows]))


def summary_table(results: list[Result]) -> str:
    """Return a Markdown table with one line for each group of rows."""
    summaries = []
    for name, one in summaries_of(results).items():
        times = cost_cell(one.cpu_us), cost_cell(one.reference_cpu_us)
        ratio = ratio_cell(ratio_of(*times))
        summaries.append([name, str(one.rows), *times, ratio, f"{one.share_at_goal:.1%}"])
    head = f"| Group | Rows | Redoubt CPU µs | Reference CPU µs | Ratio | At {RATIO_GOAL}x or more |"
    return "\n".join(table_of(head, [row_of(cells) for cells in summaries]))


if __name__ == "__main__":
    main()
