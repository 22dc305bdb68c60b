"""A write reaches the same database on each replica; one that lacks it stops before the write."""

from __future__ import annotations

import pytest

from tests.redoubt.harness import Harness
from tests.redoubt.replication.network import Network, dataset, follow, replication_of

FEWER = ("--databases", "2")
LACKS = "the master writes to database 3, but this replica has 2"


def run(node: Harness, *lines: str) -> None:
    client = node.connect()
    for line in lines:
        client.ask(*line.split())


def is_linked(replica: Harness) -> bool:
    return b"master_link_status:up" in replica.connect().ask("INFO", "replication")


@pytest.mark.parametrize(
    "lines",
    [
        ("SELECT 3", "SET key other"),
        ("MULTI", "SET key half", "SELECT 3", "SET key other", "EXEC"),
        ("Move key 3",),
        ("copy key key REPLACE db 3",),
        ("SWAPDB 3 0",),
    ],
)
def test_a_replica_that_lacks_a_used_database_stays_out_of_sync_until_it_is_empty(lines, caplog) -> None:
    network = Network()
    master, replica = network.add(7001), network.add(7002, *FEWER)
    follow(network, replica, 7001)
    run(master, "SET key first", "INCR counter")
    before = (dataset(master), replication_of(master).offset)
    run(master, *lines)
    network.run(3000)
    assert (dataset(replica), replication_of(replica).offset) == before
    assert not is_linked(replica)
    assert LACKS in caplog.text
    run(master, "SELECT 3", "FLUSHDB")
    network.run(3000)
    assert is_linked(replica)
    run(master, "MULTI", "INCR counter", "SET later 1", "EXEC")
    network.settle()
    assert dataset(replica) == dataset(master)
    assert replication_of(replica).offset == replication_of(master).offset


def test_a_sub_replica_starts_in_the_selected_database_of_the_stream() -> None:
    network = Network()
    master, middle, replica = network.add(7001), network.add(7002), network.add(7003)
    follow(network, middle, 7001)
    run(master, "SET key first", "SELECT 3", "SET before 1")
    network.settle()
    follow(network, replica, 7002)
    run(master, "SELECT 3", "SET key other")
    network.settle()
    assert sorted(dataset(replica)) == [(0, b"key"), (3, b"before"), (3, b"key")]
    assert dataset(replica) == dataset(master)


def test_a_copy_that_was_made_while_the_history_is_in_that_database_takes_no_write_to_it() -> None:
    network = Network()
    master, middle, replica = network.add(7001), network.add(7002), network.add(7003, *FEWER)
    follow(network, middle, 7001)
    run(master, "SET key first", "SELECT 3", "SET gone 1", "DEL gone")
    network.settle()
    follow(network, replica, 7002)
    assert is_linked(replica)
    before = dataset(replica)
    run(master, "SELECT 3", "SET key other")
    network.run(3000)
    assert (dataset(replica), is_linked(replica)) == (before, False)


def test_a_replica_with_fewer_databases_follows_writes_to_those_it_has(caplog) -> None:
    network = Network()
    master, replica = network.add(7001), network.add(7002, *FEWER)
    follow(network, replica, 7001)
    run(master, "SET db 3", "COPY db 3", "COPY db 5 DB 1", "MOVE 3 1", "SELECT 1", "SET a 1", "SWAPDB 0 1")
    network.settle()
    assert dataset(replica) == dataset(master)
    assert "writes to database" not in caplog.text


def test_a_replica_that_was_promoted_for_a_moment_resumes_in_the_streams_database() -> None:
    network = Network()
    master, replica = network.add(7001), network.add(7002)
    follow(network, replica, 7001)
    client = master.connect()
    client.pipeline("SELECT 2", "SET before 1")
    network.settle()
    run(replica, "REPLICAOF NO ONE")
    follow(network, replica, 7001)
    client.ask("SET", "after", 1)
    network.settle()
    assert master.node.state.statistics.sync_full == 1
    assert set(dataset(replica)) == {(2, b"before"), (2, b"after")}
