"""The write gate of one master with fake peers, for every kind of write and in both topologies."""

from __future__ import annotations

import hashlib

import pytest

from redoubt.cluster.wire import messages
from redoubt.command_table.declare import MAY_REPLICATE, WRITE, all_rows
from redoubt.command_table.gates import GATE_CLUSTER
from redoubt.resp.replies import ErrorReply, SimpleString, encode_command
from tests.redoubt.cluster.peers import Stage
from tests.redoubt.harness import Client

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


def stall_after(stage: Stage, client: Client, commands, duration_ms: int = TIMEOUT_MS) -> None:
    """Run commands, and freeze the process before the end of that iteration."""
    stage.node.received(client.link, b"".join(map(request_of, commands)), stage.now_ms)
    stage.now_ms += duration_ms
    stage.turn()


def silence(stage: Stage, is_silent: bool = True) -> None:
    for peer in stage.peers.values():
        peer.answers = not is_silent


def replace_master(stage: Stage) -> None:
    copy = stage.peers[COPY]
    copy.master_id, copy.slots, copy.config_epoch = "", stage.cluster.topology.myself.slots, 9
    copy.say(copy.message(messages.PING))


@pytest.mark.parametrize("commands", WRITES.values(), ids=WRITES)
def test_the_reply_to_a_stalled_write_waits_for_the_voters_and_delays_no_other_client(stage: Stage, commands):
    writer, other = stage.connect(), stage.connect()
    silence(stage)
    stall_after(stage, writer, commands)
    stage.talk(3 * TIMEOUT_MS)
    assert writer.received == b""
    assert other.ask("PING") == SimpleString(b"PONG")
    silence(stage, False)
    stage.talk(TIMEOUT_MS)
    assert len(writer.replies()) == len(commands)
    assert writer.ask("EXISTS", "bar") in (0, 1)


@pytest.mark.parametrize("commands", WRITES.values(), ids=WRITES)
def test_a_replaced_master_never_sends_the_reply_to_a_stalled_write(stage: Stage, commands) -> None:
    writer = stage.connect()
    stall_after(stage, writer, commands)
    replace_master(stage)
    assert (writer.received, writer.is_closed) == (b"", True)


def test_the_news_of_a_successor_can_arrive_in_the_stalled_iteration(stage: Stage) -> None:
    writer = stage.connect()
    stage.node.received(writer.link, request_of(["INCR", "bar"]), stage.now_ms)
    stage.now_ms += TIMEOUT_MS
    replace_master(stage)
    assert (writer.received, writer.is_closed) == (b"", True)


def test_answers_from_before_a_second_freeze_confirm_nothing(stage: Stage) -> None:
    writer = stage.connect()
    stall_after(stage, writer, WRITES["command"])
    stage.turn()
    stage.now_ms += TIMEOUT_MS
    silence(stage)
    stage.exchange()  # The PONGs have waited in the sockets.
    assert writer.received == b""


def test_a_pipeline_continues_after_its_stalled_write(stage: Stage) -> None:
    writer = stage.connect()
    stall_after(stage, writer, WRITES["command"] * 5_000)
    stage.talk(300)
    assert writer.replies() == list(range(2, 5_002))


@pytest.mark.parametrize(("commands", "duration_ms"), [(WRITES["script"], 500), ([READS["command"]], 9_000)])
def test_a_short_stall_or_a_read_holds_no_reply(stage: Stage, commands, duration_ms: int) -> None:
    client = stage.connect()
    silence(stage)
    stall_after(stage, client, commands, duration_ms)
    assert len(client.replies()) == 1


def test_a_master_without_a_majority_acknowledges_nothing_before_its_deadline_either(stage: Stage) -> None:
    client = stage.connect()
    for peer in stage.peers.values():
        peer.die()
    stage.exchange()
    client.send(request_of(["INCR", "bar"]))
    assert client.replies() in ([], [ErrorReply(b"CLUSTERDOWN The cluster is down")])
    assert stage.node.state.keyspaces[0].lookup(b"bar", 0) in (1, b"1")


def test_an_administrator_can_flush_a_failed_cluster_as_on_redis() -> None:
    stage = Stage(SHARDED, "--cluster-node-timeout", str(TIMEOUT_MS))
    stage.node.state.replication.aof_started()
    silence(stage)
    stage.talk(2 * TIMEOUT_MS)
    assert stage.connect().ask("FLUSHALL") == SimpleString(b"OK")


@pytest.mark.parametrize(("epoch", "is_stale"), [(2, False), (0, True)])
def test_a_busy_voter_confirms_only_a_current_claim(epoch: int, is_stale: bool) -> None:
    stage = Stage(SHARDED)
    stage.talk(300)
    peer = stage.peers[SECOND]
    ping = peer.message(messages.PING)
    peer.say(ping)
    ping.config_epoch, ping.slots = epoch, stage.peers[THIRD if is_stale else SECOND].slots
    stage.cluster.bus.received_while_busy(
        stage.cluster.topology.nodes[SECOND].inbound, messages.encode(ping), stage.now_ms
    )
    peer.got.clear()
    stage.turn()
    assert [bool(one.mark_flags & messages.MARK_STALE_CLAIM) for one in peer.got] == [is_stale]


def test_every_command_that_may_write_meets_the_gate() -> None:
    writes = [row for row in all_rows() if row.flags & (WRITE | MAY_REPLICATE)]
    assert [row.name for row in writes if not row.gates & GATE_CLUSTER] == []
