"""The size of a cluster by its load: it grows in time, shrinks after a calm, and does not flap."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from redoubt_operator.model.sample import Sample
from redoubt_operator.plan.scaling.autoscaling import autoscaled_fields
from redoubt_operator.resource.spec import InvalidSpec, read_spec
from tests.marks import SLOW_MODULE
from tests.redoubt_operator.views import blockers
from tests.redoubt_operator.world import SMALL, World, running

pytestmark = SLOW_MODULE

MIB = 2**20
MEMORY = {"memory": {"min": "256Mi", "max": "1Gi"}}
BOTH = {**MEMORY, "shards": {"min": 2, "max": 6}, "calmFor": "5m"}


def load(world: World, data_mib: float, commands: float = 0, evicted: float = 0) -> float:
    """Have the members report so much data and work, by their slots; return the fullest one's share."""
    highest = 0.0
    for host in world.hosts.values():
        master = world.master(host.pod.shard or 0)
        part = master.server.slots.bit_count() / 16384 if master and master.server else 0.0
        maximum = int(host.server.config["maxmemory"] or 0) if host.server else 0
        if host.server and maximum:
            used = int(data_mib * part * MIB)
            rates = {"commands_per_s": commands * part, "evicted_per_s": evicted}
            host.server.sample = Sample(world.now_s, used, maximum, **rates)
            highest = max(highest, used / maximum)
    return highest


def live(world: World, seconds: int, data_mib: Any, **rates: float) -> float:
    """Let time pass in steps of 20 seconds; return the highest share. data_mib: at a second, or always."""
    highest = 0.0
    for second in range(0, seconds, 20):
        amount = data_mib(second) if callable(data_mib) else data_mib
        highest = max(highest, load(world, amount, **rates))
        world.reconcile()
        world.step()
        world.now_s += 19
    return highest


def changes(world: World) -> list[str]:
    return [one.because for one in world.events if one.reason == "Autoscaled"]


def size(world: World) -> tuple[int, str]:
    row = world.status["autoscaling"]
    return row["shards"], row["memory"]


def test_a_cluster_that_fills_up_gets_more_memory_and_then_more_shards() -> None:
    world = running({"shards": 2, "autoscaling": BOTH})
    live(world, 60, 50)
    assert size(world) == (2, "256Mi") and changes(world) == []
    live(world, 120, 250)
    assert size(world) == (2, "384Mi")
    assert changes(world) == [
        "Scaling from 2 shards of 256Mi to 2 shards of 384Mi. Pod demo-0-0 uses 81% of maxmemory."
    ]
    [pod, *_] = world.hosts.values()
    assert int(pod.server.config["maxmemory"]) > 200 * MIB, "the servers may use it"
    live(world, 1500, 1500)
    assert size(world) == (3, "1Gi"), "the limit is at its bound, so there are more shards"
    live(world, 900, 1500)
    assert len([host for host in world.hosts.values() if host.server.is_serving]) == 3


def blocked_scale_in(autoscaling: dict[str, Any]) -> World:
    """Return two shards that are 60% full, and that the user has scaled to one."""
    limits = {"resources": {"limits": {"memory": "256Mi"}}}
    world = running({"shards": 2, **limits, "autoscaling": {**autoscaling, "calmFor": "1m"}})
    world.key_bytes = 170 * MIB // 200
    world.edit(shards=1)
    live(world, 300, 170)
    assert "NoHeadroom" in blockers(world) and changes(world) == []
    return world


def test_a_blocked_scale_in_gets_memory_for_new_data_and_proceeds_when_the_data_fits() -> None:
    world = blocked_scale_in({**MEMORY, "shards": {"min": 1, "max": 6}})
    world.key_bytes = 250 * MIB // 200
    live(world, 300, 250)
    assert size(world) == (1, "384Mi") and "NoHeadroom" in blockers(world)
    world.key_bytes = 150 * MIB // 200
    live(world, 600, 150)
    assert size(world)[0] == 1 and world.shard(1) == []


@pytest.mark.parametrize("has_memory_bounds", [True, False])
def test_the_field_that_the_hint_of_a_blocked_scale_in_names_releases_it(has_memory_bounds: bool) -> None:
    shards = {"shards": {"min": 1, "max": 6}}
    world = blocked_scale_in({**MEMORY, **shards} if has_memory_bounds else shards)
    (hint,) = [one["hint"] for one in world.status["blockers"]]
    if has_memory_bounds:
        assert "raise spec.autoscaling.memory.min " in hint
        world.edit(autoscaling={"memory": {"min": "512Mi", "max": "1Gi"}, **shards})
    else:
        assert "raise the memory limit in spec.resources " in hint
        world.edit(resources={"limits": {"memory": "512Mi"}})
    live(world, 900, 170)
    assert world.shard(1) == [] and blockers(world) == {}


def test_a_blocked_scale_in_grows_from_the_shards_that_exist() -> None:
    world = blocked_scale_in({"shards": {"min": 1, "max": 6}})
    live(world, 600, 250)
    assert size(world) == (3, "256Mi") and len(changes(world)) == 1 and blockers(world) == {}


@pytest.mark.parametrize(("shards_max", "shards", "is_blocked"), [(6, 2, False), (1, 1, True)])
def test_the_autoscaler_withdraws_its_own_scale_in_if_the_data_has_grown_and_the_bounds_allow(
    shards_max: int, shards: int, is_blocked: bool
) -> None:
    limits = {"resources": {"limits": {"memory": "256Mi"}}}
    world = running({"shards": 2, **limits, "autoscaling": {"shards": {"min": 1, "max": 6}, "calmFor": "1m"}})
    while not changes(world):
        load(world, 20)
        world.now_s += 20
        world.reconcile()
    world.key_bytes = 170 * MIB // 200
    world.edit(autoscaling={"shards": {"min": 1, "max": shards_max}, "calmFor": "1m"})
    live(world, 600, 170)
    assert (size(world)[0], "NoHeadroom" in blockers(world)) == (shards, is_blocked)
    assert ("scaleDownAfter" in world.status["autoscaling"]) is not is_blocked


@pytest.mark.parametrize(("data_mib", "memory"), [(2, "384Mi"), (460, "576Mi")])
def test_a_cluster_with_an_unreachable_replica_grows_but_does_not_shrink(data_mib: int, memory: str) -> None:
    limits = {"resources": {"limits": {"memory": "384Mi"}}}
    world = running({"shards": 2, **limits, "autoscaling": {**MEMORY, "calmFor": "1m"}})
    world.hosts["demo-0-1"].is_silent = True
    live(world, 200, data_mib)
    assert size(world) == (2, memory)


def test_an_hour_of_a_filling_writer_never_fills_a_member_and_does_not_flap() -> None:
    world = running({"shards": 2, "autoscaling": BOTH})
    highest = live(world, 3600, lambda second: min(1500.0, 100 + second / 2))
    assert highest < 1.0
    grown = changes(world)
    assert 3 <= len(grown) <= 6 and not any("at most" in one for one in grown), grown
    live(world, 3600, 1500)
    assert changes(world) == grown, "the same load asks for no other size"


def test_scale_down_waits_for_its_delay_and_keeps_headroom() -> None:
    world = running({"shards": 2, "autoscaling": BOTH})
    live(world, 1200, 1500)
    large = changes(world)
    highest = live(world, 240, 100)
    assert changes(world) == large, "it may only be a pause"
    highest = max(highest, live(world, 3600, 100))
    assert size(world) == (2, "256Mi")
    assert highest <= 0.7
    assert all("at most" in one for one in changes(world)[len(large) :])


def test_shards_alone_go_by_the_memory_of_the_spec() -> None:
    limits = {"resources": {"limits": {"memory": "512Mi"}}}
    world = running({"shards": 3, **limits, "autoscaling": {"shards": {"min": 1, "max": 6}, "calmFor": "1m"}})
    live(world, 1800, 300)
    [change] = changes(world)
    assert change.startswith("Scaling from 3 shards of 512Mi to 2 shards of 512Mi. Since ")
    assert change.endswith("the load has needed at most 48% of maxmemory.")
    assert world.status["autoscaling"]["shards"] == 2


def test_a_calm_whose_beginning_cannot_be_read_begins_now() -> None:
    world = running({"shards": 3, "autoscaling": BOTH})
    live(world, 60, 10)
    row = {**world.status["autoscaling"], "calmSince": "a while ago"}
    world.status = {**world.status, "autoscaling": row}
    live(world, 60, 10)
    assert changes(world) == []


def test_too_many_commands_or_evictions_ask_for_more_too() -> None:
    busy = running({"shards": 2, "autoscaling": {**BOTH, "commandsPerSecond": 50_000}})
    live(busy, 120, 50, commands=120_000)
    assert size(busy) == (3, "256Mi")
    assert changes(busy)[0].endswith("processes 60000 commands per second.")
    cache = {"memory": {"evictionPolicy": "allkeys-lru"}, "shards": 2}
    full = running({**cache, "autoscaling": MEMORY})
    live(full, 120, 270, evicted=100)
    assert changes(full) == [], "a cache is meant to be full"
    evicting = running({**cache, "autoscaling": {**MEMORY, "evictionsPerSecond": 50}})
    live(evicting, 60, 270, evicted=100)
    assert size(evicting) == (2, "384Mi")
    live(evicting, 200, 270, evicted=70)
    assert size(evicting) == (2, "576Mi"), "the first step helped, but not enough"
    live(evicting, 600, 270, evicted=70)
    assert size(evicting) == (2, "576Mi")
    assert "did not lower the eviction rate" in evicting.status["autoscaling"]["warning"]
    live(evicting, 60, 270, evicted=200)
    assert size(evicting) == (2, "896Mi"), "this is another workload"


def test_a_manual_shard_count_applies_within_the_bounds() -> None:
    world = running({"shards": 2, "autoscaling": BOTH})
    live(world, 1500, 1500)
    assert size(world)[0] == 3
    world.edit(shards=4)
    live(world, 300, 1500)
    assert size(world)[0] == 4
    world.edit(shards=9)
    live(world, 300, 1500)
    assert size(world) == (6, "1Gi")
    live(world, 1200, 1500)
    assert size(world) == (4, "896Mi")  # Autoscaling continues after the scale-down delay.


def test_a_new_shard_count_keeps_the_autoscaled_memory() -> None:
    world = running({"shards": 2, "autoscaling": MEMORY})
    live(world, 200, 280)
    assert size(world) == (2, "384Mi")
    world.edit(shards=3)
    world.reconcile()
    assert size(world) == (3, "384Mi")


@pytest.mark.parametrize(
    ("bounds", "grown"), [(MEMORY, (2, "384Mi")), ({"shards": {"min": 2, "max": 6}}, (3, "256Mi"))]
)
def test_a_scrape_from_during_a_change_causes_no_second_change(
    bounds: dict[str, Any], grown: tuple[int, str]
) -> None:
    world = running({"shards": 2, "autoscaling": bounds})
    world.now_s += 20
    load(world, 280)
    world.reconcile()
    stale = replace(world.master(0).server.sample, taken_at_s=world.now_s + 0.5)
    for _ in range(40):
        world.step()
        load(world, 280)
        world.master(0).server.sample = stale
        world.reconcile()
    assert (size(world), world.condition("Reconciling")) == (grown, "False")


def test_a_restored_copy_gets_the_autoscaled_size() -> None:
    spec = {"shards": 2, "resources": {"requests": {"memory": "128Mi"}, "limits": {"memory": "256Mi"}}}
    status = {"autoscaling": {"askedFor": "2 shards of 256Mi", "shards": 5, "memory": "1Gi"}}
    assert autoscaled_fields({"spec": spec, "status": status}) == {}
    assert autoscaled_fields({"spec": spec | {"autoscaling": BOTH}, "status": status}) == {
        "shards": 5,
        "resources": {"requests": {"memory": str(512 * MIB)}, "limits": {"memory": "1Gi"}},
    }


def test_a_recommendation_changes_nothing() -> None:
    world = running({"shards": 2, "autoscaling": {**BOTH, "mode": "Recommend"}})
    before = {host.pod.uid for host in world.hosts.values()}
    live(world, 60, 250)
    assert world.status["autoscaling"]["message"] == (
        "Recommended size: 2 shards of 384Mi instead of 2 shards of 256Mi. "
        "Pod demo-0-0 uses 81% of maxmemory."
    )
    assert {host.pod.uid for host in world.hosts.values()} == before
    live(world, 60, 120)
    assert "message" not in world.status["autoscaling"]


@pytest.mark.parametrize(
    ("scaling", "more", "fault"),
    [
        ({}, {}, "spec.autoscaling: expected bounds for memory, shards or both, found neither"),
        ({"shards": {"min": 3, "max": 2}}, {}, "spec.autoscaling.shards: min 3 is greater than max 2"),
        (
            {"memory": {"min": "2Gi", "max": "1Gi"}},
            SMALL,
            "spec.autoscaling.memory: min 2Gi is greater than max 1Gi",
        ),
        (MEMORY, {}, "spec.autoscaling.memory: requires resources.limits.memory as the initial limit"),
        (
            MEMORY,
            {**SMALL, "podTemplate": SMALL},
            (
                "spec.autoscaling.memory: remove podTemplate.resources.limits.memory, "
                "which overrides autoscaling"
            ),
        ),
        (
            {"shards": {"min": 1, "max": 2}},
            {"topology": "Replicated"},
            "spec.autoscaling.shards: not allowed in the Replicated topology, which has one shard",
        ),
    ],
)
def test_bounds_that_cannot_work_are_refused(
    scaling: dict[str, Any], more: dict[str, Any], fault: str
) -> None:
    assert read_spec({"autoscaling": scaling, **more}) == InvalidSpec((fault,))


def test_only_scaling_down_waits_for_the_maintenance_window() -> None:
    window = {"schedule": "0 2 * * SUN"}
    world = running({"shards": 2, "autoscaling": BOTH, "maintenanceWindow": window})
    world.edit(image="redoubt-server:next")
    live(world, 600, 250)
    live(world, 600, 10)
    assert {host.pod.memory_limit_bytes for host in world.hosts.values()} == {384 * MIB}
    world.annotate(**{"maintenance-until": "2100-01-01T00:00:00Z"})
    live(world, 60, 10)
    assert size(world) == (2, "256Mi")


@pytest.mark.parametrize(("is_complete", "memory"), [(False, "384Mi"), (True, "256Mi")])
def test_a_cluster_shrinks_only_after_its_restore_has_finished(is_complete: bool, memory: str) -> None:
    limits = {"resources": {"limits": {"memory": "384Mi"}}}
    bootstrap = {"replicaOf": {"addresses": ["old:6379"]}}
    world = World({"shards": 2, **limits, "bootstrap": bootstrap, "autoscaling": {**MEMORY, "calmFor": "1m"}})
    live(world, 200, 2)
    if is_complete:
        world.status["restore"] = {**world.status["restore"], "phase": "Complete"}
    live(world, 400, 2)
    assert size(world) == (2, memory)
