"""What `redoubt-backup` refuses, with which words, and that nothing is left behind which looks whole."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from devcluster.kubelet.sized_volumes import OWN_MOUNTS, why_no_sized_volumes
from redoubt.backup import program
from redoubt.backup.create import rate_limit, snapshots
from redoubt.backup.format import catalogue
from redoubt.backup.format.manifest import MANIFEST, seal, unseal
from redoubt.backup.stores.buckets import StoreOptions
from redoubt.backup.stores.store import Store
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.errors import Reason, TransferError
from testbed.preloaded import BACKUP, Program, server_process
from testbed.process_cluster import CLUSTER, HOST, address, ask, backup, files, outcome
from testbed.processes import WAIT_S_MAX, ServerProcess, environment, until
from tests.backup.clock import Clock

pytestmark = pytest.mark.process


@pytest.fixture(scope="module")
def server() -> Iterator[ServerProcess]:
    """A server with 2 MB that no compression makes smaller."""
    with server_process() as made:
        for number in range(20):
            ask(made, "SET", f"key {number}", os.urandom(100_000))
        yield made


@pytest.fixture(scope="module")
def whole(server: ServerProcess, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A store with the backup `one`."""
    store = tmp_path_factory.mktemp("store")
    outcome("create", "--store", store, "--from", address(server), "--name", "one")
    return store


def refusal(*words: str | Path, code: int = 1) -> str:
    """Run the command, which must fail; return its one line."""
    done = backup(*words)
    assert done.returncode == code and done.stdout == "", done
    [line] = done.stderr.splitlines()
    return line


def test_a_name_that_is_taken_or_impossible_is_refused(server: ServerProcess, whole: Path) -> None:
    create = ("create", "--store", whole, "--from", address(server), "--name")
    assert refusal(*create, "one") == f"BackupExists: {whole}/one already exists: choose another name"
    assert refusal(*create, "../one").startswith("InvalidOptions: name '../one': expected up to 200 letters")
    assert refusal("verify", "--store", whole, "two") == f"BackupMissing: {whole} has no backup two"


def test_an_invalid_store_location_is_named_in_the_error(whole: Path) -> None:
    assert refusal("list", "--store", "ftp://bucket") == (
        "InvalidOptions: ftp://bucket: expected a directory, or s3://BUCKET[/PREFIX], "
        "gs://BUCKET[/PREFIX] or az://CONTAINER[/PREFIX]"
    )
    expected = f"StoreUnreachable: {whole}/no is not a directory. Create or mount it first"
    assert refusal("list", "--store", whole / "no", code=75) == expected


def test_a_server_that_cannot_be_read_is_named(tmp_path: Path) -> None:
    create = ("create", "--store", tmp_path, "--from")
    assert refusal(*create, "nowhere").startswith("InvalidOptions: 'nowhere': expected HOST:PORT")
    with server_process("--requirepass", "secret") as locked:
        assert "NOAUTH" in backup(*create, address(locked)).stderr
        port = locked.port
    said = refusal(*create, f"{HOST}:{port}", code=75)
    assert said == f"SourceUnavailable: Could not connect to Redis at {HOST}:{port}: Connection refused"
    assert files(tmp_path) == []


def test_a_slot_that_is_being_moved_stops_a_backup(tmp_path: Path) -> None:
    with server_process(*CLUSTER) as alone:
        entry = snapshots.node_at(ConnectionOptions(protocol=2), address(alone), Reason.SOURCE_UNAVAILABLE)
        with pytest.raises(TransferError, match=r"no master serves slots 0-16383\. Repair the cluster first"):
            snapshots.read_shards(entry)
        ask(alone, "CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        [before] = snapshots.read_shards(entry)
        assert before.slots == ((0, 16383),)
        ask(alone, "CLUSTER", "SETSLOT", 7, "IMPORTING", "0" * 40)
        ask(alone, "CLUSTER", "DELSLOTS", 7)
        with pytest.raises(TransferError, match="no master serves slots 7-7"):
            snapshots.read_shards(entry)
        entry.client.close()
    moved = replace(before, slots=((0, 6), (8, 16383)))
    assert snapshots.difference([before], [before]) == ""
    assert snapshots.difference([before], [moved]) == snapshots.CHANGED
    assert (
        snapshots.difference([before], [replace(before, config_epoch=before.config_epoch + 1)])
        == snapshots.CHANGED
    )


def test_damage_in_the_store_is_found_before_anything_is_restored(whole: Path, tmp_path: Path) -> None:
    store = tmp_path / "copy"
    shutil.copytree(whole, store)
    [part] = (store / "one").glob("shard-*")
    data = part.read_bytes()
    part.write_bytes(data[:1000] + bytes([data[1000] ^ 1]) + data[1001:])
    assert (
        refusal("verify", "--store", store, "one")
        == f"BackupDamaged: {part} is truncated or altered: its checksum is wrong"
    )
    part.unlink()
    assert refusal("verify", "--store", store, "one") == f"BackupDamaged: {part} is missing"
    part.write_bytes(data)
    manifest = unseal((store / "one" / MANIFEST).read_bytes(), MANIFEST)
    manifest["shards"][0]["keys"] = 21
    (store / "one" / MANIFEST).write_bytes(seal(manifest))
    expected = f"BackupDamaged: {store}/one, shard 0 has 20 keys, but its manifest records 21"
    assert refusal("verify", "--store", store, "one") == expected
    (store / "one" / MANIFEST).write_text(json.dumps({**manifest, "format": 3}))
    assert "the manifest has format 3, and this version reads formats 1 and 2: use a newer" in refusal(
        "verify", "--store", store, "one"
    )


def test_another_key_opens_nothing(server: ServerProcess, tmp_path: Path) -> None:
    store, key, other = tmp_path / "store", tmp_path / "key", tmp_path / "other"
    store.mkdir()
    for path in (key, other):
        path.write_text(backup("key").stdout)
    public = tmp_path / "public"
    public.write_text(key.read_text().split("public key: ")[1].splitlines()[0])
    outcome("create", "--store", store, "--from", address(server), "--name", "one", "--key", public)
    verify = ("verify", "--store", store, "one")
    assert "Pass its key file with --key" in refusal(*verify)
    assert "the key does not decrypt this backup" in refusal(*verify, "--key", other)
    assert "has no AGE-SECRET-KEY line. A public key cannot decrypt" in refusal(*verify, "--key", public)
    assert outcome(*verify, "--key", key)["verifiedKeys"] == 20


@pytest.mark.skipif(bool(why_no_sized_volumes()), reason=why_no_sized_volumes())
def test_a_full_disk_fails_the_backup_and_leaves_no_files(server: ServerProcess, tmp_path: Path) -> None:
    command = f"{sys.executable} -m redoubt.backup create --store {tmp_path} --from {address(server)}"
    script = f"mount -t tmpfs -o size=1m full {tmp_path} && {command}; echo $?; find {tmp_path} -type f"
    done = subprocess.run(
        [*OWN_MOUNTS, "sh", "-c", script],
        env=environment(),
        capture_output=True,
        text=True,
        timeout=WAIT_S_MAX,
    )
    assert done.stdout == "1\n"
    assert (
        "StoreFull: " in done.stderr
        and "the store is full (No space left on device). Free space, or keep fewer backups" in done.stderr
    )


def test_the_next_backup_removes_the_files_of_a_killed_backup(server: ServerProcess, tmp_path: Path) -> None:
    words = ["create", "--store", tmp_path, "--from", address(server), "--name", "half", "--bandwidth", "64K"]
    killed = Program(BACKUP, words)
    # At this rate the backup takes 30 seconds, and its only part is written at the end.
    until((tmp_path / "half" / catalogue.MARKER).exists, "a copy that has begun")
    killed.send_signal(signal.SIGKILL)
    killed.wait()
    (tmp_path / "half" / "shard-0.rdb.zst.00000").write_bytes(b"the beginning")
    listed = outcome("list", "--store", tmp_path)
    assert listed == {"backups": [], "unfinished": ["half"], "damaged": {}, "archives": []}
    store = Store(StoreOptions(str(tmp_path)))
    assert catalogue.remove_leftovers(store, print) == []  # somebody may still be at work on it
    old_s = time.time() - catalogue.LEFTOVER_AFTER.total_seconds() - timedelta(minutes=1).total_seconds()
    for path in (tmp_path / "half").iterdir():
        os.utime(path, (old_s, old_s))
    (tmp_path / "others").write_bytes(b"a file that is none of ours")
    os.utime(tmp_path / "others", (old_s, old_s))
    outcome("create", "--store", tmp_path, "--from", address(server), "--name", "next")
    assert files(tmp_path) == [
        "next/manifest.json",
        f"next/{catalogue.MARKER}",
        "next/shard-0.rdb.zst.00000",
        "others",
    ]


def test_asked_again_with_its_id_a_backup_is_not_made_twice(server: ServerProcess, tmp_path: Path) -> None:
    create = ("create", "--store", tmp_path, "--from", address(server))
    old = outcome(*create, "--name", "old", "--verify")
    assert old["verifiedKeys"] == 20
    made = outcome(*create, "--name", "new", "--id", "7", "--replaces", "old", "--replaces", "new")
    assert made.pop("deleted") == ["old"]
    assert outcome(*create, "--name", "new", "--id", "7") == made
    assert refusal(*create, "--name", "new", "--id", "8").startswith("BackupExists: ")
    assert {name.partition("/")[0] for name in files(tmp_path)} == {"new"}
    assert outcome("prune", "--store", tmp_path, "old", "new") == {"deleted": ["old", "new"]}
    assert not files(tmp_path)
    assert backup(*create, "--verify").stdout.endswith(" ms, 20 keys verified\n")


def test_a_list_of_users_is_tried_until_one_authenticates(tmp_path: Path) -> None:
    (tmp_path / "password").write_text("secret\n")
    create = (
        "create",
        "--store",
        tmp_path,
        "--password-file",
        tmp_path / "password",
        "--user",
        "nobody,reader",
    )
    rules = ("on", ">secret", "+ping", "+info", "+replconf", "+psync")
    with server_process() as locked:
        ask(locked, "ACL", "SETUSER", "reader", *rules)
        assert outcome(*create, "--from", address(locked))["keys"] == 0


def test_a_deleted_backup_leaves_nothing(server: ServerProcess, tmp_path: Path) -> None:
    for name in ("one", "one.two"):
        outcome("create", "--store", tmp_path, "--from", address(server), "--name", name)
    outcome("delete", "--store", tmp_path, "one")
    assert {name.partition("/")[0] for name in files(tmp_path)} == {"one.two"}


def test_a_backup_sleeps_to_stay_within_its_bandwidth(
    server: ServerProcess, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    clock = Clock(100.0)
    monkeypatch.setattr(rate_limit, "time", clock)
    words = ["create", "--store", str(tmp_path), "--from", address(server), "--bandwidth", "1M", "--json"]
    assert program.run(words, {}) == 0
    read_mib = json.loads(capsys.readouterr().out)["bytes"] / 2**20
    assert clock.now_s - 100.0 == pytest.approx(read_mib - rate_limit.BURST_S, abs=0.01)


def test_a_bandwidth_that_is_too_small_or_invalid_is_refused(server: ServerProcess, tmp_path: Path) -> None:
    create = ("create", "--store", tmp_path, "--from", address(server), "--bandwidth")
    assert "the servers would abort their snapshots. Allow at least 64 KiB/s" in refusal(*create, "1K")
    assert "expected bytes per second such as 50M, found 'fast'" in backup(*create, "fast").stderr


@pytest.mark.parametrize(
    "directive", ["--rename-command DEL REMOVE", "--user default on nopass ~* +@all -del"]
)
def test_a_target_without_del_is_refused_before_the_first_write(whole: Path, directive: str) -> None:
    with server_process(*directive.split()) as target:
        assert refusal("restore", "--store", whole, "one", "--to", address(target)).startswith(
            "TargetRefuses"
        )
        assert ask(target, "DBSIZE") == 0
