"""Fail over a shard repeatedly under a BullMQ queue. Every acknowledged job must complete.

    python -m campaigns queue-failovers [--rounds 50] [--seed N] [--compiled]

The rounds take turns: kill the master, kill the master while a replica is partitioned, and partition the
master. On a platform without network faults, every round kills the master.

The exit code is 1 if an acknowledged job was lost or a round did not settle. The run starts its own
devcluster, or uses the real node in REDOUBT_REALNODE.
"""

from __future__ import annotations

import json
import os
import select
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from random import Random
from typing import Final, NamedTuple

from bench.support.platforms import platform, read_options
from bench.support.report import Report, where
from campaigns.runner import campaign_parser
from devcluster.deployment import THREE_SHARDS, TIMEOUT_S, Deployment
from devcluster.faults import Fault
from redoubt_operator.model.names import PORT_CLIENT, member_host
from testbed.client_libraries import node_path_with
from testbed.utilities import program

SPEC: Final = {**THREE_SHARDS, "replicasPerShard": 2, "durability": {"mode": "Synchronous"}}
PACKAGES: Final = ("bullmq@5.81.6", "ioredis@5.11.1")
SCRIPT: Final = Path(__file__).parent / "workloads" / "job_queue.js"
PREFIX: Final = "{b}"  # Slot 3300, in shard 0.
# These jobs take about 1 MB.
BACKLOG_BATCH: Final = 48


def main() -> int:
    """Run the campaign, and return the exit code."""
    options = read_options(campaign_parser("Fail over a synchronous shard under a BullMQ queue.", rounds=50))
    report = Report("BullMQ through failovers", options.write, where())
    report.say(f"seed {options.seed}")
    with ExitStack() as resources:
        deployment = Deployment(platform(resources), "queue")
        deployment.apply(**SPEC)
        deployment.wait_ready()
        with running_queue(deployment, Random(options.seed)) as failovers:
            for number in range(options.rounds):
                report.say(failovers.run(number))
            lost = failovers.drain().lost
        deployment.delete()
    report.say(f"acknowledged jobs lost: {len(lost)}")
    report.close()
    return 1 if lost else 0


class Outcome(NamedTuple):
    """The acknowledged jobs that never completed, and the distinct errors that BullMQ reported."""

    lost: list[str]
    errors: list[str]


class QueueFailovers:
    """The failovers of the queue's shard."""

    def __init__(self, deployment: Deployment, random: Random, client: subprocess.Popen[str]) -> None:
        self._deployment = deployment
        self._faults = deployment.platform.faults
        self._random = random
        self._client = client

    def run(self, number: int) -> str:
        """Run one failover and return a summary. Raise TimeoutError if the queue does not recover."""
        self._wait_for_jobs()
        master = self._master()
        try:
            fault = self._inject(number, master)
            self._deployment.wait_until(lambda: self._master() != master, TIMEOUT_S, "a new master")
        finally:
            self._faults.heal_network()
        self._deployment.wait_settled()
        return f"round {number}: {fault}, {self._wait_for_jobs()} jobs acknowledged so far"

    def fill(self, share: float) -> None:
        """Add waiting jobs up to this share of maxmemory. The worker pauses until the next round."""
        while self.fullness() < share:
            self._wait_for_jobs(str(BACKLOG_BATCH))

    def fullness(self) -> float:
        """Return the share of maxmemory that the master of the queue uses."""
        pod = self._deployment.master_of(0)
        with self._deployment.client(pod["status"]["podIP"]) as client:
            memory = client.info("memory")
        return float((memory["used_memory"] - memory["mem_not_counted_for_evict"]) / memory["maxmemory"])

    def drain(self) -> Outcome:
        """Stop the producer, and wait until the worker has emptied the queue."""
        output, _ = self._client.communicate(timeout=TIMEOUT_S)
        return Outcome(**json.loads(output))

    def _inject(self, number: int, master: str) -> str:
        namespace = self._deployment.namespace
        match 0 if Fault.ISOLATE in self._faults.lacking else number % 3:
            case 0:
                self._faults.kill(master, namespace)
                return f"killed {master}"
            case 1:
                pods = [pod["metadata"]["name"] for pod in self._deployment.pods_of(0)]
                replica = self._random.choice([name for name in pods if name != master])
                self._faults.isolate(replica, namespace)
                self._wait_for_jobs()
                self._faults.kill(master, namespace)
                self._faults.heal_network()
                return f"killed {master} while {replica} lagged"
            case _:
                self._faults.isolate(master, namespace)
                return f"partitioned {master}"

    def _master(self) -> str:
        return str(self._deployment.status("shards")[0]["master"])

    def _wait_for_jobs(self, request: str = "") -> int:
        """Wait until the queue has acknowledged more jobs, and return their total number."""
        assert self._client.stdout is not None
        print(request, file=self._client.stdin, flush=True)
        if not select.select([self._client.stdout], [], [], TIMEOUT_S)[0]:
            raise TimeoutError(f"the queue acknowledged too few jobs in {TIMEOUT_S} s")
        return int(self._client.stdout.readline())


@contextmanager
def running_queue(
    deployment: Deployment, random: Random, login: tuple[str, str] | None = None
) -> Iterator[QueueFailovers]:
    """Start BullMQ on a ready cluster. `login` is an ACL user and its password."""
    username, password = login or (deployment.username, deployment.password)
    ips = {pod["metadata"]["name"]: pod["status"]["podIP"] for pod in deployment.pods()}
    hosts = [
        member_host(pod, deployment.name, deployment.namespace) if deployment.ca_file else ip
        for pod, ip in ips.items()
    ]
    services = deployment.platform.read(f"/api/v1/namespaces/{deployment.namespace}/services")["items"]
    ips |= {one["metadata"]["name"]: one["spec"]["clusterIP"] for one in services}
    command = [program("node"), str(SCRIPT), PREFIX, *(f"{host}:{PORT_CLIENT}" for host in hosts)]
    environment = os.environ | {
        "NODE_PATH": node_path_with(*PACKAGES),
        "REDIS_USERNAME": username,
        "REDIS_PASSWORD": password,
        "REDIS_CA_FILE": str(deployment.ca_file or ""),
        "HOST_IPS": json.dumps(ips),
    }
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, env=environment) as client:
        try:
            yield QueueFailovers(deployment, random, client)
        finally:
            client.kill()
