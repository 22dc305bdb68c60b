"""A cache reports its hit ratio at other sizes, and takes the smallest size that reaches its target."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from random import Random
from typing import Any

import pytest

from redoubt.reports import metrics
from redoubt_operator.kubectl.overview.status_entries import status_entries
from redoubt_operator.model.hit_ratio_estimate import FACTORS, HitRatioEstimate
from redoubt_operator.model.sample import Sample
from redoubt_operator.observe.samples import SERIES, History, read_series
from redoubt_operator.plan.status.cache_status import NO_ESTIMATE
from redoubt_operator.resource.spec import InvalidSpec, read_spec
from tests.marks import SLOW_MODULE
from tests.redoubt.maintenance.test_cache_estimate import cache_with_estimate
from tests.redoubt_operator.plan.scaling.test_autoscaling import MIB, changes, size
from tests.redoubt_operator.world import SMALL, World, running

pytestmark = SLOW_MODULE

LRU = {"shards": 1, "memory": {"evictionPolicy": "allkeys-lru", "percentOfLimit": 50}}
BOUNDS = {"memory": {"min": "128Mi", "max": "1Gi"}, "scaleDownDelay": "2m"}
TARGET = {**BOUNDS, "targetHitRatioPercent": 80}
Workload = Callable[[float], float]  # The hit ratio with this many MiB of maxmemory in all shards.


def uniform(working_set_mib: float) -> Workload:
    return lambda mib: min(mib / working_set_mib, 1.0)


def live(
    world: World, seconds: int, workload: Workload, noise: float = 0, is_settled: bool = True
) -> list[Any]:
    """Let full members report a workload. Return the distinct consecutive statuses."""
    random, statuses = Random(1), [world.status]
    for _ in range(0, seconds, 20):
        for host in world.hosts.values():
            if host.server and (limit := int(host.server.config["maxmemory"] or 0)):
                total_mib, error = limit * world.status["currentShards"] / MIB, random.uniform(-noise, noise)
                ratios = tuple(workload(total_mib * factor) + error for factor in FACTORS)
                estimate = HitRatioEstimate(ratios, 1000.0, is_settled)
                host.server.sample = Sample(world.now_s, limit, limit, evicted_per_s=99, estimate=estimate)
        world.reconcile()
        world.step()
        world.now_s += 19
        if world.status != statuses[-1]:
            statuses.append(world.status)
    return statuses


def test_the_operator_reads_the_estimate_of_a_server() -> None:
    text, history = "".join(metrics.render(cache_with_estimate()[0].node.state, set(SERIES))), History()
    history.add(0.0, read_series(text))
    assert history.sample().estimate.ratios == (0.0,) * len(FACTORS)
    history.add(1.0, read_series(text.replace('"4"} 0', '"4"} NaN ')))
    assert history.sample().estimate is None


def test_the_status_and_the_plugin_show_the_hit_ratio_curve() -> None:
    world = running(LRU)
    assert world.status["cache"] == {"message": NO_ESTIMATE}
    live(world, 20, uniform(320))
    [shown] = status_entries(world.status, world.now_s)
    assert shown.summary == "The hit ratio is 40%. It would be 80% with 512Mi, and 20% with 128Mi."
    assert world.status["cache"]["curve"][-1] == {"memory": "1Gi", "hitRatioPercent": 100}
    assert "cache" not in running({"shards": 1}).status


def test_shards_count_by_their_reads_and_a_restarted_master_withdraws_the_estimate() -> None:
    world = running({**LRU, "shards": 2})
    live(world, 20, lambda _: 0.9)
    server = world.master(1).server
    for estimate, lookups, expected in (
        (HitRatioEstimate((0.5,) * len(FACTORS), 3000.0, True), 3000, 60),
        (None, 3000, None),
        (None, 1, 90),
    ):
        server.sample = replace(server.sample, estimate=estimate, lookups_per_s=lookups)
        world.reconcile()
        assert world.status["cache"].get("hitRatioPercent") == expected


def test_a_noisy_estimate_causes_almost_no_status_writes() -> None:
    world = running({**LRU, "autoscaling": {**TARGET, "mode": "Recommend"}})
    live(world, 100, uniform(300))
    assert len(live(world, 1800, uniform(300), noise=0.01)) <= 4
    assert world.status["autoscaling"]["message"].startswith("Recommended size: 1 shard of 512Mi instead of")
    assert changes(world) == []


def test_a_cache_grows_to_its_target_ignores_a_scan_and_shrinks_again() -> None:
    world = running({**LRU, "autoscaling": TARGET})
    live(world, 200, uniform(300), is_settled=False)
    assert changes(world) == []
    live(world, 400, uniform(300))
    [change] = changes(world)
    assert change == (
        "Scaling from 1 shard of 256Mi to 1 shard of 512Mi. The hit ratio is 43% and would be 85%. "
        "The target is 80%."
    )
    live(world, 600, lambda _: 0.3, noise=0.01)
    live(world, 80, uniform(100))
    assert len(changes(world)) == 1
    live(world, 900, uniform(100))
    assert size(world) == (1, "192Mi")
    assert {host.pod.memory_limit_bytes for host in world.hosts.values()} == {192 * MIB}


@pytest.mark.parametrize(
    "workload", [uniform(161), uniform(320), lambda mib: 0.99 * (mib > 310), lambda mib: 1 - 3 / mib**0.5]
)
def test_a_steady_workload_never_reverses_a_step(workload: Workload) -> None:
    world = running({**LRU, "autoscaling": TARGET})
    limits = [int(one["autoscaling"]["memory"][:-2]) for one in live(world, 1800, workload, noise=0.01)]
    assert limits == sorted(limits) and workload(limits[-1] / 2) >= 0.79


def test_an_unreachable_target_takes_only_the_memory_that_helps() -> None:
    world = running({**LRU, "autoscaling": TARGET})
    live(world, 900, lambda mib: 0.6 * min(mib / 190, 1))
    assert (size(world), len(changes(world))) == ((1, "384Mi"), 1)


def test_shards_come_after_memory_and_go_first() -> None:
    world = running({**LRU, "autoscaling": {**TARGET, "shards": {"min": 1, "max": 5}}})
    live(world, 1500, uniform(1500))
    assert size(world) == (3, "1Gi")
    live(world, 2400, uniform(250))
    assert size(world) == (1, "512Mi")  # The next smaller point of the curve, 384Mi, misses the target.


def test_without_a_target_a_full_cache_is_never_shrunk() -> None:
    world = running({**LRU, "autoscaling": BOUNDS})
    live(world, 600, uniform(1))
    assert changes(world) == []


@pytest.mark.parametrize(
    ("fields", "advice"),
    [
        ({"memory": {}}, "requires an allkeys-* policy"),
        ({"memory": {"evictionPolicy": "volatile-lru"}}, "requires an allkeys-* policy"),
        ({"config": {"hit-ratio-window": "0"}}, "remove config.hit-ratio-window"),
        ({"autoscaling": {**TARGET, "evictionsPerSecond": 5}}, "remove evictionsPerSecond"),
        ({"autoscaling": {**TARGET, "targetHitRatioPercent": 100}}, "99"),
    ],
)
def test_a_target_that_cannot_work_is_rejected(fields: dict[str, Any], advice: str) -> None:
    spec = read_spec({**SMALL, **LRU, "autoscaling": TARGET, **fields})
    assert isinstance(spec, InvalidSpec) and advice in " ".join(spec.messages)
