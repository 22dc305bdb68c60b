"""Measure startup, failover, rolling updates and node drains on Kubernetes.

    python -m bench.operator_times [--rounds 5] [--kills 20] [--kills-without-operator 6]
                                   [--only rolls,drains] [--compiled] [--write FILE]

Each result is a median over rounds. The write pause of an undisturbed client shows the machine's own noise.
Every kill starts with all replicas synced, and ends by reading back every acknowledged key. The exit code is
1 if a key was lost, or if redis-py's cluster client saw an error during a rolling update or a drain.

The run starts its own devcluster, or uses the real node in REDOUBT_REALNODE.
"""

from __future__ import annotations

import argparse
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from functools import partial
from typing import Final

import redis

from bench.support.platforms import platform, read_options
from bench.support.report import FAILOVER, PROCESS_MEMORY, ROLLING_UPDATES, STARTUP, Report, where
from devcluster.cluster import DevCluster
from devcluster.deployment import METRICS_PORT, THREE_SHARDS, Deployment, Platform
from devcluster.faults import Fault
from devcluster.workloads.dataset import Dataset
from testbed.clients import Clients, clients, undisturbed_gap_s
from testbed.plain_writer import PlainWriter, fast_retry_options, service_client

UNDISTURBED_S: Final = 5.0
WARMUP_S: Final = 1.0
# kube-proxy updates its rules at most once per second, and must have processed the previous kill.
REST_S: Final = 4.0
# The write interval of the long-lived client, which should observe without adding load.
OLD_CLIENT_PAUSE_S: Final = 0.01
# A container that dies again within ten minutes waits in back-off until its Pod is replaced.
SYNC_LIMIT_S: Final = 120
OPERATOR_PORT: Final = 8080
# The heading under which each part writes its results.
SECTIONS: Final = {
    "ready": STARTUP,
    "kills": FAILOVER,
    "plain": FAILOVER,
    "hibernation": STARTUP,
    "back": FAILOVER,
    "alone": FAILOVER,
    "graceful": FAILOVER,
    "synchronous": FAILOVER,
    "rolls": ROLLING_UPDATES,
    "drains": ROLLING_UPDATES,
    "memory": PROCESS_MEMORY,
}


DRAIN: Final = ("--ignore-daemonsets", "--delete-emptydir-data", "--timeout=120s")


class Measurements:
    """The measurements of one run, with the counts of lost keys and client errors."""

    def __init__(self, platform: Platform, report: Report) -> None:
        self.platform = platform
        self.report = report
        self.lost = 0
        self.failures = 0

    def create(self, name: str) -> tuple[Deployment, float]:
        """Create a cluster and wait for Ready. Return the cluster and the elapsed seconds."""
        deployment = Deployment(self.platform, name)
        began = deployment.apply(**THREE_SHARDS)
        deployment.wait_ready()
        return deployment, time.monotonic() - began

    def apply_to_ready(self, rounds: int) -> None:
        """Measure the time from apply to Ready for 3 shards of 2 Pods."""
        times = []
        for number in range(rounds):
            deployment, took_s = self.create(f"ready-{number}")
            times.append(took_s)
            deployment.delete()
        self.report.times("Apply to Ready, 3 shards of 2 Pods", times)

    def undisturbed(self, deployment: Deployment, rounds: int) -> None:
        """Measure the longest write pause without a fault."""
        gaps = []
        for number in range(rounds):
            with deployment.writer(0, prefix=f"calm-{number}") as writer:
                time.sleep(UNDISTURBED_S)
            gaps.append(writer.longest_gap_s)
        self.report.times("Write pause without a fault", gaps)

    def kill(self, deployment: Deployment, label: str) -> float:
        """Kill the master of shard 0 under two writers, and return the write pause.

        The second writer uses WAIT, so it stalls until the killed container is back as a replica. Its pause
        is not reported. Neither writer may lose an acknowledged write.
        """
        deployment.wait_synced(SYNC_LIMIT_S)
        victim = deployment.master_of(0)["metadata"]["name"]
        with (
            deployment.writer(0, prefix=label) as writer,
            deployment.writer(0, prefix=f"{label}-wait", wait_replicas=1) as waiter,
        ):
            time.sleep(WARMUP_S)
            before = len(writer.acknowledged)
            self.platform.faults.kill(victim, deployment.namespace)
            deployment.wait_until(lambda: len(writer.acknowledged) > before + 200, 60, "writable again")
        missing = deployment.missing_keys(writer) + deployment.missing_keys(waiter)
        self.lost += len(missing)
        counts = f"{len(writer.acknowledged)} + {len(waiter.acknowledged)} with WAIT 1 acknowledged"
        self.report.say(f"  {label}: {writer.longest_gap_s:.3f} s, {counts}, {len(missing)} lost")
        return writer.longest_gap_s

    def kills(self, rounds: int) -> None:
        """Kill masters while the operator runs."""
        deployment, _ = self.create("kills")
        self.undisturbed(deployment, 3)
        gaps = [self.kill(deployment, f"kill-{n}") for n in range(rounds)]
        self.report.times("Master killed", gaps)
        deployment.delete()

    def synchronous(self, rounds: int, kills: int) -> None:
        """Switch synchronous replication off and on under writes, and then kill masters."""
        deployment = Deployment(self.platform, "synchronous")

        def switch(mode: str) -> None:
            deployment.apply(**THREE_SHARDS | {"replicasPerShard": 2, "durability": {"mode": mode}})
            deployment.wait_settled()
            deployment.wait_ready()

        switch("Synchronous")
        gaps = []
        for number in range(rounds):
            with clients(deployment, f"switch-{number}") as working:
                switch("Asynchronous")
                time.sleep(WARMUP_S)
                switch("Synchronous")
            gaps.append(working.gap_s)
            self.count_failures(f"switch-{number}", working)
        self.report.times("Synchronous replication switched off and on", gaps)
        gaps = [self.kill(deployment, f"synchronous-{number}") for number in range(kills)]
        self.report.times("Master killed, synchronous replication", gaps)
        deployment.delete()

    def plain_clients(self, rounds: int) -> None:
        """Kill the master of a single shard under a client that connects through the Service."""
        deployment = Deployment(self.platform, "plain")
        deployment.apply(topology="Replicated", replicasPerShard=1, resources=THREE_SHARDS["resources"])
        deployment.wait_ready()
        gaps = [self.kill_beside_a_plain_client(deployment, number) for number in range(rounds)]
        self.report.times("Master killed, `Replicated` topology, through the Service", gaps)
        deployment.delete()

    def kill_beside_a_plain_client(self, deployment: Deployment, number: int) -> float:
        """Kill the master once, and return the client's write pause."""
        deployment.wait_synced(SYNC_LIMIT_S)
        client = service_client(deployment, deployment.name, 3, **fast_retry_options())
        with PlainWriter(client, prefix=f"plain-{number}") as writer:
            time.sleep(REST_S)
            before = len(writer.acknowledged)
            self.platform.faults.kill(deployment.master_of(0)["metadata"]["name"], deployment.namespace)
            deployment.wait_until(lambda: len(writer.acknowledged) > before + 100, 60, "writable again")
        missing = writer.lost()
        self.lost += len(missing)
        self.report.say(
            f"  plain-{number}: {writer.longest_gap_s:.3f} s, {len(missing)} lost, {writer.errors}"
        )
        return writer.longest_gap_s

    def hibernation(self, rounds: int) -> None:
        """Hibernate and resume a cluster with 200,000 keys, and verify every key."""
        deployment = Deployment(self.platform, "sleep")
        deployment.apply(**THREE_SHARDS, storage={"size": "1Gi", "reclaim": "Delete"})
        deployment.wait_ready()
        dataset = Dataset(200_000)
        dataset.write(deployment.cluster_client())
        asleep: list[float] = []
        awake: list[float] = []
        for _ in range(rounds):
            deployment.wait_synced(SYNC_LIMIT_S)
            for wanted, times, state in (("true", asleep, "Hibernated"), ("false", awake, "Ready")):
                began_s = time.monotonic()
                change = f'{{"spec":{{"hibernate":{wanted}}}}}'
                self.platform.kubectl("patch", "rdc", deployment.name, "--type=merge", "-p", change)
                is_there = partial(is_condition, deployment, state)
                deployment.wait_until(is_there, SYNC_LIMIT_S, state)
                times.append(time.monotonic() - began_s)
            self.lost += dataset.lost(deployment.cluster_client())
        self.report.times("Hibernate with 200,000 keys until no Pod runs", asleep)
        self.report.times("Resume with 200,000 keys until Ready", awake)
        deployment.delete()

    def back_in_sync(self) -> None:
        """Kill each master once, and measure the time until it is a synced replica."""
        deployment, _ = self.create("back")
        times = []
        for shard in range(THREE_SHARDS["shards"]):
            deployment.wait_synced(SYNC_LIMIT_S)
            victim = deployment.master_of(shard)
            self.platform.faults.kill(victim["metadata"]["name"], deployment.namespace)
            is_back = partial(is_synced_replica, deployment, victim["status"]["podIP"])
            times.append(deployment.wait_until(is_back, SYNC_LIMIT_S, "the killed container is a replica"))
        self.report.times("Killed master back as a synced replica", times)
        deployment.delete()

    def kills_alone(self, rounds: int) -> None:
        """Kill masters while the operator is scaled to 0, each time in a new cluster."""
        gaps = []
        for number in range(rounds):
            deployment, _ = self.create(f"alone-{number}")
            deployment.wait_synced(SYNC_LIMIT_S)
            deployment.scale_operator(0)
            try:
                gaps.append(self.kill(deployment, f"alone-{number}"))
            finally:
                deployment.scale_operator(2)
            deployment.delete()
        self.report.times("Master killed, operator stopped", gaps)

    def graceful_deletes(self, rounds: int) -> None:
        """Delete master Pods gracefully, and measure the write pause and redis-py errors."""
        deployment, _ = self.create("graceful")
        self.undisturbed(deployment, 3)
        gaps, errors = [], 0
        for number in range(rounds):
            deployment.wait_synced(SYNC_LIMIT_S)
            victim = deployment.master_of(0)["metadata"]["name"]
            client = deployment.cluster_client()
            with deployment.writer(0, prefix=f"graceful-{number}") as writer:
                time.sleep(WARMUP_S)
                self.platform.kubectl("delete", "pod", victim, "-n", deployment.namespace, "--wait=false")
                until = time.monotonic() + 5
                while time.monotonic() < until:
                    try:
                        client.set(f"client:{number}", "x")
                    except redis.exceptions.RedisError as error:
                        errors += 1
                        self.report.say(f"  client error: {error}")
            client.close()
            deployment.wait_synced(SYNC_LIMIT_S)
            missing = deployment.missing_keys(writer)
            self.lost += len(missing)
            gaps.append(writer.longest_gap_s)
        self.report.times("Master Pod deleted gracefully", gaps)
        self.report.say(f"redis-py errors: {errors}")
        deployment.delete()

    def rolls(self, rounds: int) -> None:
        """Measure the duration and the write pauses of a rolling update of six Pods.

        One client runs through all rounds, to test that its cached topology survives successive updates.
        """
        deployment, _ = self.create("rolls")
        times, gaps, calm, old_gaps = [], [], [], []
        with deployment.cluster_writer(prefix="old", pause_s=OLD_CLIENT_PAUSE_S) as old:
            for number in range(rounds):
                deployment.wait_synced(SYNC_LIMIT_S)
                calm.append(undisturbed_gap_s(deployment))
                with clients(deployment, f"roll-{number}") as working:
                    template = {"annotations": {"roll": f"{number}"}}
                    began = deployment.apply(**THREE_SHARDS, podTemplate=template)
                    deployment.wait_shards(THREE_SHARDS["shards"])
                    times.append(time.monotonic() - began)
                gaps.append(working.gap_s)
                old_gaps.append(old.journal.gap_since_s(began))
                self.count_failures(f"roll-{number}", working)
        for error in old.errors:
            self.report.say(f"  error in the long-lived client: {error}")
        self.failures += len(old.errors)
        self.lost += len(deployment.missing_keys(old))
        self.report.medians("Rolling update of 6 Pods: duration / write pause / baseline", times, gaps, calm)
        self.report.say(f"longest write pause of the long-lived client: {max(old_gaps):.3f} s")
        deployment.delete()

    def drains(self, rounds: int) -> None:
        """Drain two of four nodes at once, and measure the duration and the write pauses."""
        if reason := self.platform.faults.lacking.get(Fault.LOSE_NODE):
            self.report.say(f"Skipping drains: {reason}")
            return
        deployment, _ = self.create("drains")
        times, gaps, calm = [], [], []
        for number in range(rounds):
            deployment.wait_synced(SYNC_LIMIT_S)
            calm.append(undisturbed_gap_s(deployment))
            nodes = sorted({pod["spec"]["nodeName"] for pod in deployment.pods()})[:2]
            with clients(deployment, f"drain-{number}") as working:
                began = time.monotonic()
                self.platform.kubectl("drain", *nodes, *DRAIN, timeout_s=SYNC_LIMIT_S)
                times.append(time.monotonic() - began)
                deployment.wait_synced(SYNC_LIMIT_S)
            self.platform.kubectl("uncordon", *nodes)
            gaps.append(working.gap_s)
            self.count_failures(f"drain-{number}", working)
        self.report.medians("Drain of 2 of 4 nodes: duration / write pause / baseline", times, gaps, calm)
        deployment.delete()

    def count_failures(self, label: str, working: Clients) -> None:
        """Count client errors and lost keys. Planned maintenance must cause none."""
        for failure in working.failures():
            self.report.say(f"  {label}: {failure}")
            self.failures += 1

    def memory(self) -> None:
        """Report the unreclaimable memory of an empty server, and the RSS of the operator."""
        deployment, _ = self.create("memory")
        for pod in deployment.pods()[:1]:
            address = pod["status"]["podIP"]
            info = deployment.client(address).info("memory")
            self.report.figure("Empty server", f"{info['used_memory_unreclaimable'] / 1e6:.1f} MB")
            self.report.say(f"  metrics: http://{address}:{METRICS_PORT}/metrics")
        self.operators(deployment)
        deployment.delete()

    def operators(self, deployment: Deployment) -> None:
        """Report the RSS of the operators. On a devcluster, keep the console open meanwhile.

        On a real node, the console listens only inside its Pod.
        """
        leader = deployment.operator_leader()
        is_watched = isinstance(self.platform, DevCluster)
        with watched(deployment) if is_watched else nullcontext():
            for pod in deployment.operator_pods():
                figures = deployment.scrape(pod["status"]["podIP"], OPERATOR_PORT)
                leads = "leader, console open" if is_watched else "leader"
                role = leads if pod["metadata"]["name"] == leader else "standby"
                resident = figures["process_resident_memory_bytes"]
                self.report.figure(f"Operator, {role}", f"{resident / 1e6:.1f} MB")


@contextmanager
def watched(deployment: Deployment) -> Iterator[None]:
    """Keep a cluster's console page open, including its history and details."""
    place = f"{deployment.console()}/api/clusters/{deployment.namespace}/{deployment.name}"
    with urllib.request.urlopen(f"{place}/stream", timeout=30) as stream:
        stream.readline()
        for part in ("hour", "close-up"):
            urllib.request.urlopen(f"{place}/{part}", timeout=30).close()
        yield


def main() -> int:
    """Run the benchmark. Return 1 after a lost key or a client error."""
    parser = argparse.ArgumentParser(
        description="Measure startup, failover, rolling updates and node drains on Kubernetes."
    )
    parser.add_argument("--rounds", type=int, default=5, help="Number of rounds.")
    parser.add_argument(
        "--kills", type=int, default=20, help="Number of master kills while the operator runs."
    )
    parser.add_argument(
        "--kills-without-operator",
        "--alone",
        dest="alone",
        metavar="N",
        type=int,
        default=6,
        help="Number of master kills while the operator is stopped.",
    )
    parser.add_argument("--only", default="", help=f"Comma-separated parts: {', '.join(SECTIONS)}.")
    options = read_options(parser)
    report = Report(FAILOVER, options.write, where())
    with ExitStack() as resources:
        return measure(platform(resources), report, options)


def is_condition(deployment: Deployment, kind: str) -> bool:
    return bool(deployment.condition(kind) == "True")


def is_synced_replica(deployment: Deployment, host: str) -> bool:
    """Return whether a member is a synced replica with a working link."""
    try:
        status = deployment.member_status(host)
    except redis.exceptions.RedisError, OSError:
        return False
    return status["role"] == "replica" and status["synced"] == "1" and status["link-up"] == "1"


def measure(platform: Platform, report: Report, options: argparse.Namespace) -> int:
    """Run every measurement on a platform."""
    measurements = Measurements(platform, report)
    parts: dict[str, Callable[[], None]] = {
        "ready": lambda: measurements.apply_to_ready(options.rounds),
        "kills": lambda: measurements.kills(options.kills),
        "plain": lambda: measurements.plain_clients(options.kills),
        "hibernation": lambda: measurements.hibernation(options.rounds),
        "back": measurements.back_in_sync,
        "alone": lambda: measurements.kills_alone(options.alone),
        "graceful": lambda: measurements.graceful_deletes(options.rounds),
        "synchronous": lambda: measurements.synchronous(options.rounds, options.kills),
        "rolls": lambda: measurements.rolls(options.rounds),
        "drains": lambda: measurements.drains(options.rounds),
        "memory": measurements.memory,
    }
    for name in options.only.split(",") if options.only else parts:
        report.title = SECTIONS[name]
        parts[name]()
    report.say(f"acknowledged keys lost: {measurements.lost}, client errors: {measurements.failures}")
    report.close()
    return 1 if measurements.lost or measurements.failures else 0


if __name__ == "__main__":
    sys.exit(main())
