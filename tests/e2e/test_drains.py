"""Draining nodes causes no client errors and loses no data.

`kubectl drain` empties two of four nodes at once, with the real Eviction API, PodDisruptionBudgets and
scheduler. Each test runs clusters of several sizes side by side, so that one drain covers all of them.
"""

from __future__ import annotations

import json
import threading
from collections.abc import Callable, Iterator

import pytest

from devcluster.deployment import TIMEOUT_S, Deployment, Platform, is_established
from devcluster.faults import Fault
from devcluster.workloads.dataset import Dataset
from testbed.clients import Clients, running_clients
from tests.e2e.conftest import RESOURCES, WRITE_PAUSE_S, create, wait_for_reconciles, wait_for_writes

pytestmark = pytest.mark.cluster

CANARIES = 2000
DRAIN = ("--ignore-daemonsets", "--delete-emptydir-data", "--timeout=400s")
ANY_OBJECT = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
NODE_CLAIMS = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "nodeclaims.karpenter.sh"},
    "spec": {
        "group": "karpenter.sh",
        "scope": "Cluster",
        "names": {"kind": "NodeClaim", "plural": "nodeclaims"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": ANY_OBJECT}],
    },
}


class Drained:
    """One cluster on the nodes that are drained, and its clients."""

    def __init__(self, platform: Platform, shards: int, replicas: int) -> None:
        self.deployment = Deployment(platform, f"drain-{shards}x{1 + replicas}")
        self._dataset = Dataset(CANARIES)
        self.deployment.apply(shards=shards, replicasPerShard=replicas, resources=RESOURCES)

    def begin(self) -> None:
        """Wait until the cluster is healthy, and create the data and the clients."""
        self.deployment.wait_ready()
        self.deployment.wait_synced()
        client = self.deployment.cluster_client()
        self._dataset.write(client)
        client.close()
        self.clients = Clients(self.deployment, "drain", pause_s=max(0.005, WRITE_PAUSE_S))

    def failures(self) -> list[str]:
        """Describe this cluster's client errors and lost keys."""
        client = self.deployment.cluster_client()
        lost = self._dataset.lost(client)
        client.close()
        found = self.clients.failures()
        found += [f"{lost} of {CANARIES} keys are lost"] if lost else []
        return found


@pytest.fixture
def side_by_side(platform: Platform, needs: Callable[..., None]) -> Iterator[Callable[[int], list[Drained]]]:
    """Yield clusters with 0, 1 and 2 replicas per shard, and delete them afterwards."""
    needs(Fault.LOSE_NODE)  # Implies more than one node.
    made: list[Drained] = []

    def make(shards: int) -> list[Drained]:
        made.extend(Drained(platform, shards, replicas) for replicas in range(3))
        for one in made:
            one.begin()
        return made

    yield make
    for one in made:
        one.deployment.delete()


def nodes_of(clusters: list[Drained]) -> dict[str, int]:
    """Count the pods of these clusters by node."""
    nodes: dict[str, int] = {}
    for one in clusters:
        for pod in one.deployment.pods():
            if name := pod["spec"].get("nodeName"):
                nodes[name] = nodes.get(name, 0) + 1
    return nodes


@pytest.mark.parametrize("shards", [1, pytest.param(3, marks=pytest.mark.proof)])
def test_lesson_20_two_of_four_nodes_are_drained_at_once(
    platform: Platform, side_by_side: Callable[[int], list[Drained]], shards: int
) -> None:
    clusters = side_by_side(shards)
    crowded = nodes_of(clusters)
    nodes = sorted(crowded, key=lambda node: (-crowded[node], node))[:2]
    failed: list[str] = []

    def drain(node: str) -> None:
        try:
            platform.kubectl("drain", node, *DRAIN, timeout_s=460)
        except RuntimeError as refused:
            failed.append(str(refused))

    drains = [threading.Thread(target=drain, args=(node,)) for node in nodes]
    try:
        with running_clients(*(cluster.clients for cluster in clusters)):
            for each in drains:
                each.start()
            for each in drains:
                each.join()
        assert failed == []
        assert not set(nodes) & set(nodes_of(clusters))
        for cluster in clusters:
            cluster.deployment.wait_synced()
        assert {one.deployment.name: one.failures() for one in clusters if one.failures()} == {}
        assert all(one.deployment.condition("DataLost") == "False" for one in clusters)
    finally:
        platform.kubectl("uncordon", *nodes)


def test_a_drifted_node_is_not_pinned_by_a_single_member(platform: Platform, deployment: Deployment) -> None:
    def allows_eviction() -> bool:
        budgets = ("get", "pdb", "-l", f"redoubt.dev/cluster={deployment.name}")
        return platform.kubectl(*budgets, "-o", "jsonpath={..disruptionsAllowed}").strip() == "1"

    platform.kubectl("apply", "-f", "-", input=json.dumps(NODE_CLAIMS))
    create(deployment, shards=1, replicasPerShard=0)
    assert not allows_eviction()
    deployment.wait_until(lambda: is_established(platform, "nodeclaims.karpenter.sh"), TIMEOUT_S, "the CRD")
    kind = {"apiVersion": "karpenter.sh/v1", "kind": "NodeClaim"}
    status = {"conditions": [{"type": "Drifted", "status": "True"}]}
    claim = json.dumps({**kind, "metadata": {"generateName": "pool-"}, "status": status})
    made = json.loads(
        platform.kubectl("create", "--raw=/apis/karpenter.sh/v1/nodeclaims", "-f", "-", input=claim)
    )
    # The NodeClaim stays after the test, because the garbage collector would delete the Node with its owner.
    owner = {**kind, "name": made["metadata"]["name"], "uid": made["metadata"]["uid"]}
    patch = ("patch", "node", deployment.pods()[0]["spec"]["nodeName"], "--type=merge", "-p")
    platform.kubectl(*patch, json.dumps({"metadata": {"ownerReferences": [owner]}}))
    try:
        wait_for_reconciles(deployment, 1)
        deployment.wait_until(allows_eviction, TIMEOUT_S, "the budget lets Karpenter taint the node")
        assert len(deployment.pods()) == 2
    finally:
        platform.kubectl(*patch, json.dumps({"metadata": {"ownerReferences": None}}))


@pytest.mark.proof
def test_a_pair_on_one_node_is_spread_when_other_nodes_return(
    platform: Platform, deployment: Deployment
) -> None:
    _, *others = (one["metadata"]["name"] for one in platform.read("/api/v1/nodes")["items"])
    platform.kubectl("cordon", *others)
    try:
        create(deployment, shards=1, storage={"size": "64Mi"})
        assert "would lose shard 0" in deployment.condition_and_message("FaultTolerant")[1]
        assert deployment.condition("FaultTolerant") == "False"
    finally:
        platform.kubectl("uncordon", *others)

    def is_spread() -> bool:
        nodes = [pod["spec"].get("nodeName") for pod in deployment.pods()]
        claims = platform.kubectl("get", "pvc", "-l", f"redoubt.dev/cluster={deployment.name}", "-o", "name")
        return len(nodes) == len(set(nodes)) == len(claims.split()) == 2

    with deployment.writer(0) as writer:
        deployment.wait_until(lambda: deployment.condition("FaultTolerant") == "True", 600, "a member moves")
        deployment.wait_until(is_spread, 300, "the replaced member and its volume are gone")
        wait_for_writes(deployment, writer)
    assert deployment.missing_keys(writer) == []
