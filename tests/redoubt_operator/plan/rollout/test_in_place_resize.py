"""More memory for running members: without a restart where that can be had, else by a roll."""

from __future__ import annotations

from typing import Any

import pytest

from redoubt_operator.model.actions import AnnotatePod, CreatePod, DeletePod, ResizePod
from redoubt_operator.model.observation import ResizeState
from redoubt_operator.plan.planner import plan
from tests.redoubt_operator.views import kinds
from tests.redoubt_operator.world import World, running

TWO = {"shards": 2, "replicasPerShard": 1}


def sized(memory: str, /, **requests: str) -> dict[str, Any]:
    return {"limits": {"memory": memory}, **({"requests": requests} if requests else {})}


def uids(world: World) -> set[str]:
    return {host.pod.uid for host in world.hosts.values()}


def limits(world: World) -> set[int]:
    return {(host.pod.memory_limit_bytes or 0) >> 20 for host in world.hosts.values()}


def maxmemory(world: World) -> set[str]:
    return {host.server.config["maxmemory"] for host in world.hosts.values() if host.server}


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (sized("256Mi"), sized("512Mi")),
        (sized("256Mi", memory="256Mi", cpu="1"), sized("0.5Gi", memory="300Mi", cpu="1500m")),
        (sized("256Mi", memory="128Mi"), sized("512Mi", memory="256Mi")),
        (sized("512Mi"), {"limits": {"memory": "512Mi", "cpu": "2"}}),
    ],
)
def test_more_memory_restarts_no_pod(before: dict[str, Any], after: dict[str, Any]) -> None:
    world = running({**TWO, "resources": before})
    pods, was = uids(world), maxmemory(world)
    world.edit(resources=after)
    world.reconcile()
    assert (world.condition("Reconciling"), world.condition("Ready")) == ("True", "True")
    world.converge()
    assert uids(world) == pods
    assert limits(world) == {512}
    assert [one for one in world.log if isinstance(one, DeletePod)] == []
    assert len(maxmemory(world)) == 1
    assert (maxmemory(world) != was) is (before["limits"]["memory"] != "512Mi")
    fresh = World({**TWO, "resources": after})
    fresh.converge()
    assert {host.pod.revision for host in fresh.hosts.values()} == {
        host.pod.revision for host in world.hosts.values()
    }


def test_maxmemory_grows_only_after_the_container_is_resized() -> None:
    world = running({**TWO, "resources": sized("256Mi")})
    was = maxmemory(world)
    world.sizes.answer = ResizeState.DEFERRED
    world.edit(resources=sized("512Mi"))
    for _ in range(20):
        world.reconcile()
        world.step()
    assert (limits(world), maxmemory(world), len(world.hosts)) == ({256}, was, 4)


@pytest.mark.parametrize("why", ["no such subresource", ResizeState.INFEASIBLE, ResizeState.DEFERRED])
def test_a_refused_resize_falls_back_to_a_rolling_update(why: str) -> None:
    world = running({**TWO, "resources": sized("256Mi")})
    pods = uids(world)
    world.sizes.is_known = isinstance(why, ResizeState)
    world.sizes.answer = why if isinstance(why, ResizeState) else None
    world.edit(resources=sized("512Mi"))
    for _ in range(40):  # a full node may get room
        world.reconcile()
        world.step()
    world.converge(rounds=300)
    assert not uids(world) & pods
    assert (limits(world), len(maxmemory(world))) == ({512}, 1)


@pytest.mark.parametrize(
    "changes",
    [
        {"resources": sized("128Mi")},
        {"resources": sized("512Mi"), "image": "redoubt-server:2"},
        {"resources": {}},
    ],
)
def test_less_memory_or_anything_else_needs_new_pods(changes: dict[str, Any]) -> None:
    world = running({**TWO, "resources": sized("256Mi")})
    pods = uids(world)
    world.edit(**changes)
    world.converge(rounds=300)
    assert not uids(world) & pods
    assert [one for one in world.log if isinstance(one, ResizePod)] == []


def test_reverting_an_infeasible_resize_keeps_the_pods() -> None:
    world = running({**TWO, "resources": sized("256Mi")})
    pods = uids(world)
    world.sizes.answer = ResizeState.INFEASIBLE
    world.edit(resources=sized("512Gi"))
    world.reconcile()
    world.sizes.answer = None
    world.edit(resources=sized("256Mi"))
    world.converge(rounds=300)
    assert uids(world) == pods
    assert {host.pod.resources for host in world.hosts.values()} == {
        (("limits", "memory", "256Mi"), ("requests", "memory", "256Mi"))
    }


@pytest.mark.parametrize("is_known", [True, False])
def test_reverting_a_timed_out_resize_restores_the_old_size(is_known: bool) -> None:
    world = running({"shards": 1, "replicasPerShard": 0, "resources": sized("256Mi")})
    [before] = uids(world)
    world.sizes.answer = ResizeState.DEFERRED
    world.edit(resources=sized("512Mi"))
    while not world.hosts["demo-0-0"].pod.is_resize_refused:
        world.reconcile()
        world.step()
    world.sizes.answer, world.sizes.is_known = None, is_known
    world.edit(resources=sized("256Mi"))
    world.converge(rounds=300)
    assert (before in uids(world)) is is_known, "a pod that cannot have it back is replaced"
    [host] = world.hosts.values()
    assert {kind: size for kind, _, size in host.pod.resources} == {
        "limits": "256Mi",
        "requests": "256Mi",
    }


@pytest.mark.parametrize("prefix", [0, 1, 2])
def test_a_resize_converges_despite_operator_crashes(prefix: int) -> None:
    world = running({**TWO, "resources": sized("256Mi")})
    pods = uids(world)
    world.edit(resources=sized("512Mi"))
    for turn in range(40):
        world.reconcile(prefix if turn % 2 else None, loses_status=turn % 3 == 0)
        world.step()
        if turn == 3:
            world.edit(resources=sized("768Mi"))
    world.converge()
    assert (uids(world), limits(world)) == (pods, {768})
    assert plan(world.spec, world.observe(), world.now_s).actions == ()


def test_a_resize_annotates_the_pod_with_its_target_revision() -> None:
    world = running({"shards": 1, "replicasPerShard": 0, "resources": sized("256Mi")})
    world.edit(resources=sized("512Mi", cpu="1"))
    wanted = world.reconcile()
    [mark], [resize] = kinds(wanted, AnnotatePod), kinds(wanted, ResizePod)
    assert mark.annotations == {"redoubt.dev/resize": resize.revision}
    assert resize.resources == {
        "limits": {"memory": "512Mi"},
        "requests": {"memory": "512Mi", "cpu": "1"},
    }
    assert kinds(wanted, CreatePod) == []
