"""The judge of upgrades: an application that can tell what is missing in values of every type."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from redis.cluster import ClusterNode, RedisCluster

from campaigns.workloads.value_writer import KINDS, ValueWriter
from testbed.pods.profile import PASSWORD
from testbed.processes import ServerProcess

pytestmark = pytest.mark.process


@pytest.fixture
def binary(shards: list[ServerProcess]) -> Iterator[RedisCluster]:
    """redis-py with its default settings."""
    with RedisCluster(
        startup_nodes=[ClusterNode("127.0.0.1", node.port) for node in shards], password=PASSWORD
    ) as client:
        client.flushall(target_nodes=RedisCluster.PRIMARIES)
        yield client


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.name)
def test_a_value_lacks_exactly_the_numbers_that_were_never_written(binary: RedisCluster, kind) -> None:
    for number in (1, 2, 300):
        kind.write(binary, "value", number)
    assert kind.missing(binary, "value", [1, 2, 5, 300, 301]) == [5, 301]


@pytest.mark.parametrize("change", ["persist", "delete"])
def test_a_key_with_another_time_to_live_is_missing(binary: RedisCluster, change: str) -> None:
    [kind] = [kind for kind in KINDS if kind.name == "expiring"]
    for number in (1, 2, 3):
        kind.write(binary, "value", number)
    getattr(binary, change)("value:late:1")
    binary.persist("value:soon:3")
    assert kind.missing(binary, "value", [1, 2, 3]) == [1, 3]


def test_a_writer_names_the_values_that_lack_something(binary: RedisCluster, shards) -> None:
    nodes = [ClusterNode("127.0.0.1", node.port) for node in shards]
    with ValueWriter(RedisCluster(startup_nodes=nodes, password=PASSWORD), prefix="value") as writer:
        while len(writer.acknowledged) < 5 * len(KINDS):
            assert writer.is_alive()
    assert (writer.errors, writer.incomplete(binary)) == ([], [])
    [place] = [place for place, kind in enumerate(KINDS) if kind.name == "list"]
    binary.delete(writer.key(place))
    numbers = [one for one in writer.acknowledged if writer.key(one) == writer.key(place)]
    assert writer.incomplete(binary) == [f"{writer.key(place)} lacks {numbers}"]
