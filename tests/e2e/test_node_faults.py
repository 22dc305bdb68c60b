"""Node faults as a client of the Service sees them. The simulator has no Services or node controller."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress

import pytest
import redis

from devcluster.deployment import TIMEOUT_S, Deployment
from devcluster.faults import Fault

pytestmark = pytest.mark.cluster

SHARED_SPEC = {
    "topology": "Replicated",
    "storage": {"size": "1Gi", "reclaim": "Delete"},
    "persistence": {"mode": "aof"},
    "placement": {"spread": {"nodes": "Required"}},
}


@pytest.fixture
def master(serving: Deployment, needs: Callable[..., None]) -> Iterator[dict]:
    """The master's Pod. Its node is repaired after the test."""
    needs(Fault.CUT_API, Fault.LOSE_NODE)
    pod, platform = serving.master_of(0), serving.platform
    node = pod["spec"]["nodeName"]
    serving.wait_until(lambda: write(serving) == pod["status"]["podIP"], TIMEOUT_S, "the first write")
    serving.wait_armed()
    yield pod
    platform.faults.nodes.heal(node)
    platform.faults.restore_node(node)
    serving.wait_until(
        lambda: not platform.read(f"/api/v1/nodes/{node}")["spec"].get("taints"),
        TIMEOUT_S,
        "the node is back",
    )


def write(deployment: Deployment) -> str:
    """Write through the Service on a new connection. Return the IP of the Pod that accepted, or ""."""
    service = deployment.platform.read(f"/api/v1/namespaces/default/services/{deployment.name}")
    options = {"password": deployment.password, "socket_timeout": 2, "retry": None}
    with suppress(redis.RedisError), redis.Redis(service["spec"]["clusterIP"], **options) as client:
        client.incr("writes")
        return client.client_info()["laddr"].partition(":")[0]
    return ""


def wait_for_another_master(deployment: Deployment, former: dict) -> None:
    deployment.wait_until(
        lambda: write(deployment) not in ("", former["status"]["podIP"]), TIMEOUT_S, "another master"
    )


def test_a_master_without_the_api_server_stays_in_its_service_and_then_moves(
    serving: Deployment, master: dict
) -> None:
    def is_unready() -> bool:
        pod = serving.platform.read(f"/api/v1/namespaces/default/pods/{master['metadata']['name']}")
        return any((one["type"], one["status"]) == ("Ready", "False") for one in pod["status"]["conditions"])

    annotate = ("annotate", "rdc", serving.name)
    serving.platform.kubectl(*annotate, "redoubt.dev/paused=true")
    try:
        serving.platform.faults.nodes.cut_api(master["spec"]["nodeName"])
        serving.wait_until(is_unready, TIMEOUT_S, "Kubernetes marks the Pod as unready")
        for _ in range(10):
            serving.wait_until(lambda: write(serving) == master["status"]["podIP"], TIMEOUT_S, "a write")
    finally:
        serving.platform.kubectl(*annotate, "redoubt.dev/paused-")
    wait_for_another_master(serving, master)
    assert serving.condition("DataLost") == "False"


def test_the_service_of_a_pair_follows_a_power_cut(
    serving: Deployment, master: dict, needs: Callable[..., None]
) -> None:
    needs(Fault.SILENT_LOSS)
    serving.platform.faults.lose_node(master["spec"]["nodeName"])
    wait_for_another_master(serving, master)


@pytest.mark.proof
@pytest.mark.parametrize(
    ("fault", "inject"),
    [
        (Fault.BAD_LINK, lambda nodes, node: nodes.cut_link(node, is_one_way=True)),
        (Fault.BAD_DISK, lambda nodes, node: nodes.stall_disk(node)),
    ],
    ids=["one-way cut", "stalled disk"],
)
def test_the_service_of_a_pair_leaves_a_faulty_node(
    serving: Deployment, master: dict, needs: Callable[..., None], fault: Fault, inject: Callable[..., None]
) -> None:
    needs(fault)
    inject(serving.platform.faults.nodes, master["spec"]["nodeName"])
    wait_for_another_master(serving, master)
