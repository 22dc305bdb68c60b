"""One setting, or the platform, determines every wait for kube-proxy."""

from dataclasses import replace

import pytest

from redoubt.config.config import SERVICE_DELAY_MS
from redoubt_operator.model.actions import CreatePod
from redoubt_operator.model.pool_node import PoolNode
from redoubt_operator.plan.config.service_delay import GKE_LABEL
from redoubt_operator.resource.directives import SERVICE_DELAY
from redoubt_operator.resource.network import Network
from tests.redoubt_operator.world import World, running


def test_the_operator_and_the_server_have_the_same_default():
    assert Network().propagation_s * 1000 == SERVICE_DELAY_MS


@pytest.mark.parametrize(
    ("labels", "network", "delay", "grace_s"),
    [
        ({}, {}, "2000", 30),
        ({GKE_LABEL: "pool"}, {}, "11000", 48),
        ({GKE_LABEL: "pool"}, {"serviceSyncSeconds": 3}, "4000", 34),
    ],
)
def test_the_delay_reaches_the_servers_without_a_restart(labels, network, delay, grace_s):
    world = running({"shards": 1})
    before = {one.pod.uid for one in world.hosts.values()}
    for one in world.hosts.values():
        one.server.config[SERVICE_DELAY] = "2000"
    world.observe = lambda: replace(World.observe(world), node_pool=(PoolNode("node", labels),))
    world.edit(network=network)
    world.converge()
    found = {one.pod.uid: one.server.config[SERVICE_DELAY] for one in world.hosts.values()}
    assert found == dict.fromkeys(before, delay)
    world.delete("demo-0-1")
    world.converge()
    *_, created = (one for one in world.log if isinstance(one, CreatePod))
    assert created.manifest["spec"]["terminationGracePeriodSeconds"] == grace_s


@pytest.mark.parametrize(("sync_s", "is_advertised"), [(1, True), (15, False)])
def test_an_address_is_advertised_only_after_the_delay(sync_s, is_advertised):
    world = running({"shards": 1})
    world.edit(network={"stableAddresses": True, "serviceSyncSeconds": sync_s})
    for _ in range(10):
        world.reconcile()
        world.now_s += 1
    assert bool(world.master(0).server.config.get("stable-addresses")) == is_advertised
