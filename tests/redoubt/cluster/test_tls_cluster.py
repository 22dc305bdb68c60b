"""A cluster with TLS between its nodes, including a real redis-server."""

from __future__ import annotations

import subprocess

import pytest
from redis.cluster import ClusterNode, RedisCluster

from redoubt.resp.replies import OK, PONG, ErrorReply
from testbed.ports import free_port
from testbed.preloaded import server_process
from testbed.processes import WAIT_MS_MAX, WAIT_S_MAX, Connection, redis_process, until
from tests.redoubt.authority import Authority
from tests.redoubt.cluster.processes import CLUSTER, Nodes
from tests.redoubt.scripting.endless import start_endless_script

pytestmark = pytest.mark.process


def start(nodes: Nodes, ca: Authority, *kinds: str) -> list[int]:
    """Start nodes, `ours` or `real`. Return their TLS ports, from which their bus ports derive."""
    ports = []
    for kind in kinds:
        make = server_process if kind == "ours" else redis_process
        ports.append(free_port())
        words = ["--tls-port", str(ports[-1]), "--tls-cluster", "yes", "--tls-replication", "yes"]
        nodes.all.append(nodes.stack.enter_context(make(*CLUSTER, *ca.directives(), *words)))
    return ports


def cli(ca: Authority, *words: str) -> str:
    command = ["redis-cli", *ca.cli_words("server"), *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S_MAX)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_nodes_of_both_kinds_find_one_another_and_clients_their_port(nodes: Nodes, ca: Authority) -> None:
    ports = start(nodes, ca, "ours", "ours", "real", "ours")
    addresses = [f"127.0.0.1:{port}" for port in ports]
    cli(ca, "--cluster", "create", *addresses[:3], "--cluster-yes")
    until(lambda: all(nodes.is_ok(at) for at in range(3)), "all are ok")
    first = nodes.node_id(0)
    added = ["--cluster", "add-node", addresses[3], addresses[0], "--cluster-slave", "--cluster-master-id"]
    cli(ca, *added, first)
    until(lambda: b"master_link_status:up" in nodes.ask(3, "INFO", "replication"), "in sync")
    assert b"master_port:%d\r\n" % ports[0] in nodes.ask(3, "INFO", "replication")

    start_at = [ClusterNode("localhost", ports[1])]
    client = RedisCluster(startup_nodes=start_at, ssl_check_hostname=False, **ca.redis_py_options("server"))
    written = {f"key:{number}": b"%d" % number for number in range(50)}
    assert client.mset_nonatomic(written)
    assert {key: client.get(key) for key in written} == written
    client.close()

    encrypted = ca.connect(ports[1], "server")
    plain = nodes.all[1].connect()
    assert encrypted.ask("GET", "foo") == ErrorReply(b"MOVED 12182 127.0.0.1:%d" % ports[2])
    assert plain.ask("GET", "foo") == ErrorReply(b"MOVED 12182 127.0.0.1:%d" % nodes.all[2].port)
    assert {row[2][1] for row in encrypted.ask("CLUSTER", "SLOTS")} == set(ports[:3])
    assert {row[2][1] for row in plain.ask("CLUSTER", "SLOTS")} == {node.port for node in nodes.all[:3]}
    assert b"127.0.0.1:%d@" % ports[0] in encrypted.ask("CLUSTER", "NODES")
    assert b"127.0.0.1:%d@" % nodes.all[0].port in plain.ask("CLUSTER", "NODES")
    shown = [
        dict(zip(one[::2], one[1::2], strict=True))
        for row in plain.ask("CLUSTER", "SHARDS")
        for one in row[3]
    ]
    assert {(one[b"port"], one[b"tls-port"]) for one in shown} == {
        (node.port, port) for node, port in zip(nodes.all, ports, strict=True)
    }


def test_keys_and_slots_move_between_nodes_under_tls(nodes: Nodes, ca: Authority) -> None:
    ports = start(nodes, ca, "ours", "ours")
    nodes.ask(0, "CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    nodes.ask(1, "CLUSTER", "SET-CONFIG-EPOCH", 2)
    assert nodes.ask(0, "CLUSTER", "MEET", "127.0.0.1", ports[1]) == OK
    until(lambda: all(nodes.is_ok(at) and len(nodes.lines(at)) == 2 for at in (0, 1)), "all are ok")
    at_first = nodes.all[0].connect()
    for number in range(3):
        at_first.ask("SET", f"{{foo}}{number}", number)
    target = nodes.node_id(1)
    assert nodes.ask(1, "CLUSTER", "SETSLOT", 12182, "IMPORTING", nodes.node_id(0)) == OK
    assert at_first.ask("CLUSTER", "SETSLOT", 12182, "MIGRATING", target) == OK
    assert at_first.ask("MIGRATE", "127.0.0.1", ports[1], "{foo}0", 0, WAIT_MS_MAX) == OK
    assert at_first.ask("MULTI") == OK  # within a transaction, MIGRATE blocks the server
    at_first.ask("MIGRATE", "127.0.0.1", ports[1], "{foo}1", 0, WAIT_MS_MAX)
    assert at_first.ask("EXEC") == [OK]
    for at in (1, 0):
        assert nodes.ask(at, "CLUSTER", "SETSLOT", 12182, "NODE", target) == OK
    assert nodes.ask(1, "GET", "{foo}1") == b"1"
    assert at_first.ask("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", 0, 99, "NODE", target) == OK
    until(lambda: nodes.lines(1)[target][8:] == ["0-99", "12182"], "the slots have moved")


def test_a_node_whose_script_takes_long_answers_the_others(nodes: Nodes, ca: Authority) -> None:
    ports = start(nodes, ca, "ours", "ours")
    nodes.ask(0, "CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    assert nodes.ask(0, "CLUSTER", "MEET", "127.0.0.1", ports[1]) == OK
    until(lambda: all(nodes.is_ok(at) and len(nodes.lines(at)) == 2 for at in (0, 1)), "all are ok")
    # A link that is still connecting would wait for the end of the script.
    until(lambda: len(nodes.ask(0, "CLUSTER", "LINKS")) == 2, "both links stand")
    first = nodes.node_id(0)
    assert nodes.ask(0, "CONFIG", "SET", "busy-reply-threshold", 100) == OK
    caller = start_endless_script(nodes.all[0])
    nodes.wait_for_pongs(1, 3)
    assert nodes.lines(1)[first][2] == "master"
    assert nodes.ask(0, "SCRIPT", "KILL") == OK
    assert isinstance(caller.read(), ErrorReply)


def test_a_tls_sentinel_client_gets_the_tls_port(nodes: Nodes, ca: Authority) -> None:
    port, listener = free_port(), free_port()
    words = ["--tls-port", str(port), "--tls-cluster", "yes", "--sentinel-port", str(listener)]
    node = nodes.stack.enter_context(server_process(*CLUSTER, *ca.directives(), *words))
    assert node.connect().ask("CLUSTER", "ADDSLOTSRANGE", 0, 16383) == OK
    question = ("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")
    plain, encrypted = Connection(listener), ca.connect(listener, "server")
    assert plain.ask(*question) == [b"127.0.0.1", b"%d" % node.port]
    assert encrypted.ask(*question) == [b"127.0.0.1", b"%d" % port]
    # A server without a plain port also refuses plain clients on the Sentinel port.
    assert node.connect().ask("CONFIG", "SET", "port", 0) == OK
    with pytest.raises(ConnectionError):
        Connection(listener).ask("PING")
    assert ca.connect(listener, "server").ask("PING") == PONG
