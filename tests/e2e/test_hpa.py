"""The real HorizontalPodAutoscaler controller scales a cluster whose manifest has no `shards`."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from typing import Any

import pytest
import yaml

from devcluster.deployment import TIMEOUT_S, Deployment, is_established
from devcluster.workloads.dataset import Dataset
from redoubt_operator.model.timestamps import rfc3339
from tests.backup.manual import blocks
from tests.e2e.conftest import RESOURCES
from tests.effort import effort

pytestmark = pytest.mark.cluster

ANY_OBJECT = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
METRICS_API = {  # A CRD takes the place of metrics-server.
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {
        "name": "pods.metrics.k8s.io",
        "annotations": {"api-approved.kubernetes.io": "unapproved, for a test"},
    },
    "spec": {
        "group": "metrics.k8s.io",
        "scope": "Namespaced",
        "names": {"kind": "PodMetrics", "plural": "pods"},
        "versions": [{"name": "v1beta1", "served": True, "storage": True, "schema": ANY_OBJECT}],
    },
}


@pytest.fixture
def autoscaled(deployment: Deployment) -> Iterator[Deployment]:
    """A cluster that does not exist yet, with the guide's HPA but no stabilization window."""
    [(_, text)] = blocks("how-to/scaling.md", "HorizontalPodAutoscaler and KEDA")
    autoscaler = yaml.safe_load(text.replace("demo", deployment.name))
    autoscaler["spec"]["behavior"]["scaleDown"]["stabilizationWindowSeconds"] = 0
    manifests = json.dumps(METRICS_API) + json.dumps(autoscaler)
    platform = deployment.platform
    platform.kubectl("apply", "-f", "-", input=manifests)
    deployment.wait_until(lambda: is_established(platform, "pods.metrics.k8s.io"), TIMEOUT_S, "the CRD")
    yield deployment
    platform.kubectl("delete", "-f", "-", input=manifests)


def report_cpu(deployment: Deployment, usage: str) -> None:
    def metrics(pod: dict[str, Any]) -> dict[str, Any]:
        return {
            "apiVersion": "metrics.k8s.io/v1beta1",
            "kind": "PodMetrics",
            "metadata": {key: pod["metadata"][key] for key in ("name", "labels")},
            # The controller ignores a CPU sample whose window starts before the Pod became ready.
            "timestamp": rfc3339(time.time() + TIMEOUT_S),
            "window": "1s",
            "containers": [{"name": "server", "usage": {"cpu": usage}}],
        }

    manifests = "".join(json.dumps(metrics(pod)) for pod in deployment.pods())
    deployment.platform.kubectl("apply", "-f", "-", input=manifests)


def test_an_hpa_scales_by_the_load_of_the_masters(autoscaled: Deployment) -> None:
    spec = {"replicasPerShard": effort(test=0, proof=1), "resources": RESOURCES}
    autoscaled.apply(**spec)
    autoscaled.wait_ready()
    dataset = Dataset(200)
    with autoscaled.cluster_client() as client:
        dataset.write(client)
    report_cpu(autoscaled, "360m")  # Two masters can take this load at the target of 600m.
    autoscaled.wait_shards(2)
    autoscaled.apply(**spec)  # A GitOps sync leaves the field alone.
    assert autoscaled.resource()["spec"] == spec | {"shards": 2}
    with autoscaled.cluster_client() as client:
        assert dataset.lost(client) == 0
