"""A slot migration sends a large value in parts if the target supports PARTS."""

import json
from random import Random

import pytest

from redoubt.cluster.migration.stream import BATCH_KEYS, EntryReader
from redoubt.cluster.model.slot_grants import SlotGrant
from redoubt.data.json.nodes import text_of
from redoubt.data.keyspace.access_hints import restore_options
from redoubt.persist.codec.steps import COPIED_BYTES, ELEMENT_WORK, STEP_WORK
from redoubt.persist.rdb.payload import dump
from tests.redoubt.cluster.movers import NAME, batch_of, keys_in
from tests.redoubt.cluster.test_migration_source import Move
from tests.redoubt.cluster.test_migration_target import FIRST, LAST, importing, state_of, switch
from tests.redoubt.harness import Harness
from tests.redoubt.large_values import KINDS, changing, content, making, run

PARTS = b"*4\r\n$7\r\nCLUSTER\r\n$9\r\nSYNCSLOTS\r\n$4\r\nCAPA\r\n$5\r\nPARTS\r\n"
(KEY,) = keys_in(FIRST, LAST, 1)
BATCH = batch_of([(KEY, b"v" * 1000, 0)])


def sent(move):
    return [argv[2:] for argv in move.target.got if argv[2] in (b"KEYS", b"STREAM")]


def taken_over(move, policy="noeviction"):
    """Feed a source's output to a target, and return the target's keyspace."""
    stage, source, _ = importing()
    stage.node.maintenance.evictor.set_policy(0, policy, 10, 1)
    assert source.say("CAPA", "PARTS") == [[b"CLUSTER", b"SYNCSLOTS", b"CAPA", b"PARTS"]]
    for word, _, batch in sent(move):
        assert source.say(word, NAME, batch)[0][2] == b"ACK"
    return stage.node.state.keyspaces[0].arriving[0]


@pytest.mark.parametrize("kind", KINDS)
def test_a_value_that_changes_during_its_migration_arrives_with_the_changes(kind):
    move = Move()
    key = move.keys[0]
    run(move.client, making(kind, key, 9000))
    move.target.say(b"+OK\r\n" + PARTS)
    random = Random(1)
    while move.row()["state"] == b"snapshotting":
        run(move.client, changing(kind, key, random) if kind != "stream" else [["XADD", key, "*", 1, 2]])
        move.run(10)
    move.run(10)
    batches = [batch for word, _, batch in sent(move) if word == b"KEYS"]
    assert len(batches) > 1 and max(map(len, batches)) < 3 * COPIED_BYTES
    assert content(taken_over(move).get(key)) == content(move.stage.node.state.keyspaces[0].get(key))


@pytest.mark.parametrize(("policy", "option"), [("allkeys-lru", b"IDLETIME"), ("allkeys-lfu", b"FREQ")])
def test_keys_arrive_with_their_popularity(policy, option):
    move = Move()
    move.client.ask("CONFIG", "SET", "maxmemory-policy", policy)
    hints = {b"{%s}%d" % (move.keys[0], at): [option, b"%d" % at] for at in range(200)}
    run(move.client, [["RESTORE", key, 0, dump(b"v"), *hint] for key, hint in hints.items()])
    move.begin()
    move.run(100)
    target = taken_over(move, policy)
    assert {key: restore_options(target, key) for key in hints} == hints


def test_a_batch_ends_with_the_bucket_that_fills_it():
    move = Move()
    run(move.client, [["SET", b"{%s}%d" % (move.keys[0], at), 1] for at in range(1000)])
    move.begin()
    move.run(100)
    counts = [len(EntryReader().read(batch)) for word, _, batch in sent(move) if word == b"KEYS"]
    assert sum(counts) == 1000 and max(counts) < 3 * BATCH_KEYS and len(counts) > 1000 / (2 * BATCH_KEYS)


def test_a_batch_has_one_step_of_a_value():
    move = Move()
    run(move.client, [["SADD", move.keys[0], "text", *range(100_000, 109_000)]])
    move.target.say(b"+OK\r\n" + PARTS)
    move.run(100)
    sizes = [len(batch) for word, _, batch in sent(move) if word == b"KEYS"]
    assert sum(sizes) > 9000 * 5 and max(sizes) < 1.3 * 5 * STEP_WORK / ELEMENT_WORK


def test_a_target_that_knows_no_parts_gets_whole_values():
    move = Move()
    run(move.client, making("zset", move.keys[0], 9000))
    move.begin()
    ((_, _, batch),) = sent(move)
    assert EntryReader().read(batch)[0][1].count() == 9001


def test_a_value_in_parts_is_shown_whole():
    stage, source, client = importing()
    source.say("CAPA", "PARTS")
    for at in range(0, len(BATCH), 7):
        source.say("KEYS", NAME, BATCH[at : at + 7])
    switch(stage, source)
    assert client.ask("GET", KEY) == b"v" * 1000


@pytest.mark.parametrize("then", [("SNAPSHOT-EOF",), ("STREAM", NAME, b"*1\r\n$8\r\nFLUSHALL\r\n")])
def test_another_record_inside_a_partial_value_fails_the_import(then):
    _, source, client = importing()
    source.say("CAPA", "PARTS")
    source.say("KEYS", NAME, BATCH[:-1])
    source.say(*then)
    assert state_of(client) == (b"failed", b"Invalid batch of keys: the last entry is truncated")


@pytest.mark.parametrize("kind", ["set", "hash", "timed", "zset", "list", "stream"])
def test_a_failed_import_frees_a_partial_value_incrementally(kind):
    maker = Harness()
    run(maker.connect(), making(kind, KEY, 15_000))
    batch = batch_of([(KEY, maker.node.state.keyspaces[0].get(KEY), 0)])
    stage, source, client = importing()
    source.say("CAPA", "PARTS")
    source.say("KEYS", NAME, batch[:-1])
    source.say("CANCEL", "enough")
    (dropped,) = stage.cluster.migrations.context.dropped
    assert state_of(client)[0] == b"failed" and not dropped.discarded.is_empty()
    stage.talk(300)
    assert dropped.discarded.is_empty()


def decoding(making_command, damage=lambda batch: batch):
    """Return an import that has received a large value, but has not finished decoding it."""
    maker = Harness()
    run(maker.connect(), [making_command])
    stage, source, client = importing()
    source.say("CAPA", "PARTS")
    batch = damage(batch_of([(KEY, maker.node.state.keyspaces[0].get(KEY), 0)]))
    assert source.say("KEYS", NAME, batch) == [[b"CLUSTER", b"SYNCSLOTS", b"ACK", b"0"]]
    assert stage.node.state.keyspaces[0].arriving[0].key_count == 0
    return stage, source, client


DOCUMENT = ["JSON.SET", KEY, "$", json.dumps(["x" * 100] * 5000 + [True])]
FILTER = ["BF.RESERVE", KEY, "0.01", 15_000_000]


@pytest.mark.parametrize(
    ("value", "change", "read", "expected"),
    [
        (DOCUMENT, [b"JSON.ARRAPPEND", KEY, b"$", b"1"], ["JSON.ARRLEN", KEY], 5002),
        (FILTER, [b"BF.ADD", KEY, b"item"], ["BF.EXISTS", KEY, "item"], 1),
    ],
    ids=["JSON", "Bloom"],
)
def test_changes_and_the_switch_wait_for_a_value_that_is_decoded_in_steps(value, change, read, expected):
    stage, source, client = decoding(value)
    source.changes(change)
    source.say("SNAPSHOT-EOF")
    assert source.say("PAUSED", 1) == []
    stage.talk(300)
    assert b"TAKEN" in [words[2] for words in source.say("GRANT", 2)]
    assert client.ask(*read) == expected


def test_an_error_in_a_later_step_fails_the_import():
    stage, _, client = decoding(DOCUMENT, lambda batch: batch.replace(b"true", b"trux"))
    stage.talk(300)
    state, message = state_of(client)
    assert state == b"failed" and b"JSON" in message
    assert stage.node.state.keyspaces[0].arriving == []


def test_a_replica_finishes_decoding_when_its_master_commits():
    stage, source, _ = decoding(DOCUMENT)
    source.changes([b"JSON.SET", KEY, b"$[0]", b"7"])
    migrations, state = stage.cluster.migrations, stage.node.state
    (job,) = migrations.jobs
    assert migrations.apply_commit(
        SlotGrant(job.name, job.source_id, job.target_id, 2, job.mask), state.now_ms
    )
    assert json.loads(text_of(state.keyspaces[0].get(KEY).root)) == [7] + ["x" * 100] * 4999 + [True]


def test_a_search_backfill_does_not_take_the_time_slices_of_an_import():
    stage, _, _ = decoding(DOCUMENT)
    state = stage.node.state
    state.search.is_behind = True
    for _ in range(50):
        stage.node.tick(state.now_ms + 1)
    assert state.keyspaces[0].arriving[0].key_count == 1
