"""A replica that cannot apply a command reports it, acknowledges nothing more and takes a full sync."""

from __future__ import annotations

from itertools import pairwise

import pytest

from redoubt.reports import metrics, readiness
from redoubt.resp.replies import OK, ErrorReply, encode_command
from testbed.processes import redis_process, server_process, until
from testbed.reference_servers import reference_program
from tests.redoubt.harness import Harness
from tests.redoubt.replication.network import Network, dataset, follow, pair, replication_of

AOF = ("--appendonly", "yes")
REPLICA = ("--replicaof", "127.0.0.1", "1")
REASON = "NEWSET failed: ERR unknown command 'NEWSET'"
WRONG_TYPE = "LPUSH failed: WRONGTYPE Operation against a key holding the wrong kind of value"


def propagate(network: Network, *lines: str) -> None:
    """Have the master send these commands in one piece, as a newer server would. It refuses new links."""
    network.closed.add(1)
    master = network.nodes[1]
    for line in lines:
        replication_of(master).feed(0, line.encode().split())
    master.turn()
    network.settle()


def broken(*words: str) -> tuple[Network, Harness, Harness]:
    """Return a master and its replica, which has applied `SET before 1` and failed at the next command."""
    network, master, replica = pair(*words)
    master.connect().ask("SET", "before", 1)
    propagate(network, "NEWSET key secret", "SET after 1")
    return network, master, replica


def reason_of(replica: Harness) -> str | None:
    return replica.connect().info("replication").get("replica_out_of_sync_reason")


def test_the_replica_stops_before_the_command_and_reports_it(caplog):
    network, master, replica = pair()
    master.connect().ask("SET", "before", 1)
    offset = replication_of(master).offset + len(encode_command([b"DEL", b"none"]))
    propagate(network, "DEL none", "NEWSET key secret", "SET after 1")
    expected = {
        "master_link_status": "down",
        "slave_repl_offset": str(offset),
        "slave_priority": "0",
        "replica_out_of_sync": "1",
        "replica_out_of_sync_reason": REASON,
    }
    info = replica.connect().info("replication")
    assert {name: info.get(name) for name in expected} == expected
    assert dataset(replica) == {(0, b"before"): (b"1", 0)}
    assert REASON in caplog.text and "secret" not in caplog.text
    state = replica.node.state
    assert readiness.reasons(state, replica.now_ms) == [
        f"the replica is out of sync with its master: {REASON}"
    ]
    assert "\nredoubt_replica_out_of_sync 1\n" in "".join(metrics.render(state, set()))


def test_the_replica_counts_for_nothing_until_its_full_sync():
    network, master, replica = broken("--min-replicas-to-write", "1")
    client = master.connect()
    client.pipeline("WAIT 1 200")
    network.run(300)
    assert client.replies() == [0]
    assert client.ask("SET", "key", 1) == ErrorReply(b"NOREPLICAS Not enough good replicas to write.")
    network.closed.clear()
    network.run(1500)
    client.pipeline("SET key 1", "WAIT 1 0")
    network.settle()
    assert client.replies() == [1]
    assert (reason_of(replica), dataset(replica)) == (None, dataset(master))
    assert client.info("stats")["sync_full"] == "2"


@pytest.mark.parametrize(
    ("line", "reason", "keys"), [("NEWSET key 1", REASON, []), ("LPUSH a x", WRONG_TYPE, [(0, b"a")])]
)
def test_a_failure_in_a_transaction_stops_the_offset_before_multi(line, reason, keys):
    network, master, replica = pair()
    master.connect().ask("SET", "a", 0)
    master.connect().ask("DEL", "a")
    offset = replication_of(master).offset
    propagate(network, "MULTI", "SET a 1", line, "SET b 1", "EXEC")
    assert (reason_of(replica), replication_of(replica).offset) == (reason, offset)
    assert list(dataset(replica)) == keys


def test_a_command_that_raises_is_not_repeated_by_a_partial_resync():
    def run_out_of_memory(database: int, key: bytes) -> None:
        raise MemoryError

    network, _, replica = pair()
    replica.node.state.keyspaces[0].on_created = run_out_of_memory
    propagate(network, "INCR counter")
    assert reason_of(replica).startswith("INCR failed: ")


def test_a_standalone_replica_of_a_cluster_master_resyncs_for_imported_slots():
    network, _, replica = pair()
    propagate(network, "CLUSTER SYNCSLOTS KEYS job batch")
    assert reason_of(replica) is None
    propagate(network, "CLUSTER SYNCSLOTS COMMIT job source target 1 0 0")
    assert reason_of(replica) == "CLUSTER failed: ERR This instance has cluster support disabled"


def test_the_delay_between_full_syncs_doubles_up_to_a_minute_and_is_reset(caplog):
    network, master, replica = pair()
    times_ms = []
    for quiet_ms in [0] * 12 + [600_000]:
        for _ in range(quiet_ms // 10_000):
            master.advance(10_000)
            replica.advance(10_000)
            network.settle()
        times_ms.append(replica.now_ms)
        propagate(network, "NEWSET key 1")
        network.closed.clear()
        while not replication_of(replica).link_is_up:
            master.advance(100)
            replica.advance(100)
            network.settle()
    delays_ms = [record.args[1] for record in caplog.records if "Requesting a full sync" in record.message]
    assert delays_ms == [100, 200, 400, 800, 1600, 3200, 6400, 12_800, 25_600, 51_200, 60_000, 60_000, 100]
    assert all(
        end - start >= delay for (start, end), delay in zip(pairwise(times_ms), delays_ms, strict=False)
    )


@pytest.mark.parametrize(
    ("words", "line"),
    [
        ((), "SAVE"),
        (AOF, "PING"),
        (AOF, "BGREWRITEAOF"),
        ((*AOF, "--aof-use-rdb-preamble", "no"), "BGREWRITEAOF"),
    ],
)
def test_the_state_survives_a_restart_and_ends_with_a_full_sync(words, line):
    network, master, replica = broken(*words)
    replica.connect().ask(line)
    network.run(300)
    network.kill(2)
    replica = network.add(2, *words, *REPLICA, files=replica.files)
    assert reason_of(replica) == "a replicated command failed before the restart"
    network.closed.clear()
    network.run(1500)
    stats = master.connect().info("stats")
    assert (stats["sync_full"], stats["sync_partial_ok"]) == ("2", "0")
    replica.connect().ask("SAVE")
    network.kill(2)
    assert reason_of(network.add(2, *words, *REPLICA, files=replica.files)) is None


def test_only_replicaof_no_one_outside_multi_promotes_the_replica():
    network, _, replica = broken(*AOF)
    client = replica.connect()
    refusal = (
        f"NOTSYNCED this replica is out of sync ({REASON}). To promote it and lose writes, send REPLICAOF"
    )
    failover = client.ask("PSYNC", replication_of(replica).replid, 1, "FAILOVER")
    assert failover == ErrorReply(f"{refusal} NO ONE".encode())
    as_sentinel = client.pipeline("MULTI", "SLAVEOF NO ONE", "EXEC")[-1]
    assert as_sentinel == [ErrorReply(f"{refusal} NO ONE outside MULTI".encode())]
    assert client.info("replication")["role"] == "slave"
    assert client.pipeline("REPLICAOF NO ONE", "SET key 1") == [OK, OK]
    network.run(300)
    assert reason_of(network.add(3, *AOF, *REPLICA, files=replica.files)) is None


def test_a_promoted_replica_gives_its_half_transaction_to_its_aof_and_its_siblings():
    network, _, replica = pair(*AOF)
    sibling = network.add(3)
    follow(network, sibling, 1)
    network.cables[-1].is_stuck = True
    propagate(network, "MULTI", "SET a 1", "LPUSH a x", "EXEC")
    replica.connect().ask("REPLICAOF", "NO", "ONE")
    follow(network, sibling, 2)
    restarted = Harness(*AOF, files=replica.files)
    assert dataset(sibling) == dataset(restarted) == {(0, b"a"): (b"1", 0)}


def test_a_command_that_fails_in_the_aof_is_reported(caplog):
    network, master, _ = pair(*AOF)
    master.connect().ask("SET", "a", 1)
    path = "/data/appendonlydir/appendonly.aof.1.incr.aof"
    tail = encode_command([b"LPUSH", b"a", b"x"]) + encode_command([b"SET", b"b", b"2"])
    files = master.files | {path: master.files[path] + tail}
    client = Harness(*AOF, files=dict(files)).connect()
    assert client.ask("MGET", "a", "b") == [b"1", b"2"]
    assert client.info("persistence")["aof_load_failed_commands"] == "1"
    assert f"AOF file {path} before byte" in caplog.text and WRONG_TYPE in caplog.text
    assert reason_of(network.add(3, *AOF, *REPLICA, files=files)) is not None


def test_a_replica_of_a_server_with_more_commands_has_every_write_that_wait_confirms():
    newer = ("--rename-command", "SADD", "NEWADD")
    with (
        redis_process(
            "--repl-diskless-sync-delay", "0", *newer, program=reference_program("redis-8.8")
        ) as redis,
        server_process("--replicaof", "127.0.0.1", str(redis.port)) as replica,
    ):
        master, reader = redis.connect(), replica.connect()
        until(lambda: b"master_link_status:up" in reader.ask("INFO", "replication"))
        for line in ("MULTI", "NEWADD new x", "DEL new", "MSET a 1 b 2"):
            master.ask(*line.split())
        assert master.ask("EXEC") == [1, 1, OK]
        until(lambda: master.ask("WAIT", 1, 1000) == 1)
        assert reader.ask("MGET", "a", "b") == [b"1", b"2"]
        assert "NEWADD failed: ERR unknown command" in replica.log()
