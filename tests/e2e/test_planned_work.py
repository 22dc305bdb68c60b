"""Planned maintenance uses switchovers: rolling updates, a lone master, a cordoned node, live directives."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from devcluster.deployment import TIMEOUT_S, Deployment
from devcluster.faults import Fault
from devcluster.toolchain import can_resize_pods
from testbed.clients import clients
from tests.e2e.conftest import RESOURCES, create, pod_uids, wait_for_reconciles, wait_for_writes
from tests.effort import effort

pytestmark = pytest.mark.cluster

SHARDS = effort(test=2, proof=3)
SHARED_SPEC = {"shards": SHARDS, "replicasPerShard": 1, "resources": RESOURCES}


def revisions(deployment: Deployment) -> set[str]:
    return {pod["metadata"]["annotations"]["redoubt.dev/revision"] for pod in deployment.pods()}


def roll(deployment: Deployment) -> None:
    """Replace every Pod under clients, which must see no error and lose no write."""
    spec, before = deployment.resource()["spec"], revisions(deployment)
    with clients(deployment, "roll") as working:
        deployment.apply(**spec, podTemplate={"annotations": {"roll": "1"}})
        deployment.wait_shards(spec["shards"])
    assert len(revisions(deployment)) == 1
    assert not before & revisions(deployment)
    assert working.failures() == []
    assert deployment.condition("DataLost") == "False"


def change(deployment: Deployment, **fields: Any) -> None:
    deployment.apply(**deployment.resource()["spec"] | fields)


def test_a_live_directive_restarts_nothing(serving: Deployment) -> None:
    before = pod_uids(serving)
    change(serving, config={"maxclients": "321"}, memory={"evictionPolicy": "allkeys-lru"})
    with serving.client(*serving.addresses(0)[0]) as client:
        serving.wait_until(lambda: client.config_get("maxclients") == {"maxclients": "321"}, TIMEOUT_S, "set")
    serving.wait_until(lambda: serving.condition("ConfigApplied") == "True", TIMEOUT_S, "read back")
    assert pod_uids(serving) == before


def test_more_memory_restarts_no_server(serving: Deployment) -> None:
    before = pod_uids(serving)
    (old,) = revisions(serving)
    more = {"requests": {"cpu": "60m", "memory": "192Mi"}, "limits": {"memory": "384Mi"}}

    def has_more_memory() -> bool:
        limits = set()
        for address in serving.addresses():
            with serving.client(*address) as client:
                limits.add(int(client.config_get("maxmemory")["maxmemory"]))
        return len(limits) == 1 and 200 << 20 < limits.pop() < 384 << 20

    with clients(serving, "more") as working:
        change(serving, resources=more)
        serving.wait_until(lambda: old not in revisions(serving), TIMEOUT_S, "all Pods are resized")
        serving.wait_until(has_more_memory, TIMEOUT_S, "all servers have the new maxmemory")
        serving.wait_settled()
    # An older Kubernetes gets a rolling update instead.
    assert pod_uids(serving) & before == (before if can_resize_pods() else set())
    assert all(pod["status"]["containerStatuses"][0]["restartCount"] == 0 for pod in serving.pods())
    assert working.failures() == []


def test_lesson_19_a_bad_image_halts_after_one_pod_and_reverts_cleanly(serving: Deployment) -> None:
    spec, before = serving.resource()["spec"], pod_uids(serving)
    (good,) = revisions(serving)
    with clients(serving, "bad") as working:
        change(serving, image="redoubt-server:missing-1")
        serving.wait_until(lambda: serving.blockers("PodCannotStart"), TIMEOUT_S, "a blocker says why")
        wait_for_reconciles(serving)
        assert len(pod_uids(serving) - before) == 1, "the rolling update halts at the first Pod"
        assert before < pod_uids(serving)
        serving.apply(**spec)
        serving.wait_shards(SHARDS)
    assert working.failures() == []
    assert revisions(serving) == {good}
    # The canary's shard can keep an additional member that improves its spread, instead of its replica.
    assert len(before - pod_uids(serving)) <= 1, "the other Pods were never replaced"
    serving.wait_synced()


@pytest.mark.proof
def test_another_number_of_shards_is_taken_back_while_it_is_carried_out(serving: Deployment) -> None:
    before = pod_uids(serving)
    change(serving, shards=SHARDS + 1)
    serving.wait_until(lambda: serving.pods_of(SHARDS), TIMEOUT_S, "the new shard has a Pod")
    change(serving, shards=SHARDS)
    serving.wait_shards(SHARDS)
    assert pod_uids(serving) == before
    assert serving.condition("DataLost") == "False"
    assert serving.resource()["status"].get("moves", []) == []


def test_a_lone_master_keeps_its_data_in_a_rolling_update_and_leaves_a_cordoned_node(
    deployment: Deployment, needs: Callable[..., None]
) -> None:
    roll(create(deployment, shards=1, replicasPerShard=0))
    needs(Fault.LOSE_NODE)  # Implies more than one node.
    node = deployment.master_of(0)["spec"]["nodeName"]

    def has_moved() -> bool:
        return node not in {pod["spec"].get("nodeName") for pod in deployment.pods()}

    try:
        with deployment.writer(0) as writer:
            wait_for_writes(deployment, writer)
            deployment.platform.kubectl("cordon", node)
            deployment.wait_until(has_moved, TIMEOUT_S, "no Pod is on the cordoned node")
            deployment.wait_shards(1)
            wait_for_writes(deployment, writer)
        assert deployment.missing_keys(writer) == []
    finally:
        deployment.platform.kubectl("uncordon", node)


@pytest.mark.proof
def test_a_master_can_crash_during_the_update_that_adds_volumes(deployment: Deployment) -> None:
    create(deployment, topology="Replicated")
    before = pod_uids(deployment)
    with deployment.client(deployment.master_of(0)["status"]["podIP"]) as client:
        assert client.set("key", "kept") and client.wait(1, 0) == 1
    change(deployment, storage={"size": "1Gi"})
    deployment.wait_until(lambda: before - pod_uids(deployment), TIMEOUT_S, "the replica is gone")
    deployment.kill_master(0, TIMEOUT_S)
    deployment.wait_until(lambda: not before & pod_uids(deployment), TIMEOUT_S, "both Pods are replaced")
    deployment.wait_settled()
    with deployment.client(deployment.master_of(0)["status"]["podIP"]) as client:
        assert client.get("key") == b"kept"
    assert deployment.condition("DataLost") == "False"
