"""A real incident on a devcluster, seen by a real Prometheus with the chart's own rules."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from devcluster.deployment import TIMEOUT_S, Deployment
from devcluster.faults import Fault
from testbed.prometheus import running_prometheus, shipped_rules
from tests.e2e.conftest import kill_together

pytestmark = [
    pytest.mark.cluster,
]

# Longer than the threshold of RedoubtLongOutage.
LONG_OUTAGE_S = 8


@pytest.fixture
def firing(deployment: Deployment, tmp_path: Path) -> Iterator[Callable[[], set[str]]]:
    """Run Prometheus with a 1 s scrape interval. The result lists the firing alerts."""
    # promtool tests the durations.
    rules = [{name: value for name, value in rule.items() if name != "for"} for rule in shipped_rules()]
    with running_prometheus(tmp_path, rules) as prometheus:
        prometheus.scrape(deployment.operator_pods())
        yield prometheus.firing


def check_unreachable_shard(deployment: Deployment, firing: Callable[[], set[str]]) -> None:
    """Freeze every Pod of a shard, and thaw it."""
    alert = "RedoubtShardWithoutMaster"
    deployment.wait_until(lambda: alert not in firing(), TIMEOUT_S, "no alert while all is well")
    pods = [pod["metadata"]["name"] for pod in deployment.pods()]
    for pod in pods:
        deployment.platform.faults.freeze(pod, deployment.namespace)
    try:
        both = {alert, "RedoubtPodsNotScraped"}
        deployment.wait_until(lambda: both <= firing(), TIMEOUT_S, "the alerts fire")
    finally:
        for pod in pods:
            deployment.platform.faults.thaw(pod, deployment.namespace)
    deployment.wait_until(lambda: alert not in firing(), TIMEOUT_S, "the alert ends")


def test_outages_full_memory_lost_data_and_a_missing_operator_raise_alerts(
    deployment: Deployment, firing: Callable[[], set[str]], needs: Callable[..., None]
) -> None:
    needs(Fault.KILL, Fault.FREEZE)

    def wait_for(alert: str) -> None:
        deployment.wait_until(lambda: alert in firing(), TIMEOUT_S, f"{alert} fires")

    limits = {"limits": {"memory": "192Mi"}}
    deployment.apply(shards=1, replicasPerShard=1, resources=limits, memory={"evictionPolicy": "allkeys-lru"})
    deployment.wait_ready()
    check_unreachable_shard(deployment, firing)
    deployment.wait_settled()
    client = deployment.client(deployment.master_of(0)["status"]["podIP"])
    room = int(client.config_get("maxmemory")["maxmemory"])
    value = bytes(100_000)
    for number in range(int(0.96 * room) // len(value)):
        client.set(f"key:{number}", value)
    wait_for("RedoubtMemoryNearlyFull")
    for number in range(200):
        client.set(f"more:{number}", value)
    wait_for("RedoubtEvicting")
    deployment.wait_synced()
    faults = deployment.platform.faults
    [master], [replica] = deployment.running_pods("master"), deployment.running_pods("replica")
    faults.freeze(replica, deployment.namespace)
    faults.kill(master, deployment.namespace)
    time.sleep(LONG_OUTAGE_S)
    faults.thaw(replica, deployment.namespace)
    wait_for("RedoubtLongOutage")
    deployment.wait_ready()
    deployment.wait_synced()
    kill_together(deployment, [master, replica])
    wait_for("RedoubtDataLost")
    deployment.scale_operator(0)
    try:
        wait_for("RedoubtOperatorWithoutLeader")
    finally:
        deployment.scale_operator(2)


def test_a_full_disk_and_a_slow_network_raise_alerts(
    deployment: Deployment, firing: Callable[[], set[str]], needs: Callable[..., None]
) -> None:
    needs(Fault.FULL_DISK, Fault.SLOW)
    limits = {"limits": {"memory": "384Mi"}}
    storage = {"size": "1Gi", "className": "devcluster-sized", "reclaim": "Delete"}
    deployment.apply(shards=1, replicasPerShard=1, resources=limits, storage=storage)
    deployment.wait_ready()
    deployment.wait_synced()
    faults = deployment.platform.faults
    [replica] = deployment.running_pods("replica")
    [address] = [one["status"]["podIP"] for one in deployment.pods() if one["metadata"]["name"] == replica]
    client, saving = deployment.cluster_client(), deployment.client(address)
    try:
        faults.fill_disk(replica, deployment.namespace)
        saving.bgsave()
        deployment.wait_until(lambda: "RedoubtPersistenceFails" in firing(), TIMEOUT_S, "writing fails")
    finally:
        faults.free_disks()
    saving.bgsave()
    deployment.wait_until(
        lambda: "RedoubtPersistenceFails" not in firing(), TIMEOUT_S, "a save has succeeded"
    )
    try:
        faults.slow(replica, 100_000, deployment.namespace)
        for number in range(450):
            client.set(f"key:{number}", bytes(100_000))
        deployment.wait_until(lambda: "RedoubtReplicaLags" in firing(), TIMEOUT_S, "the replica lags")
    finally:
        faults.heal_network()
