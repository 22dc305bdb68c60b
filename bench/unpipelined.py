"""Compare the cost of unpipelined traffic, connections, idle time and startup with Redis 8.8 and Valkey 9.1.

    python -m bench.unpipelined [--rows REGEX] [--held-out] [--server PATH] [--baseline PATH] [--rounds N]
                                [--write docs/reference/benchmarks.md]

The workloads are in bench/support/traffic/. As in `bench.commands`, the servers take turns at short bursts,
and each round starts new processes. A ratio is the cost of the better reference server divided by that of
Redoubt, so a ratio above 1 means that Redoubt is better. An unexpected reply stops the run.
"""

from __future__ import annotations

import argparse
import re
import resource
import tempfile
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing
from pathlib import Path
from statistics import median
from typing import Final

from bench.commands import Round
from bench.persistence import KINDS, file_of
from bench.support.command_rows.replies import RowFailure
from bench.support.masters import REFERENCES, STANDALONE, Master, pinned, running_master, running_masters
from bench.support.ratios import cost_cell, ratio_cell, ratio_of
from bench.support.report import (
    MEASURED_WITH,
    WRITE_HELP,
    describe_run,
    display_name,
    machine,
    publish,
    row_of,
    table_of,
)
from bench.support.servers import BUILDS, peers
from bench.support.traffic.held_out import HELD_OUT
from bench.support.traffic.tuned import BUSY, IDLE
from bench.support.traffic.workload import Workload, bursts_of
from bench.support.workloads import Words
from testbed.processes import anonymous_bytes
from testbed.reference_servers import DEFAULT, reference_program

SECTION: Final = "CPU time without pipelining"
OURS: Final = "Redoubt"
BASELINE: Final = "Baseline"
LOAD: Final = "Loading an RDB file"
MEMORY: Final = "Anonymous memory of an empty server"
UNITS: Final = {LOAD: "ms", MEMORY: "MiB"}
# The measured bursts of a row on each server in one round. One more burst before them warms the server up.
BURSTS: Final = 6
IDLE_BURSTS: Final = 2
# The RDB file has this percentage of each dataset of `bench.persistence`.
LOAD_PERCENT: Final = 10


def main() -> None:
    options = parse_options()
    programs = {OURS: [options.server], **peers(REFERENCES)}
    if options.baseline:
        programs[BASELINE] = [options.baseline]
    # The idle connections exceed the usual soft limit.
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    run = describe_run(f"{options.rounds} rounds", machine())
    measured: dict[str, list[Round]] = defaultdict(list)
    for _ in range(options.rounds):
        for name, costs in measure_round(programs, options.selected):
            measured[name].append(costs)
    if LOAD in options.selected:
        measured[LOAD] = measure_loads(programs, options.rounds)
    results = table({name: measured[name] for name in options.selected}, list(programs))
    publish(f"{results}\n\n{MEASURED_WITH} {run}.", SECTION, options.write)


def parse_options() -> argparse.Namespace:
    """Parse the command line. `selected` has the names of the selected rows."""
    parser = argparse.ArgumentParser(description="Compare unpipelined traffic with Redis and Valkey.")
    parser.add_argument("--rows", default="", help="Regular expression to search for in row names.")
    parser.add_argument("--held-out", action="store_true", help="Add the held-out rows, as --write does.")
    parser.add_argument(
        "--server", default=BUILDS["compiled"], help="Path of redoubt-server. Default: the compiled build."
    )
    parser.add_argument("--baseline", help="Path of a second redoubt-server to compare with.")
    parser.add_argument("--rounds", type=int, default=3, help="Number of rounds. Default: 3.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    for path in filter(None, (options.server, options.baseline)):
        if not Path(path).is_file():
            parser.error(f"{path} does not exist. Run `make compiled`, or name another server.")
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    if options.write and options.rows:
        parser.error("--write replaces the results of all rows, so omit --rows")
    names = [*(workload.name for workload in BUSY), IDLE.name, LOAD, MEMORY]
    if options.held_out or options.write:
        names += [workload.name for workload in HELD_OUT]
    try:
        options.selected = [name for name in names if re.search(options.rows, name, re.IGNORECASE)]
    except re.error as error:
        parser.error(f"--rows is not a regular expression: {error}")
    if not options.selected:
        parser.error("no row matches --rows")
    return options


def measure_round(programs: Mapping[str, list[str]], selected: list[str]) -> Iterator[tuple[str, Round]]:
    """Start the servers, and measure their memory and the selected workloads."""
    with running_masters(programs, STANDALONE) as masters, pinned(masters):
        yield MEMORY, {master.name: [anonymous_bytes(master.pid) / 2**20] for master in masters}
        for workload in (*BUSY, *HELD_OUT, IDLE):
            if workload.name in selected:
                try:
                    yield workload.name, measure_workload(workload, masters)
                except (RowFailure, OSError) as failure:
                    raise SystemExit(f"Row {workload.name!r} failed: {failure}") from failure


def measure_workload(workload: Workload, masters: list[Master]) -> Round:
    """Return each server's CPU time per unit of work in each burst, in microseconds."""
    times_us: Round = {master.name: [] for master in masters}
    with ExitStack() as stack:
        turns = [([master], stack.enter_context(bursts_of(workload, master.port))) for master in masters]
        if workload is IDLE:  # All servers can be idle during the same second.
            turns = [(masters, turns[0][1])]
        for number in range(1 + (IDLE_BURSTS if workload is IDLE else BURSTS)):
            for group, burst in turns:
                before_ns = {master: master.cpu_ns() for master in group}
                burst(number)
                for master in group:
                    burst_us = (master.cpu_ns() - before_ns[master]) / 1000
                    times_us[master.name].append(burst_us / workload.steps / workload.units)
            turns = [*turns[1:], turns[0]]
    return {name: times[1:] for name, times in times_us.items()}


def measure_loads(programs: Mapping[str, list[str]], rounds: int) -> list[Round]:
    """Return the CPU time of a start with an RDB file minus that of an empty start, in milliseconds."""
    measured: list[Round] = [{} for _ in range(rounds)]
    with tempfile.TemporaryDirectory(prefix="redoubt-bench-") as directory:
        # Redis 7.0 writes the file, because Redis 8.8 and Valkey 9.1 cannot read each other's files.
        file_of([reference_program(DEFAULT)], all_datasets, LOAD_PERCENT, Path(directory, "dump.rdb"))
        loaded = set()
        for times_ms in measured:
            for name, command in programs.items():
                with running_master(name, command, STANDALONE) as master:
                    empty_ns = master.cpu_ns()
                with running_master(name, command, STANDALONE, {"dir": directory}) as master:
                    times_ms[name] = [(master.cpu_ns() - empty_ns) / 1e6]
                    with closing(master.connect()) as connection:
                        keyspace = connection.ask("INFO", "keyspace")
                loaded.add(tuple(re.findall(rb"db\d+:keys=\d+,expires=\d+", keyspace)))
    if [len(databases) for databases in loaded] != [len(KINDS)]:
        raise SystemExit(f"Row {LOAD!r} failed: the servers loaded {loaded}")
    return measured


def all_datasets(percent: int) -> Iterator[Words]:
    """Create each dataset of `bench.persistence` in its own database."""
    for database, (dataset, count) in enumerate(KINDS.values()):
        yield [b"SELECT", b"%d" % database]
        yield from dataset(count * percent // 100)


def table(measured: Mapping[str, list[Round]], servers: list[str]) -> str:
    """Return a Markdown table with each server's median cost, and the ratio of each Redoubt."""
    ratios = {OURS: "Ratio"} | ({BASELINE: "Baseline ratio"} if BASELINE in servers else {})
    held_out = {workload.name for workload in HELD_OUT}
    rows = []
    for name, rounds in measured.items():
        cells = [f"{name} (held out)" if name in held_out else name]
        costs = {server: cost_cell(median(median(one[server]) for one in rounds)) for server in servers}
        cells += [f"{cost} {UNITS.get(name, 'µs')}" for cost in costs.values()]
        cells += [ratio_cell(ratio_of(costs[ours], *(costs[peer] for peer in REFERENCES))) for ours in ratios]
        rows.append(row_of(cells))
    return "\n".join(table_of(row_of(["Work", *map(display_name, servers), *ratios.values()]), rows))


if __name__ == "__main__":
    main()
