"""Backups through an address that leads to any node, such as a Kubernetes Service."""

from __future__ import annotations

import itertools
import socket
from pathlib import Path

import pytest

from redoubt.backup.create.create import BackupRequest, create
from redoubt.backup.create.snapshots import SnapshotStream
from redoubt.backup.stores.buckets import StoreOptions
from redoubt.backup.stores.store import Store
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.connections import TransferClient
from redoubt.toolkit.transfer.errors import TransferError
from testbed.preloaded import server_process
from testbed.process_cluster import HOST, backup, cluster, fill, outcome
from testbed.processes import ServerProcess

pytestmark = pytest.mark.process
SERVICE_PORT = 1


def balance(monkeypatch: pytest.MonkeyPatch, first: ServerProcess, later: ServerProcess) -> None:
    """Lead the first connection to the Service to one server, and all later connections to another."""
    ports = itertools.chain([first.port], itertools.repeat(later.port))

    def dial(client: TransferClient) -> socket.socket:
        return socket.create_connection((HOST, next(ports) if client.port == SERVICE_PORT else client.port))

    monkeypatch.setattr(TransferClient, "dial", dial)


def back_up(directory: Path) -> str:
    store = Store(StoreOptions(str(directory)))
    return create(store, ConnectionOptions(), f"{HOST}:{SERVICE_PORT}", BackupRequest()).name


def test_each_snapshot_comes_from_its_own_shard(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with cluster(3) as servers:
        fill(servers, {b"key:%d" % number: b"value" for number in range(100)})
        balance(monkeypatch, servers[0], servers[1])
        name = back_up(tmp_path)
    assert outcome("verify", "--store", tmp_path, name)["verifiedKeys"] == 100


def test_a_node_of_another_cluster_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with cluster(3) as servers, server_process("--cluster-enabled", "yes") as other:
        balance(monkeypatch, servers[0], other)
        with pytest.raises(TransferError, match="no longer leads to node"):
            back_up(tmp_path)


def test_verify_detects_a_released_backup_that_holds_one_shard_twice(tmp_path, monkeypatch):
    monkeypatch.setattr(SnapshotStream, "_is_at_chosen_node", lambda stream: True)
    with cluster(3) as servers:
        balance(monkeypatch, servers[0], servers[1])
        name = back_up(tmp_path)
    done = backup("verify", "--store", tmp_path, name)
    assert done.returncode != 0 and "the keys of one shard are missing" in done.stderr
