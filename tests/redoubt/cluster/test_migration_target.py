"""A real target with a fake source: when imported keys are hidden, shown and dropped."""

from __future__ import annotations

from itertools import count

from redoubt.cluster.migration.staging import BUSY_US_MAX
from redoubt.cluster.slot_sweeper import KEYS_PER_TICK
from redoubt.data.keyspace.memory import used_memory
from redoubt.dispatch.request_memory import MANY_ARGUMENTS
from redoubt.resp.replies import ErrorReply, SimpleString, encode_command
from tests.redoubt.cluster.movers import ME, NAME, OTHER, Source, batch_of, keys_in, migrations_at, stage_of
from tests.redoubt.cluster.peers import Stage
from tests.redoubt.harness import Client
from tests.redoubt.replication.limited import MIB, limit_memory

FIRST, LAST = 5461, 6000
OK = SimpleString(b"OK")


def importing(*words: str) -> tuple[Stage, Source, Client]:
    stage = stage_of(*words)
    source = Source(stage)
    assert source.establish(FIRST, LAST) == [OK]
    return stage, source, stage.connect()


def switch(stage: Stage, source: Source) -> None:
    """Take the target through pause and grant."""
    source.say("SNAPSHOT-EOF")
    assert source.say("PAUSED", 1) == [[b"CLUSTER", b"SYNCSLOTS", b"READY", b"1"]]
    assert source.say("GRANT", 2)[0][2] == b"TAKEN"


def state_of(client: Client) -> tuple[bytes, bytes]:
    row = migrations_at(client)[0]
    assert isinstance(row["state"], bytes) and isinstance(row["message"], bytes)
    return row["state"], row["message"]


def test_arriving_keys_are_invisible_but_occupy_memory() -> None:
    stage, source, client = importing("--maxmemory-policy", "allkeys-lru")
    before = used_memory(stage.node.state.keyspaces)
    moving = keys_in(FIRST, LAST, 100)
    source.keys([(key, b"v" * 100, 0) for key in moving])
    assert client.ask("DBSIZE") == 0
    assert client.ask("KEYS", "*") == []
    assert client.ask("RANDOMKEY") is None
    assert client.ask("SCAN", 0, "COUNT", 1000) == [b"0", []]
    assert client.ask("CLUSTER", "COUNTKEYSINSLOT", FIRST) == 0
    moved = client.ask("GET", moving[0])
    assert isinstance(moved, ErrorReply) and moved.text.startswith(b"MOVED ")
    assert used_memory(stage.node.state.keyspaces) - before > 100 * 200


def test_every_batch_is_acknowledged_with_the_bytes_applied_so_far() -> None:
    _, source, _ = importing()
    (key,) = keys_in(FIRST, LAST, 1)
    first = source.keys([(key, b"v", 0)])[0]
    second = source.changes([b"SET", key, b"w"])[0]
    assert [first[2], second[2]] == [b"ACK", b"ACK"]
    assert int(second[3]) > int(first[3]) > 0


def test_the_source_is_stalled_while_a_replica_of_the_target_lags() -> None:
    stage = stage_of("--repl-diskless-sync-delay", "0")
    replica = stage.connect()
    replica.ask("REPLCONF", "listening-port", 7, "capa", "eof", "capa", "redoubt")
    replica.send(b"PSYNC ? -1\r\n")
    stage.talk(100)
    replica.send(b"REPLCONF ACK 0\r\n")
    limit_memory(stage, spare_bytes=4 * MIB)
    stage.connect().ask("CONFIG", "SET", "maxmemory", 2 * MIB)
    source, (key,) = Source(stage), keys_in(FIRST, LAST, 1)
    assert source.establish(FIRST, LAST) == [OK]
    stage.talk(100)
    replica.reads = False
    acknowledged = [int(source.changes([b"SET", key, b"x" * 50_000])[0][3]) for _ in range(140)]
    assert 4 * MIB < acknowledged[-1] == acknowledged[-10] < 6 * MIB
    replica.read_again()
    stage.talk(100)
    assert int(source.replies()[-1][3]) > 140 * 50_000


def test_batches_that_have_piled_up_take_turns_with_the_clients() -> None:
    stage, source, client = importing()
    stage.node.state.latency.clock_us = count(0, BUSY_US_MAX // 2).__next__
    (hidden,) = stage.node.state.keyspaces[0].arriving
    batches = [batch_of([(key, b"v", 0)]) for key in keys_in(FIRST, LAST, 7)]
    words = [b"CLUSTER", b"SYNCSLOTS", b"KEYS", NAME.encode()]
    stage.node.received(
        source.link, b"".join([encode_command([*words, one]) for one in batches]), stage.now_ms
    )
    stage.node.take_effects()
    assert len(hidden) == 2 and stage.node.wants_turn()
    assert client.ask("DBSIZE") == 0
    assert source.replies()[-1][2:] == [b"ACK", b"%d" % sum(map(len, batches))]
    switch(stage, source)
    assert client.ask("DBSIZE") == 7


def test_the_switch_shows_snapshot_and_changes_together() -> None:
    stage, source, client = importing()
    kept, changed, deleted, born, dated = keys_in(FIRST, LAST, 5)
    due_ms = stage.now_ms + 60_000
    source.keys([(key, b"old", 0) for key in (kept, changed, deleted)] + [(dated, b"5", due_ms)])
    source.changes([b"SET", changed, b"new"], [b"DEL", deleted], [b"SET", born, b"1"], [b"INCR", dated])
    switch(stage, source)
    assert [client.ask("GET", key) for key in (kept, changed, deleted, born, dated)] == [
        b"old",
        b"new",
        None,
        b"1",
        b"6",
    ]
    assert client.ask("PEXPIRETIME", dated) == due_ms
    assert client.ask("DBSIZE") == 4
    assert state_of(client) == (b"success", b"")


def test_slots_that_return_wait_until_their_old_keys_are_swept() -> None:
    stage = stage_of()
    source, client = Source(stage), stage.connect()
    *old, new = keys_in(FIRST, LAST, 2 * KEYS_PER_TICK)
    for key in old:
        stage.node.state.keyspaces[0].store(key, b"old")
    assert source.establish(FIRST, LAST) == [OK]
    assert source.keys([(new, b"new", 0)]) == [[b"CLUSTER", b"SYNCSLOTS", b"ACK", b"0"]]
    source.say("SNAPSHOT-EOF")
    assert source.say("PAUSED", 1) == []
    stage.talk(200)
    said = {words[2]: words[3] for words in source.replies()}
    assert said == {b"READY": b"1", b"ACK": b"%d" % len(batch_of([(new, b"new", 0)]))}
    assert client.ask("DBSIZE") == 0
    assert source.say("GRANT", 2)[0][2] == b"TAKEN"
    assert client.ask("KEYS", "*") == [new]


def test_the_slots_are_owned_under_an_epoch_above_all() -> None:
    stage, source, _ = importing()
    switch(stage, source)
    myself = stage.cluster.topology.myself
    assert myself.config_epoch > 3
    assert all(myself.slots >> slot & 1 for slot in (0, 5460, FIRST, LAST))
    assert b"connected 0-6000\n" in stage.files["nodes.conf"]
    claims = [message.slots for message in stage.peers[OTHER].got]
    assert claims[-1] == myself.slots


def test_the_grant_is_remembered_until_a_majority_has_heard_of_the_new_owner() -> None:
    stage, source, _ = importing()
    switch(stage, source)
    assert f"redoubt-slot-takings {NAME}:{OTHER}:{ME}:2:{FIRST}-{LAST}".encode() in stage.files["nodes.conf"]
    stage.talk(3_000)
    assert b"redoubt-slot-takings" not in stage.files["nodes.conf"]


def test_keys_that_are_due_are_kept_until_the_slots_are_ours() -> None:
    stage, source, client = importing()
    gone, kept = keys_in(FIRST, LAST, 2)
    source.keys([(gone, b"1", stage.now_ms + 50), (kept, b"1", 0)])
    stage.talk(500)
    hidden = stage.node.state.keyspaces[0].arriving[0]
    assert hidden.key_count == 2
    # The source may still extend a TTL that has expired by the target's clock.
    source.changes([b"PERSIST", gone])
    switch(stage, source)
    stage.talk(300)
    assert client.ask("MGET", gone) == [b"1"]


def test_a_flush_of_the_source_discards_the_imported_keys() -> None:
    stage, source, client = importing()
    before, after = keys_in(FIRST, LAST, 2)
    source.keys([(before, b"1", 0)])
    source.changes([b"FLUSHALL"], [b"SET", after, b"2"])
    switch(stage, source)
    assert client.ask("DBSIZE") == 1
    assert client.ask("GET", after) == b"2"


def test_a_flush_of_the_target_concerns_its_own_keys_only() -> None:
    stage, source, client = importing()
    (mine,) = keys_in(0, 100, 1)
    (arriving,) = keys_in(FIRST, LAST, 1)
    source.keys([(arriving, b"1", 0)])
    assert client.ask("SET", mine, "1") == OK
    assert client.ask("FLUSHALL") == OK
    switch(stage, source)
    assert client.ask("DBSIZE") == 1


def test_a_source_that_goes_away_leaves_nothing() -> None:
    stage, source, client = importing()
    before = used_memory(stage.node.state.keyspaces)
    source.keys([(key, b"v" * 100, 0) for key in keys_in(FIRST, LAST, 200)])
    source.close()
    stage.talk(100)
    assert state_of(client)[0] == b"failed"
    assert used_memory(stage.node.state.keyspaces) == before
    assert stage.cluster.migrations.context.dropped == []
    assert Source(stage).establish(FIRST, LAST) == [OK]


def test_an_unresponsive_source_times_out() -> None:
    stage, source, client = importing("--repl-timeout", "2")
    stage.talk(1_500)
    source.say("ACK")
    stage.talk(1_500)
    assert state_of(client)[0] == b"receiving-snapshot"
    stage.talk(1_000)
    assert state_of(client) == (b"failed", b"Timed out after too long with no interaction")


def test_a_target_without_room_refuses_before_it_loses_its_own_keys() -> None:
    stage, source, client = importing("--maxmemory", "1000000")
    items = [(key, b"v" * 5_000, 0) for key in keys_in(FIRST, LAST, 300)]
    for at in range(0, 300, 20):
        source.keys(items[at : at + 20])
    stage.talk(100)
    assert state_of(client) == (b"failed", b"Ran out of memory (OOM) during slot import")


def test_a_target_in_import_mode_has_room_without_maxmemory() -> None:
    stage, source, client = importing("--import-mode", "yes")
    items = [(key, b"v" * 5_000, 0) for key in keys_in(FIRST, LAST, 40)]
    source.keys(items[:20])
    source.keys(items[20:])
    stage.talk(100)
    assert state_of(client)[0] == b"receiving-snapshot"


def test_an_invalid_record_or_command_fails_the_import() -> None:
    stage, source, client = importing()
    source.say("KEYS", NAME, b"\xf7 no such type")
    assert state_of(client)[0] == b"failed"
    stage.talk(50)
    source = Source(stage)
    assert source.establish(FIRST, LAST) == [OK]
    source.changes([b"NO-SUCH-COMMAND", b"x"])
    assert state_of(client) == (b"failed", b"Unknown command b'NO-SUCH-COMMAND'")


def test_a_batch_that_is_cut_off_ends_the_import() -> None:
    _stage, source, client = importing()
    source.say("STREAM", NAME, b"*3\r\n$3\r\nSET\r\n$1\r\na")
    assert state_of(client)[0] == b"failed"


def test_a_grant_without_ready_is_not_obeyed() -> None:
    stage, source, client = importing()
    source.keys([(key, b"1", 0) for key in keys_in(FIRST, LAST, 3)])
    source.say("GRANT", 2)
    assert state_of(client) == (b"failed", b"The source granted the slots too late")
    assert stage.cluster.topology.owners[FIRST] is not stage.cluster.topology.myself
    assert client.ask("DBSIZE") == 0


def test_a_grant_that_is_read_late_is_not_obeyed() -> None:
    """A frozen target reads the grant late, and the source may have given up long before."""
    stage, source, client = importing()
    source.say("SNAPSHOT-EOF")
    source.say("PAUSED", 1)
    stage.talk(2_000)
    source.say("GRANT", 2)
    assert state_of(client) == (b"failed", b"The source granted the slots too late")


def test_a_pause_that_was_not_enough_is_followed_by_another() -> None:
    _stage, source, client = importing()
    (key,) = keys_in(FIRST, LAST, 1)
    source.say("SNAPSHOT-EOF")
    assert source.say("PAUSED", 1)[0][2:] == [b"READY", b"1"]
    source.say("RESUMED", 1)
    source.changes([b"SET", key, b"later"])
    assert source.say("PAUSED", 2)[0][2:] == [b"READY", b"2"]
    source.say("GRANT", 2)
    assert client.ask("GET", key) == b"later"


def test_slots_that_left_the_source_are_not_taken() -> None:
    stage, _source, client = importing()
    stage.cluster.topology.set_owner(FIRST, stage.cluster.topology.nodes["d" * 40])
    stage.talk(100)
    assert state_of(client) == (b"failed", b"Slots are no longer served by the source")


def test_a_source_that_lost_the_link_learns_the_outcome() -> None:
    stage, source, client = importing()
    asker = stage.connect()
    ask = ("CLUSTER", "SYNCSLOTS", "OUTCOME", NAME, OTHER, FIRST, LAST)
    assert asker.ask(*ask) == [b"unknown"]
    assert state_of(client)[0] == b"failed"  # an ungranted import is aborted before the reply
    source = Source(stage)
    assert source.establish(FIRST, LAST) == [OK]
    switch(stage, source)
    epoch = b"%d" % stage.cluster.topology.myself.config_epoch
    assert asker.ask(*ask) == [b"taken", ME.encode(), epoch]


def test_the_log_of_finished_moves_is_bounded() -> None:
    stage = stage_of("--cluster-slot-migration-log-max-len", "2")
    client = stage.connect()
    for number in range(4):
        source = Source(stage, name=f"{number}" * 40)
        assert source.establish(FIRST, LAST) == [OK]
        source.close()
        stage.talk(30)
    assert [row["name"] for row in migrations_at(client)] == [b"3" * 40, b"2" * 40]


def test_status_reports_a_sweep_until_the_keys_are_gone() -> None:
    stage = stage_of()
    client = stage.connect()

    def sweeping_and_keys() -> tuple[int, int]:
        status = client.ask("REDOUBT", "STATUS")
        fields = dict(zip(status[::2], status[1::2], strict=True))
        return fields[b"sweeping"], fields[b"keys"]

    for key in keys_in(FIRST, LAST, 8 * KEYS_PER_TICK):
        stage.node.state.keyspaces[0].store(key, b"old")
    stage.cluster.migrations.sweeper.add_foreign()
    assert sweeping_and_keys()[0] == 1
    stage.talk(1_000)
    assert sweeping_and_keys() == (0, 0)


def test_status_counts_running_imports() -> None:
    _, _, client = importing()
    status = client.ask("REDOUBT", "STATUS")
    assert isinstance(status, list)
    fields = dict(zip(status[::2], status[1::2], strict=True))
    assert (fields[b"exports"], fields[b"imports"]) == (0, 1)
    assert fields[b"write-error"] == b""


def test_a_replica_receives_an_imported_change_only_within_its_batch() -> None:
    stage = stage_of("--repl-diskless-sync-delay", "0")
    replica = stage.connect()
    replica.ask("REPLCONF", "listening-port", 7, "capa", "eof", "capa", "redoubt")
    replica.send(b"PSYNC ? -1\r\n")
    stage.talk(100)
    limit_memory(stage, spare_bytes=200 * MIB)
    source, (key,) = Source(stage), keys_in(FIRST, LAST, 1)
    assert source.establish(FIRST, LAST) == [OK]
    before = stage.node.state.replication.offset
    # Under a memory limit, this command runs in portions, which a client's session would propagate.
    change = [b"SADD", key, *(b"member %d" % number for number in range(MANY_ARGUMENTS))]
    source.changes(change)
    assert (stage.node.state.replication.offset - before) // len(encode_command(change)) == 1
