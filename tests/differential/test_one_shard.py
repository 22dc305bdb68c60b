"""A cluster of one shard with `cluster-protocol no` against a single redis-server: same answers, same data.

What the commands do is compared elsewhere; here are the calls whose answers depend on whether clients see a
cluster, and generated ones. At the end the replica must hold what its master holds, in every database.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from testbed.processes import ServerProcess, redis_process, until
from tests.differential.pair import Pair, converse, fresh_pair
from tests.differential.test_commands import Conversation
from tests.redoubt.cluster.processes import Nodes

pytestmark = [
    pytest.mark.differential,
    pytest.mark.process,
    pytest.mark.filterwarnings("ignore:Generating overly large repr"),
]

LINES = r"""
SELECT 15
SELECT 16
SELECT 1
MSET a 1 b 2 {x}c 3 {y}d 4
MGET a b {x}c {y}d nothing
MOVE a 2
MOVE a 2
MOVE b 1
MOVE b 99
COPY b e
COPY b a DB 2 REPLACE
COPY b a DB 99
SWAPDB 1 2
SWAPDB 1 99
MGET a b {x}c {y}d
SWAPDB 2 1
RENAME b f
SADD s1 a b c
SADD s2 b c d
SINTERSTORE s3 s1 s2
SUNIONSTORE s4 s1 s2 s3
SMOVE s1 s2 a
RPUSH list 3 1 2
SET w1 30
SET w2 20
SET w3 10
SORT list BY w* GET # GET w*
BLPOP nothing list 0
EVAL "return {redis.call('GET', KEYS[1]), redis.call('GET', KEYS[2]), redis.call('GET', 'w3')}" 2 w1 w2
EVAL "redis.call('SELECT', 5); return redis.call('SET', KEYS[1], 'from a script')" 1 w1
EVAL "#!lua flags=no-cluster\nreturn redis.call('MSET', 'k1', 1, 'k2', 2)" 0
EVAL "#!lua\nredis.call('SET', KEYS[1], 1) return redis.call('SET', KEYS[2], 2)" 2 k3 k4
MULTI
SET w1 1
SELECT 6
SET w2 2
MGET w1 w2
EXEC
SELECT 1
WATCH w1 w2
MULTI
MSET w1 5 w2 6
EXEC
BITOP AND bits w1 w2
PFADD h1 a
PFADD h2 b
PFMERGE h3 h1 h2
PFCOUNT h1 h2 h3
SPUBLISH channel message
PUBLISH channel message
DBSIZE
FLUSHDB
SELECT 5
KEYS *
""".strip().splitlines()


@pytest.fixture(scope="module")
def shard() -> Iterator[Nodes]:
    """A master with all slots and its replica."""
    with ExitStack() as stack:
        nodes = Nodes(stack, "--cluster-protocol", "no")
        nodes.start("ours", "ours")
        nodes.meet(1)
        nodes.follow(1, 0)
        yield nodes


@pytest.fixture(scope="module")
def servers(shard: Nodes) -> Iterator[tuple[ServerProcess, ServerProcess]]:
    with redis_process() as judge:
        yield judge, shard.all[0]


def compare_replica(shard: Nodes, pair: Pair) -> None:
    """Ask the judge and our replica for everything that they hold."""
    until(lambda: shard.offset(1) == shard.offset(0), "the replica has everything")
    master, pair.ours = pair.ours, shard.all[1].connect()
    pair.ours.ask("HELLO", pair.resp)
    pair.compare_contents(7)
    pair.ours.close()
    pair.ours = master


@pytest.mark.parametrize("resp", [2, 3])
def test_cluster_dependent_commands_match_redis(
    shard: Nodes, servers: tuple[ServerProcess, ServerProcess], resp: int
) -> None:
    with fresh_pair(servers, resp) as pair:
        for line in LINES:
            pair.compare(*[word.replace(r"\n", "\n") for word in shlex.split(line)])
        pair.compare_contents(7)
        compare_replica(shard, pair)


def test_generated_calls_are_answered_alike_and_replicated(
    shard: Nodes, servers: tuple[ServerProcess, ServerProcess]
) -> None:
    with fresh_pair(servers, 2) as pair:
        Conversation.pair = pair
        converse(Conversation, 15)
        compare_replica(shard, pair)
