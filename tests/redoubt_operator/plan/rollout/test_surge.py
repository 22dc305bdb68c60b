"""`spec.update.surge`: a rolling update keeps every copy, or says that it has no room to do so."""

from __future__ import annotations

from dataclasses import replace

import pytest

from redoubt_operator.plan.manifests import pods
from redoubt_operator.plan.rollout.surge_capacity import NODE_WAIT_S
from tests.redoubt_operator.judge import is_well
from tests.redoubt_operator.plan.rollout.test_rollout_properties import BAD, Planned, keys
from tests.redoubt_operator.world import SMALL

STORAGES = pytest.mark.parametrize("storage", [{}, {"storage": {"size": "1Gi"}}], ids=["emptyDir", "volumes"])


class Surging(Planned):
    """A world with limited room, which records the extremes of an update."""

    def __init__(self, **spec) -> None:
        super().__init__({**SMALL, "shards": 1, "update": {"surge": True}, **spec})
        self.room = self.quota = self.copies_min = 100
        self.converge()
        self.write(100)
        self.members_max, self.reasons, self.has_stalled = 0, set(), False

    def _scheduled(self, pod):
        if sum(bool(one.pod.node) for one in self.hosts.values()) >= self.room:
            return replace(pod, unschedulable="0/5 nodes are available: 5 Insufficient memory")
        return super()._scheduled(pod)

    def _ask_api(self, action) -> None:
        self.api_refuses = {"Pod": "exceeded quota: pods"} if len(self.hosts) >= self.quota else {}
        super()._ask_api(action)

    def advance(self, rounds: int) -> None:
        for _ in range(rounds):
            self.reconcile()
            staying = [one for one in self.hosts.values() if not one.pod.is_terminating]
            copies = [one.pod.shard for one in staying if is_well(one)]
            self.copies_min = min(self.copies_min, *map(copies.count, range(self.spec.shards)))
            self.members_max = max(self.members_max, len(staying))
            self.reasons |= {one["reason"] for one in self.status["blockers"]}
            self.has_stalled |= self.condition("Stalled") == "True"
            if self.condition("Reconciling") == "False":
                return
            self.step()
            self.now_s += 9 * ("since" in self.status.get("surge", {}))

    def update(self) -> None:
        self.edit(image="redoubt-server:next")
        self.advance(150)
        count = self.spec.shards * self.spec.members_per_shard
        assert [one.pod.revision for one in self.hosts.values()] == [pods.revision(self.spec)] * count
        self.converge()
        assert len(self.volumes) == (count if self.spec.storage else 0)
        assert keys(self) == [100] * self.spec.shards
        assert "surge" not in self.status and not self.has_stalled

    def skips(self) -> list[str]:
        return [one.because for one in self.events if one.reason == "SurgeSkipped"]


@STORAGES
@pytest.mark.parametrize("replicas", [0, 1, 2])
def test_no_shard_has_fewer_copies_during_the_update(storage, replicas):
    world = Surging(topology="Replicated", replicasPerShard=replicas, **storage)
    world.update()
    assert (world.copies_min, world.members_max, world.skips()) == (replicas + 1, replicas + 2, [])


def test_the_progress_does_not_count_additional_members():
    world = Surging()
    world.edit(image="redoubt-server:next")
    messages = set()
    for _ in range(30):
        world.advance(1)
        messages |= {one["message"] for one in world.status["conditions"] if "to replace" in one["message"]}
    assert messages == {f"A rolling update has {left} of 2 Pods left to replace." for left in (1, 2)}


@pytest.mark.parametrize(
    ("spec", "copies_min", "members_max"),
    [
        ({}, 2, 3),
        ({"topology": "Replicated"}, 2, 3),
        ({"replicasPerShard": 2}, 2, 3),
        ({"storage": {"size": "1Gi"}}, 1, 2),
        ({"update": {"surge": False}}, 1, 2),
        ({"expose": {"type": "NodePort"}}, 1, 2),
        ({"expose": {"type": "NodePort"}, "topology": "Replicated"}, 2, 3),
    ],
)
def test_the_default_adds_a_member_only_if_one_process_would_hold_the_only_copy(
    spec, copies_min, members_max
):
    world = Surging(**{"update": {}} | spec)
    world.update()
    assert (world.copies_min, world.members_max) == (copies_min, members_max)


@pytest.mark.parametrize("topology", ["Cluster", "Replicated"])
def test_with_defaults_a_master_can_crash_at_any_step_of_the_update(topology):
    for rounds in range(1, 150):
        world = Surging(topology=topology, update={})
        world.edit(image="redoubt-server:next")
        world.advance(rounds)
        if world.condition("Reconciling") == "False":
            break
        world.kill(world.master(0).pod.name)
        world.update()
        assert world.condition("DataLost") == "False"
    assert 5 < rounds < 149


@pytest.mark.parametrize("shards", [1, 3])
def test_by_default_the_update_that_adds_volumes_keeps_every_copy(shards):
    world = Surging(shards=shards, update={})
    world.edit(storage={"size": "1Gi"})
    world.update()
    assert world.copies_min == 2


def test_a_shard_that_waits_for_other_starts_keeps_its_replica():
    world = Surging(shards=8, update={"maxConcurrentShards": 8})
    world.update()
    assert world.copies_min == 2


def test_only_the_shards_in_progress_have_an_additional_member():
    world = Surging(shards=4, update={"surge": True, "maxConcurrentShards": 2})
    world.update()
    assert (world.copies_min, world.members_max) == (2, 10)


@STORAGES
@pytest.mark.parametrize("limit", ["room", "quota"])
def test_shards_share_the_room_for_one_pod(storage, limit):
    world = Surging(shards=3, **storage)
    setattr(world, limit, 7)
    world.update()
    assert (world.copies_min, world.skips()) == (2, [])


@STORAGES
@pytest.mark.parametrize("replicas", [1, 2])
@pytest.mark.parametrize(("limit", "cause"), [("room", "Insufficient memory"), ("quota", "exceeded quota")])
def test_without_room_the_update_falls_back_and_says_so(storage, replicas, limit, cause):
    world = Surging(shards=2, replicasPerShard=replicas, **storage)
    setattr(world, limit, len(world.hosts))
    world.update()
    [message] = world.skips()
    assert cause in message and "SurgeWaits" in world.reasons and world.copies_min == replicas


def test_disabling_surge_ends_the_wait():
    world = Surging()
    world.room, began_s = 2, world.now_s
    world.edit(image="redoubt-server:next")
    world.advance(5)
    world.edit(update={"surge": False})
    world.update()
    assert world.now_s - began_s < NODE_WAIT_S


def test_a_single_member_never_falls_back():
    world = Surging(replicasPerShard=0)
    world.room = 1
    world.edit(image="redoubt-server:next")
    world.advance(5)
    world.now_s += 2 * NODE_WAIT_S
    world.advance(5)
    assert (world.copies_min, world.skips()) == (1, []) and "PodCannotStart" in world.reasons


@STORAGES
def test_a_bad_image_and_its_revert_touch_no_running_member(storage):
    world = Surging(shards=2, **storage)
    before = {one.pod.uid for one in world.hosts.values()}
    world.edit(image=BAD)
    world.advance(40)
    assert "RollHalted" in world.reasons and world.members_max == 5
    world.edit(image="redoubt-server:0.1.0")
    world.converge()
    assert {one.pod.uid for one in world.hosts.values()} == before


def test_the_members_still_cover_both_zones_afterwards():
    class TwoZones(Surging):
        def _scheduled(self, pod):
            """Pin each volume to a node. Only the first master's volume is in zone a."""
            return replace(super()._scheduled(pod), node=("node-0", "node-1", "node-4")[pod.serial])

    world = TwoZones(storage={"size": "1Gi"})
    world.update()
    assert {world.nodes[one.pod.node].zone for one in world.hosts.values()} == {"a", "b"}
    assert world.copies_min == 2


def test_no_member_leaves_before_the_additional_member_has_a_load_balancer():
    world = Surging(expose={"type": "LoadBalancer"})
    before = {one.pod.uid for one in world.hosts.values()}
    world.services.has_balancers = False
    world.edit(image="redoubt-server:next")
    world.advance(20)
    assert before < {one.pod.uid for one in world.hosts.values()}
    world.services.has_balancers = True
    world.objects = {key: world.services.completed(one, world.now_s) for key, one in world.objects.items()}
    world.update()
