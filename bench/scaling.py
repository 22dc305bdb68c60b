"""Measure throughput by number of shards, with real and simulated clusters.

    python -m bench.scaling [--simulated 1,2,4,16,100,334] [--rounds 5] [--write docs/reference/benchmarks.md]

Real clusters have 1, 2, 4, ... masters, up to the number of cores. Each master shares its core with a
redis-benchmark that sends SET to one of its slots, and all run at the same time.

For larger clusters, the simulator measures one master's CPU time per SET and the CPU share of the cluster
bus. The total throughput is projected from both. Use the Python in `.venv-compiled`.
"""

from __future__ import annotations

import argparse
import gc
import itertools
import logging
import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from random import Random
from statistics import median
from typing import Final

from bench.hot_path import take
from bench.large_cluster import CALMING_MS, QUIET_MS, MeasuredWorld
from bench.server import measure
from bench.support.report import WRITE_HELP, Report
from bench.support.servers import Server, commands
from bench.support.workloads import KEYS, RANDOM, VALUE, Workload, encoded
from redoubt.cluster.slots import key_slot, spread_evenly
from redoubt.interfaces import LISTEN_CLIENT
from redoubt.resp.replies import OK
from testbed.simulator.large_cluster import LargeCluster

TITLE: Final = "Throughput by number of shards"
BATCH: Final = 16
REQUESTS: Final = 400_000
SIMULATED_BATCHES: Final = 2_000
SIMULATED_TURNS: Final = 50


def tag_of(slot: int) -> str:
    """Return a hash tag that maps to a slot."""
    return next(f"{{{number}}}" for number in itertools.count() if key_slot(b"%d" % number) == slot)


def start_shards(count: int, stack: ExitStack) -> list[Server]:
    """Form a cluster of `count` masters."""
    command = [*commands(["compiled"])["compiled"], "--cluster-enabled", "yes"]
    servers: list[Server] = []
    for first, last in spread_evenly(count):
        servers.append(Server("compiled", command, is_cluster=False))
        stack.callback(servers[-1].clean)
        servers[-1].ask("CLUSTER", "ADDSLOTSRANGE", str(first), str(last))
        servers[-1].ask("CLUSTER", "MEET", "127.0.0.1", str(servers[0].port))
    for server in servers:
        server.wait_for("cluster_state:ok", "CLUSTER", "INFO")
    return servers


def rate_of(servers: list[Server], cores: list[int]) -> float:
    """Return the total commands per second of all servers."""

    def on_core(server: Server, core: int, tag: str) -> float:
        os.sched_setaffinity(0, [core])  # `measure` pins server and client to this thread's CPUs.
        return measure(server, Workload(f"SET {tag}{RANDOM} {VALUE}"), BATCH, REQUESTS).rate

    tags = [tag_of(first) for first, _ in spread_evenly(len(servers))]
    with ThreadPoolExecutor(len(servers)) as pool:
        return sum(pool.map(on_core, servers, cores, tags))


def measure_real(rounds: int, report: Report) -> None:
    """Measure the real clusters, alternating between sizes."""
    cores = sorted(os.sched_getaffinity(0))
    with ExitStack() as stack:
        clusters = [start_shards(1 << power, stack) for power in range(len(cores).bit_length())]
        turns = [[rate_of(servers, cores) for servers in clusters] for _ in range(rounds)]
    rates = [list(each) for each in zip(*turns, strict=True)]
    for servers, own in zip(clusters, rates, strict=True):
        text = f"{median(own):,.0f} ({median(own) / median(rates[0]) - 1:+.0%})"
        report.figure(str(len(servers)), text, column="Measured SET/s")


class SimulatedMaster:
    """The first master of a simulated cluster, and one client."""

    def __init__(self, shards: int) -> None:
        self.world = MeasuredWorld(1)
        cluster = LargeCluster(self.world, shards, 0)
        cluster.meet()
        self.world.run(CALMING_MS)
        self.world.measure(QUIET_MS)
        self.bus_share = self.world.spent_ns.total() / shards / QUIET_MS / 1e6
        node = self.world.hosts[cluster.addresses[0]].node
        assert node is not None
        self.node = node
        self.link = node.accepted(LISTEN_CLIENT, "127.0.0.1:50000", "127.0.0.1:6379", self.world.now_ms)

    def time_ns(self, batches: list[bytes]) -> float:
        """Return the CPU time per command."""
        began_ns = time.process_time_ns()
        replies = {take(self.node, self.link, data, self.world.now_ms) for data in batches}
        assert replies == {OK.wire * BATCH}, replies
        return (time.process_time_ns() - began_ns) / len(batches) / BATCH


def measure_simulated(sizes: list[int], report: Report) -> None:
    """Measure one master for each cluster size, alternating between sizes."""
    masters = [SimulatedMaster(shards) for shards in sizes]
    draw, tag = Random(1), tag_of(0).encode()
    sets = (encoded([b"SET", b"%b%012d" % (tag, draw.randrange(KEYS)), b"VXK"]) for _ in itertools.count())
    times_ns: list[list[float]] = [[] for _ in masters]
    for _ in range(SIMULATED_TURNS):
        # Use new commands and a random order, so that CPU caches favor no master.
        for at in draw.sample(range(len(masters)), len(masters)):
            batches = [b"".join(itertools.islice(sets, BATCH)) for _ in range(SIMULATED_BATCHES)]
            times_ns[at].append(masters[at].time_ns(batches))
    for shards, master, own in zip(sizes, masters, times_ns, strict=True):
        left = (1 - master.bus_share) / (1 - masters[0].bus_share)
        together = shards / sizes[0] * left * median(times_ns[0]) / median(own)
        report.figure(str(shards), f"{median(own):.0f} ns", column="Simulated CPU per SET")
        report.figure(str(shards), f"{master.bus_share:.2%} of a core", column="Cluster bus load")
        report.figure(str(shards), f"{together:.1f} times the first row", column="Projected throughput")


def main() -> None:
    parser = argparse.ArgumentParser(description="Measure throughput by number of shards.")
    parser.add_argument(
        "--simulated", default="1,2,4,16,100,334", help="Comma-separated numbers of simulated shards."
    )
    parser.add_argument("--rounds", type=int, default=5, help="Number of rounds.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    logging.getLogger("redoubt").setLevel(logging.ERROR)
    gc.disable()
    report = Report(TITLE, options.write)
    measure_real(options.rounds, report)
    measure_simulated([int(word) for word in options.simulated.split(",")], report)
    report.close()


if __name__ == "__main__":
    main()
