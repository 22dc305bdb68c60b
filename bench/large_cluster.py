"""Simulate a cluster of 1,000 nodes, and measure its convergence and bus load.

    python -m bench.large_cluster [--shards 334] [--replicas 2] [--seed 1] [--write FILE]

The nodes run the server's code in `testbed/simulator/world.py`. The simulated clock stops while they compute,
and packets take up to 2 ms. All nodes meet one node, as under the operator. Then one master is killed,
another is frozen, and one replica of each shard is partitioned.

Bus load is measured while the cluster is idle. The CPU time includes the simulated network. The exit code is
1 if the nodes do not converge within 30 s. Use the Python in `.venv-compiled`.
"""

from __future__ import annotations

import argparse
import gc
import logging
import resource
import time
from collections import Counter
from pathlib import Path
from statistics import mean
from typing import Final

from bench.support.report import WRITE_HELP, Report
from redoubt.build import BUILD
from testbed.simulator.hosts import End
from testbed.simulator.large_cluster import BatchingWorld, LargeCluster
from testbed.simulator.world import World

TITLE: Final = "Large clusters"
CALMING_MS: Final = 1_200
QUIET_MS: Final = 2_000


class MeasuredWorld(BatchingWorld):
    """A world that counts the CPU time and the traffic of each process."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.spent_ns: Counter[str] = Counter()
        self.sent_bytes: Counter[str] = Counter()
        self.writes: Counter[str] = Counter()
        self._read_ns = 0

    def measure(self, duration_ms: int) -> None:
        """Run the simulation for this long with counting enabled."""
        self.watchers.append(self._charge)
        self._read_ns = time.process_time_ns()
        self.run(duration_ms)
        self.watchers.remove(self._charge)
        self._read_ns = 0

    def _charge(self, _: World) -> None:
        before_ns, self._read_ns = self._read_ns, time.process_time_ns()
        for address in self.turned:
            self.spent_ns[address] += self._read_ns - before_ns

    def _send(self, near: End, data: bytes) -> None:
        if self._read_ns and near.host is not None:
            self.sent_bytes[near.host.address] += len(data)
            self.writes[near.host.address] += 1
        super()._send(near, data)

    def cost(self, addresses: list[str]) -> str:
        """Format the average load per second of these nodes."""
        writes, sent_bytes, spent_ns = (
            mean(counter[address] for address in addresses) * 1000 / QUIET_MS
            for counter in (self.writes, self.sent_bytes, self.spent_ns)
        )
        return f"{writes:.0f} messages, {sent_bytes / 1000:.0f} kB, {spent_ns / 1e9:.2%} of a core"


def main() -> None:
    """Build the cluster, inject the faults, and report each convergence time."""
    parser = argparse.ArgumentParser(
        description="Simulate a large cluster and measure convergence and bus load."
    )
    parser.add_argument("--shards", type=int, default=334, help="Number of shards.")
    parser.add_argument("--replicas", type=int, default=2, help="Replicas per shard.")
    parser.add_argument("--seed", type=int, default=1, help="Random seed. The same seed repeats a run.")
    parser.add_argument("--write", type=Path, help=WRITE_HELP)
    options = parser.parse_args()
    if options.shards < 3 or options.replicas < 1:
        parser.error("a failover needs at least 3 shards and 1 replica per shard")
    logging.getLogger("redoubt").setLevel(logging.ERROR)  # Every node would log every state change.
    gc.disable()  # The collector would repeatedly scan millions of objects.
    began = time.monotonic()
    report = Report(TITLE, options.write, f"{options.shards * (options.replicas + 1):,} nodes, {BUILD}")

    def agreed(what: str, seconds: float) -> None:
        report.figure(what, f"{seconds:.2f} s")
        report.say(f"  after {time.monotonic() - began:.0f} s of the simulation")

    world = MeasuredWorld(options.seed)
    cluster = LargeCluster(world, options.shards, options.replicas)
    agreed("Convergence after CLUSTER MEET", cluster.meet())
    agreed("Convergence after replicas are assigned", cluster.assign_replicas())
    world.run(CALMING_MS)
    world.measure(QUIET_MS)
    report.figure("Idle bus load per second, master", world.cost([members[0] for members in cluster.shards]))
    report.figure("Idle bus load per second, replica", world.cost([members[1] for members in cluster.shards]))
    agreed("Failover of a killed master", cluster.lose_master(-1, world.kill))
    world.start(cluster.shards[-1][0])
    agreed("Convergence after the killed master restarts", cluster.settle())
    agreed("Failover of a frozen master", cluster.lose_master(-2, world.freeze))
    world.thaw(cluster.shards[-2][0])
    cluster.settle()
    replicas = [max(one for one in members if cluster.myself(one).is_replica) for members in cluster.shards]
    agreed("Convergence after one replica per shard is partitioned", cluster.cut_off(replicas))
    world.heal()
    agreed("Convergence after the partition heals", cluster.settle())
    peak_gb = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024 / 1e9
    report.figure(
        "Duration and memory of the simulation", f"{time.monotonic() - began:.0f} s, {peak_gb:.1f} GB"
    )
    report.close()


if __name__ == "__main__":
    main()
