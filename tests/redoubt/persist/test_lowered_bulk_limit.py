"""`proto-max-bulk-len` limits clients. Data that a server accepted under a higher limit still loads."""

from random import Random

import pytest

from testbed.processes import server_process
from tests.redoubt.replication.network import Network, follow

VALUES = {"random": Random(1).randbytes(2 << 20), "compressible": b"x" * (2 << 20)}


def write(client):
    client.ask("SET", "random", VALUES["random"])
    client.ask("MULTI")
    client.ask("SET", "compressible", VALUES["compressible"])
    client.ask("EXEC")
    client.ask("BF.RESERVE", "filter", "0.01", 2_000_000)


def check(client):
    assert [key for key, value in VALUES.items() if client.ask("GET", key) != value] == []
    assert client.ask("EXISTS", "filter") == 1


@pytest.mark.process
@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_a_restart_with_a_lower_limit_loads_the_files(appendonly):
    with server_process("--appendonly", appendonly, "--proto-max-bulk-len", "1mb") as server:
        server.connect().ask("CONFIG", "SET", "proto-max-bulk-len", "512mb")
        client = server.connect()
        write(client)
        client.ask("SAVE")
        server.terminate()
        server.start()
        client = server.connect()
        check(client)
        assert b"proto-max-bulk-len" in client.ask("APPEND", "random", "x").text


@pytest.mark.parametrize("is_streamed", [False, True])
def test_a_replica_with_a_lower_limit_follows_its_master(is_streamed):
    network = Network()
    master, replica = network.add(1), network.add(2, "--proto-max-bulk-len", "1mb")
    if is_streamed:
        follow(network, replica, 1)
    write(master.connect())
    if not is_streamed:
        replica.connect().ask("REPLICAOF", "127.0.0.1", 1)
    network.run(2000)
    check(replica.connect())
    assert b"sync_full:1\r\n" in master.connect().ask("INFO", "stats")
