"""Karpenter taints a drifted node only after every PodDisruptionBudget allows an eviction."""

from dataclasses import replace

import pytest

from tests.redoubt_operator.world import World, running


def change_node(world: World, node: str, **fields: bool) -> tuple[int, int]:
    """Return the number of Pods and of allowed evictions afterwards."""
    world.nodes[node] = replace(world.nodes[node], **fields)
    world.converge()
    [budget] = [one for (kind, _), one in world.objects.items() if kind == "PodDisruptionBudget"]
    return len(world.hosts), world.evictable(budget)


def test_a_single_member_gets_a_replica_and_leaves_after_the_taint():
    world = running({"shards": 1, "replicasPerShard": 0})
    world.write(5)
    node, keys = world.master(0).pod.node, world.master(0).server.keys
    assert change_node(world, node, is_drifted=True) == (2, 1)
    assert world.master(0).pod.node == node
    assert change_node(world, node, is_cordoned=True) == (1, 0)
    assert (world.master(0).pod.node != node, world.master(0).server.keys) == (True, keys)


@pytest.mark.parametrize("replicas", [0, 1])
def test_only_a_shard_without_a_spare_replica_grows_and_only_during_the_drift(replicas):
    world = running({"shards": 1, "replicasPerShard": replicas})
    node = world.master(0).pod.node
    assert change_node(world, node, is_drifted=True) == (2, 1)
    assert change_node(world, node, is_drifted=False) == (1 + replicas, replicas)
