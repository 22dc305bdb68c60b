"""A replica at its memory limit survives a full sync and a failed disk, and keeps its last copy on disk."""

import weakref
from random import Random

import pytest

from redoubt.replication.sync_receiver import STARVED_MS_MAX
from tests.redoubt.harness import Harness
from tests.redoubt.replication.limited import LIMIT_BYTES, MIB, SlowLink, limit_memory
from tests.redoubt.replication.network import Network, dataset, follow, pair, replication_of

VALUE = Random(1).randbytes(50_000)
FILES = [("--save", "1", "1"), ("--appendonly", "yes")]


def fill(node, prefix, count):
    node.connect().ask("MSET", *[word for number in range(count) for word in (f"{prefix}{number}", VALUE)])


def start_sync(network, replica):
    replica.connect().ask("REPLICAOF", "127.0.0.1", 1)
    network._connect(replica)
    return SlowLink(network.cables[-1], 100_000)


def step(link):
    link.master.advance(1)
    link.replica.advance(1)
    link.carry(1)


def test_the_passing_overhead_of_a_full_sync_does_not_lower_the_capacity_of_a_replica():
    network = Network()
    master, replica = network.add(1), network.add(2)
    fill(master, "new", 40)
    memory = limit_memory(replica, spare_bytes=4 * MIB)
    replica.advance(200)
    budget = replica.node.state.memory
    capacity = budget.capacity_bytes
    link = start_sync(network, replica)
    while replication_of(replica).link.receiver is None:
        step(link)
    memory.base_bytes += 8 * MIB + MIB // 2
    for _ in range(300):
        replica.advance(1)
    assert int(replica.connect().info("memory")["used_memory_unreclaimable"]) > budget.levels.writes
    assert budget.capacity_bytes >= capacity


@pytest.mark.parametrize("how", ["full sync", "SWAPDB"])
def test_a_replaced_database_does_not_keep_the_value_that_it_changed_last(how):
    network = Network()
    _, replica = network.add(1), network.add(2)
    client = replica.connect()
    for number in range(3):
        client.ask("VADD", "v", "VALUES", 2, 1, number, number)
    vectors = weakref.ref(replica.node.state.keyspaces[0].get(b"v").members.store)
    if how == "SWAPDB":
        client.pipeline("SWAPDB 0 1", "SELECT 1", "FLUSHDB")
    else:
        follow(network, replica, 1)
    network.run(500)
    assert vectors() is None


@pytest.mark.parametrize("words", FILES)
def test_the_old_files_stay_until_a_full_sync_is_complete(words):
    network = Network()
    master, replica = network.add(1), network.add(2, *words)
    fill(master, "new", 40)
    fill(replica, "old", 40)
    network.run(1500)
    limit_memory(replica, spare_bytes=MIB)
    old = dataset(replica)
    replica.connect().ask("SET", "old0", VALUE)  # A save point is due soon.
    for _ in range(2):
        link = start_sync(network, replica)
        for _ in range(10):
            step(link)
        assert dataset(replica) == {}
        network.closed.add(1)
        network.cables.pop().cut()
        if "--appendonly" in words:
            replica.connect().ask("BGREWRITEAOF")
        network.run(3000)
        network.closed.clear()
        replica.connect().ask("REPLICAOF", "127.0.0.1", 3)
        replica.dials.clear()
    assert dataset(Harness(*words, files=dict(replica.files))) == old
    replica.connect().send(b"SHUTDOWN\r\n")
    assert replica.exit_code == 0
    replica = network.add(2, *words, files=replica.files)
    assert dataset(replica) == old
    limit_memory(replica, spare_bytes=MIB)
    follow(network, replica, 1)
    replica.connect().send(b"SHUTDOWN\r\n")
    assert dataset(Harness(*words, files=replica.files)) == dataset(master)


def test_the_hard_limit_drops_the_old_dataset_even_without_maxmemory():
    network = Network()
    master, replica = network.add(1), network.add(2)
    fill(master, "new", 200)
    fill(replica, "old", 200)
    memory = limit_memory(replica, spare_bytes=MIB)
    replica.connect().ask("CONFIG", "SET", "maxmemory", 0)
    link, peak_bytes = start_sync(network, replica), 0
    for _ in range(200):
        step(link)
        peak_bytes = max(peak_bytes, memory.unreclaimable_bytes())
    assert dataset(replica) == dataset(master) and peak_bytes < LIMIT_BYTES - 10 * MIB


def test_a_replica_that_was_short_of_memory_while_loading_does_not_shrink_its_master():
    network = Network()
    master, replica = network.add(1, "--maxmemory-policy", "allkeys-lru"), network.add(2)
    fill(master, "new", 200)
    memory, expected = limit_memory(replica, spare_bytes=8 * MIB), dataset(master)
    link, capacities = start_sync(network, replica), []
    for number in range(300):
        memory.base_bytes += {90: 5 * MIB, 95: -5 * MIB}.get(number, 0)
        step(link)
        capacities.append(replica.node.state.memory.capacity_bytes)
    assert min(capacities) > 4 * MIB
    assert dataset(replica) == dataset(master) == expected


def test_a_dataset_that_exceeds_the_limit_fails_the_sync_with_a_reason():
    network = Network()
    master, replica = network.add(1), network.add(2)
    fill(master, "new", 300)
    memory = limit_memory(replica, spare_bytes=MIB)
    link = start_sync(network, replica)
    for _ in range(200):
        step(link)
    assert LIMIT_BYTES - 5 * MIB < memory.unreclaimable_bytes() < LIMIT_BYTES - 3 * MIB
    replica.advance(STARVED_MS_MAX)
    reason = replica.connect().info("replication")["master_sync_last_error"]
    assert reason == f"the master's dataset exceeds the memory limit of {LIMIT_BYTES} bytes"
    replica.connect().ask("CONFIG", "SET", "memory-limit", 2 * LIMIT_BYTES)
    network.run(3000)
    assert dataset(replica) == dataset(master)
    assert "master_sync_last_error" not in replica.connect().info("replication")


def test_a_failed_disk_does_not_fill_the_memory_and_leaves_no_gap_in_the_aof():
    words = ("--appendonly", "yes")
    network, master, replica = pair(*words)
    client = master.connect()
    client.ask("SET", "count", 0)
    network.run(100)
    limit_memory(replica, spare_bytes=4 * MIB)
    before, replica.disk_error = dataset(replica), "No space left on device"
    for _ in range(100):
        client.ask("SET", "large", VALUE)
        client.ask("INCR", "count")
        network.run(10)
        assert replica.node.log.writer.pending_bytes < 1.2 * MIB
    assert dataset(Harness(*words, files=dict(replica.files))) == before
    replica.disk_error = ""
    for _ in range(12):
        client.ask("INCR", "count")
        network.run(1000)
        assert dataset(Harness(*words, files=dict(replica.files))) in (before, dataset(master))
    assert replication_of(replica).link_is_up and replica.node.log.write_error() == ""
    assert dataset(Harness(*words, files=dict(replica.files))) == dataset(master)
