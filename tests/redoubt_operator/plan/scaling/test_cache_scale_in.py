"""A cache that does not fit into fewer shards evicts on its leaving shards before their slots move."""

from __future__ import annotations

from redoubt_operator.model.actions import MigrateSlots
from tests.marks import SLOW_MODULE
from tests.redoubt_operator.plan.scaling.test_resharding import is_balanced, scaled, until
from tests.redoubt_operator.views import blockers
from tests.redoubt_operator.world import World, running

pytestmark = SLOW_MODULE


def shrinking_cache(*shares: float) -> tuple[World, int]:
    """Scale a cache to one shard. Return its maxmemory too, of which each shard uses its share."""
    world = running({"shards": len(shares), "memory": {"evictionPolicy": "allkeys-lru"}})
    maxmemory = maxmemory_of(world, 0)
    for shard, share in enumerate(shares):
        world.master(shard).server.dataset_bytes = int(share * maxmemory)
    world.edit(shards=1)
    return world, maxmemory


def maxmemory_of(world: World, shard: int) -> int:
    return int(world.master(shard).server.config["maxmemory"])


def test_the_leaving_shards_of_a_full_cache_evict_before_their_slots_move():
    world, maxmemory = shrinking_cache(1, 1, 1)
    until(world, lambda: "is evicting keys" in blockers(world).get("MoveWaits", ""))
    assert [maxmemory_of(world, one) for one in range(3)] == [maxmemory, maxmemory // 3, maxmemory // 3]
    assert not any(isinstance(one, MigrateSlots) for one in world.log)
    for shard in (1, 2):
        world.master(shard).server.dataset_bytes = maxmemory // 3
    world.converge(120)
    assert is_balanced(world, 1) and maxmemory_of(world, 0) == maxmemory


def test_a_cache_gets_its_memory_back_when_the_scale_in_is_reverted():
    world, maxmemory = shrinking_cache(1, 1)
    until(world, lambda: maxmemory_of(world, 1) < maxmemory)
    scaled(world, 2)
    assert maxmemory_of(world, 1) == maxmemory


def test_a_cache_that_fits_evicts_nothing_in_a_scale_in():
    world, maxmemory = shrinking_cache(0.1, 0.6, 0.1)
    source = world.master(1).server

    def has_moved() -> bool:
        assert int(source.config["maxmemory"]) >= 0.6 * maxmemory and "MoveWaits" not in blockers(world)
        return not source.slots

    until(world, has_moved)
