"""Measure the latency and memory overhead of a backup under load.

    python -m bench.backups [--size 2g] [--value-bytes 1000] [--rate 5000] [--writes 0.2] [--write FILE]

A master and its replica hold random values. One connection sends commands to the master at a fixed rate,
first without a backup and then during `redoubt-backup create`. The target for p99 latency is 1.2 times the
baseline.

The master and its client have their own CPU, and the store is in memory, as if the replica, the backup and
the store were on other machines. The CPUs share caches, so the second CPU compresses data during the baseline
too.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from random import Random
from typing import Final

from bench.latency import percentile
from bench.persistence import Process
from bench.snapshots import Traffic, bytes_of, occupied_bytes, waits
from bench.support.report import WRITE_HELP, Report
from bench.support.servers import commands
from bench.support.workloads import batches, send_batches

TITLE: Final = "Backup overhead"
QUIET_S: Final = 20.0
NEIGHBOUR: Final = "import os, zlib\ndata = os.urandom(1 << 24)\nwhile True: zlib.compress(data, 1)"
SAMPLE_S: Final = 0.5
ELSEWHERE: Final = "/dev/shm"
GOAL: Final = 1.2
LINK_S_MAX: Final = 300


class Peak:
    """The initial and peak memory of a process and its children."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self.before_bytes = self.most_bytes = occupied_bytes(pid)

    def sample(self) -> None:
        self.most_bytes = max(self.most_bytes, occupied_bytes(self.pid))

    def __str__(self) -> str:
        growth = self.most_bytes / self.before_bytes - 1
        return f"{self.before_bytes / 1e6:.0f} MB, {self.most_bytes / 1e6:.0f} MB, {growth:+.0%}"


def fill(port: int, keys: int, value_bytes: int) -> None:
    """Write random values in batches, so that this process never holds the whole dataset."""
    draw = Random(1)
    for first in range(0, keys, 20_000):
        part = range(first, min(first + 20_000, keys))
        send_batches(
            port, batches([b"SET", b"key:%d" % number, draw.randbytes(value_bytes)] for number in part)
        )


def measure(command: list[str], options: argparse.Namespace, report: Report, column: str) -> bool:
    """Back up a master and its replica under load. Return whether the latency target was met."""
    keys = options.size // options.value_bytes
    # Bind both to loopback, or they would announce the machine's external address to each other.
    master, replica = Process([*command, "--bind", "127.0.0.1"]), Process([*command, "--bind", "127.0.0.1"])
    own, other = sorted(os.sched_getaffinity(0))[:2]
    try:
        for pid in (0, master.process.pid):  # This process is the master's client.
            os.sched_setaffinity(pid, {own})
        os.sched_setaffinity(replica.process.pid, {other})
        fill(master.port, keys, options.value_bytes)
        replica.client.replicaof("127.0.0.1", master.port)
        until_s = time.monotonic() + LINK_S_MAX
        while replica.client.info("replication").get("master_link_status") != "up":
            if time.monotonic() > until_s:
                raise SystemExit("The replica did not finish its full sync.")
            time.sleep(0.5)
        traffic = Traffic(master.port, keys, options.value_bytes, options.rate, options.writes)
        traffic.start()
        neighbour = subprocess.Popen([sys.executable, "-c", NEIGHBOUR])
        os.sched_setaffinity(neighbour.pid, {other})
        time.sleep(QUIET_S)
        neighbour.kill()
        neighbour.wait()
        peaks = [Peak(master.process.pid), Peak(replica.process.pid)]
        began_s = time.perf_counter()
        with tempfile.TemporaryDirectory(dir=ELSEWHERE) as store:
            words = ["create", "--store", store, "--from", f"127.0.0.1:{master.port}"]
            program = subprocess.Popen([sys.executable, "-m", "redoubt.backup", *words])
            os.sched_setaffinity(program.pid, {other})
            most_bytes = 0
            while program.poll() is None:
                most_bytes = max(most_bytes, occupied_bytes(program.pid))
                for peak in peaks:
                    peak.sample()
                time.sleep(SAMPLE_S)
            if program.returncode:
                raise SystemExit("The backup failed.")
        took_s = time.perf_counter() - began_s
        traffic.stop()
    finally:
        replica.clean()
        master.clean()
    quiet_ms = sorted(took * 1000 for due, took in traffic.latencies if due < began_s)
    during_ms = sorted(took * 1000 for due, took in traffic.latencies if began_s <= due < began_s + took_s)
    ratio = percentile(during_ms, 0.99) / percentile(quiet_ms, 0.99)
    size = f"{options.size / (1 << 30):g} GB"
    report.figure(f"Backup of {size} under writes", f"{took_s:.0f} s", column=column)
    report.figure("Master memory: before, peak, growth", str(peaks[0]), column=column)
    report.figure("Source replica memory: before, peak, growth", str(peaks[1]), column=column)
    report.figure("`redoubt-backup` memory: peak", f"{most_bytes / 1e6:.0f} MB", column=column)
    report.figure("Latency before: p50 / p99 / max", waits(quiet_ms), column=column)
    meanwhile = f"{waits(during_ms)}, p99 {ratio - 1:+.0%}"
    report.figure("Latency during: p50 / p99 / max", meanwhile, column=column)
    return ratio <= GOAL


def main() -> int:
    """Run the benchmark. Return 1 if the latency target was missed."""
    parser = argparse.ArgumentParser(
        description="Measure the latency and memory overhead of a backup under load."
    )
    parser.add_argument("--size", type=bytes_of, default=2 << 30, help="Dataset size, such as 1g.")
    parser.add_argument("--value-bytes", type=int, default=1000, help="Size of each value.")
    parser.add_argument("--rate", type=float, default=5000, help="Commands per second.")
    parser.add_argument("--writes", type=float, default=0.2, help="Fraction of the commands that are writes.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    report = Report(TITLE, options.write)
    is_met = measure(commands(["compiled"])["compiled"], options, report, "compiled")
    report.close()
    return 0 if is_met else 1


if __name__ == "__main__":
    sys.exit(main())
