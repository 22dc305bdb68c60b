"""A cluster just large enough for round-robin monitoring converges in time after each kind of fault."""

from __future__ import annotations

import pytest

from testbed.simulator.large_cluster import CONFIG, NODE_TIMEOUT_MS, BatchingWorld, LargeCluster
from testbed.simulator.world import CLIENT_PORT
from tests.sim.seeds import seeds

pytestmark = pytest.mark.slow
# In simulated seconds: half a timeout until the next ping, a full timeout without a PONG, and the election.
SILENCE_S = 1.5 * NODE_TIMEOUT_MS / 1000 + 1


@pytest.fixture(params=seeds(1))
def cluster(request: pytest.FixtureRequest) -> LargeCluster:
    made = LargeCluster(BatchingWorld(request.param), shards=36, replicas=2)
    assert made.meet() < 2
    assert made.assign_replicas() < 1
    made.world.run(1500)
    return made


def test_killed_and_frozen_masters_are_succeeded_and_come_back_as_replicas(cluster: LargeCluster) -> None:
    world = cluster.world
    assert cluster.lose_master(0, world.kill) <= 0.3
    world.start(cluster.shards[0][0])
    assert cluster.settle() < 2
    assert cluster.lose_master(1, world.freeze) < SILENCE_S
    world.thaw(cluster.shards[1][0])
    assert cluster.settle() < 2
    assert all(cluster.myself(members[0]).is_replica for members in cluster.shards[:2])


def test_a_zone_with_a_third_of_the_masters_stops_serving_and_is_succeeded(cluster: LargeCluster) -> None:
    zone = [members[number % 3] for number, members in enumerate(cluster.shards)]
    cluster.cut_off(zone)
    cluster.wait(lambda: not any(cluster.cluster(address).availability.is_ok for address in zone))
    cluster.world.heal()
    assert cluster.settle() < SILENCE_S
    assert all(cluster.myself(address).is_replica for address in zone)


def test_all_nodes_soon_know_a_new_node_and_identify_its_links(cluster: LargeCluster) -> None:
    cluster.world.add("10.9.0.1", **CONFIG)
    cluster.addresses.append("10.9.0.1")
    cluster.run_commands([(cluster.addresses[0], "CLUSTER", "MEET", "10.9.0.1", CLIENT_PORT)])
    assert cluster.settle() < 2
    cluster.world.run(200)
    assert all(link.node for address in cluster.addresses for link in cluster.cluster(address).bus.inbound)
