"""Measure how soon writes return when a zone fails under many pairs.

    python -m bench.zone_failure [--pairs 500] [--zones 3]

The API server and the operator are real, on a new devcluster. This process simulates the Pods and servers
(`support/simulated_pairs.py`). The operator's leader survives, and Kubernetes does not notice the fault.

- A master that has lost its replica pauses from the end of its lease until the operator releases it.
- A shard that has lost its master writes again once the replica is promoted and the Service selects it.

The exit code is 1 if a goal is missed.
"""

from __future__ import annotations

import argparse
import asyncio
import gc
import json
import math
import statistics
import sys
import tempfile
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Final

import uvloop

from bench.fleet import FILES_EACH, allow_files, apply_all, until
from bench.support.report import machine
from bench.support.simulated_fleet import SCHEDULER, Share
from bench.support.simulated_pairs import PairFleet, PairMember
from devcluster.cluster import DevCluster
from devcluster.deployment import Deployment
from redoubt_operator.kube.client import Kube
from redoubt_operator.kube.resources import NODES
from redoubt_operator.kubectl.kubeconfig import connect
from redoubt_operator.main import GC_YOUNG_OBJECTS
from redoubt_operator.model import names
from redoubt_operator.resource.placement import DEFAULT_ZONE_LABEL

PAUSE_GOAL_S: Final = 5.0
OUTAGE_GOAL_S: Final = 20.0
SETTLE_S: Final = 20.0  # For the last status writes after the creation.
FAULT_S_MAX: Final = 180.0
SPEC: Final = {"topology": "Replicated", "replicasPerShard": 1, "podTemplate": {"schedulerName": SCHEDULER}}

Selections = dict[tuple[str, str], float]
"""When a Service first selected a member, by the name of the Service and the serial of the member."""


async def measure(cluster: DevCluster, pairs: int, zones: int) -> bool:
    """Create the pairs, and fail a zone. Return whether both goals are met."""
    kube = (await connect(str(cluster.kubeconfig), None)).kube
    fleet = PairFleet(kube, Share(0, 1), [0.0] * pairs)
    fleet.nodes = await create_zones(kube, zones)
    simulation = asyncio.create_task(fleet.run())
    try:
        await apply_all(kube, pairs, SPEC, lambda: not simulation.done())
        await until(lambda: all(one.is_armed for pair in fleet.pairs().values() for one in pair), "witnesses")
        await asyncio.sleep(SETTLE_S)
        return await fail_zone(cluster, fleet)
    finally:
        simulation.cancel()
        await kube.close()


async def create_zones(kube: Kube, zones: int) -> tuple[str, ...]:
    """Create a Node for each zone, and return their names."""
    nodes = tuple(f"zone-{number}" for number in range(zones))
    for node in nodes:
        metadata = {"name": node, "namespace": "", "labels": {DEFAULT_ZONE_LABEL: node}}
        await kube.create_raw(NODES, {"metadata": metadata})
    return nodes


async def fail_zone(cluster: DevCluster, fleet: PairFleet) -> bool:
    """Fail the first zone, and print the results. Return whether both goals are met."""
    async with watch_services(cluster) as selections:
        began_s = time.monotonic()
        survivors = fleet.fail(fleet.nodes[0])
        masters = [one for one in survivors.values() if one.server.is_serving]

        def writes_again_s(number: int, member: PairMember) -> float:
            selected_s = selections.get((f"c{number}", str(member.pod.serial)), math.inf)
            return max(member.independent_s, selected_s) - began_s

        with suppress(TimeoutError):
            async with asyncio.timeout(FAULT_S_MAX):
                await until(
                    lambda: max(writes_again_s(*one) for one in survivors.items()) < math.inf, "writes"
                )
    pauses_s = [max(one.independent_s - one.lease_end_s, 0.0) for one in masters]
    outages_s = [writes_again_s(number, one) for number, one in survivors.items() if one not in masters]
    return all(
        [
            report("Write pause of a master that lost its replica", pauses_s, PAUSE_GOAL_S),
            report("Outage of a shard that lost its master", outages_s, OUTAGE_GOAL_S),
        ]
    )


def report(what: str, times_s: list[float], goal_s: float) -> bool:
    """Print one result, and return whether it meets its goal."""
    is_met = max(times_s) <= goal_s
    print(
        f"{'ok' if is_met else 'MISSED':6} {what}: median {statistics.median(times_s):.1f} s, "
        f"max {max(times_s):.1f} s in {len(times_s)} pairs (goal {goal_s:g} s)",
        flush=True,
    )
    return is_met


@asynccontextmanager
async def watch_services(cluster: DevCluster) -> AsyncIterator[Selections]:
    """Record the selectors of the client Services, beginning with the current ones."""
    selections: Selections = {}
    path = "/api/v1/services?watch=1&resourceVersion=0"
    kubectl = await asyncio.create_subprocess_exec(
        "kubectl", "get", "--raw", path, env=cluster.environment, stdout=asyncio.subprocess.PIPE
    )

    async def record(events: asyncio.StreamReader) -> None:
        async for line in events:
            service = json.loads(line)["object"]
            if serial := service["spec"].get("selector", {}).get(names.LABEL_SERIAL):
                selections.setdefault((service["metadata"]["name"], serial), time.monotonic())

    assert kubectl.stdout is not None
    recording = asyncio.create_task(record(kubectl.stdout))
    try:
        await asyncio.sleep(SETTLE_S / 4)  # For the initial events.
        yield selections
    finally:
        recording.cancel()
        kubectl.terminate()
        await kubectl.wait()


def main() -> int:
    parser = argparse.ArgumentParser(description="Measure how soon writes return when a zone fails.")
    parser.add_argument("--pairs", type=int, default=500, help="Number of clusters. Default: 500.")
    parser.add_argument("--zones", type=int, default=3, choices=(2, 3), help="Number of zones. Default: 3.")
    options = parser.parse_args()
    if options.pairs < options.zones:
        parser.error("--pairs must be at least --zones")
    allow_files(FILES_EACH * options.pairs + 1000)
    gc.set_threshold(GC_YOUNG_OBJECTS, 10, 1_000_000)  # A full collection would pause all servers.
    print(f"machine: {machine()}")
    with tempfile.TemporaryDirectory() as state, DevCluster(nodes=1, state=state) as cluster:
        Deployment(cluster).install_operator()
        return 0 if uvloop.run(measure(cluster, options.pairs, options.zones)) else 1


if __name__ == "__main__":
    sys.exit(main())
