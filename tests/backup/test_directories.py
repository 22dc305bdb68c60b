"""Directory stores: objects are durable, atomic and never overwritten."""

from __future__ import annotations

import errno
import os
from pathlib import Path

import pytest

from redoubt.backup.stores.buckets import StoreOptions
from redoubt.backup.stores.store import Store
from redoubt.toolkit.transfer.errors import Reason, TransferError
from testbed.process_cluster import files


def test_an_object_is_synced_before_it_is_visible_and_its_directories_afterwards(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path, synced = tmp_path / "a" / "b", []
    monkeypatch.setattr(os, "fsync", lambda handle: synced.append((os.fstat(handle).st_ino, path.exists())))
    Store(StoreOptions(str(tmp_path))).put("a/b", b"data")
    file, directory, root = (one.stat().st_ino for one in (path, path.parent, tmp_path))
    assert synced == [(file, False), (directory, True), (root, True)]


@pytest.mark.parametrize("has_hard_links", [True, False])
def test_an_object_is_never_overwritten(
    has_hard_links: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*paths: Path) -> None:
        raise OSError(errno.EPERM, "Operation not permitted")

    if not has_hard_links:
        monkeypatch.setattr(os, "link", refuse)
    store = Store(StoreOptions(str(tmp_path)))
    store.put("a/b", b"data")
    store.put("a/b", b"data")
    with pytest.raises(TransferError) as caught:
        store.put("a/b", b"other")
    assert (caught.value.reason, store.get("a/b"), files(tmp_path)) == (
        Reason.BACKUP_EXISTS,
        b"data",
        ["a/b"],
    )


def test_a_store_that_has_vanished_is_neither_empty_nor_recreated(tmp_path: Path) -> None:
    store = Store(StoreOptions(str(tmp_path)))
    tmp_path.rmdir()
    for action in (store.directories, lambda: store.get("a/b"), lambda: store.put("a/b", b"data")):
        with pytest.raises(TransferError, match="the directory no longer exists"):
            action()
