"""`redoubt-backup` with real servers: what comes back, and to how many shards."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from redoubt.backup.format.manifest import MANIFEST
from redoubt.toolkit.transfer.targets import RESTORE_MARKER_KEY
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, address, ask, backup, cluster, contents, fill, outcome, owner
from testbed.processes import WAIT_S_MAX, ServerProcess, environment, redis_process, until

pytestmark = pytest.mark.process
VALUES = {b"key:%d" % number: b"value %d" % number for number in range(2000)}
Servers = list[ServerProcess]


@pytest.fixture(scope="module")
def source() -> Iterator[Servers]:
    with cluster(3, 1) as servers:
        fill(servers, VALUES)
        yield servers


@pytest.fixture
def store(tmp_path: Path) -> Path:
    made = tmp_path / "store"
    made.mkdir()
    return made


def test_a_cluster_comes_back_whole_with_another_number_of_shards(source: Servers, store: Path) -> None:
    made = outcome("create", "--store", store, "--from", address(source[0]), "--name", "monday")
    assert (made["name"], made["shards"], made["keys"], made["fromMasters"]) == ("monday", 3, 2000, 0)
    assert outcome("verify", "--store", store, "monday") == {"name": "monday", "verifiedKeys": 2000}
    with cluster(4) as target:
        restored = outcome("restore", "--store", store, "monday", "--to", address(target[1]))
        assert (restored["restored"], restored["expired"], restored["moved"]) == (2000, 0, 0)
        assert contents(target) == VALUES
        refused = backup("restore", "--store", store, "monday", "--to", address(target[0]))
        assert refused.returncode == 1
        assert "keys, and a restore never overwrites data. Choose an empty target" in refused.stderr
        # As if it had broken off: some keys are missing, and the mark stands.
        mark = json.loads((store / "monday" / MANIFEST).read_text())["id"]
        fill(target, {RESTORE_MARKER_KEY: mark.encode(), b"key:1": b"half"})
        ask(owner(target, b"key:2"), "DEL", "key:2")
        assert outcome("restore", "--store", store, "monday", "--to", address(target[0]))["restored"] == 2000
        assert contents(target) == VALUES


def test_a_backup_has_all_that_was_written_before_it_began(source: Servers, store: Path) -> None:
    connection, stop, written = owner(source, b"list").connect(), threading.Event(), 0

    def write() -> None:
        nonlocal written
        while not stop.is_set():
            connection.ask("RPUSH", "list", written)
            written += 1

    writer = threading.Thread(target=write)
    writer.start()
    try:
        while written < 100:
            stop.wait(0.01)
        before = written
        outcome("create", "--store", store, "--from", address(source[0]), "--name", "busy")
    finally:
        stop.set()
        writer.join()
    connection.ask("DEL", "list")
    connection.close()
    with server_process() as server:
        outcome("restore", "--store", store, "busy", "--to", address(server))
        found = [int(one) for one in ask(server, "LRANGE", "list", 0, -1)]
    assert before <= len(found) <= written and found == list(range(len(found)))


def test_a_master_without_a_cluster_is_read_from_its_replica(store: Path) -> None:
    with server_process() as master, server_process("--replicaof", "127.0.0.1", str(master.port)) as replica:
        ask(master, "SET", "key", "value")
        until(lambda: ask(replica, "GET", "key") == b"value", "the replica in sync")
        made = outcome("create", "--store", store, "--from", address(master), "--name", "one")
        assert (made["keys"], made["fromMasters"]) == (1, 0)
        [shard] = json.loads((store / "one" / MANIFEST).read_text())["shards"]
        assert shard["source"] == address(replica)


def test_keys_of_all_databases_are_counted_behind_large_functions(store: Path) -> None:
    with server_process(*AT_ONCE) as server:
        code = (
            f"#!lua name=lib\nredis.register_function('f', function() end) -- {os.urandom(4_000_000).hex()}"
        )
        client = server.connect()
        assert client.ask("FUNCTION", "LOAD", code) == b"lib"
        for database in (0, 3, 15):
            client.ask("SELECT", database)
            client.ask("MSET", "a", 1, "b", 2)
        made = outcome("create", "--store", store, "--from", address(server), "--verify")
    assert (made["keys"], made["verifiedKeys"]) == (6, 6)


def test_a_restore_warns_of_a_library_that_differs_between_shards(store: Path) -> None:
    with cluster(3) as servers:
        for number, server in enumerate(servers):
            for name, result in (("same", 0), ("mixed", number)):
                code = f"#!lua name={name}\nredis.register_function('{name}', function() return {result} end)"
                ask(server, "FUNCTION", "LOAD", code)
        outcome("create", "--store", store, "--from", address(servers[0]), "--name", "one")
    with server_process() as target:
        warning = outcome("restore", "--store", store, "one", "--to", address(target))["warning"]
        assert "library mixed differs between shards" in warning and "same" not in warning
        assert ask(target, "FCALL", "mixed", 0) == 2


def test_a_backup_taken_while_a_library_is_renamed_verifies_and_its_keys_restore(store: Path) -> None:
    with cluster(3) as servers:
        fill(servers, VALUES)
        for server, name in zip(servers, ("old", "old", "new"), strict=True):
            ask(
                server, "FUNCTION", "LOAD", f"#!lua name={name}\nredis.register_function('f', function() end)"
            )
        outcome("create", "--store", store, "--from", address(servers[0]), "--name", "one", "--verify")
    with server_process() as target:
        command = ("restore", "--store", store, "one", "--to", address(target))
        assert "Function f already exists" in backup(*command).stderr
        assert outcome(*command, "--skip-functions")["verifiedKeys"] == len(VALUES)
        assert ask(target, "FUNCTION", "LIST") == []


def test_an_opened_shard_is_a_file_that_redis_server_loads(store: Path, tmp_path: Path) -> None:
    key, opened = tmp_path / "key", tmp_path / "opened.rdb"
    key.write_text(backup("key").stdout)
    with server_process("--enable-debug-command", "yes") as server:
        for words in (
            ("SET", "text", "x" * 300),
            ("SET", "soon", "1", "EX", 1000),
            ("RPUSH", "list", *range(300)),
            ("SADD", "set", "a", "b"),
            ("ZADD", "scores", 1, "a", 2.5, "b"),
            ("HSET", "hash", "field", "value"),
            ("XADD", "stream", "1-1", "field", "value"),
            ("FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() return 1 end)"),
        ):
            ask(server, *words)
        digest = ask(server, "DEBUG", "DIGEST")
        outcome("create", "--store", store, "--from", address(server), "--name", "all", "--key", key)
    command = [sys.executable, "-m", "redoubt.backup", "export", "--store", store, "all", "--key", key]
    with opened.open("wb") as output:
        subprocess.run(command, stdout=output, env=environment(), check=True, timeout=WAIT_S_MAX)
    words = ("--dir", str(tmp_path), "--dbfilename", opened.name, "--enable-debug-command", "yes")
    with redis_process(*words) as judge:
        assert ask(judge, "DEBUG", "DIGEST") == digest
        assert ask(judge, "FCALL", "f", 0) == 1
    with server_process("--enable-debug-command", "yes") as server:
        outcome("restore", "--store", store, "all", "--to", address(server), "--key", key)
        assert ask(server, "DEBUG", "DIGEST") == digest
        assert ask(server, "FCALL", "f", 0) == 1
