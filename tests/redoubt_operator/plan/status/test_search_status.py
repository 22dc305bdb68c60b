"""Drains, the read Service and the status respect an index rebuild. Failovers do not wait for it."""

from dataclasses import replace

from redoubt_operator.plan.core.view import INDEX_WAIT_S
from tests.redoubt_operator.world import running


def shard_of():
    world = running({"shards": 1, "topology": "Replicated"})
    master = world.master(0)
    return world, master, next(one for one in world.shard(0) if one is not master)


def build(host, percent=7, *, is_rebuild=True):
    server = host.server
    server.indexes_building, server.indexes_rebuilding = int(percent < 100), int(percent < 100 and is_rebuild)
    server.indexed_percent, server.indexing_ms = percent, 0


def run(world):
    for _ in range(3):
        world.reconcile()
        world.step()


def cordon(world, host):
    world.nodes[host.pod.node] = replace(world.nodes[host.pod.node], is_cordoned=True)


def test_a_rebuild_has_its_own_condition_and_only_the_replica_loses_its_traffic():
    world, master, replica = shard_of()
    assert world.condition("SearchReady") is None
    build(master, 29), build(replica)
    run(world)
    assert (world.condition("Ready"), world.condition("SearchReady")) == ("True", "False")
    assert [one["indexedPercent"] for one in world.status["shards"][0]["members"]] == [25, 5]
    assert "Search indexes" in world.status["message"]
    assert world.endpoints["demo"] == {master.pod.uid} and not world.endpoints["demo-replicas"]
    build(master, 100), build(replica, 100)
    run(world)
    assert world.condition("SearchReady") == "True" and world.endpoints["demo-replicas"] == {replica.pod.uid}


def test_a_new_index_leaves_the_replicas_in_the_read_service():
    world, _, replica = shard_of()
    build(replica, is_rebuild=False)
    run(world)
    assert world.condition("SearchReady") == "False" and world.endpoints["demo-replicas"] == {replica.pod.uid}


def test_a_drain_of_the_master_waits_for_the_rebuild_but_not_for_ever():
    world, master, replica = shard_of()
    build(replica)
    run(world)
    assert not world.evict_within_budget(master.pod.name)
    cordon(world, master)
    run(world)
    assert world.master(0) is master and not world.evict_within_budget(master.pod.name)
    assert "search indexes" in world.status["blockers"][0]["evidence"]
    replica.server.indexing_ms = INDEX_WAIT_S * 1000
    run(world)
    assert world.master(0) is replica and world.evict_within_budget(master.pod.name)


def test_a_drain_of_the_rebuilding_replica_does_not_wait():
    world, _, replica = shard_of()
    build(replica)
    cordon(world, replica)
    run(world)
    assert world.evict_within_budget(replica.pod.name)


def test_a_failed_disk_does_not_wait_for_the_rebuild():
    world, master, replica = shard_of()
    build(replica)
    master.server.write_error, master.server.disk_refuses_writes = "No space left on device", True
    run(world)
    assert world.master(0) is replica
