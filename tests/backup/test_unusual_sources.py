"""Backups and archives of sources with renamed commands, lagging replicas and lost connections."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest

from redoubt.backup.create import snapshots
from redoubt.backup.create.create import BackupRequest, create
from redoubt.backup.stores.buckets import StoreOptions
from redoubt.backup.stores.store import Store
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.disconnections import describe_change
from redoubt.toolkit.transfer.errors import TransferError
from redoubt.toolkit.transfer.progress import Progress
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, HOST, address, ask, backup
from testbed.processes import ServerProcess, redis_process, until
from tests.backup.archives import archiving, reached, restored

pytestmark = pytest.mark.process

SWAPPED = [("INCR", "spare"), ("DECR", "INCR"), ("spare", "DECR")]
OFTEN = ("--upload-interval", "0.3")


def directives(*renames: tuple[str, str]) -> list[str]:
    return [word for pair in renames for word in ("--rename-command", *pair)]


def write_under_new_names(source: ServerProcess) -> None:
    for call in (["SET", "scratch", 1], ["wipe"], ["DECR", "counter"]):
        ask(source, *call)


def test_an_archive_of_a_redoubt_source_records_its_renamed_writes(tmp_path: Path) -> None:
    with server_process(*directives(("FLUSHDB", "wipe"), ("DEBUG", "secret"), *SWAPPED)) as source:
        with archiving(tmp_path, address(source), *OFTEN) as archiver:
            write_under_new_names(source)
            time_ms = reached(tmp_path)
        assert "Warning" not in archiver.log()
        ask(source, "SAVE")
        assert b"secret".hex().encode() not in Path(source.directory, "dump.rdb").read_bytes()
    with restored(tmp_path, time_ms) as target:
        assert ask(target, "MGET", "scratch", "counter") == [None, b"1"]


def test_an_archive_of_a_redis_source_warns_and_restores_with_the_names(tmp_path: Path) -> None:
    with redis_process(*AT_ONCE, *directives(("FLUSHDB", "wipe"), ("FLUSHALL", ""), *SWAPPED)) as source:
        with archiving(tmp_path, address(source), *OFTEN) as archiver:
            write_under_new_names(source)
            time_ms = reached(tmp_path)
        assert "has renamed DECR, FLUSHDB, INCR, and" in archiver.log()
        ask(source, "wipe")
        refused = backup("restore", "--store", tmp_path, "--until", "latest", "--to", address(source))
        assert refused.returncode == 1 and "pass `--rename-command NAME NEW-NAME`" in refused.stderr
    names = directives(("FLUSHDB", "wipe"), ("INCR", "DECR"), ("DECR", "INCR"))
    with restored(tmp_path, time_ms, *names) as target:
        assert ask(target, "MGET", "scratch", "counter") == [None, b"1"]


class Relay:
    """A replication link to a master that holds back the stream while `is_open` is clear."""

    def __init__(self, master: ServerProcess) -> None:
        self.is_open = threading.Event()
        self.is_open.set()
        self.listener = socket.create_server((HOST, 0))
        threading.Thread(target=self._serve, args=(master.port,), daemon=True).start()

    def _serve(self, port: int) -> None:
        with self.listener.accept()[0] as near, socket.create_connection((HOST, port)) as far:
            threading.Thread(target=self._pass, args=(near, far), daemon=True).start()
            self._pass(far, near)

    def _pass(self, source: socket.socket, target: socket.socket) -> None:
        with suppress(OSError):
            while (data := source.recv(65536)) and self.is_open.wait():
                target.sendall(data)


@pytest.fixture(scope="module")
def shard() -> Iterator[tuple[ServerProcess, Relay]]:
    with server_process(*AT_ONCE) as master, server_process(*AT_ONCE) as replica:
        relay = Relay(master)
        with closing(relay.listener):
            ask(replica, "REPLICAOF", HOST, relay.listener.getsockname()[1])
            until(lambda: b"state=online" in ask(master, "INFO", "replication"))
            yield master, relay
            relay.is_open.set()


@pytest.mark.parametrize("role", ["replica", "master"])
def test_a_backup_waits_for_a_lagging_replica_and_then_reads_the_master(
    shard: tuple[ServerProcess, Relay], role: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    master, relay = shard
    relay.is_open.clear()
    ask(master, "SET", role, 1)
    monkeypatch.setattr(snapshots, "ATTEMPTS", 1)
    monkeypatch.setattr(snapshots, "CATCH_UP_S", 600 if role == "replica" else 0.1)
    if role == "replica":
        threading.Timer(0.3, relay.is_open.set).start()
    made = create(Store(StoreOptions(str(tmp_path))), ConnectionOptions(), address(master), BackupRequest())
    assert ([one.role for one in made.shards], made.keys) == ([role], ask(master, "DBSIZE"))


def test_an_interrupted_snapshot_reports_a_server_restart(tmp_path: Path) -> None:
    class Restarting(Progress):
        def enter(self, step: str) -> None:
            if step == "Copying":
                source.kill()
                source.start()

    with server_process(*AT_ONCE) as source:
        ask(source, "CONFIG", "SET", "rdbcompression", "no")
        for number in range(32):  # more than the sockets can buffer
            ask(source, "SETRANGE", number, 1 << 20, "x")
        store = Store(StoreOptions(str(tmp_path)))
        with pytest.raises(TransferError, match=r"interrupted after \d+ bytes: .*The server has restarted"):
            create(store, ConnectionOptions(), address(source), BackupRequest(), Restarting())


@pytest.mark.parametrize(
    ("after", "words"),
    [
        ({}, "does not answer"),
        ({"role": "master"}, "changed its role"),
        ({"role": "slave", "evicted_clients": "3"}, "counted evicted_clients"),
        ({"role": "slave", "evicted_clients": "2"}, "disconnected no client"),
    ],
)
def test_a_disconnection_is_explained_by_the_change_of_info(after: dict[str, str], words: str) -> None:
    assert words in describe_change({"role": "slave", "evicted_clients": "2"}, after)


def test_a_backup_gives_a_frozen_replica_a_short_timeout_and_reads_the_master(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshots, "REPLICA_TIMEOUT_S", 0.1)
    with server_process(*AT_ONCE) as master, server_process(*AT_ONCE) as replica:
        ask(replica, "REPLICAOF", HOST, master.port)
        until(lambda: b"state=online" in ask(master, "INFO", "replication"))
        replica.pause()
        store = Store(StoreOptions(str(tmp_path)))
        made = create(store, ConnectionOptions(), address(master), BackupRequest())
        replica.resume()
    assert [one.role for one in made.shards] == ["master"]
