"""A cluster that hibernates stops whole, keeps its data, and comes back with all of them."""

from __future__ import annotations

from datetime import datetime
from typing import Any

import pytest

from redoubt_operator.model.actions import DeletePod
from redoubt_operator.plan.planner import IDLE_S, plan
from redoubt_operator.plan.rollout.hibernation import LAST_SNAPSHOT_S
from redoubt_operator.plan.status.shard_table import shards_served
from redoubt_operator.resource.spec import InvalidSpec, read_spec
from tests.redoubt_operator.views import blockers, kinds, message
from tests.redoubt_operator.world import World, running

VOLUMES = {"storage": {"size": "1Gi"}}


def hibernate(world: World, rounds: int = 10) -> None:
    world.edit(hibernate=True)
    for _ in range(rounds):
        world.reconcile()
        world.step()


def keys(world: World) -> list[int]:
    return [world.master(shard).server.keys for shard in range(len(world.status["shards"]))]


@pytest.mark.parametrize("spec", [{}, {"replicasPerShard": 0}, {"topology": "Replicated"}])
def test_all_pods_stop_and_come_back_with_all_keys(spec: dict[str, Any]) -> None:
    world = running({**spec, **VOLUMES})
    before, volumes = keys(world), len(world.volumes)
    hibernate(world)
    assert (world.hosts, len(world.volumes)) == ({}, volumes)
    assert (world.status["phase"], world.condition("Hibernated")) == ("Hibernated", "True")
    assert (
        message(world, "Ready")
        == f"All Pods are stopped until spec.hibernate is false. The data is kept on {volumes} volumes."
    )
    world.edit(hibernate=False)
    world.reconcile()
    assert (world.status["phase"], world.condition("Hibernated")) == ("Waking", "False")
    world.converge()
    assert (keys(world), world.status["phase"]) == (before, "Running")
    assert world.condition("DataLost") == "False"
    told = [one.reason for one in world.events if one.reason in ("Hibernated", "Waking", "NotReady")]
    assert told == ["Hibernated", "Waking"]


def test_each_master_stops_last_and_has_time_for_its_snapshot() -> None:
    world = running({"shards": 1, "replicasPerShard": 2, **VOLUMES})
    world.edit(hibernate=True)
    first = kinds(world.reconcile(), DeletePod)
    assert [one.pod for one in first] == ["demo-0-1", "demo-0-2"]
    assert {one.grace_period_s for one in first} == {LAST_SNAPSHOT_S}
    assert kinds(world.reconcile(), DeletePod) == [], "they are still there"
    assert (world.status["phase"], world.condition("Reconciling")) == ("Hibernating", "True")
    world.write(7)
    world.step()
    assert [one.pod for one in kinds(world.reconcile(), DeletePod)] == ["demo-0-0"]
    world.step()
    world.edit(hibernate=False)
    world.converge()
    assert keys(world) == [107], "what was written last"


def test_a_cluster_that_hibernates_is_left_alone_and_misses_no_master() -> None:
    world = running(VOLUMES)
    hibernate(world)
    wanted = plan(world.spec, world.observe(), world.now_s)
    assert (wanted.actions, wanted.status, wanted.requeue_after_s) == ((), None, IDLE_S)
    assert shards_served(world.status) == {}
    assert [row["slots"] for row in world.status["shards"]] == ["0-5460", "5461-10921", "10922-16383"]


@pytest.mark.parametrize(
    ("spec", "lack"),
    [
        ({}, "spec.storage is not set"),
        ({**VOLUMES, "persistence": {"mode": "none"}}, "spec.persistence.mode is none"),
        (
            {**VOLUMES, "config": {"save": ""}},
            "spec.config.save is empty, which disables the snapshot at shutdown",
        ),
    ],
)
def test_hibernation_is_blocked_if_it_would_lose_data(spec: dict[str, Any], lack: str) -> None:
    world = running(spec)
    before = set(world.hosts)
    hibernate(world)
    assert set(world.hosts) == before
    [blocker] = world.status["blockers"]
    told = (
        f"Hibernation is requested by spec.hibernate, but {lack}. "
        "Hibernating could lose the data, so the cluster keeps running."
    )
    assert (blocker["reason"], blocker["evidence"]) == ("CannotHibernate", told)
    assert (world.condition("Ready"), world.condition("Stalled")) == ("True", "True")
    world.kill("demo-0-0")
    world.converge()


@pytest.mark.parametrize("save", [" ", '""'])
def test_other_spellings_of_no_save_points_also_block_hibernation(save: str) -> None:
    world = running({**VOLUMES, "config": {"save": ""}})
    before = set(world.hosts)
    world.edit(config={"save": save})
    hibernate(world)
    assert set(world.hosts) == before and "CannotHibernate" in blockers(world)


def test_a_rejected_save_directive_keeps_the_cluster_ready_until_it_is_corrected() -> None:
    world = running(VOLUMES)
    before = set(world.hosts)
    world.refused_directives["save"] = "ERR Invalid save parameters"
    world.edit(config={"save": "900"})
    hibernate(world)
    assert (set(world.hosts), world.condition("Ready")) == (before, "True")
    assert "reject spec.config.save" in blockers(world)["CannotHibernate"]
    del world.refused_directives["save"]
    world.edit(config={"save": "900 1"})
    hibernate(world)
    assert world.status["phase"] == "Hibernated"


def test_a_log_alone_is_persistence_enough() -> None:
    world = running({**VOLUMES, "persistence": {"mode": "aof"}, "config": {"save": ""}})
    hibernate(world)
    assert world.status["phase"] == "Hibernated"


def test_a_master_that_cannot_write_runs_until_it_can() -> None:
    world = running({"shards": 1, **VOLUMES})
    world.master(0).server.write_error = "No space left on device"
    hibernate(world)
    assert list(world.hosts) == ["demo-0-0"]
    assert blockers(world) == {
        "HibernationWaits": "Pod demo-0-0 cannot save its data: No space left on device"
    }
    world.master(0).server.write_error = ""
    hibernate(world)
    assert world.hosts == {}


def test_no_member_stops_while_the_final_snapshot_may_not_fit() -> None:
    world = running({"shards": 1, **VOLUMES})
    server, before = world.master(0).server, set(world.hosts)
    ample, server.disk_free_bytes = server.disk_free_bytes, 0
    hibernate(world)
    assert (set(world.hosts), world.condition("Stalled")) == (before, "True")
    assert "Pod demo-0-0 may not fit" in blockers(world)["CannotHibernate"]
    server.disk_free_bytes = ample
    hibernate(world)
    assert world.hosts == {}


def test_a_crash_of_the_master_does_not_start_a_hibernation_that_lacks_room() -> None:
    world = running({"shards": 1, **VOLUMES}, elects=False)
    for host in world.hosts.values():
        host.server.disk_free_bytes = 0
    hibernate(world)
    world.kill("demo-0-0")
    for _ in range(3):
        assert kinds(world.reconcile(), DeletePod) == []
        world.step()
    assert world.master(0).pod.name == "demo-0-1"


def test_persistence_that_was_just_turned_on_is_waited_for() -> None:
    world = running({"shards": 1, "replicasPerShard": 0, **VOLUMES, "persistence": {"mode": "none"}})
    world.edit(persistence={"mode": "rdb"}, hibernate=True)
    assert kinds(world.reconcile(), DeletePod) == [], "the server has no save points yet"
    world.step()
    assert len(kinds(world.reconcile(), DeletePod)) == 1


def test_a_move_of_slots_that_has_begun_ends_first() -> None:
    world = running({"shards": 1, **VOLUMES})
    world.move_steps = 6
    world.edit(shards=2)
    while not any(host.server and host.server.exports for host in world.hosts.values()):
        world.reconcile()
        world.step()
    world.edit(hibernate=True)
    assert kinds(world.reconcile(), DeletePod) == []
    hibernate(world, 20)
    assert world.hosts == {}
    world.edit(hibernate=False)
    world.converge(rounds=200)
    assert sum(keys(world)) == 100


def at(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()


def test_a_cluster_hibernates_and_wakes_on_schedule() -> None:
    world = running(VOLUMES)
    before = keys(world)
    world.now_s = at("2026-03-27T19:59:30+01:00")  # a Friday
    world.edit(
        hibernationSchedule={"sleep": "0 20 * * 1-5", "wake": "0 7 * * 1-5", "timeZone": "Europe/Berlin"}
    )
    assert (world.reconcile().requeue_after_s, world.condition("Ready")) == (30, "True")
    world.now_s = at("2026-03-27T20:00:00+01:00")
    for _ in range(10):
        world.reconcile()
        world.step()
    assert world.hosts == {} and world.condition("Hibernated") == "True"
    # The clocks go forward in between.
    assert "until 2026-03-30T05:00:00Z (spec.hibernationSchedule)" in message(world, "Ready")
    world.now_s = at("2026-03-30T07:00:00+02:00")
    world.converge()
    assert (keys(world), world.condition("Ready")) == (before, "True")


@pytest.mark.parametrize(
    ("times", "fault"),
    [
        (
            {"sleep": "often", "wake": "0 7 * * *"},
            "'often' or '0 7 * * *' is not a cron expression that ever runs",
        ),
        ({"sleep": "0 20 * * *", "wake": "0 7 * * *", "timeZone": "Mars"}, "unknown time zone 'Mars'"),
        ({"sleep": "0 20 * * *"}, "spec.hibernationSchedule.wake: is required"),
    ],
)
def test_an_invalid_hibernation_schedule_is_refused(times: dict[str, str], fault: str) -> None:
    found = read_spec({"hibernationSchedule": times})
    assert isinstance(found, InvalidSpec) and fault in found.messages[0]
