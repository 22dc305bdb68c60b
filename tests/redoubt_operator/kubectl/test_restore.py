"""`kubectl redoubt restore` and `backups`: what there is, and a new cluster that begins with it."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from redoubt_operator.kubectl import restore as restore_module
from tests.redoubt_operator.fake_api import FakeApi
from tests.redoubt_operator.kubectl_command import command

API = "/apis/redoubt.dev/v1alpha1/namespaces/shop"
STORE = {"claimName": "backups"}
ARCHIVE = {"source": "shop/cache", "store": STORE, "encryptionSecretName": "key"}
OLD = {
    "shards": 3,
    "replicasPerShard": 2,
    "hibernate": True,
    "archive": {"store": STORE, "encryptionSecretName": "key", "keep": 3},
    "bootstrap": {"backup": {"name": "first", "store": STORE}},
}


def api_with(**old: Any) -> FakeApi:
    api = FakeApi()
    if old:
        status = {"archivedUntil": "2026-01-31T14:05:12Z"}
        api.put(f"{API}/redoubtclusters/cache", {"spec": old, "status": status})
    for number, phase in enumerate(("Complete", "Complete", "Failed")):
        taken = {"createdAt": f"2026-01-0{number + 1}T02:00:00Z", "name": f"night-{number}", "shards": 3}
        status = {
            "phase": phase,
            "message": f"{number} keys",
            "keys": number,
            "storedBytes": 3 << 20,
            **taken,
        }
        spec = {"clusterName": "cache", "store": STORE}
        api.put(f"{API}/redoubtbackups/night-{number}", {"spec": spec, "status": status})
    api.put(f"{API}/redoubtbackups/other", {"spec": {"clusterName": "other", "store": STORE}})
    return api


def serve_soon(api: FakeApi, monkeypatch: pytest.MonkeyPatch) -> None:
    """Play the operator: the new cluster restores, then serves."""
    monkeypatch.setattr(restore_module, "POLL_INTERVAL_S", 0.01)
    looks = iter(range(1000))

    async def go_on() -> None:
        new = api.objects.get(f"{API}/redoubtclusters/again")
        if new is not None and next(looks) > 1:
            ready = {"type": "Ready", "status": "True", "message": "all 16384 slots are served"}
            new["status"] = {"message": "served", "conditions": [ready]}
        elif new is not None:
            new["status"] = {"message": "the data of the backup are being restored"}

    api.gate = go_on


@pytest.mark.parametrize(
    ("words", "source", "shards"),
    [
        ((), {"name": "night-1", "store": STORE}, 3),
        (("--backup", "night-0", "--shards", "5"), {"name": "night-0", "store": STORE}, 5),
        (
            ("--time", "2026-01-31T14:05:00Z"),
            {"time": "2026-01-31T14:05:00Z", **ARCHIVE},
            3,
        ),
        (("--time", "2026-01-31 15:05 +01:00"), {"time": "2026-01-31T14:05:00Z", **ARCHIVE}, 3),
        (("--time", "2026-01-31 14:05"), {"time": "2026-01-31T14:05:00Z", **ARCHIVE}, 3),
        (("--time", "latest"), {"time": "latest", **ARCHIVE}, 3),
    ],
)
def test_a_new_cluster_is_as_the_old_one_and_begins_with_its_data(
    words: tuple[str, ...],
    source: dict[str, Any],
    shards: int,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    api = api_with(**OLD)
    serve_soon(api, monkeypatch)
    ended = command(api, tmp_path, capsys, "restore", "cache", "again", *words)
    assert (ended.status, ended.output) == (0, "again: all 16384 slots are served\n")
    *notes, progress = ended.errors.splitlines()
    assert progress == "again: the data of the backup are being restored"
    omitted = "The archive has later writes, up to 2026-01-31T14:05:12Z."
    assert [omitted in one for one in notes] == ([True] if "name" in source else [])
    spec = api.objects[f"{API}/redoubtclusters/again"]["spec"]
    assert spec == {"shards": shards, "replicasPerShard": 2, "bootstrap": {"backup": source}}


def test_the_old_cluster_may_be_gone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    api = api_with()
    serve_soon(api, monkeypatch)
    ended = command(api, tmp_path, capsys, "restore", "cache", "again")
    assert ended.status == 0 and "cache no longer exists, so again has no volumes" in ended.errors
    assert api.objects[f"{API}/redoubtclusters/again"]["spec"]["shards"] == 3
    ended = command(api, tmp_path, capsys, "restore", "cache", "other", "--time", "2026-01-31T14:05:00Z")
    assert ended.status == 1 and "there is no RedoubtCluster cache with spec.archive" in ended.errors
    assert ended.errors.endswith(".source: shop/cache")


def test_a_backup_from_after_a_loss_is_restored_only_by_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    api = api_with(**OLD)
    api.objects[f"{API}/redoubtbackups/night-1"]["status"]["dataLost"] = True
    serve_soon(api, monkeypatch)
    ended = command(api, tmp_path, capsys, "restore", "cache", "again")
    assert ended.status == 1 and "The last backup from before the loss is night-0." in ended.errors
    ended = command(api, tmp_path, capsys, "restore", "cache", "again", "--backup", "night-1")
    assert ended.status == 0 and "Warning: night-1: The cluster had an unacknowledged" in ended.errors


def test_the_last_backup_before_a_second_loss_is_named_although_it_has_the_mark(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    api = api_with(**OLD)
    for name, day in (("night-0", 1), ("night-1", 2)):
        status = api.objects[f"{API}/redoubtbackups/{name}"]["status"]
        status |= {"dataLost": True, "dataLostAt": f"2026-01-0{day}T00:00:00Z"}
    ended = command(api, tmp_path, capsys, "restore", "cache", "again")
    assert ended.status == 1 and "before the loss is night-0, which follows an earlier loss." in ended.errors


def test_a_restore_never_writes_over_data(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    ended = command(api_with(**OLD), tmp_path, capsys, "restore", "cache", "cache")
    assert ended.status == 1
    assert "RedoubtCluster cache already exists, and a restore never overwrites data" in ended.errors


def test_restore_refuses_a_failed_or_unknown_backup(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for name in ("night-2", "night-9", "other"):
        ended = command(api_with(**OLD), tmp_path, capsys, "restore", "cache", "again", "--backup", name)
        assert ended.status == 1 and f"there is no complete backup {name} of cache" in ended.errors


def test_a_restore_that_fails_is_an_error(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    api = api_with(**OLD)

    async def fail() -> None:
        if (new := api.objects.get(f"{API}/redoubtclusters/again")) is not None:
            new["status"] = {
                "restore": {"phase": "Failed", "reason": "WrongKey", "message": "it is encrypted"}
            }

    api.gate = fail
    ended = command(api, tmp_path, capsys, "restore", "cache", "again")
    assert ended.status == 1 and ended.errors.endswith("again: WrongKey: it is encrypted")


def test_adopting_old_volumes_is_not_a_restore(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    api = api_with(**OLD)

    async def adopt() -> None:
        if (new := api.objects.get(f"{API}/redoubtclusters/again")) is not None:
            restored = {"type": "DataRestored", "status": "True", "reason": "VolumesAdopted", "message": ""}
            new["status"] = {"conditions": [restored, {"type": "Ready", "status": "True", "message": ""}]}

    api.gate = adopt
    ended = command(api, tmp_path, capsys, "restore", "cache", "again")
    assert ended.status == 1 and "nothing was restored, because PersistentVolumeClaims" in ended.errors


def test_a_loss_before_ready_fails_the_restore(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    api = api_with(**OLD)

    async def lose() -> None:
        if (new := api.objects.get(f"{API}/redoubtclusters/again")) is not None:
            types = ("Ready", "DataRestored", "DataLost")
            new["status"] = {"conditions": [{"type": one, "status": "True", "message": one} for one in types]}

    api.gate = lose
    ended = command(api, tmp_path, capsys, "restore", "cache", "again")
    assert ended.status == 1 and ended.errors.endswith("has lost data during the restore: DataLost")


def test_backups_are_listed_with_the_archive(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    ended = command(api_with(**OLD), tmp_path, capsys, "backups", "cache")
    lines = [line.split() for line in ended.output.splitlines()]
    assert lines[0] == ["BACKUP", "TAKEN", "SHARDS", "KEYS", "SIZE", "MESSAGE"]
    assert lines[1] == ["night-0", "2026-01-01T02:00:00Z", "3", "0", "3.0", "MiB", "0", "keys"]
    assert [line[0] for line in lines] == ["BACKUP", "night-0", "night-1", "night-2", "archive"]
    assert lines[-1][1] == "2026-01-31T14:05:12Z"
    assert "No backups of nobody found" in command(FakeApi(), tmp_path, capsys, "backups", "nobody").errors


RECOVERABLE = {
    "ranges": [
        {"from": "2026-01-10T00:00:00Z", "until": "2026-01-20T00:00:00Z"},
        {"from": "2026-01-21T00:00:00Z", "until": "2026-01-31T00:00:00Z"},
    ],
    "gaps": [{"from": "2026-01-20T00:00:00Z", "until": "2026-01-21T00:00:00Z"}],
}
LEGACY = {"unidentifiedUntil": "2026-01-09T00:00:00Z"}


def api_with_ranges(archived: str = "True", **recoverable: Any) -> FakeApi:
    api = FakeApi()
    conditions = [{"type": "Archived", "status": archived}]
    status = {"recoverable": RECOVERABLE | recoverable, "conditions": conditions}
    api.put(f"{API}/redoubtclusters/cache", {"spec": OLD, "status": status})
    return api


@pytest.mark.parametrize(
    ("time", "archived", "recoverable", "why"),
    [
        ("2026-01-20T00:00:00Z", "True", {}, ""),
        ("2026-01-21T00:00:00Z", "True", {}, ""),
        ("2026-01-20T00:00:01Z", "True", {}, "a gap from 2026-01-20T00:00:00Z to 2026-01-21T00:00:00Z"),
        ("2026-01-08T00:00:00Z", "True", {}, "the archive starts at 2026-01-10T00:00:00Z"),
        ("2026-01-08T00:00:00Z", "True", LEGACY, ""),
        ("2026-01-09T12:00:00Z", "True", LEGACY, "the archive starts at 2026-01-10T00:00:00Z"),
        ("2026-01-08T00:00:00Z", "True", {"ranges": RECOVERABLE["ranges"] * 10}, ""),
        ("2026-01-31T00:10:00Z", "True", {}, ""),
        ("2026-01-31T00:01:00Z", "False", {}, ""),
        ("2026-01-31T00:10:00Z", "False", {}, "the archive ends at 2026-01-31T00:00:00Z"),
        ("2999-01-01T00:00:00Z", "True", {}, "that time is in the future"),
    ],
)
def test_a_time_that_the_status_rules_out_creates_no_cluster(
    time: str,
    archived: str,
    recoverable: dict[str, Any],
    why: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    api = api_with_ranges(archived, **recoverable)
    serve_soon(api, monkeypatch)
    words = ("restore", "cache", "again", "--time", time)
    ended = command(api, tmp_path, capsys, *words)
    if why:
        assert ended.status == 1 and f"cannot restore cache to {time}: " in ended.errors
        assert why in ended.errors and f"{API}/redoubtclusters/again" not in api.objects
        ended = command(api, tmp_path, capsys, *words, "--skip-range-check")
    assert ended.status == 0
    assert api.objects[f"{API}/redoubtclusters/again"]["spec"]["bootstrap"]["backup"]["time"] == time


def test_an_ambiguous_time_is_a_usage_error(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    ended = command(api_with(**OLD), tmp_path, capsys, "restore", "cache", "again", "--time", "01/02/2026")
    assert ended.status == 2 and "YYYY-MM-DD" in ended.errors


def test_a_spec_that_the_operator_rejects_ends_the_wait(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    api = api_with(**OLD)

    async def reject() -> None:
        if (new := api.objects.get(f"{API}/redoubtclusters/again")) is not None:
            new["status"] = {"phase": "Invalid", "message": "spec.shards: too many"}

    api.gate = reject
    ended = command(api, tmp_path, capsys, "restore", "cache", "again")
    assert ended.status == 1 and ended.errors.endswith("again: spec.shards: too many")


def test_a_stalled_restore_asks_for_action(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    api = api_with(**OLD)

    async def stall() -> None:
        if (new := api.objects.get(f"{API}/redoubtclusters/again")) is not None:
            kind, message = ("Ready", "Done.") if new.get("status") else ("Stalled", "A name is missing.")
            new["status"] = {"conditions": [{"type": kind, "status": "True", "message": message}]}

    api.gate = stall
    ended = command(api, tmp_path, capsys, "restore", "cache", "again")
    assert ended.status == 0
    assert "again: Stalled, action required: A name is missing." in ended.output + ended.errors


def test_ranges_and_gaps_are_listed_in_order(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    ended = command(api_with_ranges(**LEGACY), tmp_path, capsys, "backups", "cache")
    assert [" ".join(line.split()) for line in ended.output.splitlines()[1:]] == [
        "unidentified 2026-01-09T00:00:00Z timelines without a source may cover earlier times",
        "archive 2026-01-20T00:00:00Z recoverable from 2026-01-10T00:00:00Z to 2026-01-20T00:00:00Z",
        "gap 2026-01-21T00:00:00Z not recoverable from 2026-01-20T00:00:00Z to 2026-01-21T00:00:00Z",
        "archive 2026-01-31T00:00:00Z recoverable from 2026-01-21T00:00:00Z to 2026-01-31T00:00:00Z",
    ]
