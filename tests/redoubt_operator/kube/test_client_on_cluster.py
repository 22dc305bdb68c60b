"""Applying against a real API server: others' objects stay theirs, and what we leave out goes."""

from __future__ import annotations

import asyncio
import json
from typing import Any

import pytest

from devcluster.cluster import DevCluster
from redoubt_operator.kube.client import connect
from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import SERVICES
from tests.redoubt_operator.test_on_cluster import install_crd

pytestmark = pytest.mark.cluster


def service(namespace: str, *ports: int) -> dict[str, Any]:
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"namespace": namespace, "name": "cache"},
        "spec": {"selector": {"a": "b"}, "ports": [{"name": f"p{port}", "port": port} for port in ports]},
    }


def test_apply_changes_only_the_object_that_was_read(cluster: DevCluster, namespace: str) -> None:
    async def scenario() -> None:
        kube = await connect(str(cluster.kubeconfig))
        try:
            assert await kube.apply(service(namespace, 6379, 9121), None)
            with pytest.raises(ApiError) as taken:
                await kube.apply(service(namespace, 6379), None)
            assert (taken.value.status, taken.value.reason) == (409, "AlreadyExists")
            live = await kube.get(SERVICES, namespace, "cache")
            assert live is not None
            stranger = {**live, "metadata": {**live["metadata"], "uid": "of-another", "managedFields": []}}
            with pytest.raises(ApiError) as replaced:
                await kube.apply(service(namespace, 6379), stranger)
            assert "metadata.uid" in replaced.value.message, "fenced by its uid"
            assert await kube.apply(service(namespace, 6379), live)
            live = await kube.get(SERVICES, namespace, "cache")
            assert live is not None
            assert [port["port"] for port in live["spec"]["ports"]] == [6379], (
                "the port that we left out went"
            )
            cluster.kubectl("delete", "service", "cache", "-n", namespace)
            with pytest.raises(ApiError) as gone:
                await kube.apply(service(namespace, 6380), live)
            assert gone.value.is_conflict
        finally:
            await kube.close()

    asyncio.run(scenario())


def test_a_resource_is_the_same_in_both_versions_of_the_api(cluster: DevCluster, namespace: str) -> None:
    install_crd(cluster)

    def read(version: str) -> dict[str, Any]:
        return cluster.read(f"/apis/redoubt.dev/{version}/namespaces/{namespace}/redoubtclusters/cache")

    for version, shards in (("v1alpha1", 3), ("v1beta1", 4), ("v1alpha1", 5)):
        manifest = {
            "apiVersion": f"redoubt.dev/{version}",
            "kind": "RedoubtCluster",
            "metadata": {"name": "cache", "namespace": namespace},
            "spec": {"shards": shards, "config": {"maxclients": "50"}, "storage": {"size": "1Gi"}},
        }
        cluster.kubectl("apply", "-f", "-", input=json.dumps(manifest))
        old, new = read("v1alpha1"), read("v1beta1")
        assert old["spec"] == new["spec"] == manifest["spec"]
        assert old["metadata"]["uid"] == new["metadata"]["uid"]
