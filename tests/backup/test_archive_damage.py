"""Whatever the store does to one object of an archive, a restore is exact or fails, and `verify` notices."""

import json
import shutil

import pytest

from redoubt.backup import program
from redoubt.backup.archive import replay, selection
from redoubt.backup.stores.buckets import StoreOptions
from redoubt.backup.stores.store import Store
from redoubt.backup.times import precise_time_text
from redoubt.toolkit.transfer.errors import Reason, TransferError
from testbed.preloaded import server_process
from testbed.process_cluster import HOST, address, ask, contents
from tests.backup.archives import archiving, ranges, reached, restored

pytestmark = pytest.mark.process

DAMAGES = {
    "lost": lambda path: path.unlink(),
    "truncated": lambda path: path.write_bytes(path.read_bytes()[:-3]),
    "empty": lambda path: path.write_bytes(b""),
    "altered": lambda path: path.write_bytes(path.read_bytes()[:9] + b"\x07" + path.read_bytes()[10:]),
}


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    """An archive with several checkpoints, and the time at which it had only the key `first`."""
    store = tmp_path_factory.mktemp("archive") / "store"
    with (
        server_process("--bind", HOST) as source,
        archiving(store, address(source), "--upload-interval", "0.2"),
    ):
        ask(source, "SET", "first", 1)
        early_ms = reached(store)
        reached(store)
        ask(source, "SET", "last", 1)
    return store, early_ms


def copied(store, tmp_path):
    shutil.rmtree(tmp_path / "copy", ignore_errors=True)
    [timeline] = shutil.copytree(store, tmp_path / "copy").iterdir()
    return timeline


@pytest.mark.parametrize("damage", DAMAGES)
def test_damage_to_any_object_refuses_a_restore_to_the_end(original, tmp_path, damage):
    store, _ = original
    last_ms = ranges(store)[-1][1]
    files = [path.name for path in store.glob("*/*") if path.name != "redoubt-owner.json"]
    assert {file[:3] for file in files} == {"man", "sha", "log", "che"}
    for file in files:
        timeline = copied(store, tmp_path)
        DAMAGES[damage](timeline / file)
        opened = Store(StoreOptions(str(timeline.parent)))
        with pytest.raises(TransferError) as raised:
            found, time_ms = selection.select(opened, "", "", last_ms)
            replay.point_of(opened, found, time_ms, None).check()
        is_unnoticeable = damage == "lost" and file == max(one for one in files if "checkpoint" in one)
        assert raised.value.reason is (Reason.BACKUP_MISSING if is_unnoticeable else Reason.BACKUP_DAMAGED), (
            file
        )


@pytest.mark.parametrize(
    ("pattern", "at"), [("log-*", 0), ("log-*", -1), ("checkpoint-*", 0), ("checkpoint-*", -1)]
)
def test_verify_reads_every_log_and_checkpoint(original, tmp_path, capsys, pattern, at):
    timeline = copied(original[0], tmp_path)
    damaged = sorted(timeline.glob(pattern))[at]
    DAMAGES["altered"](damaged)
    assert program.run(["verify", "--store", str(timeline.parent), timeline.name], {}) == 1
    assert capsys.readouterr().err.startswith(f"BackupDamaged: {damaged} is truncated or altered")


def test_a_time_before_the_damage_is_still_restored_and_list_names_the_damage(original, tmp_path, capsys):
    store, early_ms = original
    timeline = copied(store, tmp_path)
    lost = max(timeline.glob("log-*"))
    lost.unlink()
    assert program.run(["list", "--store", str(timeline.parent), "--json"], {}) == 0
    assert json.loads(capsys.readouterr().out)["damaged"] == {timeline.name: f"{lost} is missing"}
    with restored(timeline.parent, precise_time_text(early_ms)) as target:
        assert contents([target]) == {b"first": b"1"}
