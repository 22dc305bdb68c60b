"""Clusters of both topologies with the Pod profile, for tests with clients."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from redis import Redis
from redis.cluster import ClusterNode, RedisCluster

from testbed.pods.member import Member
from testbed.pods.profile import NO_FAILURE_DETECTION, PASSWORD, pod_profile
from testbed.pods.shard import Shard, running_cluster
from testbed.processes import ServerProcess


@contextmanager
def session_cluster(sample: str) -> Iterator[list[Shard]]:
    """Run a cluster without sampling threads, which would disturb later tests that count allocations."""
    with running_cluster(pod_profile(sample, overrides=NO_FAILURE_DETECTION)) as running:
        for shard in running:
            for member in shard.members:
                member.limit.stop_sampling()
        yield running


@pytest.fixture(autouse=True)
def password(monkeypatch: pytest.MonkeyPatch) -> None:
    """Client programs read the password from their environment, as in a Pod."""
    monkeypatch.setenv("REDIS_PASSWORD", PASSWORD)


@pytest.fixture(scope="session")
def shards() -> Iterator[list[Member]]:
    """The masters of three shards."""
    with session_cluster("cluster") as running:
        yield [shard.master for shard in running]


@pytest.fixture(scope="session")
def replicated() -> Iterator[Member]:
    """The master of a cluster with the Replicated topology."""
    with session_cluster("replicated") as [shard]:
        yield shard.master


@pytest.fixture(scope="session")
def sentinel_port() -> Iterator[int]:
    """The Sentinel port of another Replicated cluster, in which tests may switch over."""
    with session_cluster("replicated") as [shard]:
        yield int(shard.replica.directives["sentinel-port"])


@pytest.fixture
def words(where: str, request: pytest.FixtureRequest) -> list[str]:
    """What another program is told: the port, and whether to be a client of clusters or of Sentinel.

    where: `shards`, `replicated` or `sentinel`, by which the tests are parametrized.
    """
    if where == "sentinel":
        return [str(request.getfixturevalue("sentinel_port")), where]
    found = request.getfixturevalue(where)
    return [str(found[0].port), "cluster"] if where == "shards" else [str(found.port)]


@pytest.fixture
def redis(replicated: ServerProcess) -> Iterator[Redis]:
    """redis-py on the Replicated cluster."""
    with Redis(port=replicated.port, password=PASSWORD, decode_responses=True) as client:
        client.flushall()
        yield client


@pytest.fixture
def cluster(shards: list[ServerProcess]) -> Iterator[RedisCluster]:
    """redis-py on the three shards."""
    nodes = [ClusterNode("127.0.0.1", node.port) for node in shards]
    with RedisCluster(startup_nodes=nodes, password=PASSWORD, decode_responses=True) as client:
        client.flushall(target_nodes=RedisCluster.PRIMARIES)
        yield client


@pytest.fixture
def plain(replicated: ServerProcess) -> Iterator[Redis]:
    """redis-py's ordinary client on the Replicated cluster, in another database than the first."""
    with Redis(port=replicated.port, password=PASSWORD, db=3, decode_responses=True) as client:
        client.flushall()
        yield client


@pytest.fixture(params=["cluster", "plain"], ids=["shards", "replicated"])
def client(request: pytest.FixtureRequest) -> Redis | RedisCluster:
    """redis-py on each topology."""
    found = request.getfixturevalue(request.param)
    assert isinstance(found, Redis | RedisCluster)
    return found
