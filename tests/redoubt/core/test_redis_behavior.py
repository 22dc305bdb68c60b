"""Behavior of Redis that test suites and monitoring tools rely on."""

from redoubt.resp.replies import OK, PONG
from tests.redoubt.harness import Harness


def test_the_slow_log_records_a_blocking_command_when_it_completes():
    harness = Harness("--slowlog-log-slower-than", "0")
    worker, client = harness.connect(), harness.connect()
    worker.pipeline("BLPOP jobs 0")
    assert client.ask("SLOWLOG", "GET") == []
    client.ask("RPUSH", "jobs", "job")
    assert [entry[3][0] for entry in client.ask("SLOWLOG", "GET")] == [b"BLPOP", b"RPUSH", b"SLOWLOG"]


def test_a_read_only_script_tracks_only_the_keys_that_it_reads():
    harness = Harness()
    reader, writer = harness.connect(), harness.connect()
    reader.pipeline("HELLO 3", "CLIENT TRACKING ON")
    reader.ask("EVAL_RO", "return redis.call('GET', KEYS[1])", 2, "read", "declared")
    writer.ask("SET", "declared", 1)
    assert reader.replies() == []
    writer.ask("SET", "read", 1)
    assert len(reader.replies()) == 1


def test_the_first_call_of_a_command_has_a_latency():
    client = Harness().connect()
    client.pipeline("CONFIG RESETSTAT", "STRLEN k", "CLIENT ID")
    assert "latency_percentiles_usec_strlen" in client.info("latencystats")
    assert client.ask("LATENCY", "HISTOGRAM", "client")[0] == b"client|id"


def test_replicaof_does_not_split_a_transaction():
    client = Harness().connect()
    *_, replies = client.pipeline("MULTI", "INCR n", "REPLICAOF 127.0.0.1 1", "INCR n", "ROLE", "EXEC")
    assert replies[:3] == [1, OK, 2] and replies[3][0] == b"slave"


def test_the_last_replicaof_of_a_transaction_decides():
    client = Harness().connect()
    client.pipeline("MULTI", "REPLICAOF 127.0.0.1 1", "REPLICAOF NO ONE", "INCR n", "EXEC")
    assert client.ask("INCR", "n") == 2


def test_maxmemory_1_refuses_writes_to_an_empty_server_under_a_hard_limit():
    client = Harness("--memory-limit", "256mb").connect()
    client.harness.advance(100)
    client.ask("CONFIG", "SET", "maxmemory", 1)
    assert client.ask("SET", "k", "v").text == b"OOM command not allowed when used memory > 'maxmemory'."
    assert client.ask("PING") == PONG


def test_a_served_command_is_answered_before_the_invalidation_that_it_causes():
    harness = Harness()
    worker = harness.connect()
    worker.pipeline("HELLO 3", "CLIENT TRACKING ON", "LLEN done", "BLMOVE jobs done LEFT LEFT 0")
    harness.connect().ask("RPUSH", "jobs", "job")
    reply, push = worker.replies()
    assert (reply, push.items) == (b"job", [b"invalidate", [b"done"]])
