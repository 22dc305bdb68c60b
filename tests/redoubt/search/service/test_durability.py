"""The catalog survives restarts and replication, also beside servers that have no search."""

from __future__ import annotations

import pytest

from redoubt.resp.replies import OK, encode_command
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, ask
from testbed.processes import redis_process, until
from tests.redoubt.harness import Harness
from tests.redoubt.replication.network import Network, follow, pair, replication_of
from tests.redoubt.replication.test_synchronous_processes import SYNCHRONOUS, attach
from tests.redoubt.search.service.items import CREATE, client_of, fill, with_index

AOF = ("--appendonly", "yes")
INCREMENT = "/data/appendonlydir/appendonly.aof.1.incr.aof"


@pytest.mark.parametrize(
    ("directives", "command"),
    [
        ((), "SAVE"),
        (AOF, "PING"),
        (AOF, "BGREWRITEAOF"),
        ((*AOF, "--aof-use-rdb-preamble", "no"), "BGREWRITEAOF"),
    ],
)
def test_a_restart_keeps_the_catalog(directives: tuple[str, ...], command: str) -> None:
    server = Harness(*directives)
    server.advance(200)
    client = with_index(server)
    client.pipeline("FLUSHALL", "SELECT 2", CREATE, "FT.ALIASADD shop items", "FT.DICTADD words redoubt")
    keys = fill(client, 3)
    client.ask(command)
    server.advance(500)
    restarted = client_of(Harness(*directives, files=server.files))
    assert restarted.pipeline("FT._LIST", "SELECT 2", "FT.DICTDUMP words") == [[], OK, [b"redoubt"]]
    assert restarted.found("shop", "@color:{red}") == keys


def test_a_torn_transaction_creates_no_index() -> None:
    server = Harness(*AOF)
    server.advance(200)
    server.connect().pipeline("SET a 1", "MULTI", CREATE, "SET b 1", "EXEC")
    server.files[INCREMENT] = server.files[INCREMENT].rpartition(b"EXEC")[0]
    assert Harness(*AOF, files=server.files).connect().pipeline("FT._LIST", "KEYS *") == [[], [b"a"]]


def test_the_aof_of_a_redis_with_search_loads() -> None:
    lines = [CREATE.replace("CREATE", "_CREATEIFNX"), "FT._ALIASADDIFNX shop items", "HSET item:1 color red"]
    log = b"".join(encode_command(line.encode().split()) for line in [*lines, "FT._DROPINDEXIFX gone"])
    assert client_of(Harness(*AOF, files={"/data/appendonly.aof": log})).found("shop") == [b"item:1"]


def test_a_full_sync_replaces_the_indexes_and_a_promoted_replica_answers_at_once() -> None:
    network = Network()
    master, replica = network.add(1), network.add(2, "--search-build-wait", "0")
    keys = fill(with_index(master), 600)
    reader = with_index(replica)
    reader.pipeline("HSET item:old color red", "FT.CREATE old SCHEMA a TAG")
    follow(network, replica, 1)
    assert reader.pipeline("REPLICAOF NO ONE", "FT._LIST") == [OK, [b"items"]]
    assert reader.found("items") == keys


@pytest.mark.parametrize("line", ["FT.DROPINDEX items DD", "FLUSHALL"])
def test_a_replica_drops_an_index_with_its_master(line: str) -> None:
    network, master, replica = pair()
    client = with_index(master)
    fill(client, 300)
    assert client.run(line) == OK
    network.settle()
    assert replica.connect().pipeline("FT._LIST", "DBSIZE") == [[], 0]
    assert replication_of(replica).offset == replication_of(master).offset


def test_a_replica_that_ignored_the_catalog_gets_it_after_a_partial_resync() -> None:
    network, master, replica = pair()
    keys = fill(with_index(master), 2)
    network.run(200)
    replica.node.state.search.install_catalog(b"")  # as after an upgrade from a release without search
    network.cables[0].cut()
    network.run(2000)
    assert master.connect().info("stats")["sync_partial_ok"] == "1"
    assert client_of(replica).found("items") == keys


@pytest.mark.process
@pytest.mark.parametrize("count", [pytest.param(1, marks=pytest.mark.proof), 400])
def test_a_query_reveals_no_uncommitted_write(count: int) -> None:
    with server_process(*SYNCHRONOUS) as master, server_process(*SYNCHRONOUS) as replica:
        attach(replica, master)
        until(lambda: b"synchronous_state:member" in ask(replica, "INFO", "replication"))
        until(lambda: ask(master, *CREATE.split()) == OK)
        writer, reader = master.connect(), master.connect()
        replica.pause()
        writer.send(b"".join(b"HSET item:%d color red\r\n" % n for n in range(count)))
        reader.send(b"FT.SEARCH items * LIMIT 0 400\r\n")
        until(lambda: b"synchronous_state:blocked" in ask(master, "INFO", "replication"))
        master.kill()
        assert b"item:" not in reader.read_to_end()


@pytest.mark.differential
def test_a_redis_replica_keeps_all_keys() -> None:
    with server_process(*AT_ONCE) as master, redis_process() as replica:
        ask(master, *CREATE.split())
        ask(master, "HSET", "item:1", "color", "red")
        ask(replica, "REPLICAOF", "127.0.0.1", master.port)
        until(lambda: ask(replica, "KEYS", "*") == [b"item:1"], "the full sync")
        connection = master.connect()
        for line in ("MULTI", "FT.DROPINDEX items DD", CREATE, "HSET item:2 color red"):
            connection.ask(*line.split())
        assert connection.ask("EXEC") == [OK, OK, 1]
        until(lambda: ask(replica, "KEYS", "*") == [b"item:2"], "the transaction")
        assert b"unexpected_error_replies:0" in ask(replica, "INFO", "stats")


def test_the_internal_commands_of_redis_8_apply_but_clients_cannot_send_them() -> None:
    lines = [
        "_FT._CREATEIFNX items INDEXALL ENABLE SCHEMA color TAG", "_FT._CREATEIFNX gone SCHEMA color TAG",
        *["_FT._ALTERIFNX items SKIPINITIALSCAN SCHEMA ADD name TEXT"] * 2, "_FT._ALIASADDIFNX old items",
        "_ft.aliasupdate shop items", "_FT._ALIASDELIFX old", "_FT.SYNUPDATE items 1 car auto",
        "_FT.DICTADD words a b", "_FT.DICTDEL words a", "HSET item:1 name car color red",
        "_FT._DROPINDEXIFX gone _FORCEKEEPDOCS", "_FT._RESTOREIFNX SCHEMA 1 data", "FT.INTERNAL_UPDATE a b c",
    ]  # fmt: skip
    log = b"".join(encode_command(line.encode().split()) for line in lines)
    client = client_of(Harness(*AOF, files={"/data/appendonly.aof": log}))
    assert client.found("shop", "@name:auto") == [b"item:1"]
    assert client.pipeline("FT._LIST", "FT.DICTDUMP words", "FT.ALIASADD old items") == [
        [b"items"],
        [b"b"],
        OK,
    ]
    assert client.run("_FT._DROPINDEXIFX items").text.startswith(b"ERR unknown command")
