"""The installation's pull Secrets reach new Pods, and take no other pull Secret away."""

from __future__ import annotations

import asyncio
import json
from typing import Any

import pytest

from devcluster.cluster import DevCluster
from redoubt_operator.act.object_steps import create_object
from redoubt_operator.kube.client import connect
from redoubt_operator.model.actions import CreatePod
from redoubt_operator.model.observation import ClusterMeta
from redoubt_operator.runtime.settings import read_settings


@pytest.mark.cluster
@pytest.mark.parametrize(
    ("setting", "own", "expected"),
    [
        ("", [], ["of-account"]),
        ("registry, of-account", [], ["of-account", "registry"]),
        ("registry", ["own"], ["own"]),
    ],
)
def test_a_new_pod_gets_the_secrets_of_its_template_or_of_its_account_and_the_installation(
    cluster: DevCluster, namespace: str, setting: str, own: list[str], expected: list[str]
) -> None:
    patch = json.dumps({"imagePullSecrets": [{"name": "of-account"}]})
    cluster.kubectl("patch", "serviceaccount/default", "-n", namespace, "-p", patch)
    secrets = read_settings([], {"REDOUBT_IMAGE_PULL_SECRETS": setting}).pull_secrets
    spec: dict[str, Any] = {
        "containers": [{"name": "server", "image": "devcluster-tools"}],
        "schedulerName": "none",
        "imagePullSecrets": [{"name": name} for name in own],
    }
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a", "namespace": namespace}, "spec": spec}

    async def create_twice() -> list[bool]:
        kube, meta = await connect(str(cluster.kubeconfig)), ClusterMeta(namespace, "demo", "uid", 1)
        pod["metadata"]["ownerReferences"] = [
            {"apiVersion": "example.com/v1", "kind": "Owner", "name": "demo", "uid": meta.uid}
        ]
        try:
            return [await create_object(kube, CreatePod(pod, ""), meta, secrets) for _ in range(2)]
        finally:
            await kube.close()

    assert asyncio.run(create_twice()) == [True, False]
    assert [one["name"] for one in cluster.pod("a", namespace)["spec"]["imagePullSecrets"]] == expected
