"""A quota that refuses a part of a change costs a shard neither its master nor its room for data."""

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import CreatePod, Handover, ResizePod
from redoubt_operator.model.member_status import Phase, Role
from redoubt_operator.model.names import ANNOTATION_REVISION
from redoubt_operator.model.observation import ApiRefusal, Unknown
from redoubt_operator.resource.quantity import bytes_of
from testbed.data_plane.model import Refusal
from tests.redoubt_operator.judge import Judge, keys_of
from tests.redoubt_operator.plan.scaling.test_autoscaling import live
from tests.redoubt_operator.views import blockers, report

BASE = {"shards": 1, "replicasPerShard": 2, "resources": {"limits": {"memory": "256Mi"}}}
CHANGES = {"memory": {"resources": {"limits": {"memory": "384Mi"}}}, "replicas": {"replicasPerShard": 4}}


class Limited(Judge):
    """A world with a quota on memory limits, whose claims are bound when their first Pod exists."""

    def __init__(self, quota_mib, **fields):
        self.quota_bytes, self.admitted, self.data_mib = quota_mib << 20, {}, 1
        super().__init__({**BASE, "storage": {"size": "1Gi"}, **fields})
        self.converge()
        self.write(100)
        self.converge()

    def _member(self, host, told_names, users):
        member = super()._member(host, told_names, users)
        if isinstance(member.status, Unknown):
            return member
        status = replace(member.status, dataset_bytes=self.data_mib << 20)
        return replace(member, status=status, sample=host.server.sample or member.sample)

    def _ask_api(self, action):
        if isinstance(action, CreatePod):
            name, resources = action.manifest["metadata"]["name"], action.manifest["spec"]["containers"][0]
            revision = action.manifest["metadata"]["annotations"][ANNOTATION_REVISION]
            self._admit(name, resources.get("resources", {}), action.shard, revision)
        elif isinstance(action, ResizePod):
            self._admit(action.pod, action.resources, action.shard)

    def _admit(self, name, resources, shard, revision=""):
        limit = bytes_of(resources.get("limits", {}).get("memory", "1Ti"))  # A quota refuses unlimited Pods.
        others = sum(self.admitted[host.pod.name] for host in self.hosts.values() if host.pod.name != name)
        if others + limit > self.quota_bytes:
            amounts = {"requested": limit, "used": others, "limited": self.quota_bytes}
            text = ", ".join(f"{word}: limits.memory={amount}" for word, amount in amounts.items())
            self.api_refusals.append(ApiRefusal(f"Pod {name}", f"exceeded quota: q, {text}", shard, revision))
            raise Refusal("403")
        self.admitted[name] = limit

    def _create_claim(self, manifest):
        super()._create_claim(manifest)
        self._set_phase(manifest["metadata"]["name"], "Pending")

    def _scheduled(self, pod):
        self._set_phase(pod.claim, "Bound")
        return super()._scheduled(pod)

    def _set_phase(self, name, phase):
        claim, disk = self.volumes[name]
        self.volumes[name] = replace(claim, phase=phase), disk

    def _start(self, host):
        """As with real servers, a former replica is a replica again at once, but has not synced."""
        super()._start(host)
        if (
            host.server
            and host.server.data_epoch
            and host.server.phase is Phase.AWAITING
            and not self.master(0)
        ):
            host.server.phase, host.server.role, host.server.synced = Phase.ASSIGNED, Role.REPLICA, False

    def run(self, steps=25):
        for _ in range(steps):
            self.reconcile()
            self.step()


@pytest.mark.parametrize("is_reverted", [False, True])
@pytest.mark.parametrize("deleted", ["master", "all"])
@pytest.mark.parametrize("change", CHANGES)
def test_deleted_pods_return_to_their_roles(change, deleted, is_reverted):
    world = Limited(3 * 256)
    keys = keys_of(world)
    world.edit(**CHANGES[change])
    world.run(5)
    for host in [world.master(0)] if deleted == "master" else list(world.hosts.values()):
        world.delete(host.pod.name)
    world.run(8)
    if is_reverted:
        world.edit(**BASE)
    world.run()
    assert world.master(0).pod.role_label == "master"
    assert keys_of(world) == keys


def test_a_hibernation_waits_for_a_resize_that_the_quota_has_stopped():
    world = Limited(3 * 256 + 128)
    keys = keys_of(world)
    world.edit(**CHANGES["memory"])
    world.run()
    world.edit(hibernate=True)
    world.run()
    assert (len(world.hosts), world.condition("Stalled")) == (3, "True")
    assert "resize" in blockers(world)["CannotHibernate"]
    world.quota_bytes = 3 * 384 << 20
    world.run()
    assert world.condition("Hibernated") == "True"
    world.edit(hibernate=False)
    world.converge()
    assert keys_of(world) == keys


@pytest.mark.parametrize(("is_reverted", "data_mib"), [(False, 1), (True, 1), (True, 160), (True, 200)])
def test_a_pod_that_a_stopped_resize_has_not_reached_returns_with_its_size(is_reverted, data_mib):
    world = Limited(2 * 256 + 128, shards=2, replicasPerShard=0)
    keys = keys_of(world)
    world.edit(**CHANGES["memory"])
    world.run()
    if is_reverted:
        world.data_mib = data_mib  # At 200, MemoryTooSmall keeps the larger size in effect.
        world.edit(resources=BASE["resources"])
        world.run(5)
    world.delete(world.master(1).pod.name)
    world.run()
    assert world.master(1).pod.memory_limit_bytes >> 20 == 256
    assert keys_of(world) == keys


def test_a_shard_that_loses_its_members_one_by_one_returns_under_a_stopped_resize():
    world = Limited(4 * 256 + 3 * 128, shards=2, replicasPerShard=1)
    keys = keys_of(world)
    world.edit(**CHANGES["memory"])
    world.run()
    for host in sorted(world.shard(1), key=lambda one: one.pod.memory_limit_bytes):
        world.delete(host.pod.name)
        world.run(60)
    assert world.master(1) is not None and keys_of(world) == keys


def test_a_lower_limit_lets_a_cluster_wake_that_a_new_quota_admits_only_in_part():
    world = Limited(2**30, shards=2, replicasPerShard=0)
    keys = keys_of(world)
    world.edit(hibernate=True)
    world.run()
    world.quota_bytes = 400 << 20
    world.edit(hibernate=False)
    world.run(5)
    report(world, world.hosts, phase=Phase.RESUMING)  # A real master waits for the majority.
    world.edit(resources={"limits": {"memory": "128Mi"}})
    world.run(5)
    assert len(world.hosts) == 2
    del world.observe
    world.run()
    assert keys_of(world) == keys


def test_a_pod_that_keeps_a_quota_from_another_shard_returns_with_the_lower_limit():
    world = Limited(2**30, shards=2, replicasPerShard=0)
    keys = keys_of(world)
    world.edit(hibernate=True)
    world.run()
    world.quota_bytes = 300 << 20
    world.edit(hibernate=False, resources={"limits": {"memory": "128Mi"}})
    world.run()
    [large] = world.hosts
    world.delete(large)
    world.run(8)
    assert [host.pod.memory_limit_bytes >> 20 for host in world.hosts.values()] == [128, 128]
    world.run()
    assert keys_of(world) == keys


def maxmemory_mib(world):
    return sorted(int(host.server.config["maxmemory"]) >> 20 for host in world.hosts.values())


def test_no_shard_uses_more_memory_until_the_quota_admits_the_whole_resize():
    world = Limited(2 * 256 + 128, shards=2, replicasPerShard=0)
    world.edit(**CHANGES["memory"])
    world.run()
    assert sorted(host.pod.memory_limit_bytes >> 20 for host in world.hosts.values()) == [256, 384]
    assert maxmemory_mib(world) == [153, 153]
    world.quota_bytes = 2 * 384 << 20
    world.run()
    assert min(maxmemory_mib(world)) > 200


@pytest.mark.parametrize("next_limit", ["384Mi", "376Mi"])
def test_a_promoted_member_uses_no_more_memory_while_the_quota_refuses_the_other_pod(next_limit):
    world = Limited(2 * 256 + 128, replicasPerShard=1)
    keys = keys_of(world)
    world.edit(**CHANGES["memory"])
    world.run()
    world.delete(world.master(0).pod.name)
    world.run(60)
    assert world.condition("Ready") == "True", "a replica with the earlier limit fits"
    world.edit(resources={"limits": {"memory": next_limit}})
    world.run()
    assert set(maxmemory_mib(world)) == {153}
    world.delete(world.master(0).pod.name)
    world.run(60)
    assert world.master(0) is not None and keys_of(world) == keys
    world.quota_bytes = 2**40
    world.run(700)
    assert len(world.hosts) == 2 and min(maxmemory_mib(world)) > 200


@pytest.mark.parametrize(("shards", "replicas"), [(1, 1), (2, 0)])
def test_an_autoscaled_limit_that_the_quota_admits_in_part_leaves_room_for_every_pod(shards, replicas):
    scaling = {"memory": {"min": "256Mi", "max": "384Mi"}}
    world = Limited(2 * 256 + 128, shards=shards, replicasPerShard=replicas, autoscaling=scaling)
    keys = keys_of(world)
    world.data_mib = 140
    live(world, 200, 140 * shards)
    assert sorted(host.pod.memory_limit_bytes >> 20 for host in world.hosts.values()) == [256, 384]
    for host in sorted(world.hosts.values(), key=lambda one: one.pod.memory_limit_bytes):
        assert set(maxmemory_mib(world)) == {153}
        world.delete(host.pod.name)
        world.run(60)
    assert keys_of(world) == keys
    world.quota_bytes = 2**40
    world.run(700)
    assert len(world.hosts) == 2 and min(maxmemory_mib(world)) > 200
    world.delete(world.master(0).pod.name)
    world.run(1)
    assert "previousMemory" not in world.status["autoscaling"]


@pytest.mark.parametrize(("data_mib", "grows"), [(1, False), (155, False), (200, True)])
def test_the_revert_of_a_stopped_resize_lets_no_shard_outgrow_the_earlier_limit(data_mib, grows):
    world = Limited(2 * 256 + 128, shards=2, replicasPerShard=0)
    world.edit(**CHANGES["memory"])
    world.run()
    world.edit(resources=BASE["resources"])
    world.run(1)
    world.data_mib = data_mib  # A restart can load more data than the maxmemory in redis.conf.
    world.run()
    assert (max(maxmemory_mib(world)) > 153) == grows


@pytest.mark.parametrize(("data_mib", "is_lowered"), [(100, True), (160, False)])
def test_a_stopped_resize_takes_back_only_memory_that_is_unused(data_mib, is_lowered):
    world = Limited(2 * 256 + 128, shards=2, replicasPerShard=0)
    world.edit(**CHANGES["memory"])
    world.run()
    world.data_mib = data_mib
    large = max(world.hosts.values(), key=lambda host: host.pod.memory_limit_bytes)
    large.server.config["maxmemory"] = str(230 << 20)  # As after a restart with the new redis.conf.
    world.run()
    assert (max(maxmemory_mib(world)) == 153) == is_lowered


@pytest.mark.parametrize("first_quota_mib", [3 * 256, 100], ids=["room", "room later"])
def test_a_cluster_without_a_limit_wakes_under_a_new_quota_once_the_spec_sets_one(first_quota_mib):
    world = Limited(2**30, resources={})
    keys = keys_of(world)
    world.edit(hibernate=True)
    world.run()
    world.quota_bytes = first_quota_mib << 20
    world.edit(hibernate=False)
    world.run(5)
    world.edit(resources=BASE["resources"])
    for _ in range(10):
        world.run(1)
        assert world.condition("Stalled") == "False" or first_quota_mib == 100
    world.quota_bytes = 3 * 256 << 20
    world.run(120)
    assert (world.condition("Ready"), keys_of(world)) == ("True", keys)


@pytest.mark.parametrize(
    ("data_mib", "is_edited", "stalls"), [(200, True, True), (200, False, False), (160, True, False)]
)
def test_a_commit_fails_if_the_data_far_exceeds_the_limit_in_the_spec(data_mib, is_edited, stalls):
    world = Limited(2**30)
    world.data_mib = data_mib  # A large write can exceed maxmemory, which is 153.6 MiB.
    if is_edited:
        world.edit(replicasPerShard=1)
    world.run()
    assert ("MemberTooSmall" in blockers(world), world.condition("Stalled")) == (stalls, str(stalls))


@pytest.mark.parametrize("room", [1, 2])
def test_the_master_grows_only_after_its_replicas(room):
    world = Limited(3 * 256 + room * 128)
    world.edit(**CHANGES["memory"])
    world.run()
    limits = [host.pod.memory_limit_bytes >> 20 for host in world.hosts.values()]
    assert (limits.count(384), world.master(0).pod.memory_limit_bytes >> 20) == (room, 256)


@pytest.mark.parametrize(("data_mib", "handovers"), [(100, 0), (154, 0), (200, 1)])  # 256Mi leaves 153.6 MiB.
def test_a_small_member_does_not_stay_the_master_of_data_that_a_resized_master_accepted(data_mib, handovers):
    world = Limited(3 * 256 + 128)
    world.edit(**CHANGES["memory"])
    world.run()
    world.data_mib = data_mib
    world.run()
    assert sum(isinstance(one, Handover) for one in world.log) == handovers
    assert world.master(0).pod.memory_limit_bytes >> 20 == (384 if handovers else 256)


@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_failover_to_a_small_member_lets_no_revert_pass_that_the_data_would_not_fit(is_deleted):
    world = Limited(3 * 256 + 128)
    world.edit(**CHANGES["memory"])
    world.run()
    world.data_mib = 200
    world.run()
    world.edit(**BASE)
    world.run(5)
    (world.delete if is_deleted else world.kill)(world.master(0).pod.name)
    world.run()
    assert "MemoryTooSmall" in {one["reason"] for one in world.status["blockers"]}
    assert world.master(0).pod.memory_limit_bytes >> 20 == 384
