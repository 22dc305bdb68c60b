"""The number of shards changes at will: slots move with their keys, shards come and go, nothing is lost."""

from __future__ import annotations

import pytest

from redoubt_operator.model.actions import (
    AddSlots,
    AssignMaster,
    CancelMoves,
    CloseSlot,
    CreatePod,
    FinishSlot,
    Meet,
    MigrateSlots,
    SetConfigEpoch,
)
from redoubt_operator.plan.manifests.pods import revision
from redoubt_operator.plan.planner import plan
from testbed.data_plane.state import count
from tests.marks import SLOW_MODULE
from tests.redoubt_operator.views import blockers, kinds, look
from tests.redoubt_operator.world import World, running

pytestmark = SLOW_MODULE

VOLUME = {"storage": {"size": "1Gi"}}


def keys_of(world: World) -> int:
    return sum(host.server.keys for host in world.hosts.values() if host.server and host.server.leads)


def slots_of(world: World) -> list[int]:
    shards = range(1 + max(host.pod.shard or 0 for host in world.hosts.values()))
    return [count(master.server.slots) if (master := world.master(one)) else 0 for one in shards]


def is_balanced(world: World, shards: int) -> bool:
    """Every slot served, and the shards even but for the keys that a few slots hold."""
    sizes = slots_of(world)
    return (len(sizes), sum(sizes)) == (shards, 16384) and max(sizes) - min(sizes) <= 20


def scaled(world: World, shards: int, rounds: int = 120) -> None:
    world.edit(shards=shards)
    world.converge(rounds)


def until(world: World, is_so, rounds: int = 60) -> None:
    for _ in range(rounds):
        if is_so():
            return
        world.reconcile()
        world.step()
    raise AssertionError(f"never came: {world.status.get('message')} {world.status.get('moves')}")


# --- up and down ------------------------------------------------------------------------------------------


def test_a_fourth_shard_comes_and_goes_with_all_keys():
    world = running()
    before = keys_of(world)
    scaled(world, 4)
    assert is_balanced(world, 4)
    assert (world.status["currentShards"], world.status["targetShards"]) == (4, 4)
    assert keys_of(world) == before
    scaled(world, 3)
    assert is_balanced(world, 3)
    assert sorted({host.pod.shard for host in world.hosts.values()}) == [0, 1, 2]
    assert world.status["currentShards"] == 3
    assert "moves" not in world.status
    assert keys_of(world) == before
    assert world.condition("DataLost") == "False"
    assert ("PodDisruptionBudget", "demo-3") not in world.objects


@pytest.mark.slow
def test_repeated_scaling_keeps_all_keys_and_stays_balanced():
    world = running({"shards": 1})
    before = keys_of(world)
    for shards in (3, 12, 3):
        scaled(world, shards, 400)
        assert is_balanced(world, shards)
        assert keys_of(world) == before
    assert kinds(look(world), MigrateSlots) == []


def test_lesson_08_a_new_master_has_its_config_epoch_before_it_meets_anybody():
    world = running()
    epochs = [host.server.config_epoch for host in world.hosts.values()]
    scaled(world, 4)
    mine = [one for one in world.log if getattr(one, "shard", None) == 3]
    [epoch] = kinds_in(mine, SetConfigEpoch)
    assert epoch.config_epoch > max(epochs)
    met = [one for one in world.log if isinstance(one, Meet) and one.ip == world.master(3).server.ip]
    assert world.log.index(epoch) < min(world.log.index(one) for one in met)
    assert kinds_in(mine, AddSlots) == []


def test_lesson_29_slots_move_with_their_keys_or_not_at_all():
    """No slot is ever given away or given anew: of all commands only MIGRATESLOTS changes an owner."""
    world = running()
    begun = len(world.log)
    scaled(world, 5)
    scaled(world, 2)
    assert kinds_in(world.log[begun:], AddSlots) == []
    assert keys_of(world) == 300


def test_slots_come_only_when_the_replicas_of_the_new_shard_are_in_sync():
    world = running({"replicasPerShard": 2})
    world.edit(shards=4)
    for _ in range(40):
        lagging = [host for host in world.shard(3) if host.server and host.server.master_id]
        for host in lagging[:1]:
            host.server.synced = False
        wanted = world.reconcile()
        assert kinds(wanted, MigrateSlots) == []
        world.step()
        for host in lagging[:1]:
            host.server.synced = False
    assert slots_of(world)[3] == 0
    world.converge()
    assert is_balanced(world, 4)


def test_the_status_says_how_far_it_is():
    world = running()
    world.move_steps = 4
    world.edit(shards=4, update={"movesAtOnce": 1})
    until(world, lambda: "(1 of 3 migrations done)" in world.status["message"])
    assert "Migrating " in world.status["message"]
    assert (world.condition("Ready"), world.condition("Reconciling")) == ("True", "True")
    first, second, third = world.status["moves"]
    assert (first["from"], first["to"], first["state"], first["count"] > 1300) == (0, 3, "Moved", True)
    assert (second["state"], third["state"]) == ("Moving", "Waiting")
    assert first["keys"] > 0


@pytest.mark.parametrize("limit", [1, 2, 3])
def test_no_more_moves_run_at_once_than_allowed(limit):
    world = running()
    world.move_steps = 5
    world.edit(shards=4, update={"movesAtOnce": limit})
    most = 0
    for _ in range(80):
        world.reconcile()
        active = sum(one.is_active for server in world.plane.running() for one in server.exports)
        most = max(most, active)
        world.step()
    assert most == limit


def test_a_move_begins_only_once_it_stands_in_the_status_that_was_read():
    world = running()
    world.edit(shards=4)
    for _ in range(30):
        wanted = plan(world.spec, world.observe(), world.now_s)
        for move in kinds(wanted, MigrateSlots):
            rows = [(row["from"], row["to"]) for row in world.status["moves"]]
            assert move.shard in [source for source, _ in rows]
        world.reconcile()
        world.step()


# --- people change their mind -----------------------------------------------------------------------------


def test_a_new_shard_is_taken_back_before_it_got_slots():
    world = running()
    world.edit(shards=5)
    world.reconcile()
    world.step()
    scaled(world, 3)
    assert sorted({host.pod.shard for host in world.hosts.values()}) == [0, 1, 2]
    assert [one for one in world.log if isinstance(one, MigrateSlots)] == []


def test_moves_that_work_against_the_new_number_are_cancelled():
    world = running()
    world.move_steps = 10**6
    world.edit(shards=4)
    until(world, world.plane.is_moving)
    world.edit(shards=3)
    world.reconcile()
    assert {one.shard for one in world.log if isinstance(one, CancelMoves)} <= {0, 1, 2}
    assert [one for one in world.log if isinstance(one, CancelMoves)]
    world.move_steps = 2
    world.converge()
    assert is_balanced(world, 3)
    assert keys_of(world) == 300


def test_draining_is_cancelled_when_the_shard_shall_stay():
    world = running({"shards": 4})
    world.move_steps = 10**6
    world.edit(shards=3)
    until(world, world.plane.is_moving)
    world.edit(shards=4)
    world.reconcile()
    assert {one.shard for one in world.log if isinstance(one, CancelMoves)} == {3}
    world.move_steps = 2
    world.converge()
    assert is_balanced(world, 4)


def test_a_further_scale_out_cancels_no_migration():
    world = running()
    world.move_steps = 6
    world.edit(shards=5)
    until(world, world.plane.is_moving)
    world.edit(shards=6)
    world.converge(120)
    assert [one for one in world.log if isinstance(one, CancelMoves)] == []
    assert is_balanced(world, 6)


def test_rapid_changes_as_an_autoscaler_makes_them_converge():
    world = running()
    for shards in (5, 4, 6, 2, 3, 4):
        world.edit(shards=shards)
        for _ in range(5):
            world.reconcile()
            world.step()
    world.converge(150)
    assert is_balanced(world, 4)
    assert keys_of(world) == 300
    assert world.status["selector"] == "redoubt.dev/cluster=demo,redoubt.dev/role=master"


# --- faults in the middle ---------------------------------------------------------------------------------


def test_lesson_30_a_failed_move_leaves_the_source_the_owner_and_is_tried_again():
    world = running()
    world.moves_fail = True
    world.edit(shards=4)
    until(world, lambda: "MoveFails" in blockers(world), rounds=120)
    assert "failed 3 times: failed: the connection to the target ended" in blockers(world)["MoveFails"]
    assert slots_of(world)[:3] == [5461, 5461, 5462]
    assert world.condition("Ready") == "True"
    world.moves_fail = False
    world.converge(150)
    assert is_balanced(world, 4)
    assert blockers(world) == {}


def test_a_failed_move_is_tried_ever_more_slowly():
    world = running()
    world.moves_fail = True
    world.edit(shards=4, update={"movesAtOnce": 1})
    for _ in range(80):
        world.reconcile()
        world.step()
    begun = [one for one in world.log if isinstance(one, MigrateSlots) and one.shard == 0]
    assert 3 <= len(begun) <= 8


@pytest.mark.parametrize("victim", ["source", "target", "both"])
@pytest.mark.parametrize("replicas", [0, 1])
def test_lesson_07_a_master_killed_during_its_move_leaves_no_slot_behind(victim, replicas):
    world = running({"replicasPerShard": replicas, **VOLUME})
    world.move_steps = 3
    world.edit(shards=4)
    until(world, world.plane.is_moving)
    for shard in {"source": [0], "target": [3], "both": [0, 3]}[victim]:
        leader = next(one for one in world.shard(shard) if one.server and one.server.leads)
        world.kill(leader.pod.name)
    world.converge(150)
    assert is_balanced(world, 4)
    assert keys_of(world) == 300


def test_manually_migrated_slots_are_not_moved_back():
    world = running()
    world.move_steps = 10**6
    world.edit(shards=4, update={"movesAtOnce": 1})
    until(world, world.plane.is_moving)
    waiting = next(row for row in world.status["moves"] if row["state"] == "Waiting")
    source, other = world.master(waiting["from"]).server, world.master(0).server
    moved = source.slots & -source.slots
    before = [row["count"] for row in world.status["moves"] if row["from"] == waiting["from"]]
    world.plane.switch(source, other, source.slots & ~(moved - 1) & ~((source.slots >> 100) << 100) or moved)
    world.reconcile()
    after = [row["count"] for row in world.status["moves"] if row["from"] == waiting["from"]]
    assert sum(after) <= sum(before)


# --- slots left open ---------------------------------------------------------------------------------------


def leave_open(world: World, slot: int = 7) -> None:
    """A reshard by hand dies: one of the slot's keys has gone ahead to shard 1."""
    source, sink = world.master(0).server, world.master(1).server
    source.open_slots[slot] = f"->-{sink.node_id}"
    sink.open_slots[slot] = f"-<-{source.node_id}"
    sink.table[slot] = 1


def test_lesson_07_a_slot_left_open_is_closed_with_its_keys():
    world = running()
    leave_open(world)
    before = keys_of(world)
    world.reconcile()
    assert [(row["pod"], row["slot"]) for row in world.status["openSlots"]] == [
        ("demo-0-0", 7),
        ("demo-1-0", 7),
    ]
    world.now_s += 61
    wanted = world.reconcile()
    [finished] = kinds(wanted, FinishSlot)
    assert (finished.source.pod, finished.target.pod, kinds(wanted, CloseSlot)) == (
        "demo-0-0",
        "demo-1-0",
        [],
    )
    assert "SlotsOpen" in blockers(world)
    world.converge()
    assert "openSlots" not in world.status
    assert (world.master(1).server.table[7], keys_of(world)) == (1, before)


def test_keys_that_no_client_can_reach_return_to_the_owner_of_their_slot():
    world = running()
    leave_open(world)
    world.master(0).server.open_slots.clear()  # as after a failover of the source
    before = keys_of(world)
    world.reconcile()
    world.now_s += 61
    [closed] = kinds(world.reconcile(), CloseSlot)
    assert closed.owner is not None and (closed.target.pod, closed.owner.pod) == ("demo-1-0", "demo-0-0")
    world.converge()
    assert "openSlots" not in world.status
    assert (world.master(0).server.table[7], keys_of(world)) == (1, before)


def test_a_manual_resharding_is_not_interrupted():
    world = running()
    for slot in range(5):
        leave_open(world, slot)
        world.reconcile()
        world.now_s += 30
        wanted = world.reconcile()
        assert kinds(wanted, CloseSlot) == kinds(wanted, FinishSlot) == []
        for host in (world.master(0), world.master(1)):
            host.server.open_slots.clear()
        world.reconcile()


# --- together with other work -----------------------------------------------------------------------------


def test_a_simultaneous_rolling_update_and_scale_out_both_finish():
    world = running()
    world.edit(shards=4, image="redoubt-server:next")
    world.converge(200)
    assert is_balanced(world, 4)
    assert {host.pod.revision for host in world.hosts.values()} == {revision(world.spec)}
    assert keys_of(world) == 300


def test_lesson_12_a_bad_shard_elsewhere_does_not_keep_slots_from_moving():
    world = running({"replicasPerShard": 1})
    world.edit(shards=4)
    until(world, lambda: "moves" in world.status)
    world.kill("demo-2-1", down_for=40)
    until(world, lambda: slots_of(world)[3] > 2000, rounds=20)


def test_an_idle_master_that_dies_gets_its_role_back():
    world = running()
    world.edit(shards=4)
    until(world, lambda: world.status["shards"][-1]["state"] == "Joining" and world.shard(3) != [])
    until(world, lambda: any(one.server and one.server.leads for one in world.shard(3)))
    idle = next(one for one in world.shard(3) if one.server and one.server.leads)
    world.kill(idle.pod.name)
    world.converge(120)
    assert is_balanced(world, 4)
    assert [one for one in world.log if isinstance(one, AssignMaster) and one.shard == 3]
    assert [one for one in world.log if isinstance(one, CreatePod)]


# --- rebalance by annotation ------------------------------------------------------------------------------


def test_a_rebalance_is_made_once_for_each_request():
    world = running({"shards": 2})
    source, sink = world.master(0).server, world.master(1).server
    world.plane.switch(source, sink, source.slots & (1 << 4000) - 1)
    world.converge()
    assert slots_of(world) == [4192, 12192]
    world.annotate(rebalance="monday")
    world.converge()
    assert is_balanced(world, 2)
    last = world.status["lastRebalance"]
    assert (last["request"], last["result"]) == ("monday", "Done")
    told = [one.reason for one in world.events if "ebalance" in one.reason]
    assert told == ["RebalanceAccepted", "RebalanceDone"]
    before = len(world.log)
    world.converge()
    assert kinds_in(world.log[before:], MigrateSlots) == []
    world.annotate(rebalance="tuesday")
    world.converge()
    assert world.status["lastRebalance"]["message"] == "The slots are already balanced."


def kinds_in(log, *wanted):
    return [one for one in log if isinstance(one, wanted)]


def test_a_move_waits_until_the_new_shard_has_its_replicas() -> None:
    world = running({"shards": 2})
    world.edit(shards=3)
    while "moves" not in world.status:
        world.reconcile()
        world.step()
    world.hosts["demo-2-1"].is_silent = True
    for _ in range(20):
        world.reconcile()
        world.step()
    assert [one for one in world.log if isinstance(one, MigrateSlots)] == []
    assert {row["state"] for row in world.status["moves"]} == {"Waiting"}
    world.hosts["demo-2-1"].is_silent = False
    world.converge(rounds=200)
    assert is_balanced(world, 3)
