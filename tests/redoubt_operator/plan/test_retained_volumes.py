"""A cluster is created without `spec.storage`, while the volumes of an earlier cluster still exist."""

from __future__ import annotations

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import CreatePod
from redoubt_operator.model.certificate_actions import RetainCa
from redoubt_operator.plan.manifests import pods
from redoubt_operator.plan.planner import plan
from tests.redoubt_operator.world import World, running

STORAGE = {"size": "1Gi"}


def recreated_without_storage() -> World:
    world = running({"storage": STORAGE})
    world.hosts.clear()
    world.objects.clear()
    world.status = {}
    del world.raw["storage"]
    world.edit()
    for _ in range(3):
        world.reconcile()
        world.step()
        world.now_s += 30
    return world


def test_the_status_names_the_volumes_and_both_remedies():
    world = recreated_without_storage()
    blocker = world.status["blockers"][0]
    assert (world.condition("Stalled"), blocker["reason"]) == ("True", "StorageMissing")
    assert "data-demo-0-0 and data-demo-0-1" in blocker["evidence"]
    assert "spec.storage" in blocker["hint"]
    assert "`kubectl delete pvc data-demo-0-0 data-demo-0-1` loses" in blocker["hint"]
    assert not world.hosts


@pytest.mark.parametrize("serials", [(), (2, 3)], ids=["no Pods", "Pods without volumes"])
def test_adding_storage_brings_the_data_back(serials):
    world = recreated_without_storage()
    world.apply(
        CreatePod(pods.pod(world.spec, world.meta, shard, serial, "", mounts_record=True), "", shard)
        for shard in range(3)
        for serial in serials
    )
    world.edit(storage=STORAGE)
    world.converge(rounds=200)
    assert [world.master(shard).server.keys for shard in range(3)] == [100, 100, 100]
    assert sorted(host.pod.claim for host in world.hosts.values()) == sorted(world.volumes)
    assert (len(world.hosts), world.condition("DataLost")) == (6, "False")


def test_deleting_the_volumes_starts_an_empty_cluster():
    world = recreated_without_storage()
    world.volumes.clear()
    world.converge()
    assert [world.master(shard).server.keys for shard in range(3)] == [0, 0, 0]


def test_a_pause_delays_the_policy_delete_but_not_the_policy_retain():
    world = running({"storage": {**STORAGE, "reclaim": "Delete"}, "tls": {"mode": "Required"}})
    assert all(claim.owner_uid for claim, _ in world.volumes.values())
    world.annotate(paused="true")
    for policy in ("Retain", "Delete"):
        world.edit(storage={**STORAGE, "reclaim": policy})
        world.reconcile()
        assert not any(claim.owner_uid for claim, _ in world.volumes.values())
        seen = world.observe()
        assert not seen.passwords.owner_uid
        seen = replace(seen, certificates=replace(seen.certificates, retained_ca=None))
        copies = [one for one in plan(world.spec, seen, world.now_s).actions if isinstance(one, RetainCa)]
        assert [one.outlives_cluster for one in copies] == [True] * (policy == "Retain")
