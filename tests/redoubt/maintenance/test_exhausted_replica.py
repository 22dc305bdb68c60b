"""A replica above its last level applies only deletions, and keeps the order of its master's stream."""

import pytest

from tests.redoubt.maintenance.test_governor import LEVELS, govern, write
from tests.redoubt.replication.network import dataset, pair

# The master has no room either, so only a script that begins with a deletion can write a transaction.
TWO_WRITES = "redis.call([[DEL]],KEYS[1])redis.call(ARGV[1],KEYS[2],ARGV[2])"


@pytest.mark.parametrize("commands", [["EXPIRE 2 99"], [f"EVAL {TWO_WRITES} 2 3 2 EXPIRE 99"]])
def test_a_replica_without_any_room_stops_applying_writes_and_resumes_by_itself(commands):
    network, master, replica = pair()
    process = govern(replica)
    write(network.run, master.connect(), range(10))
    network.run(100)
    process.fixed = LEVELS.critical
    network.run(300)
    link = replica.node.state.replication.link.session
    master.connect().pipeline(*commands, "DEL 1")
    network.run(300)
    assert link.is_paused and len(dataset(replica)) == 10
    assert replica.node.state.replication.offset < master.node.state.replication.offset
    process.fixed = 0
    network.run(300)
    assert not link.is_paused and dataset(replica) == dataset(master)
    assert replica.node.state.replication.offset == master.node.state.replication.offset


@pytest.mark.parametrize(
    "commands",
    [["DEL a"], [f"EVAL {TWO_WRITES} 2 a b DEL b"], ["FLUSHALL"]],
)
def test_a_replica_without_any_room_recovers_through_its_masters_deletions(commands):
    network, master, replica = pair()
    process, client = govern(replica), master.connect()
    client.pipeline(f"SETRANGE a {4 * LEVELS.margin} x", "SET b 1")
    network.run(100)
    process.fixed = LEVELS.critical - 4 * LEVELS.margin
    network.run(300)
    assert replica.node.state.memory.holds_writes
    assert not replica.node.state.replication.link.session.is_paused
    client.pipeline(*commands)
    network.run(300)
    assert not replica.node.state.memory.holds_writes and dataset(replica) == dataset(master)
