"""The status is not green while a reachable member is useless, and a failed disk causes one switchover."""

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import Handover
from redoubt_operator.model.observation import Unknown
from redoubt_operator.model.sample import Sample
from redoubt_operator.plan.planner import plan
from redoubt_operator.plan.status.shard_table import shards_served
from tests.redoubt_operator.views import message
from tests.redoubt_operator.world import running

FULL = "No space left on device"


def shard_of(replicas=1):
    world = running({"shards": 1, "replicasPerShard": replicas, "storage": {"size": "1Gi"}})
    master = world.master(0)
    return world, master, *[one for one in world.shard(0) if one is not master]


def fill_disk(host):
    host.server.write_error, host.server.disk_refuses_writes = FULL, True
    host.server.disk_free_bytes = 0


def condition(status, type_):
    return next((one["status"], one["reason"]) for one in status["conditions"] if one["type"] == type_)


def states(status):
    return {one["pod"]: one["state"] for one in status["shards"][0]["members"]}


def as_older_server(world, host, **changes):
    """Return the status that follows if one member lacks the newer fields of REDOUBT STATUS."""
    seen = world.observe()
    members = tuple(
        replace(one, status=replace(one.status, disk_refuses_writes=-1, busy=False), **changes)
        if one.pod_uid == host.pod.uid
        else one
        for one in seen.members
    )
    return plan(world.spec, replace(seen, members=members), world.now_s).status


@pytest.mark.parametrize(("rdb_error", "reasons"), [(FULL, ["SnapshotNotWritten"]), ("", [])])
def test_a_full_replica_stalls_only_the_change_of_the_persistence_mode(rdb_error, reasons):
    world, _, replica = shard_of()
    fill_disk(replica)
    seen = world.observe()
    members = tuple(
        replace(one, status=replace(one.status, rdb_error=rdb_error * (one.pod_uid == replica.pod.uid)))
        for one in seen.members
    )
    status = plan(world.spec, replace(seen, members=members), world.now_s).status or world.status
    assert [one["reason"] for one in status["blockers"]] == reasons
    assert condition(status, "Stalled")[0] == str(bool(reasons))


def test_a_master_with_a_full_disk_hands_over_once():
    world, master, replica = shard_of()
    fill_disk(master)
    world.reconcile()
    assert condition(world.status, "Ready") == ("False", "DiskRefusesWrites")
    world.converge()
    assert world.master(0) is replica
    fill_disk(replica)
    for _ in range(5):
        world.reconcile()
        world.step()
    assert len([one for one in world.log if isinstance(one, Handover)]) == 1
    assert condition(world.status, "Stalled") == ("True", "DiskRefusesWrites")
    [blocker] = world.status["blockers"]
    assert FULL in blocker["evidence"] and "spec.storage.size" in blocker["hint"]


@pytest.mark.parametrize(
    ("error", "size", "free_bytes", "stalled"),
    [
        (FULL, "1Gi", 0, "True"),
        (FULL, "2Gi", 0, "False"),
        (FULL, "1Gi", 2**30, "False"),
        ("Input/output error", "2Gi", 2**30, "True"),
    ],
    ids=["full", "being expanded", "has room for the next attempt", "broken"],
)
def test_a_disk_needs_a_person_unless_it_gets_room(error, size, free_bytes, stalled):
    world, master = shard_of(replicas=0)
    fill_disk(master)
    for _ in range(5):
        world.reconcile()
        world.step()
    master.server.write_error, master.server.disk_free_bytes = error, free_bytes
    world.edit(storage={"size": size})
    world.reconcile()
    assert condition(world.status, "Ready") == ("False", "DiskRefusesWrites")
    assert condition(world.status, "Stalled")[0] == stalled


@pytest.mark.parametrize(
    ("free_bytes", "advice"),
    [(0, "has disk space"), (50 * 2**20, "has disk space"), (-1, "df -h /data")],
    ids=["full", "too small for a snapshot", "older server"],
)
def test_a_replica_that_has_not_tried_to_save_needs_free_space_to_take_over(free_bytes, advice):
    world, master, replica = shard_of()
    fill_disk(master)
    replica.server.disk_free_bytes, replica.server.dataset_bytes = free_bytes, 100 * 2**20
    for _ in range(5):
        world.reconcile()
        world.step()
    assert not any(isinstance(one, Handover) for one in world.log)
    assert condition(world.status, "Stalled") == ("True", "DiskRefusesWrites")
    assert advice in world.status["blockers"][0]["hint"]
    replica.server.disk_free_bytes = 200 * 2**20
    world.converge()
    assert world.master(0) is replica


def test_persistence_recovers_only_when_the_failing_member_is_seen_with_free_space():
    world, master, replica = shard_of()
    master.server.sample = Sample(world.now_s, 1, 100)
    replica.server.sample = Sample(world.now_s, 1, 100, is_save_failed=True)
    world.reconcile()
    replica.server.sample, replica.is_silent = master.server.sample, True
    world.reconcile()
    assert world.condition("PersistenceHealthy") == "False"
    replica.server.disk_free_bytes, replica.is_silent = 0, False
    world.reconcile()
    assert "PersistenceRecovered" not in [one.reason for one in world.events]
    replica.server.disk_free_bytes = 2**30
    world.reconcile()
    assert "PersistenceRecovered" in [one.reason for one in world.events]


def test_a_failed_save_that_stops_no_write_leaves_the_cluster_ready():
    world, master, _ = shard_of()
    master.server.write_error = FULL
    assert world.reconcile().actions == () and world.condition("Ready") == "True"


def test_an_older_master_with_a_failing_aof_is_not_ready():
    world, master, _ = shard_of()
    fill_disk(master)
    status = as_older_server(world, master, sample=Sample(world.now_s, 1, 100, is_aof_failed=True))
    assert condition(status, "Ready") == ("False", "DiskRefusesWrites")


def test_a_replica_that_a_script_blocks_is_not_in_sync_and_gets_no_reads():
    world, _, replica = shard_of()
    replica.server.is_busy = True
    world.reconcile()
    assert condition(world.status, "Ready") == ("False", "ReplicasNotInSync")
    assert states(world.status)[replica.pod.name] == "Busy" and replica.pod.role_label == "late-replica"
    assert "SCRIPT KILL" in world.status["blockers"][0]["hint"]
    replica.server.is_busy = False
    world.converge()
    assert replica.pod.role_label == "replica"


def test_a_master_that_a_script_blocks_is_not_ready_even_if_it_is_older():
    world, master, _ = shard_of()
    status = as_older_server(
        world, master, nodes=Unknown("BUSY Redis is busy running a script.", world.now_s)
    )
    assert condition(status, "Ready") == ("False", "ScriptBlocksServer")
    assert states(status)[master.pod.name] == "Busy" and not shards_served(status)[0]


def test_a_replica_that_its_master_does_not_list_is_not_in_sync():
    world, master, current, cut_off = shard_of(replicas=2)
    master.server.linked_replicas = 1
    cut_off.server.offset -= 10
    world.reconcile()
    assert condition(world.status, "ReplicationHealthy") == ("False", "ReplicasNotInSync")
    assert [states(world.status)[one.pod.name] for one in (current, cut_off)] == ["InSync", "LinkDown"]


def test_a_lost_majority_shows_the_true_state_and_offers_the_safe_remedy_first():
    world = running()
    world.elects = False
    for shard in (1, 2):
        world.master(shard).is_silent = True
    world.master(0).server.cluster_ok = False
    for _ in range(3):
        world.reconcile()
        world.now_s += 30
    assert world.status["shards"][0]["state"] == "ClusterDown" and not shards_served(world.status)[0]
    assert world.status["slots"] == 0 and world.condition("SlotsCovered") == "Unknown"
    assert message(world, "Ready").startswith("0 of 16384 slots are served. The masters of 5461 slots answer")
    hint = next(one["hint"] for one in world.status["blockers"] if one["reason"] == "MasterSilent")
    assert 0 < hint.index("kubectl taint node") < hint.index("kubectl delete pod")
