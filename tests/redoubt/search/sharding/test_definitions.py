"""Every shard gets the index definitions, and only a deliberate command drops them."""

from __future__ import annotations

import pytest

from redoubt.resp.replies import OK
from redoubt.search.sharding.flushes import VOTE_MS
from tests.sim.searching import CREATE, Searching


def isolate(stage, shard):
    for address in stage.addresses():
        stage.world.cut(stage.members[shard][0], address)


def test_every_shard_has_a_change_when_the_command_replies():
    stage = Searching()
    stage.world.delays_ms[frozenset((stage.head_of(0), stage.head_of(2)))] = 200
    assert stage.ask(0, *CREATE) == OK
    assert stage.index_counts() == [1, 1, 1]
    assert stage.ask(0, "FT.ALIASADD", "stuff", "things") == OK
    assert stage.ask(2, "FT.SEARCH", "stuff", "*") == [0]
    assert stage.ask(2, "FT.DROPINDEX", "things") == OK
    assert stage.index_counts() == [0, 0, 0]


def test_a_new_shard_and_a_shard_that_restarts_empty_get_the_definitions():
    stage = Searching()
    stage.fill(0)
    stage.add_shard(replicas=1)
    stage.kill(stage.members[1][0])
    stage.world.start(stage.members[1][0])
    stage.world.run_until(stage.is_settled, 30_000)
    stage.world.run(300)
    assert stage.index_counts() == [1] * 5


def test_a_lagging_replica_does_not_deny_that_an_index_exists():
    stage = Searching(shards=1, replicas=1)
    stage.world.delays_ms[frozenset(stage.members[0])] = 100
    stage.fill(0)
    replica = stage.members[0][1]
    assert stage.client.ask(replica, "FT.SEARCH", "things", "*") == [0]
    assert b"no such index" in stage.client.ask(replica, "FT.SEARCH", "others", "*").text.lower()


@pytest.mark.parametrize("coordinator", [0, 1])
def test_a_query_repairs_a_shard_without_the_definition(coordinator):
    stage = Searching()
    keys = stage.fill(10)
    stage.cluster(stage.head_of(1)).state.search.forget()
    assert stage.found(coordinator) == keys


def test_a_shard_that_loads_an_old_snapshot_does_not_bring_back_a_dropped_index():
    stage = Searching()
    stage.fill(10)
    assert stage.ask(1, "SAVE") == OK
    assert stage.ask(0, "FT.DROPINDEX", "things") == OK
    stage.kill(stage.members[1][0])
    stage.world.start(stage.members[1][0])
    stage.world.run_until(stage.is_settled, 30_000)
    stage.world.run(300)
    assert stage.ask(1, "DBSIZE") > 0
    assert stage.index_counts() == [0, 0, 0]


@pytest.mark.parametrize(
    "words", [("FT.SEARCH", "things", "*"), ("FT._LIST",), ("FT.SYNDUMP", "things"), CREATE]
)
def test_nodes_without_the_definition_do_not_deny_it_while_its_holder_is_slow(words):
    stage = Searching()
    stage.fill(0)
    expected = stage.ask(0, *words)
    for shard in (1, 2):
        stage.kill(stage.members[shard][0])
        stage.world.delays_ms[frozenset((stage.head_of(0), stage.members[shard][0]))] = 1_500
        stage.world.start(stage.members[shard][0])
    stage.world.run(200)
    assert stage.client.ask(stage.members[1][0], *words, limit_ms=60_000).text.startswith(b"CLUSTERDOWN")
    stage.world.delays_ms.clear()
    stage.world.run_until(stage.is_settled, 30_000)
    assert stage.ask(1, *words) == expected


def test_an_index_change_reports_an_unreachable_shard_and_reaches_it_later():
    stage = Searching()
    assert stage.ask(0, "FT._LIST") == []
    isolate(stage, 2)
    assert stage.ask(0, *CREATE).text == (
        b"ERR Search needs every shard, but the shard of 10.0.2.1:6379 (slots 10922-16383) is unreachable. "
        b"The change is stored, and reaches that shard when the shard is available"
    )
    stage.world.run(5_000)
    assert stage.ask(0, "FT.DROPINDEX", "things").text.startswith(b"CLUSTERDOWN Search needs every shard")
    stage.world.heal()
    stage.world.run(10_000)
    assert stage.index_counts() == [1, 1, 1]


def test_dropindex_dd_deletes_the_documents_of_all_shards():
    stage = Searching(replicas=1)
    stage.fill(20)
    stage.on_key("SET", b"other", 1)
    assert stage.ask(1, "FT.DROPINDEX", "things", "DD") == OK
    stage.world.run(10)
    assert [key for one in stage.addresses() for key in stage.client.ask(one, "KEYS", "*")] == [b"other"] * 2
    assert stage.index_counts() == [0] * 6


@pytest.mark.parametrize("shards, command", [(1, "FLUSHALL"), (3, "FLUSHALL"), (2, "FLUSHDB")])
def test_only_the_flush_of_the_last_shard_drops_the_indexes(shards, command):
    stage = Searching(shards=shards, replicas=1)
    stage.fill(10)
    for shard in range(shards):
        assert set(stage.index_counts()) == {1}
        assert stage.ask(shard, command) == OK
    stage.world.run(5)
    assert set(stage.index_counts()) == {0}
    assert {stage.client.ask(one, "DBSIZE") for one in stage.addresses()} == {0}


def test_concurrent_flushes_drop_the_indexes():
    def flush(address):
        assert (yield address, "FLUSHALL") == OK

    stage = Searching()
    stage.fill(0)
    for address in stage.addresses():
        stage.in_background(flush(address))
    stage.wait_for_scripts()
    assert stage.index_counts() == [0, 0, 0]


def test_unrelated_flushes_keep_the_indexes():
    stage = Searching(shards=2)
    stage.fill(0)
    assert stage.ask(0, "FLUSHALL") == OK
    stage.world.run(VOTE_MS)
    assert stage.ask(1, "FLUSHALL") == OK
    assert stage.index_counts() == [1, 1]


def test_removing_a_node_keeps_the_indexes_of_the_others():
    stage = Searching(shards=2, await_role="no")
    keys = stage.fill(10)
    stage.move(1, 0, [(8192, 16383)])
    stage.wait_moved(0, 1 << 16383)
    stage.world.run_until(stage.is_settled, 30_000)
    assert stage.ask(1, "FLUSHALL") == OK
    assert stage.ask(1, "CLUSTER", "RESET", "HARD") == OK
    stage.world.run(5_000)
    assert stage.index_counts() == [1, 0]
    assert stage.found(0) == keys


def test_a_cluster_without_indexes_sends_no_search_requests():
    stage = Searching()
    stage.fill(0)
    assert stage.ask(0, "FT.DROPINDEX", "things") == OK
    stage.world.run(100)
    states = [stage.cluster(address).state for address in stage.addresses()]
    before = [state.statistics.commands_processed for state in states]
    stage.world.run(31_000)
    assert [state.statistics.commands_processed for state in states] == before
    assert [len(state.sessions) for state in states] == [1, 1, 1], "only the test is connected"
