"""A start removes the temporary files of a crashed server, and no other file."""

from __future__ import annotations

import os
from contextlib import closing
from pathlib import Path

import pytest

from redoubt.config.config import Config
from redoubt.runtime.files import disk
from redoubt.runtime.files.leftovers import remove_leftovers
from testbed.processes import server_process


@pytest.mark.process
def test_a_restart_removes_only_its_own_abandoned_files():
    with server_process("--appendonly", "yes", "--cluster-enabled", "yes") as server:
        with closing(server.connect()) as client:
            node_id = client.ask("CLUSTER", "MYID")
        pid, directory = server.process.pid, Path(server.directory)
        server.kill()
        abandoned = {
            f"dump.rdb.temp-{pid}",
            f"dump.rdb.temp-{pid}-12",
            f"nodes.conf.temp-{pid}",
            f"appendonlydir/appendonly.aof.manifest.temp-{pid}",
            f"appendonlydir/appendonly.aof.7.base.rdb.temp-{pid}",
            f"appendonlydir/appendonly.aof.8.base.aof.temp-{pid}-2",
        }
        kept = {
            f"dump.rdb.temp-{os.getpid()}",  # The writer is running.
            f"dump.rdb.temp-{pid}.copy",
            f"dump.rdb2.temp-{pid}",
            f"dump.rdb.temp-{2**64}",
            f"appendonlydir/appendonly.aof.other.1.base.rdb.temp-{pid}",
        }
        (directory / "appendonlydir").mkdir(exist_ok=True)
        for name in abandoned | kept:
            (directory / name).write_bytes(b"REDIS")
        server.start()
        assert {name for name in abandoned | kept if (directory / name).exists()} == kept
        assert all(f"{name}, the temporary file" in server.log() for name in abandoned)
        with closing(server.connect()) as client:
            assert client.ask("CLUSTER", "MYID") == node_id


def test_a_restarted_container_removes_the_files_with_its_own_process_id(tmp_path):
    config = Config()
    config.dir = str(tmp_path)
    snapshot = tmp_path / "dump.rdb"
    snapshot.touch()
    Path(disk.temporary_path(str(snapshot))).touch()
    remove_leftovers(config)
    assert list(tmp_path.iterdir()) == [snapshot]
