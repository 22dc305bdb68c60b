"""Measure the time per key to write, read, save, load and replicate 1 million and 10 million keys.

    python -m bench.many_keys [--keys 1000000,10000000] [--rounds 1] [--only compiled]
                              [--write docs/reference/benchmarks.md]

Writes and random reads of short strings use pipelines of 100, and count the server's CPU time. SAVE, loading
the saved file and a full sync count wall-clock time. The servers alternate within each round.
"""

from __future__ import annotations

import argparse
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Final

from bench.deletions import strings
from bench.persistence import START_SECONDS_MAX, Process
from bench.support.report import BUILDS_HELP, WRITE_HELP, Report
from bench.support.servers import commands, cpu_time_us
from bench.support.workloads import CHUNK, RANDOM, Batch, batches, fill

TITLE: Final = "Time per key"
READS: Final = 1_000_000
STEPS: Final = ("Write", "Read", "Save", "Load", "Full sync")


def storing_us(server: Process, filling: list[Batch]) -> float:
    """Fill a server, and return the CPU time that it used."""
    before_us = cpu_time_us(server.process.pid)
    fill(server.port, filling)
    return cpu_time_us(server.process.pid) - before_us


def reading_us(server: Process, keys: int) -> float:
    """Read random keys, and return the server's CPU time per read."""
    before_us = cpu_time_us(server.process.pid)
    words = ["-p", str(server.port), "-r", str(keys), "-n", str(READS), "-P", str(CHUNK)]
    subprocess.run(["redis-benchmark", *words, "GET", f"key:{RANDOM}"], capture_output=True, check=True)
    return (cpu_time_us(server.process.pid) - before_us) / READS


def syncing_s(master: Process, replica: Process) -> float:
    """Attach an empty replica, and return the duration of its full sync."""
    master.client.config_set("repl-diskless-sync-delay", 0)
    began_s = time.perf_counter()
    replica.client.replicaof("127.0.0.1", master.port)
    while replica.client.info("replication")["master_link_status"] != "up":
        if time.perf_counter() - began_s > START_SECONDS_MAX:
            raise SystemExit(f"no full sync within {START_SECONDS_MAX} s")
        time.sleep(replica.start_poll_s)
    seconds = time.perf_counter() - began_s
    assert replica.client.dbsize() == master.client.dbsize()
    return seconds


def measure(command: list[str], filling: list[Batch], keys: int) -> list[float]:
    """Run all STEPS on one server, and return the microseconds per key for each."""
    with ExitStack() as stack:

        def start(file: Path | None = None) -> Process:
            server = Process(command, file)
            stack.callback(server.clean)
            return server

        master = start()
        computed_us = [storing_us(master, filling) / keys, reading_us(master, keys)]
        waited_s = [master.save_s(), start(master.rdb_file).load_s()]
        waited_s.append(syncing_s(master, start()))
    return [*computed_us, *(seconds * 1e6 / keys for seconds in waited_s)]


def main() -> None:
    parser = argparse.ArgumentParser(
        description="Measure the time per key to write, read, save, load and replicate."
    )
    parser.add_argument("--keys", default="1000000,10000000", help="Comma-separated numbers of keys.")
    parser.add_argument("--rounds", type=int, default=1, help="Number of rounds.")
    parser.add_argument("--only", default="compiled", help=BUILDS_HELP)
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    report = Report(TITLE, options.write)
    servers = commands(options.only.split(","))
    for keys in map(int, options.keys.split(",")):
        filling = batches(strings(keys))
        rounds = [
            {name: measure(command, filling, keys) for name, command in servers.items()}
            for _ in range(options.rounds)
        ]
        for place, step in enumerate(STEPS):
            for name in servers:
                cost_us = median(one[name][place] for one in rounds)
                report.figure(f"{step}, {keys:,} keys", f"{cost_us:.2f} µs", column=name)
    report.close()


if __name__ == "__main__":
    main()
