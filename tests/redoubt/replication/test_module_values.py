"""A replica that cannot read JSON loses nothing silently, and causes no endless series of full syncs."""

from __future__ import annotations

import pytest

from redoubt.persist.rdb.payload import sealed
from redoubt.resp.replies import OK
from tests.redoubt.json_values import module_value
from tests.redoubt.replication.network import Network, pair, replication_of
from tests.redoubt.replication.test_older_replicas import CURRENT, REDIS, RELEASED, VALKEY, attach, position

WRITES = (
    ("JSON.SET", "new", "$", 1),
    ("JSON.NUMINCRBY", "k", "$", 1),
    ("RESTORE", "restored", 0, sealed(b"\x07" + module_value(b"1"))),
    ("JSON.DEL", "k"),
)


@pytest.mark.parametrize(
    ("setting", "options", "is_refused"),
    [
        ("no", REDIS, True),
        ("no", VALKEY, True),
        ("yes", RELEASED, True),
        ("yes", REDIS, False),
        ("no", CURRENT, False),
    ],
)
def test_json_writes_are_refused_while_a_replica_may_lack_them(
    setting: str, options: str, is_refused: bool
) -> None:
    _, master, _ = pair("--replicas-have-modules", setting)
    client = master.connect()
    client.ask("JSON.SET", "k", "$", 1)
    replica = attach(master, options, position(master))
    for call in WRITES:
        before = position(master)
        reply = client.ask(*call)
        assert ("replicas-have-modules" in repr(reply)) == (position(master) == before) == is_refused
    assert client.ask("JSON.GET", "k") == (b"1" if is_refused else None)
    assert not replica.is_closed


@pytest.mark.parametrize("remedy", ["DEL k", "CONFIG SET replicas-have-modules yes"])
def test_a_master_starts_only_one_snapshot_for_such_a_replica(remedy: str) -> None:
    network, master, _ = pair()
    client, before = master.connect(), position(master)
    client.ask("JSON.SET", "k", "$", '"content"')
    first = attach(master, REDIS, before)
    network.run(200)
    assert first.is_closed and b"content" not in first.received
    assert attach(master, REDIS, before).received.startswith(b"-ERR The dataset has JSON")
    assert client.info("stats")["sync_full"] == "2"
    client.ask(*remedy.split())
    last = attach(master, REDIS, "? -1")
    network.run(200)
    assert not last.is_closed and b"REDIS0010" in last.received


def test_a_sub_replica_without_modules_is_disconnected_before_a_json_write() -> None:
    network, master, replica = pair()
    sub_replica = attach(replica, VALKEY, position(replica))
    master.connect().ask("JSON.SET", "k", "$", "[1]", "FPHA", "FP32")
    network.run(20)
    assert replica.connect().ask("JSON.GET", "k") == b"[1.0]"
    assert sub_replica.is_closed and b"JSON" not in sub_replica.received


def test_a_replica_keeps_its_data_and_stops_at_unknown_json_until_the_next_replicaof() -> None:
    network = Network()
    master, replica = network.add(1, "--repl-diskless-sync-delay", "5"), network.add(2)
    client = replica.connect()
    client.ask("SET", "old", 1)
    client.ask("REPLICAOF", "127.0.0.1", 1)
    network.run(200)
    snapshot = b"REDIS0014\x07\x01k" + module_value(b"binary", 5) + b"\xff" + bytes(8)
    [peer] = replication_of(master).master.peers
    peer.send(b"+FULLRESYNC %b 0\r\n$%d\r\n%b" % (b"a" * 40, len(snapshot), snapshot))
    network.run(10_000)
    info = client.info("replication")
    assert info["master_link_status"] == "down"
    assert "version 5 of the module type 'ReJSON-RL'" in info["master_sync_stopped_reason"]
    assert (client.ask("KEYS", "*"), master.connect().info("stats")["sync_full"]) == ([b"old"], "1")
    assert client.ask("REPLICAOF", "127.0.0.1", 1) == OK
    network.run(7000)
    assert client.info("replication")["master_link_status"] == "up"
