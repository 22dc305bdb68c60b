"""A new shard has the function libraries and the search indexes as soon as it serves its first slot."""

from __future__ import annotations

import pytest

from redoubt.cluster.migration import job
from redoubt.cluster.slots import ALL_SLOTS
from redoubt.resp.replies import OK
from testbed.simulator.world import CLIENT_PORT
from tests.sim.searching import Searching

EVERY_SLOT = [(0, 16383)]


def library(name, result, function=None):
    return f"#!lua name={name}\nredis.register_function('{function or name}', function() return {result} end)"


def move_every_slot(stage, until):
    stage.move(0, 1, EVERY_SLOT)
    (export,) = stage.cluster(stage.head_of(0)).migrations.jobs
    for _ in range(5_000):
        if export.state == until:
            return export
        stage.world.run(1)
    raise AssertionError(export.description(int))


def test_a_new_shard_and_its_replica_get_the_libraries_of_the_source():
    stage = Searching(shards=2, replicas=1)
    new = stage.add_shard(replicas=1)
    for name in ("first", "second"):
        assert stage.ask(0, "FUNCTION", "LOAD", library(name, 1)) == name.encode()
    assert stage.ask(new, "FUNCTION", "LOAD", library("second", 2)) == b"second"
    assert stage.ask(new, "FUNCTION", "LOAD", library("own", 3)) == b"own"
    stage.move(0, new)
    stage.wait_moved(new)
    assert [stage.ask(new, "FCALL", name, 0) for name in ("first", "second", "own")] == [1, 1, 3]
    master, replica = (stage.client.ask(one, "FUNCTION", "LIST", "WITHCODE") for one in stage.members[new])
    assert replica == master


def test_a_shard_with_slots_does_not_get_back_a_library_that_was_deleted_there():
    stage = Searching(shards=2)
    for shard in (0, 1):
        assert stage.ask(shard, "FUNCTION", "LOAD", library("first", 1)) == b"first"
    assert stage.ask(1, "FUNCTION", "DELETE", "first") == OK
    stage.move()
    stage.wait_moved()
    assert stage.ask(1, "FUNCTION", "LIST") == []


def test_a_function_name_conflict_fails_the_migration():
    stage = Searching(shards=1)
    keys = stage.fill(5)
    stage.add_shard(replicas=0)
    assert stage.ask(0, "FUNCTION", "LOAD", library("first", 1, "same")) == b"first"
    assert stage.ask(1, "FUNCTION", "LOAD", library("second", 2, "same")) == b"second"
    export = move_every_slot(stage, until=job.FAILED)
    assert export.message == "The target cannot load a function library: ERR Function same already exists"
    assert sorted(stage.ask(0, "KEYS", "*")) == keys


@pytest.mark.parametrize("state", [job.ESTABLISHING, job.PAUSED, job.GRANTED])
@pytest.mark.parametrize(
    "change, expected",
    [("FT.CREATE others SCHEMA color TAG", [b"others", b"things"]), ("FT.DROPINDEX things", [])],
)
def test_an_index_change_survives_when_the_only_shard_gives_away_every_slot(state, change, expected):
    stage = Searching(shards=1)
    stage.fill(5)
    stage.add_shard(replicas=1)
    stage.world.run(300)
    stage.world.delays_ms[frozenset((stage.head_of(0), stage.head_of(1)))] = 5
    move_every_slot(stage, until=state)
    assert stage.ask(0, *change.split()) == OK
    stage.wait_moved(1, ALL_SLOTS)
    stage.world.run(10_000)
    assert [sorted(stage.client.ask(one, "FT._LIST")) for one in stage.addresses()] == [expected] * 3


@pytest.mark.parametrize("is_dropped", [False, True])
def test_a_joining_node_does_not_replace_an_index_of_the_cluster(is_dropped):
    stage = Searching(shards=1, await_role="no")
    keys = stage.fill(5)
    joining = "10.0.9.1"
    stage.world.add(joining, protected_mode="no")
    stage.world.run(3_000)
    stage.must(joining, "FT.CREATE", "things", "PREFIX", 1, "other:", "SCHEMA", "color", "TAG")
    if is_dropped:
        stage.must(joining, "FT.DROPINDEX", "things")
    stage.must(joining, "CLUSTER", "MEET", stage.head_of(0), CLIENT_PORT)
    stage.world.run(10_000)
    assert stage.found(0) == keys
    assert stage.client.ask(joining, "FT.SEARCH", "things", "*", "LIMIT", 0, 0) == [5]
