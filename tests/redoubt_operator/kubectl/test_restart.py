"""`kubectl redoubt restart` against a small API server, behind which the real planner works."""

from __future__ import annotations

import pytest

from redoubt_operator.kubectl.operations import Outcome
from redoubt_operator.kubectl.restart import restart
from tests.redoubt_operator.event_loops import LOOP_CLOCK, run
from tests.redoubt_operator.fake_api import FakeApi, serve
from tests.redoubt_operator.world import World, running

PATH = "/apis/redoubt.dev/v1alpha1/namespaces/default/redoubtclusters/demo"


@pytest.fixture(autouse=True)
def limit_on_the_loop_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("redoubt_operator.kubectl.restart.time", LOOP_CLOCK)


def restarted(world: World, timeout_s: float | None = 100) -> tuple[Outcome, int]:
    """Run the command while the world takes a step for each request. Also count the Pods that remain."""
    api, before = FakeApi(), {one.pod.uid for one in world.hosts.values()}
    api.put(PATH, {"metadata": {"annotations": dict(world.meta.annotations)}, "spec": dict(world.raw)})

    async def advance() -> None:
        stored = api.objects[PATH]
        world.reconcile()
        world.step()
        if stored["spec"] != world.raw:
            world.edit(**stored["spec"])
        stored["status"], stored["metadata"]["generation"] = world.status, world.meta.generation

    async def scenario() -> Outcome:
        async with serve(api) as kube:
            api.gate = advance
            return await restart(kube, "default", "demo", timeout_s, lambda line: None)

    return run(scenario()), len(before & {one.pod.uid for one in world.hosts.values()})


@pytest.mark.parametrize("surge", [False, True])
def test_the_command_returns_when_every_pod_is_new(surge: bool) -> None:
    world = running({"shards": 1, "update": {"surge": surge}})
    assert restarted(world) == (Outcome("Restarted all Pods of demo.", True), 0)
    assert len(world.hosts) == 2


def test_without_waiting_the_command_only_submits_the_request() -> None:
    assert restarted(running({"shards": 1}), None) == (Outcome("Requested a restart of demo.", True), 2)


def test_a_timeout_is_a_failure() -> None:
    outcome, _ = restarted(running({"shards": 1}), 2)
    assert not outcome.is_success and "unfinished after 2 s" in outcome.text


def test_a_halted_update_is_a_failure_with_its_cause() -> None:
    world = running({"shards": 1})
    world.api_refuses["Pod"] = "violates PodSecurity"
    outcome, _ = restarted(world)
    assert not outcome.is_success and "has halted" in outcome.text and "PodSecurity" in outcome.text


def test_a_paused_cluster_is_not_changed() -> None:
    world = running({"shards": 1})
    world.annotate(paused="true")
    outcome, _ = restarted(world)
    assert not outcome.is_success and outcome.text.startswith("cannot restart demo: reconciliation is paused")


def test_an_invalid_spec_is_refused_in_a_degraded_cluster_too() -> None:
    api = FakeApi()
    api.put(PATH, {"spec": {}, "status": {"phase": "Degraded", "blockers": [{"reason": "InvalidSpec"}]}})

    async def scenario() -> Outcome:
        async with serve(api) as kube:
            return await restart(kube, "default", "demo", None, lambda line: None)

    assert run(scenario()).text.startswith("cannot restart demo: the spec is invalid")
    assert api.writes == []
