"""Measure the peak memory and the latency of BGSAVE under load, with and without fork.

    python -m bench.snapshots [--size 1g] [--value-bytes 1000] [--rate 5000] [--writes 0.2] [--only compiled]
                              [--write docs/reference/benchmarks.md]

A server holds random values. One connection sends GET and SET at a fixed rate, first without a snapshot and
then during BGSAVE. Latency counts from each command's scheduled time. Memory is the PSS of the server and its
child, which counts shared pages once, as a container limit does. redis-server always forks.
"""

from __future__ import annotations

import argparse
import random
import resource
import socket
import threading
import time
from pathlib import Path
from typing import Final

from bench.latency import percentile
from bench.persistence import Process
from bench.support.report import BUILDS_HELP, WRITE_HELP, Report, display_name
from bench.support.servers import BUILDS, NEWEST_REDIS, peers
from bench.support.workloads import Words, batches, encoded, send_batches

TITLE: Final = "Snapshots under load"
GOAL_FORKLESS: Final = 1.15
UNITS: Final = {"k": 1 << 10, "m": 1 << 20, "g": 1 << 30}
PAGE_BYTES: Final = resource.getpagesize()
QUIET_SECONDS: Final = 3.0
# Computing PSS takes the kernel 30 ms per gigabyte, and blocks the server's allocations meanwhile.
SAMPLE_SECONDS: Final = 0.5
# Commands per pipeline, like a busy client's commands in flight.
PORTION: Final = 5
# The suffix of the column heading by snapshot mode. Forkless is the default.
MODES: Final = {"forkless": "", "fork": " with fork"}


class Traffic(threading.Thread):
    """A thread that sends pipelines at a fixed rate over one connection."""

    def __init__(self, port: int, keys: int, value_bytes: int, rate: float, writes: float) -> None:
        super().__init__(daemon=True)
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.keys = keys
        self.value_bytes = value_bytes
        self.interval_s = PORTION / rate
        self.writes = writes
        self.draw = random.Random(2)
        self.is_stopping = False
        # The scheduled time and the latency of each pipeline.
        self.latencies: list[tuple[float, float]] = []
        self.written = 0

    def run(self) -> None:
        replies = self.socket.makefile("rb")
        due_s = time.perf_counter()
        while not self.is_stopping:
            due_s += self.interval_s
            portion = [self.words() for _ in range(PORTION)]
            delay_s = due_s - time.perf_counter()
            if delay_s > 0:
                time.sleep(delay_s)
            self.socket.sendall(b"".join(encoded(words) for words in portion))
            for _ in range(PORTION):
                line = replies.readline()
                if line[:1] == b"$" and line != b"$-1\r\n":
                    replies.read(int(line[1:]) + 2)
            self.latencies.append((due_s, time.perf_counter() - due_s))

    def words(self) -> Words:
        """Return a random GET or SET."""
        key = b"key:%d" % self.draw.randrange(self.keys)
        if self.draw.random() >= self.writes:
            return [b"GET", key]
        self.written += 1
        return [b"SET", key, self.draw.randbytes(self.value_bytes)]

    def stop(self) -> None:
        self.is_stopping = True
        self.join()
        self.socket.close()


class Outcome:
    """The measurements of one snapshot."""

    def __init__(self) -> None:
        self.before_bytes = 0
        self.peak_bytes = 0
        self.seconds = 0.0
        self.quiet_ms: list[float] = []
        self.during_ms: list[float] = []
        self.fork_ms = 0.0
        self.copied_bytes = 0


def occupied_bytes(pid: int) -> int:
    """Return the memory of a process and its children, with shared pages counted once."""
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    if not children:
        # RSS is within 1% of PSS here, and much faster to read.
        return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * PAGE_BYTES
    return sum(proportional_bytes(each) for each in [str(pid), *children])


def proportional_bytes(pid: str) -> int:
    """Return the PSS of a process, or 0 if it has exited."""
    try:
        text = Path(f"/proc/{pid}/smaps_rollup").read_text()
    except OSError:
        return 0
    return next((int(line.split()[1]) * 1024 for line in text.splitlines() if line.startswith("Pss:")), 0)


def measure(command: list[str], options: argparse.Namespace) -> Outcome:
    """Fill a server, and run BGSAVE under load."""
    outcome = Outcome()
    keys = options.size // options.value_bytes
    server = Process(command)
    try:
        draw = random.Random(1)
        value_bytes = options.value_bytes
        # Use batches, so that this process never holds the whole dataset.
        for first in range(0, keys, 20_000):
            part = range(first, min(first + 20_000, keys))
            sets = [[b"SET", b"key:%d" % number, draw.randbytes(value_bytes)] for number in part]
            send_batches(server.port, batches(iter(sets)))
        traffic = Traffic(server.port, keys, value_bytes, options.rate, options.writes)
        traffic.start()
        time.sleep(QUIET_SECONDS)
        outcome.before_bytes = outcome.peak_bytes = occupied_bytes(server.process.pid)
        began = time.perf_counter()
        server.client.bgsave()
        while server.client.info("persistence")["rdb_bgsave_in_progress"]:
            outcome.peak_bytes = max(outcome.peak_bytes, occupied_bytes(server.process.pid))
            time.sleep(SAMPLE_SECONDS)
        outcome.seconds = time.perf_counter() - began
        traffic.stop()
        outcome.quiet_ms = sorted(took * 1000 for due, took in traffic.latencies if due < began)
        outcome.during_ms = sorted(took * 1000 for due, took in traffic.latencies if due >= began)
        info = server.client.info()
        assert info["rdb_last_bgsave_status"] == "ok", info
        outcome.fork_ms = info["latest_fork_usec"] / 1000
        outcome.copied_bytes = info["rdb_last_cow_size"]
        return outcome
    finally:
        server.clean()


def report_results(column: str, outcome: Outcome, report: Report) -> None:
    before_mb, peak_mb = outcome.before_bytes / 1e6, outcome.peak_bytes / 1e6
    grown = f"{before_mb:.0f} MB, {peak_mb:.0f} MB, {round(peak_mb) / round(before_mb) - 1:+.0%}"
    copied = f"{outcome.fork_ms:.1f} ms, {outcome.copied_bytes / 1e6:.0f} MB"
    report.figure("BGSAVE duration", f"{outcome.seconds:.1f} s", column=column)
    report.figure("Memory: before, peak, growth", grown, column=column)
    report.figure("Fork time, copy-on-write memory", copied, column=column)
    report.figure("Latency before: p50 / p99 / max", waits(outcome.quiet_ms), column=column)
    report.figure("Latency during: p50 / p99 / max", waits(outcome.during_ms), column=column)


def waits(latencies_ms: list[float]) -> str:
    """Format the median, p99 and maximum of sorted latencies."""
    if not latencies_ms:
        return "none"
    middle, most = percentile(latencies_ms, 0.5), percentile(latencies_ms, 0.99)
    return f"{middle:.2f} / {most:.2f} / {latencies_ms[-1]:.1f} ms"


def bytes_of(text: str) -> int:
    """Parse a size such as 512m or 1g."""
    unit = UNITS.get(text[-1].lower(), 1)
    return int(text.rstrip("kKmMgG")) * unit


def main() -> None:
    parser = argparse.ArgumentParser(description="Measure the memory and latency of BGSAVE under load.")
    parser.add_argument("--size", type=bytes_of, default=1 << 30, help="Dataset size, such as 1g.")
    parser.add_argument("--value-bytes", type=int, default=1000, help="Size of each value.")
    parser.add_argument("--rate", type=float, default=5000, help="Commands per second.")
    parser.add_argument("--writes", type=float, default=0.2, help="Fraction of the commands that are writes.")
    parser.add_argument("--only", default="compiled", help=BUILDS_HELP)
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    report = Report(TITLE, options.write)
    for name, command in peers((NEWEST_REDIS,)).items():
        report_results(name, measure(command, options), report)
    for name in options.only.split(","):
        for mode, column in MODES.items():
            outcome = measure([BUILDS[name], "--snapshot-mode", mode], options)
            report_results(f"{display_name(name)}{column}", outcome, report)
            if mode == "forkless" and outcome.peak_bytes > GOAL_FORKLESS * outcome.before_bytes:
                report.say(f"The forkless memory growth exceeds the target of {GOAL_FORKLESS - 1:+.0%}")
    report.close()


if __name__ == "__main__":
    main()
