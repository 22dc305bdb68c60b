"""The append-only file of one server on a disk that the test plays: what is written, what is loaded."""

from __future__ import annotations

from itertools import product

import pytest

from redoubt.resp.replies import ErrorReply, SimpleString, encode_command
from tests.redoubt.harness import READ_BYTES, Harness

OK = SimpleString(b"OK")
DIRECTORY = "/data/appendonlydir"
MANIFEST = f"{DIRECTORY}/appendonly.aof.manifest"


def server(*words: str, files: dict[str, bytes] | None = None) -> Harness:
    """A server that logs, with its files; started and loaded."""
    return Harness("--appendonly", "yes", "--enable-debug-command", "yes", *words, files=dict(files or {}))


def restarted(old: Harness, *words: str) -> Harness:
    """Another process on the same disk."""
    return server(*words, files=old.files)


def increment(made: Harness) -> bytes:
    """The increment that is being written."""
    name = made.files[MANIFEST].split(b"\n")[-2].split()[1].decode()
    return made.files[f"{DIRECTORY}/{name}"]


def test_a_server_begins_with_a_base_and_an_increment_that_the_manifest_names():
    made = server()
    assert made.files[MANIFEST] == (
        b"file appendonly.aof.1.base.rdb seq 1 type b\nfile appendonly.aof.1.incr.aof seq 1 type i\n"
    )
    assert made.files[f"{DIRECTORY}/appendonly.aof.1.base.rdb"].startswith(b"REDIS0010")


def test_acknowledged_writes_survive_a_restart():
    made = server()
    client = made.connect()
    client.ask("SET", "text", "1")
    client.ask("SELECT", "3")
    client.ask("RPUSH", "list", "a", "b")
    client.ask("SET", "short", "x", "PX", "100")
    made.advance(200)
    again = restarted(made).connect()
    assert again.ask("GET", "text") == b"1"
    again.ask("SELECT", "3")
    assert again.ask("LRANGE", "list", "0", "-1") == [b"a", b"b"]
    assert again.ask("EXISTS", "short") == 0


def test_decisions_are_logged_and_nothing_expires_while_they_are_replayed():
    made = server()
    client = made.connect()
    client.ask("SET", "key", "1", "PX", "50")
    client.ask("APPEND", "key", "2")
    files = dict(made.files)  # of what follows in this process nothing is on the disk
    made.advance(1000)
    again = server(files=files)
    again.advance(1000)
    assert again.connect().ask("EXISTS", "key") == 0


def test_a_transaction_is_logged_whole_and_a_torn_one_is_cut_off():
    made = server()
    client = made.connect()
    client.ask("SET", "before", "1")
    client.ask("MULTI")
    client.ask("SET", "a", "1")
    client.ask("SET", "b", "1")
    client.ask("EXEC")
    logged = increment(made)
    start, end = logged.index(b"*1\r\n$5\r\nMULTI"), logged.index(b"*1\r\n$4\r\nEXEC")
    path = f"{DIRECTORY}/appendonly.aof.1.incr.aof"
    for cut in range(start, len(logged)):
        files = made.files | {path: logged[:cut]}
        again = server(files=files)
        client = again.connect()
        assert client.ask("MGET", "before", "a", "b") == [b"1", None, None], cut
        assert again.files[path] == logged[:start]
    assert end > start


def test_a_torn_tail_ends_the_start_if_that_is_wanted():
    made = server()
    made.connect().ask("SET", "key", "1")
    path = f"{DIRECTORY}/appendonly.aof.1.incr.aof"
    made.files[path] = made.files[path][:-3]
    assert restarted(made, "--aof-load-truncated", "no").exit_code == 1
    assert restarted(made).exit_code is None


@pytest.mark.parametrize("garbage", [b"SET key 2\r\n", b"*2\r\nx", b"*1\r\n$7\r\nNONSENSE\r\n"])
def test_garbage_ends_the_start(garbage, caplog):
    made = server()
    made.connect().ask("SET", "key", "1")
    path = f"{DIRECTORY}/appendonly.aof.1.incr.aof"
    made.files[path] += garbage + b"*1\r\n$4\r\nPING\r\n"
    assert restarted(made).exit_code == 1
    assert f"{path} at byte" in caplog.text


@pytest.mark.parametrize("lines", [["SELECT 3", "SET key other", "FLUSHDB"], ["MOVE key 3"]])
def test_a_write_to_a_database_that_is_not_there_ends_the_start(lines, caplog):
    made = server()
    client = made.connect()
    for line in ["SET key 1", *lines]:
        client.ask(*line.split())
    assert restarted(made, "--databases", "2").exit_code == 1
    assert "a database below 2 (directive databases or cluster-databases)" in caplog.text


def test_a_log_may_name_a_database_that_is_not_there_if_it_writes_nothing_to_it():
    made = server()
    made.connect().ask("SET", "key", "1")
    later = [[b"SELECT", b"3"], [b"PING"], [b"SELECT", b"0"], [b"INCR", b"key"]]
    made.files[f"{DIRECTORY}/appendonly.aof.1.incr.aof"] += b"".join(map(encode_command, later))
    assert restarted(made, "--databases", "2").connect().ask("GET", "key") == b"2"


def test_a_file_that_the_manifest_names_must_be_there(caplog):
    made = server()
    del made.files[f"{DIRECTORY}/appendonly.aof.1.base.rdb"]
    assert restarted(made).exit_code == 1
    assert "appendonly.aof.1.base.rdb cannot be read: No such file or directory" in caplog.text


@pytest.mark.parametrize(
    "text",
    [
        b"",
        b"file x seq 1\n",
        b"file a/b seq 1 type b\n",
        b"file a seq 0 type b\n",
        b"file a seq 1 type z\n",
        b"file a seq 2 type i\nfile b seq 1 type i\n",
        b"file a seq 1 type b\nfile b seq 2 type b\n",
    ],
)
def test_a_corrupt_manifest_stops_the_start(text, caplog):
    made = server()
    made.files[MANIFEST] = text
    assert restarted(made).exit_code == 1
    assert "appendonly.aof.manifest at byte" in caplog.text


def test_without_a_log_the_snapshot_is_loaded_and_becomes_its_base():
    made = Harness()
    client = made.connect()
    client.ask("SET", "key", "1")
    assert client.ask("SAVE") == OK
    logging = server(files=made.files)
    assert logging.connect().ask("GET", "key") == b"1"
    del logging.files["/data/dump.rdb"]
    assert restarted(logging).connect().ask("GET", "key") == b"1"


def test_the_one_file_of_older_versions_is_loaded():
    old = b"*3\r\n$3\r\nSET\r\n$3\r\nkey\r\n$1\r\n1\r\n"
    made = server(files={"/data/appendonly.aof": old})
    assert made.connect().ask("GET", "key") == b"1"
    assert MANIFEST in made.files


def test_the_one_file_of_older_versions_may_hold_failing_commands_scripts_and_messages():
    lines = [
        "select 0",
        "SET text x",
        "INCR text",
        "PUBLISH news hello",
        "EVAL return(redis.call('set',KEYS[1],ARGV[1])) 1 scripted y",
        "SCRIPT FLUSH",
        "SELECT 5",
        "SET last z",
    ]
    old = b"".join(encode_command(line.encode().split()) for line in lines)
    client = server(files={"/data/appendonly.aof": old}).connect()
    assert client.pipeline("MGET text scripted last", "SELECT 5", "GET last") == [
        [b"x", b"y", None],
        OK,
        b"z",
    ]


def test_relative_times_of_older_versions_count_from_the_load_on():
    script = (
        b"redis.call('set',KEYS[1],'7'); redis.call('expire',KEYS[1],500); return redis.call('ttl',KEYS[1])"
    )
    commands = [
        [b"SELECT", b"0"],
        [b"SETEX", b"a", b"500", b"1"],
        [b"SET", b"b", b"1", b"PX", b"500000"],
        [b"SET", b"c", b"1"],
        [b"EXPIRE", b"c", b"500"],
        [b"EVAL", script, b"1", b"d"],
        [b"HSET", b"h", b"f", b"1"],
        [b"HEXPIRE", b"h", b"500", b"FIELDS", b"1", b"f"],
        [b"SET", b"old", b"1"],
        [b"PEXPIREAT", b"old", b"1000"],
    ]
    made = server(files={"/data/appendonly.aof": b"".join(map(encode_command, commands))})
    client = made.connect()
    assert [client.ask("TTL", key) for key in "abcd"] == [500] * 4
    assert client.ask("HTTL", "h", "FIELDS", "1", "f") == [500]
    assert client.ask("EXISTS", "old") == 0
    made.advance(501_000)
    assert client.ask("EXISTS", "a", "b", "c", "d", "h") == 0


def test_the_torn_tail_of_the_one_file_is_cut_off_if_that_is_wanted(caplog):
    old = encode_command([b"SET", b"key", b"1"]) + encode_command([b"SET", b"key", b"2"])[:-3]
    made = server(files={"/data/appendonly.aof": old})
    assert made.connect().ask("GET", "key") == b"1"
    assert restarted(made).connect().ask("GET", "key") == b"1"
    refused = server("--aof-load-truncated", "no", files={"/data/appendonly.aof": old})
    assert refused.exit_code == 1
    assert "run redis-check-aof --fix on the file, or set aof-load-truncated to yes" in caplog.text


def test_the_torn_tail_of_a_base_without_increments_is_cut_off():
    whole = encode_command([b"SET", b"key", b"1"])
    path = f"{DIRECTORY}/appendonly.aof.1.base.aof"
    files = {MANIFEST: b"file appendonly.aof.1.base.aof seq 1 type b\n", path: whole + whole[:-1]}
    made = server(files=files)
    made.connect().ask("SET", "other", "2")
    assert made.files[path] == whole
    assert restarted(made).connect().ask("MGET", "key", "other") == [b"1", b"2"]


@pytest.mark.parametrize("preamble", ["yes", "no"])
def test_a_rewrite_replaces_the_log_and_keeps_concurrent_writes(preamble):
    made = server("--aof-use-rdb-preamble", preamble)
    client = made.connect()
    for number in range(200):
        client.ask("SET", "key", str(number))
    assert client.ask("BGREWRITEAOF") == SimpleString(b"Background append only file rewriting started")
    client.ask("SET", "other", "1")
    made.advance(1000)
    assert made.files[MANIFEST].count(b"\n") == 2
    assert len(increment(made)) < 500
    assert sorted(path for path in made.files if "seq" not in path and ".1." in path) == []
    client.ask("SET", "last", "1")
    again = restarted(made).connect()
    assert again.ask("MGET", "key", "other", "last") == [b"199", b"1", b"1"]


@pytest.mark.parametrize("appendonly", ["yes", "no"])
def test_info_shows_a_started_rewrite_at_once(appendonly):
    made = server("--appendonly", appendonly)
    client = made.connect()
    client.received = b""
    client.send(b"INCR n\r\nBGREWRITEAOF\r\nINCR n\r\nINFO persistence\r\nBGREWRITEAOF\r\n")
    assert b"rewriting started" in client.received and b"already in progress" in client.received
    assert b"aof_rewrite_in_progress:1\r\naof_rewrite_scheduled:0" in client.received
    made.advance(1000)
    assert restarted(made).connect().ask("GET", "n") == b"2"


def test_a_rewrite_during_a_save_is_scheduled():
    made = server()
    client = made.connect()
    client.received = b""
    client.send(b"BGSAVE\r\nBGREWRITEAOF\r\nINFO persistence\r\n")
    assert b"rewriting scheduled" in client.received
    assert b"aof_rewrite_in_progress:0\r\naof_rewrite_scheduled:1" in client.received


def test_a_log_that_has_doubled_is_rewritten_by_itself():
    made = server("--auto-aof-rewrite-min-size", "1000")
    client = made.connect()
    for _ in range(100):
        client.ask("SET", "key", "x" * 100)
    made.advance(1000)
    assert b"base.rdb seq 2" in made.files[MANIFEST]
    assert client.ask("INFO", "persistence").count(b"aof_rewrites:1") == 1


def test_logging_is_switched_on_and_off_while_the_server_runs():
    made = Harness()
    client = made.connect()
    client.ask("SET", "before", "1")
    assert client.ask("CONFIG", "SET", "appendonly", "yes") == OK
    client.ask("SET", "after", "1")
    made.advance(500)
    assert restarted(made).connect().ask("MGET", "before", "after") == [b"1", b"1"]
    assert client.ask("CONFIG", "SET", "appendonly", "no") == OK
    client.ask("SET", "unlogged", "1")
    made.advance(500)
    assert restarted(made).connect().ask("MGET", "before", "unlogged") == [b"1", None]
    assert client.ask("CONFIG", "SET", "appendonly", "yes") == OK
    made.advance(500)
    assert restarted(made).connect().ask("MGET", "before", "unlogged") == [b"1", b"1"]


@pytest.mark.parametrize("error", ["No space left on device", "Read-only file system", "Input/output error"])
@pytest.mark.parametrize("policy", ["always", "everysec", "no"])
def test_a_failing_disk_refuses_writes_serves_reads_and_is_recovered_from(policy, error):
    made = server("--appendfsync", policy)
    client = made.connect()
    client.ask("SET", "key", "1")
    made.disk_error = error
    client.send(encode_command([b"SET", b"key", b"2"]))
    if policy == "always":
        assert client.is_closed  # it was not told OK
        client = made.connect()
    else:
        assert client.replies() == [OK]
    refusal = client.ask("SET", "key", "3")
    assert refusal == ErrorReply(b"MISCONF Errors writing to the AOF file: " + error.encode())
    assert client.ask("GET", "key") == b"2"
    assert b"aof_last_write_status:err" in client.ask("INFO", "persistence")
    made.disk_error = ""
    made.advance(1500)
    assert client.ask("SET", "other", "1") == OK
    assert b"aof_last_write_status:ok" in client.ask("INFO", "persistence")
    assert restarted(made).connect().ask("MGET", "key", "other") == [b"2", b"1"]


def test_after_a_failed_sync_writes_are_taken_again_once_there_is_a_new_base():
    made = server()
    client = made.connect()
    client.ask("SET", "key", "1")
    made.disk_error = "Input/output error"
    made.advance(1500)  # nothing is written, and the sync of the second fails
    assert client.ask("SET", "key", "2") != OK
    made.disk_error = ""
    made.advance(3000)
    assert client.ask("SET", "key", "3") == OK
    assert restarted(made).connect().ask("GET", "key") == b"3"


def test_a_rewrite_on_a_full_disk_is_begun_again_at_intervals(caplog):
    caplog.set_level("INFO")
    made = server()
    client = made.connect()
    client.ask("SET", "key", "1")
    made.disk_error = "No space left on device"
    client.ask("SET", "key", "2")
    client.ask("BGREWRITEAOF")
    made.advance(60_000)
    assert 3 < caplog.text.count("rewriting started") < 15
    made.disk_error = ""
    made.advance(11_000)
    assert client.ask("SET", "other", "1") == OK
    assert restarted(made).connect().ask("MGET", "key", "other") == [b"2", b"1"]


@pytest.mark.parametrize("full_ms", [2000, 60_000, 1_800_000])
def test_a_log_that_was_switched_on_on_a_full_disk_stops_no_write_for_long_afterwards(full_ms):
    made = Harness()
    client = made.connect()
    client.ask("SET", "key", "1")
    made.disk_error = "No space left on device"
    assert client.ask("CONFIG", "SET", "appendonly", "yes") == OK
    made.advance(full_ms)
    assert client.ask("SET", "key", "2") != OK
    made.disk_error = ""
    made.advance(11_000)
    assert client.ask("SET", "key", "3") == OK
    assert restarted(made).connect().ask("GET", "key") == b"3"


def test_a_log_that_is_read_in_pieces_ends_at_the_same_place_in_the_history():
    made = server()
    client = made.connect()
    for number in range(60):
        client.ask("SET", f"key:{number}", "v" * number)
    assert len(increment(made)) > 3 * READ_BYTES
    files = dict(made.files)
    assert server(files=files).node.state.replication.offset == made.node.state.replication.offset


def test_a_restart_continues_the_offset_under_a_new_replication_id():
    made = server()
    client = made.connect()
    client.ask("SET", "key", "1")
    replication = made.node.state.replication
    again = restarted(made)
    client = again.connect()
    client.ask("SET", "key", "2")
    now = again.node.state.replication
    assert (now.replid2, now.offset2) == (replication.replid, replication.offset + 1)
    third = restarted(again).node.state.replication
    assert third.replid2 == now.replid
    assert third.offset2 == now.offset + 1


@pytest.mark.parametrize("preamble", ["yes", "no"])
@pytest.mark.parametrize("steps", [*product(["SET key 1", "BGREWRITEAOF", "SELECT 3"], repeat=3)])
def test_a_restart_finds_the_exact_offset_whichever_files_have_writes(steps, preamble):
    """A replica with a higher offset would skip that many bytes of its master's stream."""
    made = server("--aof-use-rdb-preamble", preamble)
    client = made.connect()
    for step in ("SET first 1", *steps):
        client.ask(*step.split())
        made.advance(1500)
        offset = restarted(made).node.state.replication.offset
        is_unknown = preamble == "no" and offset == 0  # A base file of commands has no position.
        assert is_unknown or offset == made.node.state.replication.offset


def test_functions_and_every_type_survive_both_kinds_of_base():
    for preamble in ("yes", "no"):
        made = server("--aof-use-rdb-preamble", preamble)
        client = made.connect()
        code = "#!lua name=lib\nredis.register_function('f', function() return 7 end)"
        client.ask("FUNCTION", "LOAD", code)
        client.ask("HSET", "hash", "f", "v", "g", "w")
        client.ask("HPEXPIRE", "hash", "1000000", "FIELDS", "1", "g")
        client.ask("SADD", "set", *[str(n) for n in range(1000)], "x")
        client.ask("ZADD", "zset", "1.5", "a", "-inf", "b")
        client.ask("XADD", "stream", "1-1", "f", "v")
        client.ask("XADD", "stream", "2-1", "f", "v")
        client.ask("XGROUP", "CREATE", "stream", "group", "0")
        client.ask("XREADGROUP", "GROUP", "group", "me", "COUNT", "1", "STREAMS", "stream", ">")
        client.ask("XADD", "empty", "5-5", "f", "v")
        client.ask("XDEL", "empty", "5-5")
        client.ask("PFADD", "hll", "a", "b")
        client.ask("SETBIT", "bits", "100", "1")
        client.ask("BGREWRITEAOF")
        made.advance(1000)
        digest = client.ask("DEBUG", "DIGEST")
        again = restarted(made).connect()
        assert again.ask("FCALL", "f", "0") == 7
        assert again.ask("XINFO", "STREAM", "empty") == client.ask("XINFO", "STREAM", "empty")
        assert again.ask("XPENDING", "stream", "group") == client.ask("XPENDING", "stream", "group")
        assert again.ask("HPEXPIRETIME", "hash", "FIELDS", "2", "f", "g") == client.ask(
            "HPEXPIRETIME", "hash", "FIELDS", "2", "f", "g"
        )
        for key in ("hash", "set", "zset", "stream", "hll", "bits"):
            assert again.ask("DUMP", key) is not None
        assert again.ask("DEBUG", "DIGEST") == digest


def test_waitaof_counts_the_local_fsync():
    made = server("--appendfsync", "always")
    client = made.connect()
    client.ask("SET", "key", "1")
    assert client.ask("WAITAOF", "1", "0", "0") == [1, 0]
    assert client.ask("WAITAOF", "2", "0", "0") == ErrorReply(
        b"ERR value is out of range, must be between 0 and 1"
    )
    client.ask("MULTI")
    client.ask("WAITAOF", "1", "1", "0")
    assert client.ask("EXEC") == [[1, 0]], "a transaction waits for nobody"
    off = Harness()
    assert off.connect().ask("WAITAOF", "1", "0", "0") == ErrorReply(
        b"ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled."
    )


def test_waitaof_waits_for_the_sync_of_the_second():
    made = server("--appendfsync", "everysec")
    client = made.connect()
    client.ask("SET", "key", "1")
    client.send(encode_command([b"WAITAOF", b"1", b"0", b"0"]))
    assert client.replies() == []
    made.advance(1500)
    assert client.replies() == [[1, 0]]


def test_timestamps_are_noted_once_a_second():
    made = server("--aof-timestamp-enabled", "yes")
    client = made.connect()
    client.ask("SET", "key", "1")
    client.ask("SET", "key", "2")
    assert increment(made).count(b"#TS:") == 1
    made.advance(2000)
    client.ask("SET", "key", "3")
    assert increment(made).count(b"#TS:") == 2
    assert restarted(made).connect().ask("GET", "key") == b"3"


def test_a_replica_connects_only_after_loading_its_aof():
    """The copy of a master that arrived while the log was still read was overwritten by it."""
    made = server("--replicaof", "127.0.0.1", "7000")
    assert [effect.port for effect in made.dials] == []
    made.advance(200)
    assert [effect.port for effect in made.dials] == [7000]


def test_the_replication_offset_of_a_torn_file_ends_with_its_last_whole_unit():
    """A partial resync continues at that offset. From inside a transaction, it would skip the first half."""
    made = server()
    client = made.connect()
    client.ask("SET", "before", "1")
    offset, size_bytes = made.node.state.replication.offset, len(increment(made))
    client.pipeline("MULTI", "SET first 1", "SET second 1", "EXEC")
    path, whole = f"{DIRECTORY}/appendonly.aof.1.incr.aof", increment(made)
    for end in range(size_bytes, len(whole)):
        again = server(files=made.files | {path: whole[:end]})
        assert (again.node.state.replication.offset, again.connect().ask("DBSIZE")) == (offset, 1)
    assert restarted(made).node.state.replication.offset == made.node.state.replication.offset
