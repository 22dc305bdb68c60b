"""What others made under names that a cluster wants: never written to, named to people, and done without."""

from __future__ import annotations

from copy import deepcopy
from typing import Any

import pytest

from redoubt_operator.model.observation import ClusterMeta, ForeignObject
from redoubt_operator.observe.ownership import as_foreign, is_own
from tests.redoubt_operator.fake_api import run
from tests.redoubt_operator.runtime.test_reconciler import CLUSTER, KEY, PODS, World, world

META = ClusterMeta("ns", "cache", "uid-of-cache", 1)
ROOT = "/api/v1/namespaces/ns"
BUDGETS = "/apis/policy/v1/namespaces/ns/poddisruptionbudgets"
OWNER = {"kind": "Deployment", "name": "web", "uid": "uid-of-web", "controller": True}


def theirs(kind: str, name: str, **metadata: Any) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "namespace": "ns", **metadata}}


def blockers(w: World) -> list[str]:
    return [one["evidence"] for one in w.api.objects[CLUSTER]["status"]["blockers"]]


@pytest.mark.parametrize(
    ("metadata", "owner", "is_leaving"),
    [
        ({"ownerReferences": [{"kind": "Job", "name": "x"}, OWNER]}, "belongs to Deployment web", False),
        ({"annotations": {"meta.helm.sh/release-name": "shop"}}, "belongs to Helm release shop", False),
        ({"labels": {"app.kubernetes.io/managed-by": "kustomize"}}, "has no owner and is managed by", False),
        (
            {"managedFields": [{"manager": "kubectl-create"}]},
            "has no owner and was created by kubectl",
            False,
        ),
        ({}, "has no owner", False),
        ({"deletionTimestamp": "2026-01-01T00:00:00Z"}, "has no owner", True),
        (
            {"ownerReferences": [{"kind": "RedoubtCluster", "name": "cache", "uid": "older"}]},
            "belongs to an earlier RedoubtCluster cache",
            True,
        ),
    ],
)
def test_an_object_says_whose_it_seems_to_be(metadata: dict[str, Any], owner: str, is_leaving: bool) -> None:
    found = as_foreign(theirs("Service", "cache", **metadata), META)
    assert found == ForeignObject("Service", "cache", found.owner, is_leaving)
    assert found.owner.startswith(owner)


def test_only_the_uid_of_an_owner_makes_an_object_ours() -> None:
    labels = {"redoubt.dev/cluster": "cache", "app.kubernetes.io/managed-by": "redoubt-operator"}
    assert not is_own(theirs("Service", "cache", labels=labels), META)
    assert is_own(theirs("Service", "cache", ownerReferences=[OWNER, {"uid": META.uid}]), META)


def test_foreign_services_and_pdbs_stay_unchanged_and_do_not_block_pods() -> None:
    async def scenario() -> None:
        async with world({"shards": 1, "replicasPerShard": 1}) as w:
            labelled = {"redoubt.dev/cluster": "cache", "redoubt.dev/shard": "0"}
            foreign = {
                f"{ROOT}/services/cache": theirs("Service", "cache", ownerReferences=[OWNER]),
                f"{BUDGETS}/cache-0": theirs("PodDisruptionBudget", "cache-0", labels=labelled),
                f"{BUDGETS}/other": theirs("PodDisruptionBudget", "other", labels=labelled),
            }
            before = {path: deepcopy(w.api.put(path, manifest)) for path, manifest in foreign.items()}
            for _ in range(3):
                await w.reconciler.reconcile(KEY)
            assert {path: w.api.objects[path] for path in before} == before
            assert [path for _, path in w.api.writes if path in before] == []
            assert w.pods() == ["cache-0-0", "cache-0-1"]
            assert f"{ROOT}/services/cache-members" in w.api.objects
            assert blockers(w) == [
                "Service cache belongs to Deployment web. The cluster runs without this Service.",
                (
                    "PodDisruptionBudget cache-0 has no owner. "
                    "The operator cannot update or remove Pods of this shard."
                ),
            ]

    run(scenario())


def test_a_foreign_config_map_blocks_pod_creation_until_it_is_deleted() -> None:
    async def scenario() -> None:
        async with world({"shards": 1, "replicasPerShard": 0}) as w:
            path = f"{ROOT}/configmaps/cache-config"
            before = deepcopy(w.api.put(path, theirs("ConfigMap", "cache-config")))
            await w.reconciler.reconcile(KEY)
            await w.reconciler.reconcile(KEY)
            assert w.api.objects[path] == before
            assert w.pods() == []
            [evidence] = blockers(w)
            assert evidence.startswith("ConfigMap cache-config has no owner. The operator cannot create Pods")
            del w.api.objects[path]
            await w.reconciler.reconcile(KEY)
            assert w.pods() == ["cache-0-0"]
            assert w.api.objects[path]["metadata"]["ownerReferences"][0]["name"] == "cache"

    run(scenario())


def test_a_foreign_config_map_created_during_a_reconcile_is_not_mounted() -> None:
    async def scenario() -> None:
        async with world({"shards": 1, "replicasPerShard": 0}) as w:
            path = f"{ROOT}/configmaps/cache-config"

            async def be_faster() -> None:
                method, asked, _ = w.api.requests[-1]
                if (method, asked) == ("POST", f"{ROOT}/configmaps") and path not in w.api.objects:
                    w.api.put(path, theirs("ConfigMap", "cache-config"))

            w.api.gate = be_faster
            await w.reconciler.reconcile(KEY)
            assert w.pods() == []
            assert "data" not in w.api.objects[path]

    run(scenario())


@pytest.mark.parametrize("storage", [None, {"size": "1Gi"}])
def test_a_member_whose_name_is_taken_gets_the_next_one(storage: dict[str, str] | None) -> None:
    async def scenario() -> None:
        async with world({"shards": 1, "replicasPerShard": 0, "storage": storage}) as w:
            taken = f"{PODS}/cache-0-0"
            manifest = theirs("Pod", "cache-0-0")
            if storage is not None:  # of a StatefulSet `cache-0` whose volumes are called `data`
                taken = f"{ROOT}/persistentvolumeclaims/data-cache-0-0"
                manifest = theirs("PersistentVolumeClaim", "data-cache-0-0")
            before = deepcopy(w.api.put(taken, manifest))
            for _ in range(3):
                await w.reconciler.reconcile(KEY)
            assert w.api.objects[taken] == before
            assert [name for name in w.pods() if f"{PODS}/{name}" != taken] == ["cache-0-1"]
            assert blockers(w) == []

    run(scenario())


def test_two_clusters_that_want_one_service_do_not_fight_over_it() -> None:
    """`cache` has the Service `cache-members`, and a cluster `cache-members` wants it for its clients."""

    async def scenario() -> None:
        async with world({"shards": 1, "replicasPerShard": 0}) as w:
            await w.reconciler.reconcile(KEY)
            second = CLUSTER.replace("/cache", "/cache-members")
            w.api.put(second, {**w.api.objects[CLUSTER], "metadata": {"generation": 1}, "status": {}})
            path = f"{ROOT}/services/cache-members"
            before = deepcopy(w.api.objects[path])
            for key in (KEY._replace(name="cache-members"), KEY) * 2:
                await w.reconciler.reconcile(key)
            assert w.api.objects[path] == before
            assert w.pods() == ["cache-0-0", "cache-members-0-0"]
            assert blockers(w) == []
            [blocker] = w.api.objects[second]["status"]["blockers"]
            assert blocker["reason"] == "NameTaken"
            assert "belongs to RedoubtCluster cache." in blocker["evidence"]

    run(scenario())
