"""Real processes: Redis tools and clients on a Redoubt cluster, and clusters mixed with real Redis.

The tests cover `redis-cli --cluster create` and `check`, redis-py's RedisCluster, and agreement on gossip and
slots. They also fail over from Redoubt to Redis and back. Those failovers depend on Redis timers, so their
duration is not checked.
"""

from __future__ import annotations

import subprocess

import pytest
from redis.cluster import ClusterNode, RedisCluster

from testbed.preloaded import server_process
from testbed.processes import WAIT_S_MAX, until
from tests.redoubt.cluster.processes import TIMEOUT_MS, Nodes

pytestmark = pytest.mark.process


def test_redis_cli_creates_and_checks_and_redis_py_uses_a_cluster(nodes: Nodes) -> None:
    words = ("--cluster-enabled", "yes", "--cluster-node-timeout", str(TIMEOUT_MS))
    for _ in range(6):
        nodes.all.append(nodes.stack.enter_context(server_process(*words)))
    addresses = [f"127.0.0.1:{node.port}" for node in nodes.all]
    cli(["--cluster", "create", *addresses, "--cluster-replicas", "1", "--cluster-yes"])
    until(lambda: all(nodes.is_ok(at) for at in range(6)), "all are ok")
    checked = cli(["--cluster", "check", addresses[3]])
    assert "All 16384 slots covered" in checked
    assert "All nodes agree about slots configuration" in checked
    assert "3 masters" in cli(["--cluster", "info", addresses[0]])
    written = nodes.write(5, 200)
    assert nodes.read(4, written) == written
    pipeline = RedisCluster(startup_nodes=[ClusterNode("127.0.0.1", nodes.all[0].port)])
    assert pipeline.mset_nonatomic(written)
    pipeline.close()
    assert cli(["-c", "-p", str(nodes.all[0].port), "SET", "foo", "value"]).strip() == "OK"
    assert cli(["-c", "-p", str(nodes.all[1].port), "GET", "foo"]).strip() == "value"


def test_redis_cli_moves_slots_and_closes_open_ones(nodes: Nodes) -> None:
    for _ in range(3):
        words = ("--cluster-enabled", "yes", "--cluster-node-timeout", str(TIMEOUT_MS))
        nodes.all.append(nodes.stack.enter_context(server_process(*words)))
    addresses = [f"127.0.0.1:{node.port}" for node in nodes.all]
    cli(["--cluster", "create", *addresses, "--cluster-yes"])
    until(lambda: all(nodes.is_ok(at) for at in range(3)), "all are ok")
    first, last = nodes.node_id(0), nodes.node_id(2)
    reshard = ["--cluster-from", first, "--cluster-to", last, "--cluster-slots", "50", "--cluster-yes"]
    cli(["--cluster", "reshard", addresses[1], *reshard])
    until(lambda: nodes.lines(1)[last][8:] == ["0-49", "10923-16383"], "the map is everywhere")
    assert nodes.ask(0, "CLUSTER", "SETSLOT", 5000, "MIGRATING", last).text == b"OK"
    cli(["--cluster", "fix", addresses[1]])
    assert "[5000->-" not in " ".join(nodes.lines(0)[first])
    cli(["--cluster", "rebalance", addresses[1], "--cluster-threshold", "0"])
    until(lambda: "All nodes agree" in cli(["--cluster", "check", addresses[2]]), "all agree")


def test_a_killed_master_of_ours_is_replaced_and_comes_back_as_a_replica(nodes: Nodes) -> None:
    nodes.start("ours", "ours", "ours", "ours")
    nodes.meet(3)
    nodes.follow(3, 0)
    written = nodes.write(1, 200)
    old, new = nodes.node_id(0), nodes.node_id(3)
    until(lambda: nodes.ask(3, "DBSIZE") == nodes.ask(0, "DBSIZE"), "copied")
    # The node timeout cannot expire during this test, so only the refused connection can start the failover.
    nodes.set_node_timeout(3_600_000)
    nodes.all[0].kill()
    until(lambda: "master" in nodes.lines(1)[new][2] and nodes.is_ok(1), "replaced")
    assert nodes.read(1, written) == written
    nodes.all[0].start()
    until(lambda: "slave" in nodes.lines(0)[old][2] and nodes.lines(0)[old][3] == new, "a replica now")
    until(lambda: b"master_link_status:up" in nodes.ask(0, "INFO", "replication"), "in sync")


def test_a_real_replica_takes_over_from_our_master_and_ours_from_it(nodes: Nodes) -> None:
    nodes.start("ours", "real", "ours", "real")
    nodes.meet(3)
    nodes.follow(3, 0)
    ours, real = nodes.node_id(0), nodes.node_id(3)
    written = nodes.write(1, 200)
    until(lambda: nodes.ask(3, "DBSIZE") == nodes.ask(0, "DBSIZE"), "copied")
    slots = {at: nodes.ask(at, "CLUSTER", "SLOTS") for at in range(4)}
    shown = {at: [[row[0], row[1], row[2][1]] for row in reply] for at, reply in slots.items()}
    assert all(rows == shown[0] for rows in shown.values())
    nodes.all[0].kill()
    nodes.set_node_timeout(5000)  # Redis detects a failure only by this timeout
    until(lambda: "master" in nodes.lines(2)[real][2] and nodes.is_ok(2) and nodes.is_ok(1), "real took over")
    assert nodes.read(1, written) == written
    nodes.all[0].start()
    until(lambda: nodes.lines(0)[ours][3] == real, "ours follows the real one")
    until(lambda: b"master_link_status:up" in nodes.ask(0, "INFO", "replication"), "in sync")
    until(lambda: nodes.ask(0, "DBSIZE") == nodes.ask(3, "DBSIZE"), "copied back")
    until(lambda: nodes.lines(1)[ours][3] == real and "fail" not in nodes.lines(1)[ours][2], "seen")
    nodes.all[3].kill()
    until(lambda: "master" in nodes.lines(2)[ours][2] and nodes.is_ok(2) and nodes.is_ok(1), "ours took over")
    assert nodes.read(1, written) == written


@pytest.mark.parametrize(("master", "replica"), [("ours", "ours"), ("ours", "real"), ("real", "ours")])
def test_a_planned_failover_loses_nothing(nodes: Nodes, master: str, replica: str) -> None:
    nodes.start(master, "ours", "real", replica)
    nodes.meet(3)
    nodes.follow(3, 0)
    written = nodes.write(1, 100)
    new = nodes.node_id(3)
    assert nodes.ask(3, "CLUSTER", "FAILOVER").text == b"OK"
    until(lambda: all("master" in nodes.lines(at)[new][2] for at in range(4)), "everybody knows")
    until(lambda: nodes.is_ok(1) and nodes.is_ok(3), "ok")
    assert nodes.read(1, written) == written
    until(lambda: b"master_link_status:up" in nodes.ask(0, "INFO", "replication"), "the old master follows")


def cli(words: list[str]) -> str:
    return subprocess.run(
        ["redis-cli", *words], capture_output=True, text=True, check=True, timeout=WAIT_S_MAX
    ).stdout


def test_hostnames_are_exchanged_with_redis_without_log_errors(nodes: Nodes) -> None:
    for kind, name in (("ours", "one.example.com"), ("real", "two.example.com")):
        nodes.start(kind)
        nodes.ask(len(nodes.all) - 1, "CONFIG", "SET", "cluster-announce-hostname", name)
    nodes.meet(2)
    ours, real = nodes.node_id(0), nodes.node_id(1)
    until(lambda: nodes.lines(0)[real][1].endswith(",two.example.com"), "we know its name")
    until(lambda: nodes.lines(1)[ours][1].endswith(",one.example.com"), "it knows ours")
    nodes.wait_for_pongs(0, 2)
    log = nodes.all[1].log()
    assert "unknown extension" not in log.lower()
    assert "invalid" not in log.lower()
