"""A replacement member proves that it could serve before the rolling update gives up a healthy member."""

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import Handover
from redoubt_operator.model.file_actions import SaveSnapshot
from redoubt_operator.model.observation import Unknown
from redoubt_operator.resource import quantity
from redoubt_operator.resource.maxmemory import MIB
from tests.redoubt_operator.judge import keys_of
from tests.redoubt_operator.plan.rollout.test_wrong_commits import Namespace, limit

NO_SPACE = "No space left on device"
UNLIMITED = {"resources": {}}
RESTART = {"podTemplate": {"labels": {"team": "shop"}}}


class Admitting(Namespace):
    """A world with a LimitRange, and with volumes that fill up and cannot be expanded."""

    def __init__(self, **spec):
        super().__init__(**spec)
        self.default_limit_mib, self.snapshot_mib, self.is_older = None, 30, False
        self.saves, self.errors = {}, {}

    def _create_pod(self, manifest):
        super()._create_pod(manifest)
        host = self.hosts[manifest["metadata"]["name"]]
        if host.pod.memory_limit_bytes is None and self.default_limit_mib:
            host.pod = replace(host.pod, memory_limit_bytes=self.default_limit_mib * MIB)

    def _free_bytes(self, pod):
        size = quantity.bytes_of(self.volumes[pod.claim][0].size_requested) if pod.claim else 2**40
        return size - self.snapshot_mib * MIB * bool(self.saves.get(pod.uid))

    def _member(self, host, told_names, users):
        member, uid = super()._member(host, told_names, users), host.pod.uid
        if isinstance(member.status, Unknown):
            return member
        status = replace(
            member.status,
            saves=-1 if self.is_older else self.saves.get(uid, 0),
            disk_free_bytes=self._free_bytes(host.pod),
            write_error=self.errors.get(uid, ""),
            disk_refuses_writes=int(uid in self.errors),
        )
        return replace(member, status=status)

    def _act(self, action):
        if isinstance(action, SaveSnapshot):
            pod = self.hosts[action.target.pod].pod
            if self._free_bytes(pod) < self.snapshot_mib * MIB:
                self.errors[pod.uid] = NO_SPACE
            else:
                self.saves[pod.uid] = self.saves.get(pod.uid, 0) + 1
        elif self.is_mounted(getattr(action, "claim", None)) and not hasattr(action, "patch"):
            self.change_claims([action.claim], is_terminating=True)
        else:
            super()._act(action)

    def is_mounted(self, claim):
        return any(one.pod.claim == claim for one in self.hosts.values())

    def step(self):
        super().step()
        for name, (claim, _) in list(self.volumes.items()):
            if claim.is_terminating and not self.is_mounted(name):
                del self.volumes[name]

    def _patch_claim(self, action):
        assert "spec" not in action.patch, "the StorageClass cannot expand a volume"
        super()._patch_claim(action)

    def count(self, kind):
        return sum(isinstance(one, kind) for one in self.log)


def filled(keys=100, default_limit_mib=None, **spec):
    world = Admitting(**spec)
    world.default_limit_mib = default_limit_mib
    world.converge()
    world.write(keys)
    world.converge()
    return world


def halted_by_limit_range(**spec):
    world = filled(**UNLIMITED, **spec)
    world.default_limit_mib = 170
    world.edit(**RESTART)
    world.run(30)
    return world


@pytest.mark.parametrize("spec", [{}, {"update": {"surge": False}}, {"replicasPerShard": 0}, {"shards": 3}])
@pytest.mark.parametrize("remedy", [{"podTemplate": {}}, limit("194Mi")])
def test_a_limit_range_that_leaves_no_room_halts_the_update(spec, remedy):
    world = halted_by_limit_range(**spec)
    keys = keys_of(world)
    assert "memory limit of 170Mi" in world.stall() and "194Mi or more" in world.stall()
    assert world.count(Handover) == 0
    world.edit(**remedy)
    world.settle()
    masters = [one.pod for one in world.hosts.values() if one.server.is_serving]
    assert keys_of(world) == keys and 170 * MIB not in {one.memory_limit_bytes for one in masters}


def test_no_second_replica_is_given_up_for_a_member_without_room():
    world = halted_by_limit_range(replicasPerShard=2)
    assert [one.pod.memory_limit_bytes for one in world.hosts.values()].count(None) == 2


def test_deleting_the_pod_resumes_the_update_after_the_limit_range_is_corrected():
    world = halted_by_limit_range()
    [small] = [one.pod.name for one in world.hosts.values() if one.pod.memory_limit_bytes]
    assert f"delete Pod {small}" in world.stall()
    world.default_limit_mib = 256
    world.delete(small)
    world.converge()
    assert world.limits_mib() == {256}


@pytest.mark.parametrize(
    ("keys", "before_mib", "spec"),
    [
        (50, None, {}),
        (100, 170, {}),  # The servers were full before the update.
        (100, 256, {"memory": {"evictionPolicy": "allkeys-lru"}}),
    ],
)
def test_a_member_that_is_no_worse_than_its_master_or_can_evict_is_accepted(keys, before_mib, spec):
    world = filled(keys, before_mib, **UNLIMITED, **spec)
    world.default_limit_mib = 170
    world.edit(**RESTART)
    for _ in range(30):
        world.run(1)
        assert world.condition("Stalled") == "False"
    assert world.limits_mib() == {170}


@pytest.mark.parametrize("size", ["10Mi", "50Mi"])  # The second has no room to replace its snapshot.
@pytest.mark.parametrize("spec", [{}, {"update": {"surge": False}}, {"replicasPerShard": 0}])
@pytest.mark.parametrize("remedy", [None, {"size": "10Gi"}])
def test_a_volume_that_is_too_small_halts_the_update(size, spec, remedy):
    world = filled(**spec)
    world.edit(storage={"size": size})
    world.run(30)
    assert NO_SPACE in world.stall() and "spec.storage.size" in world.stall()
    assert (world.count(Handover), world.status["volumeSize"]) == (0, "0")
    world.edit(storage=remedy)
    world.converge()
    sizes = {claim.size_requested for claim, _ in world.volumes.values()}
    assert (sizes, keys_of(world)) == ({"10Gi"} if remedy else set(), 100)


def test_storage_can_be_withdrawn_after_a_smaller_shard_has_moved():
    world = filled(shards=2)
    world.edit(storage={"size": "100Mi"}, update={"shardsAtOnce": 1})
    while not all(one.pod.claim for one in world.shard(0)):
        world.run(1)
    world.snapshot_mib = 80
    world.run(30)
    assert NO_SPACE in world.stall() and world.status["volumeSize"] == "0"
    world.edit(storage=None)
    world.converge()
    assert (world.volumes, keys_of(world)) == ({}, 200)


@pytest.mark.parametrize(
    ("change", "is_older", "has_trial"),
    [
        ({"storage": {"size": "70Mi"}}, False, True),  # Smaller than the data in memory, which compresses.
        ({"storage": {"size": "70Mi"}}, True, False),
        ({"storage": {"size": "1Gi"}}, False, False),
        ({"storage": {"size": "10Mi"}, "persistence": {"mode": "none"}}, False, False),
    ],
)
def test_a_sufficient_volume_is_accepted(change, is_older, has_trial):
    world = filled()
    world.is_older = is_older
    world.edit(**change)
    for _ in range(30):
        world.run(1)
        assert world.condition("Stalled") == "False"
    assert (world.status["volumeSize"], bool(world.saves)) == (change["storage"]["size"], has_trial)


@pytest.mark.parametrize("is_master_full", [False, True])
def test_a_routine_update_makes_no_trial_and_halts_only_for_a_new_disk_error(is_master_full):
    world = filled(storage={"size": "70Mi"})
    before = world.uids()
    world.edit(**RESTART)
    while world.uids() <= before:
        world.reconcile()
        world.step()
    failing = (world.uids() - before) | ({world.master(0).pod.uid} if is_master_full else set())
    world.errors = dict.fromkeys(failing, NO_SPACE)
    world.run(10)
    assert (world.count(Handover), world.count(SaveSnapshot)) == (int(is_master_full), 0)
    world.errors = {}
    world.converge()
    assert world.uids().isdisjoint(before)
