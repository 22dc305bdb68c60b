"""Search in clusters of real processes: redis-py's cluster clients, TLS and servers without search."""

from __future__ import annotations

import asyncio
from contextlib import ExitStack

import pytest
import redis.asyncio
from redis.cluster import RedisCluster
from redis.commands.search.aggregation import AggregateRequest
from redis.commands.search.field import NumericField
from redis.commands.search.query import Query

from redoubt.resp.replies import OK
from testbed.ports import free_port
from testbed.preloaded import server_process
from testbed.process_cluster import CLUSTER, HOST, ask, cluster, is_formed
from testbed.processes import redis_process, until
from tests.redoubt.authority import Authority

pytestmark = pytest.mark.process
CREATE = ("FT.CREATE", "things", "SCHEMA", "rank", "NUMERIC")


def join(first, second, port):
    ask(first, "CLUSTER", "ADDSLOTSRANGE", 0, 8191)
    ask(second, "CLUSTER", "ADDSLOTSRANGE", 8192, 16383)
    ask(first, "CLUSTER", "MEET", HOST, port)
    until(lambda: is_formed(first, 2) and is_formed(second, 2), "a formed cluster")


async def count_asynchronously(port):
    async with redis.asyncio.RedisCluster(host=HOST, port=port) as client:
        return (await client.ft("things").search("*")).total


def test_redis_py_searches_reads_cursors_and_flushes():
    with cluster(3) as servers, RedisCluster(HOST, servers[0].port) as client:
        index = client.ft("things")
        index.create_index([NumericField("rank")])
        for rank in range(30):
            client.hset(f"thing:{rank}", "rank", rank)
        page = index.search(Query("*").sort_by("rank").paging(10, 3))
        assert (page.total, [one.id for one in page.docs]) == (30, ["thing:10", "thing:11", "thing:12"])
        assert int(index.info()["num_docs"]) == asyncio.run(count_asynchronously(servers[0].port)) == 30

        result = index.aggregate(AggregateRequest("*").load("@rank").cursor(count=4))
        rows = result.rows
        while result.cursor.cid:
            result = index.aggregate(result.cursor)
            rows += result.rows
        assert sorted(int(row[1]) for row in rows) == list(range(30))

        client.flushall()
        assert [ask(server, "FT._LIST") for server in servers] == [[], [], []]


def test_requests_use_tls_if_the_cluster_bus_does(ca: Authority):
    ports = [free_port(), free_port()]
    words = (*CLUSTER, *ca.directives(), "--tls-cluster", "yes", "--tls-port")
    with ExitStack() as stack:
        first, second = (stack.enter_context(server_process(*words, str(port))) for port in ports)
        join(first, second, ports[1])
        assert ask(first, *CREATE) == OK
        assert ask(second, "HSET", "foo", "rank", 1) == 1
        assert ask(first, "FT.SEARCH", "things", "*") == [1, b"foo", [b"rank", b"1"]]
        peers = [line for line in ask(second, "CLIENT", "LIST").splitlines() if b"cmd=replconf" in line]
        assert {line.split()[2] for line in peers} == {f"laddr={HOST}:{ports[1]}".encode()}


def test_a_shard_without_search_is_named_and_keeps_serving():
    with server_process(*CLUSTER) as ours, redis_process(*CLUSTER) as other:
        join(ours, other, other.port)
        named = f"the shard of {HOST}:{other.port} (slots 8192-16383) runs a release without search".encode()
        assert named in ask(ours, *CREATE).text
        assert named in ask(ours, "FT.SEARCH", "things", "*").text
        assert ask(other, "SET", "foo", 1) == OK
