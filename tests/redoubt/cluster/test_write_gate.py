"""The write gate of one master with fake peers, for every kind of write and in both topologies."""

from __future__ import annotations

import hashlib

import pytest

from redoubt.command_table.declare import MAY_REPLICATE, WRITE, all_rows
from redoubt.command_table.gates import GATE_CLUSTER
from redoubt.resp.replies import ErrorReply, encode_command
from tests.redoubt.cluster.peers import Stage

ME, SECOND, THIRD, COPY = "a" * 40, "b" * 40, "c" * 40, "d" * 40
TIMEOUT_MS = 3000
SHARDED = (
    f"{ME} 10.0.0.1:6379@16379 myself,master - 0 0 1 connected 0-5500\n"
    f"{SECOND} 10.0.0.2:6379@16379 master - 0 1 2 connected 5501-10000\n"
    f"{THIRD} 10.0.0.3:6379@16379 master - 0 1 3 connected 10001-16383\n"
    f"{COPY} 10.0.0.4:6379@16379 slave {ME} 0 1 1 connected\n"
    "vars currentEpoch 3 lastVoteEpoch 0\n"
)
REPLICATED = (
    f"{ME} 10.0.0.1:6379@16379 myself,master - 0 0 1 connected 0-16383\n"
    f"{SECOND} 10.0.0.2:6379@16379 slave {ME} 0 1 1 connected\n"
    f"{COPY} 10.0.0.4:6379@16379 slave {ME} 0 1 1 connected\n"
    "vars currentEpoch 1 lastVoteEpoch 0\n"
)
SCRIPT = "return redis.call('INCR', KEYS[1])"
LIBRARY = "#!lua name=one\nredis.register_function('add', function(k) return redis.call('INCR', k[1]) end)"
# The first master has the slot of `bar`.
WRITES = {
    "command": [["INCR", "bar"]],
    "script": [["EVAL", SCRIPT, "1", "bar"]],
    "script with flags": [["EVAL", f"#!lua\n{SCRIPT}", "1", "bar"]],
    "script without keys": [["EVAL", "return redis.call('INCR', 'bar')", "0"]],
    "stored script": [["EVALSHA", hashlib.sha1(SCRIPT.encode()).hexdigest(), "1", "bar"]],
    "function": [["FCALL", "add", "1", "bar"]],
    "command without keys": [["FLUSHALL"]],
    "transaction": [["MULTI"], ["INCR", "bar"], ["EXEC"]],
    "script in a transaction": [["MULTI"], ["EVAL", SCRIPT, "1", "bar"], ["EXEC"]],
}
READS = {
    "command": ["GET", "bar"],
    "read-only script": ["EVAL_RO", "return redis.call('GET', KEYS[1])", "1", "bar"],
    "script without writes": ["EVAL", "#!lua flags=no-writes\nreturn redis.call('GET', KEYS[1])", "1", "bar"],
}


@pytest.fixture(params=["Cluster", "Replicated"])
def stage(request) -> Stage:
    if request.param == "Cluster":
        made = Stage(SHARDED, "--cluster-node-timeout", str(TIMEOUT_MS))
    else:
        made = Stage(REPLICATED, "--cluster-node-timeout", str(TIMEOUT_MS), "--cluster-protocol", "no")
        made.connect().ask("REDOUBT", "VOTERS", 1, 1, ME, SECOND, COPY)
    made.talk(300)
    made.node.state.replication.aof_started()  # The stream counts writes, as it does with a replica.
    client = made.connect()
    for words in (["SET", "bar", 1], ["SCRIPT", "LOAD", SCRIPT], ["FUNCTION", "LOAD", LIBRARY]):
        assert not isinstance(client.ask(*words), ErrorReply)
    return made


def request_of(words: list[str]) -> bytes:
    return encode_command([word.encode() for word in words])


@pytest.mark.parametrize("commands", WRITES.values(), ids=WRITES)
def test_no_write_runs_after_a_freeze_until_the_voters_have_answered(stage: Stage, commands) -> None:
    client = stage.connect()
    for words in commands[:-1]:
        client.ask(*words)
    stage.now_ms += 10 * TIMEOUT_MS
    assert client.send(request_of(commands[-1])) == b""
    assert stage.connect().ask("GET", "bar") == b"1"
    stage.talk(300)
    assert len(client.replies()) == 1
    assert stage.connect().ask("GET", "bar") in (b"2", None)


@pytest.mark.parametrize("words", READS.values(), ids=READS)
def test_a_read_does_not_wait_after_a_freeze(stage: Stage, words) -> None:
    client = stage.connect()
    stage.now_ms += 10 * TIMEOUT_MS
    assert client.ask(*words) == b"1"


def test_every_command_that_may_write_meets_the_gate() -> None:
    writes = [row for row in all_rows() if row.flags & (WRITE | MAY_REPLICATE)]
    assert [row.name for row in writes if not row.gates & GATE_CLUSTER] == []
