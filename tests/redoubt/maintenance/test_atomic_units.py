"""The hard memory limit refuses a transaction or a script before its first write, or lets it finish."""

import pytest

from redoubt.data.keyspace.memory import used_memory
from redoubt.data.native.memory import heap
from redoubt.hooks.memory import SHED_CACHES
from redoubt.maintenance.memory.levels import Levels
from redoubt.resp.replies import OK, encode_command
from tests.redoubt.harness import Harness
from tests.redoubt.maintenance.test_governor import (
    LEVELS,
    LIMIT,
    Holder,
    field,
    govern,
    server,
    stalled_reader,
    write,
)
from tests.redoubt.replication.network import dataset, pair
from tests.redoubt.traced_memory import LIMIT_BYTES, budget_of, names_the_limit

EVENTS = [b"%05d" % number * 2000 for number in range(200)]
# A client's reply may exceed the budget of reads by this much, but not a reply within a script.
REPLY_EXCESS_BYTES = Levels(LIMIT_BYTES).replies - Levels(LIMIT_BYTES).reads
TOO_MANY = {"transaction": EVENTS * 3 + EVENTS[:100], "script": EVENTS}
STOPPED = b"was stopped after it had written"


def with_events(events):
    client = Harness().connect()
    client.ask("RPUSH", "events", *events)
    return client


def run_unit(client, kind, *lines):
    """Run the commands as a transaction, or in a script that ignores errors. Return the unit's reply."""
    if kind == "transaction":
        return client.pipeline("MULTI", *lines, "EXEC")[-1]
    calls = ", ".join(f"redis.pcall({', '.join(map(repr, line.split()))})" for line in lines)
    return client.ask("EVAL", f"return {{{calls}}}", 0)


def leave(process, level, size_bytes):
    process.fixed += level - size_bytes - process.unreclaimable_bytes()


both_kinds = pytest.mark.parametrize("kind", ["transaction", "script"])


@both_kinds
@pytest.mark.parametrize("read", ["LRANGE events 0 -1", "LPOP events 1000"])
def test_nothing_is_deleted_after_a_refused_read(kind, read):
    client = with_events(TOO_MANY[kind])
    with budget_of(client, 1 << 20, (2 << 20) + REPLY_EXCESS_BYTES * (kind == "transaction")):
        reply = run_unit(client, kind, "LLEN events", read, "DEL events")
    assert reply.text.startswith(b"EXECABORT" if kind == "transaction" else b"OOM")
    assert b"OOM the reply does not fit" in reply.text
    assert client.ask("LLEN", "events") == len(TOO_MANY[kind])
    assert field(client, "memory_limit_stopped_units") == "0"


@both_kinds
def test_a_unit_that_has_written_gets_more_memory_than_one_that_only_reads(kind):
    client = with_events(TOO_MANY[kind])
    with budget_of(client, 1 << 20, 4 * sum(map(len, TOO_MANY[kind]))):  # The client's copies are traced too.
        assert run_unit(client, kind, "INCR n", "LRANGE events 0 -1", "INCR n") == [1, TOO_MANY[kind], 2]
    with budget_of(client, 1 << 20, (2 << 20) + REPLY_EXCESS_BYTES):
        assert b"OOM the reply does not fit" in run_unit(client, kind, "LRANGE events 0 -1").text


@both_kinds
def test_a_unit_that_has_written_takes_the_memory_of_caches_and_other_clients(kind):
    harness, process, client = server("--maxmemory", "10mb")
    reader, cache = stalled_reader(harness, client, 3 << 20), Holder(1 << 20)
    harness.node.state.memory.add_holder(cache, SHED_CACHES)
    leave(process, LEVELS.work, 0)
    assert run_unit(client, kind, "INCR n", "SETRANGE big 5000000 x", "INCR n") == [1, 5_000_001, 2]
    assert reader.is_closed and cache.size == 0


@both_kinds
def test_the_last_resort_runs_no_later_command_and_is_reported(kind, caplog):
    _, _, client = server()
    reply = run_unit(client, kind, "INCR n", "SETRANGE big 20000000 x", "DEL n")
    if kind == "transaction":
        assert reply == [1, reply[1], reply[1]]
        reply = reply[1]
    assert names_the_limit(reply) and STOPPED in reply.text
    assert client.ask("MGET", "n", "big") == [b"1", None]
    assert field(client, "memory_limit_stopped_units") == "1" and "Stopped a transaction" in caplog.text
    assert run_unit(client, kind, "INCR n") == [2]


def test_a_refused_script_ends_its_transaction():
    _, _, client = server()
    client.pipeline("SET n 1", "MULTI")
    client.ask("EVAL", "return string.rep('x', 2e7)", 0)
    assert client.pipeline("DEL n", "EXEC")[-1].text.startswith(b"EXECABORT")
    assert client.ask("GET", "n") == b"1"


def test_a_script_still_writes_after_its_transaction_has_exceeded_maxmemory():
    client = Harness("--maxmemory", "1mb").connect()
    client.pipeline("MULTI", "SETRANGE big 2000000 x")
    client.ask("EVAL", "return redis.call('INCR', 'n')", 0)
    assert client.ask("EXEC") == [2_000_001, 1]


def test_a_script_may_use_more_than_its_first_allowance():
    harness, process, client = server()
    process.held_by = harness.node.state.scripting.scripts.lua.memory_bytes
    script = "local rows = {} for i = 1, 40000 do rows[i] = {id = i, name = 'u' .. i} end return #rows"
    assert client.ask("EVAL", script, 0) == 40_000


def test_a_script_waits_with_the_other_writers_before_it_begins():
    harness, process, client = server()
    process.gaps, process.is_stuck = LEVELS.writes + 1, True
    harness.advance(100)
    assert client.pipeline("EVAL return(redis.call([[SET]],1,1)) 0") == []
    process.is_stuck = False
    harness.advance(100)
    assert client.replies() == [OK]


@pytest.mark.parametrize(
    "lines",
    [
        ["LPOP events 200"],
        ["LPOP events", "LRANGE events 0 -1"],
        ["MULTI", "LPOP events", "LRANGE events 0 -1", "EXEC"],
        ["EVAL return(redis.call(ARGV[1],KEYS[1])) 1 events LPOP", "LRANGE events 0 -1"],
    ],
    ids=["alone", "pipeline", "transaction", "script"],
)
def test_the_receiver_of_popped_data_is_not_closed_and_no_key_is_evicted_for_it(lines):
    harness, process, client = server("--maxmemory-policy", "allkeys-lru")
    client.ask("RPUSH", "events", *EVENTS), client.ask("SET", "other", 1)
    receiver = harness.connect()
    receiver.reads = False
    receiver.pipeline(*lines)
    assert client.ask("LLEN", "events") < len(EVENTS)
    receiver.session.sent_ms = harness.now_ms
    leave(process, LEVELS.critical, LEVELS.step)
    harness.advance(500)
    assert not receiver.is_closed and client.info("stats")["evicted_keys"] == "0"


def test_a_write_whose_reply_was_sent_does_not_protect_a_reader():
    harness, process, client = server()
    client.ask("RPUSH", "events", *EVENTS)
    client.reads = False
    client.pipeline("LRANGE events 0 -1")
    client.session.sent_ms = harness.now_ms
    leave(process, LEVELS.critical, LEVELS.step)
    harness.advance(500)
    assert client.is_closed


def test_a_read_takes_the_memory_of_a_backlog_that_no_replica_needs():
    network, master, replica = pair("--repl-backlog-size", "4mb")
    process, client = govern(master), master.connect()
    for event in EVENTS * 2:
        client.ask("RPUSH", "events", event)
    network.run(200)
    leave(process, LEVELS.reads, 0)
    assert client.ask("LRANGE", "events", 0, 199) == EVENTS
    client.ask("SET", "later", 1)
    network.run(200)
    assert replica.connect().ask("GET", "later") == b"1" and client.info("stats")["sync_full"] == "1"


def test_a_transaction_returns_more_than_the_data_that_it_leaves():
    _, _, client = server("--proto-max-bulk-len", "1mb")
    client.ask("RPUSH", "events", *EVENTS)
    assert run_unit(client, "transaction", "LPOP events 200") == [EVENTS]


def test_a_script_cannot_copy_more_than_a_restart_can_load():
    harness, process, client = server("--maxmemory", "8mb")
    process.unreclaimable_bytes = lambda: 1 << 20
    client.ask("SET", "original", EVENTS[0])
    assert STOPPED in client.ask("EVAL", "for i = 1, 9000 do redis.call('COPY', 'original', i) end", 0).text
    assert used_memory(harness.node.state.keyspaces) < LEVELS.units


def test_a_fuller_replica_applies_a_stopped_script_and_its_cleanup_without_a_pass_for_each_write():
    network, master, replica = pair("--maxmemory", "8mb")
    govern(master)
    process, releases, client = govern(replica), [], master.connect()
    process.fixed = LEVELS.step
    process.release_memory_slice = lambda: bool(releases.append(1))
    script = "for i = 1, 9000 do redis.call('SETRANGE', i, 4000, 'x') end"
    assert STOPPED in client.ask("EVAL", script, 0).text
    network.run(100)
    assert replica.connect().ask("DBSIZE") == client.ask("DBSIZE") and len(releases) < 40
    assert not replica.node.state.replication.link.session.is_paused


def test_a_replica_abandons_a_transaction_that_would_get_it_killed_and_syncs_again():
    network, master, replica = pair("--maxmemory", "8mb")
    govern(master)
    govern(replica).fixed = 2 * LEVELS.margin
    client, script = master.connect(), "for i = 1, 9000 do redis.call('HSET', 'h', i, ARGV[1]) end"
    client.ask("SET", "kept", 1)
    assert STOPPED in client.ask("EVAL", script, 0, EVENTS[0]).text
    client.ask("DEL", "h")
    network.run(50)
    assert replica.node.state.memory.peak_bytes < LIMIT
    reason = replica.connect().info("replication")["replica_out_of_sync_reason"]
    assert reason.startswith("HSET failed: OOM the transaction does not fit")
    network.run(3000)
    assert dataset(replica) == dataset(master) and client.ask("WAIT", 1, 0) == 1


def test_a_replica_finishes_a_small_transaction_that_crosses_the_level_where_it_stops_reading():
    network, master, replica = pair("--maxmemory", "8mb")
    process, client = govern(replica), master.connect()
    assert client.ask("EVAL", "for i = 1, 15 do redis.call('SET', i, ARGV[1]) end", 0, EVENTS[0]) is None
    leave(process, LEVELS.critical, 50_000)
    network.settle()
    assert replica.node.state.memory.is_critical
    assert dataset(replica) == dataset(master) and client.info("stats")["sync_full"] == "1"


def test_a_replica_does_not_abandon_a_small_transaction_for_the_memory_of_an_earlier_command():
    network, master, replica = pair("--maxmemory", "8mb")
    process, client = govern(replica), master.connect()
    client.pipeline("SETRANGE big 1700000 x", "MULTI", "INCR a", "INCR b", "EXEC", "DEL big")
    leave(process, LEVELS.writes, 50_000)
    network.run(3000)
    assert replica.node.state.memory.peak_bytes > LEVELS.critical + LEVELS.step
    assert dataset(replica) == dataset(master) and client.info("stats")["sync_full"] == "1"


def test_an_allow_oom_script_can_delete_the_keys_of_a_stopped_script():
    _, _, client = server("--maxmemory", "8mb")
    assert STOPPED in client.ask("EVAL", "for i = 1, 900 do redis.call('SETRANGE', i, 4e4, 'x') end", 0).text
    cleanup = "#!lua flags=allow-oom\nfor i = 1, 900 do redis.call('DEL', i) end return redis.call('DBSIZE')"
    assert client.ask("EVAL", cleanup, 0) == 0


def test_a_lower_limit_evicts_keys_and_spares_an_open_transaction():
    harness, _, client = server("--maxmemory", "10mb", "--maxmemory-policy", "allkeys-lru")
    write(harness.advance, client, range(1000))
    client.ask("MULTI"), client.ask("RPUSH", "events", *EVENTS[:10])
    harness.connect().ask("CONFIG", "SET", "memory-limit", "8mb")
    client.send(b"EXEC\r\n")
    harness.advance(1000)
    assert client.replies() == [[10]] and client.ask("DBSIZE") < 700


def test_small_scripts_that_pass_maxmemory_are_refused_before_they_would_be_stopped():
    harness, _, client = server("--maxmemory", "8mb")
    script = b"redis.call('DEL', 'lock') return redis.call('SETRANGE', ARGV[1], 5e4, 'x')"
    for number in range(330):
        client.send(encode_command([b"EVAL", script, b"0", b"%d" % number]))
        harness.advance(10)
    assert client.replies()[-1].text.startswith(b"OOM the script does not fit")
    assert field(client, "memory_limit_stopped_units") == "0"


def test_a_script_does_not_wait_for_memory_that_the_dataset_holds():
    harness, process, client = server("--maxmemory", "1mb")
    client.ask("RPUSH", "events", *EVENTS)
    process.gaps, process.is_stuck = LEVELS.critical, True
    harness.advance(100)
    assert names_the_limit(client.ask("EVAL", "return redis.call('DEL', 'lock')", 0))


def test_a_deletion_during_a_pass_evicts_no_key(monkeypatch):
    harness, process, client = server("--maxmemory-policy", "allkeys-lru")
    write(harness.advance, client, range(100))
    client.ask("RPUSH", "events", *EVENTS)

    def delete_late(*_):
        if harness.node.state.keyspaces[0].delete(b"events"):
            process.gaps = 2 << 20
        return 0

    monkeypatch.setattr(heap, "count_slabs", delete_late)
    leave(process, LEVELS.writes, -LEVELS.step)
    harness.advance(500)
    assert client.ask("DBSIZE") == 100
