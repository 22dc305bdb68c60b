"""A drain finishes although two members of a shard have local volumes on the drained nodes."""

from dataclasses import replace

import pytest

from tests.redoubt_operator.judge import Judge, keys_of
from tests.redoubt_operator.world import SMALL


class LocalVolumes(Judge):
    pinned: frozenset[str] = frozenset()

    def _scheduled(self, pod):
        if pod.claim in self.pinned:
            return replace(pod, unschedulable="2 node(s) didn't match PersistentVolume's node affinity")
        return super()._scheduled(pod)


@pytest.mark.parametrize(("replicas", "drained", "added"), [(1, 1, 0), (1, 2, 1), (2, 2, 1)])
def test_a_member_stands_in_only_if_the_drain_would_wait(replicas, drained, added):
    storage = {"size": "1Gi", "reclaim": "Delete"}
    world = LocalVolumes({**SMALL, "shards": 1, "replicasPerShard": replicas, "storage": storage})
    world.converge()
    world.write(100)
    world.converge()
    open_nodes, pods = dict(world.nodes), [one.pod for one in world.shard(0)[:drained]]
    world.pinned, nodes = frozenset(one.claim for one in pods), {one.node for one in pods}
    world.nodes |= {name: replace(world.nodes[name], is_cordoned=True) for name in nodes}
    for _ in range(30):
        world.reconcile()
        for host in world.shard(0):
            if host.pod.node in nodes:
                world.evict_within_budget(host.pod.name)
        world.step()
    assert [one.pod.name for one in world.shard(0) if one.pod.node in nodes] == []
    assert len(world.volumes) == 1 + replicas + added
    world.pinned = frozenset()
    world.nodes |= open_nodes
    world.converge()
    assert (keys_of(world), len(world.hosts), world.condition("DataLost")) == (100, 1 + replicas, "False")
