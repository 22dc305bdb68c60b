"""A cluster node survives a full volume, and reports its free disk space."""

from __future__ import annotations

import errno
import os
from pathlib import Path

import pytest

from redoubt.interfaces import SaveFile
from redoubt.runtime.files import disk
from redoubt.runtime.files.reserve import RESERVE_BYTES_MIN, save_with_reserve
from redoubt.runtime.process import RunningProcess
from tests.redoubt.runtime.test_network import Outcome, Process


def fill(directory: Path, monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Make each fsync fail while the directory exceeds its present size. Return the successful fsyncs."""

    def used_bytes() -> int:
        return sum(one.stat().st_size for one in directory.iterdir())

    capacity_bytes, synced = used_bytes(), []

    def fsync(descriptor: int) -> None:
        if used_bytes() > capacity_bytes:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        synced.append(descriptor)

    monkeypatch.setattr(os, "fsync", fsync)
    return synced


def test_a_full_volume_takes_any_number_of_durable_votes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.chdir(tmp_path)
    process, outcome = Process(), Outcome()
    try:
        process.runtime.config.cluster_enabled = True
        process.runtime.perform(SaveFile(outcome, "nodes.conf", [b"vote 0"]))
        synced = fill(tmp_path, monkeypatch)
        for epoch in (1, 2, 3):
            process.runtime.perform(SaveFile(outcome, "nodes.conf", [b"vote %d" % epoch]))
            assert (tmp_path / "nodes.conf").read_bytes() == b"vote %d" % epoch
            assert len(synced) == 2 * epoch, "the file and its directory"
        process.runtime.perform(SaveFile(outcome, "dump.rdb", [b"data"]))
    finally:
        process.runtime.config.cluster_enabled = False
        process.end()
    assert outcome.errors == ["", "", "", "", "No space left on device"]
    assert (tmp_path / "nodes.conf.reserve").stat().st_size == RESERVE_BYTES_MIN


def test_a_write_that_exceeds_the_reserve_fails_and_keeps_the_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    path = tmp_path / "nodes.conf"
    assert save_with_reserve(str(path), [b"old"], True) == ""
    fill(tmp_path, monkeypatch)
    assert save_with_reserve(str(path), [bytes(2 * RESERVE_BYTES_MIN)], True) == "No space left on device"
    assert path.read_bytes() == b"old"


def test_only_a_writable_directory_has_free_space(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.chdir(tmp_path)
    assert RunningProcess().disk_free_bytes() > 0
    assert disk.free_bytes(str(tmp_path / "missing")) == 0
