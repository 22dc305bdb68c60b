"""Measure one operator that manages many clusters.

    python -m bench.fleet [--clusters 1000] [--write FILE]

The API server and the operator are real, on a new devcluster. A few processes simulate all Pods and servers
(`support/simulated_fleet.py`). The benchmark measures:

- the time until all clusters are Ready,
- the operator's memory, and its API writes in an idle minute,
- the time from a spec change to the first command,
- the time until a new leader has reconciled every cluster.
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import json
import multiprocessing
import resource
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from operator import sub
from typing import Any, Final

import aiohttp

from bench.latency import percentile
from bench.support.platforms import read_options
from bench.support.report import Report
from bench.support.simulated_fleet import NODE, SCHEDULER, Share, run_share
from devcluster.cluster import DevCluster
from devcluster.deployment import OPERATOR_NAMESPACE, Deployment
from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import CLUSTERS as RESOURCE
from redoubt_operator.kube.resources import Resource
from redoubt_operator.kubectl.kubeconfig import connect
from redoubt_operator.model.names import API_VERSION, KIND
from redoubt_operator.observe.projection import is_condition_true

TITLE: Final = "Operator scalability"
NAMESPACES: Final = Resource("v1", "Namespace", "namespaces")
IDLE_S: Final = 60.0
CHANGES: Final = 200
CLUSTERS_EACH: Final = 500
"""The number of clusters that one process simulates."""
FILES_EACH: Final = 30
"""File descriptors per cluster: six members, each with two listeners and the operator's connections."""
WAIT_S_MAX: Final = 1800.0
LIST_S_MAX: Final = 120.0
"""The operator's read timeout is too short for a list of all clusters from a saturated API server."""
SPEC: Final = {"shards": 3, "replicasPerShard": 1, "podTemplate": {"schedulerName": SCHEDULER}}
SCRAPE_S: Final = 30.0  # A typical Prometheus scrape interval.
MEMBERS: Final = 6
ACTIONS: Final = "redoubt_operator_actions_total"
REQUESTS: Final = "redoubt_operator_api_requests_total"


def manifest(number: int, spec: dict[str, Any]) -> dict[str, Any]:
    """Return the manifest of one cluster, in its own namespace."""
    metadata = {"name": f"c{number}", "namespace": f"c{number}"}
    return {"apiVersion": API_VERSION, "kind": KIND, "metadata": metadata, "spec": spec}


class Operator:
    """One operator Pod, observed through its metrics."""

    def __init__(self, pod: dict[str, Any]) -> None:
        self.name = pod["metadata"]["name"]
        self._url = f"http://{pod['status']['podIP']}:8080/metrics"
        self.memory_peak_mb = 0.0

    async def read(self, query: str = "") -> str:
        """Return the metrics page, or an empty string if the Pod is down."""
        try:
            async with aiohttp.request("GET", self._url + query) as answer:
                return await answer.text()
        except aiohttp.ClientError:
            return ""

    async def total(self, name: str, counts: Callable[[str], bool] = bool) -> float:
        """Sum the series of a metric whose lines match `counts`."""
        lines = (await self.read(f"?name[]={name}")).splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(name) and counts(line))

    async def spent(self) -> list[float]:
        """Return the totals of API writes (excluding the Lease), API requests, scrapes and CPU seconds."""
        return [
            await self.total(REQUESTS, lambda line: '"GET"' not in line and '"leases"' not in line),
            await self.total(REQUESTS),
            await self.total("redoubt_operator_scrapes_total"),
            await self.total("process_cpu_seconds_total"),
        ]

    async def watch(self) -> None:
        """Sample memory every second and scrape all metrics at intervals, until cancelled."""
        for second in itertools.count(1):
            await asyncio.sleep(1)
            if second % SCRAPE_S == 0:
                await self.read()
            memory_mb = await self.total("process_resident_memory_bytes") / 1e6
            self.memory_peak_mb = max(self.memory_peak_mb, memory_mb)


async def until(is_so: Callable[[], bool], what: str) -> float:
    """Wait for a condition, and return the elapsed seconds."""
    began_s = time.monotonic()
    while not is_so():
        if time.monotonic() - began_s > WAIT_S_MAX:
            raise SystemExit(f"Timed out after {WAIT_S_MAX:.0f} s waiting for: {what}")
        await asyncio.sleep(0.05)
    return time.monotonic() - began_s


async def count_ready(kube: Kube) -> int:
    """Count the clusters that are Ready."""
    found = await kube.request("GET", RESOURCE, query=[("resourceVersion", "0")], timeout_s=LIST_S_MAX)
    return sum(is_condition_true(one, "Ready") for one in found["items"])


async def measure(deployment: Deployment, kubeconfig: str, clusters: int, report: Report) -> None:
    """Run all measurements in sequence."""
    kube = (await connect(kubeconfig, None)).kube
    operators = [Operator(pod) for pod in deployment.operator_pods()]
    last_command_s = multiprocessing.Array("d", clusters, lock=False)
    processes = -(-clusters // CLUSTERS_EACH)
    workers = [
        multiprocessing.Process(target=run_share, args=(kubeconfig, Share(rest, processes), last_command_s))
        for rest in range(processes)
    ]
    for worker in workers:
        worker.start()
    watching = [asyncio.create_task(one.watch()) for one in operators]
    try:
        elapsed_s = await apply_all(kube, clusters, SPEC, lambda: all(one.is_alive() for one in workers))
        report.figure("Create all clusters until all are Ready", f"{elapsed_s:.0f} s")
        leader = next(one for one in operators if one.name == deployment.operator_leader())
        await stay_idle(leader, report)
        await change_specs(kube, last_command_s, clusters, report)
        await asyncio.sleep(IDLE_S / 6)  # Let the last changes reach the status.
        await replace_operator(deployment, leader, operators, clusters, report)
        await asyncio.sleep(IDLE_S / 2)
        peak_mb = max(one.memory_peak_mb for one in operators)
        report.figure("Peak operator memory", f"{peak_mb:.0f} MB")
    finally:
        for task in watching:
            task.cancel()
        for worker in workers:
            worker.terminate()
            worker.join()
        await kube.close()


async def apply_all(
    kube: Kube, clusters: int, spec: dict[str, Any], is_simulated: Callable[[], bool]
) -> float:
    """Create all clusters at once, and return the seconds until they are Ready."""
    began_s = time.monotonic()
    for number in range(clusters):
        await kube.create_raw(NAMESPACES, {"metadata": {"name": f"c{number}", "namespace": ""}})
        await kube.create_raw(RESOURCE, manifest(number, spec))
    while (ready := await count_ready(kube)) < clusters:
        if not is_simulated():
            raise SystemExit("The simulation of the servers has ended.")
        if time.monotonic() - began_s > WAIT_S_MAX:
            raise SystemExit(f"only {ready} of {clusters} clusters are Ready after {WAIT_S_MAX:.0f} s")
        print(f"{ready} of {clusters} clusters are Ready", file=sys.stderr)
        await asyncio.sleep(1 + clusters / 100)  # A longer list costs the API server more.
    return time.monotonic() - began_s


async def stay_idle(operator: Operator, report: Report) -> None:
    """Measure the operator's load during an idle minute."""
    await asyncio.sleep(IDLE_S)  # Let the last metrics reach the status.
    before = await operator.spent()
    await asyncio.sleep(IDLE_S)
    writes, requests, scrapes, seconds = map(sub, await operator.spent(), before, strict=False)
    report.figure("API writes per idle minute", f"{writes:.0f}")
    text = (
        f"{requests / IDLE_S:.0f} requests, {scrapes / IDLE_S:.0f} scrapes, {seconds / IDLE_S:.0%} of a core"
    )
    report.figure("Load per idle second", text)


async def change_specs(kube: Kube, last_command_s: Sequence[float], clusters: int, report: Report) -> None:
    """Change a directive in a sample of clusters, and time the operator's first command to each."""
    waits_s = []
    for place in range(min(CHANGES, clusters)):
        number = place * clusters // min(CHANGES, clusters)
        began_s = time.monotonic()
        patch = {"spec": {"config": {"maxclients": str(1000 + place)}}}
        await kube.merge_patch(RESOURCE, f"c{number}", f"c{number}", patch)
        await until(lambda: last_command_s[number] > began_s, f"an action for c{number}")  # noqa: B023
        waits_s.append(last_command_s[number] - began_s)
    waits_s.sort()
    text = f"{percentile(waits_s, 0.5) * 1000:.0f} / {percentile(waits_s, 0.99) * 1000:.0f} ms"
    report.figure("Spec change to first action: p50 / p99", text)


async def replace_operator(
    deployment: Deployment, leader: Operator, operators: list[Operator], clusters: int, report: Report
) -> None:
    """Kill the leader, and wait until the new leader has reconciled every cluster."""
    began_s = time.monotonic()
    deployment.platform.faults.kill(leader.name, OPERATOR_NAMESPACE)
    while time.monotonic() - began_s < WAIT_S_MAX:
        await asyncio.sleep(1)
        for one in operators:
            # The first reconcile of a cluster ends with RaiseLease for each member.
            raised = await one.total(ACTIONS, lambda line: '"RaiseLease",result="done"' in line)
            if raised >= clusters * MEMBERS:
                text = f"{time.monotonic() - began_s:.0f} s, {(await one.spent())[0]:.0f} writes"
                report.figure("Operator killed until all clusters are reconciled", text)
                return
    raise SystemExit(f"No operator reconciled all clusters within {WAIT_S_MAX:.0f} s")


def allow_files(files: int) -> None:
    """Raise the limit on open files, or exit."""
    try:
        most = max(files, resource.getrlimit(resource.RLIMIT_NOFILE)[1])
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    except ValueError, OSError:
        raise SystemExit(f"This run needs {files} open files. Raise ulimit -n or run as root.") from None


def main() -> int:
    parser = argparse.ArgumentParser(description="Measure one operator that manages many clusters.")
    parser.add_argument("--clusters", type=int, default=1000, help="Number of clusters.")
    options = read_options(parser)
    allow_files(max(FILES_EACH * CLUSTERS_EACH, FILES_EACH // 2 * options.clusters) + 1000)
    report = Report(TITLE, options.write, f"{options.clusters:,} clusters of 6 members")
    with tempfile.TemporaryDirectory() as state, DevCluster(nodes=1, state=state) as cluster:
        deployment = Deployment(cluster)
        deployment.install_operator()
        node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": NODE}}
        cluster.kubectl("apply", "-f", "-", input=json.dumps(node))
        asyncio.run(measure(deployment, str(cluster.kubeconfig), options.clusters, report))
    report.close()
    return 0


if __name__ == "__main__":
    sys.exit(main())
