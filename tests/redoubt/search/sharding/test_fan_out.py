"""The errors, permissions and limits of queries across shards."""

from __future__ import annotations

import gc
from itertools import count

import msgpack
import pytest

from redoubt.cluster.slots import key_slot
from redoubt.resp.replies import OK, ErrorReply
from redoubt.search.loader import service_of
from redoubt.search.service import jobs
from redoubt.search.sharding import fan_out
from redoubt.search.sharding.broadcast import Broadcast
from redoubt.search.sharding.lookup import Lookup
from redoubt.search.sharding.peers import CONNECTIONS_PER_PEER_MAX, Call, Connection
from redoubt.search.sharding.router import NOT_ATOMIC
from redoubt.search.sharding.shard_run import ShardRun
from tests.sim.searching import CREATE, Searching
from tests.sim.shards import fields_of, tag_in

COUNT = ("FT.SEARCH", "things", "*", "LIMIT", 0, 0)
TAG = f"{{{tag_in(0, 2_000)}}}"
SLOT = key_slot(TAG.encode())
LAST_SHARD = b"the shard of 10.0.2.1:6379 (slots 10922-16383)"


def everywhere(stage, *words):
    for address in stage.addresses():
        stage.must(address, *words)


def test_every_shard_charges_a_query_to_its_user():
    stage = Searching()
    stage.fill(5)
    everywhere(stage, "ACL", "SETUSER", "shop", "on", "nopass", "~*", "+@all")
    states = [stage.cluster(address).state for address in stage.addresses()]
    for state in states:
        service_of(state).scheduler.clock_us = count(1).__next__
    stage.ask(0, "AUTH", "shop", "any")
    assert stage.ask(0, *COUNT) == [5]
    assert all(state.accounts.by_name[b"shop"].cpu_us > 0 for state in states)


def test_info_sums_over_the_shards():
    stage = Searching()
    stage.fill(20)
    assert fields_of(stage.ask(1, "FT.INFO", "things"))["num_docs"] == "20"


@pytest.mark.parametrize("shards, replies", [(1, [[5], [5], OK]), (2, [ErrorReply(NOT_ATOMIC)] * 3)])
def test_transactions_and_scripts_can_search_only_a_single_shard(shards, replies):
    stage = Searching(shards=shards)
    stage.fill(5)
    stage.ask(0, "MULTI")
    stage.ask(0, *COUNT)
    stage.ask(0, "EVAL", "return redis.pcall(unpack(ARGV))", 0, *COUNT)
    stage.ask(0, "FT.DROPINDEX", "things")
    assert stage.ask(0, "EXEC") == replies
    assert stage.index_counts() == [shards - 1] * shards


def test_a_replica_of_the_only_shard_answers_from_its_own_data_after_readonly():
    stage = Searching(shards=1, replicas=1)
    stage.fill(5)
    master, replica = stage.members[0]
    stage.world.run(10)
    stage.world.delays_ms[frozenset((master, replica))] = 100
    stage.on_key("DEL", b"thing:0")
    assert stage.client.ask(replica, *COUNT) == [4]
    stage.must(replica, "READONLY")
    stage.on_key("DEL", b"thing:1")
    assert stage.client.ask(replica, *COUNT) == [4]


@pytest.mark.parametrize("fault", ["kill", "freeze", "vanish"])
def test_an_unreachable_shard_is_named(fault):
    stage = Searching()
    stage.fill(5)
    getattr(stage.world, fault)(stage.head_of(2))
    reply = stage.ask(0, *COUNT, "TIMEOUT", 0)
    assert reply.text == b"CLUSTERDOWN Search needs every shard, but %s is unreachable" % LAST_SHARD


def test_a_shard_that_does_not_reply_is_named():
    stage = Searching(search_build_wait="100")
    stage.fill(5)
    stage.ask(2, "CLIENT", "PAUSE", 60_000, "ALL")
    reply = stage.ask(0, *COUNT, "TIMEOUT", 100)
    assert reply.text == b"Timeout limit was reached while waiting for " + LAST_SHARD


def test_a_slot_without_an_owner_is_named():
    stage = Searching(shards=1)
    stage.fill(5)
    stage.ask(0, "CLUSTER", "DELSLOTS", 7, 8)
    assert stage.found(0).text == b"CLUSTERDOWN Search needs every shard, but no shard serves slots 7-8"


def test_a_migration_target_that_does_not_import_is_named():
    stage = Searching()
    stage.fill(5)
    stage.ask(0, "CLUSTER", "SETSLOT", 7, "MIGRATING", stage.node_id(stage.head_of(2)))
    assert LAST_SHARD + b" does not serve all slots" in stage.found(1).text


@pytest.mark.parametrize("config", [{}, {"synchronous_replicas": "1"}])
def test_a_query_and_a_change_wait_for_a_failover(config):
    stage = Searching(replicas=2, **config)
    keys = stage.fill(10)
    stage.kill(stage.head_of(2))
    assert stage.found(0) == keys
    stage.kill(stage.head_of(1))
    assert stage.ask(0, "FT.DROPINDEX", "things") == OK
    assert stage.ask(1, "FT._LIST") == []


@pytest.mark.parametrize("is_atomic", [True, False])
def test_long_queries_are_exact_while_their_documents_migrate(monkeypatch, is_atomic):
    def slowly(self, index, allowed=ShardRun._allowed):
        found = yield from allowed(self, index)
        yield from [None] * (300 if is_atomic else 100)
        return found

    monkeypatch.setattr(jobs, "STEPS_PER_SLICE", 1)
    monkeypatch.setattr(ShardRun, "_allowed", slowly)
    stage = Searching(shards=2)
    keys = stage.fill(150, TAG)
    if is_atomic:
        stage.move()
    else:
        stage.in_background(stage.key_by_key(SLOT, stage.head_of(1)))
    assert stage.found(1) == keys
    assert is_atomic or stage.running_scripts, "the query did not wait for the whole migration"
    assert [stage.found(0) for _ in range(10)] == [keys] * 10
    assert stage.ask(1, "DBSIZE") == len(keys)


def test_the_dialect_of_the_coordinator_applies_on_all_shards():
    stage = Searching()
    stage.fill(10)
    assert stage.ask(0, "CONFIG", "SET", "search-default-dialect", 2) == OK
    assert stage.ask(0, "FT.SEARCH", "things", "@rank:[$n inf]", "PARAMS", 2, "n", 3, "LIMIT", 0, 0) == [7]
    assert stage.ask(1, "CONFIG", "GET", "search-default-dialect")[1] == b"1"


def test_requirepass_is_enough_and_can_change():
    stage = Searching()
    everywhere(stage, "CONFIG", "SET", "requirepass", "first")
    keys = stage.fill(10)
    everywhere(stage, "CONFIG", "SET", "requirepass", "second")
    everywhere(stage, "CLIENT", "KILL", "USER", "default")
    assert stage.found(1) == keys


def test_a_shard_that_rejects_the_password_is_named():
    stage = Searching()
    stage.ask(2, "CONFIG", "SET", "requirepass", "secret")
    assert LAST_SHARD + b" rejected this node (NOAUTH" in stage.ask(0, *CREATE).text


def test_nodes_need_only_the_permissions_of_a_replica_and_callers_need_the_prefix():
    stage = Searching()
    everywhere(stage, "ACL", "SETUSER", "member", "on", ">secret", "+psync", "+replconf", "+ping")
    everywhere(stage, "CONFIG", "SET", "masteruser", "member", "masterauth", "secret", "requirepass", "other")
    keys = stage.fill(10)
    stage.ask(0, "ACL", "SETUSER", "reader", "on", "nopass", "+@search", "+replconf", "%R~thing:*")
    stage.ask(0, "ACL", "SETUSER", "stranger", "on", "nopass", "+@search", "~other:*")
    stage.ask(0, "AUTH", "reader", "")
    assert stage.ask(0, "FT.DROPINDEX", "things", "DD").text.startswith(b"NOPERM")
    assert stage.ask(0, "REPLCONF", "SEARCH", "").text.startswith(b"NOPERM")
    assert stage.found(0) == keys
    stage.ask(0, "AUTH", "stranger", "")
    assert stage.found(0).text.startswith(b"NOPERM")


def test_malformed_requests_get_an_error():
    stage = Searching(shards=1)
    keys = stage.fill(3)
    node_id = stage.node_id(stage.head_of(0))
    bodies = [[], ["other"], ["query"], ["query", [0], []], ["catalog", b"*1\r\n", None], ["flushed", 1]]
    messages = [
        b"",
        b"\xc1",
        b"\x91" * 5_000,
        b"\xdd\xff\xff\xff\xff",
        msgpack.packb([2, node_id, "flushed"]),
    ]
    for message in messages + [msgpack.packb([1, node_id, *body]) for body in bodies]:
        assert stage.ask(0, "REPLCONF", "SEARCH", message).text.startswith(b"ERR invalid search request")
    assert stage.found(0) == keys


def test_many_clients_share_few_connections():
    def query():
        assert (yield stage.head_of(0), *COUNT) == [10]

    stage = Searching(shards=2)
    stage.fill(10)
    for _ in range(50):
        stage.in_background(query())
    stage.wait_for_scripts()
    assert stage.ask(1, "CLIENT", "LIST").count(b" addr=10.0.0.1:") == CONNECTIONS_PER_PEER_MAX


@pytest.mark.parametrize("bytes_max", [10_000, 150_000])
def test_results_beyond_the_memory_limit_fail_and_release_their_memory(monkeypatch, bytes_max):
    monkeypatch.setattr(fan_out, "PARTIAL_BYTES_MAX", bytes_max)
    stage = Searching()
    for key in stage.fill(30):
        stage.on_key("HSET", key, "filler", "x" * 10_000)
    assert stage.found(0).text.startswith(b"ERR The results from other shards exceed %d bytes" % bytes_max)
    assert stage.ask(0, *COUNT) == [30]


def test_finished_and_abandoned_queries_are_freed_without_the_garbage_collector():
    def alive():
        kinds = (fan_out.FanOut, Lookup, ShardRun, Broadcast, Call, Connection)
        return [one for one in gc.get_objects() if type(one) in kinds]

    stage = Searching(shards=2)
    gc.disable()
    try:
        before = alive()
        assert stage.fill(5) == stage.found(0)
        stage.world.freeze(stage.members[1][0])
        end = stage.world.connect(stage.head_of(0))
        stage.world.send(end, b"FT.SEARCH things *\r\n")
        stage.world.hang_up(end)
        stage.world.run(50)
        stage.world.thaw(stage.members[1][0])
        assert stage.ask(0, "FT.DROPINDEX", "things") == OK
        assert isinstance(stage.found(0), ErrorReply)
        stage.world.run(31_000)
        assert [one for one in alive() if one not in before] == []
    finally:
        gc.enable()
