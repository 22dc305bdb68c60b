"""A cluster that fills up gets more memory before its clients notice, and no server restarts for it."""

from __future__ import annotations

import pytest
import redis

from devcluster.deployment import TIMEOUT_S, Deployment
from devcluster.toolchain import can_resize_pods

pytestmark = pytest.mark.cluster

VALUE = b"x" * 20_000
WRITES = 4_000  # 80 MB, where the first limit has room for 50
BATCH = 100


def test_memory_grows_ahead_of_a_filling_writer(deployment: Deployment) -> None:
    deployment.apply(
        shards=1,
        replicasPerShard=1,
        resources={"requests": {"cpu": "50m", "memory": "64Mi"}, "limits": {"memory": "128Mi"}},
        autoscaling={"memory": {"min": "128Mi", "max": "512Mi"}},
        monitor={"intervalSeconds": 1},
    )
    deployment.wait_ready()
    deployment.wait_synced()
    before = {pod["metadata"]["uid"] for pod in deployment.pods()}

    def has_room() -> bool:
        try:
            with deployment.client(deployment.master_of(0)["status"]["podIP"]) as client:
                memory = client.info("memory")
        except redis.ConnectionError, LookupError:
            assert not can_resize_pods()  # An older Kubernetes gets a rolling update.
            return False
        return bool(memory["used_memory"] < 0.9 * memory["maxmemory"])

    # The operator grows the cluster at 80%. The writer waits at 90%, however slow the machine is.
    keys = [f"{{key}}:{number}" for number in range(WRITES)]
    for first in range(0, WRITES, BATCH):
        deployment.wait_until(has_room, TIMEOUT_S, "maxmemory grows")
        with deployment.cluster_client() as client:
            for key in keys[first : first + BATCH]:
                client.set(key, VALUE)

    def is_resized() -> bool:
        limits = {pod["spec"]["containers"][0]["resources"]["limits"]["memory"] for pod in deployment.pods()}
        return limits == {deployment.status("autoscaling")["memory"]} and limits != {"128Mi"}

    deployment.wait_until(is_resized, TIMEOUT_S, "every Pod has the new memory limit")
    after = {pod["metadata"]["uid"] for pod in deployment.pods()}
    assert after & before == (before if can_resize_pods() else set())
    deployment.wait_synced()
    with deployment.cluster_client() as client:
        assert client.exists(*keys) == WRITES
