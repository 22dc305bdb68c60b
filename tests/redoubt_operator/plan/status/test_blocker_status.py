"""An outage leads the status, and a healthy start shows no blocker."""

from dataclasses import replace

import pytest

from redoubt_operator.model.observation import Container, ContainerState
from tests.redoubt_operator.world import World, running

UNBOUND = "0/3 nodes are available: pod has unbound immediate PersistentVolumeClaims."


def reasons(world: World) -> list[str]:
    world.reconcile()
    return [one["reason"] for one in world.status["blockers"]]


def hold_start(world: World, reason: str, age_s: float, unschedulable: str = "") -> str:
    host = world.hosts["demo-0-1"]
    host.server, host.down_for = None, 10**6
    waiting = Container(ContainerState.WAITING, reason)
    host.pod = replace(
        host.pod, container=waiting, created_at_s=world.now_s - age_s, unschedulable=unschedulable
    )
    return host.pod.uid


def test_an_outage_precedes_the_stalling_blocker_of_a_replica():
    world = running({"shards": 2}, elects=False)
    hold_start(world, "ImagePullBackOff", 100)
    world.reconcile()
    assert world.status["message"].startswith("PodCannotStart")
    world.hosts["demo-1-0"].is_silent = True
    world.reconcile()
    assert world.status["message"].startswith(
        "8192 of 16384 slots are served. There is no master for shard 1."
    )
    world.now_s += 6
    assert reasons(world) == ["MasterSilent", "PodCannotStart", "NotAnswering"]
    assert world.status["message"].startswith("MasterSilent")


@pytest.mark.parametrize("unschedulable", ["", UNBOUND])
def test_a_slow_volume_is_reported_only_after_the_grace_period(unschedulable):
    world = running()
    uid = hold_start(world, "ContainerCreating", 0, unschedulable)
    world.warnings = {uid: "Multi-Attach error for volume"}
    world.reconcile()
    world.now_s += 59
    assert (reasons(world), world.condition("Stalled")) == ([], "False")
    world.now_s += 1
    assert reasons(world) == ["PodCannotStart"]


@pytest.mark.parametrize(("age_s", "expected"), [(29, ([], "Starting")), (30, (["NotAnswering"], "Silent"))])
def test_a_server_that_has_not_opened_its_port_is_starting(age_s, expected):
    world = running()
    host = world.hosts["demo-0-1"]
    host.server = None
    container = replace(host.pod.container, started_at_s=world.now_s - age_s)
    host.pod = replace(host.pod, container=container)
    assert (reasons(world), world.status["shards"][0]["members"][1]["state"]) == expected
