"""Measure the pauses that background tasks cause, without sockets.

    python -m bench.pauses [--keys 1000000] [--write docs/reference/benchmarks.md]

An in-process node is timed in CPU time, which excludes other load on the machine. The benchmark covers
inserts while the hash table grows, mass expiry and eviction, young-generation garbage collection with the
server's thresholds, and the time slices of snapshots, compaction and /metrics. No pause may take 2 ms. Use
the Python in `.venv-compiled`.
"""

from __future__ import annotations

import argparse
import gc
import statistics
import time
from array import array
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

from bench.hot_path import START_MS, start, take
from bench.support.report import BACKGROUND_TASKS, WRITE_HELP, Report
from redoubt.build import BUILD
from redoubt.data.keyspace.memory import used_memory
from redoubt.interfaces import LISTEN_CLIENT, Link
from redoubt.maintenance.memory.reclaim import Reclaim
from redoubt.node import Node
from redoubt.persist.snapshot.forkless import begin_snapshot
from redoubt.reports import metrics
from redoubt.resp.replies import encode_command
from redoubt.runtime.loop import GC_THRESHOLDS
from redoubt.runtime.monotonic import clock_us
from redoubt.runtime.net.health import SLICE_S_MAX

PAUSE_MS_MAX: Final = 2.0
# The TTL of the keys that all expire at once.
LIFETIME_MS: Final = 50_000
BATCH: Final = 100


class Pauses:
    """The durations of one kind of work, in milliseconds."""

    def __init__(self) -> None:
        self.durations_ms = array("d")  # The collector would scan each float in a list.
        self.began_ns = 0

    def begin(self) -> None:
        self.began_ns = time.thread_time_ns()

    def end(self) -> None:
        self.durations_ms.append((time.thread_time_ns() - self.began_ns) / 1e6)

    def timed[T](self, work: Callable[[], T]) -> T:
        """Call `work`, record its CPU time, and return its result."""
        self.begin()
        done = work()
        self.end()
        return done

    def report_results(self, what: str, report: Report, limit_ms: float = PAUSE_MS_MAX) -> None:
        """Report the median and the maximum."""
        longest = max(self.durations_ms, default=0.0)
        verdict = "" if longest < limit_ms else ", over the limit"
        median = statistics.median(self.durations_ms or [0.0])
        report.figure(what, f"{median:.3f} ms", f"{longest:.2f} ms{verdict}")


def growth(node: Node, link: Link, keys: int, collections: Pauses) -> Pauses:
    """Time the insertion of keys. Half of the keys have a TTL, and a quarter are hashes."""
    inserts = Pauses()
    for number in range(keys):
        words = [b"SET", b"key:%012d" % number, b"value:%d" % number]
        if number % 4 == 0:
            words = [b"HSET", b"key:%012d" % number, b"field", b"value:%d" % number]
        if number % 2:
            words += [b"PX", b"%d" % LIFETIME_MS]
        data = encode_command(words)
        collected = len(collections.durations_ms)
        inserts.begin()
        take(node, link, data, START_MS)
        inserts.end()
        if len(collections.durations_ms) > collected:
            inserts.durations_ms.pop()  # Reported as garbage collection instead.
    return inserts


def snapshot(node: Node) -> Pauses:
    """Time each slice of a snapshot, as written by a background save or a full sync."""
    slices = Pauses()
    writing = begin_snapshot(node.state)
    while not writing.is_done:
        slices.timed(lambda: writing.write_slice(clock_us))
        writing.take()
    return slices


def expiry(node: Node) -> Pauses:
    """Expire half of the keys at once, and time each tick until they are gone."""
    ticks = Pauses()
    now_ms = START_MS + LIFETIME_MS + 1
    keyspace = node.state.keyspaces[0]
    while keyspace.expiring_count:
        ticks.begin()
        node.tick(now_ms)
        ticks.end()
        now_ms = max(now_ms + 1, node.next_tick_ms())
    return ticks


def eviction(node: Node, link: Link) -> Pauses:
    """Halve maxmemory under batches of writes, and time each batch and each tick."""
    turns = Pauses()
    now_ms = node.state.now_ms
    limit = b"%d" % (used_memory(node.state.keyspaces) // 2)
    words = [b"CONFIG", b"SET", b"maxmemory-policy", b"allkeys-lru", b"maxmemory", limit]
    take(node, link, encode_command(words), now_ms)
    while node.state.scheduler.due_ms:
        now_ms += 1
        keys = [b"new:%d:%d" % (now_ms, number) for number in range(BATCH)]
        batch = b"".join([encode_command([b"SET", key, b"value"]) for key in keys])
        turns.timed(partial(take, node, link, batch, now_ms))
        turns.timed(partial(node.tick, now_ms))
    return turns


def compaction(node: Node) -> Pauses:
    """Time each slice of a pass that returns free pages and compacts the heap."""
    slices = Pauses()
    reclaim = Reclaim(node.state, clock_us, node.governor.levels, is_early=False)
    reclaim.is_urgent = True
    while slices.timed(reclaim.run_slice):
        pass
    return slices


def scrape(node: Node) -> Pauses:
    """Render /metrics 100 times, and time each slice."""
    slices = Pauses()
    for _ in range(100):
        slices.begin()
        for _ in metrics.render(node.state, set()):
            if time.thread_time_ns() - slices.began_ns >= SLICE_S_MAX * 1e9:
                slices.end()
                slices.begin()
        slices.end()
    return slices


def main() -> None:
    parser = argparse.ArgumentParser(description="Measure the pauses that background tasks cause.")
    parser.add_argument("--keys", type=int, default=1_000_000, help="Number of keys.")
    parser.add_argument("--memory-limit", default="1gb", help="Hard memory limit, as in a container.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    report = Report(BACKGROUND_TASKS, options.write, BUILD)
    node = start(
        argparse.Namespace(maxmemory="0", cluster=False, memory_limit=options.memory_limit), clock_us
    )
    link = node.accepted(LISTEN_CLIENT, "127.0.0.1:50000", "127.0.0.1:6379", START_MS)
    gc.collect()
    gc.freeze()
    gc.set_threshold(*GC_THRESHOLDS)
    collections = Pauses()
    gc.callbacks.append(lambda phase, _: collections.begin() if phase == "start" else collections.end())
    growth(node, link, options.keys, collections).report_results("Insert while the hash table grows", report)
    snapshot(node).report_results("Snapshot time slice", report)
    expiry(node).report_results("Expiry cycle, half of the keys expiring at once", report)
    eviction(node, link).report_results(f"Eviction cycle or {BATCH} writes, `maxmemory` halved", report)
    compaction(node).report_results("Compaction time slice", report)
    scrape(node).report_results("Time slice of `/metrics`", report)
    collections.report_results("Garbage collection", report)
    report.close()


if __name__ == "__main__":
    main()
