"""Compare the CPU time per command of two builds: python -m bench.paired BASELINE_PYTHON.

The build of the running interpreter is compared with the build that another interpreter has installed. Both
run the workloads of `bench.hot_path` on one CPU, in alternating bursts of about a millisecond. Other load
then slows both alike, and the ratio holds to a few percent on a busy machine. Each pair of processes is
started afresh, because the memory layout of a process also affects its speed.
"""

from __future__ import annotations

import argparse
import logging
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from random import Random
from typing import Final

from bench import hot_path
from bench.support.workloads import FORMS, KEYS, RANDOM, batches
from redoubt.interfaces import LISTEN_CLIENT
from redoubt.resp.replies import encode_command

BURST_COMMANDS: Final = 1600
BURSTS: Final = 30
# The first bursts create the keys.
WARM_UP_BURSTS: Final = 2


def main() -> None:
    parser = argparse.ArgumentParser(description="Compare the CPU time per command of two builds.")
    parser.add_argument("baseline", help="Python interpreter of the build to compare with.")
    parser.add_argument("--pairs", type=int, default=5, help="Number of process pairs. The median counts.")
    parser.add_argument("--batch", type=int, default=16, help="Pipeline depth.")
    parser.add_argument("--form", choices=list(FORMS), default="keys", help="Use random keys or one hot key.")
    parser.add_argument("--tests", default="all", help="Comma-separated commands in lower case, or all.")
    parser.add_argument("--cluster", action="store_true", help="Enable cluster mode.")
    parser.add_argument("--maxmemory", default="0", help="Value of the maxmemory directive.")
    parser.add_argument("--memory-limit", default="", help="Hard memory limit, for the builds that have one.")
    parser.add_argument("--worker", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.worker:
        serve(options)
        return
    tests = list(FORMS[options.form]) if options.tests == "all" else options.tests.split(",")
    if unknown := [test for test in tests if test not in FORMS[options.form]]:
        parser.error(f"unknown command in --tests: {unknown[0]}")
    if options.cluster and "mset" in tests:
        tests.remove("mset")  # Its keys are in different slots.
    os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
    pairs = [measure_pair(options.baseline, tests) for _ in range(options.pairs)]
    medians = [statistics.median(pair[test] for pair in pairs) for test in tests]
    print("CPU time relative to the baseline: median, then each pair")
    for test, median in zip(tests, medians, strict=True):
        print(f"{test.upper():<16}{median:.3f}  ", *(f"{pair[test]:.2f}" for pair in pairs))
    print(f"{'geometric mean':<16}{statistics.geometric_mean(medians):.3f}")


def measure_pair(baseline: str, tests: list[str]) -> dict[str, float]:
    """Start one worker for each build, and return the median ratio of their bursts for each command."""
    ratios = {}
    with start_worker(sys.executable) as ours, start_worker(baseline) as theirs:
        for test in tests:
            bursts = [run_burst(ours, test) / run_burst(theirs, test) for _ in range(BURSTS)]
            ratios[test] = statistics.median(bursts[WARM_UP_BURSTS:])
    return ratios


def start_worker(python: str) -> subprocess.Popen[str]:
    command = [python, "-m", "bench.paired", "--worker", *sys.argv[1:]]
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def run_burst(worker: subprocess.Popen[str], test: str) -> int:
    """Return the CPU time of one burst in nanoseconds."""
    assert worker.stdin is not None and worker.stdout is not None
    print(test, file=worker.stdin, flush=True)
    reply = worker.stdout.readline()
    if not reply:
        raise SystemExit(f"A worker exited while it ran {test.upper()}.")
    return int(reply)


def serve(options: argparse.Namespace) -> None:
    """Run one burst for each command name on standard input, and print its CPU time."""
    logging.disable(logging.WARNING)
    current = ""
    for test in map(str.strip, sys.stdin):
        if test != current:
            current, burst = test, prepare(test, options)
        began_ns = time.thread_time_ns()
        burst()
        print(time.thread_time_ns() - began_ns, flush=True)


def prepare(test: str, options: argparse.Namespace) -> Callable[[], None]:
    """Start a node with the workload's data, and return a function that runs one burst."""
    node = hot_path.start(options)
    link = node.accepted(LISTEN_CLIENT, "127.0.0.1:50000", "127.0.0.1:6379", hot_path.START_MS)
    if options.cluster:
        hot_path.serve_all_slots(node, link)
    work = FORMS[options.form][test]
    now_ms = hot_path.START_MS + 10_000
    if work.filling is not None:
        for part in batches(work.filling(BURST_COMMANDS * BURSTS)):
            hot_path.take(node, link, part.data, now_ms)
    draw = Random(1)
    commands = [
        encode_command([word.replace(RANDOM, f"{draw.randrange(KEYS):012d}").encode() for word in work.words])
        for _ in range(BURST_COMMANDS)
    ]
    pipelines = [b"".join(commands[at : at + options.batch]) for at in range(0, len(commands), options.batch)]

    def burst() -> None:
        for data in pipelines:
            hot_path.take(node, link, data, now_ms)

    return burst


if __name__ == "__main__":
    main()
