"""A new cluster on retained volumes never gives their data less memory than the data needs."""

from __future__ import annotations

from dataclasses import replace

import pytest

from redoubt.data.keyspace.eviction import INHERITED_FIT_PERCENT_MIN
from redoubt_operator.plan.config.member_memory import SHARE_MAX
from tests.redoubt_operator.plan.scaling.test_memory_with_shards import KEYS, MIB, Sized, memory
from tests.redoubt_operator.views import blockers

SESSIONS = {"storage": {"size": "1Gi"}, "memory": {"evictionPolicy": "volatile-lru"}}


class Retained(Sized):
    """A cluster of 512Mi with volumes, which remembers the limits that its Pods have had."""

    def __init__(self, shards, shard_mib):
        self.limits_mib = set()
        super().__init__(shards, 512, shard_mib)
        self.edit(**SESSIONS)
        self.converge(200)

    def step(self):
        super().step()
        self.limits_mib |= {one.pod.memory_limit_bytes // MIB for one in self.hosts.values()}

    def recreate(self, reconciles=120, **fields):
        for name in list(self.hosts):
            self.delete(name)
        while self.hosts:
            self.step()
        self.objects.clear()
        self.status, self.meta = {}, replace(self.meta, created_at_s=self.now_s)
        self.edit(**fields)
        for _ in range(reconciles):
            self.reconcile()
            self.step()

    def current_limits_mib(self):
        return {one.pod.memory_limit_bytes // MIB for one in self.hosts.values()}


@pytest.mark.parametrize("shards", [1, 3])
@pytest.mark.parametrize(
    "smaller",
    [
        memory(192),
        {"podTemplate": memory(192)},
        {"autoscaling": {"memory": {"min": "128Mi", "max": "192Mi"}}},
    ],
)
def test_a_limit_that_the_data_would_not_fit_is_withheld(shards, smaller):
    world = Retained(shards, 143)
    world.recreate(**smaller)
    assert world.limits_mib == {512}
    assert (world.condition("Ready"), world.condition("Stalled")) == ("True", "True")
    assert list(blockers(world)) == ["MemoryTooSmall"]
    assert [world.master(one).server.keys for one in range(shards)] == [KEYS] * shards
    world.recreate()  # The volumes have kept their record.
    assert world.limits_mib == {512}


@pytest.mark.parametrize(("shard_mib", "limit_mib"), [(20, 192), (143, 512), (143, 1024)])
def test_a_limit_that_the_data_fits_takes_effect(shard_mib, limit_mib):
    world = Retained(3, shard_mib)
    world.recreate(**memory(limit_mib))
    assert (world.current_limits_mib(), list(blockers(world))) == ({limit_mib}, [])


@pytest.mark.parametrize(("limit_mib", "maxmemory_mib"), [(512, 200), (192, 0)])
def test_a_policy_that_evicts_follows_the_memory_of_the_same_edit(limit_mib, maxmemory_mib):
    world = Sized(1, 192, 143)
    world.edit(**memory(limit_mib), memory={"evictionPolicy": "volatile-lru"})
    for _ in range(80):
        world.reconcile()
        configs = [one.server.config for one in world.hosts.values() if one.server]
        evicting = [int(one["maxmemory"]) for one in configs if one["maxmemory-policy"] == "volatile-lru"]
        assert all(one > maxmemory_mib * MIB for one in evicting)
        world.step()
    assert len(evicting) == 2


def test_a_policy_that_has_waited_for_a_late_resize_is_still_applied():
    world = Sized(1, 192, 143)
    grant, world.sizes.grant = world.sizes.grant, lambda pod: pod
    world.edit(**memory(512), memory={"evictionPolicy": "volatile-lru"})
    for second in range(120):
        if second == 90:
            assert world.master(0).server.config["maxmemory-policy"] == "noeviction"
            world.sizes.grant = grant
        world.reconcile()
        world.step()
    assert {one.server.config["maxmemory-policy"] for one in world.hosts.values()} == {"volatile-lru"}


def test_the_first_servers_load_their_volumes_with_the_valid_encodings():
    world = Retained(1, 143)
    config = {"value-compression": "lz4", "list-compress-depth": "deep", "hz": "20"}
    world.recreate(config=config, reconciles=1)
    lines = world.objects["ConfigMap", "demo-config"]["data"]["redoubt.conf"].splitlines()
    assert [line for line in lines if line.partition(" ")[0] in config] == ["value-compression lz4"]


def test_an_encoding_reaches_redis_conf_while_no_server_can_start():
    world = Retained(1, 143)
    world.recreate(reconciles=0)
    world.reconcile()
    world.edit(config={"value-compression": "lz4"})
    world.reconcile()
    assert "value-compression lz4" in world.objects["ConfigMap", "demo-config"]["data"]["redoubt.conf"]


def test_the_operator_and_the_server_agree_on_when_a_member_is_far_too_small():
    assert round(100 * SHARE_MAX) == INHERITED_FIT_PERCENT_MIN


def test_a_cache_starts_with_its_new_limit():
    world = Retained(1, 143)
    world.recreate(**memory(192), memory={"evictionPolicy": "allkeys-lru"})
    assert (world.current_limits_mib(), list(blockers(world))) == ({192}, [])


def test_an_autoscaled_cluster_resumes_with_the_memory_of_its_volumes():
    world = Retained(1, 143)
    world.recreate(**memory(192), autoscaling={"memory": {"min": "192Mi", "max": "1Gi"}})
    assert (world.limits_mib, list(blockers(world))) == ({512}, [])


@pytest.mark.parametrize("record", ["", "{", '{"resources":5}'])
def test_volumes_without_a_readable_record_start_with_the_spec(record):
    world = Retained(1, 20)
    world.volumes = {name: (replace(one, memory=record), disk) for name, (one, disk) in world.volumes.items()}
    world.recreate(**memory(192))
    assert (world.current_limits_mib(), world.condition("Ready")) == ({192}, "True")


PINNED = "0/3 nodes are available: 3 node(s) didn't match PersistentVolume's node affinity."
NO_ROOM = "0/3 nodes are available: 3 Insufficient memory."


@pytest.mark.parametrize(
    ("message", "stuck", "shard_mib", "policy", "limit_mib"),
    [
        (PINNED, {0}, 143, "noeviction", 512),
        (PINNED, {0, 1}, 143, "noeviction", 512),
        (NO_ROOM, {0}, 143, "noeviction", 512),
        (NO_ROOM, {0}, 20, "noeviction", 192),
        (NO_ROOM, {0, 1}, 20, "noeviction", 192),
        (NO_ROOM, {0, 1}, 143, "volatile-lru", 512),
    ],
)
def test_an_unschedulable_pod_gets_less_memory_only_if_that_helps_and_loses_no_keys(
    message, stuck, shard_mib, policy, limit_mib
):
    world = Retained(1, shard_mib)
    schedule, claims = world._scheduled, [one for at, one in enumerate(sorted(world.volumes)) if at in stuck]

    def schedule_unless_stuck(pod):
        has_room = message == NO_ROOM and pod.memory_limit_bytes < 512 * MIB
        return schedule(pod) if has_room or pod.claim not in claims else replace(pod, unschedulable=message)

    world._scheduled = schedule_unless_stuck
    world.recreate(**memory(192), memory={"evictionPolicy": policy})
    assert (min(world.limits_mib), "MemoryTooSmall" in blockers(world)) == (limit_mib, limit_mib == 512)
