"""Real processes: a master that stalls before it has replicated a write never acknowledges a lost one."""

from __future__ import annotations

import select
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager

import pytest

from redoubt.resp.encoder import encode_command
from testbed.processes import Connection, until
from tests.redoubt.cluster.processes import Nodes

pytestmark = pytest.mark.process

MASTER, REPLICA = 0, 3
NODE_TIMEOUT_MS = 3000
KEY = b"bar"  # The first master has its slot.
MARK = "the script is running"
# The log shows that the command has passed the write gate. ARGV[1] is the CPU time that follows.
SCRIPT = f"""
local stop = os.clock() + ARGV[1]
redis.log(redis.LOG_WARNING, '{MARK}')
while os.clock() < stop do for _ = 1, 1000 do end end
return redis.call(ARGV[2], KEYS[1])
"""


@pytest.fixture
def shard() -> Iterator[Nodes]:
    """Three masters, of which the first has a replica."""
    with ExitStack() as stack:
        nodes = Nodes(stack)
        nodes.start("ours", "ours", "ours", "ours")
        nodes.meet(3)
        nodes.follow(REPLICA, MASTER)
        assert nodes.ask(MASTER, "SET", KEY, 1).text == b"OK"
        until(lambda: nodes.ask(REPLICA, "DBSIZE") == 1, "the replica has the key")
        nodes.set_node_timeout(NODE_TIMEOUT_MS)
        yield nodes


@contextmanager
def running_script(nodes: Nodes, command: bytes, duration_s: int = 1) -> Iterator[Connection]:
    """Yield the client of a script that stays busy for a while, and then runs a command."""
    client = nodes.all[MASTER].connect()
    client.send(encode_command([b"EVAL", SCRIPT.encode(), b"1", KEY, b"%d" % duration_s, command]))
    until(lambda: MARK in nodes.all[MASTER].log(), "the script runs")
    yield client
    client.close()


def freeze_until_replaced(nodes: Nodes) -> None:
    nodes.all[MASTER].pause()
    try:
        until(lambda: nodes.ask(REPLICA, "ROLE")[0] == b"master", "the replica is promoted")
    finally:
        nodes.all[MASTER].resume()


def test_a_master_that_was_replaced_in_the_middle_of_a_write_sends_no_reply(shard: Nodes) -> None:
    with running_script(shard, b"INCR") as client:
        freeze_until_replaced(shard)
        client.send(encode_command([b"QUIT"]))
        assert client.read_to_end() == b""

    def status() -> dict[bytes, object]:
        words = shard.ask(MASTER, "REDOUBT", "STATUS")
        return dict(zip(words[::2], words[1::2], strict=True))

    until(lambda: status()[b"diverged"] != b"", "the former master keeps a copy")
    assert status()[b"discarded-ms"] == 0  # No client saw the write, so the operator reports no loss.
    assert shard.ask(REPLICA, "GET", KEY) == b"1"


def test_a_read_is_answered_after_the_same_freeze(shard: Nodes) -> None:
    with running_script(shard, b"GET") as client:
        freeze_until_replaced(shard)
        assert client.read() == b"1"


def test_a_long_write_is_answered_if_the_master_keeps_its_role(shard: Nodes) -> None:
    with running_script(shard, b"INCR", NODE_TIMEOUT_MS // 1000) as client:
        assert client.read() == 2
        assert client.ask("INCR", KEY) == 3


def test_a_long_write_is_answered_only_when_a_silent_majority_returns(shard: Nodes) -> None:
    with running_script(shard, b"INCR", NODE_TIMEOUT_MS // 1000) as client:
        with ExitStack() as stack:
            for voter in shard.all[1:REPLICA]:
                voter.pause()
                stack.callback(voter.resume)
            until(lambda: "Cluster state changed: fail" in shard.all[MASTER].log(), "the majority is lost")
            assert b"confirmation:clients=1," in shard.ask(MASTER, "INFO", "waits")
            assert select.select([client.socket], [], [], 0)[0] == []
        assert client.read() == 2


def test_a_slow_write_is_answered_once_although_the_voters_must_apply_it_too() -> None:
    """The script spends its time in few commands, so that Lua's instruction count never interrupts it."""
    script = """
    local stop = os.clock() + ARGV[1]
    while os.clock() < stop do redis.call('ZUNIONSTORE', 'copy', 1, 'set') end
    return redis.call('INCR', 'runs')
    """
    with ExitStack() as stack:
        nodes = Nodes(stack, "--cluster-protocol", "no")
        nodes.start("ours", "ours", "ours")
        nodes.meet(1)
        for replica in (1, 2):
            nodes.follow(replica, MASTER)
        voters = [nodes.node_id(at) for at in range(3)]
        for at in range(3):
            assert nodes.ask(at, "REDOUBT", "VOTERS", 1, 0, *voters).text == b"OK"
        client = stack.enter_context(closing(nodes.all[MASTER].connect()))
        assert client.ask("SADD", "set", *range(2_000)) == 2_000
        nodes.set_node_timeout(NODE_TIMEOUT_MS)
        assert client.ask("EVAL", script, 0, NODE_TIMEOUT_MS // 1000 + 1) == 1
        assert client.ask("WAIT", 2, 0) == 2
        assert [nodes.ask(at, "ROLE")[0] for at in range(3)] == [b"master", b"slave", b"slave"]
