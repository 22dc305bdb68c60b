"""What a restart finds in the files of a node that has imported slots or given them away."""

from __future__ import annotations

import pytest

from redoubt.resp.replies import SimpleString
from tests.redoubt.cluster.movers import NODES, Source, keys_in, migrations_at, stage_of
from tests.redoubt.cluster.peers import Stage
from tests.redoubt.harness import Client

FIRST, LAST = 5461, 6000
OWN = keys_in(0, FIRST - 1, 2)
MOVING = keys_in(FIRST, LAST, 300)
RDB = ("--save", "3600", "1")
AOF = ("--appendonly", "yes")
CONFIGURATIONS = {"rdb": RDB, "forked": (*RDB, "--snapshot-mode", "fork"), "aof": AOF}
persistent = pytest.mark.parametrize("words", CONFIGURATIONS.values(), ids=CONFIGURATIONS)


def restarted(stage: Stage, words: tuple[str, ...], nodes_conf: str = "") -> Client:
    """Start a new node from the files as they are now."""
    again = Stage(nodes_conf or stage.files["nodes.conf"].decode(), *words, files=stage.files)
    again.talk(2_500)
    return again.connect()


def sent_snapshot(stage: Stage, keys: list[bytes], *capabilities: str) -> Source:
    source = Source(stage)
    assert source.establish(FIRST, LAST) == [SimpleString(b"OK")]
    source.say("CAPA", *capabilities)
    if keys:
        source.keys([(key, b"moved", 0) for key in keys])
    source.send(b"CLUSTER SYNCSLOTS SNAPSHOT-EOF\r\n")
    return source


def saved_snapshot(stage: Stage, keys: list[bytes]) -> Source:
    source = sent_snapshot(stage, keys, "PARTS", "SAVED")
    stage.talk(200)
    assert b"SAVED" in [reply[2] for reply in source.replies()]
    return source


def transfer(source: Source) -> None:
    assert source.say("PAUSED", 1)[-1][2] == b"READY"
    assert source.say("GRANT", 2)[0][2] == b"TAKEN"


def with_old_keys(*words: str) -> Stage:
    """Return a node whose RDB file has keys of slots that it does not own."""
    stage = stage_of(*words)
    for key in (*OWN, *MOVING):
        stage.node.state.keyspaces[0].store(key, b"old")
    stage.connect().ask("SAVE")
    return stage


def keys_at(client: Client) -> list[bytes]:
    return sorted(key for key in client.harness.node.state.keyspaces[0].all_keys())


def persistence_of(client: Client) -> dict[str, str]:
    lines = client.ask("INFO", "persistence").decode().split()
    return dict(line.split(":", 1) for line in lines if ":" in line)


def test_a_restarted_master_sweeps_the_slots_of_other_shards_and_counts_the_changes() -> None:
    client = restarted(with_old_keys(), ())
    assert keys_at(client) == sorted(OWN)
    assert persistence_of(client)["rdb_changes_since_last_save"] == str(len(MOVING))
    client.ask("SAVE")
    assert persistence_of(client)["rdb_changes_since_last_save"] == "0"


def test_a_restarted_master_keeps_the_keys_of_a_slot_that_it_imports_key_by_key() -> None:
    stage = with_old_keys()
    client = stage.connect()
    slot = client.ask("CLUSTER", "KEYSLOT", MOVING[0])
    client.ask("CLUSTER", "SETSLOT", slot, "IMPORTING", "b" * 40)
    kept = client.ask("CLUSTER", "GETKEYSINSLOT", slot, len(MOVING))
    assert MOVING[0] in kept and keys_at(restarted(stage, ())) == sorted([*OWN, *kept])


def test_slots_that_arrive_empty_leave_no_old_keys_in_memory_or_in_the_file() -> None:
    stage = with_old_keys(*RDB)
    transfer(saved_snapshot(stage, []))
    assert keys_at(stage.connect()) == keys_at(restarted(stage, RDB)) == sorted(OWN)


@persistent
def test_a_target_that_dies_right_after_the_transfer_has_the_keys(words: tuple[str, ...]) -> None:
    stage = stage_of(*words)
    transfer(saved_snapshot(stage, MOVING))
    assert keys_at(restarted(stage, words)) == sorted(MOVING)


@persistent
def test_a_target_that_dies_before_the_transfer_drops_the_keys(words: tuple[str, ...]) -> None:
    stage = stage_of(*words)
    saved_snapshot(stage, MOVING)
    client = restarted(stage, words, NODES)
    assert keys_at(client) == []
    assert Source(client.harness, name="f" * 40).establish(FIRST, LAST) == [SimpleString(b"OK")]


def test_a_target_keeps_the_keys_if_a_power_failure_cuts_the_transfer_from_its_aof() -> None:
    stage = stage_of(*AOF)
    source = saved_snapshot(stage, MOVING)
    synced = dict(stage.files)
    transfer(source)
    stage.files = {**synced, "nodes.conf": stage.files["nodes.conf"]}
    client = restarted(stage, AOF)
    assert keys_at(client) == keys_at(restarted(client.harness, AOF)) == sorted(MOVING)


@pytest.mark.parametrize("words", [RDB, AOF], ids=["rdb", "aof"])
def test_a_target_that_cannot_write_refuses_the_slots(words: tuple[str, ...]) -> None:
    stage = stage_of(*words)
    stage.disk_error = "No space left on device"
    source = sent_snapshot(stage, MOVING, "SAVED")
    stage.advance(200)
    assert [reply[2] for reply in source.replies() if reply[2] != b"ACK"] == [b"FAIL"]
    assert b"No space left" in migrations_at(stage.connect())[0]["message"]


def test_only_the_changes_after_the_save_count_as_unsaved() -> None:
    stage = stage_of(*RDB)
    source = saved_snapshot(stage, MOVING)
    source.changes([b"DEL", MOVING[0]])
    transfer(source)
    stage.talk(200)
    fields = persistence_of(stage.connect())
    assert (fields["rdb_changes_since_last_save"], fields["rdb_saves"]) == ("1", "1")


def test_a_save_that_runs_during_the_transfer_starts_again() -> None:
    stage = stage_of(*RDB)
    source = saved_snapshot(stage, MOVING)
    source.say("PAUSED", 1)
    stage.node.state.persistence.save_in_background(stage.now_ms)
    source.say("GRANT", 2)
    stage.connect().ask("DEL", MOVING[0])
    stage.talk(200)
    assert keys_at(restarted(stage, RDB)) == sorted(MOVING[1:])


def test_the_target_of_an_older_source_saves_after_the_transfer() -> None:
    stage = stage_of(*RDB)
    transfer(sent_snapshot(stage, MOVING, "PARTS"))
    stage.talk(200)
    assert keys_at(restarted(stage, RDB)) == sorted(MOVING)


def test_a_target_without_persistence_writes_no_file() -> None:
    stage = stage_of()
    transfer(saved_snapshot(stage, MOVING))
    stage.talk(200)
    assert list(stage.files) == ["nodes.conf"]
