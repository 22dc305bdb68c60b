"""The operator manages its volumes, PodDisruptionBudgets and Services, and leaves foreign objects alone."""

from __future__ import annotations

import json
from typing import Any

import pytest

from devcluster.deployment import TIMEOUT_S, Deployment
from tests.e2e.conftest import RESOURCES
from tests.e2e.test_issuer import DEFINITIONS, asked_for

pytestmark = pytest.mark.cluster

LONE: dict[str, Any] = {"replicasPerShard": 0, "resources": RESOURCES}
RESTRICTED = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}


def objects(deployment: Deployment, kind: str) -> dict[str, dict[str, Any]]:
    """The cluster's objects of a kind, by name."""
    labelled = f"redoubt.dev/cluster={deployment.name}"
    found = deployment.platform.kubectl("get", kind, "-n", deployment.namespace, "-l", labelled, "-o", "json")
    return {one["metadata"]["name"]: one for one in json.loads(found)["items"]}


def test_a_volume_goes_with_its_shard_and_the_other_grows_once_its_class_lets_it(
    deployment: Deployment,
) -> None:
    deployment.apply(**LONE, shards=2, storage={"size": "1Gi", "reclaim": "Delete"})
    deployment.wait_ready()
    volumes = objects(deployment, "pvc")
    assert len(volumes) == 2
    deployment.apply(**LONE, shards=1, storage={"size": "1Gi", "reclaim": "Delete"})
    deployment.wait_shards(1)
    deployment.wait_until(
        lambda: len(objects(deployment, "pvc")) == 1, TIMEOUT_S, "a shard's volume went with it"
    )
    assert [*objects(deployment, "pdb")] == [f"{deployment.name}-0"]

    storage_class = volumes.popitem()[1]["spec"].get("storageClassName")
    if not storage_class:
        pytest.skip("volumes without a StorageClass cannot grow")

    def let_grow(is_allowed: bool) -> None:
        patch = json.dumps({"allowVolumeExpansion": is_allowed})
        deployment.platform.kubectl("patch", "storageclass", storage_class, "-p", patch)

    def hints() -> str:
        return str([one["hint"] for one in deployment.blockers()])

    let_grow(False)
    deployment.apply(**LONE, shards=1, storage={"size": "2Gi", "reclaim": "Retain"})
    deployment.wait_until(
        lambda: "allowVolumeExpansion" in hints(), TIMEOUT_S, "the hint names the class's field"
    )
    let_grow(True)

    def is_kept_and_larger() -> bool:
        [volume] = objects(deployment, "pvc").values()
        is_larger = volume["spec"]["resources"]["requests"]["storage"] == "2Gi"
        return is_larger and "ownerReferences" not in volume["metadata"]

    deployment.wait_until(is_kept_and_larger, TIMEOUT_S, "the volume is larger, and outlives the cluster")


def test_foreign_objects_stay_and_edited_owned_objects_are_repaired(deployment: Deployment) -> None:
    name, namespace = deployment.name, deployment.namespace
    container = {"name": "main", "image": "redoubt-server:missing-theirs", "securityContext": RESTRICTED}
    security = {"runAsNonRoot": True, "runAsUser": 10001, "seccompProfile": {"type": "RuntimeDefault"}}
    size = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    theirs = {
        "pod": ("Pod", f"{name}-0-0", {"containers": [container], "securityContext": security}),
        "pvc": ("PersistentVolumeClaim", f"data-{name}-1-0", size),
    }
    for kind, called, spec in theirs.values():
        metadata = {"name": called, "namespace": namespace}
        manifest = {"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec}
        deployment.platform.kubectl("create", "-f", "-", input=json.dumps(manifest))
    try:
        deployment.apply(**LONE, shards=2, storage={"size": "1Gi", "reclaim": "Delete"})
        deployment.wait_ready()
        for kind, (_, called, _) in theirs.items():
            assert called not in objects(deployment, kind), "a member finds its name taken and gets another"
            shown = deployment.platform.kubectl("get", kind, called, "-n", namespace, "-o", "json")
            assert "ownerReferences" not in json.loads(shown)["metadata"]
    finally:
        for kind, (_, called, _) in theirs.items():
            deployment.platform.kubectl("delete", kind, called, "-n", namespace, "--wait=false")

    elsewhere = json.dumps({"spec": {"selector": {"redoubt.dev/cluster": "another"}}})
    deployment.platform.kubectl("patch", "service", name, "-n", namespace, "-p", elsewhere)
    # The next reconcile repairs it. A spec change triggers one immediately.
    deployment.apply(**LONE, shards=2, storage={"size": "1Gi", "reclaim": "Delete"}, config={"timeout": "60"})

    def selected() -> Any:
        return objects(deployment, "service")[name]["spec"]["selector"]["redoubt.dev/cluster"]

    deployment.wait_until(lambda: selected() == name, TIMEOUT_S, "the Service leads to the cluster again")


def test_another_issuer_is_asked_by_the_same_certificate(deployment: Deployment) -> None:
    deployment.platform.kubectl("apply", "-f", "-", input=DEFINITIONS)

    def issuer() -> Any:
        return asked_for(deployment).get("spec", {}).get("issuerRef", {}).get("name")

    try:
        for name in ("ours", "another"):
            deployment.apply(**LONE, shards=1, tls={"mode": "Required", "issuerRef": {"name": name}})
            deployment.wait_until(lambda name=name: issuer() == name, TIMEOUT_S, f"{name} is asked")
    finally:
        deployment.platform.kubectl("delete", "-f", "-", input=DEFINITIONS)
