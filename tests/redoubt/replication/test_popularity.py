"""A replica learns which keys are popular on its master, outside the replication stream."""

import pytest

from redoubt.resp.replies import encode_command
from tests.redoubt.replication.network import Network, dataset, follow, pair, replication_of

POPULAR = range(0, 200, 2)


@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu"])
@pytest.mark.parametrize("joins_late", [False, True])
def test_a_promoted_replica_evicts_unread_keys_first(policy, joins_late):
    network = Network()
    master, replica = (network.add(port, "--maxmemory-policy", policy) for port in (1, 2))
    if not joins_late:
        follow(network, replica, 1)
    client = master.connect()
    client.pipeline("SELECT 2", *[f"SET {number} {'v' * 1000}" for number in range(400)])
    network.run(3000)
    client.ask("MGET", *POPULAR)
    if joins_late:
        client.ask("CONFIG", "RESETSTAT")  # Without hits, only the full sync carries the stamps.
        follow(network, replica, 1)
    network.run(1200)
    promoted = replica.connect()
    promoted.pipeline("REPLICAOF NO ONE", "SELECT 2")
    promoted.ask("CONFIG", "SET", "maxmemory", replica.node.maintenance.evictor.counted_bytes() * 2 // 3)
    network.run(200)
    assert promoted.ask("DBSIZE") < 300
    assert promoted.ask("EXISTS", *POPULAR) == len(POPULAR)


def test_the_messages_have_no_offset_and_stop_with_the_reads():
    network, master, replica = pair("--maxmemory-policy", "allkeys-lru", "--repl-ping-replica-period", "1000")
    chained = network.add(3)
    follow(network, chained, 2)
    client, statistics = master.connect(), master.node.state.statistics
    extra = statistics.net_repl_output_bytes - replication_of(master).offset
    network.cables[0].is_stuck = True  # Writes and messages then arrive in one read.
    for number in range(25):
        client.pipeline("MULTI", f"SET {number} v", "INCR n", "EXEC", "GET n")
        network.run(100)
    network.cables[0].is_stuck = False
    network.run(1200)
    sent = statistics.net_repl_output_bytes
    assert sent - replication_of(master).offset > extra
    assert len({replication_of(node).offset for node in (master, replica, chained)}) == 1
    assert dataset(master) == dataset(replica) == dataset(chained)
    network.run(2000)
    assert statistics.net_repl_output_bytes == sent


def test_a_replica_without_the_capability_receives_no_message():
    network, master, _ = pair("--maxmemory-policy", "allkeys-lru")
    other = master.connect()
    other.pipeline("REPLCONF listening-port 9 capa psync2 capa redoubt")
    stream = replication_of(master)
    other.send(b"PSYNC %b %d\r\n" % (stream.replid.encode(), stream.offset + 1))
    master.connect().pipeline("SET key v", "GET key")
    network.run(1500)
    assert b"key" in other.received and b"ACCESSED" not in other.received


@pytest.mark.parametrize("words", [[b"99", b""], [b"x", b""], [b"0", b"\xff" * 9], [b"0", b"abc"]])
def test_a_replica_ignores_a_message_that_does_not_fit(words):
    network, master, replica = pair("--maxmemory-policy", "allkeys-lru")
    replication_of(master).master.peers[0].send(encode_command([b"REPLCONF", b"ACCESSED", *words]))
    master.connect().ask("SET", "key", "v")
    network.settle()
    assert (dataset(replica), replication_of(replica).offset) == (
        dataset(master),
        replication_of(master).offset,
    )
