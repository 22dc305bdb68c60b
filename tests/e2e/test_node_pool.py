"""A node pool upgrade and a round of reboots need no person, and leave the clusters as safe as before.

Four clusters share the nodes: both topologies, with and without volumes. The volumes are local, so each
replaced node takes its data with it. A node returns under its old name, after its members have moved.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from campaigns.client_matrix.events import settle
from devcluster.deployment import TIMEOUT_S, Deployment, Platform
from devcluster.faults import Fault
from devcluster.kubelet.provisioner import LOCAL_CLASS
from tests.e2e.conftest import created
from tests.e2e.mixed_workload import MixedWorkload

pytestmark = [pytest.mark.cluster, pytest.mark.proof, pytest.mark.timeout(3600)]

REPLICATED = {"topology": "Replicated", "standalone": True}
SHARDED = {"shards": 2, "network": {"stableAddresses": True}}
VOLUMES = {
    "storage": {"size": "1Gi", "className": LOCAL_CLASS, "reclaim": "Delete"},
    "persistence": {"mode": "aof"},
}
SPECS = {
    "pool-replicated": REPLICATED,
    "pool-replicated-volumes": REPLICATED | VOLUMES,
    "pool-sharded": SHARDED,
    "pool-sharded-volumes": SHARDED | VOLUMES,
}
RECOVERY_S = 600  # A move of a member waits for two quiet minutes, and a second attempt for four more.


@pytest.fixture
def clusters(platform: Platform, needs: Callable[..., None]) -> Iterator[list[Deployment]]:
    needs(Fault.LOSE_NODE)
    with ExitStack() as stack:
        yield [stack.enter_context(created(platform, name, **spec)) for name, spec in SPECS.items()]


def test_every_node_is_replaced_and_then_rebooted(platform: Platform, clusters: list[Deployment]) -> None:
    assert on_each_node(platform, clusters, replace_node) == {name: {} for name in SPECS}
    for one in clusters:
        wait_until_safe(one, has_lost_writes=False)
    damage = on_each_node(platform, clusters, reboot_node)
    print("After the reboots:", damage)
    for one in clusters:
        wait_until_safe(one, has_lost_writes="lost writes" in damage[one.name])


def on_each_node(
    platform: Platform, clusters: list[Deployment], step: Callable[..., None]
) -> dict[str, Counter[str]]:
    with ExitStack() as stack:
        workloads = [stack.enter_context(MixedWorkload(one, step.__name__).running()) for one in clusters]
        for node in sorted(open_nodes(platform)):
            print(step.__name__, node, flush=True)
            try:
                step(platform, node, workloads)
            finally:
                platform.faults.restore_node(node)
            clusters[0].wait_until(
                lambda node=node: node in open_nodes(platform), TIMEOUT_S, f"{node} is back"
            )
            clusters[0].scale_operator(None)
            for one in clusters:
                one.wait_settled(RECOVERY_S)
                settle(one)
    return {one.deployment.name: one.damage() for one in workloads}


def replace_node(platform: Platform, node: str, workloads: list[MixedWorkload]) -> None:
    options = ("--ignore-daemonsets", "--delete-emptydir-data", f"--timeout={RECOVERY_S}s")
    platform.kubectl("drain", node, *options, timeout_s=RECOVERY_S + 60)
    platform.faults.lose_node(node)
    platform.kubectl("delete", "node", node)
    for one in workloads:
        one.deployment.wait_settled(RECOVERY_S)


def reboot_node(platform: Platform, node: str, workloads: list[MixedWorkload]) -> None:
    """Cut the power without a drain, until every cluster has failed over."""
    for one in workloads:
        one.deployment.wait_armed()
    platform.faults.lose_node(node)
    for one in workloads:
        one.wait_for_writes()


def open_nodes(platform: Platform) -> set[str]:
    nodes = platform.read("/api/v1/nodes")["items"]
    return {one["metadata"]["name"] for one in nodes if not one["spec"].get("taints")}


def wait_until_safe(deployment: Deployment, *, has_lost_writes: bool) -> None:
    if not has_lost_writes:
        alarms = map(deployment.condition_and_message, ("DataLost", "CopiesKept"))
        assert [message for status, message in alarms if status == "True"] == []
    try:
        deployment.wait_until(lambda: not leftovers(deployment), RECOVERY_S, "a spread without leftovers")
    except TimeoutError:
        pytest.fail(f"{deployment.name}: {leftovers(deployment)}")


def leftovers(deployment: Deployment) -> list[str]:
    """Describe the blockers, the shards without exactly two Pods on two nodes, and the unused claims."""
    found = [one["evidence"] for one in deployment.blockers()]
    for shard in range(len(deployment.status("shards"))):
        nodes = [one["spec"].get("nodeName") for one in deployment.pods_of(shard)]
        if not len(nodes) == len(set(nodes)) == 2:
            found.append(f"shard {shard} runs on {nodes}")
    status, message = deployment.condition_and_message("FaultTolerant")
    found += [] if status == "True" else [f"FaultTolerant: {message}"]
    volumes = (one for pod in deployment.pods() for one in pod["spec"]["volumes"])
    used = {one.get("persistentVolumeClaim", {}).get("claimName") for one in volumes}
    path = f"/api/v1/namespaces/{deployment.namespace}/persistentvolumeclaims"
    claims = deployment.platform.read(f"{path}?labelSelector=redoubt.dev/cluster={deployment.name}")["items"]
    return found + [f"{name} is unused" for one in claims if (name := one["metadata"]["name"]) not in used]
