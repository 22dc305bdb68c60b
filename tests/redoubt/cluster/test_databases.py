"""Numbered databases in cluster mode, on in-process nodes: migration, sweeping and the refusals."""

from __future__ import annotations

from random import Random

import pytest

from redoubt.cluster.migration.stream import SlotStream
from redoubt.data.keyspace.digest import dataset_digest
from redoubt.resp.replies import OK, ErrorReply
from tests.redoubt.cluster.movers import NAME, OTHER, Source, migrations_at, stage_of
from tests.redoubt.cluster.test_migration_target import switch
from tests.redoubt.cluster.test_routing import ALONE, node
from tests.redoubt.harness import Client

FOUR = ("--cluster-databases", "4")
BAR, C = 5061, 7365  # the slots of the tags. `stage_of` owns only BAR.
TRY_AGAIN = ErrorReply(b"TRYAGAIN Multiple keys request during rehashing of slot")


def write_randomly(client: Client, random: Random) -> None:
    key, other = (f"{{c}}{random.randrange(200)}" for _ in range(2))
    database = random.randrange(4)
    writes = [
        ("APPEND", key, "x"),
        ("DEL", key),
        ("MOVE", key, database),
        ("COPY", key, other, "DB", database, "REPLACE"),
        ("BITOP", "NOT", key, other),
        ("RPUSH", "{c}list", key),
    ]
    client.ask("SELECT", random.randrange(4))
    client.ask(*random.choice(writes))


@pytest.mark.parametrize("flush", ["PING", "FLUSHDB", "FLUSHALL", f"CLUSTER FLUSHSLOT {C}"])
def test_an_atomic_migration_under_writes_arrives_exactly(flush: str) -> None:
    random = Random(flush)
    client, stage = node(ALONE, *FOUR), stage_of(*FOUR)
    state = client.harness.node.state
    for database in (0, 1, 3):
        client.ask("SELECT", database)
        client.ask(
            "MSET", *[word for number in range(200) for word in (f"{{c}}{number}", random.random().hex())]
        )
        client.ask("RPUSH", "{c}list", *range(5000))  # travels in parts
    source = Source(stage)
    assert source.establish(C, C) == [OK]
    source.say("CAPA", "PARTS")
    stream = SlotStream(state.keyspaces, 1 << C)
    stream.send_parts()
    state.replication.watch(stream)
    source.say("STREAM", NAME, stream.database_check())
    step = 0
    while step < 60 or not stream.is_snapshot_done or stream.pending_bytes:
        if step == 2:
            client.ask("SELECT", 3)
            client.ask(*flush.split())
        for _ in range(3 if step < 60 else 0):
            write_randomly(client, random)
        stream.advance(1, 100)
        for word, batches in (("KEYS", stream.take_keys()), ("STREAM", map(b"".join, stream.take_changes()))):
            for batch in batches:
                source.say(word, NAME, batch)
        step += 1
    arrived = stage.node.state.keyspaces
    assert not any(map(len, arrived))
    switch(stage, source)
    assert all(map(len, arrived))
    assert dataset_digest(arrived) == dataset_digest(state.keyspaces)
    assert not any(keyspace.arriving for keyspace in arrived)
    assert not any(keyspace.snapshots for keyspace in state.keyspaces)


@pytest.mark.parametrize("is_snapshot_sent", [False, True])
def test_a_command_across_slots_reaches_the_target_only_for_the_migrating_slots(
    is_snapshot_sent: bool,
) -> None:
    client, stage = node(ALONE, *FOUR), stage_of(*FOUR)
    state = client.harness.node.state
    client.ask("CONFIG", "SET", "import-mode", "yes")
    assert client.ask("CLIENT", "IMPORT-SOURCE", "ON") == OK
    for tag in "acg":
        client.ask("SADD", f"{{{tag}}}set", tag)
        client.ask("RPUSH", f"{{{tag}}}list", tag, tag)
        for name in ("deleted", "renamed"):
            client.ask("SET", f"{{{tag}}}{name}", tag, "EX", 1000)
    slots = (client.ask("CLUSTER", "KEYSLOT", "g"), C)  # The slot of `a` stays.
    source = Source(stage)
    assert source.establish(slots[0], slots[0], C, C) == [OK]
    stream = SlotStream(state.keyspaces, 1 << slots[0] | 1 << C)
    state.replication.watch(stream)
    while is_snapshot_sent and not stream.is_snapshot_done:
        stream.advance(100, 10_000)
    for line in (
        "SUNIONSTORE {c}inside {c}set {g}set",
        "SADD {g}set later",
        "MSET {c}1 1 {a}1 1 {g}1 1",
        "MSET {a}2 2 {c}2 2",
        "MSETNX {a}3 3 {c}3 3",
        "DEL {a}deleted {c}deleted",
        "SUNIONSTORE {c}union {a}set {g}set",
        "SUNIONSTORE {a}union {c}set",
        "LMOVE {a}list {c}list LEFT LEFT",
        "LMOVE {g}list {a}list LEFT LEFT",
        "RENAME {a}renamed {c}arrived",
        "RENAME {c}renamed {a}left",
        "COPY {a}set {c}copy DB 2",
        "APPEND {c}arrived !",
    ):
        assert not isinstance(client.ask(*line.split()), ErrorReply), line
    while not stream.is_snapshot_done:
        stream.advance(100, 10_000)
    for word, batches in (("KEYS", stream.take_keys()), ("STREAM", map(b"".join, stream.take_changes()))):
        for batch in batches:
            source.say(word, NAME, batch)
    switch(stage, source)
    client.ask("DEL", *client.ask("KEYS", "{a}*"))
    assert dataset_digest(stage.node.state.keyspaces) == dataset_digest(state.keyspaces)


@pytest.mark.parametrize("change", [[b"SELECT", b"2"], [b"MOVE", b"c", b"2"]])
def test_a_target_that_lacks_a_database_refuses_the_import(change: list[bytes]) -> None:
    stage = stage_of()
    source = Source(stage)
    source.establish(C, C)
    source.changes([b"SET", b"c", b"v"], change)
    job = migrations_at(stage.connect())[0]
    assert job["state"] == b"failed"
    assert job["message"] == b"The slots have keys in database 2, but cluster-databases is 1 on the target"


def test_slots_with_keys_only_in_database_0_migrate_in_the_older_format() -> None:
    batches = []
    for client in (node(ALONE), node(ALONE, *FOUR)):
        state = client.harness.node.state
        client.ask("SET", "c", "v")
        stream = SlotStream(state.keyspaces, 1 << C)
        state.replication.watch(stream)
        client.ask("APPEND", "c", "w")
        if client.ask("SELECT", 1) == OK:
            client.ask("SET", "bar", "stays")
            client.ask("FLUSHDB")
        batches.append((stream.database_check(), stream.take_keys(), stream.take_changes()))
    assert batches[0] == batches[1]


def test_keys_in_another_database_count_for_the_slot_and_are_swept() -> None:
    stage = stage_of(*FOUR)
    writer, client = stage.connect(), stage.connect()
    writer.ask("SELECT", 2)
    writer.ask("MSET", *[word for number in range(700) for word in (f"{{bar}}{number}", "v")])
    assert client.ask("CLUSTER", "COUNTKEYSINSLOT", BAR) == 0
    assert b"key-count', 700" in repr(client.ask("CLUSTER", "SLOT-STATS", "SLOTSRANGE", BAR, BAR)).encode()
    for line in (f"SETSLOT {BAR} NODE {OTHER}", "FLUSHSLOTS", "RESET"):
        assert isinstance(client.ask("CLUSTER", *line.split()), ErrorReply)
    stage.cluster.claims.adopt(stage.cluster.topology.nodes[OTHER], 9, 1 << BAR, stage.now_ms)
    stage.talk(300)
    assert writer.ask("DBSIZE") == 0


def test_an_open_slot_refuses_commands_that_span_databases() -> None:
    client = stage_of(*FOUR).connect()
    client.ask("SET", "bar", "v")
    client.ask("CLUSTER", "SETSLOT", BAR, "MIGRATING", OTHER)
    client.ask("CLUSTER", "SETSLOT", C, "IMPORTING", OTHER)
    assert client.ask("MOVE", "bar", 1) == client.ask("COPY", "bar", "bar", "DB", 1) == TRY_AGAIN
    for line in ("MULTI", "SELECT 1", "SET bar new"):
        client.ask(*line.split())
    assert client.ask("EXEC") == TRY_AGAIN
    client.ask("ASKING")
    reply = client.ask("EVAL", "redis.call('SELECT', 1) redis.call('SET', KEYS[1], 1)", 1, "c")
    assert isinstance(reply, ErrorReply) and reply.text.startswith(b"TRYAGAIN")
    assert [len(keyspace) for keyspace in client.harness.node.state.keyspaces] == [1, 0, 0, 0]


def test_a_migrated_key_does_not_land_in_the_wrong_database() -> None:
    client = node(ALONE)
    client.ask("SET", "bar", "own")
    payload = client.ask("DUMP", "bar")
    assert isinstance(payload, bytes)
    client.ask("SELECT", 1)
    assert isinstance(client.ask("RESTORE-ASKING", "foo", 0, payload), ErrorReply)
    client.ask("SELECT", 0)
    assert client.ask("RESTORE-ASKING", "foo", 0, payload) == OK
