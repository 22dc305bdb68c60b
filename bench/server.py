"""Compare throughput and latency with Redis and Valkey, by command and pipeline depth.

    python -m bench.server [--rounds N] [--seconds S] [--tests set,get] [--batches 1,16] [--form keys|one]
                           [--cluster | --tls] [--only compiled] [--peers redis-server,valkey-9]
                           [--write docs/reference/benchmarks.md]

redis-benchmark sends the commands in `bench.support.workloads` over 50 connections, with persistence off. By
default, each command runs at depths 1 and 16, and string commands also at 100. With `--tls`, only the
measured traffic uses TLS. `--only compiled,released` adds the released commit, built as in CONTRIBUTING.md.

The servers alternate in short slices, so that noise affects all of them. Each result is the median over the
rounds, and each ratio divides Redoubt's throughput by that of the fastest reference server. Only the
ratios carry over to other machines. On a busy machine, the server's CPU time per command is steadier than its
throughput.
"""

from __future__ import annotations

import argparse
import csv
import io
import os
import statistics
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from math import sqrt
from pathlib import Path
from typing import Final

from bench.support.ratios import ratio_cell, ratio_of
from bench.support.report import (
    BUILDS_HELP,
    MEASURED_WITH,
    WRITE_HELP,
    describe_run,
    display_name,
    machine,
    publish,
    table_of,
)
from bench.support.servers import INSTALLED, PEERS, Server, commands, peers
from bench.support.workloads import FORMS, KEYS, Batch, Workload, batches, fill

CLIENTS: Final = 50
# Estimated commands per second by pipeline depth, used to size a run. A slice must be long compared with
# connection setup and with redis-benchmark's 1 ms resolution.
RATE_GUESS: Final = {1: 120_000, 16: 600_000, 100: 1_200_000}
# The target ratios to the fastest reference server, for string commands and for all others.
STRING_GOAL: Final = 1.0
GOAL: Final = 0.8
STRING_COMMANDS: Final = ("get", "set", "incr", "mset")
# Lets a server finish rehashing and release the previous test's memory after it is filled.
SETTLE_S: Final = 0.5
# The speed of a shared machine varies by 25% between seconds, so the servers alternate in short slices.
SLICES: Final = 6
TITLES: Final = {
    "keys": "Throughput with random keys",
    "one": "Throughput with one hot key",
    "tls": "Throughput with TLS",
}


class Figure:
    """One measurement: commands per second, p99 latency and CPU time per command."""

    def __init__(self, rate: float, p99_ms: float, cpu_us: float) -> None:
        self.rate = rate
        self.p99_ms = p99_ms
        self.cpu_us = cpu_us


def measure_in_turn(
    servers: list[Server], work: Workload, filling: list[Batch], batch: int, requests: int
) -> list[Figure]:
    """Fill the servers and run one test in alternating slices. Return one result per server."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda server: fill(server.port, filling), servers))
    time.sleep(SETTLE_S)
    slices: dict[Server, list[Figure]] = {server: [] for server in servers}
    for turn in range(SLICES):
        # Reverse the order in every second slice, to cancel order effects.
        for server in servers if turn % 2 == 0 else reversed(servers):
            slices[server].append(measure(server, work, batch, requests // SLICES))
    return [
        Figure(
            statistics.harmonic_mean([one.rate for one in figures]),
            statistics.median(one.p99_ms for one in figures),
            statistics.mean(one.cpu_us for one in figures),
        )
        for figures in slices.values()
    ]


def measure(server: Server, work: Workload, batch: int, requests: int) -> Figure:
    """Run one test on the existing keys, with server and client on separate cores."""
    cores = sorted(os.sched_getaffinity(0))
    os.sched_setaffinity(server.process.pid, cores[:1])
    command = ["taskset", "-c", str(cores[-1]), "redis-benchmark", *server.reached_by, "-c", str(CLIENTS)]
    command += ["-r", str(KEYS), "-n", str(requests), "-P", str(batch), "--csv", *work.words]
    before_us = server.cpu_us()
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    cpu_us = (server.cpu_us() - before_us) / requests
    left = int(server.ask("DBSIZE"))
    if left < work.pops_from:
        raise SystemExit(
            f"{server.name}: {work.words} emptied {work.pops_from - left} keys: replies were nil"
        )
    row = list(csv.DictReader(io.StringIO(output[output.index('"test"') :])))[-1]
    return Figure(float(row["rps"]), float(row["p99_latency_ms"]), cpu_us)


Figures = dict[tuple[str, int, str], list[Figure]]


def plan(options: argparse.Namespace) -> list[tuple[str, int]]:
    """Return the pairs of command and pipeline depth to measure."""
    tests = options.tests.split(",") if options.tests else list(FORMS[options.form])
    if options.batches:
        return [(test, batch) for test in tests for batch in map(int, options.batches.split(","))]
    rows: list[tuple[str, int]] = []
    for test in tests:
        rows += [(test, 1), (test, 16)]
        if test in STRING_COMMANDS:
            rows.append((test, 100))
    return rows


def run(options: argparse.Namespace, programs: dict[str, list[str]]) -> Figures:
    """Start the servers, run all rounds, and return every measurement."""
    servers = [Server(name, command, options.cluster, options.tls) for name, command in programs.items()]
    figures: Figures = {}
    fillings: dict[tuple[str, int], list[Batch]] = {}
    began = time.monotonic()
    try:
        # Each round covers all rows, so a minute of noise spoils only one round of any row.
        for turn in range(options.rounds):
            for test, batch in plan(options):
                work = FORMS[options.form][test]
                # Without pipelining, kernel time dominates for every command.
                share = work.share if batch > 1 else sqrt(work.share)
                requests = int(RATE_GUESS[batch] * options.seconds * share)
                if (test, batch) not in fillings:
                    sent = requests + SLICES * batch  # redis-benchmark sends whole pipelines.
                    fillings[test, batch] = batches(work.filling(sent)) if work.filling else []
                measured = measure_in_turn(servers, work, fillings[test, batch], batch, requests)
                for server, figure in zip(servers, measured, strict=True):
                    figures.setdefault((test, batch, server.name), []).append(figure)
            print(f"round {turn + 1} of {options.rounds}, {time.monotonic() - began:.0f} s", file=sys.stderr)
    finally:
        for server in servers:
            server.clean()
    return figures


def row(test: str, sizes: list[int], name: str, peer_names: list[str], figures: Figures) -> str:
    """Format one command's row: throughput, p99 latency and CPU time, each beside the reference's."""
    cells = []
    named = []
    for batch in sizes:
        if ours := figures.get((test, batch, name)):
            ratio, peer = fastest(test, batch, name, peer_names, figures)
            cells.append(f"{rate_cell(ours)} ({rate_cell(figures[test, batch, peer])}) {ratio_cell(ratio)}")
            named.append(peer)
        else:
            cells.append("")
    cells.append(", ".join(map(display_name, dict.fromkeys(named))))
    alone, beside = figures[test, sizes[0], name], figures[test, sizes[0], named[0]]
    for ours_of, theirs_of in (
        ([one.p99_ms for one in alone], [one.p99_ms for one in beside]),
        ([one.cpu_us for one in alone], [one.cpu_us for one in beside]),
    ):
        cells.append(f"{statistics.median(ours_of):.2f} ({statistics.median(theirs_of):.2f})")
    return f"| {test.upper()} | " + " | ".join(cells) + " |"


def rate_cell(rounds: list[Figure]) -> str:
    """Format the median throughput."""
    return f"{statistics.median(one.rate for one in rounds):,.0f}"


def fastest(test: str, batch: int, name: str, peer_names: list[str], figures: Figures) -> tuple[float, str]:
    """Return a server's ratio to the fastest reference server in one test, and that server's name."""
    rates = {server: rate_cell(figures[test, batch, server]) for server in (name, *peer_names)}
    return min((ratio_of(rates[name], rates[peer], is_rate=True), peer) for peer in peer_names)


def verdict(options: argparse.Namespace, name: str, peer_names: list[str], figures: Figures) -> str:
    """Describe the targets that a server misses."""
    missed = []
    for test, batch in plan(options):
        goal = STRING_GOAL if test in STRING_COMMANDS else GOAL
        ratio, peer = fastest(test, batch, name, peer_names, figures)
        if ratio < goal:
            missed.append(f"{test.upper()} at {batch} ({ratio:.2f} of {goal:.1f}, {peer})")
    return f"Below the target for {name}: {', '.join(missed) or 'nothing'}."


def table(options: argparse.Namespace, peer_names: list[str], ours: list[str], figures: Figures) -> str:
    """Return a table for each Redoubt build, and the line that describes the run."""
    rows = plan(options)
    sizes = sorted({batch for _, batch in rows})
    columns = ["No pipelining" if size == 1 else f"Pipeline {size}" for size in sizes]
    lines = []
    for name in ours:
        first = "Command" if name == "compiled" else f"Command, {name}"
        head = "| " + " | ".join([first, *columns, "Fastest reference", "p99 ms", "CPU µs"]) + " |"
        tests = dict.fromkeys(test for test, _ in rows)
        lines += [*table_of(head, [row(test, sizes, name, peer_names, figures) for test in tests]), ""]
    mode = "cluster mode" if options.cluster else "standalone"
    source = describe_run(mode, f"{options.rounds} rounds", machine())
    return "\n".join(
        [*lines, f"{MEASURED_WITH} {source} against {', '.join(map(display_name, peer_names))}."]
    )


def section_title(options: argparse.Namespace) -> str:
    """Return the heading for a run. Each combination of form and mode has its own table."""
    if options.cluster:
        return f"{TITLES[options.form]} in cluster mode"
    if options.tls:
        return TITLES["tls"] if options.form == "keys" else f"{TITLES[options.form]} and TLS"
    return TITLES[options.form]


def main() -> None:
    parser = argparse.ArgumentParser(description="Compare throughput and latency with Redis and Valkey.")
    parser.add_argument("--rounds", type=int, default=5, help="Number of rounds.")
    parser.add_argument(
        "--seconds", type=float, default=1.0, help="Approximate duration of each measurement."
    )
    parser.add_argument("--tests", default="", help="Comma-separated commands in lower case.")
    parser.add_argument("--batches", default="", help="Comma-separated pipeline depths: 1, 16, 100.")
    parser.add_argument("--form", choices=list(FORMS), default="keys", help="Use random keys or one hot key.")
    kind = parser.add_mutually_exclusive_group()
    kind.add_argument("--cluster", action="store_true", help="Run every server in cluster mode.")
    kind.add_argument("--tls", action="store_true", help="Connect with TLS.")
    parser.add_argument("--only", default="compiled", help=BUILDS_HELP)
    parser.add_argument("--peers", default=",".join(PEERS), help="Reference servers. Default: %(default)s.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    beside = peers(tuple(options.peers.split(",")))
    ours = {name: command for name, command in commands(options.only.split(",")).items() if name != INSTALLED}
    figures = run(options, beside | ours)
    title = section_title(options)
    publish(table(options, list(beside), list(ours), figures), title, options.write)
    for name in ours:
        print(verdict(options, name, list(beside), figures), file=sys.stderr)


if __name__ == "__main__":
    main()
