"""The store belongs to the user: Redoubt lists and deletes only what it wrote."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from redoubt.backup.create.create import BackupRequest, create
from redoubt.backup.format import catalogue
from redoubt.backup.format.catalogue import MARKER
from redoubt.backup.stores.buckets import StoreOptions
from redoubt.backup.stores.store import Store
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.errors import Reason, TransferError
from testbed.preloaded import server_process
from testbed.process_cluster import AT_ONCE, address, backup, files, outcome

[ARCHIVE] = (Path(__file__).parents[1] / "compatibility" / "e5de73c" / "archive-cluster" / "store").iterdir()
PART = "shard-0.rdb.zst.00000"


class HookedStore(Store):
    """A directory store that calls a hook before each put and each deletion."""

    def __init__(self, root: Path, hook: Callable[[str, str], None] = lambda action, name: None) -> None:
        super().__init__(StoreOptions(str(root)))
        self._hook = hook

    def put(self, name: str, data: bytes) -> None:
        self._hook("put", name)
        super().put(name, data)

    def delete(self, names: list[str]) -> None:
        for name in names:
            self._hook("delete", name)
            super().delete([name])


def write(root: Path, *names: str) -> None:
    """Write files, and make every file of the store look old."""
    for name in names:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text('{"format": "mine"}')
    for path in root.rglob("*"):
        os.utime(path, (0, 0))


@pytest.fixture(scope="module")
def source() -> Iterator[str]:
    with server_process(*AT_ONCE) as server:
        yield address(server)


@pytest.mark.process
def test_create_list_and_delete_leave_foreign_files_alone(source: str, tmp_path: Path) -> None:
    foreign = [
        "monday/postgres.sql",
        f"monday/{PART}.bak",
        f"monday/sub/{PART}",
        "mongo/shard-1.tar.gz",
        f"unproven/{PART}",
        "web/manifest.json",
    ]
    write(tmp_path, *foreign)
    outcome("create", "--store", tmp_path, "--from", source, "--name", "monday")
    listed = outcome("list", "--store", tmp_path)
    assert ([one["name"] for one in listed["backups"]], listed["unfinished"]) == (["monday"], ["unproven"])
    log = backup("delete", "--store", tmp_path, "monday").stderr.splitlines()
    assert log == [f"Deleted {tmp_path}/monday/{name}" for name in ("manifest.json", PART, MARKER)]
    assert backup("delete", "--store", tmp_path, "web").stderr.startswith("BackupMissing: ")
    assert "cannot prove" in backup("delete", "--store", tmp_path, "unproven").stderr
    assert files(tmp_path) == sorted(foreign)


@pytest.mark.parametrize("file", [PART, "manifest.json", "until.json", "log-00000.0000000000", MARKER])
def test_a_name_with_a_colliding_foreign_file_is_refused(file: str, tmp_path: Path) -> None:
    write(tmp_path, f"one/{file}")
    with pytest.raises(TransferError, match=f"already contains {file}") as caught:
        catalogue.claim(HookedStore(tmp_path), "one", print)
    assert (caught.value.reason, files(tmp_path)) == (Reason.BACKUP_EXISTS, [f"one/{file}"])


def test_a_claim_replaces_an_unfinished_backup_unless_it_is_exclusive(tmp_path: Path) -> None:
    store = HookedStore(tmp_path)
    first = catalogue.claim(store, "one", print)
    write(tmp_path, f"one/{PART}")
    with pytest.raises(TransferError, match="choose another name"):
        catalogue.claim(store, "one", print, exclusive=True)
    catalogue.claim(store, "one", print)
    assert files(tmp_path) == [f"one/{MARKER}"] and not catalogue.holds_claim(store, "one", first)


def test_only_abandoned_backups_are_leftovers_and_a_refusal_is_a_warning(tmp_path: Path) -> None:
    def refuse(action: str, name: str) -> None:
        if action == "delete" and name.startswith("locked/"):
            raise TransferError(Reason.STORE_FORBIDDEN, "refused")

    store, log = HookedStore(tmp_path, refuse), list[str]()
    for name in ("archive", "broken", "locked", "old", "running"):
        catalogue.claim(store, name, print)
        write(tmp_path, f"{name}/{PART}")
    write(tmp_path, "archive/checkpoint-0000000000.json", "broken/manifest.json", "old/notes.txt")
    (tmp_path / "running" / PART).touch()
    before, listing = files(tmp_path), catalogue.backups(store)
    assert (listing.unfinished, list(listing.damaged)) == (
        ["locked", "old", "running"],
        ["archive", "broken"],
    )
    assert catalogue.remove_leftovers(store, log.append) == ["old"]
    assert set(before) - set(files(tmp_path)) == {f"old/{PART}", f"old/{MARKER}"}
    assert log[0] == "Warning: the unfinished backup locked was not deleted: refused"
    with pytest.raises(TransferError, match=r"is an archive whose manifest\.json is missing"):
        catalogue.manifest_of(store, "archive")


def test_a_renamed_backup_is_read_from_its_own_directory(tmp_path: Path) -> None:
    shutil.copytree(ARCHIVE, tmp_path / "renamed")
    store = HookedStore(tmp_path)
    assert catalogue.manifest_of(store, "renamed").name == "renamed"
    assert [one.name for one in catalogue.backups(store).backups] == ["renamed"]


@pytest.mark.parametrize("is_full", [False, True])
def test_a_deletion_that_is_interrupted_after_every_object_completes(is_full: bool, tmp_path: Path) -> None:
    shutil.copytree(ARCHIVE, tmp_path / "one")
    log: list[str] = []

    def interrupt(action: str, name: str) -> None:
        if action == "put" and is_full:
            raise TransferError(Reason.STORE_FULL, "full")
        if action == "delete" and log:
            raise TransferError(Reason.STORE_FAILED, "interrupted")

    store = HookedStore(tmp_path, interrupt)
    for _ in range(len(files(tmp_path)) - is_full):
        log.clear()
        with pytest.raises(TransferError, match="interrupted"):
            catalogue.delete(store, "one", log.append)
        assert not (tmp_path / "one" / "until.json").exists()
    log.clear()
    assert catalogue.delete(store, "one", log.append)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.process
def test_a_failed_create_deletes_only_its_own_objects(source: str, tmp_path: Path) -> None:
    def fail(action: str, name: str) -> None:
        if (action, name) == ("put", "one/manifest.json"):
            raise TransferError(Reason.STORE_FAILED, "failed")

    write(tmp_path, "one/notes.txt")
    with pytest.raises(TransferError, match="failed"):
        create(HookedStore(tmp_path, fail), ConnectionOptions(protocol=2), source, BackupRequest("one"))
    assert files(tmp_path) == ["one/notes.txt"]


@pytest.mark.process
def test_a_create_that_loses_its_name_fails_and_leaves_the_other_claim(source: str, tmp_path: Path) -> None:
    def take_over(action: str, name: str) -> None:
        if name == f"one/{PART}":
            catalogue.claim(HookedStore(tmp_path), "one", print)

    with pytest.raises(TransferError, match="another process started a backup"):
        create(HookedStore(tmp_path, take_over), ConnectionOptions(protocol=2), source, BackupRequest("one"))
    assert f"one/{MARKER}" in files(tmp_path) and "one/manifest.json" not in files(tmp_path)
