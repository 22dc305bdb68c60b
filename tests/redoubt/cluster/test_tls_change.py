"""A serving cluster switches to TLS and back, one node at a time, on unchanged ports."""

from __future__ import annotations

import socket

import pytest

from redoubt.cluster.wire import messages
from redoubt.resp.replies import OK, ErrorReply
from testbed.ports import free_port
from testbed.preloaded import server_process
from testbed.processes import PROCESS_TIMEOUT_S, Connection, redis_process, until
from tests.redoubt.authority import Authority
from tests.redoubt.cluster.processes import CLUSTER, Nodes

pytestmark = pytest.mark.process


def start(nodes: Nodes, ca: Authority, kind: str, *words: str) -> None:
    make = server_process if kind == "ours" else redis_process
    bus = ("--cluster-port", str(free_port()))
    nodes.all.append(nodes.stack.enter_context(make(*CLUSTER, *bus, *ca.directives(), *words)))


def suspected(nodes: Nodes) -> list[str]:
    """Return the CLUSTER NODES lines that are flagged PFAIL or FAIL on any node."""
    lines = [line for at in range(len(nodes.all)) for line in nodes.lines(at).values()]
    return [" ".join(line) for line in lines if "fail" in line[2]]


def own_links(nodes: Nodes, at: int) -> set[tuple[bytes, int]]:
    """Return each outbound link's peer and creation time. The time alone is not unique."""
    links = [dict(zip(one[::2], one[1::2], strict=True)) for one in nodes.ask(at, "CLUSTER", "LINKS")]
    return {(link[b"node"], link[b"create-time"]) for link in links if link[b"direction"] == b"to"}


def is_fully_linked(nodes: Nodes) -> bool:
    count = len(nodes.all)
    return all(len(nodes.ask(at, "CLUSTER", "LINKS")) == 2 * (count - 1) for at in range(count))


def accepts_plaintext(port: int) -> bool:
    """Return whether a cluster bus answers an unencrypted PING."""
    with socket.create_connection(("127.0.0.1", port), timeout=PROCESS_TIMEOUT_S) as link:
        link.sendall(messages.encode(messages.Message(messages.PING, "f" * 40)))
        try:
            return link.recv(100).startswith(b"RC")
        except ConnectionResetError:
            return False


def is_followed_anew(nodes: Nodes, replica: bytes) -> bool:
    """Return whether the first node's replica is online on a different connection than `replica`."""
    lines = nodes.ask(0, "CLIENT", "LIST", "TYPE", "replica")
    return lines != b"" and lines.split()[0] != replica and b"state=online" in nodes.ask(0, "INFO")


def test_nodes_change_to_tls_and_back_without_missing_one_another(nodes: Nodes, ca: Authority) -> None:
    for _ in range(3):
        start(nodes, ca, "ours")
    nodes.meet(2)
    nodes.follow(2, 0)
    until(lambda: is_fully_linked(nodes), "every node has a link to and from each other node")
    for mode, dials_anew in (
        ("allow", False),
        ("prefer", True),
        ("yes", False),
        ("prefer", False),
        ("allow", True),
        ("no", False),
    ):
        before = [own_links(nodes, at) for at in range(3)]
        replica = nodes.ask(0, "CLIENT", "LIST", "TYPE", "replica").split()[0]
        for node in nodes.all:
            words = ["tls-cluster", mode, "tls-replication", "yes" if mode in ("prefer", "yes") else "no"]
            client = node.connect()
            assert client.ask("CONFIG", "SET", "tls-port", 0 if mode == "no" else node.port, *words) == OK
            client.close()
        if dials_anew:
            until(
                lambda old=before: all(
                    len(new := own_links(nodes, at)) == 2 and new.isdisjoint(old[at]) for at in range(3)
                ),
                "every node has dialled the others anew",
            )
            until(lambda old=replica: is_followed_anew(nodes, old), "so has the replica")
        assert [own_links(nodes, at) for at in range(3)] == before or dials_anew
        assert accepts_plaintext(nodes.bus_port(nodes.all[0])) == (mode != "yes")
        until(lambda: is_fully_linked(nodes), "every node has a link to and from each other node")
        nodes.wait_for_pongs(0, 1)
        assert suspected(nodes) == []
        assert all(nodes.is_ok(at) for at in range(3))
    assert b"sync_full:1\r\n" in nodes.ask(0, "INFO")
    written = nodes.write(0, 20)
    assert nodes.read(1, written) == written


def test_a_cluster_keeps_working_after_its_plaintext_ports_close(nodes: Nodes, ca: Authority) -> None:
    for _ in range(3):
        start(nodes, ca, "ours")
    nodes.meet(2)
    nodes.follow(2, 0)
    ports = [node.port for node in nodes.all]
    for step in (["tls-cluster", "allow"], ["tls-cluster", "prefer", "tls-replication", "yes"]):
        for port in ports:
            assert Connection(port).ask("CONFIG", "SET", "tls-port", port, *step) == OK
    for port in ports:
        assert Connection(port).ask("CONFIG", "SET", "port", 0, "tls-cluster", "yes") == OK
    clients = [ca.connect(port, "server") for port in ports]
    until(lambda: b"master_link_status:up" in clients[2].ask("INFO", "replication"), "in sync")
    assert clients[0].ask("GET", "foo") == ErrorReply(b"MOVED 12182 127.0.0.1:%d" % ports[1])
    assert clients[1].ask("SET", "foo", 1) == clients[0].ask("SET", "bar", 2) == OK
    until(lambda: clients[2].ask("DBSIZE") == 1, "the replica has it")
    for client in clients:
        until(lambda client=client: b"cluster_state:ok" in client.ask("CLUSTER", "INFO"), "all are ok")
        until(lambda client=client: b"fail" not in client.ask("CLUSTER", "NODES"), "nobody is missed")
    # the node would have no plain port to announce
    reply = clients[0].ask("CONFIG", "SET", "tls-cluster", "allow")
    assert (
        isinstance(reply, ErrorReply) and b"port 0 in cluster mode requires tls-cluster yes or" in reply.text
    )


@pytest.mark.parametrize(("ours", "real"), [("allow", "no"), ("prefer", "yes")])
def test_redis_joins_the_cluster_with_and_without_tls(
    nodes: Nodes, ca: Authority, ours: str, real: str
) -> None:
    for kind, mode in (("ours", ours), ("real", real), ("real", real)):
        words = ["--tls-cluster", mode, "--tls-port", str(free_port()), "--tls-replication", real]
        start(nodes, ca, kind, *words)
    nodes.meet(2)
    nodes.follow(2, 0)
    written = nodes.write(0, 20)
    assert nodes.read(1, written) == written
    for at in range(3):
        shown = {line[1].partition("@")[0] for line in nodes.lines(at).values()}
        assert shown == {f"127.0.0.1:{node.port}" for node in nodes.all}
