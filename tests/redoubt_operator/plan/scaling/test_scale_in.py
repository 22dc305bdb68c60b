"""A shard is removed only if its keys fit elsewhere, and only after they have moved."""

from __future__ import annotations

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import (
    DeleteClaim,
    DeletePod,
    Forget,
    MigrateSlots,
    PatchClaim,
    RecordEvent,
)
from redoubt_operator.model.sample import Sample
from testbed.data_plane.replies import figures_of
from tests.marks import SLOW_MODULE
from tests.redoubt_operator.plan.scaling.test_resharding import (
    VOLUME,
    is_balanced,
    keys_of,
    scaled,
    slots_of,
    until,
)
from tests.redoubt_operator.views import blockers
from tests.redoubt_operator.world import running

pytestmark = SLOW_MODULE


def test_lesson_04_a_shard_is_removed_only_when_it_has_no_keys():
    world = running({"shards": 4})
    world.edit(shards=3)
    until(world, lambda: slots_of(world)[3] == 0 and "moves" not in world.status)
    world.hosts["demo-3-0"].server.table[5] = 1  # a key that nobody has seen leave
    for _ in range(5):
        world.reconcile()
        world.step()
    assert "still has 1 key." in blockers(world)["ScaleInWaits"]
    assert len(world.shard(3)) == 2
    world.hosts["demo-3-0"].server.table.clear()
    world.converge()
    assert world.shard(3) == []


def test_lesson_04_it_is_forgotten_by_all_before_a_pod_goes():
    world = running({"shards": 4})
    ids = {host.server.node_id for host in world.shard(3)}
    scaled(world, 3)
    gone = [number for number, one in enumerate(world.log) if isinstance(one, DeletePod) and one.shard == 3]
    told = [number for number, one in enumerate(world.log) if isinstance(one, Forget) and one.node_id in ids]
    assert len(told) == 6 * len(ids)
    assert max(told) < min(gone)


@pytest.mark.parametrize(("is_node_ready", "shards"), [(True, 3), (False, 2), (False, 3)])
def test_a_removal_ends_only_if_the_shard_is_wanted_again_and_a_node_is_lost(is_node_ready, shards):
    world = running({"shards": 3})
    world.edit(shards=2)
    until(world, lambda: world.status["shards"][2].get("state") == "Leaving")
    host = world.hosts["demo-0-1"]
    host.is_silent = True
    world.nodes[host.pod.node] = replace(world.nodes[host.pod.node], is_ready=is_node_ready)
    world.edit(shards=shards)
    for _ in range(40):
        world.reconcile()
        world.step()
    is_ended = shards == 3 and not is_node_ready
    assert (world.status["shards"][2].get("state") != "Leaving", slots_of(world)[2] > 0) == (
        is_ended,
        is_ended,
    )
    assert keys_of(world) == 300


def test_lesson_05_scale_in_without_headroom_is_refused_with_numbers():
    world = running({"shards": 4})
    world.key_bytes = 5 * 2**20  # 100 keys a shard, 138 MiB for each by its limit
    world.edit(shards=1)
    for _ in range(6):
        world.reconcile()
        world.step()
    assert (
        "Pod demo-0-0 uses 500.0 MiB and would receive 1500.0 MiB. The total of 2000.0 MiB exceeds"
        in (blockers(world)["NoHeadroom"])
    )
    assert [one for one in world.log if isinstance(one, MigrateSlots)] == []
    assert (world.condition("Stalled"), world.condition("Ready")) == ("True", "True")
    world.edit(shards=4)
    world.converge()
    assert blockers(world) == {}


@pytest.mark.parametrize(
    ("size", "free_mib", "mode", "shards", "waits"),
    [
        ("64Mi", 54, "rdb", 1, False),
        ("32Mi", 22, "rdb", 1, True),
        ("64Mi", 35, "rdb", 1, True),  # Another file than a snapshot may take the rest.
        ("32Mi", 900, "rdb", 1, False),  # The provisioner does not enforce the size.
        ("64Mi", 45, "aof", 1, True),
        ("12Mi", 12, "none", 1, False),
        ("12Mi", 2, "rdb", 3, False),  # A scale-out relieves the volumes.
    ],
)
def test_slots_move_only_to_a_volume_with_room_for_its_files(size, free_mib, mode, shards, waits):
    world = running({"shards": 2, "storage": {"size": size}, "persistence": {"mode": mode}})
    world.key_bytes = 100 * 1024  # 10 MiB a shard
    for host in world.hosts.values():
        host.server.dataset_bytes, host.server.disk_free_bytes = 10 * 2**20, free_mib * 2**20
    world.edit(shards=shards)
    until(
        world,
        lambda: "NoHeadroom" in blockers(world) or any(isinstance(one, MigrateSlots) for one in world.log),
    )
    assert ("NoHeadroom" in blockers(world)) is waits


@pytest.mark.parametrize(("free_mib", "waits"), [(5, True), (11, False)])
def test_a_scale_out_waits_for_a_new_volume_with_less_room_than_the_old_ones(free_mib, waits):
    world = running({"shards": 2, "storage": {"size": "22Mi"}})
    world.key_bytes = 100 * 1024  # 10 MiB a shard
    for host in world.hosts.values():
        host.server.dataset_bytes, host.server.disk_free_bytes = 10 * 2**20, 12 * 2**20

    def is_decided():
        for server in filter(None, (one.server for one in world.shard(2))):
            server.disk_free_bytes = free_mib * 2**20
        return "NoHeadroom" in blockers(world) or any(isinstance(one, MigrateSlots) for one in world.log)

    world.edit(shards=3)
    until(world, is_decided)
    assert ("NoHeadroom" in blockers(world)) is waits


@pytest.mark.parametrize("phase", ["Pending", "Bound"])
def test_a_reverted_scale_out_deletes_only_claims_that_were_never_bound(phase):
    world = running({"shards": 2, **VOLUME})
    before = set(world.volumes)
    world.api_refuses["Pod"] = "exceeded quota"
    world.edit(shards=3)
    until(world, lambda: set(world.volumes) != before)
    for name in (added := set(world.volumes) - before):
        claim, disk = world.volumes[name]
        world.volumes[name] = (replace(claim, phase=phase, volume="pv" * (phase == "Bound")), disk)
    world.edit(shards=2)
    world.converge()
    assert set(world.volumes) == (before if phase == "Pending" else before | added)


def test_a_migration_that_fails_after_the_data_has_grown_names_the_lack_of_headroom():
    world = running({"shards": 2})
    world.moves_fail = True
    world.edit(shards=1)
    until(world, lambda: "MoveFails" in blockers(world), rounds=120)
    for host in world.hosts.values():
        host.server.sample = Sample(world.now_s, 100 * 2**20, 138 * 2**20)
    until(world, lambda: "NoHeadroom" in blockers(world), rounds=120)
    assert "uses 100.0 MiB and would receive 100.0 MiB." in blockers(world)["NoHeadroom"]
    assert "MoveFails" not in blockers(world)


@pytest.mark.parametrize("started", [0, 1])
@pytest.mark.parametrize("key_kib", [900, 1_000])
def test_a_target_that_would_evict_gets_slots_only_if_the_data_still_fits(started, key_kib):
    world = running({"shards": 3, "memory": {"evictionPolicy": "volatile-lru"}})
    world.edit(shards=2)

    def migrations():
        return sum(isinstance(one, MigrateSlots) for one in world.log)

    until(world, lambda: bool(world.status.get("moves")) and migrations() == started)
    world.key_bytes = key_kib * 1024  # Each target gets 150 keys, and has 138 MiB for them.
    until(world, lambda: "NoHeadroom" in blockers(world) or not world.shard(2), rounds=120)
    assert (migrations(), "NoHeadroom" in blockers(world)) == (
        (2, False) if key_kib == 900 else (started, True)
    )
    world.key_bytes = 1024
    world.converge()
    assert is_balanced(world, 2)


@pytest.mark.parametrize(("key_kib", "is_skipped"), [(900, False), (1_000, True)])
def test_a_scale_out_skips_only_the_migrations_for_which_the_new_shard_would_evict(key_kib, is_skipped):
    memory = {"evictionPolicy": "volatile-ttl"}
    world = running({"shards": 3, "memory": memory, "update": {"movesAtOnce": 1}})
    world.key_bytes = 900 * 1024  # The new shard gets 150 keys.
    world.edit(shards=4)
    until(world, lambda: any(isinstance(one, MigrateSlots) for one in world.log), rounds=120)
    world.key_bytes, planned = key_kib * 1024, len(world.status["moves"])
    world.converge()
    started = sum(isinstance(one, MigrateSlots) for one in world.log)
    reasons = {one.reason for one in world.log if isinstance(one, RecordEvent)}
    assert ("MoveSkipped" in reasons, started) == (is_skipped, 1 if is_skipped else planned)


def test_headroom_includes_writes_since_the_last_scrape():
    world = running({"shards": 2})
    world.key_bytes = 800 * 1024  # 78 MiB a shard: one would do, both do not fit
    for host in world.hosts.values():
        host.server.sample = Sample(world.now_s, 2**20, 138 * 2**20)
    world.edit(shards=1)
    for _ in range(6):
        world.reconcile()
        world.step()
    assert "uses 78.1 MiB and would receive 78.1 MiB." in blockers(world)["NoHeadroom"]


def test_headroom_uses_the_available_slot_sizes_if_one_master_has_none(monkeypatch):
    world = running({"shards": 2})
    world.key_bytes = 5 * 2**20
    quiet = world.hosts["demo-0-0"].server
    monkeypatch.setattr(
        "tests.redoubt_operator.world.figures_of",
        lambda server, key_bytes: () if server is quiet else figures_of(server, key_bytes),
    )
    world.edit(shards=1)
    for _ in range(6):
        world.reconcile()
        world.step()
    assert "would receive 500.0 MiB." in blockers(world)["NoHeadroom"]


@pytest.mark.parametrize(("scraped_mib", "current_mib"), [(100, 1), (1, 100)])
def test_headroom_falls_back_to_totals_without_slot_sizes(monkeypatch, scraped_mib, current_mib):
    monkeypatch.setattr("tests.redoubt_operator.world.figures_of", lambda server, key_bytes: ())
    world = running({"shards": 2})
    for host in world.hosts.values():
        host.server.sample = Sample(world.now_s, scraped_mib * 2**20, 138 * 2**20)
        host.server.dataset_bytes = current_mib * 2**20
    world.edit(shards=1)
    for _ in range(6):
        world.reconcile()
        world.step()
    assert "uses 100.0 MiB and would receive 100.0 MiB." in blockers(world)["NoHeadroom"]


def test_a_cache_that_evicts_always_has_room():
    world = running({"shards": 4, "memory": {"evictionPolicy": "allkeys-lru"}})
    world.key_bytes = 5 * 2**20
    scaled(world, 1)
    assert is_balanced(world, 1)


def test_lesson_06_a_silent_member_blocks_scale_in():
    world = running({"shards": 4})
    world.hosts["demo-1-1"].is_silent = True
    world.edit(shards=3)
    for _ in range(10):
        world.reconcile()
        world.step()
    assert "Pod demo-1-1 is running but unreachable." in blockers(world)["ScaleInWaits"]
    hint = next(one["hint"] for one in world.status["blockers"] if one["reason"] == "ScaleInWaits")
    assert "run `kubectl delete pod demo-1-1`. Pod demo-1-0 has all of its data." in hint
    assert [one for one in world.log if isinstance(one, MigrateSlots | Forget)] == []
    world.hosts["demo-1-1"].is_silent = False
    world.converge()
    assert is_balanced(world, 3)


def test_lesson_06_a_shard_that_crashes_is_not_taken_for_one_that_goes():
    world = running({"shards": 4})
    for host in world.shard(3):
        host.is_silent = True
    for _ in range(10):
        world.reconcile()
        world.step()
    assert [one for one in world.log if isinstance(one, DeletePod | Forget | MigrateSlots)] == []


def test_a_shard_whose_master_was_restarted_in_its_life_can_go():
    """Servers go on to report the slots that nodes.conf had at their start."""
    world = running({"shards": 2, "replicasPerShard": 0, **VOLUME})
    world.kill("demo-1-0")
    world.converge()
    assert world.master(1).server.boot_slots
    scaled(world, 1)
    assert (is_balanced(world, 1), keys_of(world)) == (True, 200)


def test_an_empty_shard_is_removed_although_its_volume_is_stranded():
    world = running({"shards": 2, "replicasPerShard": 0, **VOLUME})
    world.edit(shards=3)
    until(world, lambda: world.shard(2) != [] and world.shard(2)[0].server is not None)
    world.edit(shards=2)
    world.evict("demo-2-0")
    world.converge()
    assert world.shard(2) == []
    assert world.status["blockers"] == []


def test_volumes_of_a_removed_shard_are_kept_and_never_used_again():
    world = running({"shards": 4, **VOLUME})
    scaled(world, 3)
    kept = [claim for claim, _ in world.volumes.values() if claim.shard == 3]
    assert [(claim.name, claim.is_retired) for claim in kept] == [
        ("data-demo-3-0", True),
        ("data-demo-3-1", True),
    ]
    scaled(world, 4)
    assert sorted(host.pod.name for host in world.shard(3)) == ["demo-3-2", "demo-3-3"]
    assert keys_of(world) == 400


def test_volumes_of_a_removed_shard_are_deleted_under_reclaim_delete():
    world = running({"shards": 4, "storage": {"size": "1Gi", "reclaim": "Delete"}})
    scaled(world, 3)
    assert [claim.name for claim, _ in world.volumes.values() if claim.shard == 3] == []
    assert len([one for one in world.log if isinstance(one, DeleteClaim)]) == 2
    assert [one for one in world.log if isinstance(one, PatchClaim)] == []


def test_a_begun_removal_finishes_before_the_shard_is_recreated():
    world = running({"shards": 4})
    world.edit(shards=3)
    until(world, lambda: any(isinstance(one, Forget) for one in world.log))
    old = {host.pod.uid for host in world.shard(3)}
    world.edit(shards=4)
    world.converge(150)
    assert is_balanced(world, 4)
    assert not old & {host.pod.uid for host in world.shard(3)}
