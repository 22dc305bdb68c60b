"""redis-py unmodified: blocking and asyncio, both topologies, locks, pipelines, tracking, streams."""

from __future__ import annotations

import asyncio
import threading
import time
from typing import Any

import pytest
from redis import Redis, ResponseError, WatchError
from redis.asyncio import Redis as AsyncRedis
from redis.asyncio.cluster import RedisCluster as AsyncCluster
from redis.cache import CacheConfig
from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import LockError, NoScriptError

from testbed.pods.profile import PASSWORD
from testbed.processes import PROCESS_TIMEOUT_S, ServerProcess

pytestmark = pytest.mark.process


def test_each_data_type_in_both_protocols(replicated: ServerProcess, redis: Redis) -> None:
    for protocol in (2, 3):
        with Redis(
            port=replicated.port, password=PASSWORD, protocol=protocol, decode_responses=True
        ) as client:
            client.flushall()
            assert client.set("text", "v", ex=100, get=True) is None
            assert client.getex("text", persist=True) == "v"
            client.hset("hash", mapping={"f": 1, "g": "zwei"})
            with client.pipeline() as pipe:  # The clock stands still in a transaction.
                pipe.hexpire("hash", 100, "f").httl("hash", "f", "g", "none")
                assert pipe.execute() == [[1], [100, -1, -2]]
            client.rpush("list", *range(10))
            assert client.lrange("list", -2, -1) == ["8", "9"]
            client.sadd("set", "a", "b")
            assert client.smembers("set") == {"a", "b"}
            client.zadd("sorted", {"a": 1, "b": 2.5})
            assert client.zscore("sorted", "b") == 2.5
            first = client.xadd("stream", {"field": "value"})
            assert client.xrange("stream") == [(first, {"field": "value"})]
            assert client.pfadd("seen", *range(100)) == 1
            assert 95 < client.pfcount("seen") < 105
            client.setbit("bits", 7, 1)
            assert client.bitcount("bits") == 1
            client.geoadd("places", (13.361389, 38.115556, "Palermo"))
            assert client.geosearch("places", member="Palermo", radius=1, unit="km") == ["Palermo"]
            assert client.dbsize() == 9
            assert set(client.scan_iter(count=2)) == set(client.keys())


def test_a_transaction_aborts_when_a_watched_key_changes(replicated: ServerProcess, redis: Redis) -> None:
    redis.set("stock", 5)
    with redis.pipeline() as pipe:
        pipe.watch("stock")
        stock = int(pipe.get("stock"))
        redis.decr("stock")
        pipe.multi()
        pipe.set("stock", stock - 1)
        with pytest.raises(WatchError):
            pipe.execute()

    def buy(pipe: Any) -> None:
        left = int(pipe.get("stock"))
        pipe.multi()
        pipe.set("stock", left - 1)
        pipe.rpush("sold", left)

    assert redis.transaction(buy, "stock") == [True, 1]
    assert redis.get("stock") == "3"


def test_error_inside_a_transaction_leaves_the_others(redis: Redis) -> None:
    pipe = redis.pipeline().set("a", "x").incr("a").set("b", "y")
    replies = pipe.execute(raise_on_error=False)
    assert [replies[0], replies[2], isinstance(replies[1], ResponseError)] == [True, True, True]


def test_lock_is_held_by_one_and_freed_for_the_next(replicated: ServerProcess, redis: Redis) -> None:
    held: list[int] = []
    inside: list[int] = []

    def work(number: int) -> None:
        with (
            Redis(port=replicated.port, password=PASSWORD) as own,
            own.lock("lock", timeout=600, sleep=0.005),
        ):
            inside.append(number)
            held.append(len(inside))
            time.sleep(0.002)
            inside.remove(number)

    threads = [threading.Thread(target=work, args=(number,)) for number in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(PROCESS_TIMEOUT_S)
    assert held == [1] * 8
    lock = redis.lock("lock", timeout=600)
    assert lock.acquire()
    assert not redis.lock("lock").acquire(blocking=False)
    assert lock.extend(10)
    lock.release()
    with pytest.raises(LockError):
        lock.release()


def test_script_is_loaded_when_it_is_not_known(redis: Redis) -> None:
    compare = redis.register_script(
        "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0"
    )
    redis.set("k", "mine")
    assert compare(keys=["k"], args=["other"]) == 0
    redis.script_flush()
    with pytest.raises(NoScriptError):
        redis.evalsha(compare.sha, 1, "k", "mine")
    assert compare(keys=["k"], args=["mine"]) == 1


def test_tracked_key_is_announced_when_another_client_changes_it(
    replicated: ServerProcess, redis: Redis
) -> None:
    heard: list[Any] = []
    with Redis(port=replicated.port, password=PASSWORD, protocol=3, single_connection_client=True) as client:
        client.connection._parser.set_invalidation_push_handler(heard.append)
        assert client.client_tracking_on()
        redis.mset({"k": "old", "other": "old"})
        assert client.get("k") == b"old"
        redis.mset({"k": "new", "other": "new"})
        deadline = time.monotonic() + PROCESS_TIMEOUT_S
        while not heard:
            assert time.monotonic() < deadline
            client.ping()
        assert heard == [[b"invalidate", [b"k"]]]
        assert client.get("k") == b"new"
        assert client.client_tracking_off()
        redis.set("k", "newer")
        client.ping()
    assert len(heard) == 1


def test_a_write_by_another_client_invalidates_the_client_side_cache(
    replicated: ServerProcess, redis: Redis
) -> None:
    redis.mset({"k": "old", "other": "old"})
    with Redis(
        port=replicated.port, password=PASSWORD, protocol=3, decode_responses=True, cache_config=CacheConfig()
    ) as client:
        cache = client.get_cache()
        assert cache is not None
        assert client.mget("k", "other") == ["old", "old"]
        assert client.get("k") == "old"
        assert cache.size == 2
        redis.execute_command("CONFIG", "RESETSTAT")
        assert [client.get("k") for _ in range(5)] == ["old"] * 5
        assert "cmdstat_get" not in redis.info("commandstats"), "answered without asking"
        redis.set("k", "new")
        deadline = time.monotonic() + PROCESS_TIMEOUT_S
        while client.get("k") != "new":
            assert time.monotonic() < deadline
        assert client.mget("k", "other") == ["new", "old"]


def test_cache_of_the_cluster_client(shards: list[ServerProcess], cluster: RedisCluster) -> None:
    names = [f"key:{number}" for number in range(30)]
    cluster.mset_nonatomic(dict.fromkeys(names, "old"))
    nodes = [ClusterNode("127.0.0.1", shard.port) for shard in shards]
    config = CacheConfig()
    with RedisCluster(
        startup_nodes=nodes, password=PASSWORD, protocol=3, decode_responses=True, cache_config=config
    ) as client:
        assert {client.get(name) for name in names} == {"old"}
        cluster.mset_nonatomic(dict.fromkeys(names, "new"))
        deadline = time.monotonic() + PROCESS_TIMEOUT_S
        while {client.get(name) for name in names} != {"new"}:
            assert time.monotonic() < deadline


def test_consumer_group_shares_a_stream(redis: Redis) -> None:
    redis.xgroup_create("jobs", "workers", id="0", mkstream=True)
    ids = [redis.xadd("jobs", {"n": number}) for number in range(20)]
    taken: list[str] = []
    for consumer in ("one", "two"):
        [(_, entries)] = redis.xreadgroup("workers", consumer, {"jobs": ">"}, count=10)
        taken += [entry_id for entry_id, _ in entries]
    assert taken == ids
    assert redis.xack("jobs", "workers", *ids[:15]) == 15
    assert redis.xpending("jobs", "workers")["pending"] == 5
    claimed = redis.xautoclaim("jobs", "workers", "one", min_idle_time=0)
    assert [entry_id for entry_id, _ in claimed[1]] == ids[15:]


def test_asyncio_client(replicated: ServerProcess) -> None:
    async def use() -> None:
        client = AsyncRedis(port=replicated.port, password=PASSWORD, decode_responses=True)
        try:
            await client.flushall()
            assert await asyncio.gather(*[client.incr("n") for _ in range(100)]) != []
            assert await client.get("n") == "100"
            async with client.pipeline(transaction=True) as pipe:
                assert await pipe.set("a", 1).incr("a").execute() == [True, 2]
            async with client.pubsub() as subscriber:
                await subscriber.subscribe("news")
                assert await subscriber.get_message(timeout=PROCESS_TIMEOUT_S) is not None
                await client.publish("news", "hello")
                message = await subscriber.get_message(
                    ignore_subscribe_messages=True, timeout=PROCESS_TIMEOUT_S
                )
                assert message is not None and message["data"] == "hello"
            waiting = asyncio.create_task(client.blpop(["queue"], timeout=PROCESS_TIMEOUT_S))
            await asyncio.sleep(0.05)
            await client.rpush("queue", "job")
            assert tuple(await waiting) == ("queue", "job")
            async with client.lock("lock", timeout=600):
                assert await client.exists("lock") == 1
        finally:
            await client.aclose()

    asyncio.run(use())


def test_asyncio_cluster_client(shards: list[ServerProcess]) -> None:
    async def use() -> None:
        client = AsyncCluster(host="127.0.0.1", port=shards[0].port, password=PASSWORD, decode_responses=True)
        try:
            # Without this redis-py 8.1 sends commands that wait for the map to random nodes; at each fifth
            # MOVED closes connections that others are opening. So it does with redis-server: in 2 of 60
            # runs one of 200 SETs ended with "'NoneType' object has no attribute 'writelines'".
            await client.initialize()
            await asyncio.gather(*[client.set(f"async:{number}", number) for number in range(200)])
            found = await asyncio.gather(*[client.get(f"async:{number}") for number in range(200)])
            assert found == [str(number) for number in range(200)]
            async with client.pipeline() as pipe:
                for number in range(50):
                    pipe.incr(f"async:{number}")
                assert await pipe.execute() == [number + 1 for number in range(50)]
        finally:
            await client.aclose()

    asyncio.run(use())


def test_cluster_client_spreads_keys_and_keeps_tags_together(cluster: RedisCluster) -> None:
    cluster.mset_nonatomic({f"key:{number}": str(number) for number in range(300)})
    assert cluster.mget_nonatomic([f"key:{number}" for number in range(300)]) == list(map(str, range(300)))
    sizes = cluster.dbsize(target_nodes=RedisCluster.PRIMARIES)
    assert sizes == 300
    assert len(set(cluster.scan_iter(match="key:*", count=50))) == 300
    cluster.mset({"{tag}a": 1, "{tag}b": 2})
    assert cluster.eval("return redis.call('mget', KEYS[1], KEYS[2])", 2, "{tag}a", "{tag}b") == ["1", "2"]
    with cluster.pipeline(transaction=True) as pipe:
        pipe.incr("{tag}a")
        pipe.incr("{tag}b")
        assert pipe.execute() == [2, 3]
    assert cluster.delete(*[f"key:{number}" for number in range(300)]) == 300


def test_shard_channel_is_heard_where_its_slot_is(cluster: RedisCluster) -> None:
    with cluster.pubsub() as subscriber:
        for channel in ("orders", "invoices", "parcels"):
            subscriber.ssubscribe(channel)
        deadline = time.monotonic() + PROCESS_TIMEOUT_S
        heard: list[Any] = []
        for channel in ("orders", "invoices", "parcels"):
            cluster.spublish(channel, f"about {channel}")
        while len(heard) < 3:
            assert time.monotonic() < deadline, heard
            message = subscriber.get_sharded_message(timeout=0.2)
            if message is not None and message["type"] == "smessage":
                heard.append((message["channel"], message["data"]))
    assert sorted(heard) == [(name, f"about {name}") for name in ("invoices", "orders", "parcels")]
