"""The resource reports rejected objects and invalid spec values, and the cluster still starts."""

from __future__ import annotations

import json
from typing import Any

import pytest

from devcluster.deployment import CLIENT_PORT, TIMEOUT_S, Deployment, Platform
from tests.e2e.conftest import RESOURCES

pytestmark = pytest.mark.cluster

NAMESPACE = "crowded"


def quota(pods: int) -> str:
    metadata = {"name": "small", "namespace": NAMESPACE}
    spec = {"hard": {"pods": str(pods)}}
    return json.dumps({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": metadata, "spec": spec})


def test_a_quota_is_named_and_when_it_is_raised_the_cluster_is_ready_and_its_service_answers(
    platform: Platform,
) -> None:
    platform.kubectl("create", "namespace", NAMESPACE)
    platform.kubectl("apply", "-f", "-", input=quota(1))
    deployment = Deployment(platform, "small", NAMESPACE)
    try:
        wait_for_quota = "-n", NAMESPACE, "resourcequota/small", "--for=jsonpath={.status.hard.pods}=1"
        platform.kubectl("wait", *wait_for_quota, "--timeout=240s")
        deployment.apply(
            shards=1,
            replicasPerShard=1,
            resources=RESOURCES,
            config={"no-such-thing": "1", "maxclients": "50"},
        )

        def refusals() -> list[dict[str, Any]]:
            return deployment.blockers("RequestRefused")

        deployment.wait_until(refusals, TIMEOUT_S, "the refusal in the status")
        assert "exceeded quota: small" in refusals()[0]["evidence"]
        assert deployment.condition("Stalled") == "True"
        platform.kubectl("apply", "-f", "-", input=quota(4))
        deployment.wait_ready()
        service = platform.read(f"/api/v1/namespaces/{NAMESPACE}/services/small")
        assert deployment.client(service["spec"]["clusterIP"], CLIENT_PORT).ping(), "the first connection"
        assert deployment.resource()["status"]["unknownDirectives"] == ["no-such-thing"]
        restarts = [one["status"]["containerStatuses"][0]["restartCount"] for one in deployment.pods()]
        assert restarts == [0, 0]
        deployment.wait_until(lambda: refusals() == [], TIMEOUT_S, "an end of the blocker")
    finally:
        deployment.delete()
        platform.kubectl("delete", "namespace", NAMESPACE, "--wait=false")


def test_pod_start_failures_appear_as_blockers_until_corrected(
    deployment: Deployment,
) -> None:
    def evidence(reason: str) -> str:
        return next((str(one["evidence"]) for one in deployment.blockers(reason)), "")

    lone = {"shards": 1, "replicasPerShard": 0, "resources": RESOURCES}
    deployment.apply(**lone, config={"logfile": "/missing/log"})
    deployment.wait_until(lambda: evidence("ContainerCrashes"), TIMEOUT_S, "the crash in the status")
    assert "Can't open the log file" in evidence("ContainerCrashes"), "the server's own last lines"
    deployment.apply(**lone, config={"logfile": ""})
    deployment.wait_ready()
    deployment.delete()
    deployment.apply(**lone, storage={"size": "1Gi", "className": "nobody-knows"})
    words = 'storageclass.storage.k8s.io "nobody-knows" not found'
    deployment.wait_until(
        lambda: words in evidence("PodCannotStart"), TIMEOUT_S, "the missing class in the status"
    )
