"""Compare the server CPU time of real applications with Redis 8.8 and Valkey 9.1.

    python -m bench.applications [--applications bullmq,celery,django,stream] [--count N] [--rounds N]
                                 [--build compiled] [--mode standalone] [--commands]
                                 [--write docs/reference/benchmarks.md]

Each round starts three masters and one instance of the application for each server. The instances
work in alternating bursts, so that noise affects all servers. Each result is the median over the rounds.
By default, a master has an AOF, TLS and a replica, whose CPU time also counts.
A lost or repeated job, a wrong result or an error reply ends the run.

The libraries are unmodified, and have their default settings. These are the units of work:

- bullmq: a producer adds a job of 300 bytes, and a worker completes the job.
- celery: a producer sends a task of 300 bytes to a prefork worker and fetches the result.
- django: a visit of six requests uses a session, two cached pages of 20 KB and ten cached objects.
- stream: redis-py adds an entry, and one of two consumers reads and acknowledges the entry.

The masters share one CPU, and the replicas and the applications use the others. The first run installs the
versions that `bench/support/application_runner.py` pins.

Use the shares of `--commands` only to choose what to profile. They are wall-clock times without system calls
and parsing, EVALSHA and EXEC include their nested commands, and Redoubt samples the time of fast commands.
"""

from __future__ import annotations

import argparse
import os
import re
import statistics
import sys
import time
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from bench.support.application_runner import APPLICATIONS, Application, install, running_application
from bench.support.masters import POD_REPLICATED, POD_TLS, STANDALONE, Master, programs, running_masters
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
from bench.support.servers import BUILDS
from testbed.processes import Connection

TITLES: Final = {
    POD_TLS: "Applications",
    POD_REPLICATED: "Applications in a Pod without TLS",
    STANDALONE: "Standalone applications",
}
# The goal: no more CPU time than the best reference server needs.
RATIO_GOAL: Final = 1.0
# The warm-up opens connections, loads scripts and fills caches. Its size is this fraction of the count.
WARM_UP_SHARE: Final = 0.1
# The benchmark and the replica send these commands.
OWN_COMMANDS: Final = ("config|resetstat", "info", "auth", "readonly", "replconf")
COMMAND_STATISTICS: Final = re.compile(r"^cmdstat_(\S+):calls=(\d+),usec=(\d+)", re.M)


@dataclass(slots=True)
class Measurement:
    """The totals of one server in one round. `calls` and `command_us` come from INFO commandstats."""

    units: int = 0
    cpu_ns: int = 0
    elapsed_s: float = 0.0
    calls: Counter[str] = field(default_factory=Counter)
    command_us: Counter[str] = field(default_factory=Counter)


# The measurements of each round by server name, with Redoubt first.
Results = dict[str, list[Measurement]]


def main() -> None:
    options = parse_options()
    applications = [APPLICATIONS[name] for name in options.applications]
    servers = programs(options.build, options.server)
    for application in applications:
        install(application)
    source = describe_run(options.mode, f"{options.rounds} rounds", machine())
    results: dict[Application, Results] = {one: {name: [] for name in servers} for one in applications}
    # Each round covers all applications, so a minute of noise spoils only one round of any application.
    for number in range(1, options.rounds + 1):
        for application in results:
            measured = measure_round(application, servers, options.count or application.count, options.mode)
            for name, measurement in measured.items():
                results[application][name].append(measurement)
            each = ", ".join(f"{display_name(name)} {cpu_us([one]):.1f}" for name, one in measured.items())
            print(f"round {number}, {application.title}, CPU µs: {each}", file=sys.stderr)
    if options.commands:
        for application, result in results.items():
            print(f"\n{command_table(application, result)}")
    publish(f"{summary_table(results)}\n\n{MEASURED_WITH} {source}.", TITLES[options.mode], options.write)
    missed = [one.title for one, result in results.items() if best_reference(result)[0] < RATIO_GOAL]
    print(f"Below the target ratio of {RATIO_GOAL}: {', '.join(missed) or 'none'}.", file=sys.stderr)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description="Compare the server CPU time of real applications.")
    parser.add_argument(
        "--applications",
        type=lambda names: names.split(","),
        default=",".join(APPLICATIONS),
        help="Comma-separated applications. Default: %(default)s.",
    )
    counts = ", ".join(f"{one.count} for {name}" for name, one in APPLICATIONS.items())
    parser.add_argument("--count", type=int, help=f"Units of work per server and round. Default: {counts}.")
    parser.add_argument("--rounds", type=int, default=5, help="Number of rounds. Default: %(default)s.")
    parser.add_argument(
        "--build", choices=list(BUILDS), default="compiled", help="Redoubt build. Default: %(default)s."
    )
    parser.add_argument("--server", default="", help="Path of a redoubt-server that stands for the build.")
    parser.add_argument(
        "--mode",
        choices=list(TITLES),
        default=POD_TLS,
        help="Configuration of the servers. Default: %(default)s.",
    )
    parser.add_argument(
        "--commands", action="store_true", help="Also print the calls and the time of each command."
    )
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    if unknown := [name for name in options.applications if name not in APPLICATIONS]:
        parser.error(f"unknown application {unknown[0]!r}. Choose from {', '.join(APPLICATIONS)}.")
    if options.rounds < 1 or (options.count is not None and options.count < 1):
        parser.error("--rounds and --count must be at least 1.")
    return options


def measure_round(
    application: Application, servers: Mapping[str, list[str]], count: int, mode: str
) -> dict[str, Measurement]:
    """Start the servers and the application, and measure `count` units of work on each server."""
    cpus = sorted(os.sched_getaffinity(0))
    with ExitStack() as stack:
        with pinned_to(cpus[0]):
            masters = stack.enter_context(running_masters(servers, mode))
        for master in masters:
            if master.replica is not None:
                os.sched_setaffinity(master.replica.process.pid, cpus[-1:])
        stack.enter_context(pinned_to(*cpus[1:] or cpus))
        instances = {
            master: stack.enter_context(
                running_application(
                    application, display_name(master.name), master.port, master.password, master.ca_file
                )
            )
            for master in masters
        }
        for master, instance in instances.items():
            for size in burst_sizes(max(1, int(count * WARM_UP_SHARE)), application.burst):
                instance.run_burst(size)
            reset_statistics(master)
        measured = {master.name: Measurement() for master in masters}
        for number, size in enumerate(burst_sizes(count, application.burst)):
            # Rotate the order of the servers, to cancel order effects.
            first = number % len(masters)
            for master in masters[first:] + masters[:first]:
                with measuring(master, measured[master.name], size):
                    instances[master].run_burst(size)
        for master in masters:
            read_statistics(master, measured[master.name])
        for instance in instances.values():
            instance.verify()
        for master in masters:
            master.check_replica(full_syncs=0)  # The statistics were reset after the first full sync.
    return measured


@contextmanager
def pinned_to(*cpus: int) -> Iterator[None]:
    """Restrict this process to these CPUs. A process that starts in the block keeps the restriction."""
    before = os.sched_getaffinity(0)
    os.sched_setaffinity(0, cpus)
    try:
        yield
    finally:
        os.sched_setaffinity(0, before)


def burst_sizes(count: int, burst: int) -> list[int]:
    return [min(burst, count - done) for done in range(0, count, burst)]


@contextmanager
def measuring(master: Master, measurement: Measurement, units: int) -> Iterator[None]:
    """Add the server's CPU time and the duration of the block to a measurement."""
    before_ns = master.shard_cpu_ns()
    began_s = time.perf_counter()
    yield
    measurement.elapsed_s += time.perf_counter() - began_s
    measurement.cpu_ns += master.shard_cpu_ns() - before_ns
    measurement.units += units


def reset_statistics(master: Master) -> None:
    with closing(master.connect()) as connection:
        connection.ask("CONFIG", "RESETSTAT")


def read_statistics(master: Master, measurement: Measurement) -> None:
    """Store the command statistics. Exit if the server has sent an error reply since the warm-up."""
    with closing(master.connect()) as connection:
        commands, errors = info(connection, "commandstats"), info(connection, "errorstats")
    if counts := re.findall(r"^errorstat_(\S+)", errors, re.M):
        failed = re.findall(r"^cmdstat_(\S+):.*(?:rejected|failed)_calls=[1-9]", commands, re.M)
        raise SystemExit(
            f"{display_name(master.name)} sent error replies during the measurement: {', '.join(counts)}. "
            f"Failed commands: {', '.join(failed) or 'unknown'}."
        )
    for name, calls, duration_us in COMMAND_STATISTICS.findall(commands):
        if name not in OWN_COMMANDS:
            measurement.calls[name] = int(calls)
            measurement.command_us[name] = int(duration_us)


def info(connection: Connection, section: str) -> str:
    text: bytes = connection.ask("INFO", section)
    return text.decode()


def cpu_us(rounds: list[Measurement]) -> float:
    """Return the median CPU time per unit."""
    return statistics.median(one.cpu_ns / one.units / 1000 for one in rounds)


def throughput(rounds: list[Measurement]) -> float:
    """Return the median number of units per second."""
    return statistics.median(one.units / one.elapsed_s for one in rounds)


def best_reference(results: Results) -> tuple[float, str]:
    """Return the ratio to the reference server that needs the least CPU time, and that server's name."""
    build, *references = results
    best = min(references, key=lambda name: cpu_us(results[name]))
    return ratio_of(cost_cell(cpu_us(results[build])), cost_cell(cpu_us(results[best]))), best


def summary_table(results: Mapping[Application, Results]) -> str:
    """Return one row per application: CPU time per unit, its ratio, and throughput."""
    build, *references = next(iter(results.values()))
    head = ["Application", "Unit", *(f"{display_name(name)} CPU µs" for name in (build, *references))]
    head += ["Ratio", "Best reference", "Units/s (reference)"]
    rows = []
    for application, result in results.items():
        ratio, best = best_reference(result)
        cells = [application.title, application.unit, *(cost_cell(cpu_us(one)) for one in result.values())]
        cells += [ratio_cell(ratio), display_name(best)]
        rows.append(row_of([*cells, f"{throughput(result[build]):,.0f} ({throughput(result[best]):,.0f})"]))
    return "\n".join(table_of(row_of(head), rows))


def command_table(application: Application, results: Results) -> str:
    """Return the command mix over all rounds, sorted by Redoubt's time."""
    best = best_reference(results)[1]
    ours, reference = total(next(iter(results.values()))), total(results[best])
    total_us = ours.command_us.total()
    rows = []
    for name, duration_us in ours.command_us.most_common():
        cells = [name.upper().replace("|", " "), f"{duration_us / max(total_us, 1):.1%}"]
        cells += [f"{one.calls[name] / one.units:.2f}" for one in (ours, reference)]
        cells += [
            f"{one.command_us[name] / one.calls[name]:.1f}" if one.calls[name] else ""
            for one in (ours, reference)
        ]
        rows.append(row_of(cells))
    head = ["Command", "Share", f"Calls per {application.unit}", "Reference", "µs per call", "Reference"]
    caption = (
        f"{application.title}, per {application.unit}: {total_us / ours.units:,.1f} µs in commands, and "
        f"{ours.cpu_ns / ours.units / 1000:,.1f} µs of CPU time. The reference is {display_name(best)}."
    )
    return "\n".join([caption, "", *table_of(row_of(head), rows)])


def total(rounds: list[Measurement]) -> Measurement:
    """Return the sum of several rounds."""
    summed = Measurement()
    for one in rounds:
        summed.units += one.units
        summed.cpu_ns += one.cpu_ns
        summed.elapsed_s += one.elapsed_s
        summed.calls.update(one.calls)
        summed.command_us.update(one.command_us)
    return summed


if __name__ == "__main__":
    main()
