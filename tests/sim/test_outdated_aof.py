"""A clean restart keeps the dataset, even if the AOF needed a rewrite when the shutdown began."""

from __future__ import annotations

import pytest

from redoubt.resp.replies import OK
from testbed.preloaded import server_process
from testbed.process_cluster import ask
from testbed.simulator.world import CLIENT_PORT
from tests.sim.searching import Searching
from tests.sim.shards import Stage

MASTER, REPLICA = "10.0.0.1", "10.0.0.2"


def restart(stage, address):
    stage.world.terminate(address)
    stage.world.run_until(lambda: not stage.is_running(address), 20_000)
    stage.world.start(address)
    stage.world.run(1_000)


def standalone_pair():
    stage = Stage(0, 1)
    for address, appendonly in ((MASTER, "no"), (REPLICA, "yes")):
        stage.world.add(address, cluster_enabled="no", protected_mode="no", appendonly=appendonly)
    stage.world.run(10)
    stage.must(MASTER, "SET", "key", "kept")
    return stage


@pytest.mark.parametrize("is_promoted", [False, True])
def test_a_shutdown_just_after_a_full_sync(is_promoted):
    stage = standalone_pair()
    stage.must(REPLICA, "REPLICAOF", MASTER, CLIENT_PORT)
    state = stage.host(REPLICA).node.state
    stage.world.run_until(lambda: state.replication.link_is_up, 10_000)
    if is_promoted:
        state.replication.become_master(state.now_ms)
    assert not state.log.is_on
    restart(stage, REPLICA)
    assert stage.client.ask(REPLICA, "GET", "key") == b"kept"


def test_a_shutdown_just_after_the_aof_is_enabled():
    stage = standalone_pair()
    stage.must(MASTER, "CONFIG", "SET", "appendonly", "yes")
    stage.host(MASTER).config["appendonly"] = "yes"
    restart(stage, MASTER)
    assert stage.client.ask(MASTER, "GET", "key") == b"kept"


@pytest.mark.parametrize("has_old_keys", [False, True])  # Only an empty replica answers LOADING.
@pytest.mark.parametrize("wanted", ["yes", "no"])
def test_appendonly_takes_effect_if_it_changes_during_a_full_sync(wanted, has_old_keys):
    stage = standalone_pair()
    before = "no" if wanted == "yes" else "yes"
    stage.must(REPLICA, "CONFIG", "SET", "appendonly", before)
    if has_old_keys:
        stage.must(REPLICA, "SET", "old", "discarded")
    for number in range(40):
        stage.must(MASTER, "SET", number, stage.world.random.randbytes(100_000))
    stage.must(REPLICA, "REPLICAOF", MASTER, CLIENT_PORT)
    state = stage.host(REPLICA).node.state
    stage.world.run_until(lambda: state.replication.is_syncing, 10_000)
    stage.world.set_cuts({(MASTER, REPLICA)})
    stage.must(REPLICA, "CONFIG", "SET", "appendonly", wanted)
    stage.world.run(500)
    assert state.replication.is_syncing
    stage.world.heal()
    stage.world.run_until(lambda: state.replication.link_is_up, 10_000)
    stage.must(MASTER, "SET", "key", "later")
    stage.world.run(2_000)
    assert state.log.is_on == (wanted == "yes")
    stage.world.kill(REPLICA)
    stage.host(REPLICA).config["appendonly"] = wanted
    stage.world.start(REPLICA)
    stage.world.run(1_000)
    assert stage.client.ask(REPLICA, "DBSIZE") == (41 if wanted == "yes" else 0)


def test_a_shutdown_just_after_a_cluster_reset():
    stage = Searching(shards=1, replicas=1, await_role="no", appendonly="yes")
    stage.fill(5)
    stage.world.run(1_000)
    stage.must(REPLICA, "CLUSTER", "RESET", "HARD")
    restart(stage, REPLICA)
    assert [stage.client.ask(REPLICA, command) for command in ("FT._LIST", "DBSIZE")] == [[], 0]


@pytest.mark.process
def test_a_shutdown_is_cancelled_if_the_first_rewrite_fails(tmp_path):
    with server_process("--dir", str(tmp_path)) as server:
        ask(server, "SET", "key", "kept")
        (tmp_path / "appendonlydir").write_text("not a directory")
        assert ask(server, "CONFIG", "SET", "appendonly", "yes") == OK
        assert ask(server, "SHUTDOWN").text == b"ERR Errors trying to SHUTDOWN. Check logs."
        assert ask(server, "GET", "key") == b"kept"
        assert ask(server, "CONFIG", "SET", "appendonly", "no") == OK
