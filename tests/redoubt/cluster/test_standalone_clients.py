"""`cluster-protocol no`: a node with a bus, an ID and epochs that looks standalone to its clients."""

from __future__ import annotations

import pytest

from redoubt.resp.replies import OK, ErrorReply, Reply
from tests.redoubt.harness import Client, Harness

ONE_SHARD = ("--cluster-enabled", "yes", "--cluster-protocol", "no")
MOVES_NOTHING = ErrorReply(b"ERR this command needs hash slots, which are disabled by cluster-protocol no")


def serving(*words: str, files: dict[str, bytes] | None = None) -> Client:
    """Start a node that has all slots."""
    client = Harness(*ONE_SHARD, *words, files=files).connect()
    assert client.ask("CLUSTER", "ADDSLOTSRANGE", 0, 16383) == OK
    return client


def test_clients_see_a_single_redis() -> None:
    client = serving()
    hello = client.ask("HELLO", 2)
    assert isinstance(hello, list) and hello[hello.index(b"mode") + 1] == b"standalone"
    assert client.info("server")["redis_mode"] == "standalone"
    assert client.info("cluster")["cluster_enabled"] == "0"
    assert client.ask("MSET", "a", 1, "b", 2) == OK
    assert client.ask("EVAL", "return redis.call('MGET', KEYS[1], 'b')", 1, "a") == [b"1", b"2"]
    assert client.ask("MOVE", "a", 15) == 1
    assert client.ask("SWAPDB", 15, 2) == OK
    assert client.ask("COPY", "b", "c", "DB", 2) == 1
    assert client.ask("SELECT", 2) == OK
    assert client.ask("MGET", "a", "b", "c") == [b"1", None, b"2"]
    assert client.pipeline("MULTI", "SET x 1", "SET y 2", "SUNIONSTORE z p q", "EXEC")[-1] == [OK, OK, 0]
    assert set(client.info("keyspace")) == {"db0", "db2"}


def test_the_operator_sees_a_node_of_a_cluster() -> None:
    client = serving()
    client.ask("SELECT", 7)
    client.ask("SET", "a", 1)
    status = client.ask("REDOUBT", "STATUS")
    assert isinstance(status, list)
    found = dict(zip(status[::2], status[1::2], strict=True))
    assert (found[b"slots"], found[b"keys"], found[b"role"]) == (16384, 1, b"master")
    nodes = client.ask("CLUSTER", "NODES")
    assert isinstance(nodes, bytes) and b"myself,master - 0 0 0 connected 0-16383" in nodes
    assert client.ask("REPLICAOF", "NO", "ONE") == ErrorReply(b"ERR REPLICAOF not allowed in cluster mode.")


@pytest.mark.parametrize("last", [None, 16382])
def test_a_master_without_all_slots_replies_loading_with_a_remedy(last: int | None) -> None:
    client = Harness(*ONE_SHARD).connect()
    if last is not None:
        client.ask("CLUSTER", "ADDSLOTSRANGE", 0, last)
    for words in (["GET", "a"], ["SET", "a", "1"], ["MGET", "a", "b"]):
        refusal = client.ask(*words)
        assert isinstance(refusal, ErrorReply)
        assert refusal.text.startswith(
            b"LOADING Redoubt is waiting for its slots (CLUSTER ADDSLOTSRANGE 0 16383)"
        )
    assert client.ask("CLUSTER", "ADDSLOTSRANGE", 0 if last is None else last + 1, 16383) == OK
    assert client.ask("SET", "a", "1") == OK


@pytest.mark.parametrize(
    "line",
    [
        "CLUSTER COUNTKEYSINSLOT 1",
        "CLUSTER GETKEYSINSLOT 1 1",
        "CLUSTER SETSLOT 1 STABLE",
        "CLUSTER SLOT-STATS SLOTSRANGE 0 1",
        "CLUSTER MIGRATESLOTS SLOTSRANGE 0 1 NODE x",
        "CLUSTER SYNCSLOTS ESTABLISH SOURCE x NAME y SLOTSRANGE 0 1",
    ],
)
def test_slot_migration_and_slot_key_commands_are_refused(line: str) -> None:
    assert serving().ask(*line.split()) == MOVES_NOTHING


def test_cluster_reset_and_flushslots_check_every_database() -> None:
    client = serving()
    client.ask("SELECT", 4)
    client.ask("SET", "a", 1)
    full: list[Reply] = [client.ask("CLUSTER", "FLUSHSLOTS"), client.ask("CLUSTER", "RESET")]
    assert full == [
        ErrorReply(b"ERR DB must be empty to perform CLUSTER FLUSHSLOTS."),
        ErrorReply(b"ERR CLUSTER RESET can't be called with master nodes containing keys"),
    ]


@pytest.mark.parametrize("log", ["no", "yes"])
def test_all_databases_are_there_after_a_restart(log: str) -> None:
    files: dict[str, bytes] = {}
    words = ("--appendonly", log, "--appendfsync", "always")
    client = serving(*words, files=files)
    for database in (0, 9, 15):
        client.ask("SELECT", database)
        client.ask("SET", "key", database)
    if log == "no":
        assert client.ask("SAVE") == OK
    again = Harness(*ONE_SHARD, *words, files=files).connect()
    found = []
    for database in (0, 9, 15):
        again.ask("SELECT", database)
        found.append(again.ask("GET", "key"))
    assert found == [b"0", b"9", b"15"]


@pytest.mark.parametrize("subcommand", ["RESERVE", "STATUS", "NOWAIT"])
def test_a_redoubt_command_reveals_a_hidden_cluster_until_reset(subcommand: str) -> None:
    client, disabled = serving(), ErrorReply(b"ERR This instance has cluster support disabled")
    assert client.ask("CONFIG", "SET", "cluster-hidden", "yes") == OK
    assert client.ask("CLUSTER", "KEYSLOT", "a") == disabled
    client.ask("REDOUBT", subcommand)
    assert client.ask("CLUSTER", "KEYSLOT", "a") == 15495
    assert client.ask("CONFIG", "GET", "cluster-enabled") == [b"cluster-enabled", b"yes"]
    client.ask("RESET")
    assert client.ask("CLUSTER", "KEYSLOT", "a") == disabled


def test_a_server_that_redirects_never_hides_its_cluster() -> None:
    client = Harness("--cluster-enabled", "yes", "--cluster-hidden", "yes").connect()
    assert client.ask("CLUSTER", "KEYSLOT", "a") == 15495
