"""Measure the CPU time per command without sockets: parser, dispatch, data structures and encoder.

    python -m bench.hot_path [--batch 16] [--form keys|one] [--tests set,get] [--cluster] [--json]

An in-process node receives prepared batches from `bench.support.workloads`. The time from `received` to the
joined reply is divided by the number of commands. The fastest repetition counts, because noise only adds
time. Use the Python in `.venv` or `.venv-compiled` to select the build.
"""

from __future__ import annotations

import argparse
import json
import time
from collections.abc import Callable
from random import Random

from bench.support.workloads import FORMS, KEYS, RANDOM, Workload, batches
from redoubt.build import BUILD
from redoubt.config.config import Config
from redoubt.interfaces import LISTEN_CLIENT, Link
from redoubt.node import Node, no_clock
from redoubt.resp.bulks import take_joined
from redoubt.resp.replies import encode_command
from redoubt.runtime.process import RunningProcess

BATCHES = 400
START_MS = 1_700_000_000_000


def main() -> None:
    parser = argparse.ArgumentParser(
        description="Measure the CPU time per command in one process, without sockets."
    )
    parser.add_argument("--batch", type=int, default=16, help="Pipeline depth.")
    parser.add_argument("--form", choices=list(FORMS), default="keys", help="Use random keys or one hot key.")
    parser.add_argument(
        "--tests", default="ping,set,get,incr,mset", help="Comma-separated commands in lower case, or all."
    )
    parser.add_argument("--cluster", action="store_true", help="Enable cluster mode.")
    parser.add_argument("--maxmemory", default="0", help="Value of the maxmemory directive.")
    parser.add_argument("--memory-limit", default="", help="Hard memory limit, for the builds that have one.")
    parser.add_argument(
        "--repetitions", type=int, default=25, help="Number of repetitions. The fastest counts."
    )
    parser.add_argument("--json", action="store_true", help="Print the results as JSON.")
    options = parser.parse_args()
    figures: dict[str, float] = {}
    for test in FORMS[options.form] if options.tests == "all" else options.tests.split(","):
        if options.cluster and test == "mset":
            continue
        node = start(options)
        link = node.accepted(LISTEN_CLIENT, "127.0.0.1:50000", "127.0.0.1:6379", START_MS)
        if options.cluster:
            serve_all_slots(node, link)
        figures[test.upper()] = measure(node, link, FORMS[options.form][test], options)
    if options.json:
        print(json.dumps({"build": BUILD, "batch": options.batch, "ns": figures}))
    else:
        shown = "  ".join(f"{name} {nanoseconds:.0f}" for name, nanoseconds in figures.items())
        print(f"{BUILD}, pipeline depth {options.batch}, ns per command: {shown}")


def start(options: argparse.Namespace, clock_us: Callable[[], int] = no_clock) -> Node:
    """Start a node that needs no files and no network."""
    config = Config()
    pairs = [("save", [""]), ("maxmemory", [options.maxmemory])]
    if options.cluster:
        pairs.append(("cluster-enabled", ["yes"]))
    has_limit = getattr(options, "memory_limit", "") and hasattr(config, "memory_limit")
    if has_limit:
        pairs.append(("memory-limit", [options.memory_limit]))
    config.assign(pairs, is_start=True)
    node = Node(config, Random(1), START_MS, clock_us)
    if has_limit:
        node.state.process = RunningProcess()
    node.start(b"", START_MS)
    while effects := node.take_effects():  # Each read of the start leads to the next.
        for effect in effects:
            job = getattr(effect, "job", None)
            if job is not None:
                job.done("No such file or directory" if "Read" in type(effect).__name__ else "", START_MS)
    return node


def serve_all_slots(node: Node, link: Link) -> None:
    """Make the node the owner of every slot."""
    node.received(link, b"CLUSTER ADDSLOTSRANGE 0 16383\r\n", START_MS)
    for step in range(100):
        node.tick(START_MS + 100 * step)
        for effect in node.take_effects():
            job = getattr(effect, "job", None)
            if job is not None:
                job.done("", START_MS)
    node.received(link, b"GET somekey\r\n", START_MS + 10_000)
    assert link.out[-1] == b"$-1\r\n", link.out
    link.out.clear()


def measure(node: Node, link: Link, work: Workload, options: argparse.Namespace) -> float:
    """Return the CPU time per command in nanoseconds."""
    draw = Random(1)
    batch = options.batch
    count = BATCHES * batch

    def words() -> list[bytes]:
        return [word.replace(RANDOM, f"{draw.randrange(KEYS):012d}").encode() for word in work.words]

    now_ms = START_MS + 10_000
    if work.filling is not None:
        for part in batches(work.filling(count * options.repetitions)):
            take(node, link, part.data, now_ms)
    best = 0.0
    for _ in range(options.repetitions):
        pieces = [b"".join(encode_command(words()) for _ in range(batch)) for _ in range(BATCHES)]
        began_ns = time.process_time_ns()
        for data in pieces:
            take(node, link, data, now_ms)
        took = (time.process_time_ns() - began_ns) / count
        best = took if best == 0 or took < best else best
    return best


def take(node: Node, link: Link, data: bytes, now_ms: int) -> bytes:
    """Pass bytes to the node and return the replies, as one event-loop iteration does."""
    node.received(link, data, now_ms)
    replies = take_joined(link.out)
    while link.is_paused and node.wants_turn():  # a long pipeline takes several iterations
        node.take_effects()
        replies += take_joined(link.out)
    link.is_dirty = False
    node.state.dirty_lanes[link.lane].clear()
    return replies


if __name__ == "__main__":
    main()
