"""A local disk that refuses data is reported as SpoolFull, and no server or store gets the blame."""

from __future__ import annotations

import resource
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from redoubt.backup.archive.replay import CLUSTER_DIRECTIVES
from redoubt.backup.restore import restore
from redoubt.backup.scratch_server import scratch_server
from redoubt.toolkit.transfer.errors import Reason, TransferError
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, address, ask, outcome
from testbed.processes import environment
from tests.backup.points import MemoryPoint, restore_into, strings

pytestmark = pytest.mark.process


@pytest.fixture(autouse=True)
def temporary_directory(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Path:
    directory = tmp_path_factory.mktemp("tmp")
    monkeypatch.setattr(tempfile, "tempdir", str(directory))
    return directory


@contextmanager
def full_disk(directory: Path, free_bytes: int = 0) -> Iterator[None]:
    """Limit the files of this process and its new children, and expect an error that names the directory."""
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    with pytest.raises(TransferError) as raised:
        resource.setrlimit(resource.RLIMIT_FSIZE, (free_bytes, before[1]))
        try:
            yield
        finally:
            resource.setrlimit(resource.RLIMIT_FSIZE, before)
    assert raised.value.reason is Reason.SPOOL_FULL, raised.value
    assert str(directory) in str(raised.value) and "TMPDIR" in str(raised.value)


@pytest.mark.parametrize("keys", [10, 1000], ids=["at the last flush", "in the middle"])
def test_a_restore_that_cannot_list_its_keys(
    temporary_directory: Path, monkeypatch: pytest.MonkeyPatch, keys: int
) -> None:
    monkeypatch.setattr(restore, "INVENTORY_MEMORY_BYTES", 1)
    point = MemoryPoint(strings(*(b"key%d" % number for number in range(keys))))
    with server_process(*AT_ONCE, "--maxmemory", "64mb") as target:
        with full_disk(temporary_directory, free_bytes=100):
            restore_into(target, point)
        assert ask(target, "DBSIZE") == 0
        assert restore_into(target, point).verified == keys


def test_a_temporary_server_that_gets_no_directory(temporary_directory: Path) -> None:
    temporary_directory.rmdir()
    with full_disk(temporary_directory), scratch_server():
        pass


def test_a_temporary_server_that_cannot_write_its_files(temporary_directory: Path) -> None:
    with full_disk(temporary_directory), scratch_server(*CLUSTER_DIRECTIVES):
        pass


def test_an_export_to_a_full_disk(tmp_path: Path) -> None:
    with server_process(*AT_ONCE, "--maxmemory", "64mb") as source:
        outcome("create", "--store", tmp_path, "--from", address(source), "--name", "one")
    command = [sys.executable, "-m", "redoubt.backup", "export", "--store", str(tmp_path), "one"]
    with open("/dev/full", "wb") as full:
        done = subprocess.run(command, stdout=full, stderr=subprocess.PIPE, env=environment(), text=True)
    [line] = done.stderr.splitlines()
    assert done.returncode == 1
    assert line.startswith("SpoolFull: cannot write to standard output: No space left on device")
