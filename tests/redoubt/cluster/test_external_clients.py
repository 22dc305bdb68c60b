"""Clients of `external-port` receive external addresses instead of the nodes' internal addresses."""

from __future__ import annotations

import pytest
from redis.cluster import ClusterNode, RedisCluster

from redoubt.interfaces import LISTEN_CLIENT, LISTEN_EXTERNAL
from redoubt.resp.replies import OK, ErrorReply, Reply
from testbed.ports import free_port
from tests.redoubt.cluster.peers import Stage
from tests.redoubt.cluster.processes import Nodes
from tests.redoubt.cluster.test_routing import COPY, HALF, ME, OTHER
from tests.redoubt.harness import Client

TOLD = f"{ME}=one.example.com:30001 {OTHER}=[2001:db8::2]:30002 {COPY}=192.0.2.3:30003"


def clients(told: str = TOLD) -> tuple[Client, Client]:
    """Return an internal and an external client of a node with fake peers."""
    stage = Stage(HALF)
    stage.talk(300)
    inside, outside = (stage.connect(kind=kind) for kind in (LISTEN_CLIENT, LISTEN_EXTERNAL))
    assert inside.ask("CONFIG", "SET", "external-addresses", told) == OK
    return inside, outside


def addresses(client: Client) -> dict[str, tuple[Reply, Reply]]:
    """Return the host and port in CLUSTER SLOTS by node ID."""
    rows = client.ask("CLUSTER", "SLOTS")
    assert isinstance(rows, list)
    return {node[2].decode(): (node[0], node[1]) for row in rows for node in row[2:]}


def test_redirections_and_maps_name_the_address_that_fits_the_port_of_the_client() -> None:
    inside, outside = clients()
    assert inside.ask("GET", "foo") == ErrorReply(b"MOVED 12182 10.0.0.2:6379")
    assert outside.ask("GET", "foo") == ErrorReply(b"MOVED 12182 2001:db8::2:30002")
    assert addresses(inside)[COPY] == (b"10.0.0.3", 6379)
    assert addresses(outside) == {
        ME: (b"one.example.com", 30001),
        OTHER: (b"2001:db8::2", 30002),
        COPY: (b"192.0.2.3", 30003),
    }
    lines = str(outside.ask("CLUSTER", "NODES"))
    assert "one.example.com:30001@16379 myself" in lines and "10.0.0." not in lines
    shards = str(outside.ask("CLUSTER", "SHARDS"))
    assert "192.0.2.3" in shards and "10.0.0." not in shards
    assert "10.0.0.3:6379@" in str(inside.ask("CLUSTER", "REPLICAS", ME))
    assert "192.0.2.3:30003@" in str(outside.ask("CLUSTER", "REPLICAS", ME))


def test_a_node_without_an_external_address_is_hidden_from_external_clients() -> None:
    inside, outside = clients(f"{ME}=192.0.2.1:30001")
    assert addresses(outside) == {ME: (b"192.0.2.1", 30001)}
    assert set(addresses(inside)) == {ME, OTHER, COPY}
    assert OTHER not in str(outside.ask("CLUSTER", "NODES")) + str(outside.ask("CLUSTER", "SHARDS"))
    assert outside.ask("GET", "foo") == ErrorReply(
        b"TRYAGAIN the owner of this slot is not in external-addresses"
    )


@pytest.mark.parametrize(
    "wrong", ["192.0.2.1:30001", f"{ME}=192.0.2.1", f"{ME}=a b:1", f"{ME}=a:0", f"{ME}=:1"]
)
def test_an_address_that_no_client_could_use_is_refused(wrong: str) -> None:
    inside, _ = clients()
    refusal = inside.ask("CONFIG", "SET", "external-addresses", wrong)
    assert isinstance(refusal, ErrorReply) and b"expected NODE-ID=HOST:PORT" in refusal.text
    assert inside.ask("CONFIG", "GET", "external-addresses") == [b"external-addresses", TOLD.encode()]


@pytest.mark.process
def test_a_cluster_client_works_through_the_external_ports_alone(nodes: Nodes) -> None:
    nodes.start("ours", "ours")
    nodes.meet(2)
    ports = [free_port(), free_port()]
    told = " ".join(f"{nodes.node_id(at)}=localhost:{port}" for at, port in enumerate(ports))
    for at, port in enumerate(ports):
        words = ["external-port", port, "external-addresses", told]
        assert nodes.ask(at, "CONFIG", "SET", *words) == OK

    client = RedisCluster(startup_nodes=[ClusterNode("localhost", ports[1])])
    written = {f"key:{number}": b"%d" % number for number in range(50)}
    assert client.mset_nonatomic(written)
    assert {key: client.get(key) for key in written} == written
    assert {node.port for node in client.get_nodes()} == set(ports)
    client.close()
