"""A shard gets other members in place of those on a node that is not ready."""

from __future__ import annotations

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import (
    AssignMaster,
    CreatePod,
    DeletePod,
    ForceFailover,
)
from tests.redoubt_operator.views import kinds, look
from tests.redoubt_operator.world import running


def test_a_shard_that_waits_for_an_unreachable_node_gets_only_one_new_volume():
    world = running({"shards": 1, "replicasPerShard": 0, "storage": {"size": "1Gi"}}, elects=False)
    host = world.hosts["demo-0-0"]
    host.is_silent = True
    world.nodes[host.pod.node] = replace(world.nodes[host.pod.node], is_ready=False)
    world.delete("demo-0-0")  # The node cannot confirm the deletion, so the Pod keeps its volume.
    for _ in range(10):
        world.now_s += 60
        world.reconcile()
    assert (len(world.hosts), len(world.observe().claims)) == (2, 2)


def test_a_node_out_of_service_counts_as_dead():
    world = running({"shards": 1}, elects=False)
    host = world.hosts["demo-0-0"]
    host.is_silent = True
    world.nodes[host.pod.node] = replace(world.nodes[host.pod.node], is_out_of_service=True)
    assert [one.target.pod for one in kinds(look(world), ForceFailover, AssignMaster)] == ["demo-0-1"]


@pytest.mark.parametrize("spec", [{}, {"storage": {"size": "1Gi"}}])
def test_a_member_on_a_node_that_is_not_ready_is_added_to_and_not_deleted(spec):
    world = running(spec)
    host = world.hosts["demo-0-1"]
    host.is_silent = True
    assert kinds(look(world), CreatePod, DeletePod) == []
    world.nodes[host.pod.node] = replace(world.nodes[host.pod.node], is_ready=False, is_cordoned=True)
    wanted = look(world)
    assert [one.manifest["metadata"]["name"] for one in kinds(wanted, CreatePod)] == ["demo-0-2"]
    assert kinds(wanted, DeletePod) == []
    for _ in range(5):
        world.reconcile()
        world.step()
    assert world.condition("Ready") == "True"
    host.is_silent = False
    world.nodes[host.pod.node] = replace(world.nodes[host.pod.node], is_ready=True, is_cordoned=False)
    world.converge()
    assert len(world.shard(0)) == 2


@pytest.mark.parametrize(("avoids_node", "started", "pods"), [(True, 2, 2), (False, 1, 4)])
def test_a_pod_that_never_started_on_a_lost_node_gets_a_limited_number_of_replacements(
    avoids_node, started, pods
):
    world = running({"shards": 1})
    node, schedule = world.hosts["demo-0-1"].pod.node, world._scheduled
    world.nodes[node] = replace(world.nodes[node], is_ready=False, is_cordoned=True)
    world._scheduled = lambda pod: (
        schedule(pod) if avoids_node and pod.name != "demo-0-1" else replace(pod, node=node)
    )
    world.delete("demo-0-1", is_forced=True)
    for _ in range(20):
        world.reconcile()
        for host in world.hosts.values():
            host.down_for = int(host.pod.node == node)
        world.step()
    assert (sum(one.server is not None for one in world.hosts.values()), len(world.hosts)) == (started, pods)
